/**
 * Erasures (rules 3). The operation `erase` names a key of a kv namespace, or a subject of a keyset. The bodies of all
 * commands on that key before it count as erased, and so do those of all commands under an envelope of the subject.
 * Under rules 7 it can also name a partition of a kv or log namespace, and then covers all keys of that partition.
 * Their heads stay, so every signature and root stays valid. Replicas then overwrite the bodies at their own pace.
 *
 * Invariant: the state alone determines which bodies are erased, and an erasure is never undone.
 *
 * A restore would bring back data that was erased after the backup. So operators list those erasures, and the restored
 * log applies them with its first leaf. Everything in the state is older than these erasures.
 */
import { decode, emptyBytes, encode, equalBytes, toHex, utf8 } from '@cipherlog/core'
import {
  commandArguments,
  erasesPartition,
  partitionIdBytes,
  partitionOfKey,
  storedEnvelope,
  storedErasure,
  storedValue,
  suites,
  verdicts,
  type CommandArguments,
  type CommandBundle,
  type CommandHead,
  type KeyEnvelope,
  type ListedErasures,
  type NamespaceDefinition,
  type StoredEnvelope,
  type StoredErasure,
  type Verdict,
} from '@cipherlog/format'
import type { SettleLeaf } from '@cipherlog/format/rescue'
import { storedSubjectErasure } from '@cipherlog/format/state'
import {
  hasErasablePartitions,
  erasureEndsBatchSince,
  erasuresSince,
  partitionErasuresSince,
  rangeContains,
  routingKeyOf,
  type KeyRange,
  type Registry,
} from '@cipherlog/registry'
import { hasExactly } from './head-parts.ts'
import { argumentsOf } from './command-arguments.ts'
import { storedEnvelopeOf, type EnvelopeOwners } from './envelopes.ts'
import { partitionErasureOf } from './erased-partitions.ts'
import { isAfter, positionOf } from './positions.ts'
import { stateKeys, statePrefixes } from './state-keys.ts'
import { decodeStored, mapKey, readStored, type State, type Transaction } from './state.ts'

export const eraseOperation = 'erase'

/** A subject of a keyset. */
export interface Subject {
  readonly keyset: Uint8Array
  readonly subject: Uint8Array
}

/** Whether a command is an erasure. An application's own machine may have an operation of the same name. */
export function isErasure(
  { op, suite }: Pick<CommandHead, 'op' | 'suite'>,
  namespace: NamespaceDefinition | undefined,
  rulesVersion: number,
): boolean {
  const isBuiltIn = namespace !== undefined && namespace.application === undefined
  return op === eraseOperation && suite === suites.hpkeXwing && isBuiltIn && rulesVersion >= erasuresSince
}

/** Whether an erasure has the right parts: a key, a subject, or a partition. */
export function acceptsErasure(head: CommandHead, namespace: NamespaceDefinition, rulesVersion: number): boolean {
  // The erasure of a name of this length would replace the record of a partition.
  if (
    rulesVersion >= partitionErasuresSince &&
    head.key?.length === partitionIdBytes &&
    hasErasablePartitions(namespace)
  ) {
    return erasesPartition(head) && hasExactly(head, ['key', 'args'])
  }
  const args = argumentsOf(head, namespace, rulesVersion)
  if (args?.subject !== undefined) return hasExactly(head, ['args'])
  if (args?.condition !== undefined || args?.expiry !== undefined) return false
  return namespace.machine === 'kv' && hasExactly({ ...head, args: args && undefined }, ['key'])
}

/** A bundle with its leaf index and its verdicts. */
export interface BundleOfLeaf {
  readonly leaf: number
  readonly bundle: CommandBundle
  readonly decided: readonly number[]
}

/**
 * Applies an erasure whose form is right.
 * @param of.subjects - gets an erased subject.
 */
export function applyErasure(
  state: Transaction,
  head: CommandHead,
  of: {
    readonly position: StoredErasure
    readonly args: CommandArguments | undefined
    readonly subjects: Subject[]
    /** An older value of the name may be stored under an earlier name key. */
    readonly leavesRecord?: boolean
    /** The active name key, if conditions on values under earlier ones must learn of an erased subject or partition. */
    readonly nameKeyVersion?: number | undefined
  },
): Verdict {
  const { namespace, key, keyset } = head
  const record = encode(storedErasure, of.position)
  if (key === undefined) {
    const [subject, { nameKeyVersion }] = [of.args!.subject!, of]
    of.subjects.push({ keyset, subject })
    if (nameKeyVersion !== undefined) {
      state.put(stateKeys.subjectErasure(keyset, subject), encode(storedSubjectErasure, { nameKeyVersion }))
    }
  } else if (erasesPartition(head)) {
    state.put(stateKeys.erasure(namespace, key), recordOfPartition(of.position, of.nameKeyVersion))
  } else {
    // A restored group has its listed partitions from the start, but the rules of its copy until it has synced.
    if (isErasedPartition(state, namespace, key)) return verdicts.command
    const value = stateKeys.value(namespace, key)
    // Without its commitment the name would begin anew, which takes the right to delete.
    const commitment = readStored(state, value, storedValue)?.commitment
    if (of.leavesRecord !== true && commitment === undefined) state.delete(value)
    else state.put(value, encode(storedValue, { ...of.position, removed: true, commitment }))
    state.put(stateKeys.erasure(namespace, key), record)
  }
  state.put(stateKeys.newestErasure, record)
  return verdicts.applied
}

/** Older rules take such a key for a name. Its erasure must not replace the record of the partition, whose values would return. */
const isErasedPartition = (state: Pick<State, 'get'>, namespace: string, key: Uint8Array): boolean =>
  key.length === partitionIdBytes && partitionErasureOf(state, namespace, key) !== undefined

const recordOfPartition = (position: StoredErasure, nameKeyVersion = 1): Uint8Array =>
  encode(storedErasure, { ...position, wholePartition: { nameKeyVersion } })

/**
 * Whether a subject was erased after a name key was replaced. Values under that key never change, so the erasure covers
 * all of them, in whichever group they are.
 */
export function isErasedAfterNameKey(
  state: Pick<State, 'get'>,
  { keyset, subject }: Subject,
  version: number,
): boolean {
  const erasure = readStored(state, stateKeys.subjectErasure(keyset, subject), storedSubjectErasure)
  return erasure !== undefined && erasure.nameKeyVersion > version
}

/** Keeps the later erasure of each subject. @param state - the left group's, which becomes the merged state. */
export async function mergeSubjectErasures(state: State, right: Pick<State, 'iterate'>): Promise<void> {
  for await (const [key, value] of right.iterate(statePrefixes.subjectErasures)) {
    const own = readStored(state, key, storedSubjectErasure)?.nameKeyVersion ?? -1
    if (own < decodeStored(storedSubjectErasure, value).nameKeyVersion) state.put(key, value)
  }
}

/** Whether an envelope belongs to one of these subjects. */
export function isOfAny(subjects: readonly Subject[], owner: KeyEnvelope | undefined): boolean {
  const erased = owner?.subject
  if (owner === undefined || erased === undefined) return false
  return subjects.some(({ keyset, subject }) => equalBytes(keyset, owner.keyset) && equalBytes(subject, erased))
}

/** Removes the wraps of an envelope. */
function eraseEnvelope(state: State, id: Uint8Array, at: StoredErasure): void {
  const stored = storedEnvelopeOf(state, id)
  if (stored === undefined || stored.erased !== undefined) return
  const { offered, rewrapped, ...rest } = stored
  for (const rewrap of [offered, rewrapped]) if (rewrap !== undefined) state.delete(stateKeys.envelope(rewrap))
  const erased: StoredEnvelope = { ...rest, wraps: emptyBytes, erased: at }
  state.put(stateKeys.envelope(id), encode(storedEnvelope, erased))
}

export class Erasures {
  readonly #state: State
  readonly #envelopes: EnvelopeOwners
  readonly #registry: Pick<Registry, 'namespace' | 'rulesVersion'>
  /** Subjects that the open batch erases. */
  #subjects: Subject[] = []
  #endsBatch = false

  constructor(state: State, envelopes: EnvelopeOwners, registry: Pick<Registry, 'namespace' | 'rulesVersion'>) {
    this.#state = state
    this.#registry = registry
    this.#envelopes = envelopes
  }

  /** Position of the newest erasure; undefined if the log has none. */
  get newest(): StoredErasure | undefined {
    return readStored(this.#state, stateKeys.newestErasure, storedErasure)
  }

  /** Records the subjects that an applied bundle erases. */
  applied(subjects: readonly Subject[]): void {
    this.#subjects.push(...subjects)
  }

  /** Whether the open batch has erased a subject whose envelopes are still there. */
  get arePending(): boolean {
    return this.#subjects.length > 0
  }

  /** Whether the last bundle has erased a subject under rules that end the batch there. */
  get endsBatch(): boolean {
    return this.#endsBatch
  }

  /** Takes the verdicts of each bundle. An auditor without bodies has nothing else, and must end the same batches. */
  decided(heads: readonly CommandHead[], decided: readonly number[]): void {
    const registry = this.#registry
    if (registry.rulesVersion < erasureEndsBatchSince) return
    this.#endsBatch = heads.some(
      (head, command) =>
        head.op === eraseOperation &&
        head.key === undefined &&
        decided[command] === verdicts.applied &&
        isErasure(head, registry.namespace(head.namespace), registry.rulesVersion),
    )
  }

  /**
   * Removes the wraps of erased subjects when a batch ends. Under rules 3 their envelopes can be named until then, as
   * if the commands came before the erasure.
   * @param at - the next leaf.
   */
  async settle(at: StoredErasure): Promise<void> {
    const subjects = this.#subjects
    this.#subjects = []
    this.#endsBatch = false
    for (const subject of subjects) {
      const ids: Uint8Array[] = []
      for await (const id of this.#envelopesOf(subject)) ids.push(id)
      for (const id of ids) eraseEnvelope(this.#state, id, at)
    }
  }

  async *#envelopesOf({ keyset, subject }: Subject): AsyncGenerator<Uint8Array> {
    const prefix = stateKeys.subject(keyset, subject)
    for await (const [key] of this.#state.iterate(prefix)) yield key.slice(prefix.length)
  }

  /** Ids of the envelopes whose subject an applied erasure names. This includes envelopes that were written later. */
  async *envelopesErasedBy({ args, key, keyset }: CommandHead): AsyncGenerator<Uint8Array> {
    const { subject } = args === undefined || key !== undefined ? {} : decode(commandArguments, args)
    if (subject !== undefined) yield* this.#envelopesOf({ keyset, subject })
  }

  /**
   * Numbers of the commands of a bundle whose bodies are erased.
   * @param among - the commands to look up; default: all.
   */
  of(
    leaf: number,
    { generation, heads }: Pick<CommandBundle, 'generation' | 'heads'>,
    among: readonly number[] = [...heads.keys()],
  ): number[] {
    if (this.newest === undefined) return []
    // The commands of a bundle often share their partition, and appends even their key.
    const known = new Map<string, Uint8Array | undefined>()
    const get = (key: Uint8Array): Uint8Array | undefined => {
      const name = mapKey(key)
      if (!known.has(name)) known.set(name, this.#state.get(key))
      return known.get(name)
    }
    return among.filter((command) => this.covers(heads[command]!, { generation, leaf, command }, { get }))
  }

  /** Whether the body of a command is erased. */
  covers(head: CommandHead, position: StoredErasure, state: Pick<State, 'get'> = this.#state): boolean {
    if (!this.canErase(head)) return false
    const ofPartition = partitionErasureOf(state, head.namespace, head.key)
    if (ofPartition !== undefined && isAfter(ofPartition, position)) return true
    const bytes = head.key && state.get(stateKeys.erasure(head.namespace, head.key))
    const isErased = bytes !== undefined && isAfter(decodeStored(storedErasure, bytes), position)
    return isErased || (head.envelope !== undefined && this.#envelopes.erasedAt(head.envelope) !== undefined)
  }

  /** The blinded subject of a command's envelope. */
  subjectOf({ envelope }: CommandHead): Uint8Array | undefined {
    return envelope && this.#envelopes.subjectOf(envelope)
  }

  /**
   * Finds the commands that were erased as of the newest batch record, among the last leaves before it. The erasure of
   * a key or partition comes after the commands on it, so it is in these leaves too. The state may be further ahead.
   * @param last - bundles of all these leaves with their verdicts, in any order.
   * @param treeSize - the tree size at that batch record.
   */
  among(last: readonly BundleOfLeaf[], treeSize: number): (leaf: number) => readonly number[] {
    const [names, partitions] = [new Map<string, StoredErasure>(), new Map<string, StoredErasure>()]
    for (const { leaf, bundle, decided } of last) {
      for (const [command, { op, namespace, key, args }] of bundle.heads.entries()) {
        if (op !== eraseOperation || key === undefined || decided[command] !== verdicts.applied) continue
        const [name, position] = [mapKey(stateKeys.erasure(namespace, key)), { leaf, command }]
        const erasures = erasesPartition({ op, key, args }) ? partitions : names
        const before = erasures.get(name)
        if (before === undefined || isAfter(position, before)) erasures.set(name, position)
      }
    }
    const isErasedBefore = (id: Uint8Array, generation: number): boolean => {
      const at = this.#envelopes.erasedAt(id)
      return at !== undefined && isAfter({ generation, leaf: treeSize, command: 0 }, at)
    }
    const found = new Map(
      last.map(({ leaf, bundle: { generation, heads } }) => {
        const commands = [...heads.keys()].filter((command) => {
          const head = heads[command]!
          if (!this.canErase(head)) return false
          const isLater = (erasures: typeof names, key: Uint8Array | undefined): boolean => {
            const erasure = key && erasures.get(mapKey(stateKeys.erasure(head.namespace, key)))
            return erasure !== undefined && isAfter(erasure, { leaf, command })
          }
          if (isLater(names, head.key) || isLater(partitions, partitionOfKey(head.key))) return true
          return head.envelope !== undefined && isErasedBefore(head.envelope, generation)
        })
        return [leaf, commands]
      }),
    )
    return (leaf) => found.get(leaf) ?? []
  }

  /** Whether a command has a body that can be erased. An application's own machine may decide by its bodies. */
  canErase({ suite, namespace, ciphertext }: CommandHead): boolean {
    if (ciphertext === undefined || suite !== suites.hpkeXwing) return false
    return this.#registry.namespace(namespace)?.application === undefined
  }
}

/** The first letter of the records of the envelopes of subjects. */
const subjectsLetter = utf8('y')

/** A log that begins. */
interface BeginningLog {
  readonly generation: number
  /** The key range that it serves. The root log of a cluster with many logs has none. */
  readonly range: KeyRange | undefined
}

/** Carries out the listed erasures in the state with which a log begins. */
export async function eraseListed(
  state: State,
  listed: ListedErasures | undefined,
  log: BeginningLog,
  registry: Pick<Registry, 'namespace' | 'namespaces' | 'nameKeys'>,
): Promise<void> {
  const { range } = log
  if (listed === undefined || range === undefined) return
  const position = positionOf(log, 0)
  const record = encode(storedErasure, position)
  // An application's own machine may have records under the same keys, and keeps them.
  const sealed = registry.namespaces().filter((each) => each.suite === suites.hpkeXwing && !each.application)
  const names = new Set(sealed.flatMap(({ name, machine }) => (machine === 'kv' ? [name] : [])))
  const keysets = new Set(sealed.map(({ keyset }) => toHex(keyset)))
  const own = listed.partitions?.filter(([namespace, id]) => rangeContains(range, routingKeyOf(namespace, id)))
  let isAny = erasePartitions(state, own ?? [], position, registry)
  for (const [namespace, key] of listed.names) {
    if (!names.has(namespace) || !rangeContains(range, routingKeyOf(namespace, key))) continue
    eraseName(state, namespace, key, record)
    isAny = true
  }
  for (const id of await envelopesOf(state, listed.subjects, keysets)) {
    eraseEnvelope(state, id, position)
    isAny = true
  }
  if (isAny) state.put(stateKeys.newestErasure, record)
}

/** Carries out the erasures of names and partitions in a `settle` leaf. Those of its subjects follow when the batch ends. */
export function eraseSettled(
  state: State,
  { names = [], partitions = [] }: Pick<SettleLeaf, 'names' | 'partitions'>,
  position: StoredErasure,
  registry: Pick<Registry, 'namespace' | 'nameKeys'>,
): void {
  erasePartitions(state, partitions, position, registry)
  const record = encode(storedErasure, position)
  for (const [namespace, key] of names) {
    const { machine, application } = registry.namespace(namespace) ?? {}
    if (machine === 'kv' && application === undefined) eraseName(state, namespace, key, record)
  }
  state.put(stateKeys.newestErasure, record)
}

/** @returns whether any of the partitions is in a namespace that can have them. */
function erasePartitions(
  state: State,
  partitions: NonNullable<ListedErasures['partitions']>,
  position: StoredErasure,
  registry: Pick<Registry, 'namespace' | 'nameKeys'>,
): boolean {
  const record = recordOfPartition(position, registry.nameKeys.at(-1)?.version)
  const erasable = partitions.filter(([name]) => {
    const namespace = registry.namespace(name)
    return namespace !== undefined && hasErasablePartitions(namespace)
  })
  for (const [namespace, id] of erasable) state.put(stateKeys.erasure(namespace, id), record)
  return erasable.length > 0
}

function eraseName(state: State, namespace: string, key: Uint8Array, record: Uint8Array): void {
  const value = stateKeys.value(namespace, key)
  const stored = readStored(state, value, storedValue)
  // No command stands for this erasure, so a record that stays still names the command that wrote it.
  if (stored?.commitment === undefined) state.delete(value)
  else state.put(value, encode(storedValue, { ...stored, removed: true }))
  if (!isErasedPartition(state, namespace, key)) state.put(stateKeys.erasure(namespace, key), record)
}

async function envelopesOf(
  state: State,
  subjects: readonly Uint8Array[],
  keysets: ReadonlySet<string>,
): Promise<Uint8Array[]> {
  const wanted = new Set(subjects.map(mapKey))
  const found: Uint8Array[] = []
  if (wanted.size === 0) return found
  for await (const [key] of state.iterate(subjectsLetter)) {
    const [keyset, subject] = [key.subarray(1, 17), key.subarray(18, -32)]
    if (wanted.has(mapKey(subject)) && keysets.has(toHex(keyset))) found.push(key.slice(-32))
  }
  return found
}

/** Keys, partition ids and ids of envelopes that a log has erased with its first leaf. */
export async function* erasedAtStart(
  state: Pick<State, 'get' | 'iterate'>,
  log: Pick<BeginningLog, 'generation'>,
): AsyncGenerator<{ readonly key: Uint8Array } | { readonly envelope: Uint8Array }> {
  const first = positionOf(log, 0)
  const isFirst = ({ generation, leaf }: StoredErasure): boolean => generation === first.generation && leaf === 0
  for await (const [record, value] of state.iterate(statePrefixes.erasures)) {
    if (isFirst(decodeStored(storedErasure, value))) yield { key: record.slice(record.indexOf(0) + 1) }
  }
  for await (const [record] of state.iterate(subjectsLetter)) {
    const id = record.slice(-32)
    const erased = storedEnvelopeOf(state, id)?.erased
    if (erased !== undefined && isFirst(erased)) yield { envelope: id }
  }
}
