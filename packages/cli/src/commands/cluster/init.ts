/** `cipherlog init`: creates the keys and the genesis of a new cluster. */
import { isIP } from 'node:net'
import { parseHosts, requireHosts, type Host } from '@cipherlog/cluster/hosts'
import { hostDirectory } from '@cipherlog/cluster/layout'
import { UsageError } from '@cipherlog/common/exit-codes'
import { shown } from '@cipherlog/common/shown-path'
import { integer } from '../../arguments/arguments.ts'
import { initCluster, initDefaults, modeHelp, type InitOptions } from '../../session/init-cluster.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { table } from '../../terminal/table.ts'

interface InitArguments extends InitOptions {
  readonly hosts?: string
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
    .option('--mode <mode>', modeHelp, initDefaults.mode)
    .option(
      '--rules <n>',
      '5, 7 or 8; older ones admit older software, and have the faults that `doctor` names; default: 8',
      integer(1, 99),
    )
    .option('--token <uri>', 'keep your signing keys in this PKCS #11 token')
    .option(
      '--hosts <list>',
      'the hosts of the replicas, separated by commas, instead of --nodes; or @FILE with lines of the form HOST [zone=ZONE] [address=ADDRESS]',
    )
    .option(
      '--witnesses <file>',
      'require signatures of these outside witnesses: a file with the lines that `cipherlog witness init` prints',
    )
    .handle(async (context, { hosts: list, ...options }: InitArguments, command: CliCommand) => {
      if (list !== undefined) {
        await initOnHosts(context, options, await parseHosts(list), command.getOptionValueSource('nodes') === 'cli')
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

function nextSteps(context: Context): string[] {
  const dir = shown(context.directory) === '.cipherlog' ? '' : ` --dir ${shown(context.directory)}`
  return [
    `  cipherlog up${dir}`,
    `  cipherlog namespaces create orders --machine kv${dir}`,
    `  cipherlog put orders order-42 '{"total":1999}'${dir}`,
  ]
}

export const countOf = (nodes: number): string => (nodes === 1 ? 'one node' : `${nodes} nodes`)
