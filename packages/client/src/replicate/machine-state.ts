/**
 * The state of an application's machine, with the results of recent idempotency keys. Only this file calls the machine.
 *
 * Invariant: the state follows from the commands alone. A state that would not survive a snapshot gets no hash.
 */
import { CipherlogError, toHex } from '@cipherlog/core'
import { verdicts } from '@cipherlog/format'
import { checkArgument } from '../model/arguments.ts'
import { RejectedError } from '../model/errors.ts'
import type { WatchEntry } from '../watch/log-entry.ts'
import { isCount, type AnyMachine } from './definition.ts'
import type { Proposal } from './records.ts'
import { decodeState, encodeState, hashState } from './state-text.ts'

/** As long as the log remembers the key of a write. */
const keyLifeMs = 8 * 86_400_000
const snapshotFormat = 1

type KeyUse = readonly [time: number, position: string, commandHash: string, result: readonly string[]]

interface Snapshot {
  readonly format: number
  readonly version: number
  /** The last leaf that the state includes. */
  readonly position: string
  readonly count: number
  readonly skipped: Set<string>
  readonly keys: Map<string, KeyUse>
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
  readonly #machine: AnyMachine
  /** The oldest comes first. */
  readonly #keys: Map<string, KeyUse>
  #oldestKeyTime = -Infinity

  constructor(machine: AnyMachine, state = machine.initial(), snapshot?: Snapshot) {
    checkArgument('the state, which apply changes in place,', state, 'object')
    this.#machine = machine
    this.state = state
    this.count = snapshot?.count ?? 0
    this.skipped = snapshot?.skipped ?? new Set()
    this.#keys = snapshot?.keys ?? new Map()
    this.start = snapshot && { version: snapshot.version, position: snapshot.position }
  }

  /** Undefined if the machine does not take the snapshot of an older version. @throws Error if it is malformed. */
  static load(machine: AnyMachine, lines: readonly string[]): MachineState | undefined {
    const snapshot = decodeState(lines) as Snapshot
    const { format, version, position, count, skipped, keys, state: data } = snapshot
    const hasFields = isCount(version) && isCount(count) && skipped instanceof Set && keys instanceof Map
    if (format !== snapshotFormat || typeof position !== 'string' || !hasFields) {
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
    // Keys end at whole minutes, because each search from the front of a map passes all its deleted entries.
    this.#forgetKeys(time - (time % 60_000) - keyLifeMs)
    const commandHash = key === undefined ? '' : hashState(command, 'command')
    const first = key === undefined ? undefined : this.#keys.get(key)
    if (first !== undefined) {
      const [, firstPosition, firstHash, result] = first
      return () => {
        if (firstHash !== commandHash) throw new RejectedError(verdicts.repeated, position, firstPosition)
        return decodeState(result)
      }
    }
    try {
      const result = this.#machine.apply(this.state, command, { time, client: toHex(client), position })
      if (key === undefined && typeof result !== 'object') return () => result
      const lines = encodeState(result, 'result')
      if (key !== undefined) this.#keys.set(key, [time, position, commandHash, lines])
      return () => decodeState(lines)
    } catch (cause) {
      throw machineStopped(position, 'apply has failed', `Correct apply, or ${skipAdvice}`, { cause })
    }
  }

  #forgetKeys(until: number): void {
    if (this.#oldestKeyTime > until) return
    for (const [key, [time]] of this.#keys) {
      if (time > until) return void (this.#oldestKeyTime = time)
      this.#keys.delete(key)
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
      return hashState([hashState(data, 'state'), this.#keys], 'keys')
    } catch (cause) {
      const advice = 'Give the machine a save and a load that keep the whole state.'
      throw machineStopped(position, 'its state would not survive a snapshot', advice, { cause })
    }
  }

  snapshot(position: string): string[] {
    const { count, skipped } = this
    const head = { format: snapshotFormat, version: this.#machine.version, position, count, skipped }
    return encodeState({ ...head, keys: this.#keys, state: this.#data() } satisfies Snapshot, 'snapshot')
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
  { cause, ...details }: { readonly cause?: unknown; readonly problem?: string; readonly version?: number } = {},
): CipherlogError {
  const message = `The machine has stopped at ${position}, because ${reason}. ${advice}`
  return new CipherlogError('ERR_MACHINE_STOPPED', message, { cause, details: { position, ...details } })
}
