/** The context of every command: output, cluster directory, and the question for the passphrase. */
import { resolve } from 'node:path'
import type { Command } from 'commander'
import { exitCodes, type ExitCode } from './exit-codes.ts'
import { createOutput, type Output, type Streams } from './terminal/output.ts'
import { readPassphrase } from './terminal/passphrase.ts'

/** Streams and environment of a process. Tests pass their own. */
export interface Io extends Streams {
  readonly env: Readonly<Record<string, string | undefined>>
  /** After this call, Ctrl-C and SIGTERM abort the signal instead of ending the process. */
  readonly stopSignal: () => AbortSignal
}

export interface Context extends Io {
  readonly output: Output
  /** The cluster directory, absolute. */
  readonly directory: string
  /** File for what operators elsewhere are to sign. */
  readonly requestFile: string | undefined
  /** @param confirm - ask twice, for a new keyring. @throws CipherlogError `ERR_PASSPHRASE` */
  passphrase(confirm?: boolean): Promise<string>
}

/** Ends a command that has printed its result already. */
export class CommandEnded extends Error {
  readonly exitCode: ExitCode
  constructor(exitCode: ExitCode = exitCodes.done) {
    super()
    this.exitCode = exitCode
  }
}

/** Options of every command. */
interface GlobalOptions {
  readonly json?: boolean
  readonly dir?: string
  readonly passphraseFile?: string
  readonly request?: string
}

export function addGlobalOptions(program: Command): void {
  program
    .option('--dir <folder>', 'folder of the cluster; else CIPHERLOG_DIR, else .cipherlog')
    .option('--json', 'print JSON, one object per line, for programs')
    .option(
      '--passphrase-file <file>',
      'whose first line opens the keyring; else CIPHERLOG_PASSPHRASE, else you are asked',
    )
    .option('--request <file>', 'for key events: send nothing, and write what operators have to sign to this file')
}

export function contextOf(command: Command, io: Io): Context {
  const {
    json = false,
    dir = io.env['CIPHERLOG_DIR'] ?? '.cipherlog',
    passphraseFile,
    request,
  } = command.optsWithGlobals<GlobalOptions>()
  // Asked once, and used for everything that a command opens.
  let passphrase: Promise<string> | undefined
  const output = createOutput(json, io)
  return {
    ...io,
    output,
    directory: resolve(dir),
    requestFile: request,
    passphrase(confirm = false) {
      output.progress(undefined)
      return (passphrase ??= readPassphrase(
        { ...io, file: passphraseFile, option: '--passphrase-file', variable: 'CIPHERLOG_PASSPHRASE' },
        { confirm, question: confirm ? 'New passphrase for the keyring: ' : 'Passphrase of the keyring: ' },
      ))
    },
  }
}
