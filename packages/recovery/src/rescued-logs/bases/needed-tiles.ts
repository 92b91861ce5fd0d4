/**
 * Proves that the new nodes can read every live value from the sources. A node copies whole tiles, so one lost leaf can keep it from
 * the 255 others. All leaves of a needed tile are therefore verified, and each missing body among them needs a reason.
 */
import { concatBytes, emptyBytes, readU64, toHex, writeU64 } from '@cipherlog/core'
import { commandsWith, isBodyGone, verifyLeaf, type VerifiedLeaf } from '@cipherlog/format'
import { liveValues, neededEnvelopes, type State } from '@cipherlog/machine'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import type { ClusterReplay } from '../cluster-replay.ts'
import type { Hole } from '../lost-values.ts'
import { precedes, type RebuiltLog } from '../rebuilt-log.ts'
import type { BaseChoice } from './base-choice.ts'
import type { BegunLog } from './skipped-logs.ts'
import { judgeByStates } from './state-verdicts.ts'

type Log = RebuiltLog | BegunLog
/** @param log - its index among all logs. */
type Need = (log: number, leaf: number) => void

const keyOf = (...numbers: number[]): Uint8Array => {
  const key = new Uint8Array(8 * numbers.length)
  for (const [i, number] of numbers.entries()) writeU64(key, 8 * i, number)
  return key
}
const marked = Uint8Array.of(1)

/** Also gives the rescue the digests of the older wraps. @throws Restart */
export async function proveValues(
  cluster: ClusterReplay,
  choice: BaseChoice,
  holes: readonly Hole[],
  now = 0,
): Promise<void> {
  const { serving, options, values } = cluster
  const logs = [...cluster.logs.values(), ...cluster.skipped.values()]
  const tiles = options.tables.create()
  const named = new Set(holes.map(({ position }) => position))
  const need: Need = (log, leaf) => tiles.put(keyOf(log, Math.floor(leaf / tileWidthMax)), marked)
  const live = await findLive(cluster, logs, now, need)
  await findWrapDigests(cluster, logs, need)
  // The new trails begin with these leaves.
  for (const [i, { trail, before }] of logs.entries())
    for (let leaf = trail.trailFrom; leaf < (before?.treeSize ?? 0); leaf += tileWidthMax) need(i, leaf)
  for await (const [key] of tiles.iterate(emptyBytes)) {
    const [number, first] = [readU64(key, 0), readU64(key, 8) * tileWidthMax]
    const log = logs[number]!
    const end = Math.min(first + tileWidthMax, log.end.treeSize)
    for (let leaf = first; leaf < end; leaf++) {
      const { bundle, bodies, decided, logTime } = await leafOf(log, leaf)
      for (const command of commandsWith(bodies, 'zeros')) {
        const isLive = live.get(keyOf(number, leaf, command)) !== undefined
        // The replay has judged its own leaves already, with their exact lifetimes.
        if (!isLive && leaf >= (log.before?.treeSize ?? 0)) continue
        if (named.has(`${log.name.origin}#${leaf}.${command}`)) continue
        // No state says when a value was replaced. The nodes find that out when they copy it.
        const lifetime = isLive ? undefined : { writtenAt: logTime, endedAt: logTime }
        const facts = { lifetime, retention: values.bodies.retention }
        if (!isBodyGone(judgeByStates({ log, leaf, bundle: bundle!, decided, command }, serving, facts)))
          throw choice.allRejected(`no source has the value at ${log.name.origin}#${leaf}`)
      }
    }
    log.before?.release()
  }
}

/** Reads a leaf from the sources if it lies before the base, and otherwise from the new trail. */
async function leafOf({ before, trail }: Log, index: number): Promise<VerifiedLeaf> {
  if (index < (before?.treeSize ?? 0)) return (await before!.leaf(index)).verified
  const [entry, signed, body] = [
    await trail.readEntry(index),
    await trail.readSigned(index),
    await trail.readBody(index),
  ]
  return verifyLeaf({ entry, signed, body }, 'proven')
}

/** @returns the positions of the values that a read would return. */
async function findLive(
  { root, serving, options: { tables } }: ClusterReplay,
  logs: readonly Log[],
  now: number,
  need: Need,
): Promise<State> {
  const entries = root.ledger.directory?.entries ?? []
  const numbers = new Map<number, number>()
  for (const [i, { name }] of logs.entries()) {
    // A restored root log without data counts its own generations, so a group may have the same number.
    const holder = entries.find(({ generation }) => generation === name.generation)
    if (holder === undefined || toHex(holder.group) === name.group) numbers.set(name.generation, i)
  }
  const positions = tables.create()
  for (const log of serving) {
    for await (const { generation = 0, leaf, command } of liveValues(log, Math.max(now, log.ledger.logTime))) {
      positions.put(keyOf(numbers.get(generation)!, leaf, command), marked)
      need(numbers.get(generation)!, leaf)
      await tables.settle()
    }
  }
  return positions
}

/** Finds the digests that writers have signed for the wraps of older envelopes. The state names their leaves, but not their logs. */
async function findWrapDigests(cluster: ClusterReplay, logs: readonly Log[], need: Need): Promise<void> {
  const { tables } = cluster.options
  const isKnown = (id: Uint8Array): boolean => cluster.wrapDigests.get(toHex(id)) !== undefined
  for (const serving of cluster.serving) {
    const wanted = tables.create()
    for await (const { id, leaf } of neededEnvelopes(serving.state)) {
      wanted.put(concatBytes(keyOf(leaf), id), marked)
      await tables.settle()
    }
    for (const [number, log] of logs.entries()) {
      const { before } = log
      if (before === undefined || !precedes(log, serving)) continue
      for await (const [key] of wanted.iterate(emptyBytes)) {
        const [index, id] = [readU64(key, 0), key.subarray(8)]
        if (index >= before.treeSize) break
        if (isKnown(id)) continue
        const { bundle, decided } = await leafOf(log, index)
        if (bundle !== undefined) cluster.noteWraps(bundle, decided)
        if (isKnown(id)) need(number, index)
        await tables.settle()
      }
      before.release()
    }
  }
}
