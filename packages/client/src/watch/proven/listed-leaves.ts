/**
 * Lets the load of a view skip the leaves of other namespaces (docs/internals/design.md "Proven streams"). A quorum of
 * members lists the leaves that it needs, and each of those is proven.
 *
 * Invariant: a leaf is skipped only if every member of a quorum has searched it and has not listed it.
 */
import type { BodyFilter, FoundLeaves, WatchedLeaf } from '@cipherlog/api'
import { CipherlogError, errorCode } from '@cipherlog/core'
import type { Connection } from '../../transport/connection.ts'
import { quorumRead } from '../../transport/quorum-read.ts'
import { backupPointOf } from '../../trust/positions.ts'
import type { LogPart } from '../log-parts.ts'
import type { LeafSource } from '../reading.ts'
import { allowsEarlierStart } from './partition-start.ts'
import { provenLeaves, type Interest } from './proven-leaves.ts'

/** A shorter search has reached the end of the log, or its member is faulty. Either way it is the last one. */
const searchedMin = 1024
/** Each run of leaves costs a request and two proofs. After this many, only gaps of {@link gapMin} leaves are skipped. */
const shortRunsMax = 64
const gapMin = 64

/** The leaves from `from` on and before `end`. */
interface Run {
  readonly from: number
  end: number
}

/**
 * As `read`. If the context `isListed`, it leaves out the existing leaves that have neither a command of the context's namespaces
 * nor the erasure of a subject.
 */
export async function* listedLeaves<I extends Interest & { readonly bodies: BodyFilter | undefined }>(
  source: LeafSource,
  interest: I,
  read: (source: LeafSource, interest: I) => AsyncIterable<WatchedLeaf>,
): AsyncGenerator<WatchedLeaf> {
  const { part, connection, signal } = source
  const { context, generation } = part
  if (context.isListed !== true) return yield* read(source, interest)
  // The index lacks the leaves that a rescue has added.
  const endLeaf = (await backupPointOf(context.view.lineage, generation))?.restoredSize ?? Number.MAX_SAFE_INTEGER
  let [next, runCount] = [source.fromLeaf, 0]
  for (let isLast = false; !isLast && !signal.aborted;) {
    const found = await listByQuorum(part, next, endLeaf)
    isLast = found.end < next + searchedMin
    context.onSearch?.()
    const runs: Run[] = []
    for (const leaf of found.leaves) {
      const run = runs.at(-1)
      if (run !== undefined && leaf - run.end < (runCount + runs.length < shortRunsMax ? 1 : gapMin)) run.end = leaf + 1
      else runs.push({ from: leaf, end: leaf + 1 })
    }
    runCount += runs.length
    for (const { from, end } of runs) {
      const range = { fromLeaf: from, lastLeaf: end - 1, generation, namespace: undefined, bodies: interest.bodies }
      const open = (until: AbortSignal) => connection.readLeaves(range, until)
      for await (const leaf of provenLeaves({ ...source, fromLeaf: from, treeSize: end, open }, interest)) {
        yield leaf
        next = leaf.leaf + 1
      }
      if (signal.aborted) return
      if (next < end)
        throw new CipherlogError('ERR_UNAVAILABLE', 'The replica has ended a range of leaves early; ask another one.')
    }
    next = found.end
  }
  const fromLeaf = next
  if (!signal.aborted) yield* read({ ...source, fromLeaf, open: (until) => source.open(until, fromLeaf) }, interest)
}

/** All leaves that any member of a quorum lists, in order. Without a quorum, nothing counts as searched. */
async function listByQuorum({ context, generation }: LogPart, fromLeaf: number, endLeaf: number): Promise<FoundLeaves> {
  const query = { namespaces: context.namespaces!, generation, fromLeaf, endLeaf }
  const unsearched: FoundLeaves = { leaves: [], end: fromLeaf }
  const ask = async (connection: Connection): Promise<FoundLeaves> => {
    try {
      return (await connection.findLeaves?.(query)) ?? unsearched
    } catch (error) {
      // The quorum would wait in vain for a node of release 0.6.0, or for one that lacks the log.
      if (['ERR_UNIMPLEMENTED', 'ERR_TRAIL_NOT_HERE'].includes(errorCode(error) ?? '')) return unsearched
      throw error
    }
  }
  let claims: FoundLeaves[]
  try {
    claims = await quorumRead(context, 'quorum', ask)
  } catch (error) {
    if (allowsEarlierStart(error)) return unsearched
    throw error
  }
  // The last leaf is never skipped, because its proof shows that the log is that long.
  const end = Math.max(fromLeaf, Math.min(endLeaf, ...claims.map((claim) => claim.end)) - 1)
  const leaves = new Set(claims.flatMap((claim) => claim.leaves.filter((leaf) => leaf >= fromLeaf && leaf < end)))
  return { leaves: [...leaves].sort((a, b) => a - b), end }
}
