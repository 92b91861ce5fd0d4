/** Gets a keyring's passphrase from a file, the environment, or the person at the terminal. */
import { createInterface } from 'node:readline'
import { Writable, type Readable } from 'node:stream'
import { StringDecoder } from 'node:string_decoder'
import { passphraseFrom, notText, passphraseError } from '@cipherlog/cluster/passphrase-text'
import { readBytes } from '@cipherlog/common/files'
import { CipherlogError } from '@cipherlog/core'
import type { Output, Streams } from './output.ts'

export interface PassphraseSource extends Pick<Streams, 'stdin' | 'stderr'> {
  /** The first line of this file is the passphrase. `-` is standard input. */
  readonly file: string | undefined
  /** Name of the option for the file, and of the environment variable. */
  readonly option: string
  readonly variable: string
  /** The name of the file that needs the passphrase; default: `The keyring`. */
  readonly what?: string
  readonly output: Pick<Output, 'warn'>
  readonly env: Readonly<Record<string, string | undefined>>
}

interface Question {
  readonly confirm: boolean
  readonly question: string
}

/**
 * @param options.confirm - the passphrase is new. A person is asked twice, because a keyring with a mistyped one is lost.
 * @returns a new passphrase; otherwise the text of the source, whose readings `openWithSecretText` tries.
 * @throws CipherlogError `ERR_PASSPHRASE` if there is none, if nobody can be asked, if the two differ, or if a new one is not
 *   text; `ERR_FILE`
 */
export async function readPassphrase(source: PassphraseSource, options: Question): Promise<string> {
  const { file, variable, output } = source
  const warn = (text: string): void => output.warn(text)
  return passphraseFrom(await readSource(source, options), { file, variable, warn }, options.confirm)
}

async function readSource(source: PassphraseSource, options: Question): Promise<string> {
  const { file, env, stdin } = source
  if (file !== undefined) return readFileOrPipe(file, stdin as Readable, options.confirm)
  const fromEnvironment = env[source.variable]
  if (fromEnvironment !== undefined) return fromEnvironment
  if (stdin.isTTY !== true) {
    throw passphraseError(
      `${source.what ?? 'The keyring'} needs a passphrase: set ${source.variable} or give ${source.option}.`,
    )
  }
  const questions = options.confirm ? [options.question, 'Enter the passphrase again: '] : [options.question]
  const [passphrase, again] = await ask(source, questions)
  if (options.confirm && again !== passphrase)
    throw passphraseError('The two passphrases differ. Run the command again.')
  return passphrase!
}

async function readFileOrPipe(path: string, stdin: Readable, isNew: boolean): Promise<string> {
  const { decodeSecretText } = await import('@cipherlog/client/cluster-folder')
  const bytes = path === '-' ? await takeLine(stdin) : await readBytes(path)
  try {
    return decodeSecretText(bytes)
  } catch (cause) {
    // Earlier releases have sealed files under this reading.
    if (path === '-' && !isNew) return new StringDecoder().write(bytes)
    if (path === '-') throw notText()
    throw new CipherlogError('ERR_FILE', `${path} ${(cause as Error).message}`, { cause, details: { path } })
  }
}

/** Leaves the rest in the stream, where a second passphrase or the records of an import may follow. */
function takeLine(input: Readable): Promise<Buffer> {
  let bytes = Buffer.alloc(0)
  if (input.readableEnded) return Promise.resolve(bytes)
  return new Promise((resolve, reject) => {
    const finish = (length = bytes.length): void => {
      input.pause().off('data', take).off('end', finish).off('error', reject)
      if (length < bytes.length) input.unshift(bytes.subarray(length))
      // A stream that is paused within its event reads ahead, and an open pipe would keep the process alive. A later pause ends that.
      setImmediate(() => {
        input.resume().pause()
        resolve(bytes.subarray(0, length))
      })
    }
    const take = (chunk: Buffer | string): void => {
      bytes = Buffer.concat([bytes, Buffer.from(chunk)])
      const [line] = firstLine.exec(bytes.toString('latin1')) ?? []
      if (line !== undefined) finish(line.length)
    }
    input.on('data', take).on('end', finish).on('error', reject).resume()
  })
}

/** The bytes up to a line feed, in UTF-16 of either byte order, or else in single bytes. */
const firstLine = /^\xff\xfe(?:..)*?\n\0|^\xfe\xff(?:..)*?\0\n|^(?!\xff\xfe|\xfe\xff).*?\n/s

/** Shows the questions but not the answers. @returns one answer for each */
async function ask({ stdin, stderr }: PassphraseSource, questions: readonly string[]): Promise<string[]> {
  const silent = new Writable({ write: (_chunk, _encoding, done) => done() })
  const terminal = createInterface({ input: stdin, output: silent, terminal: true })
  // Ctrl-C and Ctrl-D end the lines.
  terminal.once('SIGINT', () => terminal.close())
  const lines = terminal[Symbol.asyncIterator]()
  try {
    const answers: string[] = []
    for (const question of questions) {
      stderr.write(question)
      const line = await lines.next()
      stderr.write('\n')
      if (line.done === true) throw passphraseError('No passphrase was given.')
      answers.push(line.value)
    }
    return answers
  } finally {
    terminal.close()
  }
}
