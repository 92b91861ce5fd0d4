/**
 * Delivers signed bytes until the log answers (docs/reference/protocol.md "Client sessions"). The same bytes are sent again over
 * leader changes and lost connections. An answer counts only if a replica that signs for the log has signed it for
 * exactly these bytes.
 */
import { isCodeOfReplicas, type Proposal } from '@cipherlog/api'
import {
  CipherlogError,
  decode,
  equalBytes,
  NotLeaderError,
  ProposalOutcomeUnknownError,
  sleep,
  VerificationError,
  type TimedClock,
} from '@cipherlog/core'
import { labels, sha256, type Label } from '@cipherlog/crypto/hash'
import { verifyLabelled } from '@cipherlog/crypto/signature'
import {
  applied as appliedCodec,
  entryKinds,
  sharedApplied,
  signedApplied,
  type Applied,
  type CosignerMember,
  type CosignerSet,
} from '@cipherlog/format'
import { leafHash, rootFromInclusionProof } from '@cipherlog/merkle/verify'
import { logEnded, noResult } from '../model/errors.ts'
import { noteLoneClaim } from '../transport/faults.ts'
import { leaderIdOf, NoLeader } from '../transport/replicas.ts'
import type { LogView } from '../trust/log-view.ts'
import type { OpenLog } from '../trust/logs.ts'

export interface Delivered extends Applied {
  /** CBOR [applied, signature]: the answer that the replica signed, to be kept as evidence. */
  readonly signedAnswer: Uint8Array
  /** The log had already received these bytes, and repeats its first answer. */
  readonly duplicate: boolean
}

export interface DeliveryOptions extends OpenLog {
  readonly clock: TimedClock
  /** How long the same bytes are resent, in milliseconds. */
  readonly deadlineMs: number
}

/** A refusal that ends a session. It is the unsigned claim of one replica. */
export interface SessionRefusal {
  readonly error: CipherlogError
  /** Address of the replica that refused. */
  readonly address: string
  /** The same bytes were sent before and got no answer. */
  readonly maybeAppended: boolean
  /** The monotonic time at which retries end. */
  readonly deadline: number
}

export interface BundleDelivery {
  /** Another process or handle has sent the bytes before and got no answer. */
  readonly sentBefore?: boolean
  /** Asks the other replicas whether the bytes were applied. @throws the refusal, once it is known to be true. */
  readonly recover: (refusal: SessionRefusal) => Promise<Delivered>
}

/** Refusals which say that the session no longer accepts these bytes. */
export const endsSession: ReadonlySet<string> = new Set([
  'ERR_SESSION_EXPIRED',
  'ERR_SESSION_UNKNOWN',
  'ERR_SEQUENCE_CONFLICT',
  'ERR_SEQUENCE_PAST',
  // The client has changed its key since it signed the bytes.
  'ERR_SIGNATURE',
])

/** Errors after which the bytes may have been appended. */
const unknown: ReadonlySet<string> = new Set(['ERR_OUTCOME_UNKNOWN', 'ERR_TIMEOUT', 'ERR_CANCELED', 'ERR_INTERNAL'])
/**
 * Errors after which the bytes were not appended. The same bytes may succeed later or at another replica. A sequence
 * gap is one of them: sequences follow the applied bundles, so a replica that sees a gap is lagging, such as a deposed
 * leader.
 */
const retried: ReadonlySet<string> = new Set([
  'ERR_SEQUENCE_GAP',
  'ERR_UNAVAILABLE',
  'ERR_BUSY',
  'ERR_REGISTRY_AHEAD',
  'ERR_POLICY_ENDPOINT',
  'ERR_UNIMPLEMENTED',
  // A stale group waits for the root log. Ranges never change, so a replica that refuses a key of its own group is
  // faulty.
  'ERR_GROUP_STALE',
  'ERR_GROUP_RANGE',
  // The root log's time is behind the deadline of a transaction.
  'ERR_DECISION_EARLY',
])

/** Refusals after which the client stays with the replica. */
const awaited: ReadonlySet<string> = new Set(['ERR_BUSY', 'ERR_REGISTRY_AHEAD'])

/** Whether a refusal would end or stall the delivery although no other replica has been asked. */
function holdsUp({ code }: CipherlogError, bundle: BundleDelivery | undefined): boolean {
  if (awaited.has(code)) return true
  const isChecked = code === logEnded || code === 'ERR_NOT_LEADER' || (bundle !== undefined && endsSession.has(code))
  return isCodeOfReplicas(code) && !isChecked && !retried.has(code) && !unknown.has(code)
}

/**
 * Proposes until the log answers.
 * @param verdictCount - number of verdicts that the answer must hold.
 * @param bundle - for bundles of a session: checks a refusal that ends it.
 * @throws RefusedError and others for a refusal: the bytes have no effect.
 * @throws ProposalOutcomeUnknownError if the deadline passed after they may have been appended.
 * @throws VerificationError `ERR_VERIFY_APPLIED` if no replica gave a valid answer.
 */
export async function deliver(
  proposal: Proposal,
  verdictCount: number,
  { replicas, view, clock, deadlineMs }: DeliveryOptions,
  bundle?: BundleDelivery,
): Promise<Delivered> {
  const limit = replicas.limitClock('proposeMsMax')
  const endsAt = limit.monotonic() + deadlineMs
  const digest = sha256(proposal.signed)
  let maybeAppended = bundle?.sentBefore ?? false
  /** The error of an answer that was not valid. */
  let doubt: VerificationError | undefined
  const noLeader = new NoLeader()
  const doubted = new Set<string>()
  for (let attempt = 0; ; attempt++) {
    const address = replicas.preferred
    try {
      const { applied, duplicate } = await replicas.propose(address, proposal)
      maybeAppended = true
      return Object.assign(await openAnswer(applied, digest, verdictCount, view), { signedAnswer: applied, duplicate })
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      if (holdsUp(error, bundle) && !doubted.has(address)) {
        doubted.add(address)
        if (await replicas.leaveIfPosing(address).catch(noResult)) continue
      }
      if (error instanceof VerificationError && error.code === 'ERR_VERIFY_APPLIED') doubt = error
      else if (unknown.has(error.code)) maybeAppended = true
      else if (error.code === logEnded && !(await view.logs.hasEnded(view))) {
        // The group has ended a moment ago, or one replica lies.
        if (bundle !== undefined) maybeAppended = true
      } else if (!retried.has(error.code) && !(error instanceof NotLeaderError)) {
        if (bundle !== undefined && (endsSession.has(error.code) || error.code === logEnded)) {
          const deadline = clock.monotonic() + endsAt - limit.monotonic()
          return bundle.recover({ error, address, maybeAppended, deadline })
        }
        // A session in an ended log is useless, whether it was opened or not. After a lost race, the client opens another.
        const isFutile = error.code === logEnded || error.code === 'ERR_SESSION_EXPIRED'
        if (isFutile && proposal.kind === entryKinds.sessionOpening) throw error
        // Behind a proxy, no new TLS key gives a restore away, and this refusal is its first sign.
        if (error.code === 'ERR_OTHER_GROUP') await view.logs.root.view.refresh().catch(noResult)
        const refusal = replicas.restored ?? error
        if (refusal === error && isCodeOfReplicas(error.code) && replicas.areSeveral) noteLoneClaim(error)
        // Only a sequence conflict also covers earlier attempts, because it means that other bytes have used the
        // sequence.
        if (maybeAppended && error.code !== 'ERR_SEQUENCE_CONFLICT') throw outcomeUnknown(refusal)
        throw refusal
      }
      noLeader.record(address, error)
      const pause = replicas.backoff(attempt, error)
      if (limit.monotonic() + pause > endsAt) {
        if (maybeAppended) throw doubt ?? outcomeUnknown(error)
        throw doubt ?? noLeader.explain('so nothing can be written', 'Start them, and try again.') ?? error
      }
      if (error instanceof NotLeaderError) await replicas.follow(leaderIdOf(error), address)
      else if (!awaited.has(error.code)) replicas.next(address)
      await sleep(clock, pause)
    }
  }
}

/** Verifies an answer with the answer keys of the log's signers. If that fails, the signers are refreshed once. */
async function openAnswer(
  bytes: Uint8Array,
  digest: Uint8Array,
  verdictCount: number,
  view: LogView,
): Promise<Applied> {
  const { signers } = view
  try {
    return checkAnswer(bytes, digest, verdictCount, view)
  } catch (error) {
    await view.refresh()
    if (view.signers === signers) throw error
    return checkAnswer(bytes, digest, verdictCount, view)
  }
}

/**
 * The replica of each cosigner set that answered last. It is usually the leader, so its key is tried first. Each wrong
 * key costs 0.1 ms.
 */
const lastToAnswer = new WeakMap<CosignerSet, CosignerMember>()

function checkAnswer(bytes: Uint8Array, digest: Uint8Array, verdictCount: number, view: LogView): Applied {
  const answer = openApplied(bytes, view)
  if (!equalBytes(answer.digest, digest)) throw wrongAnswer(bytes, 'is about other bytes')
  if (answer.verdicts.length !== verdictCount) {
    throw wrongAnswer(bytes, `has ${answer.verdicts.length} verdicts, not ${verdictCount}`)
  }
  return answer
}

/**
 * Verifies an answer of a replica that signs for this log, for any bytes.
 * @throws VerificationError `ERR_VERIFY_APPLIED`
 */
export function openApplied(bytes: Uint8Array, { signers, trusted }: Pick<LogView, 'signers' | 'trusted'>): Applied {
  let answer: Applied
  let parts: AnswerParts
  try {
    parts = partsOf(bytes)
    answer = decode(appliedCodec, parts.statement, 4096)
  } catch (cause) {
    if (!(cause instanceof CipherlogError)) throw cause
    throw wrongAnswer(bytes, 'cannot be read', cause)
  }
  const last = lastToAnswer.get(signers)
  const hasSigned = ({ answerKey }: CosignerMember) =>
    verifyLabelled(answerKey, parts.label, parts.signed, parts.signature)
  const signer = last !== undefined && hasSigned(last) ? last : signers.members.find(hasSigned)
  if (signer === undefined) throw wrongAnswer(bytes, 'is not signed by a replica of the cosigner set')
  lastToAnswer.set(signers, signer)
  if (answer.origin !== trusted.origin) throw wrongAnswer(bytes, 'is about another log')
  return answer
}

interface AnswerParts {
  readonly statement: Uint8Array
  /** The statement itself, or the root of a tree that contains it. */
  readonly signed: Uint8Array
  readonly label: Label
  readonly signature: Uint8Array
}

/** The first byte of a `signed-applied`, a CBOR array of two items. */
const pairHead = 0x82

function partsOf(bytes: Uint8Array): AnswerParts {
  if (bytes[0] === pairHead) {
    const [statement, signature] = decode(signedApplied, bytes, 8192)
    return { statement, signed: statement, label: labels.applied, signature }
  }
  // Index and size are not signed. They only give the shape of the path, and any path to the root proves the statement.
  const [statement, signature, leafIndex, treeSize, proof] = decode(sharedApplied, bytes, 8192)
  const signed = rootFromInclusionProof({ leafIndex, treeSize, leafHash: leafHash(statement), proof })
  return { statement, signed, label: labels.sharedApplied, signature }
}

function wrongAnswer(answer: Uint8Array, what: string, cause?: unknown): VerificationError {
  return new VerificationError('ERR_VERIFY_APPLIED', `The answer ${what}, so it was discarded. Ask another replica.`, {
    cause,
    details: { answer },
  })
}

export function outcomeUnknown(last: CipherlogError): ProposalOutcomeUnknownError {
  const error = new ProposalOutcomeUnknownError(
    `The proposal may have been appended, but no replica could confirm it (${last.code}). Look it up in the trail, or resend the same bytes. The last error was: ${last.message}`,
  )
  return Object.assign(error, { cause: last })
}

/** The error for a proposal without an answer, if that proposal alone cannot change a value. */
export function withoutEffect(error: unknown): unknown {
  if (!(error instanceof ProposalOutcomeUnknownError)) return error
  const { cause } = error
  if (cause instanceof CipherlogError && ['ERR_TIMEOUT', 'ERR_ABORTED'].includes(cause.code)) return cause
  const message = 'A log has not answered in time, so nothing was written. Try again.'
  return new CipherlogError('ERR_UNAVAILABLE', message, { cause })
}
