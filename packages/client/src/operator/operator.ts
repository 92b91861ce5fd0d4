/**
 * The key operator. It builds key events on the proven end of the chain, signs and proposes them, and waits until every
 * client can prove them.
 *
 * Operators hold no decryption key. If operators work on different machines, `build` returns the bytes that each signs
 * with `operatorSignature`, and `propose` takes the result of `assembleKeyEvent` (both in `@cipherlog/registry`).
 */
import { CipherlogError, errorCode, ProposalOutcomeUnknownError, toHex } from '@cipherlog/core'
import { generateSigningKey } from '@cipherlog/crypto/signature'
import {
  entryKinds,
  readPolicies,
  roles,
  suites,
  type CosignerMember,
  type CosignerSet,
  type Grant,
  type KeyOperation,
  type KeysetMember,
  type NamespaceDefinition,
  type PlacementLimits,
  type Suite,
} from '@cipherlog/format'
import {
  buildKeyEvent,
  decodeKeyEvent,
  endorseSignature,
  majorityOf,
  possessionOf,
  readersOf,
  cellNamesSince,
  readySignature,
  signKeyEvent,
  signersOf,
  signQuarantine,
  type KeysetEntry,
  type OperatorSigner,
  type Registry,
  type SigningRole,
} from '@cipherlog/registry'
import { keyEnds, type SetKeyRules } from '@cipherlog/format/key-rules'
import { checkOptions } from '../model/arguments.ts'
import { withinLimits, type CallOptions } from '../model/deadline.ts'
import { type Cipherlog } from '../cipherlog.ts'
import { deliver, type Delivered } from '../write/delivery.ts'
import { type Identity } from '../keys/identity.ts'
import { type Keyring } from '../keys/keyring.ts'
import { type OpenLog } from '../verify/logs.ts'
import { keyMissing } from '../model/errors.ts'
import { keyRulesFields, namespaceFields, optionsOf } from './definition-fields.ts'
import { EventOutcomeUnknownError } from './event-outcome.ts'
import { invite, removeReader, type Invited, type InviteOptions, type RemovedReader } from './readers.ts'
import { eventMsMax, type KeyAge } from '../verify/key-ages.ts'
import { destroyKeyVersion, rotateDueKeys, type ReplacedKey } from './key-life.ts'
import { groupsFollowing, type FollowingGroup } from '../verify/following.ts'
import { enableGroups, setPlacement, type GroupsOptions } from './groups.ts'
import { replaceNameKey, type ReplacedNameKey } from './name-key.ts'
import { newOperators, recoverOperators, type NewOperatorsOptions } from './operators.ts'
import { EventDraft, signedEvents } from './signing-requests.ts'
import { addNode, retireNode, setZone, type NewNode } from './nodes.ts'
import { prepareQuarantine, type PausedEntry } from './quarantine.ts'
import { asOnlyRotation, localReaders, makeKeyVersion, memberOf, readerOf, type LocalReader } from './reader-keys.ts'

/** A request travels to several people. The log knows what their signatures have seen for 30 days. */
const draftMs = 7 * 86_400_000
/** Largest number of times that an event is built, if other operators are faster. */
const attemptsMax = 3

/** An applied key event. */
export interface AppliedEvent {
  readonly number: number
  readonly leaf: number
  /** SHA-256 of the event without signatures. */
  readonly digest: Uint8Array
  /**
   * Groups in which the event was not in force yet when the call ended, 32 hex digits each. Too few of their nodes may run, or
   * they do not reach the root log.
   */
  readonly openGroups?: readonly string[]
}

export interface OperatorOptions {
  /** Default: the operator keys of the log's keyring. */
  readonly signers?: readonly OperatorSigner[]
}

export interface SubmitOptions extends WaitOptions {
  /** The keys of the recovery set sign, in place of those of the operators. */
  readonly byRecovery?: boolean
}

export interface WaitOptions extends CallOptions {
  /**
   * Wait until a published checkpoint covers the event, so that every client can prove it, and until it is in force in all
   * groups; default true.
   */
  readonly published?: boolean
  /** False: does not wait for the groups, because another event comes at once whose caller does. */
  readonly inGroups?: boolean
  /** In a cluster with many logs, called for each group: as soon as the event is in force there, or when the wait is over. */
  readonly onGroup?: ((group: FollowingGroup) => void) | undefined
}

/** What an operator signed, and the kind of its log entry. */
interface SignedEntry {
  readonly kind: typeof entryKinds.keyEvent | typeof entryKinds.quarantine
  readonly signed: Uint8Array
  /** Default: the root log. */
  readonly log?: OpenLog
}

/**
 * Each call takes `timeoutMs` and `signal`. If it ends after it has sent an event, the error is
 * {@link EventOutcomeUnknownError}: the event may be in force, and `resend()` finds out.
 */
export class Operator {
  readonly #log: Cipherlog
  readonly #signers: readonly OperatorSigner[]
  /** Of an operator that works for one call: aborts when the call has ended. */
  #ended: AbortSignal | undefined
  /** Of an operator that prepares events for others to sign. */
  #draft: EventDraft | undefined
  /** Of an operator that works for one call: the last entry that it sent and that was not refused. */
  #sent: SignedEntry | undefined

  /** @param log - connected; it needs no identity. */
  constructor(log: Cipherlog, options: OperatorOptions = {}) {
    this.#log = log
    this.#signers = options.signers ?? log.keyring.operators(log.cluster)
  }

  /**
   * Does the work of a call within its limits, by an operator of its own. That one sends nothing more once the call has
   * ended.
   * @param work - gets the same options without limits.
   */
  async #within<O extends CallOptions, T>(
    options: O,
    work: (operator: Operator, unlimited: O) => Promise<T>,
  ): Promise<T> {
    const operator = new Operator(this.#log, { signers: this.#signers })
    try {
      return await withinLimits(this.#log.clock, options, (limits) => {
        operator.#ended = limits?.signal
        return work(operator, { ...options, timeoutMs: undefined, signal: undefined })
      })
    } catch (error) {
      const isEarly = ['ERR_TIMEOUT', 'ERR_ABORTED'].includes(errorCode(error) ?? '')
      throw isEarly && operator.#sent !== undefined ? this.#outcomeUnknown(operator.#sent, error) : error
    }
  }

  #outcomeUnknown(entry: SignedEntry, cause: unknown): EventOutcomeUnknownError {
    const { kind, signed } = entry
    const resend = (options: CallOptions = {}) =>
      kind === entryKinds.keyEvent
        ? this.propose(signed, options)
        : this.#within(options, async (operator) => ({ leaf: (await operator.#send(entry)).leaf }))
    return new EventOutcomeUnknownError({ signed, resend }, cause)
  }

  async #send(entry: SignedEntry): Promise<Delivered> {
    this.#ended?.throwIfAborted()
    const { clock, proposeMsMax } = this.#log
    const { kind, signed, log: { view, replicas } = this.#log } = entry
    const before = this.#sent
    this.#sent = entry
    try {
      const proposal = { kind, signed, body: new Uint8Array(0), receipt: true }
      return await deliver(proposal, 0, { replicas, view, clock, deadlineMs: proposeMsMax })
    } catch (error) {
      if (error instanceof ProposalOutcomeUnknownError) throw this.#outcomeUnknown(entry, error)
      this.#sent = before
      throw error
    }
  }

  /** The bytes of the next key event, for the operators to sign. Proves the registry anew first. */
  build(operation: KeyOperation, options: CallOptions = {}): Promise<Uint8Array> {
    return withinLimits(this.#log.clock, options, async () => {
      await this.#log.view.refresh()
      return this.#build(operation)
    })
  }

  /** Builds on the newest proven event. */
  async #build(operation: KeyOperation): Promise<Uint8Array> {
    const { view, clock } = this.#log
    const { registry, batchRecord } = await view.fresh()
    const { treeSize, rootHash } = view.history.head!
    return buildKeyEvent({
      after: registry,
      operation,
      seen: { treeSize, rootHash },
      notAfter: Math.max(clock.now(), batchRecord.logTime) + eventMsMax,
    })
  }

  /**
   * Proposes a signed event, and waits until a published checkpoint covers it and all groups follow it.
   * @param options.published - false: waits only until it is applied.
   * @throws RefusedError `ERR_REGISTRY_*`; if the proven registry shows the fault, before anything is sent.
   */
  async propose(signed: Uint8Array, options: WaitOptions = {}): Promise<AppliedEvent> {
    if (hasLimits(options)) return this.#within(options, (operator, rest) => operator.propose(signed, rest))
    const { published = true, inGroups = true, onGroup } = options
    const { view } = this.#log
    view.current.registry.checkUnplaced(signed)
    const { event, digest } = decodeKeyEvent(signed)
    const { leaf } = await this.#send({ kind: entryKinds.keyEvent, signed })
    const applied = { number: event.number, leaf, digest }
    if (!published) return applied
    await view.past(leaf)
    if (!inGroups) return applied
    const openGroups: string[] = []
    for await (const group of groupsFollowing(this.#log, applied, { signal: this.#ended })) {
      onGroup?.(group)
      if (!group.follows) openGroups.push(group.group)
    }
    return openGroups.length === 0 ? applied : { ...applied, openGroups }
  }

  /**
   * Builds, signs and proposes an event, and waits for it. As many operators sign as must. Built again if another
   * operator was faster.
   * @param operation - or a function that makes it, called again for the newest registry.
   * @throws CipherlogError `ERR_KEY_MISSING` with too few operator keys; as {@link Operator.propose}.
   */
  async submit(
    operation: KeyOperation | (() => Promise<KeyOperation>),
    options: SubmitOptions = {},
  ): Promise<AppliedEvent> {
    if (hasLimits(options)) return this.#within(options, (operator, rest) => operator.submit(operation, rest))
    if (this.#draft !== undefined) {
      const { number } = this.#draft.add(typeof operation === 'function' ? await operation() : operation)
      return { number, leaf: Number.NaN, digest: this.#draft.registry.head.digest }
    }
    const role = options.byRecovery === true ? roles.recovery : roles.operator
    const signers = this.#enough(role)
    for (let attempt = 1; ; attempt++) {
      const made = typeof operation === 'function' ? await operation() : operation
      const signed = signKeyEvent(await this.#build(made), signers, role)
      try {
        return await this.propose(signed, options)
      } catch (error) {
        const code = error instanceof CipherlogError ? error.code : undefined
        const overtaken = code === 'ERR_REGISTRY_NUMBER' || code === 'ERR_REGISTRY_PREVIOUS'
        if (!overtaken || attempt >= attemptsMax) throw error
        await this.#log.view.refresh()
      }
    }
  }

  /**
   * Adds a client with a new id and key.
   * @param options.keyring - receives the secret and is saved before the event is sent.
   */
  async addClient(
    options: CallOptions & {
      readonly grants: readonly Grant[]
      readonly label?: string
      readonly keyring?: Keyring
    },
  ): Promise<Identity & { readonly event: AppliedEvent }> {
    checkOptions('addClient', options, optionsOf.addClient)
    if (hasLimits(options)) return this.#within(options, (operator, rest) => operator.addClient(rest))
    const { random, cluster } = this.#log
    const client = random.bytes(16)
    const { secretKey, publicKey } = generateSigningKey(random)
    options.keyring?.add({ type: 'client', cluster, client, secretKey })
    await options.keyring?.save()
    const event = await this.submit({
      type: 'addClient',
      client,
      publicKey,
      possession: possessionOf(secretKey, roles.client, cluster),
      grants: [...options.grants],
      ...(options.label === undefined ? {} : { label: options.label }),
    })
    return { client, secretKey, event }
  }

  /**
   * Adds a client that made its own keys, and makes the line with which it joins (`cipherlog join`). The client gets the
   * keys of all keysets that its grants allow it to read: what was written before, and what comes after rotations. Under
   * rules 1 and 2 it needs another invitation after each rotation. Called again with the same request, it gives the
   * client what it lacks now.
   * @param request - the line from the client.
   * @throws CipherlogError `ERR_INVITATION` if the request is incomplete, for another cluster, or names keys of others.
   */
  async invite(request: string, options: InviteOptions & CallOptions): Promise<Invited> {
    checkOptions('invite', options, optionsOf.invite)
    return this.#within(options, (operator, rest) => invite(operator, this.#log, request, rest))
  }

  /**
   * Takes from a client the right to read what is written from now on: replaces the key of each keyset that it can open.
   * What was written before stays readable for it.
   * @param options.graceMs - as for `rotateKey`; default 0, so that it reads nothing new.
   */
  async removeReader(
    client: Uint8Array,
    options: CallOptions & { readonly graceMs?: number } = {},
  ): Promise<RemovedReader> {
    checkOptions('removeReader', options, optionsOf.removeReader)
    return this.#within(options, async (operator, { graceMs = 0 }) => {
      const reader = (await this.#log.view.find(({ registry }) => registry.client(client)))?.reader
      return reader === undefined ? { rotated: [], lacking: [] } : removeReader(operator, this.#log, reader, graceMs)
    })
  }

  /** Replaces all grants of a client. */
  setGrants(client: Uint8Array, grants: readonly Grant[], options: CallOptions = {}): Promise<AppliedEvent> {
    return this.submit({ type: 'setGrants', client, grants: [...grants] }, options)
  }

  /**
   * Revokes a client for ever: nothing that it signs is applied after this event's leaf. In a cluster with many logs each group
   * follows a moment later.
   * @param options.onGroup - called for each group, as soon as the client has ended there.
   * @returns with `openGroups` if some did not follow in time. They take commands of the client for a minute more at most,
   *   or for the `registryAgeMsMax` of the cluster.
   */
  revokeClient(client: Uint8Array, reason: string, options: WaitOptions = {}): Promise<AppliedEvent> {
    return this.submit({ type: 'revokeClient', client, reason }, options)
  }

  /**
   * Creates a keyset with its first version and activates it. The keyrings of its readers must be here.
   * @param options.readers - each receives its secrets and is saved before anything is sent.
   * @param options.members - rules 3: further readers, whose keyrings are elsewhere. They get the key as a share.
   * @param options.readyMin - number of readers that must have checked a version before use; default 1.
   * @returns its id, 16 bytes.
   */
  async createKeyset(
    options: CallOptions & {
      readonly suite: Suite
      readonly readers: readonly Keyring[]
      readonly members?: readonly KeysetMember[]
      readonly readyMin?: number
      readonly label?: string
    },
  ): Promise<{ readonly keyset: Uint8Array; readonly event: AppliedEvent }> {
    checkOptions('createKeyset', options, optionsOf.createKeyset)
    if (hasLimits(options)) return this.#within(options, (operator, rest) => operator.createKeyset(rest))
    const { random, cluster, view } = this.#log
    const { suite, readers: keyrings, members: others = [], readyMin = 1, label } = options
    const keyset = random.bytes(16)
    const members = await Promise.all(keyrings.map((keyring) => memberOf(keyring, cluster, random)))
    members.push(...others)
    const readers = keyrings.map((keyring, member) => ({ keyring, member }))
    const shared = others.length > 0
    const cellNames = view.current.registry.rulesVersion >= cellNamesSince
    const version = await makeKeyVersion({
      cluster,
      keyset,
      keyEpoch: 1,
      suite,
      members,
      readers,
      shared,
      cellNames,
      random,
    })
    for (const keyring of keyrings) await keyring.save()
    const creation = { type: 'createKeyset', keyset, suite, members, readyMin, version } as const
    await this.submit({ ...creation, ...(label === undefined ? {} : { label }) }, { inGroups: false })
    return { keyset, event: await this.activateKeyVersion({ keyset, keyEpoch: 1, readers: keyrings, graceMs: 0 }) }
  }

  /**
   * Replaces the active version of a keyset: adds, endorses and activates the next one.
   *
   * In an hpke-xwing keyset whose readers were all named when it was created, only `readers` can read the new version. A
   * reader that is left out cannot read anything that is written from now on. All other readers of a keyset stay, except
   * for revoked clients.
   * @param options.members - rules 3: the readers from now on, in place of the present ones. Their keyrings can be
   *   elsewhere.
   * @param options.graceMs - log time during which commands sealed under the old version are still applied.
   * @throws CipherlogError `ERR_KEY_MISSING` if no reader of the current version is here to endorse.
   */
  async rotateKey(
    options: CallOptions & {
      readonly keyset: Uint8Array
      readonly readers: readonly Keyring[]
      readonly members?: readonly KeysetMember[]
      readonly graceMs: number
    },
  ): Promise<{ readonly keyEpoch: number; readonly event: AppliedEvent }> {
    checkOptions('rotateKey', options, optionsOf.rotateKey)
    if (hasLimits(options)) return this.#within(options, (operator, rest) => operator.rotateKey(rest))
    const { keyset, readers, graceMs } = options
    let keyEpoch = 0
    // Made again if another operator was faster, who may have added a reader.
    const addNext = async () => {
      const operation = await this.#nextVersion(options)
      ;({ keyEpoch } = operation)
      return operation
    }
    return asOnlyRotation(this.#log, readers, async () => {
      await this.submit(addNext, { inGroups: false })
      return { keyEpoch, event: await this.activateKeyVersion({ keyset, keyEpoch, readers, graceMs }) }
    })
  }

  async #nextVersion({
    keyset,
    readers: keyrings,
    members: chosen,
  }: {
    readonly keyset: Uint8Array
    readonly readers: readonly Keyring[]
    readonly members?: readonly KeysetMember[]
  }): Promise<Extract<KeyOperation, { type: 'addKeyVersion' }>> {
    const { random, cluster, view } = this.#log
    const entry = await this.#keyset(keyset)
    const keyEpoch = entry.versions.size + 1
    const present = localReaders(keyrings, cluster, entry.members)
    const endorser = endorserOf(entry, present)
    const named = chosen ?? stayingMembers(entry, view.current.registry, present)
    const members = named ?? entry.members
    const readers = localReaders(keyrings, cluster, members)
    const { suite } = entry
    const shared = named !== undefined
    const cellNames = view.current.registry.rulesVersion >= cellNamesSince
    const version = await makeKeyVersion({
      cluster,
      keyset,
      keyEpoch,
      suite,
      members,
      readers,
      shared,
      cellNames,
      random,
    })
    for (const keyring of keyrings) await keyring.save()
    const { signingKey } = readerOf(endorser.keyring, cluster, random)
    const endorsement: [number, Uint8Array] = [
      endorser.member,
      endorseSignature(signingKey, { cluster, keyset, keyEpoch, version }),
    ]
    return { type: 'addKeyVersion', keyset, keyEpoch, version, endorsement }
  }

  /** Activates a pending version. Those of `readers` that hold it sign that they are ready. */
  async activateKeyVersion(
    options: CallOptions & {
      readonly keyset: Uint8Array
      readonly keyEpoch: number
      readonly readers: readonly Keyring[]
      readonly graceMs: number
    },
  ): Promise<AppliedEvent> {
    if (hasLimits(options)) return this.#within(options, (operator, rest) => operator.activateKeyVersion(rest))
    const { random, cluster } = this.#log
    const { keyset, keyEpoch, graceMs } = options
    const entry = await this.#keyset(keyset)
    const { version, members = [] } = entry.versions.get(keyEpoch) ?? {}
    if (version === undefined) {
      throw new CipherlogError('ERR_REGISTRY_UNKNOWN', `The keyset has no version ${keyEpoch}; add it first.`)
    }
    const holders = readersOf(entry.suite, version)
    const ready = localReaders(options.readers, cluster, members)
      .filter(({ keyring, member }) => holders.includes(member) && keyring.keyVersion(cluster, keyset, keyEpoch))
      .map(({ keyring, member }): [number, Uint8Array] => [
        member,
        readySignature(readerOf(keyring, cluster, random).signingKey, { cluster, keyset, keyEpoch, version }),
      ])
    if (ready.length === 0) throw keyMissing(`version ${keyEpoch} of keyset ${toHex(keyset)}, of any reader`)
    return this.submit({ type: 'activateKeyVersion', keyset, keyEpoch, ready, graceMs })
  }

  /** Ends a version at once, without grace: commands sealed under it are rejected from this event's leaf on. */
  compromiseKeyVersion(
    keyset: Uint8Array,
    keyEpoch: number,
    reason: string,
    options: CallOptions = {},
  ): Promise<AppliedEvent> {
    return this.submit({ type: 'compromiseKeyVersion', keyset, keyEpoch, reason }, options)
  }

  /**
   * Says when the versions of a keyset are due to be replaced. Nothing replaces them by itself: call {@link rotateDueKeys} from
   * time to time. Needs rules 3.
   * @param rules - a version is due at an age (1 second to a year), or after so many entries or bytes. Commands under a version
   *   that nobody has replaced are rejected that much later. Without anything there are no rules.
   */
  async setKeyRules(
    keyset: Uint8Array,
    rules: Omit<SetKeyRules, 'keyset'>,
    options: CallOptions = {},
  ): Promise<AppliedEvent> {
    checkOptions('setKeyRules', rules, keyRulesFields)
    return this.submit({ type: 'setKeyRules', keyset, ...rules }, options)
  }

  /**
   * Replaces every key that is due by the rules of its keyset. Applications and timers can call it as often as they like.
   * @param options.readers - keyrings of readers, as for {@link rotateKey}.
   * @returns `left`: what is due, but has none of these readers.
   */
  rotateDueKeys(
    options: CallOptions & { readonly readers: readonly Keyring[]; readonly graceMs: number },
  ): Promise<{ readonly rotated: readonly ReplacedKey[]; readonly left: readonly KeyAge[] }> {
    return this.#within(options, (operator, rest) => rotateDueKeys(operator, this.#log, rest))
  }

  /**
   * Ends the use of an old version for reading, too, or takes that back. Needs rules 3.
   * @param to - `retired`: readers open nothing with it, and keep its secret.
   */
  retireKeyVersion(
    keyset: Uint8Array,
    keyEpoch: number,
    to: 'retired' | 'decryptOnly' = 'retired',
    options: CallOptions = {},
  ): Promise<AppliedEvent> {
    return this.submit({ type: 'endKeyVersion', keyset, keyEpoch, to: keyEnds[to] }, options)
  }

  /**
   * Destroys a retired version for ever: says so on the log, and removes its secret from these keyrings. Each reader of the keyset
   * does this with its own keyring; copies of keyrings keep the secret.
   * @returns the event; undefined if the version was destroyed before.
   * @throws CipherlogError `ERR_KEY_NEEDED` if something can only be opened with it; RefusedError `ERR_REGISTRY_KEY_STATE`.
   */
  destroyKeyVersion(
    options: CallOptions & {
      readonly keyset: Uint8Array
      readonly keyEpoch: number
      readonly readers: readonly Keyring[]
    },
  ): Promise<AppliedEvent | undefined> {
    return this.#within(options, (operator, rest) => destroyKeyVersion(operator, this.#log, rest))
  }

  /**
   * Replaces the name key, so that former readers and writers recognise no name that is written from now on, and no later change of
   * an older one. All readers on the log get the new key with the event. Needs rules 3.
   * @throws RefusedError `ERR_REGISTRY_*`; CipherlogError `ERR_KEY_MISSING` without the present name key.
   */
  replaceNameKey(options: CallOptions = {}): Promise<ReplacedNameKey> {
    return this.#within(options, (operator) => replaceNameKey(operator, this.#log))
  }

  /** Creates a namespace, for ever. By default anyone can read its ciphertext (`readPolicy`). */
  async createNamespace(
    definition: Omit<NamespaceDefinition, 'readPolicy'> & { readonly readPolicy?: number },
    options: CallOptions = {},
  ): Promise<AppliedEvent> {
    checkOptions('createNamespace', definition, namespaceFields)
    return this.submit({ type: 'createNamespace', readPolicy: readPolicies.public, ...definition }, options)
  }

  /**
   * Says what a namespace keeps from now on. What has fallen out never comes back.
   * @param keepMs - values that were replaced or deleted, and records of a log, stay this long. 0: only the newest value of each
   *   name is kept. Undefined: everything is.
   */
  setRetention(namespace: string, keepMs: number | undefined, options: CallOptions = {}): Promise<AppliedEvent> {
    const retention = keepMs === undefined ? {} : { keepMs }
    return this.submit({ type: 'setRetention', namespace, retention }, options)
  }

  /**
   * Replaces the cosigner set. If its quorum needs a replica that does not run yet, the event is published only when
   * that replica signs. Then do not wait (`published: false`), and start the replica.
   * @param options.answerPossession - of members whose answer key is new to the log, as for a genesis. The proofs of
   *   the others are on the log.
   * @throws CipherlogError `ERR_REGISTRY_POSSESSION` if one is missing.
   */
  async cosignerSet(
    options: WaitOptions & {
      readonly members: readonly CosignerMember[]
      readonly quorum?: number
      readonly answerPossession?: (claim: {
        readonly cluster: Uint8Array
        readonly member: CosignerMember
        readonly index: number
      }) => Uint8Array | Promise<Uint8Array>
    },
  ): Promise<AppliedEvent> {
    if (hasLimits(options)) return this.#within(options, (operator, rest) => operator.cosignerSet(rest))
    const { members, quorum = majorityOf(members.length) } = options
    const { cluster, view } = this.#log
    const { registry } = await view.refresh()
    const answerPossession = options.answerPossession ?? (({ member }) => missingPossession(member))
    const set: CosignerSet = { members: [...members], quorum }
    const possessions = await Promise.all(
      members.map(async (member, index): Promise<[number, Uint8Array]> => [
        index,
        registry.answerPossession(member.answerKey) ?? (await answerPossession({ cluster, member, index })),
      ]),
    )
    return this.submit({ type: 'cosignerSet', set, possessions }, options)
  }

  /**
   * Replaces operators, sets how many of them must sign, or makes a recovery set. Needs rules 3.
   * @throws CipherlogError `ERR_INVITATION` if a line is no request of this cluster; RefusedError `ERR_REGISTRY_*`.
   */
  async setOperators(change: NewOperatorsOptions, options: CallOptions = {}): Promise<AppliedEvent> {
    checkOptions('setOperators', change, optionsOf.setOperators)
    const operation = async (): Promise<KeyOperation> => {
      const { registry } = await this.#log.view.refresh()
      return { type: 'setOperators', ...newOperators(registry, change) }
    }
    return this.submit(operation, options)
  }

  /**
   * Replaces operators who have lost their keys, by the keys of the recovery set. The first call announces the new ones.
   * The same call makes them operators once the delay of the recovery set has passed, unless the operators have refused.
   * @returns the event, and from which log time on the second call can be made.
   */
  recoverOperators(
    change: NewOperatorsOptions,
    options: CallOptions = {},
  ): Promise<{ readonly event: AppliedEvent; readonly announcedUntil: number | undefined }> {
    return this.#within(options, (operator) => recoverOperators(operator, this.#log, change))
  }

  /** Refuses the operators whom the recovery set has announced. */
  refuseOperators(reason: string, options: CallOptions = {}): Promise<AppliedEvent> {
    return this.submit({ type: 'refuseOperators', reason }, options)
  }

  /**
   * Prepares key events that operators on other machines sign, and sends nothing. Send them with {@link submitSigned}.
   * @param work - gets an operator whose calls return before there is a leaf.
   * @param options.validMs - time until which the log takes the events; default: a week.
   * @returns a text for `signRequest`.
   */
  async draft(
    work: (operator: Operator) => Promise<unknown>,
    options: CallOptions & { readonly validMs?: number; readonly byRecovery?: boolean } = {},
  ): Promise<string> {
    if (hasLimits(options)) return this.#within(options, (operator, rest) => operator.draft(work, rest))
    const { validMs = draftMs, byRecovery = false } = options
    const { registry, batchRecord } = await this.#log.view.refresh()
    const { treeSize, rootHash } = this.#log.view.history.head!
    const notAfter = Math.max(this.#log.clock.now(), batchRecord.logTime) + validMs
    const operator = new Operator(this.#log, { signers: this.#signers })
    const draft = new EventDraft(registry, { seen: { treeSize, rootHash }, notAfter })
    operator.#draft = draft
    await work(operator)
    return draft.request(byRecovery ? roles.recovery : roles.operator)
  }

  /**
   * Sends the events of a request that enough operators have signed.
   * @param requests - copies of one request, each with the signatures of some.
   * @throws as {@link Operator.propose}; `ERR_REGISTRY_NUMBER` if another event was sent since: make the request anew.
   */
  async submitSigned(requests: readonly string[], options: WaitOptions = {}): Promise<AppliedEvent[]> {
    if (hasLimits(options)) return this.#within(options, (operator, rest) => operator.submitSigned(requests, rest))
    const applied: AppliedEvent[] = []
    for (const signed of signedEvents(requests)) applied.push(await this.propose(signed, options))
    return applied
  }

  /**
   * Lets the cluster have many logs, for ever, or changes how they are run. The present log hands its data over to a group
   * and keeps key events only. Clients of versions that do not know groups are refused from then on. Needs rules 3.
   * @throws CipherlogError `ERR_UNIMPLEMENTED` if a replica has not said that it can run groups; RefusedError
   *   `ERR_REGISTRY_*`.
   */
  async enableGroups(options: GroupsOptions & CallOptions = {}): Promise<AppliedEvent> {
    checkOptions('enableGroups', options, optionsOf.enableGroups)
    return this.#within(options, (operator, rest) => enableGroups(operator, this.#log, rest))
  }

  /**
   * Changes settings of the placement driver, which splits, moves and merges groups by itself. They hold whoever leads the
   * cluster. Settings that `limits` leaves out stay as they are.
   * @param limits - such as `{ paused: true }`.
   * @throws CipherlogError `ERR_REGISTRY_UNKNOWN` in a cluster with one log.
   */
  setPlacement(limits: PlacementLimits, options: CallOptions = {}): Promise<AppliedEvent> {
    return this.#within(options, (operator) => setPlacement(operator, this.#log, limits))
  }

  /**
   * Lists a node for groups, in a cluster with many logs. It does not sign for the root log. To take part it also has to
   * be added as a learner. Needs rules 3.
   * @throws RefusedError `ERR_REGISTRY_*`.
   */
  addNode(node: NewNode, options: CallOptions = {}): Promise<AppliedEvent> {
    return this.#within(options, (operator) => addNode(operator, node))
  }

  /**
   * Says in which zone a node is. Groups are spread over zones, because the nodes of one may fail together.
   * @param peerId - 16 bytes. @param zone - at most 64 characters; public.
   * @throws CipherlogError `ERR_REGISTRY_UNKNOWN` if there is no such node; RefusedError `ERR_REGISTRY_*`.
   */
  setZone(peerId: Uint8Array, zone: string, options: CallOptions = {}): Promise<AppliedEvent> {
    return this.#within(options, (operator) => setZone(operator, this.#log, peerId, zone))
  }

  /**
   * Takes all groups from a node, and gives it none any more, for ever.
   * @param peerId - 16 bytes.
   * @throws RefusedError `ERR_REGISTRY_*`.
   */
  retireNode(peerId: Uint8Array, options: CallOptions = {}): Promise<AppliedEvent> {
    return this.#within(options, (operator) => retireNode(operator, peerId))
  }

  /**
   * Sets aside a log entry at which replicas stop. All replicas then reject it and continue. Index, digest and group come
   * from a paused replica, which nothing verifies, so examine the entry first.
   * @throws CipherlogError `ERR_QUARANTINE_LATE` if a published checkpoint covers the entry already.
   * @throws RefusedError `ERR_QUARANTINE_*`.
   */
  async quarantine(entry: PausedEntry, options: CallOptions = {}): Promise<{ readonly leaf: number }> {
    if (hasLimits(options)) return this.#within(options, (operator) => operator.quarantine(entry))
    const { bytes, log } = await prepareQuarantine(this.#log, entry)
    const signed = signQuarantine(bytes, this.#enough())
    const { leaf } = await this.#send({ kind: entryKinds.quarantine, signed, log })
    return { leaf }
  }

  #enough(role: SigningRole = roles.operator): readonly OperatorSigner[] {
    const { quorum, recovery } = this.#log.view.current.registry.operatorSet
    const keys = role === roles.operator ? quorum : recovery?.keys
    const signers = keys === undefined ? [] : signersOf(keys, this.#signers)
    const what = role === roles.operator ? 'operator keys' : 'keys of the recovery set'
    if (keys === undefined) throw keyMissing(`${what}: this cluster has none`)
    if (signers.length < keys.threshold) {
      const message = `${keys.threshold} ${what} of this cluster must sign, and this keyring has ${signers.length} of them. Write down what others have to sign: \`--request FILE\` of this command, or \`Operator.draft\`.`
      throw new CipherlogError('ERR_KEY_MISSING', message)
    }
    return signers
  }

  async #keyset(keyset: Uint8Array): Promise<KeysetEntry> {
    const entry =
      this.#draft?.registry.keyset(keyset) ?? (await this.#log.view.find(({ registry }) => registry.keyset(keyset)))
    if (entry === undefined) {
      throw new CipherlogError('ERR_REGISTRY_UNKNOWN', `There is no keyset ${toHex(keyset)}; create it first.`)
    }
    return entry
  }
}

function hasLimits({ timeoutMs, signal }: CallOptions): boolean {
  return timeoutMs !== undefined || signal !== undefined
}

/** A reader of the keyset's current version. */
function endorserOf(entry: KeysetEntry, readers: readonly LocalReader[]): LocalReader {
  const present = entry.readers
  const endorser = readers.find(({ member }) => present.has(member))
  if (endorser === undefined) throw keyMissing('the signing key of a reader of the current version')
  return endorser
}

/**
 * The readers that a new version must name because the list before it does not: somebody has joined, or was revoked.
 * Who rotates the key stays. Undefined if that list holds.
 */
function stayingMembers(
  entry: KeysetEntry,
  registry: Registry,
  here: readonly LocalReader[],
): readonly KeysetMember[] | undefined {
  const { version, joined } = entry.current
  const isShared = entry.suite === suites.hpkeXwing && version.publicKey !== undefined
  const revoked = new Set(
    registry
      .clients()
      .flatMap((client) =>
        client.revoked === undefined || client.reader === undefined ? [] : [toHex(client.reader.signingKey)],
      ),
  )
  const present = [...entry.readers]
  const staying = present.filter(
    ([place, { signingKey }]) => here.some(({ member }) => member === place) || !revoked.has(toHex(signingKey)),
  )
  const changed = joined !== undefined || isShared || staying.length < present.length
  return changed ? staying.map(([, member]) => member) : undefined
}

function missingPossession({ peerId }: CosignerMember): never {
  throw new CipherlogError(
    'ERR_REGISTRY_POSSESSION',
    `The replica ${toHex(peerId)} is new to the log; add the proof of possession that \`cipherlog-node member\` prints.`,
  )
}
