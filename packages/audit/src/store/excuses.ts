/**
 * Collects, during an audit, the erasures and the retention that let an export lack a write. It reads only heads.
 *
 * Invariant: an erasure takes all that it covers, so it excuses nothing under a stored key of which the export shows such a write.
 */
import { decode, DecodeError, equalBytes, fromHex, toHex } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import {
  appendOperation,
  erasuresOf,
  expiryOf,
  keyEnvelope,
  leafKinds,
  partitionOfKey,
  successorStart,
  suites,
  verdicts,
  type BatchRecord,
  type CommandHead,
  type GroupEntry,
  type ListedErasures,
  type VerifiedLeaf,
} from '@cipherlog/format'
import { kindOfExport, whyOutside, type ExportScope } from '@cipherlog/format/export-scope'
import { envelopeOperation, restoredSuccessor, rewrapIn } from '@cipherlog/machine'
import { decodeKeyEvent, judgeBody, rangeContains, RetentionPeriods, routingKeyOf } from '@cipherlog/registry'
import type { TimelineClient } from '../timeline/entries.ts'
import type { AuditEnd } from '../watch.ts'
import { TableMap, type Tables } from './tables.ts'

export interface ExportRange extends ExportScope {
  /** Erasures and retention count only up to this log time. Otherwise a check that comes late enough would forgive any cut. */
  readonly asOf?: number | undefined
  /** The logs of which the export has a checkpoint. It was made after each of them had begun. */
  readonly origins?: readonly string[] | undefined
}

/** Why an export may lack a write. The time is that of the erasure, or of the expired write. */
export interface Excuse {
  readonly because: 'subject erased' | 'partition erased' | 'name erased' | 'expired'
  readonly logTime: number
  /** The client that has erased. Undefined for retention, and for the list of a restore or a rescue. */
  readonly eraser?: TimelineClient | undefined
}

/** Compared from left to right. */
type Order = readonly number[]

export interface PlacedWrite {
  /** Generation, leaf and command. */
  readonly order: Order
  readonly logTime: number
  readonly head: CommandHead
}

interface Erasure {
  readonly at: Order
  /** That of its own leaf, which an exporter's later leaf follows even in the same batch. */
  readonly logTime: number
  /** The id of the client, in hex. */
  readonly client?: string | undefined
}

type Covering = Excuse & Pick<Erasure, 'client'> & { readonly coversShown: boolean }

/** The erasures that a restore has carried over, for the keys in a range. */
interface Listed extends Pick<GroupEntry, 'from' | 'to' | 'generation'> {
  readonly startedAt: number
  readonly subjects: ReadonlySet<string>
}

type ShownWrite = Omit<PlacedWrite, 'head'>

const partitionErasuresMax = 100

/** Stands for the namespace of an erasure that a rescue has carried over, which names none. */
const ofRescue = { name: '' }

export class Excuses {
  readonly #range: ExportRange
  /** By id: the subject, and the log time, generation and leaf at which the envelope was first put on a log. */
  readonly #envelopes: TableMap<{ readonly subject: string; readonly keyset: string; readonly at: Order }>
  /** The ends of the batches that erased a subject. Times come first, because generations do not order parallel groups. */
  readonly #erasures: TableMap<Erasure[]>
  /** By stored key or partition: the positions of its erasures. Generations order the logs of one key. */
  readonly #erasedKeys: TableMap<Erasure[]>
  /** By stored key and generation: the log time of its first write, and the last one if the export may owe it. */
  readonly #writes: TableMap<{ readonly firstAt: number; readonly last: string | undefined }>
  /** By the order of a put that the export may owe: the log time of the next write of its key in the same log. */
  readonly #replacedAt: TableMap<number>
  /** The first write that the export shows of a stored key, and of each subject under it. */
  readonly #firstShown: TableMap<ShownWrite>
  /** The log time and the order of the earliest write that the export shows. */
  #earliestShown: Order = [Infinity]
  /** The number of erasures of the partitions of exported events since the start of the range. */
  erasedPartitions = 0
  /** Up to 100 of those erasures. */
  readonly partitionErasures: { readonly partitionId: string; readonly logTime: number }[] = []
  readonly #retention = new RetentionPeriods()
  readonly #listed: Listed[] = []
  readonly #generations: number[] = []
  /** The subjects that the open batch erases. Each log is read to its end, which is a batch record. */
  readonly #erasedInBatch = new Map<string, Omit<Erasure, 'at'>>()
  #end: AuditEnd | undefined

  constructor(range: ExportRange, tables: Tables) {
    this.#range = range
    this.#envelopes = new TableMap(tables.create())
    this.#erasures = new TableMap(tables.create())
    this.#erasedKeys = new TableMap(tables.create())
    this.#writes = new TableMap(tables.create())
    this.#replacedAt = new TableMap(tables.create())
    this.#firstShown = new TableMap(tables.create())
  }

  seeLog(generation: number): void {
    this.#generations.push(generation)
    this.#erasedInBatch.clear()
  }

  seeBatch(batch: BatchRecord, generation: number, index: number): void {
    const { asOf = Infinity } = this.#range
    if (batch.logTime <= asOf) this.#retention.seeBatch(batch)
    else this.#retention.seeTime(asOf)
    const at = [batch.logTime, generation, index]
    for (const [subject, erasure] of this.#erasedInBatch)
      this.#erasures.set(subject, [...(this.#erasures.get(subject) ?? []), { at, ...erasure }])
    this.#erasedInBatch.clear()
  }

  seeLeaf(leaf: VerifiedLeaf, generation: number, index: number): void {
    const { kind, signed, decided, logTime, bundle } = leaf
    const { asOf = Infinity } = this.#range
    if (kind === leafKinds.keyEvent && logTime <= asOf && decided.every((each) => each === verdicts.applied))
      this.#retention.seeEvent(decodeKeyEvent(signed).event.operation, logTime)
    const { names, subjects, partitions, listed } = erasuresOf(leaf)
    const by = { logTime, client: bundle && toHex(bundle.client) }
    // The lists of restores name no keyset, and are taken at the end.
    for (const { namespace, key, command = 0 } of listed === undefined ? partitions : [])
      this.#seeErasedPartition(namespace, key, { at: [generation, index, command], ...by })
    for (const { namespace, key, command = 0 } of listed === undefined ? names : [])
      this.#seeErasedName(namespace, key, { at: [generation, index, command], ...by })
    for (const { namespace = ofRescue.name, keyset, subject } of subjects) {
      const name = keyset && `${namespace} ${toHex(keyset)}/${toHex(subject)}`
      if (name !== undefined && !this.#erasedInBatch.has(name)) this.#erasedInBatch.set(name, by)
    }
    for (const [command, head] of bundle?.heads.entries() ?? []) {
      if (decided[command] !== verdicts.applied) continue
      this.#seeEnvelope(head, [logTime, generation, index])
      if (head.op === 'put' || head.op === 'delete')
        this.#seeWrite({ head, logTime, order: [generation, index, command] })
    }
  }

  /** The blinded subject of an envelope in hex, which is empty if it has none. Undefined if no log that was read has the envelope. */
  subjectOf(envelope: string): string | undefined {
    return this.#envelopes.get(envelope)?.subject
  }

  #seeEnvelope({ op, suite, keyset, args }: CommandHead, at: Order): void {
    if (op !== envelopeOperation || suite !== suites.hpkeXwing || args === undefined) return
    try {
      if (rewrapIn({ args }) !== undefined) return
      const { subject } = decode(keyEnvelope, args)
      const id = toHex(labelledHash(labels.envelopeId, args))
      if (!isBefore(at, this.#envelopes.get(id)?.at ?? [Infinity])) return
      this.#envelopes.set(id, { subject: subject === undefined ? '' : toHex(subject), keyset: toHex(keyset), at })
    } catch (error) {
      // An application's own machine may have an operation of the same name, with other arguments.
      if (!(error instanceof DecodeError)) throw error
    }
  }

  /** Retention counts from the end of a value, and a write under any subject ends it. */
  #seeWrite({ head, logTime, order }: PlacedWrite): void {
    if (!this.#mayOwe(head.namespace, head.key)) return
    const name = `${nameOf(head)} ${order[0]}`
    const { firstAt = logTime, last } = this.#writes.get(name) ?? {}
    if (last !== undefined) this.#replacedAt.set(last, logTime)
    const mayBeOfSubject = (envelope: string): boolean => {
      const subject = this.subjectOf(envelope)
      return subject === undefined || this.#range.subjects!.includes(subject)
    }
    const mayBeOwed = whyOutside(this.#range, head, logTime, mayBeOfSubject) === undefined
    if (mayBeOwed || last !== undefined || firstAt === logTime)
      this.#writes.set(name, { firstAt, last: mayBeOwed ? order.join() : undefined })
  }

  /** Whether the export can have a put under this stored key. */
  #mayOwe(namespace: string, key: Uint8Array | undefined): boolean {
    const { keys, subjects, namespaces } = this.#range
    if (subjects !== undefined) return namespaces?.includes(namespace) ?? true
    return namespace === this.#range.namespace && key !== undefined && keys?.includes(toHex(key)) === true
  }

  #seeErasedName(namespace: string, key: Uint8Array, erasure: Erasure): void {
    if (this.#mayOwe(namespace, key)) this.#addErasure(nameOf({ namespace, key }), erasure)
  }

  #seeErasedPartition(namespace: string, id: Uint8Array, erasure: Erasure): void {
    const [partitionId, kind, { logTime }] = [toHex(id), kindOfExport(this.#range), erasure]
    if (kind !== 'subject' && namespace !== this.#range.namespace) return
    if (partitionId !== (this.#range.partitionId ?? partitionId)) return
    this.#addErasure(partitionName(namespace, id), erasure)
    if (kind === 'events' && logTime >= this.#range.since && ++this.erasedPartitions <= partitionErasuresMax)
      this.partitionErasures.push({ partitionId, logTime })
  }

  #addErasure(name: string, erasure: Erasure): void {
    this.#erasedKeys.set(name, [...(this.#erasedKeys.get(name) ?? []), erasure])
  }

  seeEnd(end: AuditEnd): void {
    this.#end = end
    const { registry, directory } = end.ledger
    for (const { start } of end.policy.groupStarts) {
      // Groups count their generations apart from the root log, and each new group is above all that the restore has ended.
      const ended = directory?.entries.filter((entry) =>
        start.groups?.some(({ group }) => equalBytes(group, entry.group)),
      )
      const generation = ended?.length ? Math.max(...ended.map((entry) => entry.generation)) + 1 : start.generation
      this.#seeListed({ ...start, generation, from: new Uint8Array(0) }, start.erasures)
    }
    for (const { group } of directory?.entries ?? []) {
      const restored = restoredSuccessor(registry, group)
      if (restored !== undefined) this.#seeListed(decode(successorStart, restored.start), restored.erasures)
    }
  }

  #seeListed(start: Omit<Listed, 'subjects'>, erasures: ListedErasures | undefined): void {
    if (erasures === undefined) return
    this.#listed.push({ ...start, subjects: new Set(erasures.subjects.map(toHex)) })
    const erasure = { at: [start.generation, 0, 0], logTime: start.startedAt }
    for (const [namespace, id] of erasures.partitions ?? [])
      if (rangeContains(start, routingKeyOf(namespace, id))) this.#seeErasedPartition(namespace, id, erasure)
    for (const [namespace, key] of erasures.names)
      if (rangeContains(start, routingKeyOf(namespace, key))) this.#seeErasedName(namespace, key, erasure)
  }

  /** Notes a write whose content the export shows. Call it for each of them before {@link excuseOf}. */
  seeShown({ head, order, logTime }: PlacedWrite): void {
    for (const name of new Set([nameOf(head), nameOf(head, this.#envelopeOf(head)?.subject)])) {
      if (isBefore(order, this.#firstShown.get(name)?.order ?? [Infinity]))
        this.#firstShown.set(name, { order, logTime })
    }
    if (isBefore([logTime, ...order], this.#earliestShown)) this.#earliestShown = [logTime, ...order]
  }

  /** Whether the export shows an earlier write that retention would have taken first. */
  followsShown({ head, order, logTime }: PlacedWrite): boolean {
    if (kindOfExport(this.#range) === 'events') return isBefore(this.#earliestShown, [logTime, ...order])
    return isBefore(this.#firstShown.get(nameOf(head))?.order ?? [Infinity], order)
  }

  /**
   * Why an export may lack a write. Only log times count, and never the auditor's clock.
   * @returns `contradicted` if each erasure that covers the write also covers one that the export shows.
   */
  excuseOf(write: PlacedWrite): Excuse | 'contradicted' | undefined {
    const { head, logTime } = write
    const { asOf = Infinity } = this.#range
    const erasures = [...this.#erasuresOfKey(write), ...this.#erasuresOfSubject(head)]
      .filter((erasure) => erasure.logTime <= asOf)
      .sort((a, b) => a.logTime - b.logTime)
    const first = erasures.find(({ coversShown }) => !coversShown)
    const endedAt = first === undefined && head.op === 'put' ? this.#endOf(write) : logTime
    // The caller has checked that the namespace has a built-in machine, and that its trails were read.
    const verdict = judgeBody(head, {
      canErase: true,
      isErased: first !== undefined,
      isDiscarded: false,
      isComplete: true,
      lifetime: endedAt === Infinity ? undefined : { writtenAt: logTime, endedAt },
      retention: this.#retention,
      hasGroups: this.#end!.ledger.directory !== undefined,
    })
    if (verdict === 'erased') {
      const { because, logTime: erasedAt, client: id } = first!
      const label = id && this.#end!.ledger.registry.client(fromHex(id))?.label
      return { because, logTime: erasedAt, ...(id && { eraser: { id, ...(label && { label }) } }) }
    }
    if (verdict === 'expired') return { because: verdict, logTime }
    return erasures.length > 0 ? 'contradicted' : undefined
  }

  /** The log time at which a value was replaced or has expired. */
  #endOf({ head, logTime, order }: PlacedWrite): number {
    const inLaterLogs = this.#generations
      .filter((generation) => generation > order[0]!)
      .map((generation) => this.#writes.get(`${nameOf(head)} ${generation}`)?.firstAt)
    const ends = [expiryOf(head, logTime), this.#replacedAt.get(order.join()), ...inLaterLogs]
    return Math.min(...ends.map((each) => each ?? Infinity))
  }

  #erasuresOfKey({ head, order }: PlacedWrite): Covering[] {
    const shown = this.#firstShown.get(nameOf(head))?.order ?? [Infinity]
    const after = (name: string, because: Excuse['because']): Covering[] =>
      (this.#erasedKeys.get(name) ?? [])
        .filter(({ at }) => isBefore(order, at))
        .map(({ at, ...erasure }) => ({ because, ...erasure, coversShown: isBefore(shown, at) }))
    const partition = partitionOfKey(head.key)
    return [
      ...(partition === undefined ? [] : after(partitionName(head.namespace, partition), 'partition erased')),
      // The stored key of an append is its partition, which the erasure of a name does not reach.
      ...(head.op === appendOperation ? [] : after(nameOf(head), 'name erased')),
    ]
  }

  /** A shown write counts by its own leaf, because a group can get an older envelope after it has erased the subject. */
  #erasuresOfSubject(head: CommandHead): Covering[] {
    const envelope = this.#envelopeOf(head)
    if (envelope === undefined) return []
    const { subject, keyset, at } = envelope
    const { order, logTime } = this.#firstShown.get(nameOf(head, subject)) ?? { order: [Infinity], logTime: Infinity }
    const routingKey = routingKeyOf(head.namespace, head.key)
    const ofRestores = this.#listed
      .filter((each) => each.subjects.has(subject) && at[0]! <= each.startedAt && rangeContains(each, routingKey))
      .map(({ generation, startedAt }) => ({ logTime: startedAt, coversShown: order[0]! < generation }))
    // In an application's own machine, an operation of the same name erases nothing.
    const builtIn = this.#end!.ledger.registry.namespaces().filter(({ application }) => application === undefined)
    const ofBatches = [ofRescue, ...builtIn]
      .flatMap(({ name }) => this.#erasures.get(`${name} ${keyset}/${subject}`) ?? [])
      .filter((erasure) => isBefore(at, erasure.at))
      .map(({ at: end, ...erasure }) => ({ ...erasure, coversShown: isBefore([logTime, ...order], end) }))
    return [...ofRestores, ...ofBatches].map((erasure) => ({ because: 'subject erased', ...erasure }))
  }

  /** Undefined unless the envelope has a subject. */
  #envelopeOf({ envelope }: CommandHead) {
    const found = envelope && this.#envelopes.get(toHex(envelope))
    return found?.subject === '' ? undefined : found
  }
}

/** Names the stored key of a write, or a subject under that key. */
const nameOf = ({ namespace, key }: Pick<CommandHead, 'namespace' | 'key'>, subject?: string): string =>
  `${namespace} ${key === undefined ? '' : toHex(key)}${subject === undefined ? '' : `/${subject}`}`

const partitionName = (namespace: string, key: Uint8Array): string => `${nameOf({ namespace, key })}*`

function isBefore(a: Order, b: Order): boolean {
  const differs = a.findIndex((each, i) => each !== b[i])
  return differs >= 0 && a[differs]! < b[differs]!
}
