/** The files of test vectors (docs/reference/verification.md "Test vectors"). */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

/** An invalid vector names the section of the reference whose rule it breaks, and the error code of the product. */
export type Refused = readonly [step: string, code: string]

export interface ProofVector<File = string[]> {
  readonly name: string
  readonly kind: 'receipt' | 'disclosure'
  readonly trustPolicy: string
  readonly file: File
  readonly options?: { trustWriter?: boolean; requireSignature?: boolean; writerKey?: string; policyChain?: string }
  readonly refused?: Refused
  /** `value` is JSON as in an export. */
  readonly result?: {
    position: string
    name?: string
    value?: string
    restores?: { generation: number; startedAt: number }[]
  }
}

export interface ProofVectors {
  readonly values: Record<string, string>[]
  readonly parts: Record<string, string>
  readonly vectors: ProofVector[]
}

export interface ExportVector {
  readonly name: string
  readonly lines: readonly string[]
  readonly options: { namespace: string; partitionId?: string; acceptUnreadable?: boolean }
  /** Changes of the trails: the files below a path are removed, or the lowest bit of one byte is flipped. */
  readonly remove?: string
  readonly flip?: readonly [path: string, offset: number]
  readonly refused?: Refused
  readonly result?: { records: number; erased: number; expired: number; unreadable: number }
}

export interface ExportVectors {
  readonly trustPolicy: string
  readonly directory: string[]
  readonly trails: Record<string, string>
  readonly vectors: ExportVector[]
}

export const pathOf = (name: 'proofs' | 'exports'): string => join(import.meta.dirname, `../vectors/${name}.json`)
export const readVectors = (name: 'proofs' | 'exports'): unknown => JSON.parse(readFileSync(pathOf(name), 'utf8'))
export const bytesOf = (base64: string): Buffer => Buffer.from(base64, 'base64')

export const joinParts = ({ parts }: ProofVectors, { file }: ProofVector): Buffer =>
  Buffer.concat(file.map((piece) => bytesOf(parts[piece] ?? piece)))

/** Writes the trails, and beside them the files `export`, `policy` and `directory.json`. */
export function writeExport(
  folder: string,
  { trails, trustPolicy, directory }: ExportVectors,
  { lines, remove, flip }: ExportVector,
): void {
  for (const [path, base64] of Object.entries(trails)) {
    if (remove !== undefined && path.startsWith(remove)) continue
    const bytes = bytesOf(base64)
    if (flip?.[0] === path) bytes[flip[1]]! ^= 1
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    writeFileSync(join(folder, path), bytes)
  }
  writeFileSync(join(folder, 'export'), lines.join(''))
  writeFileSync(join(folder, 'policy'), bytesOf(trustPolicy))
  writeFileSync(join(folder, 'directory.json'), JSON.stringify({ entries: directory }))
}
