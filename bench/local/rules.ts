/**
 * The cost of rules 8: a put reads the value that it replaces, and an append raises a counter.
 *
 * A replica skips that read if the put states both its subject and its expiry. It also skips it in a namespace that was created
 * under rules 8, until a value there gets a subject or an expiry.
 */
import { join } from 'node:path'
import type { Cipherlog } from '@cipherlog/client'
import { partitionErasuresSince } from '@cipherlog/registry'
import { inTurns, type Bench } from '../bench.ts'
import { closedLoop } from '../closed-loop.ts'
import { measured, pairedRatio, type Cell } from '../report.ts'
import { Deployment, loadSoftware } from '../size/software.ts'

const value = 'v'.repeat(100)
const existingNames = 20_000

/** `n` never repeats within a cluster. */
const calls: Readonly<Record<string, (log: Cipherlog, n: number) => Promise<unknown>>> = {
  'puts of new names': (log, n) => log.kv('orders').put(`new ${n}`, value),
  'puts of existing names': (log, n) => log.kv('orders').put(`old ${n % existingNames}`, value),
  'puts of new names in a partition': (log, n) => log.kv('orders', { partition: 'acme' }).put(`new ${n}`, value),
  'appends to one partition': (log) => log.log('events', { partition: 'acme' }).append(value),
  'appends to a new partition each': (log, n) => log.log('events', { partition: `tenant ${n}` }).append(value),
}

export const rules: Bench = {
  name: 'rules',
  about: 'puts and appends under rules 8, beside the same software under rules 7',
  takes: ['release', 'nodes', 'callers'],
  rounds: 10,
  async run(context) {
    const { folder, scope, quick, rounds, say, choices } = context
    const { nodes = 3, callers = 256 } = choices
    const [own, ...released] = await loadSoftware(context)
    const variants = [
      { name: 'rules 8', software: own!, genesis: {} },
      { name: 'rules 7', software: own!, genesis: { rulesVersion: partitionErasuresSince } },
      ...released.map((software) => ({ name: software.name, software, genesis: {} })),
    ]
    const sides: { readonly log: Cipherlog; count: number }[] = []
    for (const [i, { software, genesis }] of variants.entries()) {
      const deployment = await Deployment.create(software, join(folder, `side-${i}`), nodes, scope, genesis)
      await deployment.createKv('orders')
      await deployment.operator.ensureNamespace({ name: 'events', machine: 'log' })
      sides.push({ log: deployment.owner, count: 0 })
    }
    const rows: Cell[][] = []
    for (const [label, call] of Object.entries(calls)) {
      say(label)
      const rates = sides.map((): number[] => [])
      const load = { callers, ms: 60_000, callsMax: quick ? 200 : existingNames }
      const turns = sides.map((side, i) => async () => {
        rates[i]!.push((await closedLoop(load, () => call(side.log, side.count++))).callsPerSecond)
      })
      // The first turn warms up, and writes the existing names.
      for (let round = -1; round < rounds; round++) await inTurns(round, turns)
      const [first, ...others] = rates.map((each) => each.slice(1))
      rows.push([label, measured(first!), ...others.flatMap((each) => [measured(each), pairedRatio(first!, each)])])
    }
    const columns = ['calls', ...variants.flatMap(({ name }, i) => (i === 0 ? [name] : [name, `to ${name}`]))]
    const notes = [
      `${nodes} nodes, ${callers} callers and values of 100 bytes. A ratio is the geometric mean of the rounds' ratios, with two standard errors.`,
    ]
    return [{ title: 'Calls per second', columns, rows, notes }]
  },
}
