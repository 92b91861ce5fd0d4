/**
 * Checks a replica's claim that a body is gone. The reason lies later on the log, so the entry waits while the signed heads are
 * read up to the present. They give `judgeBody` its facts: the erasures of the key, partition or subject, and the end of the value.
 *
 * Replicas do not serve an erased envelope, so its subject is unknown. The log must then have the erasure of a subject in its
 * keyset, and a quorum must call that envelope erased.
 */
import type { CommandPosition } from '@cipherlog/api'
import { BoundedCache, Semaphore, sleep, toHex } from '@cipherlog/core'
import {
  argumentsIn,
  erasuresOf,
  expiryTime,
  isBodyGone,
  leafKinds,
  parsePosition,
  partitionOfKey,
  suites,
  verdicts,
  verifyLeaf,
} from '@cipherlog/format'
import type { CommandBundle, CommandHead } from '@cipherlog/format'
import { judgeBody, RetentionPeriods, routingKeyOf } from '@cipherlog/registry'
import { EnvelopeFetcher } from '../../keys/envelope-fetcher.ts'
import { isErasure } from '../../model/value-problems.ts'
import { precedes } from '../../trust/positions.ts'
import { logTimeOf, openBundle } from '../../trust/stored-command.ts'
import { positionsOf } from '../cursor.ts'
import { erased, notGranted, type LeafOfLog, type LogContext, type WatchEntry } from '../log-entry.ts'
import type { Reading } from '../reading.ts'
import { followWith } from '../watch.ts'
import { grantsMsMax } from '../../read/withheld-bodies.ts'
import { lost } from './accepted-losses.ts'
import { listedLeaves } from './listed-leaves.ts'
import { kindOf, provenLeaves } from './proven-leaves.ts'
import { keyName, partitionName, RemovalRules } from './removal-rules.ts'

const envelopesMax = 4096
/** A replica acts on a key event before it is published, and on the erasure of a subject before all groups have it. */
const spreadingMs = 1000

export interface Claim extends CommandPosition, Pick<WatchEntry, 'position' | 'logTime'> {
  readonly head: CommandHead
}

/** The result of the search between a claim and the cursor. */
interface Search {
  cursor: string | undefined
  /** By key or partition: its newest erasure. */
  readonly erased: Map<string, CommandPosition>
  /** By key of a namespace with retention: its newest write. */
  readonly written: Map<string, CommandPosition>
}

export class GoneBodies {
  readonly #whole: LogContext
  readonly #contexts: () => Promise<LogContext[]>
  readonly #isRead: (namespace: string) => boolean
  readonly #rules: RemovalRules
  readonly #onlyErasures: boolean
  /** By the origin of the claim. */
  readonly #searches = new Map<string, Search>()
  readonly #keysetsWithErasure = new Set<string>()
  readonly #erasedEnvelopes = new BoundedCache<string, true>(envelopesMax)
  readonly #turns = new Semaphore(1)
  #logTime = 0
  #streams = 0
  #refreshedAt = -Infinity

  /** @param onlyErasures - no retention explains a body. */
  constructor(
    whole: LogContext,
    contexts: () => Promise<LogContext[]>,
    isRead: (namespace: string) => boolean,
    onlyErasures = false,
  ) {
    this.#onlyErasures = onlyErasures
    this.#whole = whole
    this.#contexts = contexts
    this.#isRead = isRead
    this.#rules = new RemovalRules(whole.view.logs.root.view)
  }

  /** The problem of an entry whose body the replica has withheld. The body counts as lost if nothing explains its absence. */
  problemOf(claim: Claim, signal: AbortSignal): Promise<string> {
    return this.#turns.take(async () => {
      const { head, position } = claim
      const isOld = this.#whole.clock.monotonic() > this.#refreshedAt + grantsMsMax
      if (isOld && !this.#mayRead(head)) await this.#refresh()
      if (!this.#mayRead(head)) return notGranted
      if (await this.#isExplained(claim, signal)) return erased
      const { origin } = parsePosition(position)
      for (const pauseMs of [0, spreadingMs]) {
        await sleep(this.#whole.clock, pauseMs)
        await this.#refresh()
        if (!this.#mayRead(head)) return notGranted
        await this.#continue(this.#searchFor(origin, claim.leaf), origin, signal)
        if (await this.#isExplained(claim, signal)) return erased
        signal.throwIfAborted()
      }
      if (await this.#isEnvelopeErased(head)) {
        // The erasure also covers the rest of its batch, and the bodies of a group that is merged with its own later.
        await this.#continue(newSearch(undefined), origin, signal)
        if (await this.#isExplained(claim, signal)) return erased
      }
      return lost
    })
  }

  /** The latest log time whose records a retention can have dropped by now. */
  droppableUntil(namespace: string): number {
    this.#readRules()
    return this.#rules.droppableUntil(namespace, Math.max(this.#now, this.#whole.view.logTime ?? 0))
  }

  async #refresh(): Promise<void> {
    const { batchRecord } = await this.#whole.view.logs.root.view.refresh()
    this.#logTime = Math.max(this.#logTime, batchRecord.logTime)
    this.#refreshedAt = this.#whole.clock.monotonic()
    this.#readRules()
  }

  #readRules(): void {
    // Earlier searches have not noted the writes of a namespace that had no retention then.
    if (this.#rules.update()) this.#searches.clear()
  }

  get #now(): number {
    return Math.max(this.#logTime, this.#whole.clock.now())
  }

  #mayRead({ namespace }: CommandHead): boolean {
    return this.#whole.view.current.registry.mayRead(this.#whole.self, namespace, this.#now)
  }

  async #isExplained(claim: Claim, signal: AbortSignal): Promise<boolean> {
    const { head, logTime } = claim
    const rules = this.#rules
    // The key of an append is its partition, so no later command replaces it.
    const name = head.op === 'append' || head.key === undefined ? undefined : keyName(head.namespace, head.key)
    const partition = partitionOfKey(head.key)
    const isLater = (what: 'erased' | 'written', of = name): boolean =>
      of !== undefined && [...this.#searches.values()].some((search) => precedes(claim, search[what].get(of)))
    const { view } = this.#whole
    const canErase = head.suite === suites.hpkeXwing && !isOwn(view, head.namespace)
    const isErased = [name, partition && partitionName(head.namespace, partition)].some(
      (each) => each !== undefined && (isLater('erased', each) || rules.listsKey(each, logTime)),
    )
    const expiry = head.args && argumentsIn(head.args)?.expiry
    const hasEnded =
      head.op !== 'put' || isLater('written') || (expiry !== undefined && expiryTime(expiry, logTime) <= this.#now)
    // A search notes only the newest write of a key, so the earliest possible end counts.
    const lifetime = hasEnded ? { writtenAt: logTime, endedAt: logTime } : undefined
    const retention =
      lifetime && !isErased && !this.#onlyErasures
        ? await rules.retentionFor(head.namespace, lifetime, this.#now, signal)
        : new RetentionPeriods()
    // Further facts can only add reasons, and the caller searches up to the present before it fails.
    const hasGroups = view.logs.areMany
    // Only applied commands have values, so only their bodies are claimed to be gone.
    const facts = { canErase, isErased, isDiscarded: false, isComplete: true, lifetime, retention, hasGroups }
    if (isBodyGone(judgeBody(head, facts))) return true
    // This fact comes last, because it takes a request to a quorum.
    const hasErasure = this.#keysetsWithErasure.has(toHex(head.keyset)) || rules.listsSubjects(logTime)
    return hasErasure && isBodyGone(judgeBody(head, { ...facts, isErased: await this.#isEnvelopeErased(head) }))
  }

  async #isEnvelopeErased(head: CommandHead): Promise<boolean> {
    if (head.envelope === undefined) return false
    const id = toHex(head.envelope)
    if (this.#erasedEnvelopes.get(id)) return true
    const isErased = await isEnvelopeErased(this.#whole.view, head)
    if (isErased) this.#erasedEnvelopes.set(id, true)
    return isErased
  }

  /** A search that the reader has passed explains nothing more, so it is dropped. */
  #searchFor(origin: string, leaf: number): Search {
    const known = this.#searches.get(origin)
    const reached = positionsOf(known?.cursor ?? `${origin}#0`).map((each) => parsePosition(each))
    if (known !== undefined && !reached.some((each) => each.origin === origin && each.leaf < leaf)) return known
    const search = newSearch(`${origin}#${leaf - 1}`)
    this.#searches.set(origin, search)
    return search
  }

  /** Reads the heads of a log and its successors up to the present. */
  async #continue(search: Search, origin: string, signal: AbortSignal): Promise<void> {
    const bodies = { commands: [] }
    const wants = ({ heads }: CommandBundle): boolean => heads.some((head) => this.#isNoted(head))
    const reading: Reading<never> = {
      namespace: undefined,
      // A replica can end a search early, so the next one asks another.
      replicaOffset: this.#streams++,
      filters: { namespace: undefined, bodies },
      contexts: async () =>
        (await this.#contexts())
          .filter(({ view }) => view.logAt(origin) !== undefined)
          .map((context) => ({ ...context, opensLater: true })),
      proven: (source) => listedLeaves(source, { wants, bodies }, provenLeaves),
      stepsOf: (context, leaf) => this.#see(search, context, leaf).then(() => []),
    }
    for await (const { position } of followWith(
      this.#whole,
      reading,
      { after: search.cursor, caughtUp: true, isBrief: true },
      signal,
    )) {
      search.cursor = position
      return
    }
  }

  #isNoted({ op, namespace, key }: CommandHead): boolean {
    if (op === 'erase') return key === undefined || this.#isRead(namespace)
    return (op === 'put' || op === 'delete') && this.#isRead(namespace) && this.#rules.hasRetention(namespace)
  }

  async #see(search: Search, { view }: LogContext, read: LeafOfLog): Promise<void> {
    const { generation, leaf } = read
    this.#whole.onSearch?.()
    this.#logTime = Math.max(this.#logTime, logTimeOf(read.record))
    const stored = await openBundle(view, read, view.logAt(view.lineage.originOf(generation))!)
    let mayErase = kindOf(read) === leafKinds.settle
    for (const [command, head] of stored?.bundle.heads.entries() ?? []) {
      if (stored!.record.verdicts![command] !== verdicts.applied || !this.#isNoted(head)) continue
      if (head.op === 'erase') mayErase = true
      else if (head.key !== undefined)
        search.written.set(keyName(head.namespace, head.key), { generation, leaf, command })
    }
    if (!mayErase) return
    const verified = verifyLeaf({ entry: read.record, signed: read.signed }, 'proven')
    const { names, subjects, partitions } = erasuresOf(verified, (namespace) => isOwn(view, namespace))
    for (const { namespace, key, command = 0 } of names)
      search.erased.set(keyName(namespace, key), { generation, leaf, command })
    for (const { namespace, key, command = 0 } of partitions)
      search.erased.set(partitionName(namespace, key), { generation, leaf, command })
    for (const { keyset } of subjects) this.#keysetsWithErasure.add(toHex(keyset!))
  }
}

/** Whether a quorum calls the envelope of a sealed command erased. */
export async function isEnvelopeErased({ logs }: LogContext['view'], { envelope, namespace, key }: CommandHead) {
  try {
    return await logs.reading(
      () => routingKeyOf(namespace, key),
      (log) => new EnvelopeFetcher(log).fetchFor(envelope!, undefined, () => false),
    )
  } catch (error) {
    if (isErasure(error)) return true
    throw error
  }
}

/** Whether a namespace has an application's own machine, which keeps all bodies. */
const isOwn = (view: LogContext['view'], namespace: string): boolean =>
  view.current.registry.namespace(namespace)?.application !== undefined

const newSearch = (cursor: string | undefined): Search => ({ cursor, erased: new Map(), written: new Map() })
