/**
 * Compares a short history with one that is ten times longer and has equal live data. `--only` chooses among these rows:
 *
 * - `nodes`: a start, a return and a replacement.
 * - `first-copy`: the first run of a continuous backup, with one replay, and the bytes and files of the backup and of a node.
 * - `follow`: a later run, after 5,000 new leaves and a snapshot, without scrubbing.
 * - `fast`: `restore --fast` until a put and a get of the oldest live value, without the backfill.
 * - `backfill`: the nodes after `restore --fast`, until they have the history.
 * - `restore`: the default restore of the continuous backup, with two replays.
 * - `single`, `restore-single`: a single backup, and its default restore, with one replay each.
 *
 * `first-copy` and `single` replace the backup that `--out` keeps. The other rows make it only if it is missing.
 */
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
