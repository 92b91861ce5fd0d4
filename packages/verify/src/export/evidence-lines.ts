/**
 * The lines that versions 3 and 4 add to an export, so that it can be checked without a trail (docs/reference/protocol.md "Exports with
 * proofs"). Each has one text: the parser writes a line again, and compares it.
 */
import { CipherlogError, decode, encode, fromBase64, fromHex, toBase64 } from '@cipherlog/core'
import { bundleBytesMax, leafRecordBytesMax } from '@cipherlog/format'
import { clientKeyProof, clientKeyProofBytesMax, type ClientKeyProof } from '@cipherlog/format/disclosure'
import { exportClaim } from '@cipherlog/format/export'
import { receiptBytesMax } from '@cipherlog/registry'
import { lineOf, malformed } from '../export-lines.ts'

/** `tree` gives the checkpoint for the next leaves of its log. `end` is of a leaf that the exporter has added after its last read. */
export interface ReceiptLine {
  readonly kind: 'tree' | 'end'
  readonly receipt: Uint8Array
}

export interface WriterLine {
  readonly kind: 'writer'
  readonly client: Uint8Array
  readonly proof: ClientKeyProof
}

export interface LeafLine {
  readonly kind: 'leaf'
  /** `origin#leaf`. */
  readonly position: string
  /** Counts the `writer` lines from 0. */
  readonly signer: number
  readonly record: Uint8Array
  /** The hashes of the inclusion proof, joined. */
  readonly path: Uint8Array
  readonly bundle: Uint8Array
}

/** An append or a count of the partition that lies next to the range. Its number shows that the file begins or ends where it must. */
export interface EdgeLine extends Pick<LeafLine, 'record' | 'path' | 'bundle'> {
  readonly kind: 'before' | 'after'
  /** `origin#leaf.command`. */
  readonly position: string
}

/** Stands for the line of a leaf or an edge whose bundle has readable names of other people. */
export interface OmittedLine {
  readonly kind: 'omitted'
  /** `origin#leaf`, `before` or `after`. */
  readonly what: string
}

/** The fixed part of an envelope, which shows its subject. Heads name it by its hash. */
export interface EnvelopeLine {
  readonly kind: 'envelope'
  readonly fixedPart: Uint8Array
}

export interface Totals {
  readonly records: number
  readonly leftOut: number
  readonly unreadable: number
}

export interface LastLine extends Totals {
  readonly kind: 'records'
  readonly digest: Uint8Array
  readonly exporter: Uint8Array
  readonly proof: ClientKeyProof
  readonly signature: Uint8Array
}

export type EvidenceLine = ReceiptLine | WriterLine | LeafLine | EdgeLine | OmittedLine | EnvelopeLine | LastLine

/** A verifier keeps the key of each writer, and the id of each envelope. */
export const keptLinesMax = 1_000_000

const pathBytesMax = 64 * 32
/** The base64 of some bytes, with room for the short fields of their line. */
const textOf = (bytes: number): number => 4 * Math.ceil(bytes / 3) + 1024

const leafLengthMax = textOf(leafRecordBytesMax + pathBytesMax + bundleBytesMax + 128)

const lineLengthsMax: Readonly<Record<EvidenceLine['kind'], number>> = {
  tree: textOf(receiptBytesMax),
  end: textOf(receiptBytesMax),
  writer: textOf(clientKeyProofBytesMax),
  leaf: leafLengthMax,
  before: leafLengthMax,
  after: leafLengthMax,
  omitted: textOf(0),
  envelope: textOf(0),
  records: textOf(clientKeyProofBytesMax),
}

/** The bytes that the exporter signs. */
export function claimOf(cluster: Uint8Array, last: Omit<LastLine, 'kind' | 'proof' | 'signature'>): Uint8Array {
  return encode(exportClaim, [cluster, last.exporter, last.digest, last.records, last.leftOut, last.unreadable])
}

export function evidenceLine(line: EvidenceLine): string {
  const textOfProof = (proof: ClientKeyProof): string => toBase64(encode(clientKeyProof, proof))
  switch (line.kind) {
    case 'tree':
    case 'end':
      return lineOf({ [line.kind]: toBase64(line.receipt) })
    case 'writer':
      return lineOf({ writer: line.client, proof: textOfProof(line.proof) })
    case 'leaf':
    case 'before':
    case 'after': {
      const [record, path, bundle] = [line.record, line.path, line.bundle].map((bytes) => toBase64(bytes))
      const signer = line.kind === 'leaf' ? line.signer : undefined
      return lineOf({ [line.kind]: line.position, signer, record, path, bundle })
    }
    case 'omitted':
      return lineOf({ omitted: line.what })
    case 'envelope':
      return lineOf({ envelope: toBase64(line.fixedPart) })
    case 'records': {
      const { records, leftOut, unreadable, digest, exporter, proof, signature } = line
      return lineOf({ records, leftOut, unreadable, digest, exporter, proof: textOfProof(proof), signature })
    }
  }
}

/** Undefined for the line of a record. */
export const kindOfLine = (text: string): EvidenceLine['kind'] | undefined =>
  /^\{"(tree|end|writer|leaf|before|after|omitted|envelope|records)":/.exec(text)?.[1] as
    | EvidenceLine['kind']
    | undefined

/** Nothing is verified. @throws VerificationError `ERR_EXPORT_FORMAT` */
export function parseEvidence(kind: EvidenceLine['kind'], text: string, number: number): EvidenceLine {
  if (text.length > lineLengthsMax[kind])
    throw malformed(
      `Line ${number} has more than the ${lineLengthsMax[kind]} bytes that a line of its kind can have`,
      number,
    )
  let line: EvidenceLine | undefined
  try {
    line = evidenceOf(kind, JSON.parse(text) as Record<string, unknown>)
  } catch (error) {
    if (!(error instanceof SyntaxError || error instanceof CipherlogError)) throw error
  }
  if (line !== undefined && evidenceLine(line) === text) return line
  throw malformed(`Line ${number} is damaged`, number)
}

/** A field of another type gets a value whose text differs, so that the comparison of the line fails. */
function evidenceOf(kind: EvidenceLine['kind'], fields: Record<string, unknown>): EvidenceLine {
  const text = (name: string): string => (typeof fields[name] === 'string' ? fields[name] : '')
  const count = (name: string): number => (Number.isSafeInteger(fields[name]) ? Math.abs(fields[name] as number) : 0)
  const hex = (name: string, bytes: number): Uint8Array =>
    fromHex(
      text(name)
        .slice(0, 2 * bytes)
        .padEnd(2 * bytes, '0'),
    )
  const bytes = (name: string): Uint8Array => fromBase64(text(name))
  const proof = (): ClientKeyProof => decode(clientKeyProof, bytes('proof'), clientKeyProofBytesMax)
  switch (kind) {
    case 'tree':
    case 'end':
      return { kind, receipt: bytes(kind) }
    case 'writer':
      return { kind, client: hex('writer', 16), proof: proof() }
    case 'leaf':
    case 'before':
    case 'after': {
      const leaf = { position: text(kind), record: bytes('record'), path: bytes('path'), bundle: bytes('bundle') }
      return kind === 'leaf' ? { kind, signer: count('signer'), ...leaf } : { kind, ...leaf }
    }
    case 'omitted':
      return { kind, what: text(kind) }
    case 'envelope':
      return { kind, fixedPart: bytes(kind) }
    case 'records': {
      const totals = { records: count('records'), leftOut: count('leftOut'), unreadable: count('unreadable') }
      const [digest, exporter, signature] = [hex('digest', 32), hex('exporter', 16), hex('signature', 64)]
      return { kind, ...totals, digest, exporter, proof: proof(), signature }
    }
  }
}
