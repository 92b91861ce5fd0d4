/**
 * Writes the lines of a self-contained export: each record after the evidence that proves it, and the exporter's signature.
 *
 * Invariant: each line has passed the customer's offline check before it is returned.
 */
import {
  CipherlogError,
  concatBytes,
  decode,
  emptyBytes,
  encode,
  equalBytes,
  invariant,
  toHex,
  utf8,
} from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { publicKeyOf, signLabelled } from '@cipherlog/crypto/signature'
import { commandBundle, signedCommandBundle, type CommandHead } from '@cipherlog/format'
import { clientKeyProof, keyChangesMax, type ClientKeyProof } from '@cipherlog/format/disclosure'
import { whyOutside } from '@cipherlog/format/export-scope'
import { parseTlogProof } from '@cipherlog/merkle/verify'
import { proveKeyOfBundle, proveKeyOfClient } from '@cipherlog/registry/client-key-proof'
import type { ExportHeader } from '@cipherlog/verify/export-lines'
import { EventCheck } from '@cipherlog/verify/export/event-check'
import {
  claimOf,
  evidenceLine,
  type EvidenceLine,
  type LeafLine,
  type Totals,
} from '@cipherlog/verify/export/evidence-lines'
import { checkMayWrite, type Identity } from '../../keys/identity.ts'
import { commandAt, type Receipt } from '../../trust/receipt.ts'
import { proofIn } from '../../trust/stored-command.ts'
import type { LogContext } from '../log-entry.ts'
import type { Stamp } from './log-stamps.ts'
import type { Edges } from './numbered-events.ts'
import type { ExportedEntry } from './with-receipts.ts'

export class ExportEvidence {
  readonly #log: LogContext
  readonly #header: ExportHeader
  readonly #envelopes: ReadonlyMap<string, Uint8Array>
  readonly #check: EventCheck
  /** By origin: the position of the last record, and the size of the last tree in the file. */
  readonly #last = new Map<string, Pick<ExportedEntry, 'position' | 'leaf'>>()
  readonly #treeSizes = new Map<string, number>()
  /** By the hash of its proof: the number of a `writer` line. */
  readonly #signers = new Map<string, number>()
  readonly #shownEnvelopes = new Set<string>()
  #lineCount = 1

  /** @param envelopes - those of a subject, by id. */
  constructor(log: LogContext, header: ExportHeader, envelopes: ReadonlyMap<string, Uint8Array> = new Map()) {
    this.#log = log
    this.#header = header
    this.#envelopes = envelopes
    this.#check = new EventCheck(header, { trustPolicy: log.trustPolicy, trustWriter: true })
  }

  /**
   * Yields the line of a record, after the evidence that it needs.
   * @param showable - the heads whose readable names a person's export may show. Default: all that it covers.
   */
  *add({ position, leaf, ofLeaf }: ExportedEntry, line: string, showable?: readonly CommandHead[]): Generator<string> {
    const { origin } = ofLeaf!.checkpoint
    if (this.#last.get(origin)?.leaf !== leaf) yield* this.#ofLeaf(ofLeaf!, this.#header.subjects && showable)
    this.#last.set(origin, { position, leaf })
    yield this.#checked(line)
  }

  /** @param stamps - for each serving log, the receipt of a leaf that was added after the last read. */
  async *end(edges: Edges, stamps: readonly Stamp[], totals: Totals, identity: Identity): AsyncGenerator<string> {
    const { view, trustPolicy } = this.#log
    for (const kind of ['before', 'after'] as const)
      if (edges[kind] !== undefined) yield* this.#ofEdge(kind, edges[kind])
    // A group may have ended since its last receipt, and only a newer one shows that it has kept its leaves.
    for (const [origin, { position }] of this.#last) {
      const isOfRoot = equalBytes(view.logAt(origin)?.group ?? emptyBytes, trustPolicy.group)
      if (isOfRoot || stamps.some((each) => each.origin === origin)) continue
      yield this.#evidence({ kind: 'tree', receipt: (await commandAt(this.#log, position)).receipt.bytes })
    }
    for (const { receipt } of stamps) yield this.#evidence({ kind: 'end', receipt })
    await checkMayWrite(identity, view)
    const { client: exporter, secretKey } = identity
    const key = toHex(publicKeyOf(secretKey))
    const proof = checked(proveKeyOfClient(view.current.registry, exporter, (each) => toHex(each) === key))
    const claim = { ...totals, exporter, digest: this.#check.digest }
    const signature = signLabelled(secretKey, labels.export, claimOf(trustPolicy.cluster, claim))
    yield this.#evidence({ kind: 'records', ...claim, proof, signature })
  }

  *#ofLeaf(receipt: Receipt, showable: readonly CommandHead[] | undefined): Generator<string> {
    const { bundle, checkpoint, leafIndex, leafRecord } = receipt
    const position = `${checkpoint.origin}#${leafIndex}`
    const heads = headsIn(bundle)
    if (this.#hasOtherNames(heads, showable)) return yield this.#evidence({ kind: 'omitted', what: position })
    for (const id of heads.flatMap(({ envelope }) => (envelope === undefined ? [] : toHex(envelope)))) {
      const fixedPart = this.#shownEnvelopes.has(id) ? undefined : this.#envelopes.get(id)
      if (fixedPart === undefined) continue
      this.#shownEnvelopes.add(id)
      yield this.#evidence({ kind: 'envelope', fixedPart })
    }
    yield* this.#ofTree(receipt)
    const proof = checked(proveKeyOfBundle(this.#log.view.current.registry, bundle))
    const name = toHex(sha256(encode(clientKeyProof, proof)))
    if (!this.#signers.has(name)) {
      this.#signers.set(name, this.#signers.size)
      yield this.#evidence({ kind: 'writer', client: leafRecord.client!, proof })
    }
    yield this.#evidence({ kind: 'leaf', position, signer: this.#signers.get(name)!, ...inclusionOf(receipt) })
  }

  *#ofEdge(kind: 'before' | 'after', receipt: Receipt): Generator<string> {
    if (this.#hasOtherNames(headsIn(receipt.bundle))) return yield this.#evidence({ kind: 'omitted', what: kind })
    const { position, leafIndex: leaf, checkpoint } = receipt
    this.#last.set(checkpoint.origin, { position, leaf })
    yield* this.#ofTree(receipt)
    yield this.#evidence({ kind, position, ...inclusionOf(receipt) })
  }

  *#ofTree({ bytes, checkpoint: { origin, size } }: Receipt): Generator<string> {
    if (this.#treeSizes.get(origin) !== size) yield this.#evidence({ kind: 'tree', receipt: bytes })
    this.#treeSizes.set(origin, size)
  }

  /**
   * A signed bundle cannot be cut. Its heads are blinded, apart from the names of ordered namespaces and the keys and arguments of
   * an application's own machines.
   */
  #hasOtherNames(heads: readonly CommandHead[], showable = heads): boolean {
    const { registry } = this.#log.view.current
    const nameOf = ({ namespace, key = emptyBytes }: CommandHead): string => `${namespace} ${toHex(key)}`
    const isOwn = (head: CommandHead): boolean =>
      whyOutside(this.#header, head, this.#header.since, (id) => this.#envelopes.has(id)) === undefined
    const own = new Set(showable.filter(isOwn).map(nameOf))
    return heads.some((head) => {
      const definition = registry.namespace(head.namespace)
      if (head.op === 'envelope' && definition?.application === undefined) return false
      // The head of a rejected command can name any namespace.
      if (definition === undefined || definition.application !== undefined) return (head.key ?? head.args) !== undefined
      return definition.ordered === true && head.key !== undefined && !own.has(nameOf(head))
    })
  }

  #evidence(line: EvidenceLine): string {
    return this.#checked(evidenceLine(line))
  }

  #checked(text: string): string {
    this.#check.see({ number: ++this.#lineCount, bytes: utf8(text), text })
    return text
  }
}

const headsIn = (signed: Uint8Array) => decode(commandBundle, decode(signedCommandBundle, signed)[0]).heads

function inclusionOf({ bytes, bundle }: Receipt): Pick<LeafLine, 'record' | 'path' | 'bundle'> {
  const { leafRecord: record, tlogProof } = proofIn(bytes)
  return { record, path: concatBytes(...parseTlogProof(tlogProof).proof), bundle }
}

function checked(proof: ClientKeyProof | undefined): ClientKeyProof {
  invariant(proof !== undefined, 'the key was compared with the registry')
  if (proof.keyChanges.length <= keyChangesMax) return proof
  const message = `A client has changed its key more than ${keyChangesMax} times, which no self-contained export can prove. Export a log without that option.`
  throw new CipherlogError('ERR_NOT_DISCLOSABLE', message)
}
