/**
 * The order of writes.
 *
 * The calls of a handle reach the router in the order in which they were made. A call that needs something from a
 * replica waits here, and so do all later calls. The router and its bundlers keep that order within a log, and keep it
 * for each name when a log ends or a name is locked.
 *
 * A log can also reject a call for what it was sealed under. The call then returns to its old position in this queue, so
 * no later call may be applied meanwhile. Two rules ensure that:
 *
 * 1. Calls in flight together have the same key versions, so a key event rejects all from one of them on. After a key
 *    event, a failed envelope or a returned call, the queue holds until every call in flight is answered.
 * 2. Calls in flight to one name also have the same envelopes, the same kind of claim, and lack the same `clears`, so
 *    they are rejected alike.
 *
 * A call that is proven or seals itself only begins in order, because it would delay all later calls. So does a call
 * that keeps indexes, but it also waits for the earlier calls to its names.
 * docs/coding/failures.md "Keep writes in order" has the resulting promise, and order.test.ts checks it.
 */
import { tracing } from '@cipherlog/api/tracing'
import { toHex, TransientMap } from '@cipherlog/core'
import { appendOperation } from '@cipherlog/format'
import { lacksClears } from './seal-context.ts'
import type { Call, ResolvedWrite, SealedWrite } from './write.ts'

/** Seals and enqueues a call whose turn has come. Returns false if {@link WriteQueue.admit} has refused it. */
type Send = (call: Call, writes: readonly ResolvedWrite[]) => boolean | Promise<boolean>

interface Waiting {
  readonly call: Call
  readonly send: Send
  /** Undefined until the call is resolved. Empty if it has ended without being sent. */
  writes: readonly ResolvedWrite[] | undefined
}

export class WriteQueue {
  readonly #send: Send
  #waiting: Waiting[] = []
  #isRunning = false
  /** Wakes {@link #run} from its wait. */
  #wake: (() => void) | undefined
  /** By the number of the call. */
  readonly #inFlight = new TransientMap<number, readonly SealedWrite[]>()
  /** Those of the calls in flight (rule 1). */
  #keyVersions = ''
  #isHeld = false
  /** The names in flight (rule 2). Undefined while no call in flight has a subject or an idempotency key. */
  #names: Map<string, { readonly sealedUnder: string; count: number }> | undefined
  /** The name in flight that the first waiting call waits for. */
  #awaitedName = ''

  constructor(send: Send) {
    this.#send = send
  }

  /** If false, a new call must be added, so that it does not overtake an earlier one. */
  get isEmpty(): boolean {
    return !this.#isRunning
  }

  /** Calls resolve concurrently, and one that fails or reaches its deadline leaves without waiting for its turn. */
  add(call: Call, resolving: Promise<readonly ResolvedWrite[]>): void {
    // Each write stays in the trace of its own caller.
    const waiting: Waiting = { call, send: tracing()?.bind(this.#send) ?? this.#send, writes: undefined }
    const signal = call.deadline?.signal
    const end = (writes: readonly ResolvedWrite[]): void => {
      signal?.removeEventListener('abort', leave)
      waiting.writes ??= writes
      this.#wake?.()
    }
    const fail = (error: unknown): void => {
      call.result.reject(error)
      end([])
    }
    const leave = (): void => fail(signal!.reason)
    signal?.addEventListener('abort', leave)
    resolving.then(end, fail)
    this.#waiting.push(waiting)
    if (!this.#isRunning) void this.#run()
  }

  /** Admits nothing until every call in flight is released. The calls that have returned by then go first. */
  hold(): void {
    this.#isHeld = true
    this.#wake?.()
  }

  /** Whether no call in flight can return before a call with these key versions (rule 1). */
  mayFollow(keyVersions: string): boolean {
    if (keyVersions !== this.#keyVersions && this.#inFlight.size > 0) this.hold()
    return !this.#isHeld
  }

  /** Counts a call as in flight, unless one of the two rules makes it wait. */
  admit(call: Call, writes: readonly SealedWrite[]): boolean {
    const { keyVersions } = writes[0]!.context
    if (!this.mayFollow(keyVersions)) return false
    if (this.#names === undefined && writes.some(canFailAlone)) {
      this.#names = new Map()
      for (const [, earlier] of this.#inFlight.entries()) this.#count(earlier, 1)
    }
    if (this.#names !== undefined) {
      const own = sealedUnderOf(writes)
      const awaited = namesOf(writes).find((name) => (this.#names!.get(name)?.sealedUnder ?? own) !== own)
      this.#awaitedName = awaited ?? ''
      if (awaited !== undefined) return false
      this.#count(writes, 1)
    }
    this.#keyVersions = keyVersions
    this.#inFlight.set(call.number, writes)
    return true
  }

  /** Ends the flight of a call. If the call returns to the queue, it must be added first. */
  release(call: Call): void {
    const writes = this.#inFlight.take(call.number)
    if (writes === undefined) return
    if (this.#inFlight.size === 0) this.#names = undefined
    if (this.#names !== undefined) this.#count(writes, -1)
    this.#wake?.()
  }

  #count(writes: readonly SealedWrite[], change: 1 | -1): void {
    for (const name of namesOf(writes)) {
      const entry = this.#names!.get(name) ?? { sealedUnder: sealedUnderOf(writes), count: 0 }
      if ((entry.count += change) === 0) this.#names!.delete(name)
      else this.#names!.set(name, entry)
    }
  }

  async #run(): Promise<void> {
    this.#isRunning = true
    const change = () => new Promise<void>((resolve) => (this.#wake = resolve))
    while (this.#waiting.length > 0) {
      while (this.#isHeld ? this.#inFlight.size > 0 : this.#names?.has(this.#awaitedName) === true) await change()
      this.#isHeld = false
      this.#awaitedName = ''
      const turns = this.#waiting.splice(0).sort((a, b) => a.call.number - b.call.number)
      let passed = 0
      for (const next of turns) {
        while (next.writes === undefined && !this.#isHeld) await change()
        if (this.#isHeld) break
        try {
          const isSent = next.writes!.length === 0 || next.send(next.call, next.writes!)
          // Calls that are ready follow each other without a pause, so that they share a bundle.
          if (!(isSent instanceof Promise ? await isSent : isSent)) break
        } catch (error) {
          next.call.result.reject(error)
        }
        passed++
      }
      this.#waiting = turns.slice(passed).concat(this.#waiting)
    }
    this.#wake = undefined
    this.#isRunning = false
  }
}

/** Whether a log can reject a write for what it was sealed under, and yet apply the next write to the name. */
const canFailAlone = (sealed: SealedWrite): boolean =>
  sealed.write.place.subject !== undefined || sealed.keyed !== undefined || lacksClears(sealed)

/** A partition is no name. Otherwise its appends under different subjects would each wait for the one before. */
function namesOf(writes: readonly SealedWrite[]): string[] {
  return writes.flatMap(({ write: { place } }) =>
    place.key && place.op !== appendOperation ? [`${place.namespace} ${toHex(place.key)}`] : [],
  )
}

function sealedUnderOf(writes: readonly SealedWrite[]): string {
  const { keyed } = writes[0]!
  const envelopes = new Set(writes.map(({ contentKey }) => contentKey && toHex(contentKey.envelope)))
  const claim = keyed === undefined ? 'no key' : keyed.turn === undefined ? 'no claim' : 'claim'
  const lacking = writes.filter(lacksClears).map(({ write }) => write.args!.clears)
  return `${claim} ${[...envelopes].join()} ${lacking.join()}`
}
