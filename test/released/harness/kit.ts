/**
 * What the programs of all releases share: they count checks, run commands, and give a cluster other ports.
 * run.ts starts each program with three arguments: the folder of the unpacked data, `expected.json`, and the name of its lane.
 */
import { execFile } from 'node:child_process'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Writable } from 'node:stream'
import { run } from '@cipherlog/cli'
import { Cipherlog } from 'cipherlog'
import { freePorts } from 'cipherlog/server'
import { toTagged } from './tagged.ts'

/** Of all keyrings. Those of other clients have the name of the client and a space before it. */
export const passphrase = 'correct horse battery'
export const passphraseOf = (client: string): string => `${client} ${passphrase}`

export interface Counts {
  checks: number
  readonly problems: string[]
}
const counts: Counts = { checks: 0, problems: [] }
let current = ''

function problem(text: string): void {
  counts.problems.push(`${current}: ${text}`)
}

/** Ends the program, and prints its counts as the last line of standard output. */
export function finish(): void {
  process.stdout.write(`${JSON.stringify(counts)}\n`, () => process.exit(0))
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
  return Object.fromEntries(
    Object.entries(wanted).map(([name, item]) => [name, trimmed(Reflect.get(found, name), item)]),
  )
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

export const bytesOf = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, 'hex'))
export const readBytes = async (file: string): Promise<Uint8Array> => new Uint8Array(await readFile(file))

export interface Outcome {
  readonly code: number
  readonly out: string
  readonly err: string
}
/** What a command has printed as JSON. */
export type Json = Record<string, ReturnType<typeof JSON.parse>>

/** The folder of a cluster or of a client, with its passphrase. */
export class Folder {
  readonly path: string
  /** The variables that make a command use this folder. */
  readonly env: Readonly<Record<string, string>>

  /** @param phrase - null for a local node, whose generated passphrase the commands must find. */
  constructor(path: string, phrase: string | null = passphrase) {
    this.path = path
    this.env = { CIPHERLOG_DIR: path, ...(phrase !== null && { CIPHERLOG_PASSPHRASE: phrase }) }
  }

  get passphrase(): string | undefined {
    return this.env['CIPHERLOG_PASSPHRASE']
  }

  /** Clients stand beside the folder of the cluster. */
  client(name: string): Folder {
    return new Folder(join(this.path, '../clients', name), passphraseOf(name))
  }

  /** A command with `--json`, in this process, since starting one costs a second. */
  async outcome(words: readonly string[], more: Record<string, string> = {}): Promise<Outcome> {
    let [out, err] = ['', '']
    const sink = (take: (text: string) => void) =>
      new Writable({
        write: (chunk, _encoding, done) => (take(String(chunk)), done()),
      }) as unknown as typeof process.stdout
    const code = await run([...words, '--json'], {
      stdin: process.stdin,
      stdout: sink((text) => (out += text)),
      stderr: sink((text) => (err += text)),
      env: { ...this.env, ...more },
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

  /** The same by the program `cipherlog` itself. */
  async shell(...words: string[]): Promise<Json> {
    return resultsOf(words, await execute('cipherlog', [...words, '--json'], this.env)).at(-1) ?? {}
  }

  async up(): Promise<void> {
    await this.cli('up', '--detach')
  }

  /**
   * Raises the rules if they are older than those of this run, and checks that they are new enough.
   * @param readAgain - repeats the reads that the program has made before a raise to the newest rules.
   */
  async reachRules(readAgain?: (log: Cipherlog) => Promise<void>): Promise<void> {
    const wanted = Number(process.env['RELEASED_RULES'])
    const rulesVersion = async (): Promise<number> => (await this.cli('cluster', 'rules'))['rulesVersion']
    const before = await rulesVersion()
    if (before < wanted) await this.cli('cluster', 'rules', String(wanted), '--yes')
    same('the rules', before < wanted ? await rulesVersion() : before, Math.max(before, wanted))
    if (wanted > 5 && readAgain !== undefined) await this.use(readAgain)
  }

  /** Stops the nodes, and audits the trail of the first. */
  async stopAndAudit(...words: string[]): Promise<void> {
    await this.cli('down')
    const report = await this.cli('audit', 'verify', join(this.path, 'nodes/1/data/trail'), ...words)
    has('the audit', report, { valid: true, problems: [] })
  }

  async use<T>(work: (log: Cipherlog) => Promise<T>): Promise<T> {
    const log = await Cipherlog.open(this.path, {
      passphrase: this.passphrase,
      readMsMax: 60_000,
      proposeMsMax: 120_000,
    })
    try {
      const result = await work(log)
      if (log.keyring.unsaved) await log.keyring.save()
      return result
    } finally {
      await log.close()
    }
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
  if (code !== 0)
    throw new Error(
      `cipherlog ${words.slice(0, 3).join(' ').slice(0, 80)} ended with ${code}: ${err.trim().slice(-600)}`,
    )
  return out
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line) as Json)
}

/**
 * The data knows the ports it was made on, and they may be taken. Each gets a free one, the same in all files below
 * `folder`. The returned function does the same for a file that is written later.
 */
export async function movePorts(folder: string): Promise<(file: string) => Promise<void>> {
  const files = (await readdir(folder, { recursive: true }))
    .filter((file) => file.endsWith('.toml'))
    .map((file) => join(folder, file))
  const address = /(?<=127\.0\.0\.1:)\d+/g
  const texts = await Promise.all(files.map((file) => readFile(file, 'utf8')))
  const then = [...new Set(texts.flatMap((text) => text.match(address) ?? []))]
  const now = await freePorts(then.length)
  const move = async (file: string): Promise<void> =>
    writeFile(
      file,
      (await readFile(file, 'utf8')).replaceAll(address, (port) => String(now[then.indexOf(port)])),
    )
  await Promise.all(files.map(move))
  return move
}
