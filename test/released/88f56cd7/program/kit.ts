/** Counting checks, running commands, and giving a cluster other ports. */
import { execFile } from 'node:child_process'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Writable } from 'node:stream'
import { run } from '@cipherlog/cli'
import { freePorts } from 'cipherlog/server'
import { toTagged } from './tagged.ts'

export const counts = { checks: 0, problems: [] as string[] }
let current = ''

function problem(text: string): void {
  counts.problems.push(`${current}: ${text}`)
  console.error(`  PROBLEM ${current}: ${text}`)
}
const short = (value: unknown): string => String(JSON.stringify(value)).slice(0, 300)

/** Notes a difference, and goes on. */
export function same(what: string, found: unknown, wanted: unknown): void {
  counts.checks++
  const [a, b] = [toTagged(found), toTagged(wanted)]
  if (JSON.stringify(a) !== JSON.stringify(b)) problem(`${what}: ${short(a)} instead of ${short(b)}`)
}

/** As `same`, but objects may have got further fields. */
export function has(what: string, found: unknown, wanted: unknown): void {
  same(what, trimmed(found, wanted), wanted)
}
function trimmed(found: unknown, wanted: unknown): unknown {
  if (Array.isArray(found) && Array.isArray(wanted)) return found.map((item, i) => trimmed(item, wanted[i]))
  if (typeof found !== 'object' || found === null || Array.isArray(found)) return found
  if (typeof wanted !== 'object' || wanted === null || Object.getPrototypeOf(wanted) !== Object.prototype) return found
  return Object.fromEntries(Object.entries(wanted).map(([name, item]) => [name, trimmed(Reflect.get(found, name), item)]))
}

/** An error counts as one failed check. Says whether the part ran to its end. */
export async function part(name: string, action: () => Promise<void>): Promise<boolean> {
  const began = performance.now()
  current = name
  counts.checks++
  try {
    await action()
    return true
  } catch (error) {
    const { code = '', message = String(error) } = error as { code?: string; message?: string }
    problem(`${code} ${message}`.trim().replaceAll(/\s+/g, ' '))
    return false
  } finally {
    console.error(`- ${name}: ${((performance.now() - began) / 1000).toFixed(1)} s`)
  }
}

export const codeOf = (action: Promise<unknown>): Promise<string | undefined> =>
  action.then(
    () => 'no error',
    (error: { code?: string }) => error.code ?? String(error),
  )

export async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = []
  for await (const item of items) found.push(item)
  return found
}

export interface Outcome {
  readonly code: number
  readonly out: string
  readonly err: string
}
/** What a command has printed as JSON. */
export type Json = Record<string, any>

/** The folder of a local node. Commands get no passphrase, so they must find the generated one. */
export class Folder {
  readonly path: string

  constructor(path: string) {
    this.path = path
  }

  /** A command with `--json`, in this process, since starting one costs a second. */
  async outcome(words: readonly string[]): Promise<Outcome> {
    let [out, err] = ['', '']
    const sink = (take: (text: string) => void) =>
      new Writable({ write: (chunk, _encoding, done) => (take(String(chunk)), done()) }) as unknown as typeof process.stdout
    const code = await run([...words, '--json'], {
      stdin: process.stdin,
      stdout: sink((text) => (out += text)),
      stderr: sink((text) => (err += text)),
      env: { CIPHERLOG_DIR: this.path },
      stopSignal: () => new AbortController().signal,
    })
    return { code, out, err }
  }

  /** All results of a command that must succeed. */
  async lines(...words: string[]): Promise<Json[]> {
    return resultsOf(words, await this.outcome(words))
  }

  /** Its last result. */
  async cli(...words: string[]): Promise<Json> {
    return (await this.lines(...words)).at(-1) ?? {}
  }
}

export function execute(program: string, words: readonly string[], env: Record<string, string> = {}): Promise<Outcome> {
  return new Promise((resolve) => {
    execFile(program, words, { env: { ...process.env, ...env }, maxBuffer: 2 ** 26 }, (error, out, err) =>
      resolve({ code: error === null ? 0 : typeof error.code === 'number' ? error.code : -1, out, err }),
    ).stdin?.end()
  })
}

function resultsOf(words: readonly string[], { code, out, err }: Outcome): Json[] {
  if (code !== 0) throw new Error(`cipherlog ${words.slice(0, 3).join(' ').slice(0, 80)} ended with ${code}: ${err.trim().slice(-600)}`)
  return out.split('\n').filter((line) => line !== '').map((line) => JSON.parse(line) as Json)
}

/**
 * The data knows the ports it was made on, and they may be taken. Each gets a free one, the same in all files below
 * `folder`. The function that comes back does the same for a file that is written later.
 */
export async function movePorts(folder: string): Promise<(file: string) => Promise<void>> {
  const files = (await readdir(folder, { recursive: true })).filter((file) => file.endsWith('.toml')).map((file) => join(folder, file))
  const address = /(?<=127\.0\.0\.1:)\d+/g
  const texts = await Promise.all(files.map((file) => readFile(file, 'utf8')))
  const then = [...new Set(texts.flatMap((text) => text.match(address) ?? []))]
  const now = await freePorts(then.length)
  const move = async (file: string): Promise<void> =>
    writeFile(file, (await readFile(file, 'utf8')).replaceAll(address, (port) => String(now[then.indexOf(port)])))
  await Promise.all(files.map(move))
  return move
}
