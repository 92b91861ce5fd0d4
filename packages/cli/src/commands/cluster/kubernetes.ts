/** `cipherlog kubernetes`: creates, grows and shrinks a cluster that runs from the Helm chart. */
import { UsageError } from '@cipherlog/common/exit-codes'
import { shown } from '@cipherlog/common/shown-path'
import { CipherlogError } from '@cipherlog/core'
import { integer } from '../../arguments/arguments.ts'
import { initDefaults, modeHelp } from '../../session/init-cluster.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import type { ApproveOptions } from '../../kubernetes/approve.ts'
import type { Consent } from '../../kubernetes/consent.ts'
import type { Pods } from '../../kubernetes/pods.ts'

interface InitArguments extends Consent {
  readonly name: string
  readonly mode: string
  readonly namespace?: string
  readonly context?: string
}

const yes = ['--yes', 'do not ask for confirmation'] as const

export function addKubernetes(program: CliCommand): void {
  const kubernetes = program.command('kubernetes').description('manage a cluster that runs from the Helm chart')

  kubernetes
    .command('init')
    .summary('create a cluster in the pods of a new release')
    .description(
      'create a cluster in the pods of a new Helm release. Later commands in this directory reach it through kubectl',
    )
    .argument('<release>', 'the name of the Helm release')
    .option('--namespace <name>', "its Kubernetes namespace; default: that of kubectl's context")
    .option('--context <name>', 'the context of kubectl; default: the current one')
    .option('--name <name>', 'the public name of the log, which cannot be changed', initDefaults.name)
    .option('--mode <mode>', modeHelp, initDefaults.mode)
    .option(...yes)
    .handle(init)

  kubernetes
    .command('approve')
    .description('show the pods that ask to join, and add them to the cluster')
    .option('--backup <folder>', 'has no effect: a new replica gets everything from the others')
    .option('--force', 'continue even if a group loses its majority or history, and do not wait for the groups')
    .option(...yes)
    .handle(async (context, options: ApproveOptions) => {
      const pods = await podsOf(context)
      await (await import('../../kubernetes/bootstrap.ts')).start(context, pods)
      await (await import('../../kubernetes/approve.ts')).approve(context, pods, options)
      await equipFollower(context, pods)
    })

  kubernetes
    .command('shrink')
    .description('move the groups off the last pods, remove their nodes, and delete their volumes')
    .argument('<nodes>', 'the number of pods that stay', integer(1, 64))
    .option(...yes)
    .handle(async (context, count: number, options: Consent) => {
      await (await import('../../kubernetes/shrink.ts')).shrink(context, await podsOf(context), count, options)
    })
}

async function init(context: Context, name: string, options: InitArguments): Promise<void> {
  const [{ bootstrap, start }, { kubectl, Pods }, { readRelease, releaseSchema }] = await Promise.all([
    import('../../kubernetes/bootstrap.ts'),
    import('../../kubernetes/pods.ts'),
    import('@cipherlog/cluster/helm/release'),
  ])
  const config = async (...args: string[]): Promise<string> => (await kubectl(['config', ...args])).trim()
  // Both are stored, so that a later change of kubectl's settings cannot redirect a command.
  const chosen = options.context ?? (await config('current-context'))
  const namespace =
    options.namespace ?? (await config('view', '--minify', `--context=${chosen}`, '--output=jsonpath={..namespace}'))
  const release = releaseSchema.safeParse({ context: chosen, namespace: namespace || 'default', name }).data
  if (release === undefined)
    throw new UsageError('The names of a release and a namespace have lowercase letters, digits and dashes.')
  const pods = new Pods(release)
  const isBegun = JSON.stringify(await readRelease(context.directory)) === JSON.stringify(release)
  if (!isBegun) await bootstrap(context, pods, options)
  await start(context, pods)
  await equipFollower(context, pods)
  context.output.result(
    { directory: context.directory, release },
    `The cluster is up. Its operator's key exists only in ${shown(context.directory)}, so back that folder up.`,
  )
}

/** Every change of the first node's keys ends with `init` or `approve`, so both renew the follower's copy. */
async function equipFollower({ output }: Context, pods: Pods): Promise<void> {
  output.progress('Looking for a continuous backup …')
  const follower = await pods.equipFollower()
  if (follower !== undefined) output.note(`The continuous backup in pod ${follower} has the keys of the first node.`)
}

async function podsOf(context: Context): Promise<Pods> {
  const [{ Pods }, { readRelease }] = await Promise.all([
    import('../../kubernetes/pods.ts'),
    import('@cipherlog/cluster/helm/release'),
  ])
  const release = await readRelease(context.directory)
  if (release !== undefined) return new Pods(release)
  const message = `${shown(context.directory)} has no cluster on Kubernetes; run \`cipherlog kubernetes init\`, or name another folder with --dir.`
  throw new CipherlogError('ERR_DIRECTORY', message)
}
