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
  readonly options?: { trustWriter?: boolean; requireSignature?: boolean }
  readonly demands?: { writerKey?: string; policyChain?: string }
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
  /** One that begins with `$` is in `parts`. */
  readonly lines: readonly string[]
  readonly options: { namespace: string; partitionId?: string; acceptUnreadable?: boolean }
  readonly demands?: { writerKeys?: string[]; policyChain?: string }
  /** The outcome without a trail. `line` is the one that a refusal names. */
  readonly offline?: {
    refused?: Refused
    line?: number
    result?: {
      records: number
      statedLeftOut: number
      unreadable: number
      checkedForMissing?: boolean
      isComplete?: boolean
    }
  }
  /** Changes of the trails: the files below a path are removed, or the lowest bit of one byte is flipped. */
  readonly remove?: string
  readonly flip?: readonly [path: string, offset: number]
  /** Files that are added to the trails or replace theirs, in pieces. `export` and `policy` replace those of the vector. */
  readonly files?: Record<string, string[]>
  readonly directory?: string[]
  /** Without a code, Cipherlog does not need the faulty input, and gives the result. */
  readonly refused?: Refused | readonly [step: string]
  readonly result?: { records: number; erased: number; expired: number; expiredAfterShown?: number; unreadable: number }
}

export interface ExportVectors {
  readonly trustPolicy: string
  readonly directory: string[]
  readonly trails: Record<string, string>
  readonly parts?: Record<string, string>
  readonly vectors: ExportVector[]
}

export const vectorFiles = ['proofs', 'exports', 'trails', 'evidence', 'numbered'] as const
type VectorFile = (typeof vectorFiles)[number]

export const pathOf = (name: VectorFile): string => join(import.meta.dirname, `../vectors/${name}.json`)
export const readVectors = (name: VectorFile): unknown => JSON.parse(readFileSync(pathOf(name), 'utf8'))
export const bytesOf = (base64: string): Buffer => Buffer.from(base64, 'base64')

export const joinParts = ({ parts = {} }: Pick<ExportVectors, 'parts'>, { file }: Pick<ProofVector, 'file'>): Buffer =>
  Buffer.concat(file.map((piece) => bytesOf(parts[piece] ?? piece)))

/** Replaces the bytes that many files share by their names. */
export function splitParts(file: Buffer, parts: Record<string, Uint8Array>): string[] {
  for (const [name, part] of Object.entries(parts)) {
    const at = file.indexOf(part)
    if (at >= 0)
      return [...splitParts(file.subarray(0, at), parts), name, ...splitParts(file.subarray(at + part.length), parts)]
  }
  return file.length === 0 ? [] : [file.toString('base64')]
}

export const publishedExports = () =>
  (['exports', 'trails', 'evidence', 'numbered'] as const).flatMap((name) => {
    const file = readVectors(name) as ExportVectors
    return file.vectors.map((vector) => ({ name: vector.name, file, vector }))
  })

export function exportInputOf(file: ExportVectors, vector: ExportVector) {
  const { lines, files = {}, directory = file.directory, demands: { writerKeys, policyChain } = {} } = vector
  const bytesOfLine = (line: string) => (line.startsWith('$') ? joinParts(file, { file: [line] }) : Buffer.from(line))
  const given = (name: string) => files[name] && joinParts(file, { file: files[name] })
  return {
    text: given('export') ?? Buffer.concat(lines.map(bytesOfLine)),
    policy: given('policy') ?? bytesOf(file.trustPolicy),
    directory: directory.map(bytesOf),
    options: {
      ...vector.options,
      writerKeys: writerKeys?.map(bytesOf),
      policyChain: policyChain === undefined ? undefined : bytesOf(policyChain),
    },
  }
}

/** Writes the trails, and beside them the files `export`, `policy` and `directory.json`. */
export function writeExport(folder: string, file: ExportVectors, vector: ExportVector): void {
  const { remove, flip, files = {}, directory = file.directory } = vector
  const kept = Object.entries(file.trails).filter(([path]) => remove === undefined || !path.startsWith(remove))
  for (const [path, pieces] of [...kept.map(([path, base64]) => [path, [base64]] as const), ...Object.entries(files)]) {
    const bytes = joinParts(file, { file: [...pieces] })
    if (flip?.[0] === path) bytes[flip[1]]! ^= 1
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    writeFileSync(join(folder, path), bytes)
  }
  const { text, policy } = exportInputOf(file, vector)
  writeFileSync(join(folder, 'export'), text)
  writeFileSync(join(folder, 'policy'), policy)
  writeFileSync(join(folder, 'directory.json'), JSON.stringify({ entries: directory }))
}
