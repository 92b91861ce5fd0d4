/**
 * Fills the tables of a view, and keeps them up to date until something fails.
 *
 * A load notes the present, reads each namespace, and then applies the log from that moment on. So it needs no history of a `kv`
 * namespace, and what has changed during the list is written again.
 *
 * Invariant: no cursor is stored before the follower has passed all that the load has read. A restore that loses one of those
 * rows therefore also loses the cursor.
 */
import { CipherlogError, errorCode } from '@cipherlog/core'
import { nameKeyVersionOf } from '@cipherlog/format/name-key'
import { erasureEndsBatchSince } from '@cipherlog/registry'
import type { Store, ViewState } from '@cipherlog/sql/store'
import { howToSkip, type Row } from '@cipherlog/sql/table'
import { writerOf } from '@cipherlog/value/attribution'
import type { UnreadableValue } from '@cipherlog/value/content'
import { ListedNames } from '../read/list-cursor.ts'
import { listAs, type ListedPut } from '../read/listing.ts'
import { readEachWithDeadline, readWithDeadline, retryTransient } from '../transport/read-retries.ts'
import { refreshByQuorum } from '../trust/namespaces.ts'
import type { LogContext, StoredEntry } from '../watch/log-entry.ts'
import { lost } from '../watch/proven/accepted-losses.ts'
import { firstCursorOf } from '../watch/proven/first-cursor.ts'
import { Follower, type FollowedLeaf } from '../watch/proven/follower.ts'
import { describeRecord } from '../watch/unreadable.ts'
import { applyEntry, erasesSubject } from './apply-entry.ts'
import {
  basisOf,
  definitionsOf,
  layoutsOf,
  misfitHandlerOf,
  notGranted,
  requireNamespaces,
  type Source,
} from './source.ts'

/** The listed values of one SQLite transaction. */
const [batchRowsMax, batchBytesMax] = [1024, 4 * 2 ** 20]
/** A clock may be set back by this much before expired rows are fetched again. */
const clockStepMsMax = 1000
/** A follower waits for a cluster without end, so a load fails after this many ticks without progress. */
const idleTicksMax = 120

type Apply = ConstructorParameters<typeof Follower>[3]

/** A new feed can continue at once. It decides by the proven registry whether the rows can stay. */
export class Interrupted extends Error {}

/** The log alone cannot bring the rows up to date, so the view has to load again. One replica's refusal never shows that. */
export class Outdated extends Interrupted {}

export class Feed {
  /** Resolves when the tables have all that was acknowledged before the feed began. */
  readonly ready: Promise<void>
  /** The tables that lack a value for want of a key, each with the error for a query that reads it. */
  readonly lackingKeys: Map<string, CipherlogError>
  readonly #source: Source
  readonly #store: Store
  readonly #stopped = new AbortController()
  #follower: Follower | undefined
  #cursor: string | undefined
  /** Whether a load has been completed, so that the next feed can continue at the cursor. */
  #hasRows: boolean
  #isLoaded = false
  #hasSkipped = false
  #idleTicks = 0
  /**
   * Counts the writes that came without their content. Unless such a write is lost, a later command has replaced or erased it.
   * Until that command is applied, the tables show a state that never existed.
   */
  readonly #gaps = { seen: 0, closed: 0 }

  /** @param before - the feed that has ended, unless this is the first one of its view. */
  constructor(source: Source, store: Store, before?: Feed) {
    this.#source = source
    this.#store = store
    this.#cursor = store.state.cursor
    this.lackingKeys = new Map(before?.lackingKeys)
    if (before !== undefined) {
      this.#cursor = before.error instanceof Outdated || !before.#hasRows ? undefined : before.#cursor
      this.#hasSkipped = before.#hasSkipped
    }
    this.#hasRows = this.#cursor !== undefined
    this.ready = this.#start()
    this.ready.catch((error: unknown) => this.stop(error))
  }

  /** Why the feed has ended; undefined while it runs. */
  get error(): unknown {
    return this.#stopped.signal.reason
  }

  /** After this call, only {@link Feed.tick} uses the store. */
  stop(error: unknown): void {
    if (this.error === undefined) this.#source.onChange()
    this.#stopped.abort(error)
    this.#follower?.stop(error)
  }

  /** Calls `read` at a moment when the tables show whole transactions, and no expired value. */
  async read<T>(linearizable: boolean, read: () => T): Promise<T> {
    await this.ready
    const { view, replicas } = this.#source.context
    if (linearizable && view.freshOrUndefined === undefined) await readWithDeadline(replicas, {}, () => view.fresh())
    if (linearizable) await this.#barrier()
    while (this.#gaps.closed < this.#gaps.seen) await this.#barrier()
    this.#stopped.signal.throwIfAborted()
    this.#tidy()
    this.#stopped.signal.throwIfAborted()
    return read()
  }

  /** Call it once a second. */
  tick(): void {
    if (this.#isLoaded) this.#tidy()
    else if (++this.#idleTicks > idleTicksMax)
      this.stop(new CipherlogError('ERR_TIMEOUT', 'The load of the view makes no progress; check `cipherlog status`.'))
  }

  /** Removes expired rows. A failure ends the feed. */
  #tidy(): void {
    try {
      this.#store.expire(this.#now)
      this.#store.removeRemainsIfDue(this.#source.expiryRewriteMs)
      this.#requireCurrent()
    } catch (error) {
      this.stop(error)
    }
  }

  /** A quiet log proves no recent time, so this machine's clock stands in. */
  get #now(): number {
    const { clock, view } = this.#source.context
    return Math.max(clock.now(), view.logTime ?? 0)
  }

  /** A search through the log counts as progress. */
  get #context(): LogContext {
    return { ...this.#source.context, onSearch: () => void (this.#idleTicks = 0) }
  }

  get #isCurrent(): boolean {
    const { basis, expiredUntil = 0 } = this.#store.state
    return basis === basisOf(this.#source) && expiredUntil <= this.#now + clockStepMsMax
  }

  #requireCurrent(): void {
    this.#stopped.signal.throwIfAborted()
    if (!this.#isCurrent)
      throw new Outdated('The keys or settings of a namespace have changed, or the clock was wrong.')
  }

  async #start(): Promise<void> {
    const [source, store, { signal }] = [this.#source, this.#store, this.#stopped]
    const { view, replicas } = source.context
    await readWithDeadline(replicas, { signal }, () => view.refresh().then(() => requireNamespaces(source)))
    signal.throwIfAborted()
    // The program that has filled the file may have accepted losses which this one does not accept.
    const [{ losses: lacking = [] }, { losses }] = [store.state, source.context]
    if (this.#cursor === undefined || !this.#isCurrent || !lacking.every((position) => losses?.has(position))) {
      this.#hasRows = this.#hasSkipped = false
      this.lackingKeys.clear()
      this.#cursor = await this.#load()
    } else {
      store.resume(layoutsOf(source))
      for (const position of lacking) losses?.report(position)
    }
    const follower = this.#follow(source.namespaces, this.#cursor, (leaves, cursor) =>
      // Such an error can be the claim of one replica, so it must not count as the follower's.
      this.#advance(leaves, cursor).catch((error: unknown) => this.stop(interruptedIfLost(error))),
    )
    void follower.ended.then(() => this.stop(endOfFollower(follower.error)))
    await this.#barrier()
    this.#requireCurrent()
    this.#isLoaded = this.#hasRows = true
    store.change((state) => this.#noteCursor(state, this.#cursor))
    store.expire(this.#now)
    store.removeRemains()
    const report = misfitHandlerOf(source)
    if (report !== undefined) for (const misfit of store.problems()) report(misfit)
  }

  #follow(namespaces: readonly string[], after: string | undefined, apply: Apply, context = this.#context): Follower {
    this.#stopped.signal.throwIfAborted()
    return (this.#follower = new Follower(context, { namespaces }, after, (leaves, cursor) => {
      this.#idleTicks = 0
      return apply(leaves, cursor)
    }))
  }

  /** It may end within a transaction across groups. The follower after the load applies the other parts before any query. */
  async #readToEnd(namespaces: readonly string[], after: string | undefined, apply: Apply): Promise<void> {
    const follower = this.#follow(namespaces, after, apply, { ...this.#context, isListed: true })
    await follower.barrier().finally(() => follower.stop())
    await follower.ended
  }

  async #barrier(): Promise<void> {
    const { seen } = this.#gaps
    await this.#follower!.barrier().catch((error: unknown) => this.stop(endOfFollower(error)))
    this.#stopped.signal.throwIfAborted()
    this.#gaps.closed = Math.max(this.#gaps.closed, seen)
  }

  /** @returns the cursor from which the log must be applied. */
  async #load(): Promise<string> {
    const source = this.#source
    const { context, namespaces } = source
    const definitions = definitionsOf(source)
    this.#store.reset(layoutsOf(source), source.schema, basisOf(source))
    for (const name of namespaces) {
      const mayRead = await context.view.find(
        ({ registry, batchRecord }) => registry.mayRead(context.self, name, batchRecord.logTime) || undefined,
      )
      if (!mayRead) throw notGranted(name)
    }
    let cursor = await Follower.present(context, { namespaces }, this.#stopped.signal)
    // That cursor can lie before the command which has made this load necessary.
    await this.#readToEnd(namespaces, cursor, (_, newer) => void (cursor = newer))
    const logs = definitions.filter(({ machine }) => machine === 'log').map(({ name }) => name)
    // Logs come first, because their old erasures must not meet listed values.
    if (logs.length > 0) {
      const { signal } = this.#stopped
      const first = await retryTransient(context.replicas, { signal }, () =>
        firstCursorOf(this.#context, { namespaces: logs }, { skipsExpired: true, signal }),
      )
      await this.#readToEnd(logs, first, (leaves) => {
        this.#requireCurrent()
        this.#store.change((state) => this.#apply(leaves, state))
      })
    }
    for (const name of namespaces) if (!logs.includes(name)) await this.#list(name)
    this.#requireCurrent()
    this.#store.indexNames(layoutsOf(source))
    return cursor
  }

  async #list(namespace: string): Promise<void> {
    const { context } = this.#source
    const { view, replicas, reader } = context
    const listed = new ListedNames()
    // The only member would confirm its own list.
    const confirmed = view.logs.areMany || view.signers.members.length > 1
    const options = {
      allPartitions: true,
      confirmed,
      onProblem: (problem: UnreadableValue) => this.#skip(namespace, problem),
    }
    const batches = readEachWithDeadline<ListedPut[]>(replicas, {}, ({ last }) => {
      const after = last && listed.cursorAt(last.at(-1)!.key)
      return this.#inBatches(listAs((found) => found, context, { namespace }, options, { after }, listed))
    })
    const table = this.#store.tables.get(namespace)!
    const { names } = reader
    const current = names.areSeveral(namespace) ? names.versionsOf(namespace).current : undefined
    const rowOf = ({ entry, put: { head, client, logTime: time } }: ListedPut): Row => {
      const record = Object.assign(entry, { writer: writerOf(view.current.registry, client) })
      const earlierKey = current === undefined || nameKeyVersionOf(head.key!) === current ? undefined : head.key
      const key = earlierKey === undefined ? head.key! : names.keyOf(namespace, record.name, record.partition)
      return { key, otherKey: earlierKey, record, time, expires: record.expiresAt }
    }
    for await (const batch of batches) {
      this.#requireCurrent()
      const rows = batch.map(rowOf)
      // With several name keys, a list that is resumed may have a name twice.
      this.#store.change(() => (current === undefined ? table.addAll(rows) : rows.forEach((row) => table.put(row))))
    }
    this.#requireCurrent()
  }

  /** Yields the values before a fault too, so that the list resumes where it has failed. */
  async *#inBatches(runs: AsyncIterable<Iterable<ListedPut>>): AsyncGenerator<ListedPut[]> {
    let [batch, bytes] = [new Array<ListedPut>(), 0]
    try {
      for await (const run of runs) {
        this.#idleTicks = 0
        for (const value of run) {
          if (batch.push(value) < batchRowsMax && (bytes += value.put.ciphertext.length) < batchBytesMax) continue
          const full = batch
          ;[batch, bytes] = [[], 0]
          yield full
        }
      }
    } catch (error) {
      if (batch.length > 0) yield batch
      throw error
    }
    if (batch.length > 0) yield batch
  }

  async #advance(leaves: readonly FollowedLeaf[], cursor: string): Promise<void> {
    const { view } = this.#source.context
    const entries = leaves.flatMap((leaf) => leaf.entries)
    // The registry of this handle may be a minute old, so a stored key can be the first sign of a new name key.
    const newer = entries.find((entry) => this.#nameKeyOf(entry) === 'newer')
    if (newer !== undefined) await refreshByQuorum(view, () => view.logs.newestOf(newer.namespace))
    if (entries.some((entry) => entry.op !== 'erase' && this.#nameKeyOf(entry) === 'earlier'))
      throw new Outdated('A group has not switched to the new name key yet.')
    const erasure = view.current.registry.rulesVersion < erasureEndsBatchSince ? entries.find(erasesSubject) : undefined
    if (erasure !== undefined) {
      await erasure.receipt({ published: true })
      throw new Outdated('Under rules 3, the erasure of a subject also covers the rest of its batch.')
    }
    this.#requireCurrent()
    if (entries.length === 0 && cursor === this.#cursor) return
    try {
      this.#store.change((state) => {
        this.#apply(leaves, state)
        this.#noteCursor(state, cursor)
      })
      this.#cursor = cursor
    } catch (cause) {
      // The value that has failed may be replaced by now. If it is not, the load fails too.
      throw new Outdated('A command cannot be applied.', { cause })
    }
  }

  #apply(leaves: readonly FollowedLeaf[], state: ViewState): void {
    for (const leaf of leaves) {
      for (const entry of leaf.entries) {
        const { unopened, misfit, leavesRemains } = applyEntry(this.#source, this.#store.tables, leaf, entry)
        const { namespace, op, value, partition } = entry
        // The tables report the rows that they lose. A problem can fail the queries of any partition.
        if ((unopened ?? misfit) !== undefined) this.#source.onChange({ namespace })
        else if (value !== undefined && (op === 'put' || op === 'append'))
          this.#source.onChange({ namespace, partition })
        if (unopened !== undefined) this.#skip(namespace, unopened)
        if (misfit !== undefined && this.#isLoaded) misfitHandlerOf(this.#source)?.(misfit)
        if (entry.problem === 'ERR_ERASED' || entry.problem === lost) this.#gaps.seen++
        if (entry.problem === lost) state.losses = [...new Set(state.losses).add(entry.position)]
        if (leavesRemains === true) state.hasRemains = true
      }
    }
  }

  /** The next program may have the key of a skipped value, or may not want to skip it. */
  #noteCursor(state: ViewState, cursor: string | undefined): void {
    if (this.#hasSkipped) state.cursor = undefined
    else if (this.#isLoaded || state.cursor !== undefined) state.cursor = cursor
  }

  #skip(namespace: string, problem: UnreadableValue): void {
    const { onProblem, namespaces, context } = this.#source
    if (onProblem === undefined) {
      // A schema chooses the tables, so one more right to read must not break the queries that the program already has.
      const failsAlone =
        problem.error.code === 'ERR_KEY_MISSING' &&
        namespaces.length > 1 &&
        context.safeguards.declarations.has(namespace)
      if (!failsAlone) throw withRemedy(namespace, problem)
      if (!this.lackingKeys.has(namespace)) this.lackingKeys.set(namespace, withRemedy(namespace, problem))
    }
    this.#hasSkipped = true
    this.#idleTicks = 0
    onProblem?.(problem)
  }

  /** Undefined unless the stored key is under another name key than the current one. */
  #nameKeyOf({ namespace, op, key }: StoredEntry): 'earlier' | 'newer' | undefined {
    const { names } = this.#source.context.reader
    if (key === undefined || op === 'append' || names.isOrdered(namespace)) return undefined
    const { first, current } = names.versionsOf(namespace)
    const version = nameKeyVersionOf(key) ?? current
    return version > current ? 'newer' : version >= first && version < current ? 'earlier' : undefined
  }
}

/** The log seems to lack the cursor, or what came after it. Every restore changes the basis, so the next feed checks that claim. */
function interruptedIfLost(cause: unknown): unknown {
  const isLost = ['ERR_POLICY_RESTORED', 'ERR_TRAIL_NOT_HERE'].includes(errorCode(cause) ?? '')
  return isLost ? new Interrupted('The cursor is lost.', { cause }) : cause
}

/** A follower finds a trail missing only if a quorum says so, and then no feed can continue at the cursor. */
function endOfFollower(cause: unknown): unknown {
  const isMissing = errorCode(cause) === 'ERR_TRAIL_NOT_HERE'
  return isMissing ? new Outdated('The cursor is lost.', { cause }) : interruptedIfLost(cause)
}

/** A writer can store a record whose name nobody knows, so the advice must not need the name. */
function withRemedy(namespace: string, problem: UnreadableValue): CipherlogError {
  const { position, error } = problem
  const getKey =
    error.code === 'ERR_KEY_MISSING'
      ? `If it is older than this client's right to read, run \`cipherlog keys rewrap ${namespace}\`, or use a new client with a new secret. Otherwise get its key`
      : 'Get its key'
  const message = `The view cannot open ${describeRecord(problem)} in ${namespace}. ${getKey}, replace the record, or ${howToSkip}.`
  const SameKind = error.constructor as typeof CipherlogError
  return new SameKind(error.code, message, { cause: error, details: { ...error.details, namespace, position } })
}
