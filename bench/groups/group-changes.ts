/** How long writers wait when a group is split, and when its halves are merged, by the number of values. */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { systemRandom } from '@cipherlog/core'
import type { BenchContext } from '../bench.ts'
import { Callers } from '../callers.ts'
import { closedLoop } from '../closed-loop.ts'
import { haveGroups, mergeAll, placeAt, splitAt } from './group-cluster.ts'
import { valueBytes } from '../load.ts'
import { measured, type Cell, type Table } from '../report.ts'
import { namespace, SealedCluster } from '../sealed.ts'

/** The middle of all hashes. */
const middle = 128
/** The most commands that a bundle holds. */
const fillers = 256
/** A window without a change. */
const usualMs = 5_000
/** Time after a change in which all writers that it delayed get their answers. */
const afterMs = 2_000

export async function measureChanges(context: BenchContext): Promise<Table> {
  const { quick, choices } = context
  const { callers = 16, entries = quick ? 200 : 1_000_000 } = choices
  const rows: Cell[][] = []
  for (const values of [entries / 100, entries]) rows.push(await changesOf(Math.ceil(values), callers, context))
  return {
    title: `A group that is split and merged again under the puts of ${callers} callers`,
    columns: [
      'values',
      'longest put without a change, ms',
      'longest put during a split, ms',
      'longest put during a merge, ms',
      'split: until both halves serve, ms',
      'merge: until the group serves, ms',
    ],
    rows,
    notes: ['The last two columns begin with the order, and writers wait for a part of that time only.'],
  }
}

async function changesOf(values: number, callers: number, context: BenchContext): Promise<Cell[]> {
  const { quick, rounds, folder, scope, say } = context
  say(`changes: starting nodes and storing ${values} values`)
  const cluster = await SealedCluster.create(join(folder, `changes-${values}`), context)
  const kv = cluster.log.kv(namespace)
  const value = systemRandom.bytes(valueBytes)
  await closedLoop({ callers: fillers, ms: Infinity, callsMax: values }, (n) => kv.put(`value-${n}`, value))
  await haveGroups(cluster, 1)
  const load = new Callers(cluster, callers)
  scope.defer(() => load.stop())
  const usual: number[] = []
  const changes = [
    { work: () => splitAt(cluster, [placeAt(cluster, middle)]), pauses: [] as number[], durations: [] as number[] },
    { work: () => mergeAll(cluster), pauses: [] as number[], durations: [] as number[] },
  ]
  for (let round = 1; round <= rounds; round++) {
    await sleep(quick ? 100 : afterMs)
    await load.longestSince(performance.now())
    const before = performance.now()
    await sleep(quick ? 100 : usualMs)
    usual.push(await load.longestSince(before))
    for (const { work, pauses, durations } of changes) {
      const from = performance.now()
      await work()
      durations.push(performance.now() - from)
      await sleep(quick ? 100 : afterMs)
      pauses.push(await load.longestSince(from))
    }
    const [split, merge] = changes.map(({ pauses }) => pauses.at(-1)!.toFixed(0))
    say(
      `changes: ${values} values, round ${round} of ${rounds}: a put waited ${split} ms, and ${merge} ms at the merge`,
    )
  }
  await load.end()
  await cluster.stop()
  const each = [usual, ...changes.map(({ pauses }) => pauses), ...changes.map(({ durations }) => durations)]
  return [values.toLocaleString('en-US'), ...each.map(measured)]
}
