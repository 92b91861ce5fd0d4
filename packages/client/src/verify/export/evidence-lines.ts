/**
 * The lines that version 3 adds to an export, so that it can be checked without a trail (docs/reference/protocol.md "Exports with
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

export type EvidenceLine = ReceiptLine | WriterLine | LeafLine | LastLine

/** A verifier keeps the key of each. */
export const writerLinesMax = 1_000_000

const pathBytesMax = 64 * 32
/** The base64 of some bytes, with room for the short fields of their line. */
const textOf = (bytes: number): number => 4 * Math.ceil(bytes / 3) + 1024

const lineLengthsMax: Readonly<Record<EvidenceLine['kind'], number>> = {
  tree: textOf(receiptBytesMax),
  end: textOf(receiptBytesMax),
  writer: textOf(clientKeyProofBytesMax),
  leaf: textOf(leafRecordBytesMax + pathBytesMax + bundleBytesMax + 128),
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
    case 'leaf': {
      const [record, path, bundle] = [line.record, line.path, line.bundle].map((bytes) => toBase64(bytes))
      return lineOf({ leaf: line.position, signer: line.signer, record, path, bundle })
    }
    case 'records': {
      const { records, leftOut, unreadable, digest, exporter, proof, signature } = line
      return lineOf({ records, leftOut, unreadable, digest, exporter, proof: textOfProof(proof), signature })
    }
  }
}

/** Undefined for the line of a record. */
export const kindOfLine = (text: string): EvidenceLine['kind'] | undefined =>
  /^\{"(tree|end|writer|leaf|records)":/.exec(text)?.[1] as EvidenceLine['kind'] | undefined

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
    case 'leaf': {
      const [record, path, bundle] = [bytes('record'), bytes('path'), bytes('bundle')]
      return { kind, position: text('leaf'), signer: count('signer'), record, path, bundle }
    }
    case 'records': {
      const totals = { records: count('records'), leftOut: count('leftOut'), unreadable: count('unreadable') }
      const [digest, exporter, signature] = [hex('digest', 32), hex('exporter', 16), hex('signature', 64)]
      return { kind, ...totals, digest, exporter, proof: proof(), signature }
    }
  }
}
