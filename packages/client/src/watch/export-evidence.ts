/**
 * Writes the lines of a self-contained export: each record after the evidence that proves it, and the exporter's signature.
 *
 * Invariant: each line has passed the customer's offline check before it is returned.
 */
import { CipherlogError, concatBytes, encode, invariant, toHex, utf8 } from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { publicKeyOf, signLabelled } from '@cipherlog/crypto/signature'
import { clientKeyProof, keyChangesMax, type ClientKeyProof } from '@cipherlog/format/disclosure'
import { parseTlogProof } from '@cipherlog/merkle/verify'
import { proveKeyOfBundle, proveKeyOfClient } from '@cipherlog/registry/client-key-proof'
import { checkMayWrite, type Identity } from '../keys/identity.ts'
import { EventCheck } from '../verify/export/event-check.ts'
import { claimOf, evidenceLine, type EvidenceLine, type Totals } from '../verify/export/evidence-lines.ts'
import type { ExportHeader } from '../verify/export-lines.ts'
import type { Receipt } from '../verify/receipt.ts'
import { proofIn } from '../verify/stored-command.ts'
import type { LogContext, WatchEntry } from './log-entry.ts'

/** Each is a request to a replica. */
const receiptsTogether = 16
/** The text of the records that wait for receipts. */
const waitingLengthMax = 2 ** 24

interface Waiting {
  readonly line: string
  /** Only for the first record of a leaf. */
  readonly receipt: Promise<Receipt> | undefined
}

export class ExportEvidence {
  readonly #log: LogContext
  readonly #check: EventCheck
  readonly #waiting: Waiting[] = []
  /** By origin: the last leaf that has a record, and the size of the last tree in the file. */
  readonly #leaves = new Map<string, number>()
  readonly #treeSizes = new Map<string, number>()
  /** By the hash of its proof: the number of a `writer` line. */
  readonly #signers = new Map<string, number>()
  #receipts = 0
  #waitingLength = 0
  #lineCount = 1

  constructor(log: LogContext, header: ExportHeader) {
    this.#log = log
    this.#check = new EventCheck(header, { trustPolicy: log.trustPolicy, trustWriter: true })
  }

  /** Takes the line of a record. Yields the lines of earlier ones, while too many wait. */
  async *add(entry: WatchEntry, line: string, signal: AbortSignal): AsyncGenerator<string> {
    const origin = entry.position.slice(0, entry.position.lastIndexOf('#'))
    // A trail must extend the checkpoint, and it never holds an interim one.
    const receipt = this.#leaves.get(origin) === entry.leaf ? undefined : entry.receipt({ published: true, signal })
    // Any error is thrown at its turn, unless the export has ended before.
    receipt?.catch(() => undefined)
    this.#leaves.set(origin, entry.leaf)
    this.#waiting.push({ line, receipt })
    this.#receipts += Number(receipt !== undefined)
    this.#waitingLength += line.length
    while (this.#receipts >= receiptsTogether || this.#waitingLength > waitingLengthMax) yield* this.#next()
  }

  async *flush(): AsyncGenerator<string> {
    while (this.#waiting.length > 0) yield* this.#next()
  }

  /** @param stamps - for each serving log, the receipt of a leaf that was added after the last read. */
  async *end(stamps: readonly Uint8Array[], totals: Totals, identity: Identity): AsyncGenerator<string> {
    const { view, trustPolicy } = this.#log
    for (const receipt of stamps) yield this.#evidence({ kind: 'end', receipt })
    await checkMayWrite(identity, view)
    const { client: exporter, secretKey } = identity
    const key = toHex(publicKeyOf(secretKey))
    const proof = checked(proveKeyOfClient(view.current.registry, exporter, (each) => toHex(each) === key))
    const claim = { ...totals, exporter, digest: this.#check.digest }
    const signature = signLabelled(secretKey, labels.export, claimOf(trustPolicy.cluster, claim))
    yield this.#evidence({ kind: 'records', ...claim, proof, signature })
  }

  async *#next(): AsyncGenerator<string> {
    const { line, receipt } = this.#waiting.shift()!
    this.#waitingLength -= line.length
    if (receipt !== undefined) {
      yield* this.#ofLeaf(await receipt)
      this.#receipts--
    }
    yield this.#checked(line)
  }

  *#ofLeaf({ bytes, bundle, checkpoint: { origin, size }, leafIndex, leafRecord }: Receipt): Generator<string> {
    if (this.#treeSizes.get(origin) !== size) yield this.#evidence({ kind: 'tree', receipt: bytes })
    this.#treeSizes.set(origin, size)
    const proof = checked(proveKeyOfBundle(this.#log.view.current.registry, bundle))
    const name = toHex(sha256(encode(clientKeyProof, proof)))
    if (!this.#signers.has(name)) {
      this.#signers.set(name, this.#signers.size)
      yield this.#evidence({ kind: 'writer', client: leafRecord.client!, proof })
    }
    const { leafRecord: record, tlogProof } = proofIn(bytes)
    const path = concatBytes(...parseTlogProof(tlogProof).proof)
    const [position, signer] = [`${origin}#${leafIndex}`, this.#signers.get(name)!]
    yield this.#evidence({ kind: 'leaf', position, signer, record, path, bundle })
  }

  #evidence(line: EvidenceLine): string {
    return this.#checked(evidenceLine(line))
  }

  #checked(text: string): string {
    this.#check.see({ number: ++this.#lineCount, bytes: utf8(text), text })
    return text
  }
}

function checked(proof: ClientKeyProof | undefined): ClientKeyProof {
  invariant(proof !== undefined, 'the key was compared with the registry')
  if (proof.keyChanges.length <= keyChangesMax) return proof
  const message = `A client has changed its key more than ${keyChangesMax} times, which no self-contained export can prove. Export without that option.`
  throw new CipherlogError('ERR_NOT_DISCLOSABLE', message)
}
