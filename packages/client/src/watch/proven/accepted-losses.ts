/**
 * The positions at which a proven reader continues without a value (docs/operating/disasters.md "A value is lost on all
 * nodes").
 *
 * Invariant: the positions come from the reader's user. The log does not record a loss, so a replica that could declare one
 * could hide any value.
 */
import { emitWarning, PolicyError, VerificationError, type Warning } from '@cipherlog/core'
import { parsePosition } from '@cipherlog/format'
import { checkArgument, type OptionKinds } from '@cipherlog/value/arguments'
import type { LogView } from '../../trust/log-view.ts'

/** The `problem` of an entry whose value no replica has sent, although the log requires it. */
export const lost = 'ERR_DECODE_BODY'

export interface LossOptions {
  /**
   * The positions of lost values, `origin#leaf.command`, as `cipherlog cluster losses` shows them. If no replica has the value at
   * such a position, the reader warns and continues. Any other missing value fails with `ERR_VERIFY_BODY`.
   */
  readonly acceptedLosses?: readonly string[] | undefined
  /** Is called once for each accepted loss that the reader meets. Default: a warning of the process. */
  readonly onWarning?: ((warning: Warning) => void) | undefined
}

export const lossOptionKinds: OptionKinds<LossOptions> = { acceptedLosses: ['Array'], onWarning: ['function'] }

export class AcceptedLosses {
  readonly #positions: ReadonlySet<string>
  readonly #reported = new Set<string>()
  readonly #onWarning: (warning: Warning) => void

  /** @throws TypeError, RangeError on a malformed position; PolicyError `ERR_POLICY_ORIGIN` on one of another cluster. */
  static from({ logs }: LogView, { acceptedLosses = [], onWarning }: LossOptions): AcceptedLosses {
    for (const position of acceptedLosses) {
      checkArgument('a position in acceptedLosses', position, 'string')
      const { origin, command } = parsePosition(position)
      if (command === undefined)
        throw new RangeError(`${position} names a whole leaf; name each lost value as origin#leaf.command`)
      // The log itself need not exist, so that a list stays valid after a restore has removed one of its groups.
      if (logs.generationOf(origin) === undefined) {
        const message = `The accepted loss ${position} is a position of another cluster; leave it out.`
        throw new PolicyError('ERR_POLICY_ORIGIN', message, { details: { position } })
      }
    }
    return new AcceptedLosses(acceptedLosses, onWarning)
  }

  constructor(positions: readonly string[] = [], onWarning = emitWarning) {
    this.#positions = new Set(positions)
    this.#onWarning = onWarning
  }

  has(position: string): boolean {
    return this.#positions.has(position)
  }

  /** A stream that is opened again can meet a loss twice, and only the first meeting warns. */
  report(position: string): void {
    if (this.#reported.has(position)) return
    this.#reported.add(position)
    const message = `The value at ${position} is lost. You have accepted that loss, so the reader continues without the value.`
    this.#onWarning({ code: 'loss-accepted', severity: 'warning', message })
  }
}

/** @param positions - the missing values of one leaf. */
export function missingValues(positions: readonly string[]): VerificationError {
  const [position] = positions
  const others = positions.length > 1 ? ` and ${positions.length - 1} more of its leaf` : ''
  return new VerificationError(
    'ERR_VERIFY_BODY',
    `No replica that answers has sent the value at ${position}${others}, and no erasure or retention on the log explains that. Run \`cipherlog cluster losses\`. To continue without a lost value, name its position in acceptedLosses, with --accept-loss, or in the skip of a replicated machine. If no value is lost, audit the replicas.`,
    { details: { position, positions } },
  )
}
