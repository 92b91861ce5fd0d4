/**
 * Under rules 8 no trail has the sealed body of a rejected command or of an aborted prepare. This finds them from verdicts and second
 * leaves alone, and never asks the product's judge. The audits of a run find zeros in any other body.
 */
import { decode, invariant, isAllZero, toHex } from '@cipherlog/core'
import { batchRecord, bundleIn, leafKinds, leafRecord, splitBodies, suites, verdicts } from '@cipherlog/format'
import type { TrailReader } from '@cipherlog/storage'
import type { Counts } from '../world/counts.ts'
import type { SimulatedReplica } from '../world/simulated-replica.ts'
import { openCopyOfTrail } from './disk-copies.ts'

/** Nodes overwrite an aborted prepare within this time of its publication. */
export const overwriteMs = 6000

/** Checks the trails that the nodes have open. A group that has left a node may have had locks then. */
export async function checkDiscardedOn(replicas: readonly SimulatedReplica[], counts: Counts): Promise<void> {
  for (const { name, running, disk, damaged, rotted } of replicas) {
    if (damaged || rotted) continue
    for (const { ledger, trail } of running!.groups.members) {
      const files = (disk.groups.get(toHex(ledger.group)) ?? disk).stores.trail
      const size = Number(trail.checkpoint()?.split('\n')[1] ?? 0)
      if (trail.trailFrom === 0)
        await checkDiscarded(await openCopyOfTrail(size, files), { replica: name, origin: ledger.origin }, counts)
    }
  }
}

/** @param trail - a log without locks, from its first leaf on. */
export async function checkDiscarded(
  trail: Pick<TrailReader, 'size' | 'readEntry' | 'readSigned' | 'readBody'>,
  where: Readonly<Record<string, string>>,
  counts: Counts,
): Promise<void> {
  /** Requires zeros for some commands of a leaf. */
  async function requireGone(leaf: number, kind: string, isDiscarded: (command: number) => boolean): Promise<void> {
    const { heads } = bundleIn(await trail.readSigned(leaf))
    const bodies = splitBodies(heads, await trail.readBody(leaf), ['ciphertext', 'proof'])
    for (const [command, { ciphertext }] of bodies.entries()) {
      if (ciphertext === undefined || heads[command]!.suite !== suites.hpkeXwing || !isDiscarded(command)) continue
      invariant(isAllZero(ciphertext), `A trail has the body of ${kind}.`, { ...where, leaf, command })
      counts.add(`body of ${kind} found gone`)
    }
  }
  /** By digest: the prepares without a second leaf. */
  const unfinished = new Map<string, number>()
  const listed: number[] = []
  let hasRules8 = false
  for (let leaf = 0; leaf < trail.size; leaf++) {
    const entry = await trail.readEntry(leaf)
    if (entry[2] === leafKinds.batchRecord) {
      hasRules8 = decode(batchRecord, entry).rulesVersion >= 8
      continue
    }
    const { kind, digest, verdicts: decided = [], aborted = [] } = decode(leafRecord, entry)
    listed.push(...aborted)
    if (kind !== leafKinds.commandBundle || !hasRules8) continue
    if (decided[0] === verdicts.prepared) unfinished.set(toHex(digest), leaf)
    else if (!unfinished.delete(toHex(digest)) && decided[0] !== verdicts.quarantined && decided.some(isRejection))
      await requireGone(leaf, 'a rejected command', (command) => isRejection(decided[command]!))
  }
  for (const leaf of unfinished.values()) {
    invariant(listed.includes(leaf), 'No leaf lists an aborted prepare.', { ...where, leaf })
    await requireGone(leaf, 'an aborted prepare', () => true)
  }
  for (const leaf of listed) {
    const { digest } = decode(leafRecord, await trail.readEntry(leaf))
    // A prepare in the batch that raises the rules is listed too, so only a second leaf contradicts the list.
    invariant(!(await hasSecondLeaf(trail, leaf, digest)), 'A leaf lists a committed prepare as aborted.', where)
  }
}

const isRejection = (verdict: number): boolean => verdict !== verdicts.applied

async function hasSecondLeaf(trail: Pick<TrailReader, 'size' | 'readEntry'>, first: number, digest: Uint8Array) {
  for (let leaf = first + 1; leaf < trail.size; leaf++) {
    if (Buffer.from(await trail.readEntry(leaf)).includes(Buffer.from(digest))) return true
  }
  return false
}
