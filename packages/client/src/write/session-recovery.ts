/**
 * Session recovery: finds out what happened to a bundle after one replica has claimed that its session has ended
 * (docs/internals/design.md "Sessions").
 *
 * Refusals are not signed. A faulty leader can append a bundle and claim that its session has expired. If the commands
 * then went into a new session, they would be applied twice. So the other replicas are asked for the last answer in the
 * session. Either one of them has signed an answer for these bytes, or enough of them claim that the bytes can never be
 * applied, because the session has ended or other bytes have used the sequence. If the session is still open, the
 * client first uses up the sequence with a bundle that must be rejected.
 *
 * Invariant: `unused` means that none of these bytes was applied or ever will be.
 */
import type { Proposal } from '@cipherlog/api'
import { CipherlogError, decode, encode, equalBytes, majorityOf, NotLeaderError, sleep } from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import {
  bundleBytesMax,
  commandBundle,
  entryKinds,
  signedCommandBundle,
  type Applied,
  type CommandBundle,
} from '@cipherlog/format'
import { findPresentKey } from '../keys/identity.ts'
import { logEnded, noResult } from '../model/errors.ts'
import { leaderIdOf, type Replicas } from '../transport/replicas.ts'
import type { LogView } from '../trust/log-view.ts'
import { openApplied, type Delivered, type SessionRefusal } from './delivery.ts'
import type { SessionOptions } from './session.ts'

/** Time for which one round waits for replicas that do not answer. */
const roundMsMax = 2_000

/** One or more signed bundles that were sent under one sequence of one session. */
export type Sent = readonly [Uint8Array, ...Uint8Array[]]

interface SequenceQuestion extends Pick<CommandBundle, 'client' | 'session' | 'firstSequence'> {
  readonly sent: Sent
  /** The log of the bundles, if it has ended. The replicas that are asked have its sessions in their final state. */
  readonly ended?: LogView | undefined
}

function questionOf(sent: Sent): SequenceQuestion {
  return { ...openSent(sent[0]), sent }
}

/** Decodes a bundle of this client. @throws DecodeError */
export function openSent(signed: Uint8Array): CommandBundle {
  return decode(commandBundle, decode(signedCommandBundle, signed, bundleBytesMax + 128)[0])
}

type AskOptions = Pick<SessionOptions, 'replicas' | 'view' | 'clock'>

/** `signed`: the bundle to which the answer belongs. */
export type SequenceOutcome =
  | { readonly outcome: 'applied'; readonly signed: Uint8Array; readonly delivered: Delivered }
  | { readonly outcome: 'unused' }
  | { readonly outcome: 'unknown' }

/**
 * One replica's claim. `open`: the sequence can still be used. `forgotten`: it cannot, and the replica no longer knows
 * the last answer in the session.
 */
type Claim = Exclude<SequenceOutcome, { outcome: 'unknown' }> | { readonly outcome: 'open' | 'forgotten' } | undefined

/** Asks the replicas what became of refused bundles, until the outcome is certain or the deadline has passed. */
export function resolveRefusal(sent: Sent, refusal: SessionRefusal, options: SessionOptions): Promise<SequenceOutcome> {
  return refusal.error.code === logEnded
    ? resolveInSuccessor(sent, refusal, options)
    : resolveInLog(sent, refusal, options)
}

/** In a cluster of one replica, that replica is asked only if the bytes were sent before without an answer. */
async function resolveInLog(sent: Sent, refusal: SessionRefusal, options: SessionOptions): Promise<SequenceOutcome> {
  const { replicas, view, clock, identity } = options
  const { address: refusedBy, maybeAppended, deadline } = refusal
  const question = questionOf(sent)
  const { members } = view.signers
  const alone = members.length === 1
  // No other replica can have seen the bytes, and this one could deny everything.
  if (alone && !maybeAppended) return { outcome: 'unused' }
  // Fewer than half of the replicas may lie, and the one that refused may be among them. So this many claims of other
  // replicas include an honest one.
  const claimsNeeded = Math.max(1, Math.floor((members.length - 1) / 2))
  const notFrom = alone || replicas.isOver ? undefined : replicas.replicaAt(refusedBy)
  for (let attempt = 0; !replicas.isOver; attempt++) {
    if (refusal.error.code === 'ERR_SIGNATURE') {
      await findPresentKey(identity, view).catch((error: unknown) => {
        // Another process has the key. An earlier attempt may have been applied, which the other replicas can still
        // report.
        if (!maybeAppended || !(error instanceof CipherlogError)) throw error
      })
    }
    const asked = alone ? [refusedBy] : replicas.addresses.filter((address) => address !== refusedBy)
    // Bytes that were sent long ago may have been applied before the session ended.
    const { resolved, open } = await askAll(
      question,
      asked,
      { claimsNeeded, maybeOld: maybeAppended, notFrom },
      options,
    )
    if (resolved !== undefined) return resolved
    const pause = replicas.backoff(attempt)
    if (clock.monotonic() + pause > deadline) break
    // A replica may call the session open because it lags. The leader then refuses this bundle too.
    if (open) await Promise.race([propose(blocking(sent[0], options), replicas), sleep(clock, roundMsMax)])
    await sleep(clock, pause)
  }
  return { outcome: 'unknown' }
}

/**
 * The successor of an ended log has its sessions in their final state. So a quorum of the successor's members can say what became
 * of the bytes.
 */
async function resolveInSuccessor(
  sent: Sent,
  refusal: SessionRefusal,
  { view, clock, replicas }: AskOptions,
): Promise<SequenceOutcome> {
  const question = { ...questionOf(sent), ended: view }
  for (let attempt = 0; !replicas.isOver; attempt++) {
    // No replica may be able to name a successor, or the successor may not answer yet.
    const successor = await view.logs.successorOf(view).catch(noResult)
    if (successor !== undefined) {
      const claimsNeeded = majorityOf(successor.view.signers.members.length)
      const rules = { claimsNeeded, maybeOld: refusal.maybeAppended }
      const { resolved } = await askAll(question, successor.replicas.addresses, rules, { ...successor, clock })
      if (resolved !== undefined) return resolved
    }
    const pause = replicas.backoff(attempt)
    if (clock.monotonic() + pause > refusal.deadline) break
    await sleep(clock, pause)
  }
  return { outcome: 'unknown' }
}

/** The replicas' answer for these bytes, without any change to the log; undefined if none of them knows it. */
export async function lookUpSent(signed: Uint8Array, options: AskOptions): Promise<Delivered | undefined> {
  const { view, clock } = options
  const successor = await view.logs.successorIfEnded(view)
  const asked = successor === undefined ? options : { ...successor, clock }
  const { resolved, answered, error } = await askAll(
    { ...questionOf([signed]), ended: successor && view },
    asked.replicas.addresses,
    { claimsNeeded: Infinity, maybeOld: true },
    asked,
  )
  if (resolved?.outcome === 'applied') return resolved.delivered
  if (!answered) throw error ?? new CipherlogError('ERR_UNAVAILABLE', 'No replica answered; try again.')
  return undefined
}

interface Round {
  readonly resolved: SequenceOutcome | undefined
  /** A replica says that the sequence can still be used. */
  readonly open: boolean
  readonly answered: boolean
  readonly error: CipherlogError | undefined
}

interface RoundRules {
  /** Number of replicas that must say `unused`. A replica counts once, even if it answers at several addresses. */
  readonly claimsNeeded: number
  readonly maybeOld: boolean
  /** The replica whose refusal is checked. */
  readonly notFrom?: string | undefined
}

/** Asks all replicas at once, and returns as soon as the outcome is certain. */
function askAll(
  question: SequenceQuestion,
  addresses: readonly string[],
  { claimsNeeded, maybeOld, notFrom }: RoundRules,
  { replicas, view, clock }: AskOptions,
): Promise<Round> {
  return new Promise((resolve, reject) => {
    let [open, left, answered] = [false, addresses.length, false]
    const unused = new Set<string>()
    let forgotten = 0
    let error: CipherlogError | undefined
    const end = (resolved?: SequenceOutcome): void => {
      cancel()
      resolve({ resolved, open, answered, error })
    }
    const cancel = clock.after(roundMsMax, end)
    if (left === 0) end()
    for (const address of addresses) {
      claimOf(question, address, { replicas, view })
        .then((claim) => {
          if (claim !== undefined) answered = true
          if (claim?.outcome === 'applied') end(claim)
          const isUnused = claim?.outcome === 'unused' || (claim?.outcome === 'forgotten' && !maybeOld)
          const replica = replicas.replicaAt(address)
          if (isUnused && replica !== notFrom) unused.add(replica)
          if (unused.size >= claimsNeeded) end({ outcome: 'unused' })
          // That answer never changes, so asking again would only use up the caller's time.
          if (maybeOld && claim?.outcome === 'forgotten' && ++forgotten === addresses.length)
            end({ outcome: 'unknown' })
          if (claim?.outcome === 'open') open = true
        })
        .catch((thrown: unknown) => {
          // The replica cannot be reached, or its answer is not valid. Others are asked too.
          if (thrown instanceof CipherlogError) error = thrown
          else reject(thrown as Error)
        })
        .finally(() => {
          if (--left === 0) end()
        })
    }
  })
}

/** Returns undefined if this replica has not reached the session yet, or if its software does not report enough. */
async function claimOf(
  { client, session, firstSequence, sent, ended }: SequenceQuestion,
  address: string,
  { replicas, view }: Pick<AskOptions, 'replicas' | 'view'>,
): Promise<Claim> {
  const { highWaterMark, open, lastAnswer } = await replicas.connection(address).session(client, session, ended?.group)
  let last: Applied | undefined
  if (lastAnswer !== undefined) {
    last = openApplied(lastAnswer, { signers: view.signers, trusted: (ended ?? view).trusted })
    const signed = sent.find((bytes) => equalBytes(sha256(bytes), last!.digest))
    if (signed !== undefined) {
      return { outcome: 'applied', signed, delivered: { ...last, signedAnswer: lastAnswer, duplicate: true } }
    }
  }
  if (open === undefined || highWaterMark < session) return undefined
  const here = open.find(({ number }) => number === session)
  if (here !== undefined && here.lastSequence < firstSequence)
    return { outcome: ended === undefined ? 'open' : 'unused' }
  // The session is open, but the replica's software reports no last answer. It may have applied exactly these bytes.
  if (last === undefined) return here === undefined ? { outcome: 'forgotten' } : undefined
  return { outcome: 'unused' }
}

/** A bundle for the same sequence that must be rejected, because its `notAfter` has passed. */
function blocking(signed: Uint8Array, { identity, random }: SessionOptions): Proposal | undefined {
  const { heads, transaction: _transaction, ...bundle } = openSent(signed)
  if (!equalBytes(bundle.client, identity.client)) return undefined
  // A group refuses a command whose key is outside its range.
  const { namespace, op, key, keyset, keyEpoch, suite } = heads[0]!
  const head = { namespace, op, key, keyset, keyEpoch, suite, commandId: random.bytes(16) }
  const bytes = encode(commandBundle, { ...bundle, heads: [head], notAfter: 0 })
  return {
    kind: entryKinds.commandBundle,
    signed: encode(signedCommandBundle, [bytes, signLabelled(identity.secretKey, labels.bundle, bytes)]),
    body: new Uint8Array(0),
    receipt: false,
  }
}

/** The answer does not matter here, because the other replicas are asked whether it was applied. */
async function propose(proposal: Proposal | undefined, replicas: Replicas): Promise<void> {
  if (proposal === undefined) return
  const address = replicas.preferred
  try {
    await replicas.connection(address).propose(proposal)
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
    if (error instanceof NotLeaderError) await replicas.follow(leaderIdOf(error), address)
    else replicas.next(address)
  }
}
