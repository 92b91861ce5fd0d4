/** The `cipherlog-node` command. It runs one replica, or creates its keys. docs/ERRORS.md lists the exit codes. */
import { CipherlogError, fromHex, toHex } from '@cipherlog/core'
import { openToken } from '@cipherlog/crypto/signature/token'
import { hasFastProofs } from '@cipherlog/proof'
import { openGenesis } from '@cipherlog/registry'
import { Command, InvalidArgumentError, Option } from 'commander'
import { addConfigCommand } from './config-command.ts'
import { addConfigFlags, loadConfig } from './host/config/config.ts'
import { exitCodeOf, withSetting } from './host/exit-codes.ts'
import { readGenesis } from './host/config/genesis-file.ts'
import { describeKeys, describeMember, generateNodeKeys, readNodeKeys, writeNodeKeys } from './host/config/keys.ts'
import { createLogger, type NodeLogger } from './host/telemetry/logging.ts'
import { nodeVersion, startNode, type RunningNode } from './host/node.ts'
import { onDemandFlag, serveUsers, watchFolder } from './host/on-demand.ts'
import { tellServiceManager } from './host/service-manager.ts'
import { useSignatureTables } from './host/signature-tables.ts'
import { addReloadCommand } from './reload-command.ts'

// The terminal or pipe was closed. The node continues.
for (const stream of [process.stdout, process.stderr]) stream.on('error', () => undefined)

const program = new Command('cipherlog-node').version(nodeVersion).description('One replica of a Cipherlog cluster.')
// It stands before `run`, because released commands recognise a node by the words `run --config`.
program.addOption(new Option(onDemandFlag).hideHelp())

const run = program.command('run', { isDefault: true }).description('run a replica until it is told to stop')
run.option('--config <file>', 'configuration (TOML); every key can also be set by a flag or a CIPHERLOG_* variable')
const flags = addConfigFlags(run)
run.action(async () => {
  const started: { node?: RunningNode } = {}
  let stopping = false
  const stop = (): void => {
    // A start can be interrupted at any point, as by a crash.
    const { node } = started
    if (node === undefined) process.exit(0)
    if (stopping) return
    stopping = true
    void tellServiceManager('STOPPING=1', logger)
    void node.stop().then(() => process.exit(0))
  }
  // Set before the start, which can take minutes: as the first process of a container, Node ignores a signal without a handler.
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, stop)
  const { config: file, onDemand = false } = run.optsWithGlobals<{ config?: string; onDemand?: boolean }>()
  if (onDemand && file === undefined) run.error(`${onDemandFlag} needs --config`)
  const read = () => loadConfig({ file, env: process.env, flags: flags() })
  const { config, warnings } = await read()
  const logger = createLogger(config.log)
  for (const warning of warnings) logger.warn({}, warning)
  if (!hasFastProofs())
    logger.warn(
      {},
      'WebAssembly has no SIMD here, so amounts and ballots are verified slowly: use a processor with SSE4.1',
    )
  if (onDemand)
    watchFolder(config.keysFile, () =>
      exitAtOnce(
        new CipherlogError('ERR_KEYS_FILE', 'The folder of this node was moved or deleted, so the node ends.'),
      ),
    )
  useSignatureTables(config, logger, exitAtOnce)
  const starting = startNode(config, { logger, processMetrics: true, onFatal: exitAtOnce })
  // Set as early as possible, since the signal would otherwise end the process. Reloads run one after the other.
  let reloading: Promise<void> = starting.then(
    () => undefined,
    // The error of a failed start is reported below.
    () => undefined,
  )
  process.on('SIGHUP', () => {
    reloading = reloading.then(async () => reload(await starting, read, logger))
  })
  const node = await starting
  started.node = node
  if (onDemand) {
    const isAlone = (): boolean => {
      const { voters, learners } = node.member.replicator.status().configuration
      return voters.length + learners.length <= 1
    }
    await serveUsers(file!, { version: nodeVersion, apiUrl: node.apiUrl, isAlone, stop })
  }
  // A supervisor reads this line to learn the ports.
  console.log(JSON.stringify({ event: 'up', api: node.apiUrl, peerId: node.peerId }))
  void tellServiceManager('READY=1', logger)
})

/** Nothing is flushed: the log on disk is complete, and the state in memory may be wrong. */
function exitAtOnce(error: unknown): never {
  console.error(error instanceof Error ? errorLine(error) : String(error))
  process.exit(exitCodeOf(error))
}

/** Reads the configuration again. An invalid one changes nothing. */
async function reload(node: RunningNode, read: () => ReturnType<typeof loadConfig>, logger: NodeLogger): Promise<void> {
  logger.reopen?.()
  try {
    const { config, warnings } = await read()
    const { applied, needRestart } = await node.reload(config)
    for (const warning of warnings) logger.warn({}, warning)
    // The new level may hide this line, and the operator could not see that the change was applied.
    if (applied.includes('log.level')) logger.setLevel('info')
    logger.info({ applied }, 'the configuration was read again')
    logger.setLevel(config.log.level)
    if (needRestart.length > 0) logger.warn({ needRestart }, 'settings have changed that need a restart')
  } catch (error) {
    logger.error({ err: error }, 'the configuration stays as it was: correct it, and send SIGHUP again')
  }
}

addConfigCommand(program)
addReloadCommand(program)

program
  .command('keygen')
  .description('generate the keys of a replica; the genesis or a cosigner set lists their public keys')
  .requiredOption('--out <file>', 'where to write them; must not exist')
  .option('--replaces <file>', 'keys of the same node before it lost its disk: the new ones are its next incarnation')
  .option('--token <uri>', 'hardware or a key service that keeps the keys (PKCS #11); default: CIPHERLOG_TOKEN')
  .action(
    async ({
      out,
      replaces,
      token: uri = process.env['CIPHERLOG_TOKEN'],
    }: {
      out: string
      replaces?: string
      token?: string
    }) => {
      const before = replaces === undefined ? undefined : await readNodeKeys(replaces)
      const token = uri === undefined ? undefined : openToken(uri)
      const keys = generateNodeKeys(undefined, { replaces: before?.peerId, token })
      await writeNodeKeys(out, keys, token)
      console.log(JSON.stringify({ peerId: toHex(keys.peerId), file: out }))
    },
  )

program
  .command('member')
  .description('print what an operator needs to add a replica to a running cluster; none of it is secret')
  .requiredOption('--keys <file>', 'keys of the replica')
  .option(
    '--genesis <file>',
    'signed genesis of the cluster; without it or --cluster, only the public keys are printed',
  )
  .addOption(new Option('--cluster <id>', 'id of the cluster, in hex').argParser(clusterId).conflicts('genesis'))
  .action(async (options: { keys: string; genesis?: string; cluster?: Uint8Array }) => {
    const { genesis } = options
    const { cluster } = genesis === undefined ? options : openGenesis(await readGenesis(genesis))
    const keys = await readNodeKeys(options.keys)
    console.log(JSON.stringify(cluster === undefined ? describeKeys(keys) : describeMember(keys, cluster)))
  })

function clusterId(text: string): Uint8Array {
  if (/^[0-9a-f]{64}$/.test(text)) return fromHex(text)
  throw new InvalidArgumentError('The id of a cluster has 64 lowercase hex digits.')
}

try {
  await program.parseAsync()
} catch (thrown) {
  const error = withSetting(thrown)
  if (!(error instanceof CipherlogError)) throw error
  console.error(errorLine(error))
  process.exit(exitCodeOf(error))
}

function errorLine(error: Error): string {
  return error instanceof CipherlogError ? `${error.code}: ${error.message}` : `${error.name}: ${error.message}`
}
