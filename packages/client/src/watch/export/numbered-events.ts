/**
 * Reads the events of one partition under rules 8, and the commands at the edges of their range. One replica finds them in its
 * index, so the work follows the size of the partition, and their numbers show whether it has left one out. Only then, or for
 * events from before rules 8, are all heads of the log read.
 *
 * Invariant: an event from the index is yielded only after its receipt has proven that it has the next number.
 */
import type { CommandPosition } from '@cipherlog/api'
import { BoundedCache, CipherlogError, toHex } from '@cipherlog/core'
import { appendOperation, erasesPartition, isSelected, parsePosition, verdicts } from '@cipherlog/format'
import type { NameScope } from '../../keys/names.ts'
import { precedes } from '../../trust/positions.ts'
import { commandAt, type Receipt } from '../../trust/receipt.ts'
import { openBundle } from '../../trust/stored-command.ts'
import { filtersOf, type LogContext, type StoredEntry, type WatchEntry } from '../log-entry.ts'
import { partitionHistory } from '../partition-history.ts'
import { isEnvelopeErased, type Claim } from '../proven/gone-bodies.ts'
import { untilPresent } from '../proven/past-heads.ts'
import { provenReading } from '../proven/proven-reading.ts'
import { readLog } from '../read-log.ts'
import type { Reading } from '../reading.ts'
import { untilTime } from './log-stamps.ts'
import { selectedHeads } from './selected-writes.ts'
import { withReceipts, type ExportedEntry } from './with-receipts.ts'

export interface TimeRange {
  readonly since: number
  readonly until: number
}

/** The receipts of the commands next to a range. It has neither if the whole range is older than the numbers. */
export interface Edges {
  readonly before?: Receipt | undefined
  readonly after?: Receipt | undefined
}

/** Any other error may be the claim of one replica. If it is true, the proven stream meets it again. */
const finalErrors: ReadonlySet<string> = new Set(['ERR_VERIFY_SPLIT_VIEW', 'ERR_VERIFY_BODY'])
const envelopesMax = 4096

export class NumberedEvents {
  /** Complete once {@link read} has ended. */
  edges: Edges = {}
  readonly #log: LogContext
  readonly #scope: NameScope
  readonly #range: TimeRange
  readonly #signal: AbortSignal
  readonly #erasedEnvelopes = new BoundedCache<string, Promise<boolean>>(envelopesMax)
  #lastErasure: Promise<CommandPosition | undefined> | undefined

  /** @param log - selects the partition. */
  constructor(log: LogContext, scope: NameScope, range: TimeRange, signal: AbortSignal) {
    this.#log = log
    this.#scope = scope
    this.#range = range
    this.#signal = signal
  }

  /**
   * @param countAt - the position of a count of the partition, from the end of the range or later.
   * @param proven - reads the events of the range, or those after a position, with all heads.
   */
  async *read(countAt: string, proven: (after?: string) => AsyncIterable<StoredEntry>): AsyncGenerator<ExportedEntry> {
    const { receipt: count } = await commandAt(this.#log, countAt)
    const isNumbered = this.#log.view.current.registry.isNumberedFromStart(this.#scope.namespace)
    let first: number | undefined
    let last: ExportedEntry | undefined
    const see = (entry: ExportedEntry): ExportedEntry => {
      first ??= entry.number
      return (last = entry)
    }
    /** Whether the numbers lead from one edge to the other. */
    const fits = ({ before, after }: Edges): boolean => {
      const [start, end] = [before?.number ?? (isNumbered ? 0 : 1), after && numberBefore(after)]
      return (first ?? start + 1) === start + 1 && (last?.number ?? start) === (end ?? (isNumbered ? NaN : 1))
    }
    let isIndexRight = false
    try {
      this.edges = await this.#edgesOf(await this.#neighboursInIndex(), count)
      const { before, after } = this.edges
      let next = (before?.number ?? 0) + 1
      const indexed = isNumbered && after !== undefined && next <= numberBefore(after)
      for await (const entry of indexed ? withReceipts(this.#indexed(), this.#signal) : []) {
        const { numbers, logTime } = entry.ofLeaf.leafRecord
        if (entry.number !== next || numbers?.[entry.command] !== next++ || logTime !== entry.logTime) break
        yield see(entry)
      }
      isIndexRight = true
    } catch (error) {
      if (!(error instanceof CipherlogError) || finalErrors.has(error.code)) throw error
    }
    if (!isNumbered || !isIndexRight || !fits(this.edges))
      for await (const entry of withReceipts(proven(last?.position), this.#signal)) yield see(entry)
    if (!isIndexRight || !fits(this.edges)) this.edges = await this.#edgesOf(await this.#provenNeighbours(), count)
  }

  async #edgesOf(neighbours: readonly (WatchEntry | undefined)[], count: Receipt): Promise<Edges> {
    const { since, until } = this.#range
    const [before, after] = await Promise.all(
      neighbours.map(async (entry) => entry?.receipt({ published: true, signal: this.#signal })),
    )
    if (after !== undefined && after.number === undefined) return {}
    const isCloser = after !== undefined && after.leafRecord.logTime >= until && after.number! <= count.number!
    return {
      before: before?.number !== undefined && before.leafRecord.logTime < since ? before : undefined,
      after: isCloser ? after : count,
    }
  }

  /** The last event before the range and the first after it, as one replica claims. */
  #neighboursInIndex(): Promise<(WatchEntry | undefined)[]> {
    const { withStored: _, ...log } = this.#log
    const { since, until } = this.#range
    const first = async (range: object): Promise<WatchEntry | undefined> => {
      const page = { namespace: this.#scope.namespace, limit: 1, ...range }
      return (await readLog({ ...log, opensLater: true }, page, log.replicas.readMsMax, this.#signal)).entries[0]
    }
    return Promise.all([since === 0 ? undefined : first({ until: since, backwards: true }), first({ since: until })])
  }

  async #provenNeighbours(): Promise<(WatchEntry | undefined)[]> {
    const [log, { namespace }] = [{ ...this.#log, opensLater: true } as const, this.#scope]
    const reading = selectedHeads(log, {
      namespaces: [namespace],
      isWanted: (head) =>
        head.namespace === namespace && head.op === appendOperation && isSelected(head, log.selection!),
    })
    let before: WatchEntry | undefined
    for await (const entry of untilPresent(log, reading, {}, this.#signal)) {
      if (entry.logTime >= this.#range.until) return [before, entry]
      if (entry.logTime < this.#range.since) before = entry
    }
    return [before]
  }

  async *#indexed(): AsyncGenerator<StoredEntry> {
    const [log, { namespace }] = [this.#log, this.#scope]
    const { contexts, stepsOf } = provenReading(log, [namespace], (claim) => this.#isErased(claim))
    const reading: Reading<WatchEntry> = {
      namespace,
      filters: filtersOf(log, namespace),
      contexts,
      async stepsOf(context, leaf, ...others) {
        const { view } = context
        const stored =
          leaf.stored ?? (await openBundle(view, leaf, view.logAt(view.lineage.originOf(leaf.generation))!))
        const opened = { ...leaf, ...(stored && { stored, bundle: stored.bundle }) }
        return stepsOf(context, opened, ...others)
      },
    }
    for await (const entry of untilTime(log, reading, this.#range, this.#signal))
      if (entry.op === appendOperation) yield entry as StoredEntry
  }

  /** Whether a quorum calls the envelope of an event erased, or a receipt proves a later erasure of the partition. */
  async #isErased(claim: Claim): Promise<boolean> {
    if (precedes(claim, await (this.#lastErasure ??= this.#findLastErasure()))) return true
    const id = toHex(claim.head.envelope!)
    const isErased = this.#erasedEnvelopes.get(id) ?? isEnvelopeErased(this.#log.view, claim.head)
    this.#erasedEnvelopes.set(id, isErased)
    return isErased
  }

  async #findLastErasure(): Promise<CommandPosition | undefined> {
    let last: StoredEntry | undefined
    for await (const entry of partitionHistory(this.#log, this.#scope, { signal: this.#signal, headsOnly: true }))
      if (entry.verdict === verdicts.applied && erasesPartition(entry.stored.head)) last = entry
    if (last === undefined) return undefined
    const { origin } = parsePosition((await last.receipt({ signal: this.#signal })).position)
    return { generation: this.#log.view.logs.generationOf(origin)!, leaf: last.leaf, command: last.command }
  }
}

/** The number of the newest event before an append or a count. */
const numberBefore = ({ number, head }: Receipt): number => number! - Number(head!.op === appendOperation)
