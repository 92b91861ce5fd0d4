/** The context of every command: output, cluster directory and passphrase prompt. */
import { resolve } from 'node:path'
import { Command } from 'commander'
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
  /** The file for a request that operators sign elsewhere. */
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

/** A command of `cipherlog`. Its subcommands have the same class, and the same streams. */
export class CliCommand extends Command {
  readonly io: Io

  constructor(name: string | undefined, io: Io) {
    super(name)
    this.io = io
  }

  override createCommand(name?: string): CliCommand {
    return new CliCommand(name, this.io)
  }

  /** As commander's `action`, but the handler gets the context before the arguments, the options and the command. */
  handle<A extends unknown[]>(handler: (context: Context, ...args: A) => Promise<void>): this {
    return this.action((...args) => handler(contextOf(this, this.io), ...(args as A)))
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
    .option('--dir <folder>', 'the cluster directory; default: $CIPHERLOG_DIR, or .cipherlog')
    .option('--json', 'print JSON, one object per line')
    .option(
      '--passphrase-file <file>',
      'read the passphrase of the keyring from the first line of this file, or of standard input for -; default: $CIPHERLOG_PASSPHRASE, or a prompt',
    )
    .option(
      '--request <file>',
      'write an administrative change to this file for operators to sign, instead of sending it',
    )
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
