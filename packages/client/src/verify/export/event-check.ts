/**
 * Checks a self-contained export against its own evidence (docs/reference/protocol.md "Exports with proofs"). Each record is checked as
 * a disclosure is. Nothing here shows that no record is missing.
 *
 * Invariant: memory grows with the logs, the writers and the partitions of the file, and not with its records.
 */
import { CipherlogError, equalBytes, PolicyError, toHex, utf8, VerificationError } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { verifyLabelled } from '@cipherlog/crypto/signature'
import { appendOperation, splitOrigin, verdicts } from '@cipherlog/format'
import { notApplied, openPolicyChain, openReceiptTree, type PolicyView, type ReceiptTree } from '@cipherlog/registry'
import type { VerifiedReceipt } from '@cipherlog/registry'
import { verifyBundleWith, verifyClientKey, type BundleSigner } from '@cipherlog/registry/client-key-proof'
import { checkAgreement, checkWriterKey, operatorChangesOf, restoresOf } from '../disclosure/signers.ts'
import type { DisclosedOperators, DisclosedRestore } from '../disclosure/signers.ts'
import type { EarlierCheckpoint } from '../evidence/earlier.ts'
import { headerLine, malformed, Trailer, type ExportHeader, type ExportScope } from '../export-lines.ts'
import { claimOf, kindOfLine, parseEvidence, writerLinesMax } from './evidence-lines.ts'
import type { EvidenceLine, LastLine, LeafLine, ReceiptLine, WriterLine } from './evidence-lines.ts'
import type { EventDemands, Line } from './export-file.ts'
import { RecordLines, type OpenedRecord, type ProvenAppend, type ShownRecords } from './record-lines.ts'

/** What a self-contained export shows offline: each of its events is on a log that the cluster has signed. Events can be missing. */
export interface MatchedEvents extends ExportScope, ShownRecords {
  /** Always false: only a check against a trail finds a missing event. */
  readonly checkedForMissing: false
  /** False if the export is of one partition, and the caller has not named its id. Then only the file says whose events these are. */
  readonly isPartitionChecked: boolean
  /** The number of records that the exporter states to have left out, because of an erasure or of retention. */
  readonly statedLeftOut: number
  /** The log time at which the export ended, in milliseconds since 1970. Only earlier erasures and expiries can excuse a gap. */
  readonly asOf: number
  /** The client that has signed the file. Any client that operators have ever registered could do so, even a revoked one. */
  readonly exporter: { readonly client: Uint8Array; readonly key: Uint8Array; readonly label: string | undefined }
  /** The keys that have signed the events, each once. */
  readonly writers: readonly { readonly client: Uint8Array; readonly key: Uint8Array }[]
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
  readonly #records: RecordLines<ProvenAppend>
  readonly #trailer = new Trailer()
  readonly #newer: PolicyView | undefined
  /** The chain of the last receipt, which is nearly always that of the next. */
  #opened: { readonly bytes: Uint8Array; readonly chain: PolicyView } | undefined
  #longest: PolicyView | undefined
  /** These three are by origin. The records of parallel groups can alternate. */
  readonly #trees = new Map<string, ReceiptTree>()
  readonly #leaves = new Map<string, Leaf>()
  readonly #largest = new Map<string, EarlierCheckpoint>()
  readonly #writers: MatchedEvents['writers'][number][] = []
  /** Only the keys that have signed a leaf, because unused or repeated lines could hide one in a long list. */
  readonly #signers = new Map<string, MatchedEvents['writers'][number]>()
  readonly #operatorChanges = new Map<string, BundleSigner['operatorChanges'][number]>()
  /** The position of a leaf whose first record must follow. */
  #awaited: string | undefined
  #asOf: number | undefined
  /** A trail must extend it even if it is not the largest. Otherwise former replicas could state any `asOf`. */
  #ofAsOf: EarlierCheckpoint | undefined
  #result: MatchedEvents | undefined
  #lines = 1

  constructor(header: ExportHeader, options: EventDemands) {
    this.#header = header
    this.#options = options
    this.#newer = options.policyChain && openPolicyChain(options.policyChain, options.trustPolicy)
    this.#records = new RecordLines(header, options, (position) => this.#appendAt(position), new Map())
    this.#trailer.add(utf8(headerLine(header)))
  }

  /** The digest of the lines before the last one. */
  get digest(): Uint8Array {
    return this.#trailer.digest
  }

  /** Takes each line after the header. @returns the record, if the line shows one. */
  see(line: Line): OpenedRecord | undefined {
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
    if (kind === undefined) return this.#records.see(line).record
    const evidence = parseEvidence(kind, text, number)
    try {
      this.#seeEvidence(evidence)
    } catch (cause) {
      throw cause instanceof CipherlogError ? inLine(number, cause) : cause
    }
    return undefined
  }

  /** @throws VerificationError `ERR_EXPORT_FORMAT` if the last line has not come. */
  finish(): MatchedEvents {
    if (this.#result === undefined) throw malformed(`The export is cut off after line ${this.#lines}`, this.#lines)
    return this.#result
  }

  #seeEvidence(line: EvidenceLine): void {
    if (line.kind === 'records') this.#result = this.#seeLast(line)
    else if (line.kind === 'writer') this.#seeWriter(line)
    else if (line.kind === 'leaf') this.#seeLeaf(line)
    else this.#seeReceipt(line)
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
    if (kind === 'tree') this.#trees.set(origin, tree)
    else if (leafRecord.logTime > (this.#asOf ?? -1)) {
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
    if (this.#writers.length === writerLinesMax) throw wrong(`An export has at most ${writerLinesMax} keys of writers.`)
    const signer = this.#keyOf(line)
    const { writerKeys } = this.#options
    if (writerKeys !== undefined) checkWriterKey(writerKeys, signer)
    this.#writers.push({ client: line.client, key: signer.key.slice() })
  }

  #seeLeaf({ position, signer, record, path, bundle }: LeafLine): void {
    const [, origin = '', index] = /^(.*)#(0|[1-9]\d{0,14})$/.exec(position) ?? []
    const [tree, writer] = [this.#trees.get(origin), this.#writers[signer]]
    if (tree === undefined || writer === undefined) throw wrong('No earlier line has its tree, or none its writer.')
    if (Number(index) <= (this.#leaves.get(origin)?.().leafIndex ?? -1)) throw wrong('It is repeated, or out of order.')
    if (path.length % 32 !== 0) throw wrong('Its path does not consist of hashes.')
    const proof = Array.from({ length: path.length / 32 }, (_, i) => path.subarray(32 * i, 32 * i + 32))
    const leaf = tree.leaf({ leafRecord: record, leafIndex: Number(index), proof, bundle })
    if (leaf().lostInRestore === true) throw wrong('A restore has removed its leaf from the log.')
    const { client } = leaf().leafRecord
    if (client === undefined || !equalBytes(client, writer.client)) throw wrong('The leaf names another writer.')
    verifyBundleWith(this.#options.trustPolicy.cluster, writer, bundle)
    this.#signers.set(toHex(writer.client) + toHex(writer.key), writer)
    this.#leaves.set(origin, leaf)
    this.#awaited = position
  }

  #appendAt(position: string): ProvenAppend | string {
    const [, origin = '', index, command] = /^(.*)#(0|[1-9]\d{0,14})\.(0|[1-9]\d{0,2})$/.exec(position) ?? []
    const [leaf, awaited] = [this.#leaves.get(origin), this.#awaited]
    this.#awaited = undefined
    if (leaf?.().leafIndex !== Number(index) || (awaited ?? `${origin}#${index}`) !== `${origin}#${index}`)
      return 'does not follow the proof of its leaf, so it is added or out of order'
    const { leafRecord, leafIndex } = leaf()
    if (leafRecord.verdicts?.[Number(command)] === undefined) return 'is not a command'
    const { verdict, head } = leaf(Number(command))
    const { namespace, partitionId, since, until } = this.#header
    const { logTime, client } = leafRecord
    if (verdict !== verdicts.applied) return notApplied(verdict!)
    if (head?.op !== appendOperation) return 'is not an append'
    if (head.namespace !== namespace || (partitionId !== undefined && (head.key && toHex(head.key)) !== partitionId))
      return 'belongs to another partition or namespace'
    if (logTime < since || logTime >= until) return 'lies outside the range'
    const order = [splitOrigin(origin).generation, leafIndex, Number(command)]
    return { position, order, logTime, client: client!.slice(), head }
  }

  #seeLast(last: LastLine): MatchedEvents {
    const { namespace, partitionId, since, until } = this.#header
    const [{ shown }, asOf, { trustPolicy }] = [this.#records, this.#asOf, this.#options]
    if (asOf === undefined || asOf < until) throw wrong('No line shows that the export ended after its range.')
    if (!equalBytes(last.digest, this.digest) || last.records !== shown.records || last.unreadable !== shown.unreadable)
      throw malformed('The last line does not match the others, so the file was changed')
    const { key, label } = this.#keyOf({ client: last.exporter, proof: last.proof })
    if (!verifyLabelled(key, labels.export, claimOf(trustPolicy.cluster, last), last.signature))
      throw malformed('The exporter has not signed these lines, so the file was changed')
    const [chain, ofAsOf] = [this.#longest!, this.#ofAsOf!]
    const isLargest = this.#largest.get(ofAsOf.origin)!.treeSize === ofAsOf.treeSize
    return {
      checkedForMissing: false,
      namespace,
      partitionId,
      isPartitionChecked: partitionId === undefined || this.#options.partitionId !== undefined,
      since,
      until,
      ...shown,
      statedLeftOut: last.leftOut,
      asOf,
      exporter: { client: last.exporter, key: key.slice(), label },
      writers: [...this.#signers.values()],
      restores: restoresOf(chain),
      operatorChanges: operatorChangesOf(chain, { operatorChanges: [...this.#operatorChanges.values()] }),
      checkpoints: [...this.#largest.values(), ...(isLargest ? [] : [ofAsOf])],
      isWitnessed: trustPolicy.witnessesRequired > 0,
    }
  }
}

const wrong = (why: string): VerificationError => new VerificationError('ERR_EXPORT_RECORD', why)

/** A refusal of the trust policy keeps its code, because the file may be sound. Any other cause shows that it is not. */
function inLine(line: number, cause: CipherlogError): CipherlogError {
  const options = { cause, details: { ...cause.details, line } }
  if (cause instanceof PolicyError) return new PolicyError(cause.code, `Line ${line}: ${cause.message}`, options)
  if (cause.code === 'ERR_EXPORT_FORMAT' || cause.code === 'ERR_VERIFY_WRITER')
    return new VerificationError(cause.code, `Line ${line}: ${cause.message}`, options)
  const why = cause.code === 'ERR_EXPORT_RECORD' ? cause.message : `Its proof does not hold (${cause.code}).`
  return new VerificationError('ERR_EXPORT_RECORD', `Line ${line} is wrong. ${why} Do not accept this export.`, options)
}
