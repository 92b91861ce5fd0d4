/**
 * Takes a command from the application's call to its verdict.
 *
 * Sealing a command again creates a new command. So it is done only after a final rejection of the old one, because its
 * key version no longer accepts writes or its envelope is not on the log. The command is then sealed once more under
 * the current registry, or a few more times if erasures remove its envelopes. Every other rejection goes to the caller.
 */
import { encode, type Random, type TimedClock } from '@cipherlog/core'
import { commandArguments, verdicts, type CommandArguments, type TrustPolicy } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { ContentSecrets } from '../keys/content-secrets.ts'
import { type ContentKey, type Envelopes } from '../keys/envelopes.ts'
import { requireIdentity, type Identity } from '../keys/identity.ts'
import { type Keyring } from '../keys/keyring.ts'
import { Names } from '../keys/names.ts'
import { encodeContent, type Value } from '../model/content.ts'
import { withDeadline, type Deadline, type CallOptions } from '../model/deadline.ts'
import { NamedQueue } from '../model/named-queue.ts'
import { type Replicas } from '../transport/replicas.ts'
import { type OpenLog } from '../verify/logs.ts'
import { type ActiveVersion } from '../verify/namespaces.ts'
import { fetchReceipt } from '../verify/receipt.ts'
import { type RegistryView } from '../verify/registry-view.ts'
import { BundleOutcomeUnknownError, type CommandOutcome } from './bundler.ts'
import { doneOf, settled, type Done, type DoneContext } from './done.ts'
import { IdempotentWrites } from './idempotent-writes.ts'
import { NameKeyBarrier } from './name-key-barrier.ts'
import { type Router } from './router.ts'
import { type Command } from './seal-bundle.ts'
import {
  openCommand,
  SealContexts,
  sealedCommand,
  type WriteTarget,
  type SealContext,
  type Write,
} from './seal-context.ts'
import { type SentCommands } from './sent-commands.ts'
import { type SealedCommand } from './session.ts'

interface Prepared {
  readonly command: Command
  /** The command that puts the envelope on the log, if it is not there yet. */
  readonly envelopeCommand?: SealedCommand | undefined
  readonly contentKey?: ContentKey
}

/** A command that the log has answered. */
interface Answered {
  readonly context: SealContext
  readonly prepared: Prepared
  readonly outcome: CommandOutcome
}

export interface WriterOptions {
  readonly identity: Identity | undefined
  readonly view: RegistryView
  readonly replicas: Replicas
  readonly envelopes: Envelopes
  readonly router: Router | undefined
  readonly trustPolicy: TrustPolicy
  readonly random: Random
  /** Its name keys blind names and idempotency keys. */
  readonly keyring: Keyring
  readonly sent: SentCommands
  readonly proposeMsMax: number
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
  /**
   * Settles once all earlier contents are enqueued, so that a later one cannot overtake them. Undefined if they are.
   */
  #enqueueing: Promise<void> | undefined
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
    return withDeadline(this.clock, options, (limits) => write(limits === undefined ? target : { ...target, limits }))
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
    if (idempotencyKey === undefined) {
      return this.#writeContent(target, content, others && encode(commandArguments, others))
    }
    const write = (args: Uint8Array, keyed: WriteTarget) => this.#writeContent(keyed, content, args)
    return this.idempotent.writeContent(target, idempotencyKey, content, write, others)
  }

  /**
   * Enqueues the command synchronously if its context is cached, because a promise for each step costs as much as
   * sealing.
   */
  #writeContent(target: WriteTarget, content: Uint8Array, args?: Uint8Array): Promise<Done> {
    const prepare = (context: SealContext): Promise<Prepared> => this.#prepareContent(target, content, context, args)
    const context = this.#enqueueing === undefined ? this.contexts.cached(target) : undefined
    const contentKey = context?.contentKey
    if (context === undefined || contentKey === undefined || !this.#fits(contentKey, target)) {
      return this.#inOrder((before, enqueued) =>
        this.#write(target, (found) => before.then(() => prepare(found)), { enqueued }),
      )
    }
    return new Promise((resolve, reject) => {
      const prepared = { command: openCommand(target, content, context, contentKey, args), contentKey }
      this.#options.router!.enqueue(
        [prepared.command],
        (outcomes) => {
          const outcome = outcomes[0]!
          if (outcome.verdict === verdicts.applied) resolve(doneOf(this.done, target, outcome))
          else resolve(this.#write(target, prepare, { answered: { context, prepared, outcome } }))
        },
        (error) => reject(this.#errorOf(error, 0)),
        { limits: target.limits },
      )
    })
  }

  /** Whether the content key of an earlier write can seal this one. */
  #fits({ isForgotten, log }: ContentKey, { namespace, key }: WriteTarget): boolean {
    return isForgotten !== true && (log === undefined || log === this.view.logs.at(() => routingKeyOf(namespace, key)))
  }

  /** @param write - must wait for `before`, enqueue its commands, and then call `enqueued`. */
  #inOrder<T>(write: (before: Promise<void>, enqueued: () => void) => T): T {
    const { promise, resolve } = Promise.withResolvers<void>()
    const before = this.#enqueueing ?? Promise.resolve()
    this.#enqueueing = promise
    return write(before, () => {
      resolve()
      if (this.#enqueueing === promise) this.#enqueueing = undefined
    })
  }

  /**
   * Proposes the command that `seal` makes, which needs no envelope.
   * @param seal - receives the arguments that the head must have.
   */
  write(
    target: WriteTarget,
    seal: (context: SealContext, args: Uint8Array | undefined) => Promise<SealedCommand>,
    { idempotencyKey, content, others }: Keyed,
  ): Promise<Done> {
    const write = (args: Uint8Array | undefined, at = target) =>
      this.#write(at, async (context) => ({ command: await seal(context, args) }))
    if (idempotencyKey === undefined) return write(others && encode(commandArguments, others))
    return this.idempotent.write(target, idempotencyKey, content(), write, others)
  }

  /** Sends a sealed command without a stored key to one given log. @throws RejectedError */
  async writeTo(log: OpenLog, command: SealedCommand, limits: Deadline | undefined): Promise<Done> {
    const [outcome] = await this.#options.router!.addTo(log, command, limits)
    return settled(this.done, this.client, command.head, outcome!)
  }

  /** The content key for a write. */
  #contentKeyFor(
    { identity, namespace, active }: SealContext,
    { subject, key, limits }: WriteTarget,
  ): Promise<ContentKey> {
    const { envelopes, view } = this.#options
    if (subject === undefined) return envelopes.forSealing(identity.client, namespace, active)
    return this.contexts
      .beforeSending(limits, () => view.logs.find(() => routingKeyOf(namespace.name, key)))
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

  async #prepareContent(
    target: WriteTarget,
    content: Uint8Array,
    context: SealContext,
    args: Uint8Array | undefined,
  ): Promise<Prepared> {
    const contentKey = await this.#contentKeyFor(context, target)
    const command = openCommand(target, content, context, contentKey, args)
    // Nothing is awaited from here until the commands are enqueued, so that the envelope's own command precedes every
    // command that names it.
    return { command, contentKey, envelopeCommand: contentKey.takeCommand() }
  }

  /**
   * @param first - for the first attempt: the log's answer if it is already known, and a function to call once the
   *   command is enqueued or has failed.
   */
  async #write(
    target: WriteTarget,
    prepare: (context: SealContext) => Promise<Prepared>,
    first: { readonly answered?: Answered; readonly enqueued?: () => void } = {},
  ): Promise<Done> {
    for (let attempt = 1; ; attempt++) {
      const answered = attempt === 1 ? first.answered : undefined
      const { context, prepared, outcome } = answered ?? (await this.#send(target, prepare, first.enqueued))
      if (outcome.verdict === verdicts.applied) return doneOf(this.done, target, outcome)
      const wasOvertaken = await this.#wasOvertaken(outcome, context.active, prepared.contentKey)
      if (wasOvertaken && attempt < attemptsMaxOf(target)) continue
      const { args } = 'template' in prepared.command ? prepared.command : prepared.command.head
      return settled(this.done, context.identity.client, { ...target, args }, outcome)
    }
  }

  /** Whether the command was rejected because of its envelope or key version, so that sealing it again can succeed. */
  async #wasOvertaken(
    { log, verdict, leaf }: CommandOutcome,
    { keyset, keyEpoch }: ActiveVersion,
    contentKey: ContentKey | undefined,
  ): Promise<boolean> {
    const { envelopes } = this.#options
    if (verdict === verdicts.envelope) {
      if (contentKey !== undefined) await envelopes.forget(keyset, keyEpoch, contentKey)
      return true
    }
    return verdict === verdicts.epoch && (await log.past(leaf)).registry.activeEpoch(keyset) !== keyEpoch
  }

  /**
   * Seals contents of one namespace and proposes them as one atomic bundle: all are applied, or none.
   * @returns one outcome each, whatever the verdict.
   */
  writeTogether(writes: readonly Write[]): Promise<CommandOutcome[]> {
    return this.#inOrder(async (before, enqueued) => {
      for (let attempt = 1; ; attempt++) {
        let answer: Promise<CommandOutcome[]>
        let active: ActiveVersion
        let contentKeys: ContentKey[]
        try {
          const contexts = await this.contexts.ofAll(writes)
          active = contexts[0]!.active
          await before
          contentKeys = await Promise.all(writes.map(({ target }, i) => this.#contentKeyFor(contexts[i]!, target)))
          // No await from here on, as in `#prepareContent`.
          for (const contentKey of contentKeys) this.#enqueueEnvelope(active, contentKey)
          const commands = writes.map((write, i) => sealedCommand(write, contexts[i]!, contentKeys[i]!, this.random))
          answer = this.#options.router!.add(commands, { isAtomic: true, limits: writes[0]!.target.limits })
        } finally {
          enqueued()
        }
        let outcomes: CommandOutcome[]
        try {
          outcomes = await answer
        } catch (error) {
          throw this.#errorOf(error, 0)
        }
        if (writes.every(({ target }) => attempt >= attemptsMaxOf(target))) return outcomes
        const retried: readonly number[] = [verdicts.envelope, verdicts.epoch]
        let wasOvertaken = false
        for (const [i, outcome] of outcomes.entries()) {
          if (!retried.includes(outcome.verdict)) continue
          wasOvertaken = (await this.#wasOvertaken(outcome, active, contentKeys[i])) || wasOvertaken
        }
        if (!wasOvertaken) return outcomes
      }
    })
  }

  /**
   * Sends the envelope of a new content key separately, so that it is applied whatever happens to the other commands.
   */
  #enqueueEnvelope({ keyset, keyEpoch }: ActiveVersion, contentKey: ContentKey): void {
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
      { log: contentKey.log },
    )
  }

  async #send(
    target: WriteTarget,
    prepare: (context: SealContext) => Promise<Prepared>,
    enqueued?: () => void,
  ): Promise<Answered> {
    let answered: Promise<Answered>
    try {
      const context = this.contexts.cached(target) ?? (await this.contexts.of(target))
      const prepared = await prepare(context)
      answered = this.#enqueue(context, prepared, target.limits)
    } finally {
      enqueued?.()
    }
    return answered
  }

  /** Enqueues the commands synchronously, and then waits for the answer. */
  async #enqueue(context: SealContext, prepared: Prepared, limits?: Deadline): Promise<Answered> {
    const { envelopes } = this.#options
    const { command, envelopeCommand, contentKey } = prepared
    const { keyset, keyEpoch } = context.active
    const answer = this.#add(envelopeCommand === undefined ? [command] : [envelopeCommand, command], limits)
    if (contentKey !== undefined) context.contentKey = contentKey
    if (contentKey === undefined || envelopeCommand === undefined) {
      return { context, prepared, outcome: (await answer)[0]! }
    }
    // An envelope that may not be on the log is not named again. Only the answer to its own command shows whether it is
    // there.
    let isKnown = false
    try {
      const [ofEnvelope, outcome] = await answer
      isKnown = ofEnvelope!.verdict === verdicts.applied
      if (isKnown) envelopes.applied(keyset, keyEpoch, contentKey)
      return { context, prepared, outcome: outcome! }
    } finally {
      if (!isKnown) await envelopes.forget(keyset, keyEpoch, contentKey)
    }
  }

  /** The command is the last one. Commands that it needs come before it. */
  async #add(commands: readonly Command[], limits?: Deadline): Promise<CommandOutcome[]> {
    try {
      return await this.#options.router!.add(commands, { limits })
    } catch (error) {
      throw this.#errorOf(error, commands.length - 1)
    }
  }

  /** @param command - its index among the commands that were enqueued together. */
  #errorOf(error: unknown, command: number): unknown {
    return error instanceof BundleOutcomeUnknownError ? this.#options.sent.errorOf(error, command) : error
  }
}
