/** Gets a keyring's passphrase from a file, the environment, or the person at the terminal. */
import { createInterface } from 'node:readline'
import { Writable } from 'node:stream'
import { CipherlogError } from '@cipherlog/core'
import { readText } from '../files.ts'
import type { Streams } from './output.ts'

export interface PassphraseSource extends Pick<Streams, 'stdin' | 'stderr'> {
  /** The first line of this file is the passphrase. `-` is standard input. */
  readonly file: string | undefined
  /** Name of the option for the file, and of the environment variable. */
  readonly option: string
  readonly variable: string
  /** The name of the file that needs the passphrase; default: `The keyring`. */
  readonly what?: string
  readonly env: Readonly<Record<string, string | undefined>>
}

/**
 * @param options.confirm - ask twice, because a new keyring with a mistyped passphrase is lost.
 * @throws CipherlogError `ERR_PASSPHRASE` if there is none, if nobody can be asked, or if the two differ
 */
export async function readPassphrase(
  source: PassphraseSource,
  options: { readonly confirm: boolean; readonly question: string },
): Promise<string> {
  const { file, env, stdin } = source
  if (file === '-') return notEmpty(await firstLineOf(stdin))
  if (file !== undefined) return notEmpty((await readText(file)).split(/\r?\n/)[0]!)
  const fromEnvironment = env[source.variable]
  if (fromEnvironment !== undefined) return notEmpty(fromEnvironment)
  if (stdin.isTTY !== true) {
    throw refused(
      `${source.what ?? 'The keyring'} needs a passphrase: set ${source.variable} or give ${source.option}.`,
    )
  }
  const questions = options.confirm ? [options.question, 'Enter the passphrase again: '] : [options.question]
  const [passphrase, again] = await ask(source, questions)
  if (options.confirm && again !== passphrase) throw refused('The two passphrases differ. Run the command again.')
  return notEmpty(passphrase!)
}

async function firstLineOf(input: Streams['stdin']): Promise<string> {
  const lines = createInterface({ input, terminal: false })
  try {
    for await (const line of lines) return line
    return ''
  } finally {
    lines.close()
  }
}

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
      if (line.done === true) throw refused('No passphrase was given.')
      answers.push(line.value)
    }
    return answers
  } finally {
    terminal.close()
  }
}

function notEmpty(passphrase: string): string {
  if (passphrase === '') throw refused('The passphrase is empty; choose one.')
  return passphrase
}

function refused(message: string): CipherlogError {
  return new CipherlogError('ERR_PASSPHRASE', message)
}
