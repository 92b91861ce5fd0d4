/**
 * Retention in namespaces that do not keep everything (rules 3). The body of a value is outdated once the retention
 * period has passed since the value was replaced, was deleted or expired. A record of the machine `log` is outdated
 * once that period has passed since it was written. Each replica drops such bodies at its own pace. No verdict depends
 * on that, so the state does not record it.
 *
 * Invariant: the newest value of a name is never outdated.
 *
 * Values, idempotency keys and the root log's decisions also expire by log time alone. Their records then count as absent.
 * Snapshots leave them out, and each replica deletes them at its own pace.
 */
import { Batched, batchesOf, filtered, type Sequence } from '@cipherlog/core'
import {
  appendOperation,
  storedKeyUse,
  storedValue,
  type CommandBundle,
  type CommandHead,
  type NamespaceDefinition,
  type SnapshotPair,
  type StoredValue,
} from '@cipherlog/format'
import { storedDecideAnswer, storedDecision } from '@cipherlog/format/transaction-state'
import { routingKeyOf, rangeContains, type Registry } from '@cipherlog/registry'
import { valueRecord, valuesAfterErasures } from './erased-partitions.ts'
import type { Erasures } from './erasures.ts'
import type { LogRole } from '../logs/log-role.ts'
import { isFree } from './idempotency-keys.ts'
import { hasExpired, isGone } from './newest-value.ts'
import { decodeStored, type State } from './state.ts'

interface CommandPosition {
  readonly generation: number
  readonly leaf: number
  readonly command: number
}

interface RetentionContext {
  readonly state: State
  readonly registry: Pick<Registry, 'namespace' | 'namespaces'>
  readonly erasures: Pick<Erasures, 'canErase'>
  readonly log: Pick<LogRole, 'kept'>
  /** The generation of this log. */
  readonly generation: number
  readonly logTime: number
}

export class Retention {
  readonly #context: RetentionContext

  constructor(context: RetentionContext) {
    this.#context = context
  }

  /** The shortest retention period of any namespace; undefined if everything is kept. */
  get keepMsMin(): number | undefined {
    const times = this.#context.registry.namespaces().flatMap(({ retention }) => retention?.keepMs ?? [])
    return times.length === 0 ? undefined : Math.min(...times)
  }

  /** Whether any namespace has, or once had, a retention. */
  get wasEverLimited(): boolean {
    return this.#context.registry.namespaces().some(({ retention }) => retention !== undefined)
  }

  /** The retention periods of the namespaces that do not keep everything, by name. */
  get periods(): ReadonlyMap<string, number> {
    const namespaces = this.#context.registry.namespaces()
    return new Map(
      namespaces.flatMap(({ name, retention }) => (retention?.keepMs === undefined ? [] : [[name, retention.keepMs]])),
    )
  }

  /** The retention periods of the namespaces that keep values for a while after their end, by name. */
  get periodsOfValues(): ReadonlyMap<string, number> {
    const namespaces = this.#context.registry.namespaces().filter(({ machine }) => machine === 'kv')
    return new Map(namespaces.flatMap(({ name, retention }) => (retention?.keepMs ? [[name, retention.keepMs]] : [])))
  }

  /**
   * How long a command's body stays after the end of its value. Only the trail shows when that was. Undefined if the
   * command has no name, if its body goes at once or never, or if another group decides about it.
   */
  keepMsAfterEnd(head: CommandHead, generation: number): number | undefined {
    const keepMs = this.#keepMs(head)
    return countsFromEnd(head, keepMs) && this.knows(head, generation) ? keepMs : undefined
  }

  /** Whether the state has another value for a command's key, or none. */
  isReplaced(
    leaf: number,
    { generation, heads }: Pick<CommandBundle, 'generation' | 'heads'>,
    command: number,
  ): boolean {
    return this.hasEnded(heads[command]!, { generation, leaf, command })
  }

  /**
   * Commands of this log, or of a predecessor, whose bodies are outdated now, among those with a {@link keepMs}.
   * @param ageMs - log time since the bundle was applied.
   */
  outdated(leaf: number, { generation, heads }: Pick<CommandBundle, 'generation' | 'heads'>, ageMs: number): number[] {
    return [...heads.keys()].filter((command) => {
      const head = heads[command]!
      const keepMs = this.keepMs(head)
      if (keepMs === undefined || ageMs < keepMs) return false
      return this.knows(head, generation) && this.hasEnded(head, { generation, leaf, command })
    })
  }

  /**
   * Whether the newest value of a command's key is in this state. For a command of a predecessor, another group may
   * have it.
   */
  knows(head: CommandHead, generation: number): boolean {
    const { kept } = this.#context.log
    const key = keyOfValue(head)
    if (key === undefined || generation === this.#context.generation) return true
    return kept !== undefined && rangeContains(kept, routingKeyOf(head.namespace, key))
  }

  /** How long a command's body stays after its write; undefined if it is kept forever, or counts from its end. */
  keepMs(head: CommandHead): number | undefined {
    const keepMs = this.#keepMs(head)
    return countsFromEnd(head, keepMs) ? undefined : keepMs
  }

  #keepMs(head: CommandHead): number | undefined {
    return this.#definition(head)?.retention?.keepMs
  }

  /** Whether the namespace of a body that can be dropped has, or once had, a retention. */
  wasLimited(head: CommandHead): boolean {
    return this.#definition(head)?.retention !== undefined
  }

  /** Undefined if the bodies of such a command are always kept. */
  #definition(head: CommandHead): NamespaceDefinition | undefined {
    const { registry, erasures } = this.#context
    return erasures.canErase(head) ? registry.namespace(head.namespace) : undefined
  }

  /** The record that this state has for a command's name. */
  newestWrite(head: CommandHead): StoredValue | undefined {
    const key = keyOfValue(head)
    const bytes = key && valueRecord(this.#context.state, head.namespace, key)
    return bytes && decodeStored(storedValue, bytes)
  }

  /** Whether a command is not the live value of its name in this state. That includes one that was rejected. */
  hasEnded(head: CommandHead, at: CommandPosition): boolean {
    const value = this.newestWrite(head)
    if (value === undefined) return true
    // Where an older value of the name would come back, the record stays.
    if (isGone(value, this.#context.logTime, undefined)) return true
    const { generation = 0, leaf, command } = value
    return generation !== at.generation || leaf !== at.leaf || command !== at.command
  }
}

/** The stored key of an append is its partition, in which no record replaces another. */
const keyOfValue = ({ op, key }: CommandHead): Uint8Array | undefined => (op === appendOperation ? undefined : key)

const countsFromEnd = (head: CommandHead, keepMs = 0): boolean => keyOfValue(head) !== undefined && keepMs > 0

/** First bytes of the keys of values, of idempotency keys, of answers to requests to decide, and of decisions. */
const [values, keyUses, decideAnswers, decisions] = [0x6b, 0x69, 0x77, 0x78]

/**
 * Whether a replica may have deleted the record of a value. Where an older value of the name would come back, it stays.
 */
export function mayBeDeleted(value: StoredValue, logTime: number): boolean {
  return value.removed === undefined && hasExpired(value, logTime)
}

function isExpiredRecord([key, value]: readonly [Uint8Array, Uint8Array], logTime: number): boolean {
  if (key[0] === values) return mayBeDeleted(decodeStored(storedValue, value), logTime)
  if (key[0] === decideAnswers) return decodeStored(storedDecideAnswer, value).until < logTime
  if (key[0] === decisions) return decodeStored(storedDecision, value).until < logTime
  return key[0] === keyUses && isFree(decodeStored(storedKeyUse, value).logTime, logTime)
}

/** The pairs that still count. @param onExpired - called for each of the others. */
export function withoutExpired(
  pairs: Sequence<SnapshotPair>,
  logTime: number,
  onExpired?: () => void,
): Batched<SnapshotPair> {
  return filtered(pairs, (pair) => {
    const isExpired = isExpiredRecord(pair, logTime)
    if (isExpired) onExpired?.()
    return !isExpired
  })
}

/**
 * Deletes expired records, and the values of erased partitions, while the result is read. It yields their keys for each
 * batch that it has searched, so that the caller can pause.
 * @param logTime - returns the current log time.
 */
export function deleteExpired(state: State, logTime: () => number): Batched<Uint8Array> {
  async function* batches(): AsyncGenerator<Uint8Array[]> {
    for (const letter of [keyUses, values, decideAnswers, decisions]) {
      for await (const batch of batchesOf(state.iterate(Uint8Array.of(letter)))) {
        const valueOf = valuesAfterErasures(state)
        const isOver = (key: Uint8Array, value: Uint8Array | undefined): boolean =>
          value !== undefined && (isExpiredRecord([key, value], logTime()) || valueOf([key, value]) === undefined)
        // The log advances meanwhile, and may have written the key again.
        const expired = batch.filter(([key, value]) => isOver(key, value) && isOver(key, state.get(key)))
        for (const [key] of expired) state.delete(key)
        yield expired.map(([key]) => key)
      }
    }
  }
  return new Batched(batches())
}
