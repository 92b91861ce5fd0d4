/**
 * Lets the endless proven streams of a connection share one request for a log, so that each head is fetched and proven once
 * (docs/internals/design.md "Proven streams").
 *
 * Invariants: a subscriber gets every wanted leaf from its first one on, in order, until it is dropped. It reads all other leaves
 * alone. The shared stream waits only while every subscriber has a backlog, and no backlog exceeds its bound by more than a leaf.
 */
import type { BodyFilter } from '@cipherlog/api'
import { emptyBytes, toHex } from '@cipherlog/core'
import { omittedBy, type CommandBundle } from '@cipherlog/format'
import type { Connection } from '../../transport/connection.ts'
import { openBundle } from '../../trust/stored-command.ts'
import { verifiedSize } from '../follow-log.ts'
import type { LeafSource } from '../reading.ts'
import { provenLeaves, unprovenMax, withBodies, type Interest, type Passed, type ProvenLeaf } from './proven-leaves.ts'

/** The backlog at which a subscriber is dropped. It takes a burst, and subscribers hold the same leaves. */
export const backlogBytesMax = 4 * 1024 * 1024
/** The decoded bundle and the objects of a leaf count too. */
const leafOverheadBytes = 2048
/** A reader that is this many leaves behind the newest verified one has caught up. */
const lagMax = 64
/** The leaves whose omitted bodies are fetched concurrently. */
const completedTogether = 16
/** A node refuses a filter with more. */
const namespacesMax = 256

export interface SharedInterest extends Pick<Interest, 'onPassed'> {
  readonly wants: (bundle: CommandBundle) => boolean
  /** Undefined: all. */
  readonly bodies: BodyFilter | undefined
}

/** By origin. A handle has one connection for each replica, so its readers can still leave a faulty one independently. */
const streams = new WeakMap<Connection, Map<string, SharedStream>>()

/** As {@link provenLeaves}. */
export async function* sharedLeaves(source: LeafSource, interest: SharedInterest): AsyncGenerator<ProvenLeaf> {
  const { part, connection, signal } = source
  if (part.end !== undefined || source.treeSize !== undefined) return yield* provenLeaves(source, interest)
  let next = source.fromLeaf
  for (let alone = source; ; alone = sourceFrom(source, next, interest.bodies, signal)) {
    // Each attempt begins alone. So a wrong cursor or a lost value fails only the reader that it concerns.
    let [awaitsMarker, hasCaughtUp] = [alone.tellsEnd, false]
    // The existing leaves are on their way, and a few of them can have megabytes, which the shared request would fetch again.
    const existing = verifiedSize(part.context.view)
    const isPresent = (size: number): boolean =>
      !awaitsMarker && size >= existing && size + lagMax >= verifiedSize(part.context.view)
    for await (const leaf of provenLeaves(alone, { ...interest, provesAt: isPresent })) {
      yield leaf
      const isMarker = leaf.record.length === 0
      next = isMarker ? leaf.leaf : leaf.leaf + 1
      if (isMarker) awaitsMarker = false
      hasCaughtUp = leaf.hasNext !== true && isPresent(next)
      if (hasCaughtUp) break
    }
    if (!hasCaughtUp || signal.aborted) return
    if (!streams.has(connection)) streams.set(connection, new Map())
    const ofLogs = streams.get(connection)!
    if (!ofLogs.has(part.origin)) ofLogs.set(part.origin, new SharedStream(source, () => ofLogs.delete(part.origin)))
    const subscriber = ofLogs.get(part.origin)!.subscribe(interest, next)
    signal.addEventListener('abort', subscriber.leave)
    try {
      if (next < subscriber.first) {
        const gap = { ...sourceFrom(source, next, interest.bodies, signal), treeSize: subscriber.first }
        for await (const leaf of provenLeaves(gap, interest)) {
          yield leaf
          next = leaf.leaf + 1
        }
        if (next < subscriber.first) return
      }
      for (let leaf = await subscriber.take(); leaf !== 'dropped'; leaf = await subscriber.take()) {
        if (leaf === 'ended') return
        yield leaf
        next = leaf.leaf + 1
      }
    } finally {
      signal.removeEventListener('abort', subscriber.leave)
      subscriber.leave()
    }
  }
}

/** The endless stream of the same replica and log from another leaf on. */
function sourceFrom(
  { part, connection }: Pick<LeafSource, 'part' | 'connection'>,
  fromLeaf: number,
  bodies: BodyFilter | undefined,
  signal: AbortSignal,
): LeafSource {
  // Outside witnesses sign only published checkpoints.
  const signAhead = part.context.trustPolicy.witnessesRequired === 0
  const query = { fromLeaf, generation: part.generation, namespace: undefined, bodies, signAhead }
  const open = (until: AbortSignal) => connection.watch(query, until)
  return { part, connection, fromLeaf, treeSize: undefined, silentMsMax: undefined, tellsEnd: false, signal, open }
}

/** After `dropped` the reader continues alone. After the others it decides, as for a stream of its own, which replica to ask. */
type End = 'dropped' | 'ended' | { readonly error: unknown }

class Subscriber {
  readonly interest: SharedInterest
  /** Equal for equal filters. */
  readonly filterKey: string
  /** The first leaf that it gets from the shared stream. */
  readonly first: number
  /** The leaf after the last one that it was given. */
  next: number
  /** The last leaf that it was given announces another one. */
  isInRun = false
  backlogBytes = 0
  readonly #stream: SharedStream
  readonly #backlog: ProvenLeaf[] = []
  #end: End | undefined
  #wake = (): void => undefined

  constructor(stream: SharedStream, interest: SharedInterest, first: number) {
    this.#stream = stream
    this.interest = interest
    this.filterKey = keyOf(interest.bodies)
    this.first = this.next = first
  }

  readonly leave = (): void => this.end('ended')

  wants({ leaf, bundle, signed }: ProvenLeaf): boolean {
    // Without a bundle, only the leaves of a rescue keep their signed bytes.
    return leaf >= this.first && (bundle === undefined ? signed.length > 0 : this.interest.wants(bundle))
  }

  give(leaf: ProvenLeaf): void {
    if (this.backlogBytes >= backlogBytesMax) return this.end('dropped')
    this.#backlog.push(leaf)
    this.backlogBytes += bytesOf(leaf)
    this.next = leaf.leaf + 1
    this.isInRun = leaf.hasNext === true
    this.#wake()
  }

  async take(): Promise<ProvenLeaf | 'dropped' | 'ended'> {
    while (this.#backlog.length === 0) {
      if (typeof this.#end === 'object') throw this.#end.error
      if (this.#end !== undefined) return this.#end
      await new Promise<void>((resolve) => (this.#wake = resolve))
    }
    const leaf = this.#backlog.shift()!
    this.backlogBytes -= bytesOf(leaf)
    this.#stream.wake()
    return leaf
  }

  end(end: End): void {
    if (this.#end !== undefined) return
    this.#end = end
    // The reader may never ask again.
    if (end === 'dropped') this.#backlog.length = 0
    this.#stream.remove(this)
    this.#wake()
  }
}

class SharedStream {
  /** Tells the stream that a subscriber may have room again. */
  wake = (): void => undefined
  readonly #source: Pick<LeafSource, 'part' | 'connection'>
  readonly #onEmpty: () => void
  readonly #subscribers = new Set<Subscriber>()
  #request: AbortController | undefined
  #filterKey: string | undefined
  #isUpdating = false
  /** The leaves before it are proven and handed out. */
  #next = 0
  /** The leaves before it have been compared with the interests, so a new subscriber cannot get them. #next <= #seen. */
  #seen = 0
  #passed: Passed | undefined

  constructor({ part, connection }: LeafSource, onEmpty: () => void) {
    this.#source = { part, connection }
    this.#onEmpty = onEmpty
  }

  subscribe(interest: SharedInterest, next: number): Subscriber {
    const subscriber = new Subscriber(this, interest, Math.max(next, this.#seen))
    const isBehind = this.#seen + (this.#some(hasRoom) ? unprovenMax : 0) < next
    const slow = isBehind ? [...this.#subscribers] : []
    this.#subscribers.add(subscriber)
    if (isBehind) {
      // The new subscriber must not wait until the stream has worked off what slow ones have held back.
      for (const each of slow) each.end('dropped')
      this.#request?.abort()
      this.#filterKey = undefined
      this.#next = this.#seen = next
    }
    this.#update()
    return subscriber
  }

  remove(subscriber: Subscriber): void {
    this.#subscribers.delete(subscriber)
    if (this.#subscribers.size > 0) return this.#update()
    this.#request?.abort()
    this.wake()
    this.#onEmpty()
  }

  #some(holds: (subscriber: Subscriber) => boolean): boolean {
    for (const each of this.#subscribers) if (holds(each)) return true
    return false
  }

  /** Sends the request again if the subscribers need other bodies. Many of them come and go together. */
  #update(): void {
    if (this.#isUpdating) return
    this.#isUpdating = true
    queueMicrotask(() => {
      this.#isUpdating = false
      this.wake()
      if (this.#subscribers.size === 0) return
      const bodies = commonFilter([...this.#subscribers])
      if (keyOf(bodies) === this.#filterKey) return
      this.#filterKey = keyOf(bodies)
      this.#request?.abort()
      const { signal } = (this.#request = new AbortController())
      const endAll = (end: End): void => {
        if (!signal.aborted) for (const each of this.#subscribers) each.end(end)
      }
      this.#read(bodies, signal).then(
        () => endAll('ended'),
        (error: unknown) => endAll({ error }),
      )
    })
  }

  async #read(bodies: BodyFilter | undefined, signal: AbortSignal): Promise<void> {
    this.#seen = this.#next
    this.#passed = undefined
    const {
      origin,
      context: { view },
    } = this.#source.part
    const see = (size: number): void => void (this.#seen = Math.max(this.#seen, size))
    const leaves = provenLeaves(sourceFrom(this.#source, this.#next, bodies, signal), {
      wants: (bundle, leaf) => {
        if (signal.aborted) return false
        see(leaf + 1)
        return this.#some(({ first, interest }) => leaf >= first && interest.wants(bundle))
      },
      // Each subscriber checks a bundle that has failed here again, and so meets the error.
      prepare: (leaf) =>
        openBundle(view, leaf, view.logAt(origin)!).then(
          (stored) => (stored ? { ...leaf, stored, bundle: stored.bundle } : leaf),
          () => leaf,
        ),
      onPassed: (_origin, passed) => {
        if (signal.aborted) return
        see(passed.size)
        this.#passed = passed
        this.#tellPassed()
      },
    })
    const run: ProvenLeaf[] = []
    for await (const proven of leaves) {
      if (signal.aborted) return
      // Only a request for the existing leaves has a marker.
      if (proven.record.length === 0) continue
      see(proven.leaf + 1)
      if (run.push(proven) < completedTogether && proven.hasNext === true) continue
      for (const leaf of await Promise.all(run.splice(0).map((each) => this.#completed(each, signal)))) {
        while (!signal.aborted && !this.#some(hasRoom)) await new Promise<void>((resolve) => (this.wake = resolve))
        if (signal.aborted) return
        this.#handOut(leaf)
      }
    }
  }

  /** Fetches the wanted bodies that the common filter cannot name. */
  async #completed(proven: ProvenLeaf, signal: AbortSignal): Promise<ProvenLeaf> {
    const { bundle, omitted = [] } = proven
    if (bundle === undefined || omitted.length === 0) return proven
    const filters = new Map<string, BodyFilter | undefined>()
    for (const each of this.#subscribers) if (each.wants(proven)) filters.set(each.filterKey, each.interest.bodies)
    const unwanted = Array.from(filters.values(), (filter) => new Set(omittedBy(filter, bundle.heads)))
    const commands = [...bundle.heads.keys()].filter((command) => unwanted.some((each) => !each.has(command)))
    if (!commands.some((command) => omitted.includes(command))) return proven
    return withBodies(this.#source, proven, commands, signal)
  }

  #handOut(proven: ProvenLeaf): void {
    const { leaf, record, hasNext } = proven
    this.#next = leaf + 1
    const progress = { leaf, record, signed: emptyBytes, body: emptyBytes, hasNext: false }
    for (const each of this.#subscribers) {
      if (each.wants(proven)) each.give(proven)
      // A reader may store each cursor that it gets, so the proofs of other readers advance it only now and then.
      else if (hasNext !== true && (each.isInRun || this.#next - each.next >= unprovenMax)) each.give(progress)
    }
    if (hasNext !== true) this.#tellPassed()
  }

  #tellPassed(): void {
    const [next, passed] = [this.#next, this.#passed]
    const size = Math.max(next, passed?.size ?? 0)
    const prove = async (end: number) => (end > next ? passed!.prove(end) : undefined)
    for (const { interest, next: proven } of this.#subscribers)
      if (size > proven) interest.onPassed?.(this.#source.part.origin, { proven, size, prove })
  }
}

/** Half of the bound, so that the slower one of two similar readers is not dropped. */
const hasRoom = ({ backlogBytes }: Subscriber): boolean => backlogBytes < backlogBytesMax / 2

const bytesOf = ({ signed, body }: ProvenLeaf): number => signed.length + body.length + leafOverheadBytes

/** A filter has only one selection, and a whole namespace can have far more bodies than the partitions that are followed. */
function commonFilter(subscribers: readonly Subscriber[]): BodyFilter | undefined {
  const { filterKey, interest } = subscribers[0]!
  if (subscribers.every((each) => each.filterKey === filterKey)) return interest.bodies
  const namespaces = new Set<string>()
  for (const { bodies } of subscribers.map((each) => each.interest)) {
    if (bodies === undefined) return undefined
    if (bodies.selection === undefined) for (const name of bodies.namespaces ?? []) namespaces.add(name)
  }
  return { namespaces: [...namespaces].sort().slice(0, namespacesMax) }
}

function keyOf(bodies: BodyFilter | undefined): string {
  if (bodies === undefined) return 'all'
  const { namespaces, selection } = bodies
  return JSON.stringify([namespaces, selection && [selection.partition, ...selection.tags].map(toHex)])
}
