/**
 * Compares what several hosts show of one log with each other and with what was seen before.
 *
 * Invariants:
 * - Whatever is accepted extends everything that was accepted before.
 * - A split view is reported only with evidence that verifies by itself. Damaged files are a fault of one host.
 */
import { CipherlogError, equalBytes, fromBase64, toBase64, VerificationError } from '@cipherlog/core'
import type { Seen } from '@cipherlog/format'
import { CompactRange, consistencyProof, rootFromTiles, tileWidth, type ReadTile } from '@cipherlog/merkle/tree'
import { checkpointIn, leafHash, tileWidthMax, verifyConsistency } from '@cipherlog/merkle/verify'
import {
  describeSplitView,
  formatSplitView,
  verifySplitView,
  type SignedView,
  type SplitView,
  type VerifiedCheckpoint,
} from '@cipherlog/registry'
import type { RemoteTrail } from './remote-trail.ts'

/**
 * `checkpoints`: signatures, and that each tree extends the others; `records`: also the hash of every record; `events`: also the
 * signed bytes of every leaf, which say who did what.
 */
export type WatchDepth = 'checkpoints' | 'records' | 'events'

/** Logs that are followed at one time. */
export const atOnceMax = 8

/** A log whose end is verified, and the hosts that may have its leaves, with the sizes of their checkpoints if those are known. */
export interface LogToRead {
  readonly origin: string
  readonly end: Seen
  readonly hasEnded: boolean
  readonly hosts: readonly { readonly trail: RemoteTrail; readonly size?: number }[]
}

/** @param end - where the log has ended. A restore has lost any later leaves. */
export function logToRead(origin: string, shown: readonly ShownLog[], end: Seen, hasEnded: boolean): LogToRead {
  const hosts = shown.map(({ trail, published }) => ({ trail, size: published.checkpoint.size }))
  return { origin, end, hasEnded, hosts: hosts.toSorted((a, b) => b.size - a.size) }
}

/** The tree of a checkpoint that was accepted. */
export function endOf({ checkpoint }: Pick<SeenLog, 'checkpoint'>): Seen {
  const { size: treeSize, rootHash } = checkpointIn(checkpoint)
  return { treeSize, rootHash }
}

/** A verified checkpoint, and what anybody needs to verify it. */
export interface View {
  readonly checkpoint: VerifiedCheckpoint
  readonly signed: SignedView & { readonly policyChain: Uint8Array }
}

/** How the root log names a group. */
export type GroupWord = NonNullable<SignedView['group']>

/** The state of a log that is saved between runs. */
export interface SeenLog {
  readonly origin: string
  readonly size: number
  /** The note. */
  readonly checkpoint: string
  /** Base64. */
  readonly policyChain: string
  /** Present for the log of a group. */
  readonly group?: GroupWord | undefined
  /** Base64 of the compact range of all records that were checked. */
  readonly records?: string | undefined
}

/** The last accepted view. */
export interface KnownLog {
  readonly view: View
  readonly records: string | undefined
}

/** A host that answers. */
export interface ShownLog {
  readonly trail: RemoteTrail
  readonly published: View
  readonly others: readonly View[]
  /** Undefined: nothing was seen before. @throws CipherlogError if what was seen is of another history. */
  readonly known: () => KnownLog | undefined
}

/** Problems of individual hosts, by the URL of the trail. */
export type Faults = Map<string, string>

/** Records an error of one host and returns undefined. An alarm is thrown instead. */
export async function recordingFaults<T>(faults: Faults, url: string, ask: () => Promise<T>): Promise<T | undefined> {
  try {
    return await ask()
  } catch (error) {
    if (!(error instanceof CipherlogError) || isAlarm(error)) throw error
    faults.set(url, error.message)
    return undefined
  }
}

/** These errors stop the monitor. All other errors are faults of one host. */
function isAlarm({ code }: CipherlogError): boolean {
  return code === 'ERR_VERIFY_SPLIT_VIEW' || code === 'ERR_POLICY_RESTORED'
}

export function fault(what: string): CipherlogError {
  return new CipherlogError('ERR_WATCH_REPLICA', what)
}

/**
 * @returns what to keep; undefined if no host shows a log that can be accepted.
 * @throws VerificationError `ERR_VERIFY_SPLIT_VIEW`, whose `details.evidence` is the text of a file.
 */
export async function followLog(
  shown: readonly ShownLog[],
  depth: WatchDepth,
  faults: Faults,
): Promise<SeenLog | undefined> {
  const views = shown.flatMap(({ published, others }) => [published, ...others])
  // The tiles of the host that is furthest show that its tree extends all others.
  for (const host of shown.toSorted((a, b) => b.published.checkpoint.size - a.published.checkpoint.size)) {
    const seen = await recordingFaults(faults, host.trail.url, () => accept(host, views, depth))
    if (seen !== undefined) return seen
  }
  return undefined
}

/** @throws CipherlogError if the files are damaged, or the host lags behind what was seen before. */
async function accept(
  { trail, published, known: knownLog }: ShownLog,
  views: readonly View[],
  depth: WatchDepth,
): Promise<SeenLog> {
  const known = knownLog()
  const { size, origin, rootHash } = published.checkpoint
  if (known !== undefined && known.view.checkpoint.size > size) {
    throw fault(`shows ${size} leaves, and ${known.view.checkpoint.size} were seen before`)
  }
  for (const view of [known?.view ?? [], views].flat())
    if (view.checkpoint.size <= size) await checkExtends(view, published, trail)
  const records = depth === 'checkpoints' ? undefined : await readRecords(known?.records, size, trail)
  if (records !== undefined && !equalBytes(records.root(), rootHash)) {
    throw fault('serves other records than its tree has; run `cipherlog audit verify` on a copy')
  }
  const { checkpoint, policyChain, group } = published.signed
  return {
    origin,
    size,
    checkpoint,
    policyChain: toBase64(policyChain),
    ...(group === undefined ? {} : { group }),
    ...(records === undefined ? {} : { records: toBase64(records.toBytes()) }),
  }
}

/** Reads all records after those that were checked before. */
async function readRecords(before: string | undefined, size: number, trail: RemoteTrail): Promise<CompactRange> {
  const range = before === undefined ? new CompactRange() : CompactRange.fromBytes(fromBase64(before))
  while (range.size < size) {
    const index = Math.floor(range.size / tileWidthMax)
    const first = index * tileWidthMax
    const records = await trail.readEntries(index, Math.min(tileWidthMax, size - first))
    if (first + records.length <= range.size) throw fault('lacks records of its tree')
    for (const record of records.slice(range.size - first)) range.append(leafHash(record))
  }
  return range
}

/**
 * Checks that a tree extends a smaller one, by its own tiles.
 * @throws VerificationError `ERR_VERIFY_SPLIT_VIEW` if it does not; others if the tiles are not those of the tree.
 */
async function checkExtends(before: View, view: View, trail: RemoteTrail): Promise<void> {
  const [{ size: size1, rootHash: root1 }, { size: size2, rootHash: root2 }] = [before.checkpoint, view.checkpoint]
  let prefix: SplitView['prefix']
  if (size1 < size2) {
    const readTile = tilesOf(trail, size2)
    const rootHash = await rootFromTiles(size1, readTile)
    prefix = { rootHash, proof: await consistencyProof(size1, size2, readTile) }
    verifyConsistency({ size1, root1: rootHash, size2, root2, proof: prefix.proof })
  }
  if (equalBytes(prefix?.rootHash ?? root2, root1)) return
  const evidence = formatSplitView({ views: [before.signed, view.signed], prefix })
  throw new VerificationError(
    'ERR_VERIFY_SPLIT_VIEW',
    `${describeSplitView(verifySplitView(evidence))}. Keep the evidence: the log has lied to somebody.`,
    { details: { evidence } },
  )
}

/** Mirrors have partial tiles for published sizes only. */
export function tilesOf(trail: RemoteTrail, size: number): ReadTile {
  return (level, index) => trail.readTile(level, index, tileWidth(level, index, size))
}
