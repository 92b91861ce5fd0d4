/** The error of an operator's call that ended without an answer to what it had sent. */
import { ProposalOutcomeUnknownError, recognizeCopies } from '@cipherlog/core'
import type { CallOptions } from '../model/deadline.ts'

/**
 * An operator's call ended after it had sent an event, so the event may have been applied. `cause` says why the call
 * ended. If the call consists of several events, those after this one were not sent.
 */
export class EventOutcomeUnknownError extends ProposalOutcomeUnknownError {
  static {
    recognizeCopies(this, 'EventOutcomeUnknownError')
  }

  /** The signed event, or the signed quarantine. `Operator.propose` takes an event in another process too. */
  readonly signed: Uint8Array
  /**
   * Resends exactly these bytes. If they are already on the log, the result is the first answer.
   * @throws RefusedError if they have no effect and never will; as the call that ended.
   */
  readonly resend: (options?: CallOptions) => Promise<{ readonly leaf: number }>

  constructor(parts: Pick<EventOutcomeUnknownError, 'signed' | 'resend'>, cause: unknown) {
    super(
      'The event was sent and may have been applied. To find out, call resend() of this error: it sends the same bytes, and an event that is on the log already gets its first answer.',
    )
    this.signed = parts.signed
    this.resend = parts.resend
    this.cause = cause
  }
}
