/** `cipherlog init`: creates the keys and the genesis of a new cluster. */
import { relative } from 'node:path'
import { isIP } from 'node:net'
import { modes } from '@cipherlog/format'
import { Option } from 'commander'
import { integer, oneOf } from '../../arguments/arguments.ts'
import type { Founder } from '../../cluster/create-cluster.ts'
import { hostDirectory } from '../../cluster/layout.ts'
import type { Profile } from '@cipherlog/client/profile'
import type { CliCommand, Context } from '../../context.ts'
import { UsageError } from '../../exit-codes.ts'
import { hostArgument, parseHosts, requireHosts, type Host } from '../../arguments/hosts.ts'
import { table } from '../../terminal/table.ts'

export interface InitOptions {
  readonly name: string
  readonly nodes: number
  /** 0: any free ports. */
  readonly basePort: number
  readonly mode: string
  readonly token?: string
  /** Default: the newest. */
  readonly rules?: number
  /** File with outside witnesses. */
  readonly witnesses?: string
  /** The replicas, if their hosts have made their keys. */
  readonly founders?: readonly Founder[]
}

interface InitArguments extends InitOptions {
  readonly host?: readonly string[]
  readonly hosts?: string
}

export const modeNames = Object.keys(modes) as (keyof typeof modes)[]

export const initDefaults: InitOptions = { name: 'example.test/dev', nodes: 3, basePort: 7101, mode: 'development' }

/** `--host`, once for each replica: the older spelling of `--hosts`. */
export function hostAlias(): Option {
  return new Option('--host <address>', 'an older spelling of --hosts, given once for each replica')
    .argParser((text: string, before: readonly string[] = []) => [...before, hostArgument(text)])
    .hideHelp()
}

export function addInit(program: CliCommand): void {
  program
    .command('init')
    .summary('create a cluster without starting it')
    .description(
      'create a cluster without starting it: the keys of the nodes, your own keys, the genesis and the trust policy',
    )
    .option('--name <name>', 'the public name of the log, which cannot be changed', initDefaults.name)
    .option('--nodes <n>', 'the number of replicas, 1 to 7', integer(1, 7), initDefaults.nodes)
    .option(
      '--base-port <port>',
      'the first API port; peer ports are 100 higher; 0 picks free ports',
      integer(0, 65_000),
      initDefaults.basePort,
    )
    .option('--mode <mode>', modeNames.join(' or '), initDefaults.mode)
    .option('--rules <n>', 'start with an older rules version, for older clients; default: the newest', integer(1, 99))
    .option('--token <uri>', 'keep your signing keys in this PKCS #11 token')
    .addOption(hostAlias())
    .option(
      '--hosts <list>',
      'the hosts of the replicas, separated by commas, instead of --nodes; or @FILE with lines of the form HOST [zone=ZONE] [address=ADDRESS]',
    )
    .option(
      '--witnesses <file>',
      'require signatures of these outside witnesses: a file with the lines that `cipherlog witness init` prints',
    )
    .handle(async (context, { host, hosts: list, ...options }: InitArguments, command: CliCommand) => {
      if (host !== undefined && list !== undefined) throw new UsageError('Give --host or --hosts, not both.')
      const hosts = list === undefined ? host?.map((name) => ({ name })) : await parseHosts(list)
      if (hosts !== undefined) {
        await initOnHosts(context, options, hosts, command.getOptionValueSource('nodes') === 'cli')
        return
      }
      const profile = await initCluster(context, options)
      const folder = shown(context.directory)
      context.output.result(
        { directory: context.directory, name: profile.name, endpoints: profile.endpoints, client: profile.client },
        [`Made a cluster of ${countOf(options.nodes)} in ${folder}.`, '', 'Next:', ...nextSteps(context)].join('\n'),
      )
    })
}

/** Creates a cluster on other hosts, and says how to move the nodes there. */
async function initOnHosts(
  context: Context,
  options: InitOptions,
  hosts: readonly Host[],
  nodesGiven: boolean,
): Promise<void> {
  await requireHosts(hosts, nodesGiven ? options.nodes : undefined)
  if (options.basePort === 0) throw new UsageError('Free ports cannot be chosen on other hosts. Give --base-port.')
  const profile = await initCluster(context, options, hosts)
  const targets = hosts.map(({ name, zone }, i) => ({
    host: name,
    folder: hostDirectory(context.directory, i + 1),
    ...(zone === undefined ? {} : { zone }),
  }))
  context.output.result(
    {
      directory: context.directory,
      name: profile.name,
      endpoints: profile.endpoints,
      client: profile.client,
      hosts: targets,
    },
    [
      `Made a cluster of ${countOf(hosts.length)} in ${shown(context.directory)}. Move each folder to its host, do not copy it:`,
      '',
      table(
        ['folder', 'host', 'api', 'zone'],
        targets.map(({ folder, host, zone = '' }, i) => [shown(folder), host, profile.endpoints[i]!, zone]),
      ),
      '',
      'Next:',
      ...targets.flatMap(({ folder, host: to }) => movingSteps(folder, to)),
      ...nextSteps(context),
    ].join('\n'),
  )
}

/** The shell commands that move a folder to its host and start the node there. */
export function movingSteps(folder: string, host: string): string[] {
  const to = isIP(host) === 6 ? `[${host}]` : host
  return [
    `  scp -r ${shown(folder)} ${to}:cipherlog && rm -r ${shown(folder)}   # here`,
    `  cipherlog-node run --config cipherlog/node.toml   # on ${host}`,
  ]
}

/**
 * Creates the cluster and prints the facts that its owner should know.
 * @param hosts - one for each replica; default: this machine.
 */
export async function initCluster(context: Context, options: InitOptions, hosts?: readonly Host[]): Promise<Profile> {
  const mode = oneOf(options.mode, modeNames, 'mode')
  const { isClusterName } = await import('@cipherlog/merkle/verify')
  if (!isClusterName(options.name)) {
    throw new UsageError(
      `${JSON.stringify(options.name)} is not a name such as example.com/ledger: lower case, digits, dots, dashes, slashes.`,
    )
  }
  const { name, basePort, rules } = options
  const { rulesVersionMax } = await import('@cipherlog/registry')
  if (rules !== undefined && rules > rulesVersionMax)
    throw new UsageError(`This version knows rules 1 to ${rulesVersionMax}.`)
  const passphrase = await context.passphrase(true)
  const { createCluster } = await import('../../cluster/create-cluster.ts')
  const profile = await createCluster(context.directory, {
    name,
    nodes: hosts?.length ?? options.nodes,
    passphrase,
    mode,
    basePort,
    token: options.token,
    founders: options.founders,
    ...(rules === undefined ? {} : { rulesVersion: rules }),
    ...(hosts === undefined ? {} : { hosts }),
  })
  const { output } = context
  if (mode === 'development') {
    output.note(
      'Development proving keys: their author can forge the proofs of counters that use Groth16. Do not use this cluster in production.',
    )
  } else if (rules !== undefined && rules < (await import('@cipherlog/registry')).rangeProofsSince) {
    output.note('Counters need proving keys from a ceremony: see `cipherlog ceremony --help`.')
  }
  // A development cluster is often thrown away, so it gets only a hint.
  output[mode === 'production' ? 'warn' : 'note'](
    `${shown(profile.keyringFile)} holds the only copy of the cluster's keys. Once the cluster runs, make a recovery kit with \`cipherlog kit create FILE\`, and keep it offline.`,
  )
  if (options.witnesses !== undefined) {
    const { useWitnesses } = await import('../../cluster/witnesses.ts')
    await useWitnesses(context.directory, options.witnesses)
    output.note(
      'Give each witness what `cipherlog audit policy` prints, before `cipherlog up`: nobody can write without them.',
    )
    return profile
  }
  output.note(
    'No outside witness is configured, so a party that runs all nodes could show a different history to a new client.',
  )
  output.note(
    "Keep receipts and checkpoints out of that party's reach; `cipherlog audit verify --earlier` checks a trail against a checkpoint.",
  )
  return profile
}

function nextSteps(context: Context): string[] {
  const dir = shown(context.directory) === '.cipherlog' ? '' : ` --dir ${shown(context.directory)}`
  return [
    `  cipherlog up${dir}`,
    `  cipherlog namespaces create orders --machine kv${dir}`,
    `  cipherlog put orders order-42 '{"total":1999}'${dir}`,
  ]
}

export const countOf = (nodes: number): string => (nodes === 1 ? 'one node' : `${nodes} nodes`)

/** The path in the form that a person would type into a shell. */
export function shown(path: string): string {
  const short = relative(process.cwd(), path)
  // A service works in the root folder, and its journal is read elsewhere.
  const typed = short !== '' && !short.startsWith('..') && process.cwd() !== '/' ? short : path
  return /[\s'"`$&|;()<>*?]/.test(typed) ? `'${typed.replaceAll("'", `'\\''`)}'` : typed
}
