/** Compares a short history with one that is ten times longer and has equal live data. */
import type { Bench } from '../bench.ts'
import { nodeTables } from './node-costs.ts'
import { recoveryRows, recoveryTables } from './recovery-costs.ts'

const rows = ['nodes', ...recoveryRows]

export const history: Bench = {
  name: 'history',
  about:
    'nodes, backups and restores with a million leaves and with a tenth of them; --out keeps the histories and backups',
  takes: ['entries', 'only', 'out', 'release'],
  rows,
  rounds: 1,
  async run(context) {
    const { entries = context.quick ? 3000 : 1_000_000, only = rows, release } = context.choices
    if (entries < 10) throw new RangeError('--entries must be at least 10')
    if (release !== undefined && !only.includes('nodes')) throw new RangeError('--release is only for the row `nodes`')
    const sizes = [Math.round(entries / 10), entries] as const
    const chosen = recoveryRows.filter((row) => only.includes(row))
    return [
      ...(only.includes('nodes') ? await nodeTables(sizes, context) : []),
      ...(chosen.length > 0 ? await recoveryTables(sizes, chosen, context) : []),
    ]
  },
}
