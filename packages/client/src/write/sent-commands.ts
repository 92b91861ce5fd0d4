/**
 * Commands that were sent and got no answer (docs/reference/formats/sent-command.md). Their bytes can be sent again for as long
 * as their session lasts: by this handle, after it was closed, or by another process. They are applied once.
 */
import {
  decode,
  encode,
  errorCode,
  ProposalOutcomeUnknownError,
  recognizeCopies,
  RefusedError,
  type CipherlogError,
} from '@cipherlog/core'
import { entryKinds, sentCommand, sentCommandBytesMax, type CommandBundle } from '@cipherlog/format'
import { checkOptions } from '@cipherlog/value/arguments'
import { withDeadline, callOptionKinds, type CallOptions } from '../model/deadline.ts'
import { identityMissing } from '../model/errors.ts'
import type { LogView } from '../trust/log-view.ts'
import type { BundleOutcomeUnknownError } from './bundler.ts'
import { deliver, outcomeUnknown, type Delivered } from './delivery.ts'
import { settled, type Done, type DoneContext } from './done.ts'
import { lookUpSent, openSent, resolveRefusal } from './session-recovery.ts'
import type { SessionOptions } from './session.ts'

/**
 * The error of a write that no replica answered in time, so the command may have been applied. Writing it again could
 * apply it twice. Call `resend` instead, which cannot.
 */
export class CommandOutcomeUnknownError extends ProposalOutcomeUnknownError {
  static {
    recognizeCopies(this, 'CommandOutcomeUnknownError')
  }

  /**
   * The bytes that were sent, for `Cipherlog.resume` in another process. They are ciphertext and signatures, and hold
   * no secret.
   */
  readonly bytes: Uint8Array
  /**
   * Sends exactly these bytes until they are answered, even after the handle was closed.
   * @throws RejectedError; RefusedError if they were not applied and never will be: write the command again.
   * @throws CommandOutcomeUnknownError if no replica answers this time either.
   */
  readonly resend: (options?: CallOptions) => Promise<Done>
  /**
   * Asks the replicas for the outcome without sending the command. Returns undefined if no replica that answers has
   * applied it so far.
   * @throws RejectedError; CipherlogError `ERR_UNAVAILABLE` if none answers.
   */
  readonly lookUp: (options?: CallOptions) => Promise<Done | undefined>

  constructor(parts: Pick<CommandOutcomeUnknownError, 'bytes' | 'resend' | 'lookUp'>) {
    super(
      'The command may have been applied, but no replica confirmed it in time. Do not write it again: call resend() of this error, or keep its bytes for resume(); both send the same bytes, which are applied once.',
    )
    this.bytes = parts.bytes
    this.resend = parts.resend
    this.lookUp = parts.lookUp
  }
}

export interface SentCommandsOptions extends DoneContext {
  /** Undefined without an identity. */
  readonly session: SessionOptions | undefined
  /** The methods of the error call these two, which work even after the handle was closed. */
  readonly resume: (bytes: Uint8Array) => Promise<Done>
  readonly lookUp: (bytes: Uint8Array) => Promise<Done | undefined>
}

export class SentCommands {
  readonly #options: SentCommandsOptions

  constructor(options: SentCommandsOptions) {
    this.#options = options
  }

  /** @param command - its index among the commands that were enqueued together. */
  errorOf({ bundle: { signed, body }, firstCommand, cause }: BundleOutcomeUnknownError, command: number) {
    const bytes = encode(sentCommand, { version: 1, signed, body, command: firstCommand + command })
    const error = this.#errorOf(bytes)
    if (cause instanceof Error) error.message += ` Cause: ${cause.message}`
    return Object.assign(error, { cause })
  }

  #errorOf(bytes: Uint8Array): CommandOutcomeUnknownError {
    const { resume, lookUp } = this.#options
    const { clock } = this.#options.replicas
    return new CommandOutcomeUnknownError({
      bytes,
      resend: async (options = {}) => {
        checkOptions('resend', options, callOptionKinds)
        return this.#sending(bytes, options, () => resume(bytes))
      },
      lookUp: async (options = {}) => {
        checkOptions('lookUp', options, callOptionKinds)
        return withDeadline(clock, options, () => lookUp(bytes))
      },
    })
  }

  /** Sends a command again until it is answered. Throws as {@link CommandOutcomeUnknownError.resend}. */
  resume(bytes: Uint8Array, options: CallOptions = {}): Promise<Done> {
    return this.#sending(bytes, options, () => this.#resume(bytes))
  }

  /** If the call ends early, the outcome of the command is still unknown. */
  async #sending(bytes: Uint8Array, options: CallOptions, send: () => Promise<Done>): Promise<Done> {
    try {
      return await withDeadline(this.#options.replicas.clock, options, send)
    } catch (error) {
      const isEarly = ['ERR_TIMEOUT', 'ERR_ABORTED'].includes(errorCode(error) ?? '')
      throw isEarly ? Object.assign(this.#errorOf(bytes), { cause: error }) : error
    }
  }

  async #resume(bytes: Uint8Array): Promise<Done> {
    const { signed, body, command, bundle } = open(bytes)
    const session = await this.#sessionOf(bundle, bytes)
    try {
      const delivered = await deliver(
        { kind: entryKinds.commandBundle, signed, body, receipt: false },
        bundle.heads.length,
        session,
        {
          sentBefore: true,
          recover: async (refusal) => {
            const outcome = await resolveRefusal([signed], refusal, session)
            if (outcome.outcome === 'unknown') throw outcomeUnknown(refusal.error)
            if (outcome.outcome === 'unused') throw neverApplied(refusal.error)
            return outcome.delivered
          },
        },
      )
      return await this.#done(session.view, delivered, signed, bundle, command)
    } catch (error) {
      throw error instanceof ProposalOutcomeUnknownError ? this.#errorOf(bytes) : error
    }
  }

  /** Throws as {@link CommandOutcomeUnknownError.lookUp}. */
  async lookUp(bytes: Uint8Array, options: CallOptions = {}): Promise<Done | undefined> {
    const { signed, command, bundle } = open(bytes)
    return withDeadline(this.#options.replicas.clock, options, async () => {
      const session = await this.#sessionOf(bundle, bytes)
      const delivered = await lookUpSent(signed, session)
      return delivered && this.#done(session.view, delivered, signed, bundle, command)
    })
  }

  #done(
    log: LogView,
    delivered: Delivered,
    signed: Uint8Array,
    { client, heads }: CommandBundle,
    command: number,
  ): Promise<Done> {
    const { leaf, verdicts, duplicate, signedAnswer } = delivered
    const outcome = { log, leaf, command, verdict: verdicts[command]!, duplicate, signed, signedAnswer }
    return settled(this.#options, client, heads[command]!, outcome)
  }

  /** The session options for the log that the bundle names. */
  async #sessionOf(bundle: CommandBundle, bytes: Uint8Array): Promise<SessionOptions> {
    const { session } = this.#options
    if (session === undefined) throw identityMissing()
    const log = await session.view.logs.of(bundle)
    if (bundle.generation >= log.view.generation) return { ...session, ...log }
    // The new generation refuses the bytes and has forgotten their session, whether the backup has the command or not.
    const message =
      'The cluster was restored after this command was sent, so no replica can tell whether it was applied. Read its name or namespace, and write it again if it is missing.'
    throw Object.assign(this.#errorOf(bytes), { message, details: { restored: true } })
  }
}

/** @throws DecodeError; RangeError if they name no command of their bundle. */
function open(bytes: Uint8Array) {
  const { signed, body, command } = decode(sentCommand, bytes, sentCommandBytesMax)
  const bundle = openSent(signed)
  if (command >= bundle.heads.length) throw new RangeError('these bytes name no command of their bundle')
  return { signed, body, command, bundle }
}

function neverApplied({ code, details }: CipherlogError): RefusedError {
  return new RefusedError(code, 'The command was not applied, and these bytes never will be; write it again.', {
    details,
  })
}
