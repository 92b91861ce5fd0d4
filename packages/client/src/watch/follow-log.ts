/** Reads the leaves of one log. {@link file://./watch.ts} combines all logs. */
import type { WatchedLeaf } from '@cipherlog/api'
import { CipherlogError, errorCode, sleep, VerificationError } from '@cipherlog/core'
import { logEnded } from '../model/errors.ts'
import type { Connection, RangeQuery, WatchQuery } from '../transport/connection.ts'
import { isTransient, retryUntilAborted } from '../transport/read-retries.ts'
import { faultOf } from '../transport/faults.ts'
import { BehindError } from '../transport/replicas.ts'
import type { LogView } from '../trust/log-view.ts'
import { backupPointBefore, restored } from '../trust/positions.ts'
import { logTimeOf } from '../trust/stored-command.ts'
import { isPastEnd, type LogPart, type PartStart } from './log-parts.ts'
import { withEnvelopesAhead } from './read-ahead.ts'
import type { Reading, Step } from './reading.ts'
import type { CheckedLeaf } from './log-entry.ts'
import type { ReadContext } from '../read/reader.ts'

/**
 * Appears once among the entries, when every command that was acknowledged before the call to `watch` has been yielded.
 * This is a replica's claim, and is not proven.
 */
export interface CaughtUp {
  readonly caughtUp: true
  /** Pass this as `after` to resume from here. */
  readonly position: string
}

/** The maximum number of rounds over all replicas while some lack an older log and others do not answer. */
const roundsMax = 5
/** An idle watch gets no message, so only its duration shows that it was served. A failure to connect takes less time. */
const servedMsMin = 10_000
/** An endless proven stream leaves a replica that is silent for this long. The time doubles, because all may be that slow. */
const silentMsMin = 3000

export interface FollowOptions<S extends Step> {
  readonly reading: Reading<S>
  readonly tellsEnd: boolean
}

/**
 * @returns where to continue if the log has ended meanwhile, because the replicas of its successors have its leaves
 *   too. Undefined at the end of the part, and when the signal aborts.
 */
export async function* followLog<S extends Step>(
  part: LogPart,
  { reading, tellsEnd }: FollowOptions<S>,
  signal: AbortSignal,
  idleMsMax: number,
): AsyncGenerator<S | CaughtUp, PartStart | undefined> {
  const { context, generation, origin, start, end: partEnd } = part
  const { namespace, replicaOffset = 0 } = reading
  const { replicas, view, clock } = context
  const { leaf: firstLeaf, commandsDone, knownSize, since } = start
  const fromOldest = start.fromOldest && context.needsEveryLog !== true
  const treeSize = (await retryUntilAborted(replicas, idleMsMax, signal, () => view.lineage.endOf(generation)))
    ?.treeSize
  if (reading.proven !== undefined && firstLeaf > (treeSize ?? Infinity)) {
    // The group was restored while it was being read, and the reader has acted on leaves that are lost.
    const position = `${origin}#${firstLeaf - 1}`
    const point = await backupPointBefore(view.lineage, position)
    if (point !== undefined) throw restored(position, point)
  }
  let next = firstLeaf
  let doubted = 0
  /** The replicas that have refused or lied since the last leaf. One that has several addresses counts once. */
  const refusers = new Set<string>()
  /** A reader without a time limit waits for replicas that are down, so that a minority cannot end it. */
  const areEnough = ({ size }: ReadonlySet<string>): boolean =>
    idleMsMax < Infinity || size >= Math.min(replicas.addresses.length, view.signers.quorum)
  let receivedAt = clock.monotonic()
  /** Replicas that have not kept this log. */
  const lacking = new Set<string>()
  /** Replicas that had no room for this watch, or could not be reached, since a replica last served it. */
  const full = new Set<string>()
  /** The replica that has just failed. Its turn can come again at once, after a leaf or if the leader has changed. */
  let failed: string | undefined
  for (let attempt = 0; !signal.aborted; attempt++) {
    if (isPastEnd(partEnd, next)) return undefined
    // Starts with the preferred replica, and tries others without changing the preference of writers.
    const { addresses, preferred } = replicas
    const address = addresses[(addresses.indexOf(preferred) + replicaOffset + attempt) % addresses.length]!
    const isSkipped = address === failed && addresses.length > 1
    failed = undefined
    if (isSkipped) continue
    const nobodyKept = lacking.size >= addresses.length
    if (treeSize !== undefined && (next >= treeSize || (nobodyKept && fromOldest && next === 0))) return undefined
    if (
      nobodyKept ||
      (lacking.size > 0 &&
        attempt >= roundsMax * addresses.length &&
        (reading.proven === undefined || areEnough(new Set([...lacking].map((each) => replicas.replicaAt(each))))))
    ) {
      throw notKept(origin, nobodyKept)
    }
    const askedAt = clock.monotonic()
    try {
      const connection = replicas.connection(address)
      // A replica that does not support older logs would serve the newest one instead.
      if (treeSize !== undefined && (await connection.status()).olderGenerations?.includes(generation) !== true) {
        if (!wasRestoredSince(view, generation)) throw notHereYet(origin)
        lacking.add(address)
        continue
      }
      const query = { fromLeaf: next, generation, knownSize, ...reading.filters }
      const leaves = withEnvelopesAhead(context, namespace, signal, (left) => {
        const open = (until: AbortSignal, fromLeaf = query.fromLeaf) =>
          treeSize === undefined && (tellsEnd || partEnd !== undefined)
            ? presentThenNew(
                context,
                connection,
                { ...query, fromLeaf, sizeMin: verifiedSize(view) },
                partEnd && { lastLeaf: partEnd.lastLeaf },
                until,
              )
            : connection.watch({ ...query, fromLeaf }, until)
        const hasEnd = treeSize !== undefined || tellsEnd || partEnd !== undefined
        const silentMsMax = hasEnd && idleMsMax === Infinity ? silentMsMin * 2 ** Math.min(attempt, 6) : undefined
        const source = { part, connection, fromLeaf: next, treeSize, silentMsMax, tellsEnd, signal: left, open }
        return reading.proven?.(source) ?? open(left)
      })
      for await (const leaf of leaves) {
        const isInOrder =
          namespace === undefined && reading.proven === undefined ? leaf.leaf === next : leaf.leaf >= next
        if (!isInOrder) {
          throw new VerificationError('ERR_VERIFY_ORDER', 'The replica repeats or leaves out leaves; ask another one.')
        }
        replicas.events.answered(address)
        // The node from which a group was restored still has the leaves that the group had not published.
        if (leaf.leaf >= (treeSize ?? Infinity)) return undefined
        if (leaf.record.length === 0) {
          receivedAt = clock.monotonic()
          next = leaf.leaf
          if (isPastEnd(partEnd, next)) return undefined
          if (partEnd?.lastLeaf === Infinity && next > 0 && reading.proven === undefined) {
            // Leaves of other namespaces were left out, and one of them may have passed the time.
            const { record } = await connection.leaf(next - 1, undefined, { commands: [] })
            if (isPastEnd(partEnd, next - 1, logTimeOf(record))) return undefined
          }
          if (tellsEnd) yield { caughtUp: true, position: `${origin}#${next - 1}` }
          tellsEnd = false
          continue
        }
        if (partEnd !== undefined && isPastEnd(partEnd, leaf.leaf, logTimeOf(leaf.record))) return undefined
        const isLastResort = doubted + 1 >= replicas.addresses.length
        const done = leaf.leaf === firstLeaf ? commandsDone : 0
        const wanted = leaf.leaf === partEnd?.lastLeaf ? partEnd.commands : Infinity
        const isInRange = ({ command, logTime }: Pick<Step, 'command' | 'logTime'>): boolean =>
          command >= done && command < wanted && logTime >= since
        const entries = await reading.stepsOf(context, { ...leaf, generation, isInRange }, isLastResort, signal)
        receivedAt = clock.monotonic()
        next = leaf.leaf + 1
        attempt = 0
        doubted = 0
        refusers.clear()
        full.clear()
        yield* entries.filter(isInRange)
        if (isPastEnd(partEnd, next)) return undefined
      }
      if (signal.aborted || treeSize !== undefined) continue
      await requireSameGeneration(view)
      await sleep(clock, replicas.backoff(attempt))
    } catch (error) {
      if (signal.aborted) return undefined
      replicas.events.failed(address, error, addresses)
      failed = address
      const code = errorCode(error) ?? ''
      if (code === logEnded && (await view.logs.hasEnded(view))) {
        return { ...start, leaf: next, commandsDone: next === firstLeaf ? commandsDone : 0 }
      }
      const isFull = code === 'ERR_BUSY' && (error as CipherlogError).details['limit'] === 'watches'
      // Such a replica has room, and serves again when its fault ends.
      const isBehind = error instanceof CipherlogError && error.details['because'] === 'not-following'
      if (isFull || (!isBehind && clock.monotonic() < askedAt + servedMsMin)) full.add(address)
      else full.clear()
      // In a proven stream, one replica can also cause errors of the client, with true proofs of an earlier generation.
      const isClaim =
        reading.proven !== undefined && error instanceof CipherlogError && code !== 'ERR_VERIFY_SPLIT_VIEW'
      if (signsOfRestore.has(code) || (isClaim && code === 'ERR_POLICY_GENERATION')) await requireSameGeneration(view)
      // The root log names the successors of an ended log a moment later. Until then the reader cannot continue.
      const fault = code === 'ERR_POLICY_GENERATION' ? 'final' : isTransient(error) ? 'transient' : faultOf(error)
      if ((fault === 'final' && !isClaim) || error === replicas.restored) throw error
      if (isFull || fault !== 'transient') refusers.add(replicas.replicaAt(address))
      if (isFull && full.size >= addresses.length && (reading.proven === undefined || areEnough(refusers))) throw error
      if (fault !== 'transient' && ++doubted >= replicas.addresses.length && areEnough(refusers)) throw error
      if (clock.monotonic() > receivedAt + idleMsMax) throw error
      await sleep(clock, replicas.backoff(attempt, error))
    }
  }
}

/** Errors that may come from a restore: the replicas of a restored cluster have other keys and often a shorter log. */
const signsOfRestore: ReadonlySet<string> = new Set(['ERR_POLICY_ENDPOINT', 'ERR_NOT_FOUND'])

/** @throws PolicyError `ERR_POLICY_GENERATION` if the cluster was restored since this client connected. */
async function requireSameGeneration(view: LogView): Promise<void> {
  try {
    await view.refresh()
  } catch (error) {
    // The next attempt to read meets any other error too.
    if (errorCode(error) === 'ERR_POLICY_GENERATION') throw error
  }
}

/** Only a restore may leave a log out. The trail of one that was split or merged reaches each replica of its successors. */
function wasRestoredSince({ logs }: LogView, generation: number): boolean {
  return logs.root.view.generation > generation
}

function notHereYet(origin: string): CipherlogError {
  return new CipherlogError('ERR_TRAIL_NOT_HERE', `The replica does not have the log ${origin} yet; try again.`, {
    details: { origin },
  })
}

function notKept(origin: string, byAll: boolean): CipherlogError {
  const who = byAll ? 'No replica has kept' : 'No replica that can be reached has kept'
  return new CipherlogError(
    'ERR_TRAIL_NOT_HERE',
    `${who} the log ${origin}, which ended with a restore. To read only the newest generation, begin at leaf 1.`,
    { details: { origin } },
  )
}

/**
 * The existing leaves, and then new ones as they arrive. Between the two comes a leaf without a record, whose number is that of
 * the next leaf. It tells a reader of a single namespace how far the log was searched.
 * @param range - has `lastLeaf` if the reader stops after a leaf. New leaves of all namespaces are then yielded,
 *   because the reader must see that they lie past the end.
 */
async function* presentThenNew(
  context: ReadContext,
  connection: Connection,
  { sizeMin, ...query }: WatchQuery & { readonly generation: number; readonly sizeMin: number },
  range: { readonly lastLeaf: number } | undefined,
  signal: AbortSignal,
): AsyncGenerator<WatchedLeaf> {
  let next = query.fromLeaf
  const lastLeaf = Math.min(range?.lastLeaf ?? Infinity, Number.MAX_SAFE_INTEGER)
  for await (const leaf of leavesOfPage(context, connection, { ...query, lastLeaf }, signal)) {
    if (leaf.record.length === 0) requireSize(leaf.leaf, Math.min(sizeMin, lastLeaf + 1))
    next = leaf.record.length === 0 ? leaf.leaf : leaf.leaf + 1
    yield leaf
  }
  const namespace = range === undefined ? query.namespace : undefined
  yield* connection.watch({ ...query, fromLeaf: next, namespace }, signal)
}

/** The number of leaves that the handle has verified in this log. No later answer may name an earlier end. */
export const verifiedSize = ({ trusted }: LogView): number => trusted.newest?.treeSize ?? 0

export function requireSize(claimed: number, verified: number): void {
  if (claimed >= verified) return
  throw new BehindError(
    `The replica's log has ${claimed} leaves, but this client has seen ${verified}; ask another one.`,
  )
}

/** As {@link Connection.readLeaves}. A selection of appends uses few commands of each bundle, so its bundles are kept for other readers. */
export async function* leavesOfPage(
  context: ReadContext,
  connection: Connection,
  query: RangeQuery & { readonly generation: number },
  signal: AbortSignal,
): AsyncGenerator<CheckedLeaf> {
  const read = (asked: RangeQuery) => connection.readLeaves(asked, signal)
  if (query.selection === undefined) return yield* read(query)
  const { withRecentBundles } = await import('./pages/recent-bundles.ts')
  yield* withRecentBundles(context, connection, query, read)
}
