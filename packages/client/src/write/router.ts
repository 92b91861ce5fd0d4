/**
 * Routes commands to the log that serves their key. Each log has its own bundler and session.
 *
 * Invariants: the commands of one log keep the order in which they were enqueued. A command for a log that has ended
 * moves to the successor as it was sealed, and only once it is certain that the ended log has not applied it. A later
 * command for the same key does not overtake it, unless the caller names the log.
 */
import { toHex } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import type { CommandHead } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { envelopeAddedBy } from '../keys/added-envelope.ts'
import { noResult } from '../model/errors.ts'
import { Backlog } from './backlog.ts'
import { Bundler, type BundlerOptions, type QueuedCommands, type EnqueueOptions } from './bundler.ts'
import type { OpenLog } from '../trust/logs.ts'
import { retryTransient } from '../transport/read-retries.ts'
import { Rounds } from './rounds.ts'
import type { Command } from './seal-bundle.ts'
import type { SealedCommand, SessionOptions } from './session.ts'

/** The maximum number of envelopes that are kept for further logs. A client has one for each keyset and version. */
const envelopesMax = 64
/** A session without a bundle for this long may be closed to make room for large files. */
const idleSessionMs = 60_000

export interface RouterOptions extends SessionOptions, Pick<BundlerOptions, 'prove'> {}

export interface RouteOptions extends EnqueueOptions {
  /** Default: the log that serves the last command. */
  readonly log?: OpenLog | undefined
  /** With `log`: the commands use the session for prepares. */
  readonly isForPrepare?: boolean | undefined
}

export class Router {
  readonly #options: RouterOptions
  readonly #ofLog = new Map<OpenLog, Bundler>()
  /** Each prepare takes a bundle of its own, and a leader may hold it. So prepares have a session apart from other writes. */
  readonly #forPrepares = new Map<OpenLog, Bundler>()
  /** A session has one bundle in flight. So large files have a session of their own, while the client has room for it. */
  readonly #forBulk = new Map<OpenLog, Bundler>()
  /** When a log last had no room for that session, and the number and last sequence of each session that was open then. */
  readonly #crowded = new Map<OpenLog, { readonly at: number; readonly open: readonly string[] | undefined }>()
  readonly #rounds: Rounds
  /** Commands whose log is not known yet. Later commands wait behind them. */
  readonly #unrouted = new Backlog()
  /** Commands on their way from an ended log to its successor. Unrouted commands wait for them, never the reverse. */
  readonly #moving = new Backlog()
  /** Commands that put an envelope on a log, by hex of its id. Each log needs the envelopes that its commands name. */
  readonly #envelopes = new Map<string, SealedCommand>()
  /** Envelopes of {@link #envelopes} that a log was given. */
  readonly #given = new WeakMap<Bundler, Set<string>>()

  constructor(options: RouterOptions) {
    this.#options = options
    this.#rounds = new Rounds(options.clock)
    this.#bundlerOf(options.view.logs.root)
  }

  /** As {@link Bundler.enqueue}. */
  enqueue(
    commands: readonly Command[],
    resolve: QueuedCommands['resolve'],
    reject: QueuedCommands['reject'],
    options?: RouteOptions,
  ): void {
    const { logs } = this.#options.view
    const queued = { commands, resolve, reject, options }
    if (options?.log !== undefined) {
      const bundlers = options.isBulk === true ? this.#forBulk : this.#ofLog
      return this.#give(options.log, queued, options.isForPrepare === true ? this.#forPrepares : bundlers)
    }
    const log = this.#unrouted.isEmpty && this.#moving.isEmpty ? logs.at(() => routingKeyFor(commands)) : undefined
    if (log !== undefined) this.#giveInOrder(log, queued)
    else this.#findLog(queued, this.#unrouted)
  }

  /** Takes the command of an envelope that one log has already, for the other logs. */
  noteEnvelope(log: OpenLog, command: SealedCommand): void {
    this.#giveEnvelopes(this.#bundlerOf(log), [command])
  }

  /** Commands that were not sent reject with `ERR_CLOSED`. */
  close(): void {
    for (const bundlers of [this.#ofLog, this.#forPrepares, this.#forBulk])
      for (const bundler of bundlers.values()) bundler.close()
  }

  #findLog(queued: QueuedCommands, backlog: Backlog): void {
    const { view, replicas, deadlineMs } = this.#options
    const routingKey = () => routingKeyFor(queued.commands)
    const find = () => view.logs.find(routingKey)
    // Logs are opened concurrently, so each command's timeout starts now. The step passes an error on to the caller.
    const opening = retryTransient(replicas, { timeoutMs: deadlineMs, signal: queued.options?.deadline?.signal }, find)
    let isOpen = false
    opening.then(() => (isOpen = true), ignore)
    const give = (log: OpenLog): Promise<void> | void =>
      backlog === this.#moving || this.#moving.isEmpty
        ? this.#giveInOrder(log, queued)
        : this.#moving.drained.then(step)
    const step = (): Promise<void> | void => {
      // The directory may have changed while earlier commands waited.
      const log = isOpen ? view.logs.at(routingKey) : undefined
      return log === undefined ? opening.then(find).then(give) : give(log)
    }
    backlog.add(step, queued.reject)
  }

  /**
   * While an ended log that served the key still has commands, these join its queue instead of overtaking them. The log
   * refuses them all, and they move on in their order.
   */
  #giveInOrder(log: OpenLog, queued: QueuedCommands): void {
    const { logs } = this.#options.view
    for (const ended of logs.ended) {
      if (this.#ofLog.get(ended)?.hasCommands === true && logs.hasServed(ended.view, routingKeyFor(queued.commands))) {
        return this.#give(ended, queued)
      }
    }
    this.#give(log, queued)
  }

  #give(log: OpenLog, { commands, resolve, reject, options }: QueuedCommands, bundlers = this.#ofLog): void {
    const bundler = this.#bundlerOf(log, bundlers)
    if (this.#options.view.logs.areMany) this.#giveEnvelopes(bundler, commands)
    bundler.enqueue(commands, resolve, reject, options)
  }

  #bundlerOf(log: OpenLog, bundlers = this.#ofLog): Bundler {
    let bundler = bundlers.get(log)
    if (bundler === undefined) {
      const { view, replicas } = log
      const { identity, clock, random, deadlineMs, prove } = this.#options
      const rounds = bundlers === this.#ofLog ? this.#rounds : undefined
      const substitute = bundlers === this.#forBulk ? () => this.#commonIfCrowded(log) : undefined
      const moveOn = (queued: readonly QueuedCommands[]): void =>
        queued.forEach((each) => this.#findLog(each, this.#moving))
      bundler = new Bundler({ view, replicas, identity, clock, random, deadlineMs, moveOn, rounds, prove, substitute })
      bundlers.set(log, bundler)
    }
    return bundler
  }

  /**
   * Gives large files to the common bundler if more than half of the client's sessions may be in use. Each connection that
   * asks uses one of those. So even if all ask at once, their further sessions close only idle ones.
   *
   * The session of a process that has ended stays open. Only a second look shows that it is idle.
   */
  async #commonIfCrowded(log: OpenLog): Promise<Bundler | undefined> {
    const { identity, clock } = this.#options
    const { at = -Infinity, open: before = [] } = this.#crowded.get(log) ?? {}
    if (clock.monotonic() - at < idleSessionMs) return this.#bundlerOf(log)
    const { sessionsPerClientMax } = log.view.current.registry.genesis.limits
    const sessions = await log.replicas.read((connection) => connection.session(identity.client)).catch(noResult)
    const open = sessions?.open?.map(({ number, lastSequence }) => `${number}/${lastSequence}`)
    const used = open?.filter((each) => !before.includes(each)).length ?? Infinity
    this.#crowded.delete(log)
    if (2 * used <= sessionsPerClientMax) return undefined
    this.#crowded.set(log, { at: clock.monotonic(), open })
    return this.#bundlerOf(log)
  }

  /**
   * Puts envelopes on a log ahead of the commands that name them. A log rejects an envelope that it already has, which
   * is harmless.
   */
  #giveEnvelopes(bundler: Bundler, commands: readonly Command[]): void {
    const given = this.#given.get(bundler) ?? new Set<string>()
    this.#given.set(bundler, given)
    for (const command of commands) {
      const own = 'template' in command ? undefined : envelopeOf(command.head)
      if (own !== undefined) {
        given.add(own)
        this.#envelopes.set(own, command as SealedCommand)
        if (this.#envelopes.size > envelopesMax) this.#envelopes.delete(this.#envelopes.keys().next().value!)
        continue
      }
      const named = 'template' in command ? command.template.envelope : command.head.envelope
      const name = named && toHex(named)
      const envelope = name === undefined || given.has(name) ? undefined : this.#envelopes.get(name)
      if (envelope === undefined) continue
      given.add(name!)
      bundler.enqueue([envelope], ignore, ignore)
    }
  }
}

/** If an envelope fails, the commands that name it report the error. */
const ignore = (): void => undefined

/** The routing key of commands that stay together. An envelope goes with the command that names it. */
function routingKeyFor(commands: readonly Command[]): Uint8Array {
  const command = commands.at(-1)!
  return 'template' in command
    ? routingKeyOf(command.template.namespace, command.key)
    : routingKeyOf(command.head.namespace, command.head.key)
}

/**
 * The id, in hex, of the envelope that a command puts on the log. Undefined if it has a subject and so must stay in one
 * log.
 */
function envelopeOf(head: CommandHead): string | undefined {
  const { op, args } = head
  if (op !== 'envelope' || args === undefined || envelopeAddedBy(head)?.subject !== undefined) return undefined
  return toHex(labelledHash(labels.envelopeId, args))
}
