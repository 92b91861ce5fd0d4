/** The `cipherlog` command in this process, since to start one takes longer than most of what it does. */
import { Readable, Writable } from 'node:stream'
import { run } from '@cipherlog/cli'

export interface CommandOptions {
  /** Of the cluster. */
  readonly directory: string
  readonly passphrase: string
  readonly env?: Readonly<Record<string, string>>
}

/**
 * Runs a command that must succeed.
 * @returns what it printed with `--json`.
 */
export async function cipherlog<T = unknown>(words: readonly string[], options: CommandOptions): Promise<T> {
  const [stdout, printed] = collector()
  const [stderr, complaint] = collector()
  const code = await run([...words, '--json'], {
    stdin: Readable.from([]),
    stdout,
    stderr,
    env: { CIPHERLOG_DIR: options.directory, CIPHERLOG_PASSPHRASE: options.passphrase, ...options.env },
    stopSignal: () => new AbortController().signal,
  })
  if (code !== 0) throw new Error(`cipherlog ${words.join(' ')} ended with ${code}: ${complaint().trim() || printed()}`)
  return JSON.parse(printed().trim().split('\n').at(-1)!) as T
}

/** A stream, and what was written to it. */
function collector(): [Writable, () => string] {
  const chunks: Buffer[] = []
  const write = (chunk: Buffer, _encoding: unknown, done: () => void): void => {
    chunks.push(chunk)
    done()
  }
  return [new Writable({ write }), () => Buffer.concat(chunks).toString()]
}
