/**
 * The registry: the chain of key events, checked and folded (docs/reference/protocol.md "Key events").
 *
 * `check` finds every fault of an event before any state changes, so `apply` cannot fail. A replica and an auditor know
 * the stamp of each event, which is its leaf and log time (`check`, `apply`). A client that folds a proven chain does
 * not (`checkUnplaced`, `applyUnplaced`). The replicas have checked expiry and `seen` for it. Grace periods depend on
 * log time, so the client takes them as over.
 *
 * Invariant: head.number is the number of folded events, and head.digest is the SHA-256 of the last one's bytes.
 */
import { decode, encode, equalBytes, invariant, toHex } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import {
  group0,
  keyEvent as keyEventCodec,
  policyChain as policyChainCodec,
  readPolicies,
  roles,
  signedKeyEvent,
  type Circuit,
  type CosignerSet,
  type Genesis,
  type Grant,
  type KeyQuorum,
  type KeyState,
  type NamespaceDefinition,
  type PolicyChainLink,
  type RegistryHead,
  type Seen,
} from '@cipherlog/format'
import type { TransitionEnd } from '@cipherlog/format/policy-chain'
import { origin } from '@cipherlog/merkle/verify'
import { findAnswerPossession } from './events/answer-possession.ts'
import { checkAddClient, checkNotChangedLately, checkPossession } from './events/check-client.ts'
import type { GroupSettings, NodeEntry } from './events/check-groups.ts'
import { checkOperation } from './events/check-operation.ts'
import { type CosignerSetEntry, isTransitionSize, setsFor } from './model/cosigner-sets.ts'
import { numbersAppends } from './model/append-counts.ts'
import { openGenesis, type OpenedGenesis } from './model/genesis.ts'
import type { DeclaredFlags } from './model/declarations.ts'
import { findGrant } from './model/grants.ts'
import { badStart, checkGroupStart, openGroupStart, type OpenedGroupStart } from './events/group-start.ts'
import { grantsInIndexed, indexesOf, type NamespaceIndexes } from './events/indexes.ts'
import {
  checkCluster,
  checkFollows,
  checkKnownToRules,
  decodeKeyEvent,
  type OpenedKeyEvent,
} from './events/key-event.ts'
import { activeVersion, type KeysetEntry, keyStateAt, type KeyVersionEntry } from './model/key-versions.ts'
import { type NameKeyEntry, type NameKeyVersions, nameKeyVersions } from './events/name-keys.ts'
import {
  changesPolicy,
  checkEventSignatures,
  checkRecovery,
  isByRecovery,
  type OperatorSet,
} from './events/operator-sets.ts'
import { refuse } from './model/refusal.ts'
import {
  applyGroupStart,
  applyOperation,
  type ClientEntry,
  copyOfState,
  type MutableRegistryState,
  type Operation,
  nodeWithId,
  stateOfGenesis,
} from './registry-state.ts'
import { erasuresSince, readersChangeSince } from './model/rules.ts'
import { checkBackupDue, isByClient } from './events/signed-alone.ts'

/** The log's state at the moment of the check. */
export interface CheckContext {
  /** Milliseconds. */
  readonly logTime: number
  /** The event is not on the log yet, and will have a later time there. */
  readonly isEarly?: boolean
  /** The log has applied the event before, so the key of a new client is checked as in {@link Registry.checkLogged}. */
  readonly isLogged?: boolean
  /** Whether the state keeps this checkpoint. */
  readonly knowsSeen: (seen: Seen) => boolean
  /** Whether a cosigner set waits for its transition size. The registry also looks at its own state. */
  readonly transitionPending?: boolean
}

/** An event that may be applied as the next. */
export interface CheckedKeyEvent extends OpenedKeyEvent {
  readonly kind: 'new'
  /** The new client whose key is left to be checked when it is looked up. */
  readonly deferred?: Operation<'addClient'>
}

/**
 * Event `number` has the same bytes, perhaps under other signatures. The answer is that event's, and nothing changes.
 */
export interface DuplicateKeyEvent {
  readonly kind: 'duplicate'
  readonly number: number
}

/** The leaf index and log time of an event. */
export interface LeafStamp {
  readonly leafIndex: number
  /** Milliseconds. */
  readonly logTime: number
}

/** An applied event with its stamp; number 0 is the genesis. */
export interface StampedKeyEvent extends LeafStamp {
  /** Generation of its leaf. */
  readonly generation: number
  /** The bytes of its leaf. */
  readonly signed: Uint8Array
  /** SHA-256 without signatures. */
  readonly digest: Uint8Array
}

type StoredEvent = Pick<StampedKeyEvent, 'signed' | 'digest' | 'generation'> &
  Partial<LeafStamp> & {
    /** The latest log time at which the grace period of an activation can end; 0 if it has none. */
    readonly graceUntilMax?: number
  }

export class Registry {
  readonly cluster: Uint8Array
  readonly genesis: Genesis
  /** CBOR [genesis bytes, possessions]. */
  readonly signedGenesis: Uint8Array

  #state: MutableRegistryState
  /** By number; 0 is the genesis. */
  #events: StoredEvent[]
  /** The clients whose keys {@link checkLogged} has not checked, by id in hex. */
  #deferred = new Map<string, Operation<'addClient'>>()
  /** Links of the policy chain up to the group start of this generation. */
  #earlierLinks: readonly PolicyChainLink[] = []
  #startedAt: number

  /** The registry right after a genesis that is already open; {@link fromGenesis} opens one. */
  constructor({ genesis, cluster, signed }: Pick<OpenedGenesis, 'genesis' | 'cluster' | 'signed'>) {
    this.cluster = cluster
    this.genesis = genesis
    this.signedGenesis = signed
    this.#state = stateOfGenesis(cluster, genesis)
    this.#startedAt = genesis.createdAt
    this.#events = [{ signed, digest: cluster, generation: 0, leafIndex: 0, logTime: genesis.createdAt }]
  }

  /**
   * The registry right after genesis. The caller compares `cluster` with the pinned one.
   * @throws as {@link openGenesis}: {@link DecodeError}, {@link VerificationError} `ERR_VERIFY_GENESIS_*`, {@link
   *   CipherlogError} `ERR_RULES_UNKNOWN`.
   */
  static fromGenesis(signedGenesis: Uint8Array): Registry {
    return new Registry(openGenesis(signedGenesis))
  }

  /** An independent copy, so that several events can be checked before the first is applied. */
  copy(): Registry {
    const { genesis, cluster, signedGenesis: signed } = this
    const copy = new Registry({ genesis, cluster, signed })
    copy.#state = copyOfState(this.#state)
    copy.#deferred = new Map(this.#deferred)
    copy.#events = [...this.#events]
    copy.#earlierLinks = this.#earlierLinks
    copy.#startedAt = this.#startedAt
    return copy
  }

  /** Adopts the events that a {@link copy} has applied. The copy is not used again. */
  takeOver(copy: Registry): void {
    const { number, digest } = this.head
    const known = copy.eventDigest(number)
    invariant(known !== undefined && equalBytes(known, digest), 'a registry takes over only a copy that extends it')
    this.#state = copy.#state
    this.#deferred = copy.#deferred
    this.#events = copy.#events
  }

  /** The generation of the newest group start, or 0. */
  get generation(): number {
    return this.#state.cosignerSets.at(-1)!.generation
  }

  /** Start of this generation's log in milliseconds: creation of the cluster, or the time in its group start. */
  get startedAt(): number {
    return this.#startedAt
  }

  /** Cosigner sets of this generation, in order. */
  get presentCosignerSets(): readonly CosignerSetEntry[] {
    return this.#state.cosignerSets.filter(({ generation }) => generation === this.generation)
  }

  /** The origin of group 0 in this generation. */
  get origin(): string {
    return origin({ name: this.genesis.name, cluster: this.cluster, group: group0, generation: this.generation })
  }

  /** Newest event: number and SHA-256 of its bytes without signatures; {0, cluster} at genesis. */
  get head(): RegistryHead {
    return { number: this.#events.length - 1, digest: this.#events.at(-1)!.digest }
  }

  get operators(): KeyQuorum {
    return this.#state.operators.quorum
  }

  /** The operators, the version of their set, and the recovery set with its announcement. */
  get operatorSet(): OperatorSet {
    return this.#state.operators
  }

  /** Number of the event that set the operators; 0: genesis. */
  get operatorSetVersion(): number {
    return this.#state.operators.version
  }

  /**
   * Checks an event against this registry and the log's state. Changes nothing.
   * @throws {@link RefusedError} `ERR_REGISTRY_*`: key events are refused, never rejected with a verdict.
   */
  check(signed: Uint8Array, at: CheckContext): CheckedKeyEvent | DuplicateKeyEvent {
    const opened = this.#open(signed)
    if (opened.kind === 'duplicate') return opened
    const { notAfter, seen, operation } = opened.event
    if (at.logTime > notAfter) {
      refuse('ERR_REGISTRY_EXPIRED', `The key event expired at log time ${notAfter}; sign it again with a later one.`)
    }
    if (!at.knowsSeen(seen)) {
      refuse(
        'ERR_REGISTRY_SEEN',
        `The log knows no such checkpoint of size ${seen.treeSize}; compare it with your own.`,
      )
    }
    if (changesPolicy(operation) && (this.transitionPending || at.transitionPending === true)) {
      refuse(
        'ERR_REGISTRY_TRANSITION',
        'The transition to the last cosigner set is not recorded yet; send it again soon.',
      )
    }
    if (at.isLogged === true) return this.#checkLogged(opened, at.logTime)
    this.#checkOperation(opened, at.isEarly === true ? undefined : at.logTime)
    return opened
  }

  #checkOperation(opened: OpenedKeyEvent, logTime?: number): void {
    const { operation } = opened.event
    checkOperation(this.#state, operation)
    if (operation.type === 'setOperators' && isByRecovery(opened)) {
      checkRecovery(this.#state.operators, opened.event, logTime)
    }
    if (operation.type === 'changeClientKey' && isByClient(opened)) {
      checkNotChangedLately(this.client(operation.client)!, logTime)
    }
    if (operation.type === 'backup' || operation.type === 'announceBackup') {
      const last = (operation.type === 'announceBackup' ? this.announcedBackup : undefined) ?? this.lastBackup
      if (last > 0) checkBackupDue(operation, this.event(last)?.logTime, logTime)
    }
  }

  /**
   * The part of {@link check} that does not need the log: chain, signatures and operation. It is for clients, whose
   * chain is proven by a batch record: the replicas have checked the rest.
   * @throws {@link RefusedError} `ERR_REGISTRY_*`.
   */
  checkUnplaced(signed: Uint8Array): CheckedKeyEvent | DuplicateKeyEvent {
    const opened = this.#open(signed)
    if (opened.kind === 'new') this.#checkOperation(opened)
    return opened
  }

  /**
   * As {@link checkUnplaced}, for an event that the replicas have accepted. The key of a new client that is no reader, and
   * its proof of possession, are checked when that client is first looked up. They cost most of a fold, and a program
   * meets few of the clients.
   */
  checkLogged(signed: Uint8Array): CheckedKeyEvent | DuplicateKeyEvent {
    const opened = this.#open(signed)
    return opened.kind === 'duplicate' ? opened : this.#checkLogged(opened)
  }

  #checkLogged(opened: CheckedKeyEvent, logTime?: number): CheckedKeyEvent {
    const { operation } = opened.event
    if (operation.type === 'addClient' && operation.reader === undefined) {
      checkAddClient(this.#state, operation, true)
      return { ...opened, deferred: operation }
    }
    this.#checkOperation(opened, logTime)
    return opened
  }

  /** Applies an event that {@link check} has passed at this very head. */
  apply(checked: CheckedKeyEvent, at: LeafStamp): void {
    const last = this.#events.at(-1)!
    invariant(
      last.leafIndex === undefined || last.generation < this.generation || at.leafIndex > last.leafIndex,
      'key events are in order of their leaves',
    )
    invariant(last.logTime === undefined || at.logTime >= last.logTime, 'log time never goes back')
    const { signed, digest } = checked
    this.#apply(checked, { signed, digest, generation: this.generation, ...at })
  }

  /**
   * Applies an event that {@link checkUnplaced} has passed at this very head.
   * @param leafIndex - leaf of a cosigner set's event, from the policy chain. Other events need none.
   * @param logTime - in a group, the log time at which the event takes effect.
   */
  applyUnplaced(checked: CheckedKeyEvent, leafIndex?: number, logTime?: number): void {
    const { signed, digest } = checked
    const stamp = { ...(leafIndex === undefined ? {} : { leafIndex }), ...(logTime === undefined ? {} : { logTime }) }
    this.#apply(checked, { signed, digest, generation: this.generation, ...stamp })
  }

  /**
   * Applies an unsigned event, to a {@link copy}, so that later events can be built on it.
   * @throws {@link RefusedError} `ERR_REGISTRY_*` if the operation is not allowed.
   */
  preview(eventBytes: Uint8Array): void {
    const event = decode(keyEventCodec, eventBytes)
    checkOperation(this.#state, event.operation)
    const digest = sha256(eventBytes)
    const leafIndex = event.seen.treeSize
    // Callers decode the earlier events of a registry. This signature only gives the bytes that form, and verifies nowhere.
    const signed = encode(signedKeyEvent, [eventBytes, [[roles.operator, 0, new Uint8Array(64)]]])
    this.#apply({ event }, { signed, digest, generation: this.generation, leafIndex })
  }

  /** An applied event with its stamp. Undefined if there is no such event, or if it was folded without its stamp. */
  event(number: number): StampedKeyEvent | undefined {
    const event = this.#events[number]
    if (event?.leafIndex === undefined || event.logTime === undefined) return undefined
    const { signed, digest, generation, leafIndex, logTime } = event
    return { signed, digest, generation, leafIndex, logTime }
  }

  /** The log time at which an event took effect in this log. Undefined if it was folded without one. */
  eventTime(number: number): number | undefined {
    return this.#events[number]?.logTime
  }

  /** The bytes of the leaf of an event that was applied. */
  signedEvent(number: number): Uint8Array {
    return this.#events[number]!.signed
  }

  /** The number of the event that replaced one of the `earlierKeys` of a client. */
  endOfClientKey(publicKey: Uint8Array): number | undefined {
    return this.#state.endEvents.get(toHex(publicKey))
  }

  /** SHA-256 of an applied event without signatures; for event 0 it is `cluster`. */
  eventDigest(number: number): Uint8Array | undefined {
    return this.#events[number]?.digest
  }

  /** @throws {@link RefusedError} `ERR_REGISTRY_POSSESSION` if operators and replicas have let an unproven key pass. */
  client(id: Uint8Array): ClientEntry | undefined {
    const name = toHex(id)
    const deferred = this.#deferred.get(name)
    if (deferred !== undefined) {
      checkPossession(this.cluster, deferred)
      this.#deferred.delete(name)
    }
    return this.#state.clients.get(name)
  }

  /** All clients, as the operators have signed them. To verify a signature, take the key from {@link client}. */
  clients(): readonly ClientEntry[] {
    return [...this.#state.clients.values()]
  }

  /** The id under which a client's idempotency keys are stored: its own, or that of the first client that it succeeds. */
  firstOfLine(id: Uint8Array): Uint8Array {
    return this.#state.clients.get(toHex(id))?.firstOfLine ?? id
  }

  /** All clients that share their idempotency keys with this one, itself included, the oldest first. */
  lineOf(id: Uint8Array): ClientEntry[] {
    const first = this.firstOfLine(id)
    return this.clients().filter((each) => equalBytes(each.firstOfLine ?? each.id, first))
  }

  /** The first valid grant of an unrevoked client for this operation at `logTime`. */
  grantFor(client: Uint8Array, namespace: string, operation: string, logTime: number): Grant | undefined {
    const entry = this.client(client)
    if (entry === undefined || entry.revoked !== undefined) return undefined
    const indexes = indexesOf(this.#state, namespace)
    if (indexes === undefined) return findGrant(entry.grants, namespace, operation, logTime)
    return grantsInIndexed(indexes, namespace, operation)
      .map((each) => findGrant(entry.grants, indexes.namespace, each, logTime))
      .find((grant) => grant !== undefined)
  }

  /**
   * Whether the namespace is public, or the client has a grant to read it at `time`.
   * @param client - undefined for an anonymous reader.
   * @internal
   */
  mayRead(client: Uint8Array | undefined, namespace: string, time: number): boolean {
    if (this.namespace(namespace)?.readPolicy === readPolicies.public) return true
    return client !== undefined && this.grantFor(client, namespace, 'read', time) !== undefined
  }

  /** Undefined if no schema has declared anything of the namespace. */
  declarationOf(namespace: string): DeclaredFlags | undefined {
    return this.#state.declarations.get(namespace)
  }

  /** The field indexes that a namespace has or had, or whose entries it holds. */
  indexesOf(namespace: string): NamespaceIndexes | undefined {
    return indexesOf(this.#state, namespace)
  }

  /** The number of the last event that changed or restored any indexes; 0 if there was none. */
  get lastIndexEvent(): number {
    let last = 0
    for (const { eventNumber } of this.#state.indexes.values()) last = Math.max(last, eventNumber)
    return last
  }

  namespace(name: string): NamespaceDefinition | undefined {
    return this.#state.namespaces.get(name)
  }

  /**
   * Whether all appends of a log have numbers, which then begin at 1. An older log may have appends without one, so its
   * numbers begin at 2.
   */
  isNumberedFromStart(namespace: string): boolean {
    return numbersAppends(this.namespace(namespace), this.rulesAtCreation(namespace))
  }

  /** The rules version under which a namespace was created; 0 if it does not exist. */
  rulesAtCreation(namespace: string): number {
    return this.#state.rulesAtCreation.get(namespace) ?? 0
  }

  /** A client without the keys and the grants to vote that had ended before a poll was created. */
  clientInPoll(entry: ClientEntry, poll: string): ClientEntry {
    const { pollEvents, endEvents } = this.#state
    const lasted = (end = Infinity): boolean => end > (pollEvents.get(poll) ?? 0)
    if (!lasted(entry.revoked?.number)) return { ...entry, grants: [], earlierVoteGrants: [] }
    return {
      ...entry,
      earlierKeys: (entry.earlierKeys ?? []).filter((key) => lasted(endEvents.get(toHex(key)))),
      earlierVoteGrants: (entry.earlierVoteGrants ?? []).filter((_, i) =>
        lasted(endEvents.get(`${toHex(entry.id)} ${i}`)),
      ),
    }
  }

  namespaces(): readonly NamespaceDefinition[] {
    return [...this.#state.namespaces.values()]
  }

  /** Name keys that events have named, in order of version. */
  get nameKeys(): readonly NameKeyEntry[] {
    return this.#state.nameKeys
  }

  /**
   * Versions of the name key that may have blinded the names of a namespace. Undefined while no key was ever replaced.
   */
  nameKeysOf(namespace: string): NameKeyVersions | undefined {
    return nameKeyVersions(this.#state, namespace)
  }

  keyset(id: Uint8Array): KeysetEntry | undefined {
    return this.#state.keysets.get(toHex(id))
  }

  keysets(): readonly KeysetEntry[] {
    return [...this.#state.keysets.values()]
  }

  /** State of a key version at a log time; undefined if there is no such version. */
  keyState(keyset: Uint8Array, keyEpoch: number, logTime: number): KeyState | undefined {
    const entry = this.keyset(keyset)?.versions.get(keyEpoch)
    return entry === undefined ? undefined : keyStateAt(entry, logTime)
  }

  /**
   * The latest log time at which the grace period of a replaced version ends; 0 if it has none. A client that folds proven
   * events does not know their times, but each event has a deadline for being appended.
   */
  graceUntilMax({ versions }: KeysetEntry, { keyEpoch, replacedBy }: KeyVersionEntry): number {
    if (replacedBy === undefined) return 0
    let end = Infinity
    // A later rotation also ends older versions, if its own grace period is over sooner.
    for (let later = keyEpoch + 1; later <= versions.size && end > 0; later++) {
      const { activatedBy } = versions.get(later)!
      if (activatedBy !== undefined) end = Math.min(end, this.#events[activatedBy]!.graceUntilMax!)
    }
    return end
  }

  activeEpoch(keyset: Uint8Array): number | undefined {
    const entry = this.keyset(keyset)
    return entry === undefined ? undefined : activeVersion(entry)?.keyEpoch
  }

  /**
   * Whether a command that was sealed under this epoch may be applied at this log time: the version must be active or
   * in grace.
   */
  acceptsEpoch(keyset: Uint8Array, keyEpoch: number, logTime: number): boolean {
    const state = this.keyState(keyset, keyEpoch, logTime)
    return state === 'active' || state === 'grace'
  }

  /** Nodes that can be members of groups besides the replicas of the root log, and all that have retired. */
  nodes(): readonly NodeEntry[] {
    return [...this.#state.nodes.values()]
  }

  /** The answer key of a node that has not retired. */
  answerKeyOf(peerId: Uint8Array): Uint8Array | undefined {
    const node = nodeWithId(this.#state, toHex(peerId))
    return node?.retired === false ? node.member.answerKey : undefined
  }

  /** The settings of a cluster with many logs. Undefined while the root log is the only one. */
  get groups(): GroupSettings | undefined {
    return this.#state.groups
  }

  /** Number of the newest `backup` event; 0 if there was none. */
  get lastBackup(): number {
    return this.#state.lastBackup
  }

  /** Number of the newest `announceBackup` event, unless a `backup` has followed it. */
  get announcedBackup(): number | undefined {
    const { lastAnnouncement, lastBackup } = this.#state
    return lastAnnouncement > lastBackup ? lastAnnouncement : undefined
  }

  /** The current rules after the newest event. */
  get rulesVersion(): number {
    return this.#state.rulesVersion
  }

  /** Whether the rules let readers join and leave a keyset. */
  get readersChange(): boolean {
    return this.rulesVersion >= readersChangeSince
  }

  /** Accepted circuits: those of the genesis, and later additions. */
  get circuits(): readonly Circuit[] {
    return this.#state.circuits
  }

  circuit(id: string): Circuit | undefined {
    return this.#state.circuits.find((circuit) => circuit.id === id)
  }

  /**
   * Proof of possession of the answer key of a replica or node that is or was listed. A later event may carry it too.
   */
  answerPossession(answerKey: Uint8Array): Uint8Array | undefined {
    const node = this.nodes().find(({ member }) => equalBytes(member.answerKey, answerKey))
    if (node?.possession !== undefined) return node.possession
    return findAnswerPossession(answerKey, this.presentCosignerSets, ({ first, generation, eventNumber }) =>
      // The newest of the earlier links is the group start of this generation.
      first && generation > 0 ? this.#earlierLinks.at(-1)!.event : this.#events[eventNumber]!.signed,
    )
  }

  /** In order, genesis first. */
  get cosignerSets(): readonly CosignerSetEntry[] {
    return this.#state.cosignerSets
  }

  /** Whether the newest cosigner set waits for the batch record that makes its transition size. */
  get transitionPending(): boolean {
    const newest = this.#state.cosignerSets.at(-1)!
    return !newest.first && newest.transitionSize === undefined
  }

  /** Whether the newest event has changed the operators. Its batch ends with it, so that the batch record names it. */
  get closesBatch(): boolean {
    return this.transitionPending && this.#state.cosignerSets.at(-1)!.operatorsChange === true
  }

  /**
   * Records the transition size of a cosigner set: the tree size of the first batch record after its event.
   * @param end - for a change of operators, the proof that the log has it. Only a log that publishes the policy chain
   *   passes it.
   */
  noteTransition(size: number, end?: TransitionEnd): void {
    const newest = this.#state.cosignerSets.at(-1)!
    invariant(this.transitionPending, 'a transition is recorded once', { size })
    invariant(isTransitionSize(size, newest.eventLeaf), 'the transition size ends the batch of the event', {
      size,
      eventLeaf: newest.eventLeaf,
    })
    const noted = { ...newest, transitionSize: size, ...(end === undefined ? {} : { end }) }
    this.#state.cosignerSets[this.#state.cosignerSets.length - 1] = noted
  }

  /** The sets whose quorums a checkpoint of this size needs: old and new up to the transition size, else one. */
  setsFor(size: number): readonly CosignerSet[] {
    return setsFor(this.#state.cosignerSets, size)
  }

  /**
   * Checks a group start against this registry and the end of its log. Changes nothing.
   * @param at - the newest batch record: size and root of its tree, and its log time.
   * @throws VerificationError `ERR_VERIFY_GROUP_START`; DecodeError.
   */
  checkGroupStart(signed: Uint8Array, at: { readonly end: Seen; readonly logTime: number }): OpenedGroupStart {
    const { cluster, generation, operatorSetVersion, operators } = this
    const opened = openGroupStart(signed)
    const { start } = opened
    checkGroupStart(opened, {
      cluster,
      generation,
      operatorSetVersion,
      operators,
      group: group0,
      origin: this.origin,
      keyUses: this.#state.keyUses,
    })
    if (start.end.treeSize !== at.end.treeSize || !equalBytes(start.end.rootHash, at.end.rootHash)) {
      throw badStart(`It continues a tree of ${start.end.treeSize} leaves, this one has ${at.end.treeSize}`)
    }
    if (start.registryHead.number !== this.head.number || !equalBytes(start.registryHead.digest, this.head.digest)) {
      throw badStart(`It follows key event ${start.registryHead.number}, the newest is ${this.head.number}`)
    }
    if (start.startedAt < at.logTime) throw badStart(`It starts before the old log's last time ${at.logTime}`)
    if (this.transitionPending) throw badStart('The transition to the last cosigner set is not recorded')
    if (start.erasures !== undefined && this.rulesVersion < erasuresSince) {
      throw badStart(`It lists erasures, which need rules ${erasuresSince}`)
    }
    return opened
  }

  /**
   * Begins the generation of a group start that was checked.
   * @param earlierLinks - links of the policy chain before the group start. They are needed only to publish the chain.
   */
  startGeneration({ start, signed }: OpenedGroupStart, earlierLinks: readonly PolicyChainLink[] = []): void {
    invariant(start.registryHead.number === this.head.number, 'a generation starts at the head that was checked')
    invariant(start.generation > this.generation, 'generations only rise')
    applyGroupStart(this.#state, start)
    this.#startedAt = start.startedAt
    this.#earlierLinks = [...earlierLinks, { event: signed, origin: this.origin, leafIndex: 0 }]
  }

  /**
   * The encoded policy chain: the genesis, every group start, and every cosigner set that has a transition checkpoint.
   * Sizes that a set governs are published only after its transition checkpoint.
   * @param transitionCheckpoint - the note of a transition size of this generation, with the quorums of both sets.
   */
  policyChain(transitionCheckpoint: (size: number) => string | undefined): Uint8Array {
    const links: PolicyChainLink[] = [...this.#earlierLinks]
    for (const { generation, first, eventNumber, eventLeaf, transitionSize, end } of this.#state.cosignerSets) {
      if (first || generation !== this.generation) continue
      const note = transitionSize === undefined ? undefined : transitionCheckpoint(transitionSize)
      if (note === undefined) break
      links.push({
        event: this.#events[eventNumber]!.signed,
        origin: this.origin,
        leafIndex: eventLeaf,
        transitionCheckpoint: note,
        ...(end === undefined ? {} : { end }),
      })
    }
    return encode(policyChainCodec, [this.signedGenesis, links])
  }

  /**
   * The signed event of the newest set that lists a replica. Undefined if there is none, or if that set began the
   * generation.
   */
  listingOf(peerId: Uint8Array): Uint8Array | undefined {
    const entry = this.presentCosignerSets.findLast(
      ({ set, operatorsChange }) =>
        operatorsChange === undefined && set.members.some((member) => equalBytes(member.peerId, peerId)),
    )
    return entry === undefined || entry.first ? undefined : this.#events[entry.eventNumber]!.signed
  }

  /** Checks form, position in the chain and signatures, the cheapest first. */
  #open(signed: Uint8Array): CheckedKeyEvent | DuplicateKeyEvent {
    const opened = decodeKeyEvent(signed)
    const { event, digest } = opened
    checkKnownToRules(this, event.operation)
    checkCluster(event, this.cluster)
    const applied = this.#events[event.number]
    if (applied !== undefined && equalBytes(applied.digest, digest)) return { kind: 'duplicate', number: event.number }
    checkFollows(opened, this)
    checkEventSignatures(opened, this.#state.operators, {
      client: (id) => this.client(id)?.publicKey,
      node: (id) => this.answerKeyOf(id),
    })
    return { kind: 'new', ...opened }
  }

  #apply({ event, deferred }: Pick<CheckedKeyEvent, 'event' | 'deferred'>, stored: StoredEvent): void {
    const { number, digest } = this.head
    invariant(event.number === number + 1 && equalBytes(event.previous, digest), 'an event is applied where checked', {
      number: event.number,
      head: number,
    })
    applyOperation(this.#state, event.operation, {
      number: event.number,
      leafIndex: stored.leafIndex,
      logTime: stored.logTime,
    })
    if (deferred !== undefined) this.#deferred.set(toHex(deferred.client), deferred)
    const { operation, notAfter } = event
    if (operation.type !== 'activateKeyVersion') return void this.#events.push(stored)
    const graceUntilMax = operation.graceMs === 0 ? 0 : (stored.logTime ?? notAfter) + operation.graceMs
    this.#events.push({ ...stored, graceUntilMax })
  }
}
