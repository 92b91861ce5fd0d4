/**
 * Takes a command from the application's call to its verdict.
 *
 * A command that is sealed again is a new command. So that is done only if the old one was finally rejected: because
 * its key version no longer accepts writes, or because its envelope is not on the log. It is then sealed once more
 * under the present registry, or a few times more if erasures take its envelopes. Every other rejection goes to the caller.
 */
import { CipherlogError, encode, equalBytes, toHex, type Random, type TimedClock } from '@cipherlog/core'
import {
  commandArguments,
  verdicts,
  type CommandArguments,
  type NamespaceDefinition,
  type TrustPolicy,
} from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { BundleOutcomeUnknownError, type CommandOutcome } from './bundler.ts'
import { withinLimits, type CallLimits, type CallOptions } from '../model/deadline.ts'
import { checkFits, encodeContent, type Value } from '../model/content.ts'
import { doneOf, settled, type Done, type DoneContext } from './done.ts'
import { type ContentKey, type Envelopes } from '../keys/envelopes.ts'
import { knownCommand } from './first-command.ts'
import { groupsFollowing } from '../verify/following.ts'
import { HeadPattern } from './head-template.ts'
import { contentSecrets, type ContentSecrets } from '../keys/content-secrets.ts'
import { argumentsWith } from './idempotency-key.ts'
import { checkMayWrite, type Identity } from '../keys/identity.ts'
import { type Keyring } from '../keys/keyring.ts'
import { type OpenLog } from '../verify/logs.ts'
import { NameKeyTurns } from './name-key-barrier.ts'
import { NamedQueue } from '../model/named-queue.ts'
import { Names } from '../keys/names.ts'
import { activeVersion, checkGrant, findNamespace, type ActiveVersion, type MachineName } from '../verify/namespaces.ts'
import { despitePassingFaults } from '../transport/read-retries.ts'
import { fetchReceipt } from '../verify/receipt.ts'
import { type ProvenView, type RegistryView } from '../verify/registry-view.ts'
import { type Replicas } from '../transport/replicas.ts'
import { type RoutedBundles } from './router.ts'
import { type Command } from './seal-bundle.ts'
import { sealContent, startHead, withBodies } from '../keys/seal-command.ts'
import { type SentCommands } from './sent-commands.ts'
import { type SealedCommand } from './session.ts'

export { type Done } from './done.ts'

/** Of keys and of subjects. */
export const eraseOperation = 'erase'

/** Everything that is needed to seal one command. */
export interface Sealing {
  readonly identity: Identity
  readonly proven: ProvenView
  readonly namespace: NamespaceDefinition
  readonly active: ActiveVersion
  /** The content key of the last content. Its envelope is on the log, or was handed in. */
  contentKey?: ContentKey
  /** Patterns of the heads made so far. */
  readonly patterns: HeadPattern[]
}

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

export interface CommandPlace {
  readonly namespace: string
  readonly machine: MachineName
  readonly op: string
  /**
   * The stored key, if the command has one. Its position is remembered, so that no older state of the key is accepted
   * later.
   */
  readonly key?: Uint8Array | undefined
  /** What the stored key hides. */
  readonly hides?: { readonly name: string; readonly partition?: string | undefined } | undefined
  /** As in `KeyedArguments`, of a command with an idempotency key. */
  readonly contents?: readonly Uint8Array[]
  /** Of a sealed content: its subject, hidden. */
  readonly subject?: Uint8Array | undefined
  /** Of the call that writes it. */
  readonly limits?: CallLimits | undefined
}

/** A content to seal. */
export interface Write {
  readonly place: CommandPlace
  readonly content: Uint8Array
  /** Encoded command arguments. */
  readonly args: Uint8Array | undefined
}

/** Data for the idempotency key of a command that seals its content by itself. */
export interface Keyed {
  readonly idempotencyKey: string | undefined
  /** Equal for equal commands. It tells a repetition from another command under the same key. */
  readonly content: () => Uint8Array
  /** The command's other arguments. */
  readonly others?: CommandArguments | undefined
}

/**
 * After this number of new keys in a row (three bundles) the writes are taken for an import, and the log is no longer
 * asked for each key first. Asking would triple the time of an import.
 */
const newKeysAskedMax = 768

/** Attempts of a write under a subject. One `eraseSubject` sends several commands, and each can take a new envelope. */
const subjectAttemptsMax = 8

const attemptsMaxOf = ({ subject }: CommandPlace): number => (subject === undefined ? 2 : subjectAttemptsMax)

export class Writer {
  readonly #options: WriterOptions
  readonly names: Names
  readonly done: DoneContext
  readonly turns: NameKeyTurns
  /** For writes of this client that must not overlap. */
  readonly queue = new NamedQueue()
  /** Settles once all earlier contents are handed in; undefined if they are. A later content must not overtake them. */
  #handingIn: Promise<void> | undefined
  /** Results for a view, which stay valid as long as the view. A new lookup takes 2 µs for each command. */
  readonly #sealings = new WeakMap<ProvenView, Map<string, Sealing>>()
  /** Settles once the log has answered for all earlier idempotency keys. */
  #asked: Promise<void> = Promise.resolve()
  /** Idempotency keys since the last one that the log had. */
  #newKeys = 0
  /** Versions of the name key, each with a namespace whose groups all follow it. */
  readonly #nameKeysHold = new Set<string>()

  constructor(options: WriterOptions) {
    this.#options = options
    const { view, replicas, trustPolicy, keyring, identity, proposeMsMax } = options
    this.names = new Names({ cluster: trustPolicy.cluster, keyring, view, writer: identity?.client })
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
  get client(): Uint8Array {
    return this.#identity().client
  }

  /** @throws as {@link Writer.client}. */
  get contentSecrets(): ContentSecrets {
    return contentSecrets(this.#identity(), this.#options.keyring, this.cluster)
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
    const write = async (args: Uint8Array, keyed: CommandPlace): Promise<Done> => {
      const done = await this.#writeContent(keyed, content, args)
      if (done.duplicate) this.#newKeys = 0
      return done
    }
    return this.withIdempotencyKey(place, idempotencyKey, () =>
      this.#writeOnce(place, idempotencyKey, content, write, { askFirst: this.#newKeys < newKeysAskedMax, others }),
    )
  }

  /**
   * Hands the command in at once if everything for sealing is known: a promise for each step takes as long as sealing.
   */
  #writeContent(place: CommandPlace, content: Uint8Array, args?: Uint8Array): Promise<Done> {
    const prepare = (sealing: Sealing): Promise<Prepared> => this.#prepareContent(place, content, sealing, args)
    const sealing = this.#handingIn === undefined ? this.#knownSealing(place) : undefined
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
    const bytes = content()
    return this.withIdempotencyKey(place, idempotencyKey, () =>
      this.#writeOnce(place, idempotencyKey, bytes, write, { others }),
    )
  }

  /** Two writes under one key may go to two groups, and each would take its own. So the second one waits for the first. */
  withIdempotencyKey<T>(
    { namespace }: CommandPlace,
    idempotencyKey: string | undefined,
    write: () => Promise<T>,
  ): Promise<T> {
    if (idempotencyKey === undefined || !this.view.logs.areMany) return write()
    return this.queue.run(`idempotency key ${namespace} ${idempotencyKey}`, write)
  }

  /** Erases a hidden subject of a namespace's keyset in one log. */
  async eraseSubjectIn(log: OpenLog, name: string, subject: Uint8Array, limits: CallLimits | undefined): Promise<Done> {
    const { identity, view, random, bundles } = { ...this.#options, identity: this.#identity() }
    await checkMayWrite(identity, view)
    const { registry, batchRecord } = view.current
    const namespace = registry.namespace(name)!
    for (const each of registry.namespaces()) {
      if (!equalBytes(each.keyset, namespace.keyset)) continue
      if (registry.grantFor(identity.client, each.name, eraseOperation, batchRecord.logTime) !== undefined) continue
      await checkGrant(view, identity.client, each.name, eraseOperation)
    }
    const { keyEpoch } = activeVersion(view.current, namespace.keyset)
    const args = encode(commandArguments, { subject })
    const command = withBodies(startHead({ namespace, op: eraseOperation, keyEpoch, random, args }), {})
    const [outcome] = await bundles!.addTo(log, command, limits)
    return settled(this.done, identity.client, { namespace: name, args, key: undefined }, outcome!)
  }

  /**
   * Asks the log for the key first. A job that runs again then adds nothing to the log, and proves no amount again. If
   * two processes write at once, or if `askFirst` is false, the log decides.
   */
  async #writeOnce(
    place: CommandPlace,
    idempotencyKey: string,
    content: Uint8Array,
    write: (args: Uint8Array, place: CommandPlace) => Promise<Done>,
    { askFirst = true, others }: { readonly askFirst?: boolean; readonly others?: CommandArguments | undefined } = {},
  ): Promise<Done> {
    const asked = (async () => {
      await this.sealing(place)
      const keyed = await argumentsWith(idempotencyKey, { ...place, content }, this, others)
      return { keyed, known: (await knownCommand(this.done, { client: this.client, place, keyed, askFirst }))?.done }
    })()
    // Commands with keys keep their order, however long each answer takes.
    const before = this.#asked
    this.#asked = Promise.allSettled([before, asked]).then(() => undefined)
    await before
    const { keyed, known } = await asked
    const { args, contents } = keyed
    this.#newKeys = known === undefined ? this.#newKeys + 1 : 0
    return (
      known ??
      write(args, {
        ...place,
        get contents() {
          return [...contents]
        },
      })
    )
  }

  /** The content key for a write. */
  #contentKeyFor(
    { identity, namespace, active }: Sealing,
    { subject, key, limits }: CommandPlace,
  ): Promise<ContentKey> {
    const { envelopes, view } = this.#options
    if (subject === undefined) return envelopes.forSealing(identity.client, namespace, active)
    return this.beforeSending(limits, () => view.logs.find(() => routingKeyOf(namespace.name, key))).then((log) =>
      envelopes.forSealing(identity.client, namespace, active, { subject, log }),
    )
  }

  /** Seals without proposing. If the envelope is not on the log, its command comes first. */
  async sealOnly(place: CommandPlace, content: Uint8Array): Promise<SealedCommand[]> {
    const sealing = await this.sealing(place)
    const contentKey = await this.#contentKeyFor(sealing, place)
    const command = this.#seal({ place, content, args: undefined }, sealing, contentKey)
    const envelopeCommand = contentKey.takeCommand()
    return envelopeCommand === undefined ? [command] : [envelopeCommand, command]
  }

  #seal({ place, content, args }: Write, sealing: Sealing, contentKey: ContentKey): SealedCommand {
    const { identity, namespace, active, proven } = sealing
    const { cluster, genesis } = proven.registry
    checkFits(content, genesis.limits.bodiesBytesMax)
    const { random } = this.#options
    const { op, key } = place
    const { envelope } = contentKey
    const head = startHead({ namespace, op, keyEpoch: active.keyEpoch, random, key, envelope, args })
    return sealContent({ cluster, client: identity.client, head, contentKey: contentKey.key, content, random })
  }

  /** Checks everything that can be checked before sealing. */
  async sealing(place: CommandPlace): Promise<Sealing> {
    return this.#knownSealing(place) ?? this.beforeSending(place.limits, () => this.#findSealing(place))
  }

  /** Runs a read that a write needs first. Like the write itself, it waits through passing faults for `proposeMsMax`. */
  beforeSending<T>(limits: CallLimits | undefined, read: () => Promise<T>): Promise<T> {
    const { replicas, proposeMsMax } = this.#options
    return despitePassingFaults(replicas, { timeoutMs: proposeMsMax, signal: limits?.signal }, read)
  }

  async #findSealing(place: CommandPlace): Promise<Sealing> {
    const { namespace: name, machine, op } = place
    const { view } = this.#options
    const identity = this.#identity()
    const namespace = await findNamespace(view, name, machine)
    await checkMayWrite(identity, view)
    await checkGrant(view, identity.client, name, op)
    await this.#untilNameKeyHolds(name)
    const proven = view.current
    const sealing = { identity, proven, namespace, active: activeVersion(proven, namespace.keyset), patterns: [] }
    const ofView = this.#sealings.get(proven) ?? new Map<string, Sealing>()
    this.#sealings.set(proven, ofView.set(placeName(place), sealing))
    return sealing
  }

  /**
   * Groups follow the root log one after the other. Before a new name key hides anything in a namespace, all its groups must have
   * followed. Else a client that has not heard of the key could still write under the earlier one, and nobody would read that.
   * @throws CipherlogError `ERR_UNAVAILABLE` if a group does not follow in time.
   */
  async #untilNameKeyHolds(namespace: string): Promise<void> {
    const { view, clock } = this
    const newest = view.current.registry.nameKeys.at(-1)
    if (newest === undefined || !view.logs.areMany || !this.names.areSeveral(namespace)) return
    const name = `${newest.version} ${namespace}`
    if (this.#nameKeysHold.has(name)) return
    for await (const { group, follows } of groupsFollowing(
      { view, clock },
      { number: newest.eventNumber },
      { namespace },
    )) {
      if (follows) continue
      throw new CipherlogError(
        'ERR_UNAVAILABLE',
        `Group ${group} has not taken over the newest name key, so nothing was written; try again once a majority of it runs.`,
      )
    }
    this.#nameKeysHold.add(name)
  }

  #knownSealing(place: CommandPlace): Sealing | undefined {
    const { young } = this.#options.view
    return young && this.#sealings.get(young)?.get(placeName(place))
  }

  #identity(): Identity {
    const { identity } = this.#options
    if (identity === undefined) {
      throw new CipherlogError('ERR_IDENTITY_MISSING', 'This log was opened for reading; connect with an identity.')
    }
    return identity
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
          const sealings = await this.#sealingsOf(writes)
          active = sealings[0]!.active
          await before
          contentKeys = await Promise.all(writes.map(({ place }, i) => this.#contentKeyFor(sealings[i]!, place)))
          // No await from here on, as in `#prepareContent`.
          for (const contentKey of contentKeys) this.#handInEnvelope(active, contentKey)
          const commands = writes.map((write, i) => this.#seal(write, sealings[i]!, contentKeys[i]!))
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

  /** All of one view, so that they have the same key version. */
  async #sealingsOf(writes: readonly Write[]): Promise<Sealing[]> {
    for (;;) {
      const sealings: Sealing[] = []
      for (const { place } of writes) sealings.push(await this.sealing(place))
      if (sealings.every(({ proven }) => proven === sealings[0]!.proven)) return sealings
    }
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
      const sealing = this.#knownSealing(place) ?? (await this.sealing(place))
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

/** @throws RangeError if the content fits no bundle. */
function openCommand(
  { op, key }: CommandPlace,
  content: Uint8Array,
  { identity, namespace, active, proven, patterns }: Sealing,
  { key: contentKey, envelope }: ContentKey,
  args: Uint8Array | undefined,
): Command {
  const { cluster, genesis } = proven.registry
  checkFits(content, genesis.limits.bodiesBytesMax)
  let pattern = patterns.find((known) => known.fits({ envelope, key, args }))
  if (pattern === undefined) {
    const commandId = new Uint8Array(16)
    const { name, keyset, suite } = namespace
    const like = { namespace: name, op, keyset, keyEpoch: active.keyEpoch, suite, commandId, key, envelope, args }
    patterns.push((pattern = new HeadPattern(cluster, identity.client, like)))
  }
  return { pattern, key, args, contentKey, content }
}

/** Names of machines, operations and namespaces have no spaces. */
function placeName({ namespace, machine, op, subject }: CommandPlace): string {
  const name = `${machine} ${op} ${namespace}`
  return subject === undefined ? name : `${name} ${toHex(subject)}`
}
