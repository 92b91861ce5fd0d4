/** The command line: lists the commands, and turns every outcome into an exit code. */
import { exitCodeOf, exitCodes, UsageError, type ExitCode } from '@cipherlog/common/exit-codes'
import { withFileErrors } from '@cipherlog/common/files'
import { version } from '@cipherlog/common/version'
import { CommanderError } from 'commander'
import { addAgent } from './commands/data/agent.ts'
import { addApply } from './commands/data/apply.ts'
import { addBridge } from './commands/data/bridge.ts'
import { addAudit } from './commands/audit/audit.ts'
import { addBackup } from './commands/cluster/backup.ts'
import { addCeremony } from './commands/keys/ceremony.ts'
import { addCircuits } from './commands/circuits/circuits.ts'
import { addClients } from './commands/clients/clients.ts'
import { addCluster } from './commands/cluster/cluster.ts'
import { addDemo } from './commands/audit/demo.ts'
import { addDoctor } from './commands/cluster/doctor.ts'
import { addDown, addUp } from './commands/cluster/up.ts'
import { addErase } from './commands/data/erase.ts'
import { addExport } from './commands/export/export.ts'
import { addFiles } from './commands/data/files.ts'
import { addImport } from './commands/data/import.ts'
import { addFind } from './commands/data/find.ts'
import { addIndexes } from './commands/data/indexes.ts'
import { addInit } from './commands/cluster/init.ts'
import { addJoin } from './commands/clients/join.ts'
import { addKeys } from './commands/keys/keys.ts'
import { addKit } from './commands/keys/kit.ts'
import { addKubernetes } from './commands/cluster/kubernetes.ts'
import { addNode } from './commands/cluster/node.ts'
import { addOperators } from './commands/keys/operators.ts'
import { addNamespaces } from './commands/data/namespaces.ts'
import { addPolls } from './commands/polls/polls.ts'
import { addDisclose } from './commands/audit/disclose.ts'
import { addReceipt } from './commands/audit/receipt.ts'
import { addRestore } from './commands/cluster/restore.ts'
import { addResume } from './commands/data/resume.ts'
import { addSql } from './commands/data/sql.ts'
import { addStatus } from './commands/cluster/status.ts'
import { addSums } from './commands/data/sums.ts'
import { addTrustees } from './commands/polls/trustees.ts'
import { addUndo } from './commands/data/undo.ts'
import { addValues } from './commands/data/values.ts'
import { addWatch } from './commands/data/watch.ts'
import { addVerify } from './commands/audit/verify.ts'
import { addWitness } from './commands/audit/witness.ts'
import { addGlobalOptions, CliCommand, CommandEnded, type Io } from './session/context.ts'
import { addCompletion } from './help/completion.ts'
import { addExamples, helpLayout } from './help/format-help.ts'
import { printError } from './terminal/output.ts'

const dataCommands = [
  addValues,
  addFind,
  addSql,
  addSums,
  addWatch,
  addApply,
  addNamespaces,
  addIndexes,
  addFiles,
  addCircuits,
  addImport,
  addExport,
  addUndo,
  addErase,
  addResume,
  addAgent,
  addBridge,
]
const clusterCommands = [
  addUp,
  addDown,
  addStatus,
  addDoctor,
  addInit,
  addCluster,
  addKubernetes,
  addNode,
  addBackup,
  addRestore,
]
const accessCommands = [addClients, addJoin, addKeys, addKit, addOperators, addCeremony]
const pollCommands = [addTrustees, addPolls]
const otherCommands = [addDisclose, addReceipt, addAudit, addVerify, addWitness, addDemo, addCompletion]

interface ProgramOptions {
  /** Receives commander's complaints about the command line. */
  readonly onComplaint?: (text: string) => void
  /** The first word of the command line. If it names a command, the later ones are left out, which shortens the start. */
  readonly upTo?: string | undefined
}

/** Builds the tree of all commands. */
export function createProgram(io: Io, { onComplaint, upTo }: ProgramOptions = {}): CliCommand {
  const program = new CliCommand('cipherlog', io)
    .description('a replicated log of encrypted commands: servers order and check what they cannot read')
    .version(version, '-V, --version', 'print the version')
    .helpOption('-h, --help', 'show this help')
    .configureHelp(helpLayout)
    .configureOutput({
      writeOut: (text) => io.stdout.write(text),
      writeErr: (text) => io.stderr.write(text),
      outputError: (text) => onComplaint?.(text),
    })
    .exitOverride()
  addGlobalOptions(program)
  for (const add of [...dataCommands, ...clusterCommands, ...accessCommands, ...pollCommands, ...otherCommands]) {
    add(program)
    if (program.commands.some((command) => command.name() === upTo)) break
  }
  addExamples(program)
  return program
}

/** Runs one command line, without the name of the program. */
export async function run(args: readonly string[], io: Io): Promise<ExitCode> {
  let complaint = ''
  const json = args.includes('--json')
  const program = createProgram(io, { onComplaint: (text) => (complaint += text), upTo: args[0] })
  try {
    await program.parseAsync(args, { from: 'user' })
    return exitCodes.done
  } catch (thrown) {
    if (thrown instanceof CommandEnded) return thrown.exitCode
    const error = thrown instanceof CommanderError ? usageErrorOf(complaint) : withFileErrors(thrown)
    if (error === undefined)
      return thrown instanceof CommanderError && thrown.exitCode === 0 ? exitCodes.done : exitCodes.usage
    printError(error, json, io)
    return exitCodeOf(error)
  }
}

/** Undefined if commander has printed everything that is needed: help or version. */
function usageErrorOf(complaint: string): UsageError | undefined {
  if (complaint === '') return undefined
  const text = complaint
    .replace(/^error: /, '')
    .trim()
    .replaceAll(/\s*\n\s*/g, ' ')
  const hint = /^unknown command '(?:ls|show|dir)'/.test(text) ? listingHint : 'See --help.'
  return new UsageError(`${text.charAt(0).toUpperCase()}${text.slice(1)}${/[.)?]$/.test(text) ? '' : '.'} ${hint}`)
}

const listingHint =
  'To see what exists, run `cipherlog namespaces list`, `clients list` or `keys list`. `cipherlog list NAMESPACE` prints names and values.'
