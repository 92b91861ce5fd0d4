/** `cipherlog cluster`: shows and changes the members of a running cluster. */
import { hostArgument, requireHosts } from '@cipherlog/cluster/hosts'
import type { ClusterStatus } from '@cipherlog/cluster/members/admin'
import type { NewMember } from '@cipherlog/cluster/members/change-members'
import type { AddedNode } from '@cipherlog/cluster/members/local-members'
import { readStatus, type ReplicaRow } from '@cipherlog/cluster/members/replica-rows'
import { transfer } from '@cipherlog/cluster/members/transfer'
import type { NodeAddress } from '@cipherlog/cluster/node-files'
import { UsageError } from '@cipherlog/common/exit-codes'
import { shown } from '@cipherlog/common/shown-path'
import { toHex } from '@cipherlog/core'
import { integer } from '../../arguments/arguments.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { table } from '../../terminal/table.ts'
import { trailHealthText } from '../../terminal/trail-health.ts'
import { warningLines } from '../../terminal/warnings.ts'
import { withAnonymousAdmin, changeCluster } from '../../session/admin-session.ts'
import { addClusterGroups } from '../groups/groups.ts'
import { nodeHere, peerIdNamed } from '../../session/lookups.ts'
import { addClusterNodes } from './cluster-nodes.ts'
import { addClusterRules } from './rules.ts'
import { movingSteps } from './init.ts'
import { addClusterLosses } from './losses.ts'

/** A replica on another machine: its host, or the output of `cipherlog-node member` there and its addresses. */
interface RemoteOptions {
  readonly host?: string
  readonly basePort?: number
  readonly member?: string
  readonly peersAddress?: string
  readonly api?: string
  readonly forGroups?: boolean
  readonly force?: boolean
}

const aboutColumns = `
The column state is the leader's view: replicate is normal, probe means that it
searches for the last matching entry, and snapshot that the replica waits for a
snapshot. The column match is the last entry that the replica is known to hold.
A number above 0 under trail from means that it is still fetching the older
trail. The last 8 digits of its id increase when its disk is replaced.`

export function addCluster(program: CliCommand): void {
  const cluster = program.command('cluster').description('manage replicas, groups and the rules version')

  cluster
    .command('status')
    .description('show the Raft state and disk health of each replica')
    .option('--wait', 'first wait until every replica is ready and has its whole history, so that one can be stopped')
    .addHelpText('after', aboutColumns)
    .onClosedPipe('stop')
    .handle(async (context, { wait }: { wait?: boolean }) => {
      if (wait === true) {
        const { untilWhole } = await import('@cipherlog/cluster/doctor/until-whole')
        const { replicas } = await withAnonymousAdmin(context, readStatus)
        const apis = replicas.map(({ api }) => api)
        await untilWhole(apis, context.output)
        context.output.progress(undefined)
      }
      const status = await withAnonymousAdmin(context, readStatus)
      context.output.result(status, formatClusterStatus(status))
    })

  remote(cluster.command('add'))
    .option(
      '--for-groups',
      'with many logs: the node only hosts groups, and does not sign for the root log; this is the default once 5 nodes sign',
    )
    .description('add a replica on this machine or on another host')
    .handle(async (context, options: RemoteOptions) => {
      if (options.host !== undefined) return fromHost(context, options.host, options)
      const elsewhere = await readMember(options)
      const added = await changeCluster(context, async (log, admin, progress) => {
        const { addLocal, addRemote } = await import('@cipherlog/cluster/members/local-members')
        if (elsewhere !== undefined) {
          context.output.note(`Waiting for the new replica at ${elsewhere.address.peers} …`)
          return addRemote(context.directory, log, admin, elsewhere, progress, options.force)
        }
        return addLocal(context.directory, log, admin, progress, {
          forGroups: options.forGroups,
          force: options.force,
        })
      })
      showAdded(context, added)
    })

  remote(cluster.command('replace'))
    .description('replace a replica that has lost its disk')
    .argument('<replica>', 'the number of a local node, or a peer id')
    .handle(async (context, replica: string, options: RemoteOptions) => {
      if (options.host !== undefined) {
        return fromHost(context, options.host, options, await peerIdNamed(context, replica))
      }
      const elsewhere = await readMember(options)
      const added = await changeCluster(context, async (log, admin, progress) => {
        const { replaceLocal, replaceRemote } = await import('@cipherlog/cluster/members/local-members')
        if (elsewhere !== undefined) {
          const instead = await peerIdNamed(context, replica)
          context.output.note(`Waiting for the new replica at ${elsewhere.address.peers} …`)
          return replaceRemote(context.directory, log, admin, instead, elsewhere, progress, options.force)
        }
        const files = await nodeHere(context, replica)
        return replaceLocal(files, context.directory, log, admin, progress, undefined, options.force)
      })
      showAdded(context, { ...added, warnings: await withArchives(context, added.warnings) }, replica)
    })

  cluster
    .command('remove')
    .description('remove a replica permanently')
    .argument('<replica>', 'the number of a local node, or a peer id')
    .option('--force', 'remove it even if groups still need it, or too few other replicas have the whole trail')
    .handle(async (context, replica: string, { force = false }: { force?: boolean }) => {
      const peerId = await peerIdNamed(context, replica)
      const { files, warnings } = await changeCluster(context, async (log, admin, progress) => {
        const { removeReplica } = await import('@cipherlog/cluster/members/local-members')
        const { forcedWarning } = await import('@cipherlog/cluster/members/group-safety')
        const aside = await removeReplica(context.directory, log, admin, peerId, { force, progress })
        return {
          files: aside,
          warnings: await withArchives(context, force && log.view.logs.areMany ? [forcedWarning] : undefined),
        }
      })
      const where = files === undefined ? 'still where it ran' : `now in ${shown(files)}`
      context.output.result(
        { removed: peerId, files, warnings },
        `${peerId} takes no part any more. Its files are ${where}.`,
      )
      for (const warning of warnings ?? []) context.output.note(warning)
    })

  cluster
    .command('transfer')
    .description('transfer leadership, for example before stopping the leader')
    .argument('[replica]', 'the number of a local node, or a peer id; default: the most up-to-date voter')
    .handle(async (context, replica: string | undefined) => {
      const to = replica === undefined ? undefined : await peerIdNamed(context, replica)
      const { leaderId, before } = await withAnonymousAdmin(context, (admin) => transfer(admin, to))
      context.output.result({ leaderId }, `${leaderId} leads${before ? ' already' : ''}.`)
    })

  addClusterGroups(cluster)
  addClusterLosses(cluster)
  addClusterNodes(cluster)
  addClusterRules(cluster)
}

/** Adds or replaces a replica on a host of its own: the first call makes its folder, the second one brings it in. */
async function fromHost(
  context: Context,
  host: string,
  { basePort, forGroups, force }: RemoteOptions,
  instead?: string,
): Promise<void> {
  await requireHosts([{ name: host }], undefined)
  const { output, directory } = context
  const node = await changeCluster(context, async (log, admin, progress) => {
    const { bringInFromHost } = await import('@cipherlog/cluster/members/host-members')
    return bringInFromHost(directory, log, admin, { host, basePort, forGroups, force, instead }, progress)
  })
  if (!('folder' in node)) {
    showAdded(context, node, instead)
    return
  }
  const steps = movingSteps(node.folder, host)
  output.result(
    node,
    [`Made a replica for ${host}. Move it there, start it, and repeat this command:`, '', ...steps].join('\n'),
  )
}

async function withArchives({ directory }: Context, warnings: readonly string[] | undefined) {
  const { formerArchiveWarnings } = await import('@cipherlog/cluster/members/former-archives')
  const further = await formerArchiveWarnings(directory)
  return further.length === 0 ? warnings : [...(warnings ?? []), ...further]
}

function showAdded({ output }: Context, node: AddedNode, instead?: string): void {
  const replaced = instead === undefined ? '' : ` in the place of ${instead}`
  output.result(node, `${described(node)} ${partOf(node)}${replaced}.`)
  for (const warning of node.warnings ?? []) output.note(warning)
}

function remote(command: CliCommand): CliCommand {
  return command
    .option(
      '--host <address>',
      'the host on which it will run; the first call creates a folder to move there, and the second adds the replica',
      hostArgument,
    )
    .option('--base-port <port>', 'with --host: its API port; the peer port is 100 higher', integer(1, 65_000))
    .option('--member <file>', "the output of `cipherlog-node member` on the replica's host")
    .option('--peers-address <host:port>', 'with --member: the address on which it listens for other replicas')
    .option('--api <url>', 'with --member: the base URL of its API, such as https://10.0.0.4:7001')
    .option('--backup <folder>', 'has no effect: a new replica gets everything from the others')
    .option('--force', 'continue even if a group loses its majority or history, and do not wait for the groups')
}

async function readMember(options: RemoteOptions): Promise<NewMember | undefined> {
  const { member: file, peersAddress, api, forGroups } = options
  if (file === undefined) return undefined
  if (peersAddress === undefined || api === undefined) {
    throw new UsageError('--member needs --peers-address and --api: the others must know where the replica listens.')
  }
  const { readMemberFile, requireReachable } = await import('@cipherlog/cluster/members/member-file')
  await requireReachable(peersAddress, api)
  const described = await readMemberFile(file)
  return { ...described, address: { peerId: toHex(described.member.peerId), peers: peersAddress, api }, forGroups }
}

const partOf = ({ votes }: AddedNode): string =>
  votes ? 'takes part and votes' : 'follows the root log, and can have groups'
const described = ({ peerId, api }: NodeAddress): string => `Replica ${peerId} (${api})`

function formatClusterStatus({ leader, replicas }: { leader: ClusterStatus; replicas: ReplicaRow[] }): string {
  const { configuration, term, commitIndex } = leader
  const joint = configuration.votersOutgoing.length > 0 ? ', in a joint configuration' : ''
  const rows = replicas.map(({ own, ...peer }) => [
    peer.peerId,
    peer.api,
    peer.voter ? 'voter' : 'learner',
    own?.role ?? 'no answer',
    peer.peerId === leader.peerId ? '' : peer.state,
    String(peer.matchIndex ?? ''),
    own === undefined ? '' : String(own.appliedIndex),
    own === undefined ? '' : String(own.snapshotIndex),
    own === undefined ? '' : String(own.trailFrom),
    diskOf(own),
    own === undefined ? '' : `${own.version}, rules ${own.rulesVersionMax}`,
  ])
  const warnings = warningLines(
    replicas.flatMap(({ own, api }) =>
      own === undefined ? [] : [{ peerId: own.peerId, api, warnings: own.warnings ?? [] }],
    ),
  )
  const trails = replicas.flatMap(({ peerId, own }) =>
    own?.trails === undefined ? [] : `trails of ${peerId}: ${trailHealthText(own.trails)}`,
  )
  return [
    `term ${term}, ${commitIndex} entries committed, ${configuration.voters.length} voters and ${configuration.learners.length} learners${joint}`,
    '',
    table(
      ['replica', 'api', 'part', 'role', 'state', 'match', 'applied', 'snapshot', 'trail from', 'disk', 'software'],
      rows,
    ),
    ...[trails, warnings].flatMap((lines) => (lines.length === 0 ? [] : ['', ...lines])),
  ].join('\n')
}

function diskOf(own: ClusterStatus | undefined): string {
  if (own === undefined) return ''
  if (own.inDoubt) return 'recovering'
  const damaged = own.damagedEntries + (own.trails?.damagedTiles ?? 0)
  return damaged > 0 ? `${damaged} damaged` : 'good'
}
