/**
 * Idempotency keys (docs/internals/design.md "Idempotency keys"): the state keeps the first command under each
 * key. A key belongs to one line of clients in one namespace, and expires after {@link idempotencyKeyMs} of log time. The time
 * alone decides that; retention.ts deletes expired keys later.
 *
 * Each log stores its keys under its own prefix. So a successor inherits them unchanged, and a merge copies none.
 */
import { encode } from '@cipherlog/core'
import {
  storedKeyUse,
  storedKeyUseLogs,
  successorStart,
  type StoredKeyUse,
  type StoredKeyUseLog,
} from '@cipherlog/format'
import { storedGroup } from '@cipherlog/format/group-state'
import { idempotencyKeyMs, type Registry } from '@cipherlog/registry'
import { groupKeys, stateKeys } from './state-keys.ts'
import { decodeStored, mapKey, readStored, type State } from './state.ts'

interface KeyUse {
  readonly namespace: string
  /** Blinded, 32 bytes. */
  readonly key: Uint8Array
  /** Number in its bundle. */
  readonly command: number
}

interface BundlePosition {
  readonly leaf: number
  readonly generation: number
}

/** Whether a key has expired and may be used again. */
export const isFree = (usedAt: number, logTime: number): boolean => logTime - usedAt >= idempotencyKeyMs

/** The ended logs whose keys a log knows, in order of generation. */
export function keyUseLogs(state: Pick<State, 'get'>): readonly StoredKeyUseLog[] {
  return readStored(state, stateKeys.keyUseLogs, storedKeyUseLogs) ?? []
}

/** Lets a log know the keys of ended ones. It drops logs whose keys have all expired. */
export function inheritKeyUses(state: State, ended: readonly StoredKeyUseLog[], logTime: number): void {
  const logs = new Map(ended.map((log) => [log.generation, log]))
  const kept = [...logs.values()].filter(({ endedAt }) => !isFree(endedAt, logTime))
  kept.sort((a, b) => a.generation - b.generation)
  if (kept.length === 0) state.delete(stateKeys.keyUseLogs)
  else state.put(stateKeys.keyUseLogs, encode(storedKeyUseLogs, kept))
}

/** The logs whose keys the state of a group has: the group itself and its predecessors. */
function generationsOf(state: Pick<State, 'get'>): number[] {
  const { start } = decodeStored(storedGroup, state.get(groupKeys.group)!)
  return [...keyUseLogs(state).map(({ generation }) => generation), decodeStored(successorStart, start).generation]
}

/** The logs whose keys the right group of a merge has, and the left one does not have. */
export function keyUsesMissing(left: Pick<State, 'get'>, right: Pick<State, 'get'>): number[] {
  const known = generationsOf(left)
  return generationsOf(right)
    .filter((generation) => !known.includes(generation))
    .sort((a, b) => a - b)
}

export class IdempotencyKeys {
  readonly #state: State
  readonly #registry: Registry
  /** The generations of all logs that may have unexpired keys, this log first. */
  readonly #generations: readonly number[]

  /** @param generation - the generation of this log. */
  constructor(state: State, registry: Registry, generation: number) {
    this.#state = state
    this.#registry = registry
    this.#generations = [generation, ...keyUseLogs(state).map((log) => log.generation)]
  }

  /** The first command under a key that has not expired at `logTime`; undefined if there is none. */
  firstUse(client: Uint8Array, namespace: string, key: Uint8Array, logTime: number): StoredKeyUse | undefined {
    const owner = this.#registry.firstOfLine(client)
    let newest: StoredKeyUse | undefined
    for (const generation of this.#generations) {
      const use = readStored(this.#state, stateKeys.keyUse(generation, owner, namespace, key), storedKeyUse)
      // Two groups that were merged may both have one. The later one expires later.
      if (use !== undefined && use.logTime > (newest?.logTime ?? -1)) newest = use
    }
    return newest === undefined || isFree(newest.logTime, logTime) ? undefined : newest
  }

  /** The view of the keys for one bundle, whose commands are checked in order. */
  ofBundle(client: Uint8Array, logTime: number): KeysOfBundle {
    return new KeysOfBundle(this, client, logTime)
  }

  /** Records the keys that the applied commands of one bundle were the first to use. */
  record(
    client: Uint8Array,
    uses: readonly KeyUse[],
    { leaf, generation, logTime }: BundlePosition & { readonly logTime: number },
  ): void {
    const owner = this.#registry.firstOfLine(client)
    for (const { namespace, key, command } of uses) {
      const use = { leaf, command, logTime, generation: generation === 0 ? undefined : generation }
      this.#state.put(stateKeys.keyUse(generation, owner, namespace, key), encode(storedKeyUse, use))
    }
  }
}

/**
 * The keys that a bundle's commands are checked against: those of the log, and those of earlier commands of the bundle.
 */
export class KeysOfBundle {
  readonly #keys: IdempotencyKeys
  readonly #client: Uint8Array
  readonly #logTime: number
  /** Undefined for most bundles, which have no keys. */
  #uses: Map<string, KeyUse> | undefined

  constructor(keys: IdempotencyKeys, client: Uint8Array, logTime: number) {
    this.#keys = keys
    this.#client = client
    this.#logTime = logTime
  }

  /** Whether an earlier command of this client's line has used the key and was applied. */
  has(namespace: string, key: Uint8Array): boolean {
    if (this.#uses?.has(mapKey(key) + namespace) === true) return true
    return this.#keys.firstUse(this.#client, namespace, key, this.#logTime) !== undefined
  }

  /** Adds the key of an applied command. */
  add(use: KeyUse): void {
    this.#uses ??= new Map()
    this.#uses.set(mapKey(use.key) + use.namespace, use)
  }

  /** Records the keys once the bundle counts. A failed atomic bundle records none. */
  record(position: BundlePosition): void {
    if (this.#uses === undefined) return
    this.#keys.record(this.#client, [...this.#uses.values()], { ...position, logTime: this.#logTime })
  }
}
