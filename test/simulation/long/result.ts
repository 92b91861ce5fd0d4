/** The results of the long run, in `last-result.json`, from which the next run continues. Git ignores the file. */
import { createHash } from 'node:crypto'
import { existsSync, globSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { cpus } from 'node:os'
import { join } from 'node:path'
import { type Part, root } from './parts.ts'

export interface PartResult {
  readonly about: string
  /** SHA-256 over the tested sources, shortened. It identifies the code that the numbers apply to. */
  readonly sources: string
  readonly firstSeed: number
  /** The seed after the last one; a new run begins here, so that every run sees new seeds. */
  nextSeed: number
  /** Steps that make it complete. */
  readonly steps: number
  counts: Record<string, number>
  failures: { seed: number | undefined; says: string; replay: string | undefined }[]
  seconds: number
  /** Day (UTC) of the last step. */
  date: string
  readonly versions: Readonly<Record<string, string>>
  readonly cpu: string
}

export type Results = Record<string, PartResult>

const resultFile = join(import.meta.dirname, 'last-result.json')

export function readResults(): Results {
  return existsSync(resultFile) ? (JSON.parse(readFileSync(resultFile, 'utf8')) as Results) : {}
}

/** Replaces the file at once, so that a run that is killed leaves the last whole one. */
export function writeResults(results: Results): void {
  writeFileSync(`${resultFile}.new`, `${JSON.stringify(results, undefined, 2)}\n`)
  renameSync(`${resultFile}.new`, resultFile)
}

/** The result of a part that has not begun. */
export function emptyResult(part: Part, firstSeed: number): PartResult {
  return {
    about: part.about,
    sources: digestOf(part),
    firstSeed,
    nextSeed: firstSeed,
    steps: part.steps,
    counts: {},
    failures: [],
    seconds: 0,
    date: '',
    versions: versions(),
    cpu: cpus()[0]?.model ?? 'unknown',
  }
}

export function stepsDone({ firstSeed, nextSeed }: PartResult): number {
  return nextSeed - firstSeed
}

/** A digest over the sources that `part` tests. */
export function digestOf(part: Part): string {
  const hash = createHash('sha256')
  for (const path of globSync([...part.sources], { cwd: root }).toSorted()) {
    hash
      .update(`${path}\0`)
      .update(readFileSync(join(root, path)))
      .update('\0')
  }
  return hash.digest('hex').slice(0, 16)
}

function versions(): Record<string, string> {
  const require = createRequire(import.meta.url)
  const versionOf = (name: string): string => (require(`${name}/package.json`) as { version: string }).version
  return { node: process.versions.node, vitest: versionOf('vitest'), 'fast-check': versionOf('fast-check') }
}
