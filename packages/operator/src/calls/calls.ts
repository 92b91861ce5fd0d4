/** The steps that all calls of an operator share: the search for unknown options, the deadline, and the warnings. */
import type { CallOptions } from '@cipherlog/client'
import { hasLimits, type AppliedEvent, type EventSender, type SubmitOptions } from '@cipherlog/client/internal'
import { refuseUnknownOptions, type KnownOptions, type Warning } from '@cipherlog/core'
import type { KeyOperation } from '@cipherlog/format'
import type { OperatorSigner } from '@cipherlog/registry'
import { Report, type Warned } from '../access/report.ts'
import { fieldsOf } from './definition-fields.ts'
import type { Operator } from '../operator.ts'

export interface OperatorOptions {
  /** Default: the operator keys of the log's keyring. */
  readonly signers?: readonly OperatorSigner[]
  /**
   * Gets every warning, also of a call that then fails. It must not throw. Default: those of the severity `warning` become
   * process warnings of the type `CipherlogWarning`.
   */
  readonly onWarning?: ((warning: Warning) => void) | undefined
}

export type Work<T> = (operator: Operator, events: EventSender) => Promise<T>

/** The name of a method, and those of its arguments that may have unknown fields. */
type Checked = readonly [method: string, ...(readonly [argument: unknown, known: KnownOptions])[]]

export class Calls {
  readonly #events: EventSender
  readonly #onWarning: OperatorOptions['onWarning']
  readonly #using: (events: EventSender) => Operator

  /** @param using - makes an operator that sends its events through a sender. */
  constructor(events: EventSender, onWarning: OperatorOptions['onWarning'], using: (events: EventSender) => Operator) {
    this.#events = events
    this.#onWarning = onWarning
    this.#using = using
  }

  /** As {@link EventSender.within}. */
  #within<T>(options: CallOptions, report: Report, work: Work<T>): Promise<T> {
    return this.#events.within(options, (events) => {
      events.report = report
      return work(this.#using(events), events)
    })
  }

  /** Runs a call. One that is part of another adds to that call's warnings, and keeps its deadline unless it has its own. */
  async run<T>([method, ...checked]: Checked, options: CallOptions, work: Work<T>): Promise<T> {
    for (const [argument, known] of checked) refuseUnknownOptions(method, argument, known)
    const outer = Report.of(this.#events)
    const report = outer ?? new Report(this.#events.log, this.#onWarning)
    if (outer === undefined) return this.#within(options, report, work).finally(() => report.end())
    return hasLimits(options) ? this.#within(options, report, work) : work(this.#using(this.#events), this.#events)
  }

  /** Runs a call whose result carries its warnings. */
  async warned<T extends object>(checked: Checked, options: CallOptions, work: Work<T>): Promise<T & Warned> {
    const { result, report } = await this.run(checked, options, async (operator, events) => ({
      result: await work(operator, events),
      report: events.report!,
    }))
    // The result of an inner call becomes a part of the outer one's, which must not repeat the warnings.
    const enumerable = this.#events.report === undefined
    return Object.defineProperty(result, 'warnings', { value: report.warnings, enumerable }) as T & Warned
  }

  /** Runs a call whose result is a list. Each item carries all warnings, but a long list must not print them each time. */
  async listed<T extends object>(checked: Checked, options: CallOptions, work: Work<T[]>): Promise<(T & Warned)[]> {
    const list = await this.warned(checked, options, work)
    return list.map((item) => Object.defineProperty(item, 'warnings', { value: list.warnings }) as T & Warned)
  }

  /** Runs a call that is one event. */
  event(method: string, operation: KeyOperation, options: SubmitOptions): Promise<AppliedEvent & Warned> {
    return this.warned([method, [options, fieldsOf.submit]], options, (_, events) => events.submit(operation, options))
  }

  /** As {@link Operator.asOneCall}. */
  async together<T>(keyringName: string, work: Work<T>): Promise<T> {
    const report = new Report(this.#events.log, this.#onWarning)
    try {
      return await this.#within({}, report, work)
    } finally {
      report.checksAccess = false
      report.end(keyringName)
    }
  }
}
