/**
 * Finds the logs of a cluster, by routing key or by id. In a cluster with one log the result is always the root log,
 * and no replica is asked.
 *
 * A client that uses few groups fetches only their part of the directory. Once it needs more, it always fetches all of it.
 *
 * Invariant: a routing key is looked up in a directory that is as fresh as the registry must be for sealing. Otherwise
 * nodes that have left a group could sign for it forever.
 */
import {
  CipherlogError,
  compareBytes,
  concatBytes,
  equalBytes,
  errorCode,
  PolicyError,
  sleep,
  toHex,
} from '@cipherlog/core'
import { splitOrigin, type GroupEntry, type SuccessorStart } from '@cipherlog/format'
import { hasDirectory, rangeContains, routingKeyOf } from '@cipherlog/registry'
import { logEnded, noResult } from '../model/errors.ts'
import { keyBefore } from '../model/key-before.ts'
import type { Connection, Dial } from '../transport/connection.ts'
import { BehindError, Replicas } from '../transport/replicas.ts'
import { Directory } from './directory.ts'
import { followRescue } from './interim/rescued-tip.ts'
import { isRecent } from './clocks.ts'
import { GroupView } from './group-view.ts'
import { GroupLineage, RootLineage, type Lineage } from './lineage.ts'
import { originOf, type LogId, type LogView } from './log-view.ts'
import type { RegistryView, RegistryViewOptions } from './registry-view.ts'
import { checkGroupsKept } from './restore-losses.ts'
import { TrustedState } from './trusted-state.ts'

/** Each further group costs a request for a larger part of the directory. Beyond this many, all of it is fetched. */
const partKeysMax = 4

/** A log and the replicas that have it. */
export interface OpenLog {
  readonly view: LogView
  readonly replicas: Replicas
}

interface GroupLog extends OpenLog {
  readonly view: GroupView
}

export interface LogsOptions extends Omit<RegistryViewOptions, 'trustPolicy' | 'learn'> {
  readonly view: RegistryView
}

export class Logs {
  readonly root: OpenLog & { readonly view: RegistryView }
  readonly #options: LogsOptions
  #directory: Directory | undefined
  /** A routing key of each group in use. Undefined once the whole directory is needed. */
  #partKeys: readonly Uint8Array[] | undefined = []
  #renewing: Promise<Directory> | undefined
  /** Logs whose trusted state is loaded, by group id in hex. Their replicas may not have been contacted yet. */
  readonly #known = new Map<string, Promise<GroupLog>>()
  readonly #opened = new Map<string, OpenLog>()
  /** Computed on demand from the directory and the opened logs. */
  #ended: readonly OpenLog[] | undefined
  readonly #opening = new Map<string, Promise<OpenLog>>()
  /** The first leaves of groups that are proven, or are being proven. */
  readonly #starts = new Map<string, Promise<SuccessorStart>>()
  /** The trusted states of the known groups and of the groups that they succeed. */
  readonly #trusted = new Map<string, Promise<TrustedState>>()
  /** The replicas of each group. They learn the addresses of new members from each new directory. */
  readonly #replicasOfGroups = new Map<GroupEntry, Replicas>()

  constructor(options: LogsOptions) {
    this.#options = options
    this.root = { view: options.view, replicas: options.replicas }
  }

  /** Whether the root log has handed its data over to groups, as far as this client has proven. */
  get areMany(): boolean {
    return this.#directory !== undefined || hasDirectory(this.#options.view.current.batchRecord)
  }

  /** The opened logs that have successors in the directory, oldest first. */
  get ended(): readonly OpenLog[] {
    return (this.#ended ??= (this.#directory?.entries ?? [])
      .filter(({ successors }) => successors !== undefined)
      .flatMap(({ number, group }) => (number === 0 ? this.root : (this.#opened.get(toHex(group)) ?? []))))
  }

  /** The log that serves a routing key. Undefined if a replica must be asked first. */
  at(routingKey: () => Uint8Array): OpenLog | undefined {
    if (!this.areMany) return this.root
    const directory = this.#directory
    if (directory === undefined || !this.#isFresh(directory)) return undefined
    const entry = directory.find(routingKey())
    return entry && this.#opened.get(toHex(entry.group))
  }

  /** As {@link Logs.at}, but asks replicas where necessary. */
  async find(routingKey: () => Uint8Array): Promise<OpenLog> {
    const known = this.at(routingKey)
    if (known !== undefined) return known
    const key = routingKey()
    let directory = this.#directory !== undefined && this.#isFresh(this.#directory) ? this.#directory : undefined
    while (directory === undefined || (!directory.isWhole && directory.find(key) === undefined)) {
      // A request in flight may bring the group too.
      if (this.#renewing === undefined && this.#directory?.find(key) === undefined) this.#addToPart(key)
      directory = await this.#renewPart()
    }
    return this.#open(directory.at(key))
  }

  #addToPart(routingKey: Uint8Array): void {
    const keys = this.#partKeys?.filter((key) => !equalBytes(key, routingKey))
    this.#partKeys = keys !== undefined && keys.length < partKeysMax ? [...keys, routingKey] : undefined
  }

  async #freshDirectory(): Promise<Directory> {
    const directory = this.#directory
    return directory?.isWhole === true && this.#isFresh(directory) ? directory : this.renew()
  }

  /**
   * The log that serves the keys of a namespace that follow `after`.
   * @param prefix - the prefix of the wanted keys.
   * @returns also `last`, the upper bound of that log's keys, if the next log may have more.
   */
  async behind(
    namespace: string,
    after: Uint8Array,
    prefix: Uint8Array = new Uint8Array(0),
  ): Promise<{ readonly log: OpenLog; readonly last?: Uint8Array }> {
    if (!this.areMany) return { log: this.root }
    await this.#freshDirectory()
    const next = concatBytes(after, Uint8Array.of(0))
    let routingKey = routingKeyOf(namespace, compareBytes(next, prefix) < 0 ? prefix : next)
    let log = await this.find(() => routingKey)
    let last = this.#lastKeyOf(namespace, routingKey, prefix)
    // `after` may itself be the last key of a log, so that the wanted keys begin in the next one.
    while (last !== undefined && compareBytes(after, last) >= 0) {
      routingKey = this.#directory!.at(routingKey).to!
      log = await this.find(() => routingKey)
      last = this.#lastKeyOf(namespace, routingKey, prefix)
    }
    return last === undefined ? { log } : { log, last }
  }

  /**
   * The last key before the next log's range. Undefined if the log of `routingKey` has the last keys with the prefix.
   */
  #lastKeyOf(namespace: string, routingKey: Uint8Array, prefix: Uint8Array): Uint8Array | undefined {
    const { to } = this.#directory!.at(routingKey)
    const first = routingKeyOf(namespace, prefix)
    const isInside = to !== undefined && to.length > first.length && equalBytes(to.subarray(0, first.length), first)
    return isInside ? keyBefore(to.subarray(routingKeyOf(namespace).length)) : undefined
  }

  /** The logs that have the newest commands of a namespace, or of all namespaces. */
  async newestOf(namespace?: string): Promise<OpenLog[]> {
    if (!this.areMany) return [this.root]
    return Promise.all((await this.groupsOf(namespace)).map((entry) => this.#open(entry)))
  }

  /** As {@link Logs.newestOf} in a cluster with many logs. No group is asked, so one that is down is listed too. */
  async groupsOf(namespace?: string): Promise<GroupEntry[]> {
    const { entries } = await this.#freshDirectory()
    return entries.filter(
      (entry) => entry.successors === undefined && (namespace === undefined || servesNamespace(entry, namespace)),
    )
  }

  /** Fetches the first directory after a restore. @throws PolicyError `ERR_POLICY_RESTORED` if a group has lost verified leaves. */
  async requireNoLosses(): Promise<void> {
    if (this.areMany && this.#directory === undefined && this.#mayHaveLosses) await this.#renewPart()
  }

  /** A restore that the trust policy does not name may have lost leaves of any group. */
  get #mayHaveLosses(): boolean {
    const { generation, trustPolicy } = this.#options.view.current.policy
    return generation > trustPolicy.generation
  }

  /** The groups that serve data, from a newly fetched directory. A cluster with one log has none, and no replica is asked. */
  async servingGroups(): Promise<GroupEntry[]> {
    return this.areMany ? (await this.renew()).entries.filter(({ successors }) => successors === undefined) : []
  }

  /**
   * The known log with an origin, ended or not. Undefined if this client knows none, as for another cluster's origin.
   */
  named(origin: string): LogId | undefined {
    const { view } = this.#options
    const entry = this.#directory?.withId(splitOrigin(origin).group)
    return view.logAt(origin) ?? (entry !== undefined && originOf(view, entry) === origin ? entry : undefined)
  }

  /**
   * As {@link Logs.named}. Another client may know of newer groups, and replicas publish one after the other. So each replica
   * is asked for its directory before the log counts as unknown.
   */
  async lookUp(origin: string): Promise<LogId | undefined> {
    if (this.generationOf(origin) === undefined) return undefined
    await this.#renewUntil(() => this.named(origin) !== undefined)
    return this.named(origin)
  }

  /** As {@link Logs.lookUp}. @throws PolicyError `ERR_POLICY_ORIGIN` if the cluster has no such log. */
  async require(origin: string): Promise<LogId> {
    const log = await this.lookUp(origin)
    if (log !== undefined) return log
    throw new PolicyError(
      'ERR_POLICY_ORIGIN',
      `This cluster has no log ${origin}: the position is of another cluster, or a restore has removed its group.`,
    )
  }

  /** The generation in an origin; undefined if the origin is of another cluster. Such a log need not exist. */
  generationOf(origin: string): number | undefined {
    const ofCluster = (text: string) => /^(.+)\/[0-9a-f]{32}\/(0|[1-9][0-9]{0,14})$/.exec(text) ?? []
    const [, cluster, generation] = ofCluster(origin)
    return cluster === ofCluster(this.root.view.trusted.origin)[1] ? Number(generation) : undefined
  }

  /** Whether the range of a log, ended or not, includes a routing key. */
  hasServed(log: LogId, routingKey: Uint8Array): boolean {
    if (equalBytes(log.group, this.root.view.group)) return true
    const entry = this.#directory?.of(log)
    return entry !== undefined && rangeContains(entry, routingKey)
  }

  /** Runs `read` on a log or, if that has ended, on a successor that has its leaves, sessions and idempotency keys. */
  readingSuccessorOf<T>(log: LogId, read: (log: OpenLog) => Promise<T>): Promise<T> {
    return this.unlessEnded(async () => {
      const directory = this.#directory
      // The directory has no entry for a generation of the root log that a restore ended.
      const entry = equalBytes(log.group, this.root.view.group) ? directory?.entries[0] : directory?.of(log)
      if (entry?.successors !== undefined && !directory!.isWhole) return read(await this.successorOf(entry))
      return read(await (entry === undefined ? this.of(log) : this.#open(directory!.successorOf(entry))))
    })
  }

  /** Runs `read` on the log that serves a routing key. If that log has ended, `read` runs again on its successor. */
  reading<T>(routingKey: () => Uint8Array, read: (log: OpenLog) => Promise<T>): Promise<T> {
    return this.unlessEnded(() => {
      const known = this.at(routingKey)
      return known === undefined ? this.find(routingKey).then(read) : read(known)
    })
  }

  /** Repeats `read` as long as it meets a log that has ended. `read` must look the logs up again each time. */
  async unlessEnded<T>(read: () => Promise<T>): Promise<T> {
    const { replicas, clock, readMsMax } = this.#options
    const deadline = clock.monotonic() + readMsMax
    for (let attempt = 0; ; attempt++) {
      // Another call may learn of the successors during the read, and then there is nothing to wait for.
      const before = this.#directory
      try {
        return await read()
      } catch (error) {
        if (errorCode(error) !== logEnded) throw error
        const directory = await (this.#directory === undefined ? this.newestDirectory() : this.#renewPart())
        if (directory === undefined || (before !== undefined && sameGroups(before, directory))) {
          // The successors are there as soon as the root log has recorded the end.
          const pause = replicas.backoff(attempt)
          if (clock.monotonic() + pause > deadline) {
            throw new CipherlogError(
              'ERR_UNAVAILABLE',
              'The log has ended, and the root log does not name its successor yet; try again.',
              { cause: error },
            )
          }
          await sleep(clock, pause)
        }
      }
    }
  }

  /** The log of an id, ended or not. @throws BehindError if the newest directory has none. */
  async of(log: LogId): Promise<OpenLog> {
    if (equalBytes(log.group, this.root.view.group)) return this.root
    const entry = this.#directory?.of(log) ?? (await this.renew()).of(log)
    if (entry === undefined) throw new BehindError(`The root log names no group ${toHex(log.group)}; ask again.`)
    return this.#open(entry)
  }

  /** Whether other logs have the data of this one now. False if no replica can say. */
  async hasEnded(log: LogId): Promise<boolean> {
    const renewed = this.#directory?.of(log) === undefined ? this.newestDirectory() : this.#renewPart()
    return (await renewed.catch(noResult))?.of(log)?.successors !== undefined
  }

  /** The logs that now have the data of this one: the log itself, or its successors if it has ended. */
  async successorsOf(log: LogId): Promise<readonly LogId[]> {
    const directory = await this.newestDirectory()
    const entry = directory?.of(log)
    return entry === undefined ? [log] : directory!.successorsOf(entry)
  }

  /** A log that has the sessions of an ended one, and has not ended itself. */
  async successorOf(log: LogId): Promise<OpenLog> {
    const directory = await this.renew()
    const entry = directory.of(log)
    if (entry === undefined) throw new BehindError(`The root log names no group ${toHex(log.group)}; ask again.`)
    return this.#open(directory.successorOf(entry))
  }

  /** As {@link Logs.successorOf} if the log has ended, and otherwise undefined. */
  async successorIfEnded(log: LogId): Promise<OpenLog | undefined> {
    return this.areMany && (await this.hasEnded(log)) ? this.successorOf(log) : undefined
  }

  /**
   * The newest directory. Undefined if the newest checkpoint shows a cluster with one log, which has none to wait for.
   */
  async newestDirectory(): Promise<Directory | undefined> {
    const isOne = this.#directory === undefined && !hasDirectory((await this.#options.view.refresh()).batchRecord)
    return isOne ? undefined : this.renew()
  }

  /** Asks the root log for its newest directory, with all entries. */
  async renew(): Promise<Directory> {
    this.#partKeys = undefined
    const directory = await this.#renewPart()
    // A request for a part was in flight.
    return directory.isWhole ? directory : this.#renewPart()
  }

  /** Asks for the newest entries of all logs that this client knows, and of the groups that serve its routing keys. */
  #renewPart(): Promise<Directory> {
    const { view, replicas } = this.#options
    if (this.#mayHaveLosses) this.#partKeys = undefined
    this.#renewing ??= replicas
      .read((connection) => Directory.fetch(connection, view, this.#partKeys))
      .then(async (directory) => {
        // A handle belongs to one generation, so its first directory shows every restore of the cluster.
        if (this.#directory === undefined) {
          await checkGroupsKept(view.current.policy, directory.entries, (entry) =>
            this.#trustedAfterRescue(directory, entry),
          )
        }
        // Any group may be opened now, and later directories must have it.
        if (directory.isWhole) this.#partKeys = undefined
        this.#directory = directory
        this.#ended = undefined
        this.#learnAddresses()
        return directory
      })
      .finally(() => (this.#renewing = undefined))
    return this.#renewing
  }

  /** The group is not open yet, so its successor's members are asked one after the other. */
  async #trustedAfterRescue(directory: Directory, entry: GroupEntry): Promise<TrustedState> {
    const { view, replicas } = this.#options
    const trusted = await this.#trustedStateOf(entry)
    await followRescue(trusted, view.current.policy, async (prove) => {
      const successor = directory.successorOf(entry)
      let failure: unknown
      for (const address of new Set([...replicas.addresses, ...addressesOf(directory, successor, replicas)])) {
        try {
          return await prove(replicas.connection(address).inGroup(successor.group))
        } catch (error) {
          failure = error
        }
      }
      throw failure
    })
    return trusted
  }

  #learnAddresses(): void {
    for (const [entry, ofGroup] of this.#replicasOfGroups) ofGroup.learn(addressesOf(this.#directory!, entry, ofGroup))
  }

  /** Closes the connections to groups, and saves their trusted state. */
  async close(): Promise<void> {
    const loaded = await Promise.allSettled(this.#known.values())
    const logs = loaded.flatMap((log) => (log.status === 'fulfilled' ? [log.value] : []))
    for (const { replicas } of logs) replicas.close()
    await Promise.all(logs.map(({ view }) => view.trusted.flush()))
  }

  async #renewUntil(holds: () => boolean): Promise<void> {
    const { replicas } = this.#options
    // A request that is already in flight may be too old, so there is one more attempt than there are replicas.
    for (let asked = 0; !holds() && asked <= replicas.addresses.length; asked++) {
      if (asked > 1) replicas.next(replicas.preferred)
      await this.newestDirectory()
    }
  }

  #isFresh({ checkpoint }: Directory): boolean {
    return isRecent(checkpoint, this.#options)
  }

  #open(entry: GroupEntry): Promise<OpenLog> {
    return once(this.#opening, entry, async () => {
      const log = entry.number === 0 ? this.root : await this.#know(entry)
      if (log !== this.root) await log.replicas.read((connection) => acceptNewest(log.view, connection))
      this.#opened.set(toHex(entry.group), log)
      this.#ended = undefined
      return log
    })
  }

  #know(entry: GroupEntry): Promise<GroupLog> {
    return once(this.#known, entry, () => this.#load(entry))
  }

  #trustedStateOf(entry: GroupEntry): Promise<TrustedState> {
    const { view, memory } = this.#options
    return once(this.#trusted, entry, () => TrustedState.load(originOf(view, entry), memory))
  }

  #startOf(entry: GroupEntry): Promise<SuccessorStart> {
    return once(this.#starts, entry, async () => {
      const { view, replicas } = await this.#know(entry)
      return replicas.read((connection) => view.proveStart(connection))
    })
  }

  #lineageOf(log: GroupEntry): Lineage {
    const { view } = this.#options
    const directory = this.#directory!
    const groups = [log, ...directory.groupsBefore(log)].map((entry) => ({
      generation: entry.generation,
      origin: originOf(view, entry),
      before: directory.before(entry).map(({ generation }) => generation),
      start: () => this.#startOf(entry),
    }))
    return new GroupLineage(new RootLineage(view.current.policy, directory.entries[0]!.generation), groups)
  }

  /** Loads the trusted state of a group and of the groups that it succeeds. No replica is asked. */
  async #load(entry: GroupEntry): Promise<GroupLog> {
    const { view: root, replicas: ofRoot, clock, random, readMsMax } = this.#options
    const before = await Promise.all(
      this.#directory!.groupsBefore(entry).map(async (each) => {
        return { group: each.group, generation: each.generation, trusted: await this.#trustedStateOf(each) }
      }),
    )
    const trusted = await this.#trustedStateOf(entry)
    const { routes } = ofRoot
    if (routes !== undefined) routes.onBalancer = () => this.#learnAddresses()
    await routes?.settled
    const addresses = addressesOf(this.#directory!, entry, ofRoot)
    const endpoints = addresses.length === 0 ? ofRoot.addresses : addresses
    const replicas = new Replicas({
      endpoints,
      dial: dialGroup(ofRoot, entry.group),
      routes,
      root: ofRoot,
      clock,
      random,
      readMsMax,
      // The group may have moved. If the root log does not answer either, the waiting calls report their own errors.
      onExhausted: () => void this.#renewPart().catch(() => undefined),
    })
    this.#replicasOfGroups.set(entry, replicas)
    const view: GroupView = new GroupView({
      root,
      directory: () => this.#directory!,
      renew: () => this.#renewPart(),
      renewUntil: (holds) => this.#renewUntil(holds),
      openRoot: (note) => ofRoot.read((connection) => root.openInherited(connection, note)),
      newest: () => replicas.read((connection) => acceptNewest(view, connection)),
      entry,
      trusted,
      before,
      lineage: () => this.#lineageOf(entry),
    })
    return { view, replicas }
  }
}

/** Starts `work` once for each group, and again after it has failed. */
function once<T>(results: Map<string, Promise<T>>, { group }: GroupEntry, work: () => Promise<T>): Promise<T> {
  const name = toHex(group)
  let result = results.get(name)
  if (result === undefined) {
    result = work()
    results.set(name, result)
    result.catch(() => results.delete(name))
  }
  return result
}

/** The addresses of a group's members and of its successors' members, who answer for it after its own have left. */
function addressesOf(directory: Directory, log: GroupEntry, replicas: Replicas): string[] {
  const entry = directory.of(log) ?? log
  const members = [entry, ...directory.successorsOf(entry)].flatMap((each) => each.members.members)
  return members
    .map((member) => toHex(member.peerId))
    .map((peerId) => replicas.addressOf({ peerId, apiAddress: directory.addresses.get(peerId) ?? '' }))
    .filter((address) => address !== '')
}

const acceptNewest = async (view: LogView, connection: Connection): Promise<unknown> =>
  view.accept(connection, (await connection.checkpoint()).checkpoint)

/**
 * Groups share the connections of the root log. These may be reopened when other TLS keys are listed, so each call
 * looks up the current one.
 */
function dialGroup(replicas: Replicas, group: Uint8Array): Dial {
  return (address) => {
    let last: { readonly shared: Connection; readonly connection: Connection } | undefined
    return new Proxy({} as Connection, {
      get(_target, name) {
        // Shared connections are closed with the root log.
        if (name === 'close') return () => undefined
        const shared = replicas.connection(address)
        if (last?.shared !== shared) last = { shared, connection: shared.inGroup(group) }
        const { connection } = last
        const found: unknown = Reflect.get(connection, name)
        return typeof found === 'function' ? (found.bind(connection) as unknown) : found
      },
    })
  }
}

/** Whether the same groups serve data in both directories. */
function sameGroups(a: Directory, b: Directory): boolean {
  const ended = ({ entries }: Directory): number => entries.filter(({ successors }) => successors !== undefined).length
  return a.entries.length === b.entries.length && ended(a) === ended(b)
}

/** Whether the range of a group has keys of a namespace. */
export function servesNamespace({ from, to }: GroupEntry, namespace: string): boolean {
  const begin = routingKeyOf(namespace)
  const end = concatBytes(begin.subarray(0, -1), Uint8Array.of(1))
  return compareBytes(from, end) < 0 && (to === undefined || compareBytes(begin, to) < 0)
}
