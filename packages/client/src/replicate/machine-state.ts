/**
 * The state of an application's machine, with the results of recent idempotency keys. Only this file calls the machine.
 *
 * Invariant: the state follows from the commands alone. A state that would not survive a snapshot gets no hash.
 */
import { CipherlogError, toHex } from '@cipherlog/core'
import { verdicts } from '@cipherlog/format'
import { checkArgument } from '@cipherlog/value/arguments'
import { RejectedError } from '../model/errors.ts'
import type { WatchEntry } from '../watch/log-entry.ts'
import { isCount, keyLifeMsDefault, type AnyMachine, type CommandFacts } from './definition.ts'
import { KeyUses, type KeyUse } from './key-uses.ts'
import type { Proposal } from './records.ts'
import { decodeState, digestState, encodeState, hashState } from './state-text.ts'

const snapshotFormat = 1

interface Snapshot {
  readonly format: number
  readonly version: number
  /** The last leaf that the state includes. */
  readonly position: string
  readonly count: number
  readonly skipped: Set<string>
  readonly keys: Map<string, KeyUse>
  /** Snapshots that release 0.3.0 has stored lack it. */
  readonly keyLifeMs?: number
  readonly state: unknown
}

export class MachineState {
  readonly state: object
  /** The number of commands so far, with the skipped ones, so that it is the same in every instance. */
  count: number
  /** The positions of the records that were left out. */
  readonly skipped: Set<string>
  /** The snapshot from which this state began. */
  readonly start: Pick<Snapshot, 'version' | 'position'> | undefined
  /** The version that governs the next command, with the life of its keys. It is 0 before the first record. */
  governing: { readonly version: number; readonly keyLifeMs: number }
  /** The number of commands of older versions that `apply` has got, and whether it has read the version of any. */
  readonly older = { count: 0, isVersionRead: false }
  readonly #machine: AnyMachine
  readonly #keys: KeyUses

  constructor(machine: AnyMachine, state = machine.initial(), snapshot?: Snapshot) {
    checkArgument('the state, which apply changes in place,', state, 'object')
    this.#machine = machine
    this.state = state
    this.count = snapshot?.count ?? 0
    this.skipped = snapshot?.skipped ?? new Set()
    this.#keys = new KeyUses(snapshot?.keys ?? new Map())
    this.governing = { version: snapshot?.version ?? 0, keyLifeMs: snapshot?.keyLifeMs ?? keyLifeMsDefault }
    this.start = snapshot && { version: snapshot.version, position: snapshot.position }
  }

  /** Undefined if the machine does not take the snapshot of an older version. @throws Error if it is malformed. */
  static load(machine: AnyMachine, lines: readonly string[]): MachineState | undefined {
    const snapshot = decodeState(lines) as Snapshot
    const { format, version, position, count, skipped, keys, keyLifeMs = 1, state: data } = snapshot
    const hasFields = isCount(version) && isCount(count) && skipped instanceof Set && keys instanceof Map
    if (format !== snapshotFormat || typeof position !== 'string' || !hasFields || !isCount(keyLifeMs, 1)) {
      throw new SyntaxError('the file is no snapshot of a known format')
    }
    const own = version === machine.version ? (data as object) : undefined
    const state = machine.load === undefined ? own : machine.load(data, version)
    return state === undefined ? undefined : new MachineState(machine, state, snapshot)
  }

  /**
   * @returns a function that gives the proposer a copy of the result, or throws the rejection.
   * @throws CipherlogError `ERR_MACHINE_STOPPED`.
   */
  apply([, , command, key]: Proposal, { logTime: time, client, position }: WatchEntry): () => unknown {
    const { keyLifeMs } = this.governing
    // Keys end at whole minutes, because each search from the front of a map passes all its deleted entries.
    this.#keys.forget(time - (time % 60_000) - keyLifeMs)
    const commandHash = key === undefined ? '' : hashState(command, 'command')
    const first = key === undefined ? undefined : this.#keys.get(key)
    if (first !== undefined) {
      const [, firstPosition, firstHash, result] = first
      return () => {
        if (firstHash !== commandHash) throw new RejectedError(verdicts.repeated, position, firstPosition)
        return decodeState(result)
      }
    }
    // A machine that copies its facts into the state must keep the hashes that its log has stored.
    const facts = Object.defineProperty({ time, client: toHex(client), position }, 'version', this.#versionOfFacts())
    try {
      const result = this.#machine.apply(this.state, command, facts as CommandFacts)
      if (key === undefined && typeof result !== 'object') return () => result
      const lines = encodeState(result, 'result')
      if (key !== undefined) this.#keys.add(key, [time, position, commandHash, lines])
      return () => decodeState(lines)
    } catch (cause) {
      throw machineStopped(position, 'apply has failed', `Correct apply, or ${skipAdvice}`, { cause })
    }
  }

  /** @throws CipherlogError `ERR_MACHINE_STOPPED` if an instance that began from a snapshot would have another state. */
  hash(position: string): string {
    const machine = this.#machine
    try {
      const data = this.#data()
      if (machine.load !== undefined) {
        const loaded = machine.load(decodeState(encodeState(data, 'state')), machine.version)
        if (hashState(loaded, 'state', 'inspect') !== hashState(this.state, 'state', 'inspect')) {
          throw new TypeError('load does not return the state that was saved')
        }
      }
      if (machine.hashVersion === 2) return hashState([digestState(data, 'state'), this.#keys.digest()], 'keys')
      return hashState([hashState(data, 'state'), this.#keys.byKey], 'keys')
    } catch (cause) {
      const advice = 'Give the machine a save and a load that keep the whole state.'
      throw machineStopped(position, 'its state would not survive a snapshot', advice, { cause })
    }
  }

  snapshot(position: string): string[] {
    const { count, skipped } = this
    const head = { format: snapshotFormat, version: this.#machine.version, position, count, skipped }
    const ofKeys = { keys: this.#keys.byKey, keyLifeMs: this.governing.keyLifeMs }
    return encodeState({ ...head, ...ofKeys, state: this.#data() } satisfies Snapshot, 'snapshot')
  }

  #versionOfFacts(): PropertyDescriptor {
    const value = this.governing.version || 1
    if (value === this.#machine.version) return { value }
    this.older.count++
    return {
      get: () => {
        this.older.isVersionRead = true
        return value
      },
    }
  }

  #data(): unknown {
    return this.#machine.save === undefined ? this.state : this.#machine.save(this.state)
  }
}

export const skipAdvice = 'add the position to skip in every instance.'

/** The message leaves the cause out, because that may quote the state, and messages are logged. */
export function machineStopped(
  position: string,
  reason: string,
  advice: string,
  {
    cause,
    ...details
  }: {
    readonly cause?: unknown
    readonly problem?: string
    readonly version?: number
    readonly snapshotPartition?: string
  } = {},
): CipherlogError {
  const message = `The machine has stopped at ${position}, because ${reason}. ${advice}`
  return new CipherlogError('ERR_MACHINE_STOPPED', message, { cause, details: { position, ...details } })
}
