/**
 * The operator's API. {@link file://./event-sender.ts} signs and sends its events.
 *
 * Operators hold no decryption key. If operators work on different machines, `build` returns the bytes that each signs
 * with `operatorSignature`, and `propose` takes the result of `assembleKeyEvent` (both in `@cipherlog/registry`).
 */
import type { CallOptions, Cipherlog, Identity, KeyAge, Keyring } from '@cipherlog/client'
import {
  EventSender,
  Kv,
  logTimeOf,
  type AppliedEvent,
  type PausedEntry,
  type SubmitOptions,
  type WaitOptions,
} from '@cipherlog/client/internal'
import { refuseUnknownOptions } from '@cipherlog/core'
import {
  keyOperation,
  placementLimits,
  type CosignerMember,
  type Grant,
  type KeyOperation,
  type NamespaceDefinition,
  type PlacementLimits,
} from '@cipherlog/format'
import type { SetKeyRules } from '@cipherlog/format/key-rules'
import { checkArgument, checkOptions } from '@cipherlog/value/arguments'
import { checkAccess } from './access/findings.ts'
import { removeClient, removeReader, type RemoveClientOptions, type RemovedClient } from './access/remove-client.ts'
import type { Warned } from './access/report.ts'
import { setGrants, type ChangedGrants, type SetGrantsOptions } from './access/set-grants.ts'
import { Calls, type OperatorOptions, type Work } from './calls/calls.ts'
import { registerCircuit, type RegisterCircuitOptions, type RegisteredCircuit } from './circuits.ts'
import {
  fieldsOf,
  keyChangeKinds,
  keyRulesFields,
  namespaceFields,
  optionsOf,
  wantedNamespaceFields,
} from './calls/definition-fields.ts'
import type { KeyActivationOptions, KeyRotationOptions, NewKeysetOptions } from './calls/key-options.ts'
import { addClients, type AddClientsOptions, type ListedClient, type RegisteredClient } from './client-list.ts'
import { submitOnce, type FinalOperation } from './final-events.ts'
import type { GenesisOptions } from './genesis.ts'
import { enableGroups, setPlacement, type GroupsOptions } from './groups.ts'
import type { IndexAdmin, IndexReport, IndexWorkOptions, NewIndex } from './indexes.ts'
import { destroyKeyVersion, retireKeyVersion, rotateDueKeys, type ReplacedKey } from './key-life.ts'
import { activateKeyVersion, createKeyset, rotateKey } from './keysets.ts'
import { addRecoveryKit, type AddedKit } from './kit/add-kit.ts'
import { scheduleWarnings } from './kit/only-copies.ts'
import { replaceNameKey, type ReplacedNameKey } from './name-key.ts'
import { createNamespace, extendPermanence, setRetention } from './schema/definitions.ts'
import { ensureNamespace, type EnsuredNamespace, type WantedNamespace } from './schema/namespaces.ts'
import { storedDefinitionOf } from './schema/statistics.ts'
import { addNode, setCosigners, setZone, type NewNode } from './nodes.ts'
import { recoverOperators, setOperators, type NewOperatorsOptions } from './operators.ts'
import { createPoll, type NewPoll } from './polls.ts'
import { addClient, invite, type Invited, type InviteOptions, type RemovedReader } from './readers.ts'
import { signedEvents } from './signing-requests.ts'
import { replaceClient, type ReplaceClientOptions, type ReplacedClient } from './theft/replace-client.ts'
import { createTrusteesKeyset } from './trustees.ts'

export type { AppliedEvent, OperatorOptions, SubmitOptions, WaitOptions }

/**
 * Manages the clients, keys, namespaces and nodes of a cluster by signing key events. Every call accepts `timeoutMs`
 * and `signal`. If a call ends early after it has sent an event, the error is {@link EventOutcomeUnknownError}: the
 * event may have been applied, and `resend()` finds out. The `warnings` of a result say what is left to decide or to do.
 */
export class Operator {
  readonly #log: Cipherlog
  readonly #onWarning: OperatorOptions['onWarning']
  #events: EventSender

  /** @param log - a connected log. It needs no identity. */
  constructor(log: Cipherlog, options: OperatorOptions = {}) {
    const { onWarning } = options
    if (onWarning !== undefined) checkArgument('the option onWarning', onWarning, 'function')
    refuseUnknownOptions('new Operator', options, { signers: true, onWarning: true })
    this.#log = log
    this.#onWarning = onWarning
    this.#events = new EventSender(log, options.signers)
  }

  /** An operator that sends its events through another sender. */
  #using(events: EventSender): Operator {
    const operator = new Operator(this.#log, { signers: [], onWarning: this.#onWarning })
    operator.#events = events
    return operator
  }

  /**
   * For the command line: runs several calls, and warns once of all new secrets. The caller compares keys and grants afterwards.
   * @internal
   */
  static asOneCall<T>(operator: Operator, keyringName: string, work: Work<T>): Promise<T> {
    return operator.#calls.together(keyringName, work)
  }

  /**
   * For the command line: submits an event unless its change is in effect already.
   * @internal
   */
  static submitOnce(operator: Operator, operation: FinalOperation): Promise<AppliedEvent | undefined> {
    return operator.#calls.run([operation.type], {}, (_, events) => submitOnce(events, operation))
  }

  get #calls(): Calls {
    return new Calls(this.#events, this.#onWarning, (events) => this.#using(events))
  }

  /** Refreshes the registry, and returns the bytes of the next key event for the operators to sign. */
  build(operation: KeyOperation, options: CallOptions = {}): Promise<Uint8Array> {
    return this.#calls.run(
      ['build', [operation, keyOperation], [options, fieldsOf.limits]],
      options,
      async (_, events) => {
        await this.#log.view.refresh()
        return events.build(operation)
      },
    )
  }

  /**
   * Proposes a signed event, and waits until a published checkpoint covers it and all groups have synced it.
   * @param options.published - if false, waits only until the event is applied.
   * @throws RefusedError `ERR_REGISTRY_*`; if the proven registry shows the fault, before anything is sent.
   */
  propose(signed: Uint8Array, options: WaitOptions = {}): Promise<AppliedEvent> {
    return this.#calls.run(['propose', [options, fieldsOf.wait]], options, (_, events) =>
      events.propose(signed, options),
    )
  }

  /**
   * Builds, signs and proposes an event, and waits as {@link Operator.propose} does. The required number of operator
   * keys sign it. If another operator was faster, the event is built again.
   * @param operation - the operation, or a function that returns it and is called again on each attempt.
   * @throws CipherlogError `ERR_KEY_MISSING` with too few operator keys; as {@link Operator.propose}.
   */
  submit(operation: KeyOperation | (() => Promise<KeyOperation>), options: SubmitOptions = {}): Promise<AppliedEvent> {
    const isOfCaller = this.#events.report === undefined
    return this.#calls.run(['submit', [options, fieldsOf.submit]], options, (_, events) =>
      events.submit(async () => {
        const made = typeof operation === 'function' ? await operation() : operation
        if (isOfCaller) refuseUnknownOptions('submit', made, keyOperation)
        return made
      }, options),
    )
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
      /** As for {@link Operator.invite}. */
      readonly replaces?: Uint8Array | undefined
    },
  ): Promise<Identity & { readonly event: AppliedEvent } & Warned> {
    checkOptions('addClient', options, optionsOf.addClient)
    return this.#calls.warned(['addClient', [options.grants, fieldsOf.grants]], options, (operator, events) =>
      addClient(operator, events, options),
    )
  }

  /**
   * Adds many clients that write or vote, without waiting for a checkpoint after each. They get no keys of keysets, and
   * a later name key does not reach them through the log. If the call fails halfway, repeat it with the same list.
   * @returns one result for each client, in the order of the list.
   * @throws CipherlogError `ERR_CLIENT_LIST` if an entry is invalid or repeated, or contradicts the registry.
   */
  async addClients(
    clients: readonly ListedClient[],
    options: AddClientsOptions & CallOptions,
  ): Promise<(RegisteredClient & Warned)[]> {
    checkOptions('addClients', options, optionsOf.addClients)
    return this.#calls.listed(
      ['addClients', [options.grants, fieldsOf.grants], [clients, fieldsOf.listedClient]],
      options,
      (_, events) => addClients(events, clients, options),
    )
  }

  /**
   * Adds a client that has created its own keys, and returns the invitation with which it joins (`cipherlog join`). The
   * client gets the keys of all keysets that its grants allow it to read, for existing data and across later rotations.
   * Repeating the call with the same request gives
   * the client whatever it lacks.
   * @param request - the line from the client.
   * @throws CipherlogError `ERR_INVITATION` if the request is incomplete, for another cluster, or names keys of others.
   * @throws RangeError if a key would open a namespace that the client may not read, unless `force` accepts that.
   */
  async invite(request: string, options: InviteOptions & CallOptions): Promise<Invited & Warned> {
    checkOptions('invite', options, optionsOf.invite)
    return this.#calls.warned(['invite', [options.grants, fieldsOf.grants]], options, (operator, events) =>
      invite(operator, events, request, options),
    )
  }

  /**
   * Stops a client from reading what is written from now on, by rotating the key of each keyset that it can open. The
   * client loses the grant `read`, keeps its other grants, and can still decrypt what was written before.
   * @param options.graceMs - as for `rotateKey`; default 0, so that it reads nothing new.
   * @throws RefusedError `ERR_REGISTRY_UNKNOWN` if there is no such client; as {@link Operator.removeClient}.
   */
  async removeReader(
    client: Uint8Array,
    options: CallOptions & { readonly graceMs?: number } = {},
  ): Promise<RemovedReader & Warned> {
    checkOptions('removeReader', options, optionsOf.removeReader)
    checkArgument('the id of the client', client, 'Uint8Array')
    return this.#calls.warned(['removeReader'], options, (operator, events) =>
      removeReader(operator, events, client, options.graceMs),
    )
  }

  /**
   * Makes a keyring a recovery kit: a spare reader of every keyset, with a copy of this operator's keys. Every later
   * keyset and key version includes the kit until its client is revoked. The secrets of such versions are on the log, so
   * they cannot be destroyed. Repeating the call with the same kit gives it whatever it lacks. Requires rules 3.
   * @param kit - an empty keyring, or an earlier kit. It is saved before anything is sent.
   * @param options.force - accepts that the kit holds the votes of several operators.
   * @returns the kit's client, and in `gaps` what the kit does not bring back.
   */
  async addRecoveryKit(
    kit: Keyring,
    options: CallOptions & { readonly force?: boolean | undefined } = {},
  ): Promise<AddedKit & Warned> {
    checkArgument('the kit', kit, 'object')
    checkArgument('the option force', options.force ?? false, 'boolean')
    return this.#calls.warned(['addRecoveryKit', [options, fieldsOf.addRecoveryKit]], options, (operator, events) =>
      addRecoveryKit(operator, events, kit, options.force),
    )
  }

  /**
   * Replaces all grants of a client. If it may then read no namespace of a keyset any more, that key is rotated without it.
   * The client gets keys only with `read`. If the call ends early, repeat it.
   * @throws RangeError, CipherlogError `ERR_KEY_MISSING` if `read` cannot give a key. Nothing is changed then.
   * @throws CipherlogError `ERR_KEYS_NOT_TAKEN` after the change, as {@link Operator.removeClient} does.
   */
  async setGrants(
    client: Uint8Array,
    grants: readonly Grant[],
    options: SetGrantsOptions = {},
  ): Promise<ChangedGrants & Warned> {
    checkArgument('the id of the client', client, 'Uint8Array')
    const { add, read, force, takeKeys } = options
    checkOptions('setGrants', { add, read, force, takeKeys }, keyChangeKinds)
    return this.#calls.warned(
      ['setGrants', [grants, fieldsOf.grants], [options, fieldsOf.setGrants]],
      options,
      (operator, events) => setGrants(operator, events, client, [...grants], options),
    )
  }

  /**
   * Revokes a client permanently, and rotates every key that it has, so that it neither writes nor decrypts anything new. If the
   * call ends early, repeat it.
   * @param reason - public and permanent.
   * @param options.onGroup - called for each group as soon as the revocation has taken effect there. A group that is not in time
   *   is in `event.openGroups`, and accepts the client's commands for at most another minute, or the cluster's `registryAgeMsMax`.
   * @throws RefusedError `ERR_REGISTRY_UNKNOWN` if there is no such client.
   * @throws CipherlogError `ERR_KEYS_NOT_TAKEN` after the revocation, if another reader must rotate the keysets in `details.lacking`.
   */
  async removeClient(
    client: Uint8Array,
    reason: string,
    options: RemoveClientOptions = {},
  ): Promise<RemovedClient & Warned> {
    checkArgument('the id of the client', client, 'Uint8Array')
    checkArgument('the reason', reason, 'string')
    checkOptions('removeClient', options, optionsOf.removeClient)
    return this.#calls.warned(['removeClient'], options, (operator, events) =>
      removeClient(operator, events, client, reason, options),
    )
  }

  /**
   * Gives another client a successor, which shares its idempotency keys. Both work until a second call with `finish` removes the
   * older one. With `stolen`, one call removes the client first, replaces the name key, and then adds the successor. A removal
   * rebuilds the indexes that the client could read. If a call ends early, repeat it. A draft ends at the first step that needs a
   * request.
   * @throws PolicyError `ERR_POLICY_RULES` before rules 8, unless the keys are stolen.
   * @throws CipherlogError `ERR_REPLACEMENT_UNFINISHED` after the revocation, if this keyring cannot take one of the other steps.
   */
  async replaceClient(client: Uint8Array, options: ReplaceClientOptions): Promise<ReplacedClient & Warned> {
    checkArgument('the id of the client', client, 'Uint8Array')
    checkOptions('replaceClient', options, optionsOf.replaceClient)
    return this.#calls.warned(['replaceClient'], options, (operator, events) =>
      replaceClient(operator, events, client, options),
    )
  }

  /**
   * Compares the keys with the grants, as `cipherlog doctor` does. It names readers without a right, rights without a key, kits of
   * former operators and exposed indexes. It needs no operator key, and changes nothing.
   */
  async checkAccess(options: CallOptions = {}): Promise<Warned> {
    checkOptions('checkAccess', options, optionsOf.checkAccess)
    return this.#calls.run(['checkAccess'], options, async (_, events) => {
      await this.#log.view.refresh()
      return { warnings: checkAccess(events.registry, logTimeOf(this.#log)) }
    })
  }

  /**
   * Creates a keyset and activates its first key version. Recovery kits become readers too. The log holds the secret, sealed to each
   * reader, so every copy of a reader's keyring opens it.
   * @param options.readers - the keyrings of its readers. Each receives its secrets and is saved before anything is
   *   sent.
   * @param options.members - further readers, whose keyrings are elsewhere. They get the key as a share, unless their
   *   client is revoked before the key is active.
   * @param options.readyMin - number of readers that must have checked a version before use; default 1.
   * @param options.recoverable - as for {@link Operator.rotateKey}.
   * @returns the keyset's id, 16 bytes, and the event that activated it.
   */
  async createKeyset(
    options: NewKeysetOptions,
  ): Promise<{ readonly keyset: Uint8Array; readonly event: AppliedEvent } & Warned> {
    checkOptions('createKeyset', options, optionsOf.createKeyset)
    return this.#calls.warned(['createKeyset'], options, (operator, events) => createKeyset(operator, events, options))
  }

  /**
   * Replaces the active version of a keyset: adds, endorses and activates the next one.
   *
   * In an hpke-xwing keyset whose readers were all named when it was created, only `readers` can read the new version. A
   * reader that is left out cannot read anything that is written from now on. All other readers of a keyset stay, except
   * for revoked clients and those whose grants have expired. Recovery kits that read the keyset always stay. The log holds the new secret, sealed to each reader, so a
   * rotation shuts out no copy of a reader's keyring.
   * @param options.members - the new list of readers, which replaces the current one. Their keyrings can be elsewhere.
   *   A function makes that list from the readers who would stay. It is called again if another operator was faster, so it
   *   cannot undo that operator's change. Revoked clients are left out of the list. Requires rules 3.
   * @param options.graceMs - log time during which commands sealed under the old version are still applied. Default: a minute,
   *   or 0 if the new version leaves a reader out.
   * @throws CipherlogError `ERR_KEY_MISSING` if none of `readers` reads the current version and so can endorse the
   *   next.
   */
  async rotateKey(
    options: KeyRotationOptions,
  ): Promise<{ readonly keyEpoch: number; readonly graceMs: number; readonly event: AppliedEvent } & Warned> {
    checkOptions('rotateKey', options, optionsOf.rotateKey)
    return this.#calls.warned(['rotateKey'], options, (operator, events) => rotateKey(operator, events, options))
  }

  /**
   * Activates a pending version. Those of `readers` that hold it sign that they are ready.
   * @throws RefusedError `ERR_REGISTRY_KEY_STATE` if another of its readers is a revoked client.
   */
  activateKeyVersion(options: KeyActivationOptions): Promise<AppliedEvent & Warned> {
    return this.#calls.warned(
      ['activateKeyVersion', [options, fieldsOf.activateKeyVersion]],
      options,
      (operator, events) => activateKeyVersion(operator, events, options),
    )
  }

  /** Ends a version at once, without grace: commands sealed under it are rejected from this event's leaf on. */
  compromiseKeyVersion(
    keyset: Uint8Array,
    keyEpoch: number,
    reason: string,
    options: CallOptions = {},
  ): Promise<AppliedEvent & Warned> {
    return this.#calls.event(
      'compromiseKeyVersion',
      { type: 'compromiseKeyVersion', keyset, keyEpoch, reason },
      options,
    )
  }

  /**
   * Sets when the versions of a keyset are due for rotation. Nothing rotates them automatically, so call
   * {@link rotateDueKeys} regularly. Requires rules 3.
   * @param rules - the `rotateAfter…` fields make a version due at an age (1 second to a year), or after a number of
   *   entries or bytes. The `endAfter…` fields say how much later commands under an unrotated version are rejected. An
   *   empty object removes the rules.
   */
  async setKeyRules(
    keyset: Uint8Array,
    rules: Omit<SetKeyRules, 'keyset'>,
    options: CallOptions = {},
  ): Promise<AppliedEvent & Warned> {
    checkOptions('setKeyRules', rules, keyRulesFields)
    return this.#calls.warned(['setKeyRules', [options, fieldsOf.submit]], options, async (_, events) => {
      const event = await events.submit({ type: 'setKeyRules', keyset, ...rules }, options as SubmitOptions)
      if (Object.values(rules).some((each) => typeof each === 'number'))
        events.warn(...scheduleWarnings(events.registry, keyset))
      return event
    })
  }

  /**
   * Rotates every key that is due by the rules of its keyset, by a nearly full slice, or by a reader's expired grant. It is safe to call at any frequency.
   * @param options.readers - keyrings of readers, as for {@link rotateKey}.
   * @returns the rotated keys, and in `left` those that are due but have none of these readers, or have a cell with at
   *   most one slice left. The call warns of the latter.
   */
  rotateDueKeys(
    options: CallOptions & { readonly readers: readonly Keyring[]; readonly graceMs?: number | undefined },
  ): Promise<{ readonly rotated: readonly ReplacedKey[]; readonly left: readonly KeyAge[] } & Warned> {
    return this.#calls.warned(['rotateDueKeys', [options, fieldsOf.rotateDueKeys]], options, (operator, events) =>
      rotateDueKeys(operator, events, options),
    )
  }

  /**
   * Retires an old key version, so that readers no longer use it, or reverses that. Requires rules 3.
   * @param to - `retired`: readers open nothing with the version, but keep its secret. `decryptOnly` reverses that.
   * @param options.force - retires the version even if that makes values or sums unreadable.
   * @throws CipherlogError `ERR_KEY_NEEDED`; `ERR_KEYS_NOT_GIVEN` after a reversal, if readers were invited without the version.
   */
  async retireKeyVersion(
    keyset: Uint8Array,
    keyEpoch: number,
    to: 'retired' | 'decryptOnly' = 'retired',
    options: CallOptions & { readonly force?: boolean | undefined } = {},
  ): Promise<AppliedEvent & Warned> {
    checkArgument('the option force', options.force ?? false, 'boolean')
    return this.#calls.warned(['retireKeyVersion', [options, fieldsOf.forcible]], options, (_, events) =>
      retireKeyVersion(events, keyset, keyEpoch, to, options),
    )
  }

  /**
   * Destroys a retired key version permanently: records that on the log, and removes its secret from these keyrings.
   * Every reader of the keyset must do this with its own keyring. Copies of keyrings keep the secret.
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
    return this.#calls.run(['destroyKeyVersion', [options, fieldsOf.destroyKeyVersion]], options, (_, events) =>
      destroyKeyVersion(events, options),
    )
  }

  /**
   * Replaces the name key, so that former readers and writers cannot recognise names that are written from now on, or
   * later changes to older names. All readers on the log get the new key with the event. Requires rules 3.
   * @throws RefusedError `ERR_REGISTRY_*`; CipherlogError `ERR_KEY_MISSING` without the present name key.
   */
  replaceNameKey(options: CallOptions = {}): Promise<ReplacedNameKey & Warned> {
    return this.#calls.warned(['replaceNameKey', [options, fieldsOf.limits]], options, (operator) =>
      replaceNameKey(operator, this.#log),
    )
  }

  /**
   * Registers an application's circuit permanently, and gives its file to the nodes, from which writers fetch it. Repeating
   * the call with the same file only gives it to the nodes that lack it. It needs `@cipherlog/prover`, which compiles the
   * source again and compares it with the constraints. Requires rules 4.
   * @param file - the file that `cipherlog circuits build` has written.
   * @throws CipherlogError `ERR_CIRCUIT_FILE`, `ERR_CIRCUIT_SOURCE`, `ERR_CEREMONY_FILE`, `ERR_PROVER_MISSING`; RefusedError `ERR_REGISTRY_*`.
   */
  async registerCircuit(
    file: Uint8Array,
    options: RegisterCircuitOptions & CallOptions = {},
  ): Promise<RegisteredCircuit & Warned> {
    checkArgument('the circuit file', file, 'Uint8Array')
    checkOptions('registerCircuit', options, optionsOf.registerCircuit)
    if (options.ceremony !== undefined) {
      checkOptions('registerCircuit', options.ceremony, optionsOf.ceremony)
      checkArgument('the file of the ceremony', options.ceremony.file, 'Uint8Array')
    }
    return this.#calls.warned(['registerCircuit'], options, (_, events) => registerCircuit(events, file, options))
  }

  /**
   * Creates a namespace, which cannot be removed again. By default anyone can read its ciphertext (`readPolicy`). A `kv`
   * namespace can name a registered `circuit`, whose rule each put must then follow, and a `parameter` for that rule.
   * A deletion lets a name begin anew under its rule, which `noDelete: true` prevents (rules 5).
   * A `log` with `permanentMs` is permanent (rules 8). It needs a keyset of its own, and its `readPolicy` defaults to `granted`.
   * A counter without a `circuit` gets `range-32`, which needs no prover package and no ceremony.
   * @param options.force - accepts that readers of other namespaces with the same keyset can open this one without a grant.
   */
  async createNamespace(
    definition: Omit<NamespaceDefinition, 'readPolicy'> & { readonly readPolicy?: number },
    options: CallOptions & { readonly force?: boolean | undefined } = {},
  ): Promise<AppliedEvent & Warned> {
    checkOptions('createNamespace', definition, namespaceFields)
    const { vector, application, retention, poll } = definition
    return this.#calls.warned(
      ['createNamespace', [{ vector, application, retention, poll }, fieldsOf.namespace], [options, fieldsOf.forcible]],
      options,
      (_, events) => createNamespace(events, definition, options),
    )
  }

  /**
   * Creates a namespace unless it exists with the same definition, so that a deployment can apply its schema again.
   * Without a `keyset`, a new namespace gets one of its own, whose readers are the log's keyring and the clients with a
   * `read` grant for it, and an existing namespace may have any. Other fields have the defaults of
   * {@link Operator.createNamespace}. If two programs race, both succeed, and the slower one leaves an unused keyset.
   * @throws RefusedError `ERR_REGISTRY_ID_USED` with `details.fields` if the namespace has another definition.
   */
  async ensureNamespace(
    definition: WantedNamespace,
    options: CallOptions & { readonly force?: boolean | undefined } = {},
  ): Promise<EnsuredNamespace & Warned> {
    checkOptions('ensureNamespace', definition, { ...wantedNamespaceFields, statistics: ['object'] })
    checkArgument('the name of the namespace', definition.name, 'string')
    checkOptions('ensureNamespace', options, optionsOf.ensureNamespace)
    const stored = storedDefinitionOf(definition)
    return this.#calls.warned(['ensureNamespace', [stored, fieldsOf.namespace]], options, (operator, events) =>
      ensureNamespace(operator, events, stored, options.force),
    )
  }

  /**
   * Puts a key that trustees have made on the log, for polls. If the call ends early, repeat it.
   * @param text - the complete result of `contributeToTrusteesKey`.
   * @throws CipherlogError `ERR_TRUSTEES` if the text is damaged or a trustee has not signed it.
   */
  createTrusteesKeyset(
    text: string,
    options: CallOptions = {},
  ): Promise<{ readonly keyset: Uint8Array; readonly event: AppliedEvent } & Warned> {
    return this.#calls.warned(['createTrusteesKeyset', [options, fieldsOf.limits]], options, (operator) =>
      createTrusteesKeyset(operator, this.#log, text),
    )
  }

  /**
   * Creates a poll. Its voters are the clients with the grant `vote`, and its trustees need the grant `open`.
   * @throws RangeError if no ballot could be cast; RefusedError `ERR_REGISTRY_*`.
   */
  async createPoll(poll: NewPoll, options: CallOptions = {}): Promise<AppliedEvent & Warned> {
    checkOptions('createPoll', poll, optionsOf.createPoll)
    return this.#calls.warned(['createPoll', [poll, fieldsOf.poll], [options, fieldsOf.limits]], options, (operator) =>
      createPoll(operator, this.#log, poll),
    )
  }

  /**
   * Sets the retention of a namespace from now on. Records that have expired never come back.
   * @param keepMs - how long replaced or deleted values, and the records of a log, are kept. 0 keeps only the newest
   *   value of each name. Undefined keeps everything.
   */
  setRetention(
    namespace: string,
    keepMs: number | undefined,
    options: CallOptions = {},
  ): Promise<AppliedEvent & Warned> {
    return this.#calls.warned(['setRetention', [options, fieldsOf.submit]], options, (_, events) =>
      setRetention(events, namespace, keepMs, options),
    )
  }

  /**
   * Lengthens the term of a permanent log, for all of its events. Nobody can shorten it again. A retention must be lengthened first.
   * @param permanentMs - the new term, at most 100 years.
   */
  extendPermanence(namespace: string, permanentMs: number, options: CallOptions = {}): Promise<AppliedEvent & Warned> {
    return this.#calls.warned(['extendPermanence', [options, fieldsOf.submit]], options, (_, events) =>
      extendPermanence(events, namespace, permanentMs, options),
    )
  }

  /**
   * Adds an index to a `kv` namespace, and gives the existing records their entries while others write. If the call ends
   * early, repeat it: it continues. It also succeeds if the index exists with the same fields and options.
   * The log's client must be able to read and write the namespace. Requires rules 5.
   * In a draft, the call ends at the first event that it needs.
   * @returns once the index is ready. `missing` counts the entries that this call has written, and is no fault.
   * @throws CipherlogError `ERR_NOT_UNIQUE` with `details.duplicates` if existing records break a unique index;
   *   `ERR_INDEX_EXISTS`, `ERR_INDEX_WRITERS`.
   */
  async createIndex(
    namespace: string,
    name: string,
    options: NewIndex & IndexWorkOptions & CallOptions,
  ): Promise<IndexReport> {
    checkArgument('the name of the index', name, 'string')
    checkOptions('createIndex', options, optionsOf.createIndex)
    return this.#withIndexes(namespace, options, (admin) => admin.create(name, options))
  }

  /**
   * Builds an index again under a new key, which former readers do not have. Lookups work meanwhile. Throws as
   * {@link Operator.createIndex}.
   */
  async rebuildIndex(
    namespace: string,
    name: string,
    options: IndexWorkOptions & CallOptions = {},
  ): Promise<IndexReport> {
    checkOptions('rebuildIndex', options, optionsOf.rebuildIndex)
    return this.#withIndexes(namespace, options, (admin) => admin.rebuild(name))
  }

  /** Removes an index, and deletes its entries. @throws CipherlogError `ERR_INDEX_UNKNOWN` */
  async dropIndex(namespace: string, name: string, options: IndexWorkOptions & CallOptions = {}): Promise<IndexReport> {
    checkOptions('dropIndex', options, optionsOf.dropIndex)
    return this.#withIndexes(namespace, options, (admin) => admin.drop(name))
  }

  /**
   * Compares the indexes of a namespace with its records. It needs no operator key.
   * @param options.repair - writes the missing entries and deletes the stale ones. Each index without duplicates is then ready.
   */
  async checkIndexes(
    namespace: string,
    options: IndexWorkOptions & CallOptions & { readonly repair?: boolean | undefined } = {},
  ): Promise<IndexReport> {
    checkOptions('checkIndexes', options, optionsOf.checkIndexes)
    return this.#withIndexes(namespace, options, (admin) => admin.check(options.repair === true))
  }

  async #withIndexes(
    namespace: string,
    options: IndexWorkOptions & CallOptions,
    work: (admin: IndexAdmin) => Promise<IndexReport>,
  ): Promise<IndexReport> {
    const { IndexAdmin } = await import('./indexes.ts')
    // All partitions have the same indexes, and a schema may demand that a handle names one.
    const indexes = await Kv.indexesOf(this.#log.kv(namespace, { partition: 'any' }))
    return this.#events.within(options, (events) => work(new IndexAdmin(events, indexes, namespace, options)))
  }

  /**
   * Replaces the cosigner set. If its quorum needs a replica that does not run yet, the event is published only when
   * that replica signs. Then do not wait (`published: false`), and start the replica.
   * @param options.answerPossession - returns the proof of possession for each member whose answer key is new to the
   *   log, as for a genesis. The proofs of the other members are on the log.
   * @throws CipherlogError `ERR_REGISTRY_POSSESSION` if one is missing.
   */
  cosignerSet(
    options: WaitOptions & {
      readonly members: readonly CosignerMember[]
      readonly quorum?: number
      readonly answerPossession?: GenesisOptions['answerPossession']
    },
  ): Promise<AppliedEvent> {
    return this.#calls.run(['cosignerSet', [options, fieldsOf.cosignerSet]], options, (_, events) =>
      setCosigners(events, options),
    )
  }

  /**
   * Replaces operators, sets how many of them must sign, or makes a recovery set. Requires rules 3.
   * It then revokes each recovery kit that holds a removed key, and rotates the keys that the kit reads.
   * @param options.keepKit - leaves those kits, for an operator who only replaces their own key.
   * @throws CipherlogError `ERR_INVITATION` if a line is no request of this cluster; RefusedError `ERR_REGISTRY_*`.
   * @throws CipherlogError `ERR_KEYS_NOT_TAKEN` or `ERR_NO_KIT_LEFT` after the change, with the result in `details`.
   */
  async setOperators(
    change: NewOperatorsOptions,
    options: CallOptions & { readonly keepKit?: boolean | undefined } = {},
  ): Promise<AppliedEvent & { readonly revokedKits: readonly Uint8Array[] } & Warned> {
    checkOptions('setOperators', change, optionsOf.setOperators)
    checkArgument('the option keepKit', options.keepKit ?? false, 'boolean')
    return this.#calls.warned(
      ['setOperators', [change, fieldsOf.operators], [options, fieldsOf.setOperators]],
      options,
      (operator, events) => setOperators(operator, events, change, options),
    )
  }

  /**
   * Replaces operators who have lost their keys, using the keys of the recovery set. The first call announces the new
   * operators. Repeating the call after the recovery set's delay installs them, unless the current operators have
   * refused.
   * @returns the event, and the log time from which the second call can be made.
   */
  recoverOperators(
    change: NewOperatorsOptions,
    options: CallOptions = {},
  ): Promise<{ readonly event: AppliedEvent; readonly announcedUntil: number | undefined } & Warned> {
    return this.#calls.warned(
      ['recoverOperators', [change, fieldsOf.operators], [options, fieldsOf.limits]],
      options,
      (operator) => recoverOperators(operator, this.#log, change),
    )
  }

  /** Refuses the operators whom the recovery set has announced. */
  refuseOperators(reason: string, options: CallOptions = {}): Promise<AppliedEvent & Warned> {
    return this.#calls.event('refuseOperators', { type: 'refuseOperators', reason }, options)
  }

  /**
   * Prepares key events that operators on other machines sign, and sends nothing. Send them with {@link submitSigned}.
   * @param work - receives an operator whose calls return without sending, so their results have no leaf.
   * @param options.validMs - how long the log will accept the events; default: a week.
   * @returns a text for `signRequest`.
   */
  draft(
    work: (operator: Operator) => Promise<unknown>,
    options: CallOptions & { readonly validMs?: number; readonly byRecovery?: boolean } = {},
  ): Promise<string> {
    return this.#calls.run(['draft', [options, fieldsOf.draft]], options, (_, events) =>
      events.draft((drafted) => work(this.#using(drafted)), options),
    )
  }

  /**
   * Sends the events of a request that enough operators have signed.
   * @param requests - copies of one request, each signed by some of the operators.
   * @throws as {@link Operator.propose}; `ERR_REGISTRY_NUMBER` if another event was sent since: create a new request.
   */
  submitSigned(requests: readonly string[], options: WaitOptions = {}): Promise<(AppliedEvent & Warned)[]> {
    return this.#calls.listed(['submitSigned', [options, fieldsOf.wait]], options, (_, events) =>
      events.proposeAll(signedEvents(requests), options),
    )
  }

  /**
   * Enables many logs in the cluster, which cannot be undone, or changes their settings. The existing log hands its
   * data over to a group and keeps only key events. Requires rules 3.
   * @throws RefusedError `ERR_REGISTRY_*`.
   */
  async enableGroups(options: GroupsOptions & CallOptions = {}): Promise<AppliedEvent> {
    checkOptions('enableGroups', options, optionsOf.enableGroups)
    return this.#calls.run(['enableGroups'], options, (operator) => enableGroups(operator, this.#log, options))
  }

  /**
   * Changes settings of the placement driver, which splits, moves and merges groups automatically. They apply whichever
   * node leads the cluster. Settings that `limits` omits are kept.
   * @param limits - such as `{ paused: true }`.
   * @throws CipherlogError `ERR_REGISTRY_UNKNOWN` in a cluster with one log.
   */
  setPlacement(limits: PlacementLimits, options: CallOptions = {}): Promise<AppliedEvent> {
    return this.#calls.run(
      ['setPlacement', [limits, placementLimits], [options, fieldsOf.limits]],
      options,
      (operator) => setPlacement(operator, this.#log, limits),
    )
  }

  /**
   * Lists a node for groups, in a cluster with many logs. It does not sign for the root log. To take part it also has to
   * be added as a learner. Requires rules 3.
   * @throws RefusedError `ERR_REGISTRY_*`.
   */
  addNode(node: NewNode, options: CallOptions = {}): Promise<AppliedEvent> {
    return this.#calls.run(['addNode', [node, fieldsOf.node], [options, fieldsOf.limits]], options, (operator) =>
      addNode(operator, node),
    )
  }

  /**
   * Sets the zone of a node. Groups are spread over zones, because the nodes in one zone may fail together.
   * @param peerId - 16 bytes.
   * @param zone - at most 64 characters; public.
   * @throws CipherlogError `ERR_REGISTRY_UNKNOWN` if there is no such node; RefusedError `ERR_REGISTRY_*`.
   */
  setZone(peerId: Uint8Array, zone: string, options: CallOptions = {}): Promise<AppliedEvent> {
    return this.#calls.run(['setZone', [options, fieldsOf.limits]], options, (operator) =>
      setZone(operator, this.#log, peerId, zone),
    )
  }

  /**
   * Retires a node permanently: it leaves all its groups and joins no new ones.
   * @param peerId - 16 bytes.
   * @throws RefusedError `ERR_REGISTRY_*`.
   */
  retireNode(peerId: Uint8Array, options: CallOptions = {}): Promise<AppliedEvent> {
    return this.#calls.run(['retireNode', [options, fieldsOf.limits]], options, (operator) =>
      operator.submit({ type: 'nodes', retired: [peerId] }),
    )
  }

  /**
   * Quarantines a log entry at which replicas stop. All replicas then reject it and continue. Index, digest and group
   * are the unverified claim of a paused replica, so examine the entry first.
   * @throws CipherlogError `ERR_QUARANTINE_LATE` if a published checkpoint covers the entry already.
   * @throws RefusedError `ERR_QUARANTINE_*`.
   */
  quarantine(entry: PausedEntry, options: CallOptions = {}): Promise<{ readonly leaf: number }> {
    return this.#calls.run(
      ['quarantine', [entry, fieldsOf.pausedEntry], [options, fieldsOf.limits]],
      options,
      (_, events) => events.quarantine(entry),
    )
  }
}
