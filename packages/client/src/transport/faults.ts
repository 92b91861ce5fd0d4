/**
 * Decides what the error of one replica means (docs/internals/design.md "Errors of replicas").
 *
 * Invariant: an error that a replica can cause is never final while another replica can be asked.
 */
import { isCodeOfReplicas } from '@cipherlog/api'
import { CipherlogError, DecodeError, errorCode, PolicyError, VerificationError } from '@cipherlog/core'

const transient: ReadonlySet<string> = new Set([
  'ERR_UNAVAILABLE',
  'ERR_TIMEOUT',
  'ERR_CANCELED',
  'ERR_NOT_LEADER',
  'ERR_BUSY',
  'ERR_INTERNAL',
  'ERR_NOT_PUBLISHED',
  'ERR_OUTCOME_UNKNOWN',
  'ERR_REPLICA_BEHIND',
  'ERR_POLICY_ENDPOINT',
  'ERR_UNIMPLEMENTED',
  // The replica started from a snapshot, and other replicas have the missing data.
  'ERR_TRAIL_NOT_HERE',
])

/**
 * Classifies an error. `transient`: this replica fails at the moment. `invalid`: it has refused, or its data is invalid, but another
 * replica may have valid data. `final`: the client has found this out by itself, and no retry can help.
 */
export function faultOf(error: unknown): 'transient' | 'invalid' | 'final' {
  if (!(error instanceof CipherlogError)) return 'final'
  if (transient.has(error.code)) return 'transient'
  // A fork is evidence, and answers of other replicas do not change it.
  if (error.code === 'ERR_VERIFY_SPLIT_VIEW') return 'final'
  const isInvalid = error instanceof DecodeError || error instanceof VerificationError || error instanceof PolicyError
  return isInvalid || isCodeOfReplicas(error.code) ? 'invalid' : 'final'
}

/**
 * How often a replica is asked again after invalid data. When a member has just left a group, all replicas may still serve a
 * checkpoint that needs its signature.
 */
export const retriesAfter = (error: unknown): number => (errorCode(error) === 'ERR_POLICY_QUORUM' ? 4 : 0)

/** For `catch` on every call but that for an envelope, whose caller then asks a quorum. No other call can report an erasure. */
export function denyErasure(cause: unknown): never {
  if (errorCode(cause) !== 'ERR_ERASED') throw cause
  throw new CipherlogError('ERR_INTERNAL', 'The replica claims an erasure that it cannot know; check it.', { cause })
}

const lostRequests = new WeakSet<object>()

export function lostRequest(): CipherlogError {
  const error = new CipherlogError(
    'ERR_CANCELED',
    'The request was cancelled, because another replica has answered first.',
  )
  lostRequests.add(error)
  return error
}

/** Whether the SDK has cancelled the request, which says nothing about the replica. */
export const isLostRequest = (error: CipherlogError): boolean => lostRequests.has(error)

const ofOneReplica = new WeakSet<object>()
const verified = new WeakSet<object>()

export function noteLoneClaim(error: CipherlogError): void {
  ofOneReplica.add(error)
}

/** The client has proof of this error, so it is no mere claim even if only one replica has answered. */
export function noteVerified(error: CipherlogError): void {
  verified.add(error)
}

/** Whether a call has failed by the claim of one replica: the leader has refused a write, or the others did not answer a read. */
export function isLoneClaim(error: unknown): boolean {
  return ofOneReplica.has(error as object) && !verified.has(error as object)
}

/**
 * Tracks replicas that cannot answer, because they refuse, their software does not support the request, or they have sent
 * invalid data. Once there is one, every other replica gets only a few attempts, so that the read does not wait for
 * those that are down.
 */
export class WithoutAnswer {
  /** The last error with the most frequent code, so that one replica cannot choose it. */
  error: CipherlogError | undefined
  /** By replica. */
  readonly #errors = new Map<string, CipherlogError>()
  /** By address. */
  readonly #attemptsLeft = new Map<string, number>()
  readonly #hasOthers: boolean

  /** @param hasOthers - the log has more than one replica. */
  constructor(hasOthers: boolean) {
    this.#hasOthers = hasOthers
  }

  record(address: string, replica: string, error: unknown, isInvalid: boolean): void {
    if (!(error instanceof CipherlogError)) return
    if (isInvalid || error.code === 'ERR_UNIMPLEMENTED') {
      const all = [...this.#errors.set(replica, error).values()]
      const count = (code: string | undefined): number => all.filter((each) => each.code === code).length
      if (count(error.code) >= count(this.error?.code)) this.error = error
      if (all.length === 1 && this.#hasOthers) noteLoneClaim(error)
      this.#attemptsLeft.set(address, Math.min((this.#attemptsLeft.get(address) ?? Infinity) - 1, retriesAfter(error)))
    }
    // The first attempt may meet a connection from before the replica was restarted.
    const isAway = error.code === 'ERR_UNAVAILABLE' || error.code === 'ERR_POLICY_ENDPOINT'
    // The remains of an ended group may never have a leader or a trail again. The caller asks the root log instead.
    if (isAway || this.error?.code === 'ERR_GROUP_ENDED')
      this.#attemptsLeft.set(address, (this.#attemptsLeft.get(address) ?? 3) - 1)
  }

  /** Addresses that need not be asked again. */
  get done(): readonly string[] {
    if (this.error === undefined) return []
    return [...this.#attemptsLeft].filter(([, left]) => left <= 0).map(([address]) => address)
  }
}
