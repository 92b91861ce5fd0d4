/** The context of every command: output, cluster directory and passphrase prompt. */
import { join, resolve } from 'node:path'
import { chooseCluster, folderOf } from '@cipherlog/client/choose-cluster'
import { clusterFiles } from '@cipherlog/cluster/layout'
import { exitCodes, type ExitCode } from '@cipherlog/common/exit-codes'
import { readTrustPolicy } from '@cipherlog/common/files'
import type { TrustPolicy } from '@cipherlog/format'
import { Command, type Option, type ParseOptionsResult } from 'commander'
import { checkIgnored, checkMissingValues, checkRules, type GivenOption } from '../arguments/ignored-arguments.ts'
import { createOutput, type Output, type Streams } from '../terminal/output.ts'
import { readPassphrase } from '../terminal/passphrase.ts'

/** Streams and environment of a process. Tests pass their own. */
export interface Io extends Streams {
  readonly env: Readonly<Record<string, string | undefined>>
  /** After this call, Ctrl-C and SIGTERM abort the signal instead of ending the process. */
  readonly stopSignal: () => AbortSignal
  /** Until this is called, the action is `stop`, which suits the help. */
  readonly setClosedPipeAction?: (action: ClosedPipeAction) => void
}

export interface Context extends Io {
  readonly output: Output
  /** The cluster directory, absolute. */
  readonly directory: string
  /** The value of `--dir`. */
  readonly givenDirectory: string | undefined
  /** The file for a request that operators sign elsewhere. */
  readonly requestFile: string | undefined
  /** Reads the file of `--policy`, or else the trust policy of the cluster directory. */
  readonly readPolicy: (file: string | undefined) => Promise<TrustPolicy>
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

/**
 * The action of a command when the reader of its output leaves early, as `head` does.
 * - `stop` ends it with 0, and suits a command that only prints data.
 * - `finish` lets it continue, and suits a command whose exit code gives the outcome, such as a check.
 * - `fail` is the default, because any other command could lose a secret or its later steps.
 */
export type ClosedPipeAction = 'stop' | 'finish' | 'fail'

/** A command of `cipherlog`. Its subcommands have the same class, and the same streams. */
export class CliCommand extends Command {
  readonly io: Io
  readonly #given = new Map<Option, string[]>()
  /** The whole command line, as it was typed. */
  #line: readonly string[] = []
  #closedPipeAction: ClosedPipeAction = 'fail'
  #handler: ((context: Context, ...args: unknown[]) => Promise<void>) | undefined

  constructor(name: string | undefined, io: Io) {
    super(name)
    this.io = io
  }

  override createCommand(name?: string): CliCommand {
    return new CliCommand(name, this.io)
  }

  override addOption(option: Option): this {
    this.on(`option:${option.name()}`, (text: string = '') => {
      this.#given.set(option, [...(this.#given.get(option) ?? []), text])
    })
    return super.addOption(option)
  }

  override parseOptions(words: string[]): ParseOptionsResult {
    this.#line = this.parent instanceof CliCommand ? this.parent.#line : [...words]
    return super.parseOptions(words)
  }

  /** The options on the command line, including those of the parent commands. */
  get givenOptions(): GivenOption[] {
    const own = [...this.#given].map(([option, texts]) => ({ option, texts }))
    return this.parent instanceof CliCommand ? [...this.parent.givenOptions, ...own] : own
  }

  /** Every command that only reads declares this. */
  onClosedPipe(action: ClosedPipeAction): this {
    this.#closedPipeAction = action
    return this
  }

  /**
   * As commander's `action`, but the handler gets the context before the arguments, the options and the command. It does not
   * run if it would ignore an argument that changes the result, or if it is in doubt which cluster is meant.
   */
  handle<A extends unknown[]>(handler: (context: Context, ...args: A) => Promise<void>): this {
    this.#handler = handler as (context: Context, ...args: unknown[]) => Promise<void>
    return this.action(async (...args) => {
      const { dryRun, plan } = this.opts()
      this.io.setClosedPipeAction?.(dryRun === true || plan === true ? 'finish' : this.#closedPipeAction)
      checkMissingValues(this, this.#line)
      const { finish, ...context } = contextOf(this, this.io)
      for (const warning of checkIgnored(this, this.givenOptions)) context.output.warn(warning)
      await chooseCluster('folder first', { folder: context.givenDirectory, env: context.env })
      try {
        await handler(context, ...(args as A))
      } catch (error) {
        // After any other error, a program expects that error alone on standard error.
        if (error instanceof CommandEnded) finish()
        throw error
      }
      finish()
    })
  }

  /** Lets another command run this one with parsed arguments. @throws UsageError if one of them would be ignored. */
  prepare({ output }: Context, args: readonly unknown[], given: object): (context: Context) => Promise<void> {
    const flags = this.options.filter((option) => option.attributeName() in given).map(({ long }) => long!)
    for (const warning of checkRules(this, flags, args.filter(Boolean).length)) output.warn(warning)
    return (context) => this.#handler!(context, ...args, { ...this.opts(), ...given })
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

/** @returns also `finish`, which prints the warnings that are left when the command has ended. */
export function contextOf(command: Command, io: Io): Context & { readonly finish: () => void } {
  const { json = false, dir: givenDirectory, passphraseFile, request } = command.optsWithGlobals<GlobalOptions>()
  const dir = folderOf(givenDirectory, io.env)
  // Asked once, and used for everything that a command opens.
  let passphrase: Promise<string> | undefined
  const output = createOutput(json, io)
  const find = async (confirm: boolean): Promise<string> => {
    const { generatedPassphraseOf } = await import('@cipherlog/client/cluster-folder')
    const isOwn = !confirm && passphraseFile === undefined
    return (
      (isOwn ? await generatedPassphraseOf(join(dir, clusterFiles.keyring)) : undefined) ??
      readPassphrase(
        { ...io, output, file: passphraseFile, option: '--passphrase-file', variable: 'CIPHERLOG_PASSPHRASE' },
        { confirm, question: confirm ? 'New passphrase for the keyring: ' : 'Passphrase of the keyring: ' },
      )
    )
  }
  return {
    ...io,
    output,
    directory: resolve(dir),
    givenDirectory,
    requestFile: request,
    readPolicy: (file) => readTrustPolicy(file ?? join(resolve(dir), clusterFiles.trustPolicy)),
    finish() {
      if (passphraseFile !== undefined && passphrase === undefined)
        output.warn('--passphrase-file has no effect, because the command has opened no keyring.')
      output.flush()
    },
    passphrase(confirm = false) {
      output.progress(undefined)
      return (passphrase ??= find(confirm))
    },
  }
}
