/** The command line: lists the commands, and turns every outcome into an exit code. */
import { Command, CommanderError } from 'commander'
import { addAudit } from './commands/audit/audit.ts'
import { addBackup } from './commands/cluster/backup.ts'
import { addCeremony } from './commands/keys/ceremony.ts'
import { addClients } from './commands/clients/clients.ts'
import { addCluster } from './commands/cluster/cluster.ts'
import { addDemo } from './commands/audit/demo.ts'
import { addDoctor } from './commands/cluster/doctor.ts'
import { addDown } from './commands/cluster/down.ts'
import { addErase } from './commands/data/erase.ts'
import { addExport } from './commands/data/export.ts'
import { addImport } from './commands/data/import.ts'
import { addInit } from './commands/cluster/init.ts'
import { addJoin } from './commands/clients/join.ts'
import { addKeys } from './commands/keys/keys.ts'
import { addNode } from './commands/cluster/node.ts'
import { addOperators } from './commands/keys/operators.ts'
import { addNamespaces } from './commands/data/namespaces.ts'
import { addReceipt } from './commands/audit/receipt.ts'
import { addRestore } from './commands/cluster/restore.ts'
import { addResume } from './commands/data/resume.ts'
import { addRules } from './commands/cluster/rules.ts'
import { addStatus } from './commands/cluster/status.ts'
import { addSums } from './commands/data/sums.ts'
import { addUp } from './commands/cluster/up.ts'
import { addValues } from './commands/data/values.ts'
import { addWatch } from './commands/data/watch.ts'
import { addWitness } from './commands/audit/witness.ts'
import { addGlobalOptions, CommandEnded, type Io } from './context.ts'
import { exitCodeOf, exitCodes, UsageError, type ExitCode } from './exit-codes.ts'
import { withFileErrors } from './files.ts'
import { printError } from './terminal/output.ts'
import { version } from './version.ts'

/** In the order of the help. */
const adders = [
  ...[
    addInit,
    addUp,
    addDown,
    addStatus,
    addDoctor,
    addCluster,
    addNode,
    addBackup,
    addRestore,
    addRules,
    addNamespaces,
    addKeys,
    addClients,
    addOperators,
    addJoin,
    addCeremony,
  ],
  ...[
    addValues,
    addErase,
    addSums,
    addImport,
    addExport,
    addResume,
    addWatch,
    addReceipt,
    addAudit,
    addWitness,
    addDemo,
  ],
]

/** Runs one command line, without the name of the program. */
export async function run(args: readonly string[], io: Io): Promise<ExitCode> {
  let complaint = ''
  const program = new Command('cipherlog')
    .description('A replicated log of sealed commands: servers order and check what they cannot read.')
    .version(version)
    .configureHelp({ showGlobalOptions: true })
    .configureOutput({
      writeOut: (text) => io.stdout.write(text),
      writeErr: (text) => io.stderr.write(text),
      outputError: (text) => (complaint += text),
    })
    .exitOverride()
  addGlobalOptions(program)
  for (const add of adders) add(program, io)
  try {
    await program.parseAsync(args, { from: 'user' })
    return exitCodes.done
  } catch (thrown) {
    if (thrown instanceof CommandEnded) return thrown.exitCode
    const error = thrown instanceof CommanderError ? usageErrorOf(complaint) : withFileErrors(thrown)
    if (error === undefined)
      return thrown instanceof CommanderError && thrown.exitCode === 0 ? exitCodes.done : exitCodes.usage
    printError(error, args.includes('--json'), io)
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
  const hint = /^unknown command '(?:ls|show|dir)'/.test(text) ? whatThereIs : 'See --help.'
  return new UsageError(`${text.charAt(0).toUpperCase()}${text.slice(1)}${/[.)?]$/.test(text) ? '' : '.'} ${hint}`)
}

const whatThereIs =
  'What there is: `cipherlog namespaces list`, `clients list`, `keys list`; `cipherlog list NAMESPACE` prints names and values.'
