/**
 * Entries that operators have quarantined (docs/internals/design.md "Quarantine"). A quarantine comes later in
 * the log than the entry that it names, so the log must be searched for quarantines before that entry is applied.
 *
 * Invariant: the outcome of an entry depends on whether the log has a quarantine for it, and never on when this ledger
 * learned of it. If the entry was already applied as usual, the ledger stops.
 */
import { CipherlogError, encode, equalBytes, RefusedError } from '@cipherlog/core'
import { storedQuarantine } from '@cipherlog/format'
import type { StoredAnswer } from './sessions.ts'
import { stateKeys } from './state-keys.ts'
import { decodeStored, type State } from './state.ts'

/** Identifies an entry: log index, and SHA-256 of its signed array. */
export interface NamedEntry {
  readonly index: number
  readonly digest: Uint8Array
}

/** A signed quarantine that the ledger has not reached yet. */
export interface LaterQuarantine {
  readonly signed: Uint8Array
  readonly logIndex: number
}

export class Quarantines {
  /**
   * Quarantines that another set of operators has signed. A replica that catches up, or an auditor, finds a quarantine
   * before it has applied the event that appointed its signers.
   */
  readonly postponed: LaterQuarantine[] = []
  readonly #state: State
  /** Entries that were named before they were applied, by log index. */
  readonly #ahead = new Map<number, Uint8Array[]>()

  constructor(state: State) {
    this.#state = state
  }

  /** Records a quarantine that comes later in the log. The entry that it names is not applied yet. */
  lookAhead({ index, digest }: NamedEntry): void {
    const digests = this.#ahead.get(index) ?? []
    this.#ahead.set(index, [...digests, digest.slice()])
  }

  /** Whether any entry at this index was named. */
  namesIndex(index: number): boolean {
    return this.#ahead.has(index)
  }

  /** Whether exactly this entry was named. */
  names({ index, digest }: NamedEntry): boolean {
    return this.#ahead.get(index)?.some((named) => equalBytes(named, digest)) === true
  }

  /** Records that the entry was skipped as quarantined, at this leaf. */
  recordQuarantined({ index, digest }: NamedEntry, leaf: number): void {
    this.#state.put(stateKeys.quarantine(index, digest), encode(storedQuarantine, { leaf }))
  }

  /** Whether the entry was skipped as quarantined. */
  wasQuarantined({ index, digest }: NamedEntry): boolean {
    return this.#state.get(stateKeys.quarantine(index, digest)) !== undefined
  }

  /** Records an entry that cannot be quarantined, because later entries build on it or because it has no leaf. */
  keep(index: number, leaf: number): void {
    this.#state.put(stateKeys.keptEntry(index), encode(storedQuarantine, { leaf, kept: index }))
  }

  #isKept(index: number): boolean {
    const bytes = this.#state.get(stateKeys.keptEntry(index))
    return bytes !== undefined && decodeStored(storedQuarantine, bytes).kept === index
  }

  /**
   * Handles a quarantine that is reached now. Returns undefined if it gets a leaf, else the stored answer.
   * @param applied - whether the log is past the entry that it names.
   * @throws RefusedError `ERR_QUARANTINE_ENTRY` if no entry was quarantined, because it does not exist or had no
   *   effect.
   * @throws CipherlogError `ERR_QUARANTINE_APPLIED` if this ledger may have applied the entry as usual.
   */
  reached(entry: NamedEntry, applied: boolean): StoredAnswer | undefined {
    if (this.#isKept(entry.index)) {
      throw new RefusedError(
        'ERR_QUARANTINE_ENTRY',
        `Log entry ${entry.index} cannot be quarantined, because it is about groups or has no effect. If replicas pause at it, install a version that can apply it.`,
      )
    }
    const bytes = this.#state.get(stateKeys.quarantine(entry.index, entry.digest))
    if (bytes !== undefined) {
      const { recorded } = decodeStored(storedQuarantine, bytes)
      return recorded === undefined ? undefined : { ...recorded, verdicts: [] }
    }
    if (!applied) return undefined
    if (this.names(entry)) {
      throw new RefusedError(
        'ERR_QUARANTINE_ENTRY',
        `Log index ${entry.index} holds no entry of that digest that could be quarantined; compare the node's status.`,
      )
    }
    throw new CipherlogError(
      'ERR_QUARANTINE_APPLIED',
      `Operators have quarantined entry ${entry.index}, which this replica had applied already. Restart it: it applies again from its last stored state. If it stops here again, that state already includes the entry: move its folder \`state\` away and keep its trail, so that the replica continues from its log or a snapshot before the entry.`,
      { details: { index: entry.index } },
    )
  }

  /** Records the leaf of a quarantine. */
  record({ index, digest }: NamedEntry, recorded: { readonly leaf: number; readonly digest: Uint8Array }): void {
    const key = stateKeys.quarantine(index, digest)
    this.#state.put(
      key,
      encode(storedQuarantine, { ...decodeStored(storedQuarantine, this.#state.get(key)!), recorded }),
    )
  }
}
