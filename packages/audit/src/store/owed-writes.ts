/**
 * Collects, during an audit, the writes that an export must account for (docs/reference/protocol.md "Exports with proofs").
 * It reads only heads. Nothing here is proven before the audit has ended with a valid report.
 *
 * Invariant: leaves that a restore has lost count for nothing, neither as writes nor as erasures or changes of retention.
 */
import {
  CipherlogError,
  compareBytes,
  decode,
  encode,
  equalBytes,
  fromBase64,
  fromHex,
  toBase64,
  toHex,
  VerificationError,
} from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import {
  appendOperation,
  batchRecord,
  commandBundle,
  commandHead,
  leafKinds,
  leafRecord,
  signedCommandBundle,
  verdictName,
  verdicts,
  verifyLeaf,
  splitOrigin,
  type CommandHead,
  type GroupEntry,
} from '@cipherlog/format'
import { kindOfExport, outsideExport, whyOutside } from '@cipherlog/format/export-scope'
import { hasSigned, originOfGroup, rangeContains, routingKeyOf, type Registry } from '@cipherlog/registry'
import { kindOf } from '../leaf-check.ts'
import { remarksMax, type AuditReport } from '../report.ts'
import type { TrailLeaf } from '../trail-leaves.ts'
import type { AuditEnd, AuditObserver } from '../watch.ts'
import { Excuses, type ExportRange, type PlacedWrite } from './excuses.ts'
import { LogTimes, type Restore } from './log-times.ts'
import { TableList, TableMap, type Tables } from './tables.ts'

/** An applied write that the export covers. */
export interface OwedWrite extends PlacedWrite {
  /** Counts the owed writes from 0. */
  readonly index: number
  readonly position: string
  readonly client: Uint8Array
  /** Absent or 0 unless it is a numbered append. */
  readonly number?: number | undefined
}

/** The head is in base64, and the client in hex. */
type StoredWrite = Omit<OwedWrite, 'index' | 'client' | 'head'> & { readonly client: string; readonly head: string }

const reasons = { prepared: 'only prepares a transaction', ...outsideExport }

export class OwedWrites implements AuditObserver {
  readonly excuses: Excuses
  readonly #range: ExportRange
  readonly #times: LogTimes
  readonly #owed: TableList<StoredWrite>
  /** The writes that a subject may have. Newer logs are read first, so an envelope can come after its writes. */
  readonly #candidates: TableList<StoredWrite>
  /** For each command of a bundle: its index in {@link #owed}, a name in {@link reasons}, or the name of its verdict. */
  readonly #bundles: TableMap<(number | string)[]>
  readonly #logs = new Map<string, { readonly number: number; readonly size: number; logTime: number }>()
  /** The namespaces in which the partition id has an applied append, at any time. */
  readonly #namespacesOfId = new Set<string>()
  readonly #withoutSubject = new Set<string>()
  /** False if a log was read but not replayed. */
  #isReplayed = true
  #end: AuditEnd | undefined
  /** The first leaf with an owed write that its client has not signed. */
  #unsigned: string | undefined
  /** A group that was not replayed, and knows key events that the root log's trail lacks, such as a longer retention. */
  #aheadOfRoot: string | undefined
  /** Whether a quota has rejected a write that the export might owe otherwise. */
  #hasLimited = false

  constructor(range: ExportRange, tables: Tables) {
    this.excuses = new Excuses(range, tables)
    this.#range = range
    this.#times = new LogTimes(range)
    this.#owed = new TableList(tables.create())
    this.#candidates = new TableList(tables.create())
    this.#bundles = new TableMap(tables.create())
  }

  ofLog(origin: string, size: number, unreplayed?: Registry): (leaf: TrailLeaf) => void {
    const log = { number: this.#logs.size, size, logTime: 0 }
    this.#logs.set(origin, log)
    this.#isReplayed &&= unreplayed === undefined
    const { generation } = splitOrigin(origin)
    this.excuses.seeLog(generation)
    return ({ index, record: bytes, signed }) => {
      if (index >= size) return
      if (kindOf(bytes) === leafKinds.batchRecord) {
        const batch = decode(batchRecord, bytes)
        log.logTime = batch.logTime
        this.#times.seeBatch(origin, index, batch.logTime)
        if (unreplayed !== undefined && batch.registryHead.number > unreplayed.head.number) this.#aheadOfRoot ??= origin
        return this.excuses.seeBatch(batch, generation, index)
      }
      const leaf = verifyLeaf({ entry: bytes, signed }, 'proven')
      this.excuses.seeLeaf(leaf, generation, index)
      const { decided, logTime, bundle } = leaf
      if (bundle === undefined) return
      const whyNot = bundle.heads.map((head, command) => this.#whyNotOwed(head, decided[command], logTime))
      const hasOwed = whyNot.includes(undefined)
      const numbers = hasOwed ? decode(leafRecord, bytes).numbers : undefined
      const commands = bundle.heads.map((head, command) => {
        if (whyNot[command] !== undefined) return whyNot[command]
        const [position, order] = [`${origin}#${index}.${command}`, [generation, index, command]]
        const stored = { client: toHex(bundle.client), head: toBase64(encode(commandHead, head)) }
        const write = { position, order, logTime, number: numbers?.[command], ...stored }
        if (this.#range.subjects === undefined) return this.#owed.add(write)
        this.#candidates.add(write)
        return 'subject'
      })
      if (unreplayed !== undefined && hasOwed && !isSigned(signed, unreplayed)) this.#unsigned ??= `${origin}#${index}`
      this.#bundles.set(`${log.number}#${index}`, commands)
    }
  }

  #whyNotOwed(head: CommandHead, verdict: number | undefined, logTime: number): string | undefined {
    const { op, namespace, key } = head
    if (verdict !== verdicts.applied) {
      this.#hasLimited ||=
        verdict === verdicts.limit && whyOutside(this.#range, head, logTime, () => true) === undefined
      return verdict === undefined ? 'operation' : verdictName(verdict)
    }
    if (op === appendOperation && key !== undefined && toHex(key) === this.#range.partitionId)
      this.#namespacesOfId.add(namespace)
    return whyOutside(this.#range, head, logTime, (envelope) => this.#hasSubject(head, envelope) ?? true)
  }

  /** Undefined if the envelope has not been read. */
  #hasSubject({ op, namespace }: CommandHead, envelope: string): boolean | undefined {
    const subject = this.excuses.subjectOf(envelope)
    if (subject === '' && op !== 'delete') this.#withoutSubject.add(namespace)
    return subject === undefined ? undefined : this.#range.subjects!.includes(subject)
  }

  seeEnd(end: AuditEnd): void {
    this.#end = end
    this.excuses.seeEnd(end)
  }

  /** Only for a subject: the namespaces that have values without any. The entries of indexes never have one. */
  get withoutSubject(): string[] | undefined {
    const { registry } = this.#end!.ledger
    const isOfValues = (name: string): boolean => this.#isBuiltIn(name) && registry.indexesOf(name)?.companion !== name
    return this.#range.subjects && [...this.#withoutSubject].filter(isOfValues).sort()
  }

  #isBuiltIn(name: string, machine?: string): boolean {
    const found = this.#end!.ledger.registry.namespace(name)
    return found !== undefined && found.application === undefined && found.machine === (machine ?? found.machine)
  }

  /** Call it once, after the audit. @param settle - lets the tables move changes out of memory. */
  async findSubject(settle: () => Promise<void>): Promise<void> {
    for (let index = 0; index < this.#candidates.length; index++) {
      const write = this.#candidates.get(index)!
      const head = decode(commandHead, fromBase64(write.head))
      const isOwed = this.#isBuiltIn(head.namespace) && this.#hasSubject(head, toHex(head.envelope!))
      if (isOwed === undefined && this.#range.namespaces !== undefined) {
        // A merged group has the envelopes of both its predecessors, and only one of those may have served the namespace.
        const message = `No trail that was read has the envelope of the record at ${write.position}, so its subject is unknown; audit a backup, which has all groups.`
        throw new CipherlogError('ERR_AUDIT_MISSING', message, { details: { position: write.position } })
      }
      if (isOwed !== true) continue
      const [, leaf, command] = write.order
      const name = `${this.#logs.get(write.position.slice(0, write.position.lastIndexOf('#')))!.number}#${leaf}`
      this.#bundles.set(name, this.#bundles.get(name)!.with(command!, this.#owed.add(write)))
      await settle()
    }
  }

  /** Whether the audit with this report has recomputed the verdicts of all writes and erasures that it has read. */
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

  /** The log times of the restores that may have lost writes of the range. Call it after {@link requireCoverage}. */
  get restores(): number[] {
    const inRange = this.#restores().filter(({ latest, isBackdated }) => isBackdated || latest >= this.#range.since)
    return inRange.map(({ startedAt }) => startedAt).toSorted((a, b) => a - b)
  }

  /** The time that a restore claims although it follows the export. No later erasure or retention can be dated then. */
  get backdatedRestore(): number | undefined {
    return this.#restores().find(({ isBackdated }) => isBackdated)?.startedAt
  }

  #restores(): Restore[] {
    return this.#times.restores(this.#end!, (entry) => this.#mayHold(entry))
  }

  /** As {@link LogTimes.areBoundBy}. */
  isBoundBy(earlier: Parameters<LogTimes['areBoundBy']>[0]): boolean {
    return this.#times.areBoundBy(earlier, this.#end!, (entry) => this.#mayHold(entry))
  }

  labelOf(client: Uint8Array): string | undefined {
    return this.#end!.ledger.registry.client(client)?.label
  }

  /**
   * Checks that the audit has read every log that can hold a write of the range, up to the end of the range, and that
   * the writers have signed those writes.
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
    const machine = { events: 'log', history: 'kv', subject: undefined }[kindOfExport(this.#range)]
    for (const name of machine === undefined ? (this.#range.namespaces ?? []) : [namespace]) {
      if (!this.#isBuiltIn(name, machine))
        throw outOfScope(`The trail has no ${machine ?? 'kv or log'} namespace ${name}; check the trust policy.`)
    }
    const searchesAll = partitionId !== undefined && !trustsNamespace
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
    const found = [...this.#namespacesOfId].filter((name) => this.#isBuiltIn(name, 'log'))
    if (!searchesAll || found.join() === namespace) return
    throw outOfScope(
      `The export is of ${namespace}, but the partition ${partitionId} has records in ${found.join(', ') || 'no namespace'}; check the id, or name the namespace that you expect with --namespace.`,
    )
  }

  #mayHold(entry: GroupEntry): boolean {
    const { namespace, partitionId, keys, subjects, namespaces } = this.#range
    const named = partitionId === undefined ? keys : [partitionId]
    if (named !== undefined) return named.some((key) => rangeContains(entry, routingKeyOf(namespace, fromHex(key))))
    const firstKeys = (subjects === undefined ? [namespace] : namespaces)?.map((name) => routingKeyOf(name))
    const holds = (first: Uint8Array): boolean =>
      rangeContains(entry, first) || compareBytes(entry.from.subarray(0, first.length), first) === 0
    return firstKeys?.some(holds) ?? true
  }

  /** The owed write at a position, or the words that continue a sentence about why there is none. */
  at(position: string): OwedWrite | string {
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

  get(index: number): OwedWrite {
    const stored = this.#owed.get(index)!
    return { ...stored, index, client: fromHex(stored.client), head: decode(commandHead, fromBase64(stored.head)) }
  }
}

function isSigned(signed: Uint8Array, registry: Registry): boolean {
  const [bytes, signature] = decode(signedCommandBundle, signed)
  const { cluster, client } = decode(commandBundle, bytes)
  const entry = equalBytes(cluster, registry.cluster) ? registry.client(client) : undefined
  return entry !== undefined && hasSigned(entry, labels.bundle, bytes, signature)
}

const outOfScope = (message: string): VerificationError => new VerificationError('ERR_EXPORT_SCOPE', message)
