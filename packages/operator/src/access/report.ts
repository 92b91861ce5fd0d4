/**
 * Collects the warnings of one call of an operator, including those of the calls that it makes itself.
 *
 * Invariant: a warning is delivered even if the call then fails, because a key may have changed before the failure.
 */
import type { Cipherlog } from '@cipherlog/client'
import { logTimeOf, type CallReport, type EventSender } from '@cipherlog/client/internal'
import { emitWarning, type Warning } from '@cipherlog/core'
import type { KeyOperation } from '@cipherlog/format'
import { onlyCopyWarnings, type OnlyCopy } from '../kit/only-copies.ts'
import { checkAccess } from './findings.ts'

/** The part of a result that says what is left to decide or to do. */
export interface Warned {
  readonly warnings: readonly Warning[]
}

/** The events after which keys and grants may differ. */
const changesOfAccess: readonly KeyOperation['type'][] = [
  'addClient',
  'setGrants',
  'revokeClient',
  'addReader',
  'activateKeyVersion',
  'createNamespace',
  'setOperators',
]

/** The differences at the last check of each connection. One that lasts is emitted only once. */
const knownDifferences = new WeakMap<Cipherlog, ReadonlySet<string>>()

export class Report implements CallReport {
  readonly onlyCopies: OnlyCopy[] = []
  checksAccess = false
  readonly #log: Cipherlog
  readonly #onWarning: ((warning: Warning) => void) | undefined
  readonly #warnings = new Map<string, Warning>()

  constructor(log: Cipherlog, onWarning: ((warning: Warning) => void) | undefined) {
    this.#log = log
    this.#onWarning = onWarning
  }

  /** The report of the call that a sender belongs to. */
  static of({ report }: EventSender): Report | undefined {
    return report instanceof Report ? report : undefined
  }

  get warnings(): Warning[] {
    return [...this.#warnings.values()]
  }

  add(...warnings: readonly Warning[]): void {
    for (const warning of warnings) this.#add(warning, true)
  }

  noteEvent({ type }: KeyOperation): void {
    this.checksAccess ||= changesOfAccess.includes(type)
  }

  /** @param keyringName - how messages name the keyring that holds new secrets. */
  end(keyringName?: string): void {
    const log = this.#log
    if (this.onlyCopies.length > 0)
      this.add(...onlyCopyWarnings(log.view.current.registry, this.onlyCopies, keyringName))
    if (!this.checksAccess) return
    const differences = checkAccess(log.view.current.registry, logTimeOf(log))
    for (const each of differences) this.#add(each, knownDifferences.get(log)?.has(each.message) !== true)
    if (this.#onWarning === undefined) knownDifferences.set(log, new Set(differences.map(({ message }) => message)))
  }

  #add(warning: Warning, isNews: boolean): void {
    if (this.#warnings.has(warning.message)) return
    this.#warnings.set(warning.message, warning)
    if (this.#onWarning !== undefined) this.#onWarning(warning)
    else if (isNews && warning.severity === 'warning') emitWarning(warning)
  }
}
