/**
 * Takes a command from the application's call to its verdict.
 *
 * An ordinary write goes synchronously to the queue of its log's bundler, and waits nowhere else. One that lacks its
 * context or its content key waits in a backlog first, and so do all writes after it.
 *
 * Sealing a command again creates a new command. So it is done only after a final rejection of the old one, because its
 * key version no longer accepts writes or its envelope is not on the log. The command is then sealed once more under
 * the current registry, or a few more times if erasures remove its envelopes. Every other rejection goes to the caller.
 */
import { CipherlogError, emptyBytes, encode, type Random, type TimedClock } from '@cipherlog/core'
import { commandArguments, verdicts, type CommandArguments, type TrustPolicy } from '@cipherlog/format'
import { nameKeyVersionOf } from '@cipherlog/format/name-key'
import { checkOperation, claimOperation, hasRule, routingKeyOf } from '@cipherlog/registry'
import { ContentSecrets } from '../keys/content-secrets.ts'
import type { ContentKey, Envelopes } from '../keys/envelopes.ts'
import { requireIdentity, type Identity } from '../keys/identity.ts'
import type { Keyring } from '../keys/keyring.ts'
import { Names } from '../keys/names.ts'
import { startHead, withBodies } from '../keys/seal-command.ts'
import { encodeContent, type Value } from '../model/content.ts'
import { withDeadline, type Deadline, type CallOptions } from '../model/deadline.ts'
import { NamedQueue } from '../model/named-queue.ts'
import type { Replicas } from '../transport/replicas.ts'
import type { OpenLog } from '../verify/logs.ts'
import type { ActiveVersion } from '../verify/namespaces.ts'
import { fetchReceipt } from '../verify/receipt.ts'
import type { RegistryView } from '../verify/registry-view.ts'
import { Backlog } from './backlog.ts'
import { BundleOutcomeUnknownError, type CommandOutcome, type EnqueueOptions } from './bundler.ts'
import { doneOf, settled, type Done, type DoneContext } from './done.ts'
import { IdempotentWrites } from './idempotent-writes.ts'
import { NameKeyBarrier } from './name-key-barrier.ts'
import type { RouteOptions, Router } from './router.ts'
import type { Command } from './seal-bundle.ts'
import {
  openCommand,
  SealContexts,
  sealedCommand,
  withSubject,
  type ProvePut,
  type WriteTarget,
  type SealContext,
  type Write,
} from './seal-context.ts'
import type { SentCommands } from './sent-commands.ts'
import type { SealedCommand } from './session.ts'

interface Prepared {
  readonly command: Command
  /** Undefined if the command needs no envelope. */
  readonly contentKey?: ContentKey
}

/** A write until its caller has the result. */
interface PendingWrite {
  readonly target: WriteTarget
  /** Builds the command, once for each attempt. */
  readonly prepare: (context: SealContext) => Promise<Prepared>
  readonly resolve: (done: Done) => void
  readonly reject: (error: unknown) => void
  /** Counts from 1. */
  attempt: number
}

/** The answer to an atomic bundle, and what its commands were sealed under. */
interface AtomicAnswer {
  readonly active: ActiveVersion
  readonly contentKeys: readonly ContentKey[]
  readonly outcomes: CommandOutcome[]
}

/** A command of a transaction, and what it was sealed under. */
export interface SealedWrite extends Prepared {
  readonly target: Write['target']
  readonly context: SealContext
}

/** The commands of a transaction for one log. */
export interface SealedPart {
  readonly log: OpenLog
  readonly writes: readonly SealedWrite[]
  readonly commands: readonly Command[]
  /**
   * Sends the commands to this log only, after their envelopes. Resolves to one outcome each, whatever the verdict.
   * @throws CipherlogError `ERR_GROUP_ENDED` if the log has ended without them; otherwise as {@link Bundler.enqueue}.
   */
  send(options: Pick<EnqueueOptions, 'deadline' | 'transaction'>): Promise<CommandOutcome[]>
  /** Whether a command was rejected for its envelope or for a key event, so that sealing it again can succeed. */
  needsResealing(command: number, outcome: CommandOutcome): Promise<boolean>
}

export interface WriterOptions {
  readonly identity: Identity | undefined
  readonly view: RegistryView
  readonly replicas: Replicas
  readonly envelopes: Envelopes
  /** Called with the key version of each command that is sent. */
  readonly onWrite: (active: ActiveVersion) => void
  readonly router: Router | undefined
  readonly trustPolicy: TrustPolicy
  readonly random: Random
  /** Its name keys blind names and idempotency keys. */
  readonly keyring: Keyring
  readonly sent: SentCommands
  readonly proposeMsMax: number
  readonly provePut: ProvePut
}

/** The idempotency key of a command that seals its own content. */
export interface Keyed {
  readonly idempotencyKey: string | undefined
  /**
   * Returns equal bytes for equal commands, to distinguish a repetition from a different command under the same key.
   */
  readonly content: () => Uint8Array
  /** The command's other arguments. */
  readonly others?: CommandArguments | undefined
}

/**
 * The maximum number of attempts of a write under a subject. One `eraseSubject` sends several commands, and each can
 * remove a new envelope.
 */
const subjectAttemptsMax = 8

const attemptsMaxOf = ({ subject }: WriteTarget): number => (subject === undefined ? 2 : subjectAttemptsMax)

export class Writer {
  readonly #options: WriterOptions
  readonly names: Names
  readonly done: DoneContext
  readonly contexts: SealContexts
  readonly idempotent = new IdempotentWrites(this)
  readonly nameKeyBarrier: NameKeyBarrier
  /** Queues updates of the same name, which must not overlap. */
  readonly queue = new NamedQueue()
  /** Contents that wait for their context or content key, and the later ones, which must not overtake them. */
  readonly #unprepared = new Backlog()
  #contentSecrets: ContentSecrets | undefined

  constructor(options: WriterOptions) {
    this.#options = options
    const { view, replicas, trustPolicy, keyring, identity, proposeMsMax } = options
    this.names = new Names({ cluster: trustPolicy.cluster, keyring, view, writer: identity?.client })
    this.contexts = new SealContexts({ identity, view, replicas, names: this.names, proposeMsMax })
    this.nameKeyBarrier = new NameKeyBarrier(view)
    this.done = {
      view,
      replicas,
      proposeMsMax,
      receiptOf: (outcome, generation) => fetchReceipt(options, outcome, generation),
    }
  }

  get view(): RegistryView {
    return this.#options.view
  }

  get clock(): TimedClock {
    return this.#options.replicas.clock
  }

  get random(): Random {
    return this.#options.random
  }

  get keyring(): Keyring {
    return this.#options.keyring
  }

  get cluster(): Uint8Array {
    return this.view.current.registry.cluster
  }

  /** @throws CipherlogError `ERR_IDENTITY_MISSING` if the log was opened for reading. */
  get identity(): Identity {
    return requireIdentity(this.#options.identity)
  }

  /** @throws as {@link Writer.identity}. */
  get client(): Uint8Array {
    return this.identity.client
  }

  /** @throws as {@link Writer.identity}. */
  get contentSecrets(): ContentSecrets {
    return (this.#contentSecrets ??= new ContentSecrets(this.identity, this.keyring, this.cluster))
  }

  /** Encodes a value in a form that the readers of this log support. Throws as {@link encodeContent}. */
  encode(name: string, value: Value, partition?: string): Uint8Array {
    return encodeContent(name, value, this.view.current.registry.rulesVersion, partition)
  }

  /**
   * Writes to `target` under the deadline of a call. A command that is unsent at the deadline is never sent.
   * @throws CipherlogError `ERR_TIMEOUT`, `ERR_ABORTED` if nothing was sent; CommandOutcomeUnknownError otherwise.
   */
  within<T>(options: CallOptions, target: WriteTarget, write: (target: WriteTarget) => Promise<T>): Promise<T> {
    return withDeadline(this.clock, options, (deadline) =>
      write(deadline === undefined ? target : { ...target, deadline }),
    )
  }

  /**
   * Seals `content` under the content key of this client and proposes it.
   * @param others - the command's arguments besides the idempotency key.
   */
  writeContent(
    target: WriteTarget,
    content: Uint8Array,
    idempotencyKey?: string,
    others?: CommandArguments,
  ): Promise<Done> {
    if (this.#needsProof(target)) {
      const prepare = async (context: SealContext, args: Uint8Array | undefined): Promise<Prepared> => {
        const contentKey = await this.#contentKeyFor(context, target)
        return { command: await this.#options.provePut({ target, content, args }, context, contentKey), contentKey }
      }
      return this.#write(target, prepare, { idempotencyKey, content: () => content, others })
    }
    if (idempotencyKey === undefined) {
      return this.#writeContent(target, content, others && encode(commandArguments, others))
    }
    const write = (args: Uint8Array, keyed: WriteTarget) => this.#writeContent(keyed, content, args)
    return this.idempotent.writeContent(target, idempotencyKey, content, write, others)
  }

  /** As {@link Writer.writeContent}, with the encoded arguments of an application's state machine. */
  writeCall(target: WriteTarget, content: Uint8Array, args: Uint8Array): Promise<Done> {
    return this.#writeContent(target, content, args)
  }

  /** Such a write does not wait in the backlog, where its proof would delay all later writes. */
  #needsProof({ namespace, op }: WriteTarget): boolean {
    return op === 'put' && hasRule(this.view.current.registry.namespace(namespace))
  }

  #writeContent(target: WriteTarget, content: Uint8Array, args?: Uint8Array): Promise<Done> {
    if (target.findSubject !== undefined) return this.#writeWithFoundSubject({ target, content, args })
    return new Promise((resolve, reject) => {
      const preparedWith = (context: SealContext, contentKey: ContentKey): Prepared => {
        return { command: openCommand(target, content, context, contentKey, args), contentKey }
      }
      const prepare = async (context: SealContext) => preparedWith(context, await this.#contentKeyFor(context, target))
      const write = { target, prepare, resolve, reject, attempt: 1 }
      if (this.#unprepared.isEmpty && this.#sendIfReady(write, this.contexts.cached(target), preparedWith)) return
      // Contexts are looked up concurrently, and a write that cannot get one fails without waiting for its turn.
      const lookup = this.contexts.of(target)
      let found: SealContext | undefined
      lookup.then((context) => (found = context), reject)
      const send = () =>
        this.#sendIfReady(write, found, preparedWith) ? undefined : this.#prepareAndSend(write, lookup)
      this.#unprepared.add(send, reject)
    })
  }

  /** Later writes wait behind it, so that none to the same name overtakes it. */
  #writeWithFoundSubject(given: Write): Promise<Done> {
    return new Promise((resolve, reject) => {
      const found = withSubject(given)
      found.catch(reject)
      const send = async (): Promise<void> => {
        const { target, content, args } = await found
        const prepare = async (context: SealContext): Promise<Prepared> => {
          const contentKey = await this.#contentKeyFor(context, target)
          return { command: openCommand(target, content, context, contentKey, args), contentKey }
        }
        await this.#prepareAndSend({ target, prepare, resolve, reject, attempt: 1 })
      }
      this.#unprepared.add(send, reject)
    })
  }

  /** @returns false if the write must wait for its context or for a content key. */
  #sendIfReady(
    write: PendingWrite,
    context: SealContext | undefined,
    preparedWith: (context: SealContext, contentKey: ContentKey) => Prepared,
  ): boolean {
    if (context?.contentKey === undefined || !this.#fits(context.contentKey, write.target)) return false
    this.#send(write, context, preparedWith(context, context.contentKey))
    return true
  }

  get envelopes(): Envelopes {
    return this.#options.envelopes
  }

  /** Whether the content key of an earlier write can seal this one. */
  #fits({ isForgotten, log }: ContentKey, { namespace, key }: WriteTarget): boolean {
    return isForgotten !== true && (log === undefined || log === this.view.logs.at(() => routingKeyOf(namespace, key)))
  }

  /**
   * Proposes the command that `seal` makes, which needs no envelope.
   * @param seal - receives the arguments that the head must have.
   */
  write(
    target: WriteTarget,
    seal: (context: SealContext, args: Uint8Array | undefined) => Promise<SealedCommand>,
    keyed: Keyed,
  ): Promise<Done> {
    return this.#write(target, async (context, args) => ({ command: await seal(context, args) }), keyed)
  }

  #write(
    target: WriteTarget,
    prepareWith: (context: SealContext, args: Uint8Array | undefined) => Promise<Prepared>,
    { idempotencyKey, content, others }: Keyed,
  ): Promise<Done> {
    const write = (args: Uint8Array | undefined, at = target) =>
      new Promise<Done>((resolve, reject) => {
        const prepare = (context: SealContext) => prepareWith(context, args)
        this.#prepareAndSend({ target: at, prepare, resolve, reject, attempt: 1 }).catch(reject)
      })
    if (idempotencyKey === undefined) return write(others && encode(commandArguments, others))
    return this.idempotent.write(target, idempotencyKey, content(), write, others)
  }

  /** As {@link Writer.write}, for a command that takes no idempotency key. */
  writeSealed(target: WriteTarget, seal: (context: SealContext) => SealedCommand): Promise<Done> {
    return this.write(target, async (context) => seal(context), {
      idempotencyKey: undefined,
      content: () => emptyBytes,
    })
  }

  /** Sends a sealed command without a stored key to one given log. @throws RejectedError */
  async writeTo(log: OpenLog, command: SealedCommand, deadline: Deadline | undefined): Promise<Done> {
    const [outcome] = await this.#options.router!.addTo(log, command, deadline)
    return settled(this.done, this.client, command.head, outcome!)
  }

  /** Sends a claim for a write to the log that serves `key`. Resolves to its outcome, whatever the verdict. */
  async sendClaim(target: WriteTarget, key: Uint8Array, args: Uint8Array): Promise<CommandOutcome> {
    const { namespace, active } = await this.contexts.of(target)
    const head = startHead({ namespace, op: claimOperation, keyEpoch: active.keyEpoch, random: this.random, key, args })
    const { deadline } = target
    try {
      return await new Promise((resolve, reject) =>
        this.#options.router!.enqueue([withBodies(head, {})], ([outcome]) => resolve(outcome!), reject, { deadline }),
      )
    } catch (cause) {
      if (!(cause instanceof BundleOutcomeUnknownError)) throw cause
      // Whatever became of the claim, the write has no effect.
      deadline?.signal.throwIfAborted()
      const message = 'The group that decides the idempotency key does not answer, so nothing was written; try again.'
      throw new CipherlogError('ERR_UNAVAILABLE', message, { cause })
    }
  }

  /** The content key for a write. */
  #contentKeyFor(
    { identity, namespace, active }: SealContext,
    { subject, key, deadline }: WriteTarget,
  ): Promise<ContentKey> {
    const { envelopes, view } = this.#options
    if (subject === undefined) return envelopes.forSealing(identity.client, namespace, active)
    return this.contexts
      .beforeSending(deadline, () => view.logs.find(() => routingKeyOf(namespace.name, key)))
      .then((log) => envelopes.forSealing(identity.client, namespace, active, { subject, log }))
  }

  /** Seals without proposing. If the envelope is not on the log, its command comes first. */
  async sealOnly(target: WriteTarget, content: Uint8Array): Promise<SealedCommand[]> {
    const context = await this.contexts.of(target)
    const contentKey = await this.#contentKeyFor(context, target)
    const command = sealedCommand({ target, content, args: undefined }, context, contentKey, this.random)
    const envelopeCommand = contentKey.takeCommand()
    return envelopeCommand === undefined ? [command] : [envelopeCommand, command]
  }

  /** Resolves once the command is enqueued. */
  async #prepareAndSend(write: PendingWrite, lookup = this.contexts.of(write.target)): Promise<void> {
    const context = await lookup
    this.#send(write, context, await write.prepare(context))
  }

  /** Enqueues the command. If its envelope is not on the log, the command that puts it there goes first. */
  #send(write: PendingWrite, context: SealContext, prepared: Prepared): void {
    const { command, contentKey } = prepared
    this.#options.onWrite(context.active)
    const envelopeCommand = contentKey?.takeCommand()
    const commands = envelopeCommand === undefined ? [command] : [envelopeCommand, command]
    this.#options.router!.enqueue(
      commands,
      (outcomes) => void this.#settle(write, context, prepared, outcomes),
      (error) => {
        const fail = (): void => write.reject(this.#errorOf(error, commands.length - 1))
        if (envelopeCommand === undefined) fail()
        else this.#forget(context.active, contentKey!).then(fail).catch(write.reject)
      },
      { deadline: write.target.deadline },
    )
    if (contentKey !== undefined) context.contentKey = contentKey
  }

  /**
   * Gives the caller its result, or begins the next attempt. Never rejects.
   * @param outcomes - of the envelope, if it was sent along, and of the command.
   */
  async #settle(
    write: PendingWrite,
    { active, identity }: SealContext,
    { command, contentKey }: Prepared,
    outcomes: readonly CommandOutcome[],
  ): Promise<void> {
    const { target } = write
    const outcome = outcomes.at(-1)!
    try {
      if (outcomes.length > 1) {
        if (outcomes[0]!.verdict !== verdicts.applied) await this.#forget(active, contentKey!)
        else this.#options.envelopes.applied(active.keyset, active.keyEpoch, contentKey!)
      }
      if (outcome.verdict === verdicts.applied) {
        write.resolve(doneOf(this.done, target, outcome))
      } else if ((await this.#needsResealing(outcome, active, contentKey)) && write.attempt++ < attemptsMaxOf(target)) {
        await this.#prepareAndSend(write)
      } else {
        const { args } = 'template' in command ? command : command.head
        write.resolve(await settled(this.done, identity.client, { ...target, args }, outcome))
      }
    } catch (error) {
      write.reject(error)
    }
  }

  /** An envelope that may not be on the log is not named again. Only the answer to its own command shows that it is there. */
  #forget({ keyset, keyEpoch }: ActiveVersion, contentKey: ContentKey): Promise<void> {
    return this.#options.envelopes.forget(keyset, keyEpoch, contentKey)
  }

  /** Whether the command was rejected because of its envelope or key version, so that sealing it again can succeed. */
  async #needsResealing(
    { log, verdict, leaf }: CommandOutcome,
    active: ActiveVersion,
    contentKey: ContentKey | undefined,
  ): Promise<boolean> {
    if (verdict === verdicts.envelope) {
      if (contentKey !== undefined) await this.#forget(active, contentKey)
      return true
    }
    return verdict === verdicts.epoch && (await log.past(leaf)).registry.activeEpoch(active.keyset) !== active.keyEpoch
  }

  /**
   * Seals contents of one namespace and proposes them as one atomic bundle: all are applied, or none.
   * @returns one outcome each, whatever the verdict.
   */
  async writeTogether(given: readonly Write[]): Promise<CommandOutcome[]> {
    const found = Promise.all(given.map(withSubject))
    for (let attempt = 1; ; attempt++) {
      const { active, contentKeys, outcomes } = await new Promise<AtomicAnswer>((resolve, reject) => {
        const lookup = found.then((writes) => this.contexts.ofAll(writes))
        lookup.catch(reject)
        const send = async () => this.#sendTogether(await found, lookup, resolve, reject)
        if (attempt === 1) this.#unprepared.add(send, reject)
        else send().catch(reject)
      })
      if ((await found).every(({ target }) => attempt >= attemptsMaxOf(target))) return outcomes
      const retried: readonly number[] = [verdicts.envelope, verdicts.epoch]
      let needsResealing = false
      for (const [i, outcome] of outcomes.entries()) {
        if (!retried.includes(outcome.verdict)) continue
        needsResealing = (await this.#needsResealing(outcome, active, contentKeys[i])) || needsResealing
      }
      if (!needsResealing) return outcomes
    }
  }

  /** Resolves once the commands are enqueued. */
  async #sendTogether(
    writes: readonly Write[],
    lookup: Promise<SealContext[]>,
    resolve: (answer: AtomicAnswer) => void,
    reject: (error: unknown) => void,
  ): Promise<void> {
    const contexts = await lookup
    const { active } = contexts[0]!
    const contentKeys = await Promise.all(writes.map(({ target }, i) => this.#contentKeyFor(contexts[i]!, target)))
    const commands = await Promise.all(
      writes.map(async (write, i) =>
        this.#needsProof(write.target)
          ? this.#options.provePut(write, contexts[i]!, contentKeys[i]!)
          : sealedCommand(write, contexts[i]!, contentKeys[i]!, this.random),
      ),
    )
    // Nothing is awaited from here on, so that the command of an envelope precedes every command that names it.
    for (const contentKey of contentKeys) this.#enqueueEnvelope(active, contentKey)
    this.#options.router!.enqueue(
      commands,
      (outcomes) => resolve({ active, contentKeys, outcomes }),
      (error) => reject(this.#errorOf(error, 0)),
      { isAtomic: true, deadline: writes[0]!.target.deadline },
    )
  }

  /**
   * Seals the commands of a transaction for the log that serves their keys.
   * @param isPrepare - they will lock their keys, in a bundle of their own.
   */
  async sealFor(log: OpenLog, writes: readonly Write[], { isPrepare }: { isPrepare: boolean }): Promise<SealedPart> {
    const sealed = await Promise.all(writes.map((write) => this.#sealFor(log, write, isPrepare)))
    return this.partOf(log, sealed, { isPrepare })
  }

  /** @param sealed - the writes of one or several results of {@link Writer.sealFor}, for the same log. */
  partOf(log: OpenLog, sealed: readonly SealedWrite[], { isPrepare }: { isPrepare: boolean }): SealedPart {
    const commands = sealed.map(({ command }) => command)
    const route = { log, isOfTransaction: true, isForPrepare: isPrepare }
    return {
      log,
      writes: sealed,
      commands,
      send: ({ deadline, transaction }) =>
        new Promise((resolve, reject) => {
          for (const { context, contentKey } of sealed) {
            if (contentKey !== undefined) this.#enqueueEnvelope(context.active, contentKey, route)
          }
          const options = { ...route, isAtomic: isPrepare, deadline, transaction }
          this.#options.router!.enqueue(commands, resolve, reject, options)
        }),
      needsResealing: async (command, outcome) => {
        const { target, context, contentKey } = sealed[command]!
        const { verdict, leaf } = outcome
        if (verdict !== verdicts.nameKey && verdict !== verdicts.overtaken) {
          return this.#needsResealing(outcome, context.active, contentKey)
        }
        const { registry } = await this.contexts.beforeSending(undefined, () => outcome.log.past(leaf))
        // The key was blinded before its context was looked up, so it is compared with the current name key.
        const { namespace, key } = target
        return verdict === verdicts.overtaken || nameKeyVersionOf(key!) !== registry.nameKeysOf(namespace)?.current
      },
    }
  }

  async #sealFor(log: OpenLog, given: Write, isPrepare: boolean): Promise<SealedWrite> {
    const write = given.target.findSubject === undefined ? given : await withSubject(given)
    const { target, content, args } = write
    const { op, key, subject } = target
    const context = this.contexts.cached(target) ?? (await this.contexts.of(target))
    const { identity, namespace, active } = context
    const { envelopes, provePut, random } = this.#options
    if (op === checkOperation) {
      return {
        target,
        context,
        command: withBodies(startHead({ namespace, op, keyEpoch: active.keyEpoch, random, key, args }), {}),
      }
    }
    const contentKey = await envelopes.forSealing(identity.client, namespace, active, subject && { subject, log })
    const command = this.#needsProof(target)
      ? await provePut(write, context, contentKey)
      : isPrepare
        ? sealedCommand(write, context, contentKey, random)
        : openCommand(target, content, context, contentKey, args)
    return { target, context, contentKey, command }
  }

  /**
   * Sends the envelope of a new content key separately, so that it is applied whatever happens to the other commands.
   */
  #enqueueEnvelope(
    { keyset, keyEpoch }: ActiveVersion,
    contentKey: ContentKey,
    route: RouteOptions = { log: contentKey.log },
  ): void {
    const { envelopes, router } = this.#options
    const command = contentKey.takeCommand()
    if (command === undefined) return
    const forget = (): void => void envelopes.forget(keyset, keyEpoch, contentKey)
    router!.enqueue(
      [command],
      ([outcome]) => {
        if (outcome!.verdict === verdicts.applied) envelopes.applied(keyset, keyEpoch, contentKey)
        else forget()
      },
      forget,
      route,
    )
  }

  /** @param command - its index among the commands that were enqueued together. */
  #errorOf(error: unknown, command: number): unknown {
    return error instanceof BundleOutcomeUnknownError ? this.#options.sent.errorOf(error, command) : error
  }
}
