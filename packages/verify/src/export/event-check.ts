/**
 * Checks a self-contained export against its own evidence (docs/reference/protocol.md "Exports with proofs"). Each record is checked as
 * a disclosure is. Only the numbers of one partition's events show that none is missing.
 *
 * Invariant: memory grows with the logs, the writers, the partitions and the envelopes of the file, and not with its records.
 */
import {
  CipherlogError,
  decode,
  equalBytes,
  fromHex,
  PolicyError,
  toHex,
  utf8,
  VerificationError,
} from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import { verifyLabelled } from '@cipherlog/crypto/signature'
import { appendOperation, keyEnvelope, splitOrigin, verdicts } from '@cipherlog/format'
import { isOfWholeLog, outsideExport, whyOutside, type ExportScope } from '@cipherlog/format/export-scope'
import { notApplied, openPolicyChain, openReceiptTree, type PolicyView, type ReceiptTree } from '@cipherlog/registry'
import { numberedAppendsSince, routingKeyOf, type VerifiedReceipt } from '@cipherlog/registry'
import { verifyBundleWith, verifyClientKey, type BundleSigner } from '@cipherlog/registry/client-key-proof'
import {
  checkAgreement,
  checkWriterKey,
  operatorChangesOf,
  restoresOf,
  type DisclosedOperators,
  type DisclosedRestore,
} from '../disclosure/signers.ts'
import type { EarlierCheckpoint } from '../evidence/earlier.ts'
import { headerLine, malformed, Trailer, type ExportHeader } from '../export-lines.ts'
import { EventNumbers, type NumberedEvents } from './event-numbers.ts'
import {
  claimOf,
  keptLinesMax,
  kindOfLine,
  parseEvidence,
  type EdgeLine,
  type EvidenceLine,
  type LastLine,
  type LeafLine,
  type ReceiptLine,
  type WriterLine,
} from './evidence-lines.ts'
import type { EventDemands, Line } from './export-file.ts'
import { GroupEnds } from './group-ends.ts'
import { RecordLines, type ProvenWrite, type SeenRecord, type ShownRecords } from './record-lines.ts'
import { claimIn } from './write-lines.ts'

const leafPosition = /^(.*)#(0|[1-9]\d{0,14})$/

/** A client with two keys is listed twice, each time with the number of all its records. */
interface Writer {
  readonly client: Uint8Array
  readonly key: Uint8Array
  readonly label: string | undefined
}

/** What a self-contained export shows offline: each of its records is on a log that the cluster has signed. */
export interface MatchedEvents extends ExportScope, ShownRecords {
  /** True if the numbers of a partition's events show that the file lists all of the range. Otherwise only a trail shows that. */
  readonly checkedForMissing: boolean
  /**
   * True if the file also proves the content of each event that it lists, and the caller has named its namespace and its partition id.
   * A withheld event does not count as present.
   */
  readonly isComplete: boolean
  /** Only for the events of one partition, under rules 8. */
  readonly numbers?: NumberedEvents
  /** False if the export is of one partition, and the caller has not named its id. Then only the file says whose events these are. */
  readonly isPartitionChecked: boolean
  /** False if only the file names its namespace. */
  readonly isNamespaceChecked: boolean
  /** The number of records that the exporter states to have left out, because of an erasure or of retention. */
  readonly statedLeftOut: number
  /** The log time at which the export ended, in milliseconds since 1970. Only earlier erasures and expiries can excuse a gap. */
  readonly asOf: number
  /** The client that has signed the file. Any client that operators have ever registered could do so, even a revoked one. */
  readonly exporter: { readonly client: Uint8Array; readonly key: Uint8Array; readonly label: string | undefined }
  /** The keys that have signed the events, each once. */
  readonly writers: readonly (Writer & { readonly records: number })[]
  /** The restores and rescues before the export. Operators alone sign each, so they could have invented it with its events. */
  readonly restores: readonly DisclosedRestore[]
  /** The operators that the file names after those of the genesis. */
  readonly operatorChanges: readonly DisclosedOperators[]
  /** The largest checkpoint of each log, and the one that proves `asOf`, in the form of the option `earlier` of an audit. */
  readonly checkpoints: readonly EarlierCheckpoint[]
  /** Whether outside witnesses have signed the checkpoints, as the trust policy demands. */
  readonly isWitnessed: boolean
}

type Leaf = (command?: number) => VerifiedReceipt

export class EventCheck {
  readonly #header: ExportHeader
  readonly #options: EventDemands
  readonly #records: RecordLines<ProvenWrite>
  readonly #trailer = new Trailer()
  readonly #newer: PolicyView | undefined
  /** The chain of the last receipt, which is nearly always that of the next. */
  #opened: { readonly bytes: Uint8Array; readonly chain: PolicyView } | undefined
  #longest: PolicyView | undefined
  /** These three are by origin. The records of parallel groups can alternate. */
  readonly #trees = new Map<string, ReceiptTree>()
  readonly #leaves = new Map<string, Leaf>()
  readonly #largest = new Map<string, EarlierCheckpoint>()
  readonly #writers: Writer[] = []
  /** Only the keys that have signed a leaf, because unused or repeated lines could hide one in a long list. */
  readonly #signers = new Map<string, Writer>()
  readonly #operatorChanges = new Map<string, BundleSigner['operatorChanges'][number]>()
  /** The ids of the envelopes of a subject. */
  readonly #envelopes = new Set<string>()
  /** Only version 4 has these two, and the second only for one partition. */
  readonly #groups: GroupEnds | undefined
  readonly #numbers: EventNumbers | undefined
  /** By origin: the position of the last leaf, if the file omits its bundle. */
  readonly #omitted = new Map<string, string>()
  /** The position of a leaf whose first record must follow. */
  #awaited: string | undefined
  #asOf: number | undefined
  /** A trail must extend it even if it is not the largest. Otherwise former replicas could state any `asOf`. */
  #ofAsOf: EarlierCheckpoint | undefined
  #result: MatchedEvents | undefined
  /** The records whose leaves the file omits. */
  #claims = 0
  #hasKnown = false
  #lines = 1

  constructor(header: ExportHeader, options: EventDemands) {
    this.#header = header
    this.#options = options
    this.#newer = options.policyChain && openPolicyChain(options.policyChain, options.trustPolicy)
    this.#records = new RecordLines(header, options, (position) => this.#writeAt(position), new Map())
    this.#groups = header.version === 4 ? new GroupEnds() : undefined
    this.#numbers = header.version === 4 && header.partitionId !== undefined ? new EventNumbers() : undefined
    this.#trailer.add(utf8(headerLine(header)))
  }

  get hasOmittedEdge(): boolean {
    return this.#numbers?.hasOmittedEdge === true
  }

  /** The digest of the lines before the last one. */
  get digest(): Uint8Array {
    return this.#trailer.digest
  }

  /** Takes each line after the header. @returns what the line says of a record. */
  see(line: Line): SeenRecord {
    const { number, text } = line
    this.#lines = number
    if (this.#result !== undefined)
      throw malformed(`The export continues after its last line, in line ${number}`, number)
    const kind = kindOfLine(text)
    if (this.#awaited !== undefined && kind !== undefined)
      throw malformed(`Line ${number} is not the record that the leaf before it needs`, number)
    if (this.#asOf !== undefined && kind !== 'end' && kind !== 'records')
      throw malformed(`Line ${number} follows the end of the export`, number)
    if (kind !== 'records') this.#trailer.add(line.bytes)
    if (kind === undefined) return this.#seeRecord(line)
    const evidence = parseEvidence(kind, text, number)
    try {
      this.#seeEvidence(evidence)
    } catch (cause) {
      throw cause instanceof CipherlogError ? inLine(number, cause) : cause
    }
    return {}
  }

  /** @throws VerificationError `ERR_EXPORT_FORMAT` if the last line has not come. */
  finish(): MatchedEvents {
    if (this.#result === undefined) throw malformed(`The export is cut off after line ${this.#lines}`, this.#lines)
    return this.#result
  }

  #seeRecord(line: Line): SeenRecord {
    const claim = this.#omitted.size === 0 ? undefined : claimIn(line.text)
    const [, leaf, origin = ''] = /^((.*)#\d+)\.\d+$/.exec(claim?.position ?? '') ?? []
    const isClaim = leaf !== undefined && this.#omitted.get(origin) === leaf && (this.#awaited ?? leaf) === leaf
    const seen: SeenRecord = isClaim
      ? { listed: this.#records.count({ ...claim!, isUnlocated: true }) }
      : this.#records.see(line)
    this.#awaited = undefined
    this.#claims += Number(isClaim)
    const { number, position } = (seen.record ?? seen.listed)!
    this.#numbers?.see(number)
    this.#hasKnown ||= position.startsWith(`${this.#options.knownEvent?.leaf}.`)
    return seen
  }

  #seeEvidence(line: EvidenceLine): void {
    switch (line.kind) {
      case 'tree':
      case 'end':
        return this.#seeReceipt(line)
      case 'writer':
        return this.#seeWriter(line)
      case 'leaf':
        return this.#seeLeaf(line)
      case 'before':
      case 'after':
        return this.#seeEdge(line)
      case 'omitted':
        return this.#seeOmitted(line.what)
      case 'envelope':
        return this.#seeEnvelope(line.fixedPart)
      case 'records':
        this.#result = this.#seeLast(line)
    }
  }

  #seeReceipt({ kind, receipt }: ReceiptLine): void {
    const parts = { receipt, trustPolicy: this.#options.trustPolicy }
    const own = openReceiptTree(parts, (bytes) => this.#chainOf(bytes))
    // Only the newer chain knows the replicas that were replaced, and the leaves that were lost, since the file was made.
    const tree = this.#newer === undefined ? own : openReceiptTree(parts, () => this.#newer)
    const { checkpoint, leafRecord } = tree.ownLeaf()()
    const { origin, size: treeSize, rootHash } = checkpoint
    const largest = this.#largest.get(origin)
    if (largest?.treeSize === treeSize && !equalBytes(largest.rootHash, rootHash))
      throw new VerificationError('ERR_VERIFY_SPLIT_VIEW', 'Two checkpoints of one size differ.')
    if (treeSize > (largest?.treeSize ?? 0)) this.#largest.set(origin, { origin, treeSize, rootHash })
    refuseIf(this.#groups?.seeTree(tree, checkpoint, this.#longest!, this.#newer ?? this.#longest!))
    if (kind === 'tree') return void this.#trees.set(origin, tree)
    const { namespace, partitionId } = this.#header
    const routingKey = partitionId === undefined ? undefined : routingKeyOf(namespace, fromHex(partitionId))
    refuseIf(this.#groups?.seeServing(tree, checkpoint, routingKey))
    if (leafRecord.logTime > (this.#asOf ?? -1)) {
      this.#asOf = leafRecord.logTime
      this.#ofAsOf = { origin, treeSize, rootHash }
    }
  }

  /** An exporter reads one generation. Its chain can only gain a change of replicas or operators meanwhile. */
  #chainOf(bytes: Uint8Array): PolicyView {
    if (this.#opened !== undefined && equalBytes(this.#opened.bytes, bytes)) return this.#opened.chain
    const chain = openPolicyChain(bytes, this.#options.trustPolicy)
    if (this.#newer !== undefined) checkAgreement(this.#newer, chain, undefined, 'export')
    const other = this.#longest ?? chain
    const [shorter, longer] = other.cosignerSets.length > chain.cosignerSets.length ? [chain, other] : [other, chain]
    const isStart = shorter.cosignerSets.every(({ digest }, i) => equalBytes(digest, longer.cosignerSets[i]!.digest))
    if (!isStart || shorter.generation !== longer.generation)
      throw wrong('Its policy chain contradicts an earlier one.')
    this.#longest = longer
    this.#opened = { bytes, chain }
    return chain
  }

  #keyOf({ client, proof }: Omit<WriterLine, 'kind'>): BundleSigner {
    if (this.#longest === undefined) throw wrong('No receipt comes before it.')
    const signer = verifyClientKey(this.#longest.openedGenesis, proof, client)
    if (this.#newer !== undefined) checkAgreement(this.#newer, this.#longest, signer, 'export')
    for (const change of signer.operatorChanges) this.#operatorChanges.set(toHex(change.digest), change)
    return signer
  }

  #seeWriter(line: WriterLine): void {
    if (this.#writers.length === keptLinesMax) throw wrong(`An export has at most ${keptLinesMax} keys of writers.`)
    const signer = this.#keyOf(line)
    const { writerKeys } = this.#options
    if (writerKeys !== undefined) checkWriterKey(writerKeys, signer)
    this.#writers.push({ client: line.client, key: signer.key.slice(), label: signer.label })
  }

  /** @param position - `origin#leaf`. */
  #open(position: string, { record, path, bundle }: Pick<LeafLine, 'record' | 'path' | 'bundle'>): Leaf {
    const [, origin = '', index] = leafPosition.exec(position) ?? []
    const tree = this.#trees.get(origin)
    if (tree === undefined) throw wrong('No earlier line has its tree.')
    if (path.length % 32 !== 0) throw wrong('Its path does not consist of hashes.')
    const proof = Array.from({ length: path.length / 32 }, (_, i) => path.subarray(32 * i, 32 * i + 32))
    const leaf = tree.leaf({ leafRecord: record, leafIndex: Number(index), proof, bundle })
    const { lostInRestore, checkpoint, leafIndex } = leaf()
    if (lostInRestore === true) throw wrong('A restore has removed its leaf from the log.')
    refuseIf(this.#groups?.seeLeaf(tree, checkpoint, leafIndex, this.#newer ?? this.#longest!))
    return leaf
  }

  #seeLeaf(line: LeafLine): void {
    const { position, bundle } = line
    const writer = this.#writers[line.signer]
    if (writer === undefined) throw wrong('No earlier line has its writer.')
    const leaf = this.#open(position, line)
    const { origin } = leaf().checkpoint
    if (leaf().leafIndex <= (this.#leaves.get(origin)?.().leafIndex ?? -1))
      throw wrong('It is repeated, or out of order.')
    const { client } = leaf().leafRecord
    if (client === undefined || !equalBytes(client, writer.client)) throw wrong('The leaf names another writer.')
    verifyBundleWith(this.#options.trustPolicy.cluster, writer, bundle)
    this.#signers.set(toHex(writer.client) + toHex(writer.key), writer)
    this.#leaves.set(origin, leaf)
    this.#omitted.delete(origin)
    this.#awaited = position
  }

  /** A writer's signature would add nothing here, because only the quorum signs the numbers. */
  #seeEdge(line: EdgeLine): void {
    const [, position = '', command] = /^(.*)\.(0|[1-9]\d{0,2})$/.exec(line.position) ?? []
    const { head, verdict, number, leafRecord } = this.#open(position, line)(Number(command))
    const { namespace, partitionId, since, until } = this.#header
    const isOfPartition = head?.namespace === namespace && head.key !== undefined && toHex(head.key) === partitionId
    if (!isOfPartition || verdict !== verdicts.applied || number === undefined)
      throw wrong('It is no numbered command of the partition.')
    const isBefore = line.kind === 'before'
    if (isBefore ? leafRecord.logTime >= since : leafRecord.logTime < until)
      throw wrong(`It does not lie ${line.kind} the range.`)
    this.#seeNumberAt(line.kind, isBefore || head.op !== appendOperation ? number : number - 1)
  }

  #seeNumberAt(side: EdgeLine['kind'], number: number | 'omitted'): void {
    if (this.#numbers?.seeEdge(side, number) !== true) throw wrong('The export can have no such edge, or has had it.')
  }

  #seeOmitted(what: string): void {
    if (what === 'before' || what === 'after') return this.#seeNumberAt(what, 'omitted')
    const origin = leafPosition.exec(what)?.[1]
    if (origin === undefined || this.#header.version !== 4) throw wrong('It names no leaf that the file can omit.')
    if (this.#omitted.set(origin, what).size > keptLinesMax) throw wrong('The export has too many logs.')
    this.#awaited = what
  }

  #seeEnvelope(fixedPart: Uint8Array): void {
    const { subject } = decode(keyEnvelope, fixedPart)
    if (subject === undefined || this.#header.subjects?.includes(toHex(subject)) !== true)
      throw wrong('Its envelope has another subject.')
    if (this.#envelopes.add(toHex(labelledHash(labels.envelopeId, fixedPart))).size > keptLinesMax)
      throw wrong(`An export has at most ${keptLinesMax} envelopes.`)
  }

  #writeAt(position: string): ProvenWrite | string {
    const [, origin = '', index, command] = /^(.*)#(0|[1-9]\d{0,14})\.(0|[1-9]\d{0,2})$/.exec(position) ?? []
    const [leaf, awaited] = [this.#leaves.get(origin), this.#awaited]
    if (leaf?.().leafIndex !== Number(index) || (awaited ?? `${origin}#${index}`) !== `${origin}#${index}`)
      return 'does not follow the proof of its leaf, so it is added or out of order'
    const { leafRecord, leafIndex } = leaf()
    if (leafRecord.verdicts?.[Number(command)] === undefined) return 'is not a command'
    const { verdict, head, number } = leaf(Number(command))
    const { logTime, client } = leafRecord
    if (verdict !== verdicts.applied) return notApplied(verdict!)
    const why = head ? whyOutside(this.#header, head, logTime, (id) => this.#envelopes.has(id)) : 'operation'
    if (why !== undefined) return outsideExport[why]
    const order = [splitOrigin(origin).generation, leafIndex, Number(command)]
    return { position, order, logTime, client: client!.slice(), head: head!, number }
  }

  #seeLast(last: LastLine): MatchedEvents {
    const { version, ...scope } = this.#header
    const [{ shown, listed }, asOf, { trustPolicy }] = [this.#records, this.#asOf, this.#options]
    if (asOf === undefined || asOf < scope.until) throw wrong('No line shows that the export ended after its range.')
    const hasTotals =
      last.records === shown.records + listed['needs-trail'] &&
      last.unreadable === shown.unreadable &&
      // Only the export of a whole namespace does not list what is erased or expired.
      (version === 3 || isOfWholeLog(scope) || last.leftOut === listed['erased-or-expired']) &&
      last.leftOut >= listed['erased-or-expired']
    if (!equalBytes(last.digest, this.digest) || !hasTotals)
      throw malformed('The last line does not match the others, so the file was changed')
    const { key, label } = this.#keyOf({ client: last.exporter, proof: last.proof })
    if (!verifyLabelled(key, labels.export, claimOf(trustPolicy.cluster, last), last.signature))
      throw malformed('The exporter has not signed these lines, so the file was changed')
    const [chain, ofAsOf] = [this.#longest!, this.#ofAsOf!]
    const isLargest = this.#largest.get(ofAsOf.origin)!.treeSize === ofAsOf.treeSize
    refuseIf(this.#groups?.finish())
    if (shown.scope !== 'events' && this.#leaves.size + this.#claims === 0) throw wrong('The export lists no record.')
    const { knownEvent } = this.#options
    if (
      this.#numbers &&
      knownEvent &&
      !this.#hasKnown &&
      knownEvent.logTime >= scope.since &&
      knownEvent.logTime < scope.until
    ) {
      const message = `The export lacks the event at ${knownEvent.leaf}, which your own file proves. A restore may have lost it. Keep both files as evidence.`
      throw new VerificationError('ERR_EXPORT_INCOMPLETE', message, { details: { position: knownEvent.leaf } })
    }
    const numbers = this.#numbers?.finish(chain.genesis.rulesVersion < numberedAppendsSince)
    // An exporter can write under the same partition id in another namespace.
    const isNamed = this.#options.partitionId !== undefined && this.#options.namespace !== undefined
    const checkedForMissing = numbers?.isStartProven === true && numbers.isEndProven && this.#claims === 0
    return {
      checkedForMissing,
      isComplete: checkedForMissing && isNamed && Object.values(listed).every((count) => count === 0),
      ...(numbers && { numbers }),
      ...scope,
      isPartitionChecked: scope.partitionId === undefined || this.#options.partitionId !== undefined,
      isNamespaceChecked: this.#options.namespace !== undefined,
      ...shown,
      statedLeftOut: last.leftOut,
      asOf,
      exporter: { client: last.exporter, key: key.slice(), label },
      writers: [...this.#signers.values()].map((writer) => ({
        ...writer,
        records: this.#records.writtenBy.get(toHex(writer.client)) ?? 0,
      })),
      restores: restoresOf(chain),
      operatorChanges: operatorChangesOf(chain, { operatorChanges: [...this.#operatorChanges.values()] }),
      checkpoints: [...this.#largest.values(), ...(isLargest ? [] : [ofAsOf])],
      isWitnessed: trustPolicy.witnessesRequired > 0,
    }
  }
}

const wrong = (why: string): VerificationError => new VerificationError('ERR_EXPORT_RECORD', why)

function refuseIf(why: string | undefined): void {
  if (why !== undefined) throw wrong(why)
}

/** A refusal of the trust policy keeps its code, because the file may be sound. Any other cause shows that it is not. */
function inLine(line: number, cause: CipherlogError): CipherlogError {
  const options = { cause, details: { ...cause.details, line } }
  if (cause instanceof PolicyError) return new PolicyError(cause.code, `Line ${line}: ${cause.message}`, options)
  if (cause.code === 'ERR_EXPORT_INCOMPLETE') return cause
  if (cause.code === 'ERR_EXPORT_FORMAT' || cause.code === 'ERR_VERIFY_WRITER')
    return new VerificationError(cause.code, `Line ${line}: ${cause.message}`, options)
  const why = cause.code === 'ERR_EXPORT_RECORD' ? cause.message : `Its proof does not hold (${cause.code}).`
  return new VerificationError('ERR_EXPORT_RECORD', `Line ${line} is wrong. ${why} Do not accept this export.`, options)
}
