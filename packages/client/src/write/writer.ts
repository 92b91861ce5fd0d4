/**
 * Takes a command from the application's call to its verdict.
 *
 * A command that is sealed again is a new command. So that is done only if the old one was finally rejected: because
 * its key version no longer accepts writes, or because its envelope is not on the log. It is then sealed once more
 * under the present registry, or a few times more if erasures take its envelopes. Every other rejection goes to the caller.
 */
import { encode, type Random, type TimedClock } from '@cipherlog/core'
import { commandArguments, verdicts, type CommandArguments, type TrustPolicy } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { contentSecrets, type ContentSecrets } from '../keys/content-secrets.ts'
import { type ContentKey, type Envelopes } from '../keys/envelopes.ts'
import { requireIdentity, type Identity } from '../keys/identity.ts'
import { type Keyring } from '../keys/keyring.ts'
import { Names } from '../keys/names.ts'
import { encodeContent, type Value } from '../model/content.ts'
import { withinLimits, type CallLimits, type CallOptions } from '../model/deadline.ts'
import { NamedQueue } from '../model/named-queue.ts'
import { type Replicas } from '../transport/replicas.ts'
import { type OpenLog } from '../verify/logs.ts'
import { type ActiveVersion } from '../verify/namespaces.ts'
import { fetchReceipt } from '../verify/receipt.ts'
import { type RegistryView } from '../verify/registry-view.ts'
import { BundleOutcomeUnknownError, type CommandOutcome } from './bundler.ts'
import { doneOf, settled, type Done, type DoneContext } from './done.ts'
import { IdempotentWrites } from './idempotent-writes.ts'
import { NameKeyTurns } from './name-key-barrier.ts'
import { type RoutedBundles } from './router.ts'
import { type Command } from './seal-bundle.ts'
import {
  openCommand,
  SealContexts,
  sealedCommand,
  type CommandPlace,
  type Sealing,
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
  readonly sealing: Sealing
  readonly prepared: Prepared
  readonly outcome: CommandOutcome
}

export interface WriterOptions {
  readonly identity: Identity | undefined
  readonly view: RegistryView
  readonly replicas: Replicas
  readonly envelopes: Envelopes
  readonly bundles: RoutedBundles | undefined
  readonly trustPolicy: TrustPolicy
  readonly random: Random
  /** Its name keys hide names and idempotency keys. */
  readonly keyring: Keyring
  readonly sent: SentCommands
  readonly proposeMsMax: number
}

/** Data for the idempotency key of a command that seals its content by itself. */
export interface Keyed {
  readonly idempotencyKey: string | undefined
  /** Equal for equal commands. It tells a repetition from another command under the same key. */
  readonly content: () => Uint8Array
  /** The command's other arguments. */
  readonly others?: CommandArguments | undefined
}

/** Attempts of a write under a subject. One `eraseSubject` sends several commands, and each can take a new envelope. */
const subjectAttemptsMax = 8

const attemptsMaxOf = ({ subject }: CommandPlace): number => (subject === undefined ? 2 : subjectAttemptsMax)

export class Writer {
  readonly #options: WriterOptions
  readonly names: Names
  readonly done: DoneContext
  readonly contexts: SealContexts
  readonly idempotent = new IdempotentWrites(this)
  readonly turns: NameKeyTurns
  /** Queues updates of the same name, which must not overlap. */
  readonly queue = new NamedQueue()
  /** Settles once all earlier contents are handed in; undefined if they are. A later content must not overtake them. */
  #handingIn: Promise<void> | undefined

  constructor(options: WriterOptions) {
    this.#options = options
    const { view, replicas, trustPolicy, keyring, identity, proposeMsMax } = options
    this.names = new Names({ cluster: trustPolicy.cluster, keyring, view, writer: identity?.client })
    this.contexts = new SealContexts({ identity, view, replicas, names: this.names, proposeMsMax })
    this.turns = new NameKeyTurns(view)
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
    return contentSecrets(this.identity, this.#options.keyring, this.cluster)
  }

  /** The content of a value, as readers of this log know it. Throws as {@link encodeContent}. */
  encode(name: string, value: Value, partition?: string): Uint8Array {
    return encodeContent(name, value, this.view.current.registry.rulesVersion, partition)
  }

  /**
   * Writes to `place` within the limits of a call. What was not sent when they are reached never will be.
   * @throws CipherlogError `ERR_TIMEOUT`, `ERR_ABORTED` if nothing was sent; CommandOutcomeUnknownError otherwise.
   */
  within<T>(options: CallOptions, place: CommandPlace, write: (place: CommandPlace) => Promise<T>): Promise<T> {
    return withinLimits(this.clock, options, (limits) => write(limits === undefined ? place : { ...place, limits }))
  }

  /**
   * Seals `content` under the content key of this client and proposes it.
   * @param others - the command's arguments besides the idempotency key.
   */
  writeContent(
    place: CommandPlace,
    content: Uint8Array,
    idempotencyKey?: string,
    others?: CommandArguments,
  ): Promise<Done> {
    if (idempotencyKey === undefined) {
      return this.#writeContent(place, content, others && encode(commandArguments, others))
    }
    const write = (args: Uint8Array, keyed: CommandPlace) => this.#writeContent(keyed, content, args)
    return this.idempotent.writeContent(place, idempotencyKey, content, write, others)
  }

  /**
   * Hands the command in at once if everything for sealing is known: a promise for each step takes as long as sealing.
   */
  #writeContent(place: CommandPlace, content: Uint8Array, args?: Uint8Array): Promise<Done> {
    const prepare = (sealing: Sealing): Promise<Prepared> => this.#prepareContent(place, content, sealing, args)
    const sealing = this.#handingIn === undefined ? this.contexts.cached(place) : undefined
    const contentKey = sealing?.contentKey
    if (sealing === undefined || contentKey === undefined || !this.#fits(contentKey, place)) {
      return this.#inTurn((before, handedIn) =>
        this.#write(place, (found) => before.then(() => prepare(found)), { handedIn }),
      )
    }
    return new Promise((resolve, reject) => {
      const prepared = { command: openCommand(place, content, sealing, contentKey, args), contentKey }
      this.#options.bundles!.handIn(
        [prepared.command],
        (outcomes) => {
          const outcome = outcomes[0]!
          if (outcome.verdict === verdicts.applied) resolve(doneOf(this.done, place, outcome))
          else resolve(this.#write(place, prepare, { answered: { sealing, prepared, outcome } }))
        },
        (error) => reject(this.#errorOf(error, 0)),
        { limits: place.limits },
      )
    })
  }

  /** Whether the content key of an earlier write can seal this one. */
  #fits({ isForgotten, log }: ContentKey, { namespace, key }: CommandPlace): boolean {
    return isForgotten !== true && (log === undefined || log === this.view.logs.at(() => routingKeyOf(namespace, key)))
  }

  /** @param write - waits for `before` to hand in, and calls `handedIn` then. */
  #inTurn<T>(write: (before: Promise<void>, handedIn: () => void) => T): T {
    const { promise, resolve } = Promise.withResolvers<void>()
    const before = this.#handingIn ?? Promise.resolve()
    this.#handingIn = promise
    return write(before, () => {
      resolve()
      if (this.#handingIn === promise) this.#handingIn = undefined
    })
  }

  /**
   * Proposes the command that `seal` makes, which needs no envelope.
   * @param seal - receives the arguments that the head must have.
   */
  write(
    place: CommandPlace,
    seal: (sealing: Sealing, args: Uint8Array | undefined) => Promise<SealedCommand>,
    { idempotencyKey, content, others }: Keyed,
  ): Promise<Done> {
    const write = (args: Uint8Array | undefined, at = place) =>
      this.#write(at, async (sealing) => ({ command: await seal(sealing, args) }))
    if (idempotencyKey === undefined) return write(others && encode(commandArguments, others))
    return this.idempotent.write(place, idempotencyKey, content(), write, others)
  }

  /** Sends a sealed command without a stored key to one given log. @throws RejectedError */
  async writeTo(log: OpenLog, command: SealedCommand, limits: CallLimits | undefined): Promise<Done> {
    const [outcome] = await this.#options.bundles!.addTo(log, command, limits)
    return settled(this.done, this.client, command.head, outcome!)
  }

  /** The content key for a write. */
  #contentKeyFor(
    { identity, namespace, active }: Sealing,
    { subject, key, limits }: CommandPlace,
  ): Promise<ContentKey> {
    const { envelopes, view } = this.#options
    if (subject === undefined) return envelopes.forSealing(identity.client, namespace, active)
    return this.contexts
      .beforeSending(limits, () => view.logs.find(() => routingKeyOf(namespace.name, key)))
      .then((log) => envelopes.forSealing(identity.client, namespace, active, { subject, log }))
  }

  /** Seals without proposing. If the envelope is not on the log, its command comes first. */
  async sealOnly(place: CommandPlace, content: Uint8Array): Promise<SealedCommand[]> {
    const sealing = await this.contexts.of(place)
    const contentKey = await this.#contentKeyFor(sealing, place)
    const command = sealedCommand({ place, content, args: undefined }, sealing, contentKey, this.random)
    const envelopeCommand = contentKey.takeCommand()
    return envelopeCommand === undefined ? [command] : [envelopeCommand, command]
  }

  async #prepareContent(
    place: CommandPlace,
    content: Uint8Array,
    sealing: Sealing,
    args: Uint8Array | undefined,
  ): Promise<Prepared> {
    const contentKey = await this.#contentKeyFor(sealing, place)
    const command = openCommand(place, content, sealing, contentKey, args)
    // No await from here until the commands are handed in, so that the envelope's own command comes before any other
    // that names it.
    return { command, contentKey, envelopeCommand: contentKey.takeCommand() }
  }

  /**
   * @param first - for the first attempt: the known answer of the log, and the function to call when the command is
   *   handed in, or will never be.
   */
  async #write(
    place: CommandPlace,
    prepare: (sealing: Sealing) => Promise<Prepared>,
    first: { readonly answered?: Answered; readonly handedIn?: () => void } = {},
  ): Promise<Done> {
    for (let attempt = 1; ; attempt++) {
      const answered = attempt === 1 ? first.answered : undefined
      const { sealing, prepared, outcome } = answered ?? (await this.#send(place, prepare, first.handedIn))
      if (outcome.verdict === verdicts.applied) return doneOf(this.done, place, outcome)
      const wasOvertaken = await this.#wasOvertaken(outcome, sealing.active, prepared.contentKey)
      if (wasOvertaken && attempt < attemptsMaxOf(place)) continue
      const { args } = 'pattern' in prepared.command ? prepared.command : prepared.command.head
      return settled(this.done, sealing.identity.client, { ...place, args }, outcome)
    }
  }

  /** Whether the command was rejected for its envelope or key version, and another one would be taken. */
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
    return this.#inTurn(async (before, handedIn) => {
      for (let attempt = 1; ; attempt++) {
        let answer: Promise<CommandOutcome[]>
        let active: ActiveVersion
        let contentKeys: ContentKey[]
        try {
          const sealings = await this.contexts.ofAll(writes)
          active = sealings[0]!.active
          await before
          contentKeys = await Promise.all(writes.map(({ place }, i) => this.#contentKeyFor(sealings[i]!, place)))
          // No await from here on, as in `#prepareContent`.
          for (const contentKey of contentKeys) this.#handInEnvelope(active, contentKey)
          const commands = writes.map((write, i) => sealedCommand(write, sealings[i]!, contentKeys[i]!, this.random))
          answer = this.#options.bundles!.addAtomic(commands, writes[0]!.place.limits)
        } finally {
          handedIn()
        }
        let outcomes: CommandOutcome[]
        try {
          outcomes = await answer
        } catch (error) {
          throw this.#errorOf(error, 0)
        }
        if (writes.every(({ place }) => attempt >= attemptsMaxOf(place))) return outcomes
        const passing: readonly number[] = [verdicts.envelope, verdicts.epoch]
        let wasOvertaken = false
        for (const [i, outcome] of outcomes.entries()) {
          if (!passing.includes(outcome.verdict)) continue
          wasOvertaken = (await this.#wasOvertaken(outcome, active, contentKeys[i])) || wasOvertaken
        }
        if (!wasOvertaken) return outcomes
      }
    })
  }

  /** Puts the envelope of a new content key on the log by itself, so that it stays whatever becomes of other commands. */
  #handInEnvelope({ keyset, keyEpoch }: ActiveVersion, contentKey: ContentKey): void {
    const { envelopes, bundles } = this.#options
    const command = contentKey.takeCommand()
    if (command === undefined) return
    const forget = (): void => void envelopes.forget(keyset, keyEpoch, contentKey)
    bundles!.handIn(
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
    place: CommandPlace,
    prepare: (sealing: Sealing) => Promise<Prepared>,
    handedIn?: () => void,
  ): Promise<Answered> {
    let answered: Promise<Answered>
    try {
      const sealing = this.contexts.cached(place) ?? (await this.contexts.of(place))
      const prepared = await prepare(sealing)
      answered = this.#handIn(sealing, prepared, place.limits)
    } finally {
      handedIn?.()
    }
    return answered
  }

  /** The commands are handed in when it returns. */
  async #handIn(sealing: Sealing, prepared: Prepared, limits?: CallLimits): Promise<Answered> {
    const { envelopes } = this.#options
    const { command, envelopeCommand, contentKey } = prepared
    const { keyset, keyEpoch } = sealing.active
    const answer = this.#add(envelopeCommand === undefined ? [command] : [envelopeCommand, command], limits)
    if (contentKey !== undefined) sealing.contentKey = contentKey
    if (contentKey === undefined || envelopeCommand === undefined) {
      return { sealing, prepared, outcome: (await answer)[0]! }
    }
    // An envelope that may not be on the log is not named again. Only the answer to its own command shows whether it is
    // there.
    let isKnown = false
    try {
      const [ofEnvelope, outcome] = await answer
      isKnown = ofEnvelope!.verdict === verdicts.applied
      if (isKnown) envelopes.applied(keyset, keyEpoch, contentKey)
      return { sealing, prepared, outcome: outcome! }
    } finally {
      if (!isKnown) await envelopes.forget(keyset, keyEpoch, contentKey)
    }
  }

  /** The command is the last one. Commands that it needs come before it. */
  async #add(commands: readonly Command[], limits?: CallLimits): Promise<CommandOutcome[]> {
    try {
      return await this.#options.bundles!.add(commands, { limits })
    } catch (error) {
      throw this.#errorOf(error, commands.length - 1)
    }
  }

  /** @param command - its number among those that were handed in together. */
  #errorOf(error: unknown, command: number): unknown {
    return error instanceof BundleOutcomeUnknownError ? this.#options.sent.errorOf(error, command) : error
  }
}
