/**
 * Collects, during an audit, the appends that an export must account for (docs/reference/protocol.md "Exports with proofs").
 * It reads only heads. Nothing here is proven before the audit has ended with a valid report.
 *
 * Invariants: leaves that a restore has lost count for nothing, neither as appends nor as erasures or changes of retention.
 * An erasure takes all that it covers, so it excuses nothing in a partition of which the export shows such an append.
 */
import {
  CipherlogError,
  compareBytes,
  decode,
  DecodeError,
  encode,
  equalBytes,
  fromBase64,
  fromHex,
  toBase64,
  toHex,
  VerificationError,
} from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import {
  appendOperation,
  batchRecord,
  commandBundle,
  commandHead,
  erasuresOf,
  keyEnvelope,
  leafKinds,
  signedCommandBundle,
  successorStart,
  suites,
  verdictName,
  verdicts,
  verifyLeaf,
  splitOrigin,
  type CommandHead,
  type GroupEntry,
  type ListedErasures,
} from '@cipherlog/format'
import { envelopeOperation, restoredSuccessor, rewrapIn } from '@cipherlog/machine'
import {
  decodeKeyEvent,
  hasSigned,
  judgeBody,
  originOfGroup,
  rangeContains,
  routingKeyOf,
  type Registry,
  RetentionPeriods,
} from '@cipherlog/registry'
import { kindOf } from '../leaf-check.ts'
import { remarksMax, type AuditReport } from '../report.ts'
import type { TrailLeaf } from '../trail-leaves.ts'
import type { AuditEnd, AuditObserver } from '../watch.ts'
import { TableList, TableMap, type Tables } from './tables.ts'

export interface AppendRange {
  readonly namespace: string
  /** 32 hex digits. Undefined for the whole namespace. */
  readonly partitionId: string | undefined
  readonly since: number
  readonly until: number
  /** Erasures and retention count only up to this log time. Otherwise a check that comes late enough would forgive any cut. */
  readonly asOf?: number | undefined
}

/** Why an export may lack an append. The time is that of the erasure, or of the expired append. */
export interface Excuse {
  readonly because: 'subject erased' | 'partition erased' | 'expired'
  readonly logTime: number
}

interface Erasure {
  readonly at: Order
  /** That of its own leaf, which an exporter's later leaf follows even in the same batch. */
  readonly logTime: number
}

type Covering = Excuse & { readonly coversShown: boolean }

/** An applied append in the range. */
export interface OwedAppend {
  /** Counts the owed appends from 0. */
  readonly index: number
  readonly position: string
  /** Generation, leaf and command. */
  readonly order: Order
  readonly logTime: number
  readonly client: Uint8Array
  readonly head: CommandHead
}

/** Compared from left to right. */
type Order = readonly number[]

/** The head is in base64, and the client in hex. */
type StoredAppend = Omit<OwedAppend, 'index' | 'client' | 'head'> & { readonly client: string; readonly head: string }

/** The erasures that a restore has carried over, for the keys in a range. */
interface Listed extends Pick<GroupEntry, 'from' | 'to' | 'generation'> {
  readonly startedAt: number
  readonly subjects: ReadonlySet<string>
}

type ShownAppend = Pick<OwedAppend, 'order' | 'logTime'>

const partitionErasuresMax = 100

/** Stands for the namespace of an erasure that a rescue has carried over, which names none. */
const ofRescue = { name: '' }

const reasons = {
  prepared: 'only prepares a transaction',
  operation: 'is not an append',
  other: 'belongs to another partition or namespace',
  time: 'lies outside the range',
}

export class OwedAppends implements AuditObserver {
  readonly #range: AppendRange
  readonly #key: Uint8Array | undefined
  readonly #owed: TableList<StoredAppend>
  /** For each command of a bundle: its index in {@link #owed}, a name in {@link reasons}, or the name of its verdict. */
  readonly #bundles: TableMap<(number | string)[]>
  /** By id: the subject, and the log time, generation and leaf at which the envelope was first put on a log. */
  readonly #envelopes: TableMap<{ readonly subject: string; readonly keyset: string; readonly at: Order }>
  /** The ends of the batches that erased a subject. Times come first, because generations do not order parallel groups. */
  readonly #erasures: TableMap<Erasure[]>
  /** By partition id: the positions of its erasures in the namespace. Generations order the logs of one partition. */
  readonly #erasedPartitions: TableMap<Erasure[]>
  /** The first append that the export shows of a partition, and of each subject in it. */
  readonly #firstShown: TableMap<ShownAppend>
  /** The log time and the order of the earliest append that the export shows. */
  #earliestShown: Order = [Infinity]
  /** The number of erasures of the export's partitions since the start of the range. */
  erasedPartitions = 0
  /** Up to 100 of those erasures. */
  readonly partitionErasures: { readonly partitionId: string; readonly logTime: number }[] = []
  readonly #retention = new RetentionPeriods()
  readonly #logs = new Map<string, { readonly number: number; readonly size: number; logTime: number }>()
  /** The namespaces in which the partition id has an applied append, at any time. */
  readonly #namespacesOfId = new Set<string>()
  /** False if a log was read but not replayed. */
  #isReplayed = true
  readonly #listed: Listed[] = []
  #end: AuditEnd | undefined
  /** The first leaf with an owed append that its client has not signed. */
  #unsigned: string | undefined
  /** A group that was not replayed, and knows key events that the root log's trail lacks, such as a longer retention. */
  #aheadOfRoot: string | undefined
  /** Whether a quota has rejected an append to the namespace. */
  #hasLimited = false

  constructor(range: AppendRange, tables: Tables) {
    this.#range = range
    this.#key = range.partitionId === undefined ? undefined : fromHex(range.partitionId)
    this.#owed = new TableList(tables.create())
    this.#bundles = new TableMap(tables.create())
    this.#envelopes = new TableMap(tables.create())
    this.#erasedPartitions = new TableMap(tables.create())
    this.#erasures = new TableMap(tables.create())
    this.#firstShown = new TableMap(tables.create())
  }

  ofLog(origin: string, size: number, unreplayed?: Registry): (leaf: TrailLeaf) => void {
    const log = { number: this.#logs.size, size, logTime: 0 }
    this.#logs.set(origin, log)
    this.#isReplayed &&= unreplayed === undefined
    const { generation } = splitOrigin(origin)
    const erasedInBatch = new Map<string, number>()
    const { asOf = Infinity } = this.#range
    return ({ index, record: bytes, signed }) => {
      if (index >= size) return
      if (kindOf(bytes) === leafKinds.batchRecord) {
        const batch = decode(batchRecord, bytes)
        log.logTime = batch.logTime
        if (batch.logTime <= asOf) this.#retention.seeBatch(batch)
        else this.#retention.seeTime(asOf)
        if (unreplayed !== undefined && batch.registryHead.number > unreplayed.head.number) this.#aheadOfRoot ??= origin
        const at = [batch.logTime, generation, index]
        for (const [subject, logTime] of erasedInBatch)
          this.#erasures.set(subject, [...(this.#erasures.get(subject) ?? []), { at, logTime }])
        erasedInBatch.clear()
        return
      }
      const leaf = verifyLeaf({ entry: bytes, signed }, 'proven')
      const { kind, decided, logTime, bundle } = leaf
      if (kind === leafKinds.keyEvent && logTime <= asOf && decided.every((each) => each === verdicts.applied)) {
        this.#retention.seeEvent(decodeKeyEvent(signed).event.operation, logTime)
      }
      const { subjects, partitions, listed } = erasuresOf(leaf)
      for (const { namespace, key, command = 0 } of listed === undefined ? partitions : [])
        this.#seeErasedPartition(namespace, key, [generation, index, command], logTime)
      // The lists of restores name no keyset, and are taken at the end.
      for (const { namespace = ofRescue.name, keyset, subject } of subjects) {
        const name = keyset && `${namespace} ${toHex(keyset)}/${toHex(subject)}`
        if (name !== undefined && !erasedInBatch.has(name)) erasedInBatch.set(name, logTime)
      }
      if (bundle === undefined) return
      const { heads, client } = bundle
      const commands = heads.map((head, command) => {
        if (decided[command] === verdicts.applied) this.#seeEnvelope(head, [logTime, generation, index])
        const reason = this.#whyNotOwed(head, decided[command], logTime)
        if (reason !== undefined) return reason
        const [position, order] = [`${origin}#${index}.${command}`, [generation, index, command]]
        const stored = { client: toHex(client), head: toBase64(encode(commandHead, head)) }
        return this.#owed.add({ position, order, logTime, ...stored })
      })
      if (
        unreplayed !== undefined &&
        commands.some((each) => typeof each === 'number') &&
        !isSigned(signed, unreplayed)
      ) {
        this.#unsigned ??= `${origin}#${index}`
      }
      this.#bundles.set(`${log.number}#${index}`, commands)
    }
  }

  #whyNotOwed({ op, namespace, key }: CommandHead, verdict: number | undefined, logTime: number): string | undefined {
    this.#hasLimited ||= verdict === verdicts.limit && op === appendOperation && namespace === this.#range.namespace
    if (verdict !== verdicts.applied) return verdict === undefined ? 'operation' : verdictName(verdict)
    if (op !== appendOperation) return 'operation'
    if (this.#key !== undefined) {
      if (key === undefined || !equalBytes(key, this.#key)) return 'other'
      this.#namespacesOfId.add(namespace)
    }
    const { since, until } = this.#range
    if (namespace !== this.#range.namespace) return 'other'
    return logTime >= since && logTime < until ? undefined : 'time'
  }

  #seeEnvelope({ op, suite, keyset, args }: CommandHead, at: Order): void {
    if (op !== envelopeOperation || suite !== suites.hpkeXwing || args === undefined) return
    try {
      const subject = rewrapIn({ args }) === undefined ? decode(keyEnvelope, args).subject : undefined
      if (subject === undefined) return
      const id = toHex(labelledHash(labels.envelopeId, args))
      if (!isBefore(at, this.#envelopes.get(id)?.at ?? [Infinity])) return
      this.#envelopes.set(id, { subject: toHex(subject), keyset: toHex(keyset), at })
    } catch (error) {
      // An application's own machine may have an operation of the same name, with other arguments.
      if (!(error instanceof DecodeError)) throw error
    }
  }

  #seeErasedPartition(namespace: string, id: Uint8Array, at: Order, logTime: number): void {
    const partitionId = toHex(id)
    if (namespace !== this.#range.namespace || partitionId !== (this.#range.partitionId ?? partitionId)) return
    this.#erasedPartitions.set(partitionId, [...(this.#erasedPartitions.get(partitionId) ?? []), { at, logTime }])
    if (logTime >= this.#range.since && ++this.erasedPartitions <= partitionErasuresMax)
      this.partitionErasures.push({ partitionId, logTime })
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
    for (const [namespace, id] of erasures.partitions ?? []) {
      if (rangeContains(start, routingKeyOf(namespace, id)))
        this.#seeErasedPartition(namespace, id, [start.generation, 0, 0], start.startedAt)
    }
  }

  /** Whether the audit with this report has recomputed the verdicts of all appends and erasures that it has read. */
  areRecomputed({ findings }: AuditReport): boolean {
    // A replay that lacks an application's machine cannot count what its commands have used of a quota.
    const hasOwnMachine = this.#end?.ledger.registry.namespaces().some(({ application }) => application !== undefined)
    return (
      this.#isReplayed &&
      !(this.#hasLimited && hasOwnMachine === true) &&
      findings.length < remarksMax &&
      !findings.some(({ code }) => code === 'quarantine not covered yet' || code === 'group ended before quarantine')
    )
  }

  /** The log times of the restores that may have lost appends of the range. Call it after {@link requireCoverage}. */
  get restores(): number[] {
    const { policy, ledger } = this.#end!
    const ofGroups = (ledger.directory?.entries ?? []).flatMap((entry) => {
      const restored = this.#mayHold(entry) ? restoredSuccessor(ledger.registry, entry.group) : undefined
      return restored === undefined ? [] : [decode(successorStart, restored.start)]
    })
    return [...policy.groupStarts.map(({ start }) => start), ...ofGroups]
      .map(({ startedAt }) => startedAt)
      .filter((time) => time >= this.#range.since)
      .toSorted((a, b) => a - b)
  }

  /**
   * Checks that the audit has read every log that can hold an append of the range, up to the end of the range, and that
   * the writers have signed those appends.
   * @param trustsNamespace - the auditor has named the namespace. Otherwise the partition id must identify it.
   * @throws CipherlogError `ERR_AUDIT_MISSING`; VerificationError `ERR_EXPORT_SCOPE`, `ERR_EXPORT_RANGE`, `ERR_VERIFY_WRITER`.
   */
  requireCoverage(trustsNamespace: boolean): void {
    if (this.#end === undefined) {
      const message = 'The trail from before a restore is missing; give every older generation, with --older.'
      throw new CipherlogError('ERR_AUDIT_MISSING', message)
    }
    if (this.#aheadOfRoot !== undefined) {
      const message = `${this.#aheadOfRoot} knows key events that the root log's trail lacks; copy that trail after those of the groups.`
      throw new CipherlogError('ERR_AUDIT_MISSING', message, { details: { origin: this.#end.policy.origin } })
    }
    if (this.#unsigned !== undefined) {
      const message = `No key that the root log has registered has signed the records at ${this.#unsigned}. Copy the root log's trail after those of the groups. If the error stays, replicas have forged the records; do not accept this export.`
      throw new VerificationError('ERR_VERIFY_WRITER', message, { details: { position: this.#unsigned } })
    }
    const { namespace, partitionId, until } = this.#range
    const { registry, directory } = this.#end.ledger
    const isLog = (name: string): boolean =>
      registry.namespace(name)?.machine === 'log' && registry.namespace(name)?.application === undefined
    if (!isLog(namespace)) throw outOfScope(`The trail has no log namespace ${namespace}; check the trust policy.`)
    const searchesAll = this.#key !== undefined && !trustsNamespace
    const [root, ...groups] = directory?.entries ?? []
    const serving = root?.successors === undefined ? [this.#end.policy.origin] : []
    for (const entry of groups) {
      const [origin, mayHold] = [originOfGroup(registry, entry), this.#mayHold(entry)]
      if (mayHold && entry.successors === undefined) serving.push(origin)
      if (this.#logs.has(origin) || !(mayHold || searchesAll)) continue
      const remedy = mayHold ? 'audit a backup, or add it with --group' : 'name the namespace with --namespace'
      const message = `The trail of group ${toHex(entry.group)} is missing, and may hold records of the export; ${remedy}.`
      throw new CipherlogError('ERR_AUDIT_MISSING', message, { details: { origin } })
    }
    for (const origin of serving) {
      const { logTime } = this.#logs.get(origin)!
      if (logTime >= until) continue
      const message = `The checkpoint of ${origin} ends at ${new Date(logTime).toISOString()}, before the end of the range; audit a trail that is newer than the export.`
      throw new VerificationError('ERR_EXPORT_RANGE', message, { details: { origin, logTime } })
    }
    const found = [...this.#namespacesOfId].filter(isLog)
    if (!searchesAll || found.join() === namespace) return
    throw outOfScope(
      `The export is of ${namespace}, but the partition ${partitionId} has records in ${found.join(', ') || 'no namespace'}; check the id, or name the namespace that you expect with --namespace.`,
    )
  }

  #mayHold(entry: GroupEntry): boolean {
    const first = routingKeyOf(this.#range.namespace, this.#key)
    if (rangeContains(entry, first)) return true
    return this.#key === undefined && compareBytes(entry.from.subarray(0, first.length), first) === 0
  }

  /** The owed append at a position, or the words that continue a sentence about why there is none. */
  at(position: string): OwedAppend | string {
    const [, origin = '', leaf, command] = /^(.*)#(0|[1-9]\d{0,14})\.(0|[1-9]\d{0,2})$/.exec(position) ?? []
    const log = this.#logs.get(origin)
    if (log === undefined) return 'is in no log of this cluster that the audit has read'
    if (Number(leaf) >= log.size) return 'lies after the end of its log, or was lost in a restore'
    const found = this.#bundles.get(`${log.number}#${leaf}`)?.[Number(command)]
    if (typeof found === 'number') return this.get(found)
    if (found === undefined) return 'is not a command'
    return Object.hasOwn(reasons, found) ? reasons[found as keyof typeof reasons] : `was rejected (${found})`
  }

  get count(): number {
    return this.#owed.length
  }

  get(index: number): OwedAppend {
    const stored = this.#owed.get(index)!
    return { ...stored, index, client: fromHex(stored.client), head: decode(commandHead, fromBase64(stored.head)) }
  }

  /** Notes an append whose content the export shows. Call it for each of them before {@link excuseOf}. */
  seeShown({ head, order, logTime }: OwedAppend): void {
    for (const name of new Set([nameOf(head), nameOf(head, this.#envelopeOf(head)?.subject)])) {
      if (isBefore(order, this.#firstShown.get(name)?.order ?? [Infinity]))
        this.#firstShown.set(name, { order, logTime })
    }
    if (!this.followsShown({ order, logTime })) this.#earliestShown = [logTime, ...order]
  }

  /** Whether the export shows an earlier append. Retention takes the oldest appends first. */
  followsShown({ order, logTime }: ShownAppend): boolean {
    return isBefore(this.#earliestShown, [logTime, ...order])
  }

  /**
   * Why an export may lack an append. Only log times count, and never the auditor's clock.
   * @returns `contradicted` if each erasure that covers the append also covers one that the export shows.
   */
  excuseOf({ head, logTime, order }: OwedAppend): Excuse | 'contradicted' | undefined {
    const { asOf = Infinity } = this.#range
    const erasures = [...this.#erasuresOfPartition(head, order), ...this.#erasuresOfSubject(head)]
      .filter((erasure) => erasure.logTime <= asOf)
      .sort((a, b) => a.logTime - b.logTime)
    const first = erasures.find(({ coversShown }) => !coversShown)
    // `requireCoverage` has checked that the namespace is a built-in log, and that its trails were read.
    const verdict = judgeBody(head, {
      canErase: true,
      isErased: first !== undefined,
      isDiscarded: false,
      isComplete: true,
      lifetime: { writtenAt: logTime, endedAt: logTime },
      retention: this.#retention,
      hasGroups: this.#end!.ledger.directory !== undefined,
    })
    if (verdict === 'erased') return { because: first!.because, logTime: first!.logTime }
    if (verdict === 'expired') return { because: verdict, logTime }
    return erasures.length > 0 ? 'contradicted' : undefined
  }

  #erasuresOfPartition(head: CommandHead, order: Order): Covering[] {
    const shown = this.#firstShown.get(nameOf(head))?.order ?? [Infinity]
    return (this.#erasedPartitions.get(nameOf(head)) ?? [])
      .filter(({ at }) => isBefore(order, at))
      .map(({ at, logTime }) => ({ because: 'partition erased', logTime, coversShown: isBefore(shown, at) }))
  }

  /** A shown append counts by its own leaf, because a group can get an older envelope after it has erased the subject. */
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
      .map((erasure) => ({ logTime: erasure.logTime, coversShown: isBefore([logTime, ...order], erasure.at) }))
    return [...ofRestores, ...ofBatches].map((erasure) => ({ because: 'subject erased', ...erasure }))
  }

  #envelopeOf({ envelope }: CommandHead) {
    return envelope && this.#envelopes.get(toHex(envelope))
  }
}

/** Names the partition of an append, or a subject in that partition. */
const nameOf = ({ key }: CommandHead, subject?: string): string =>
  (key === undefined ? '' : toHex(key)) + (subject === undefined ? '' : `/${subject}`)

function isSigned(signed: Uint8Array, registry: Registry): boolean {
  const [bytes, signature] = decode(signedCommandBundle, signed)
  const { cluster, client } = decode(commandBundle, bytes)
  const entry = equalBytes(cluster, registry.cluster) ? registry.client(client) : undefined
  return entry !== undefined && hasSigned(entry, labels.bundle, bytes, signature)
}

function isBefore(a: Order, b: Order): boolean {
  const differs = a.findIndex((each, i) => each !== b[i])
  return differs >= 0 && a[differs]! < b[differs]!
}

const outOfScope = (message: string): VerificationError => new VerificationError('ERR_EXPORT_SCOPE', message)
