/**
 * Proves a stream of leaves. It demands consecutive leaves, and hashes them into the roots of their subtrees. The inclusion
 * proof of the last one must contain those roots (RFC 6962, section 2.1.1), so one request proves any number of leaves.
 *
 * Invariant: a leaf is yielded only after a checkpoint has proven it and all earlier leaves of the stream.
 */
import type { WatchedLeaf } from '@cipherlog/api'
import { decode, emptyBytes, equalBytes, limitClock, VerificationError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { commandBundle, leafKinds, leafRecord, leafRecordBytesMax, signedCommandBundle } from '@cipherlog/format'
import type { CommandBundle } from '@cipherlog/format'
import { CompactRange } from '@cipherlog/merkle/tree'
import { leafHash, parseTlogProof } from '@cipherlog/merkle/verify'
import { withDeadline } from '../../model/deadline.ts'
import { awaitProof, logTimeOf, proofIn, signedBundleBytesMax, verifyRecord } from '../../trust/stored-command.ts'
import type { CheckedLeaf } from '../log-entry.ts'
import { isPastEnd } from '../log-parts.ts'
import { LeafBuffer } from '../read-ahead.ts'
import type { LeafSource } from '../reading.ts'

/** The leaves that are read while a proof is awaited. */
const aheadMax = 256
/** Unwanted leaves need a proof only so that the cursor advances. A proof for each would make a busy log sign more checkpoints. */
export const unprovenMax = 1024
/** A reader with an end proves unwanted leaves this often, so that it shows progress and repeats little after a fault. */
const progressMs = 250

/** The replica claims that no wanted leaf lies between those that were yielded, which end before `proven`, and `size`. */
export interface Passed {
  readonly proven: number
  readonly size: number
  /** Proves that claim for the leaves before `end`. */
  prove(end: number): Promise<unknown>
}

export interface Interest {
  wants(bundle: CommandBundle, leaf: number): boolean
  /** Whether the leaves before this size are to be proven now, although none is wanted. */
  provesAt?(size: number): boolean
  /** Adds to a wanted leaf while its proof is awaited. It must not reject. */
  readonly prepare?: (leaf: ProvenLeaf) => Promise<ProvenLeaf>
  readonly onPassed?: ((origin: string, passed: Passed) => void) | undefined
}

export interface ProvenLeaf extends CheckedLeaf {
  /** The next leaf has the same proof, so it follows without a wait. */
  readonly hasNext?: boolean
  /** Its signature is not checked yet. */
  readonly bundle?: CommandBundle | undefined
}

/** Yields the wanted bundles, the leaves of a rescue, markers, and the record of the last leaf of each proof. */
export async function* provenLeaves(source: LeafSource, interest: Interest): AsyncGenerator<ProvenLeaf> {
  const { part, fromLeaf, treeSize = Infinity } = source
  const left = new AbortController()
  const buffer = new LeafBuffer(source.open(AbortSignal.any([source.signal, left.signal]))[Symbol.asyncIterator]())
  let range = fromLeaf === 0 ? new CompactRange() : undefined
  let next = fromLeaf
  let last: WatchedLeaf | undefined
  let hashes: Uint8Array[] = []
  const wanted: ProvenLeaf[] = []
  let timeoutMs = source.silentMsMax
  const { clock } = part.context
  const take = () => {
    const { line } = source.connection
    return withDeadline(clock, { timeoutMs, timer: line && limitClock(clock, line) }, () => buffer.take())
  }

  let provenAt = clock.monotonic()
  // A reader must see the leaf at which it ends.
  const isDue = (): boolean =>
    (part.end !== undefined || treeSize < Infinity) &&
    hashes.length > 0 &&
    (isPastEnd(part.end, next, logTimeOf(last!.record)) || clock.monotonic() - provenAt >= progressMs)

  async function* prove(): AsyncGenerator<ProvenLeaf> {
    if (hashes.length === 0) return
    const proving = proveHashes(source, range, hashes)
    const preparing = wanted.splice(0).map(async (leaf) => interest.prepare?.(leaf) ?? leaf)
    const [proven, ...leaves] = await Promise.all([proving, ...preparing])
    range = proven
    provenAt = clock.monotonic()
    hashes = []
    if (leaves.at(-1)?.leaf !== next - 1) leaves.push({ ...last!, signed: emptyBytes })
    for (const leaf of leaves) yield { ...leaf, hasNext: leaf.leaf < next - 1 }
  }

  try {
    for (let leaves = await take(); leaves.length > 0; leaves = await take()) {
      buffer.fill(aheadMax)
      for (const leaf of leaves) {
        if (leaf.leaf !== next) throw wrongLeaves(part.origin, next)
        if (leaf.record.length === 0) {
          // No log is empty. An ended one has no present, and a reader would take the marker for that of its successor.
          if (treeSize < Infinity || next === 0) throw wrongLeaves(part.origin, next)
          timeoutMs = undefined
          yield* prove()
          yield leaf
          continue
        }
        const bundle = bundleOf(leaf, part.origin)
        if (bundle ? interest.wants(bundle, next) : kindOf(leaf) === leafKinds.settle) wanted.push({ ...leaf, bundle })
        hashes.push(leafHash(leaf.record))
        last = leaf
        if (++next >= treeSize) return yield* prove()
      }
      if (wanted.length > 0 || isDue() || hashes.length >= unprovenMax || interest.provesAt?.(next) === true)
        yield* prove()
      else {
        const [known, unproven, proven] = [range, hashes, next - hashes.length]
        interest.onPassed?.(part.origin, {
          proven,
          size: next,
          prove: (end) => proveHashes(source, known, unproven.slice(0, end - proven)),
        })
      }
    }
  } finally {
    left.abort()
    buffer.close()
  }
}

/** Fetches the bodies of some commands of a proven leaf. Its reader compares them with the heads. */
export async function withBodies(
  { part, connection }: Pick<LeafSource, 'part' | 'connection'>,
  proven: ProvenLeaf,
  commands: readonly number[],
  signal: AbortSignal,
): Promise<ProvenLeaf> {
  const { leaf } = proven
  const range = { fromLeaf: leaf, lastLeaf: leaf, generation: part.generation, knownLeaves: [leaf] }
  for await (const sent of connection.readLeaves({ ...range, namespace: undefined, bodies: { commands } }, signal))
    return { ...proven, body: sent.body, withheld: sent.withheld, omitted: sent.omitted }
  return proven
}

/** All records begin with their kind: a map, key 1, and a number below 24. */
export const kindOf = ({ record }: WatchedLeaf): number | undefined => record[2]

function bundleOf(leaf: WatchedLeaf, origin: string): CommandBundle | undefined {
  const kind = kindOf(leaf)
  if (kind !== leafKinds.commandBundle && kind !== leafKinds.settle) return undefined
  // The tree has only the record, so a replica could otherwise hide a bundle behind another one.
  const { digest } = decode(leafRecord, leaf.record, leafRecordBytesMax)
  if (!equalBytes(digest, sha256(leaf.signed))) throw wrongLeaves(origin, leaf.leaf)
  if (kind === leafKinds.settle) return undefined
  return decode(commandBundle, decode(signedCommandBundle, leaf.signed, signedBundleBytesMax)[0])
}

/**
 * @param known - the proven subtrees before these leaves; undefined at the start of the stream.
 * @returns the subtrees that include them.
 */
async function proveHashes(
  source: LeafSource,
  known: CompactRange | undefined,
  hashes: readonly Uint8Array[],
): Promise<CompactRange> {
  const last = (known?.size ?? source.fromLeaf) + hashes.length - 1
  const [before, after] = await Promise.all([known ?? rangeUpTo(source, source.fromLeaf - 1), rangeUpTo(source, last)])
  const range = CompactRange.fromPeaks(before.size, before.peaks)
  for (const hash of hashes) range.append(hash)
  if (!equalBytes(range.toBytes(), after.toBytes())) throw wrongLeaves(source.part.origin, last)
  return after
}

/** The proven subtrees of all leaves up to this one. Those before it are the left siblings in its proof. */
async function rangeUpTo(source: LeafSource, leaf: number): Promise<CompactRange> {
  const { record, hashes, checkpoint } = await sharedProofOf(source, leaf)
  if (checkpoint.origin !== source.part.origin) throw wrongLeaves(source.part.origin, leaf)
  verifyRecord(checkpoint, leaf, record, hashes)
  const peaks: Uint8Array[] = []
  let used = 0
  for (let [at, last] = [leaf, checkpoint.size - 1]; at > 0; [at, last] = [Math.floor(at / 2), Math.floor(last / 2)]) {
    if (at % 2 === 1) peaks.unshift(hashes[used++]!)
    else if (at < last) used++
  }
  const range = CompactRange.fromPeaks(leaf, peaks)
  range.append(leafHash(record))
  return range
}

/** Proofs in flight, by position. Many watches of a handle need the same one at the same moment. */
const pendingProofs = new WeakMap<LeafSource['connection'], Map<string, ReturnType<typeof proofOf>>>()

function sharedProofOf(source: LeafSource, leaf: number): ReturnType<typeof proofOf> {
  if (!pendingProofs.has(source.connection)) pendingProofs.set(source.connection, new Map())
  const pending = pendingProofs.get(source.connection)!
  const position = `${source.part.origin}#${leaf}`
  const proof = pending.get(position) ?? proofOf(source, leaf).finally(() => pending.delete(position))
  pending.set(position, proof)
  return proof
}

async function proofOf({ part, connection }: LeafSource, leaf: number) {
  const { view } = part.context
  if (part.generation === view.generation) {
    const { record, proof, extension } = await awaitProof(connection, view, leaf)
    return { record, hashes: proof.hashes, checkpoint: await view.accept(connection, proof.checkpoint, extension) }
  }
  const { leafRecord: record, tlogProof } = proofIn(await connection.receipt(leaf, 0, part.generation))
  const { proof: hashes, checkpoint } = parseTlogProof(tlogProof)
  return { record, hashes, checkpoint: await view.open(connection, checkpoint) }
}

function wrongLeaves(origin: string, leaf: number): VerificationError {
  const position = `${origin}#${leaf}`
  return new VerificationError(
    'ERR_VERIFY_STREAM',
    `A replica has left out, repeated or changed leaves up to ${position}; audit the replicas.`,
    { details: { position } },
  )
}
