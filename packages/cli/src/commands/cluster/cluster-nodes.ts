/** `cipherlog cluster nodes`: the nodes of a cluster with their zones, and those that retire. */
import { zoneArgument } from '@cipherlog/cluster/hosts'
import { UsageError } from '@cipherlog/common/exit-codes'
import { fromHex } from '@cipherlog/core'
import type { NodeInfo } from '@cipherlog/operator'
import { confirm } from '../../session/confirm.ts'
import type { CliCommand } from '../../session/context.ts'
import { withOperator, withReadOnlyLog } from '../../session/session.ts'
import { table } from '../../terminal/table.ts'
import { changeCluster } from '../../session/admin-session.ts'
import { peerIdNamed } from '../../session/lookups.ts'

export function addClusterNodes(cluster: CliCommand): void {
  const nodes = cluster
    .command('nodes')
    .description('list the nodes with their zones and groups, or change them')
    .onClosedPipe('stop')
    .handle(async (context) => {
      const { listNodes } = await import('@cipherlog/operator')
      const found = await withReadOnlyLog(context, listNodes)
      context.output.result(found, nodeRows(found))
    })

  nodes
    .command('zone')
    .description('set the zone of a node; groups are spread across zones')
    .argument('<node>', 'the number of a local node, or a peer id')
    .argument('<zone>', 'a failure domain, such as a room, a data centre or a provider; public', zoneArgument)
    .handle(async (context, name: string, zone: string) => {
      const peerId = await peerIdNamed(context, name)
      const { number } = await withOperator(context, (operator) => operator.setZone(fromHex(peerId), zone))
      context.output.result({ peerId, zone, event: number }, `${peerId} is in zone ${zone}.`)
    })

  nodes
    .command('promote')
    .description('let a node vote in the root log and sign for it')
    .argument('<node>', 'the number of a local node, or a peer id')
    .handle(async (context, name: string) => {
      const peerId = await peerIdNamed(context, name)
      await changeCluster(context, async (log, admin, progress) => {
        const { promoteNode } = await import('@cipherlog/cluster/members/change-part')
        await promoteNode(log, admin, peerId, progress)
      })
      context.output.result({ peerId, isCosigner: true }, `${peerId} signs for the root log, and votes.`)
    })

  nodes
    .command('demote')
    .description('let a node follow the root log without a vote; it keeps its groups')
    .argument('<node>', 'the number of a local node, or a peer id')
    .handle(async (context, name: string) => {
      const peerId = await peerIdNamed(context, name)
      await changeCluster(context, async (log, admin, progress) => {
        const { demoteNode } = await import('@cipherlog/cluster/members/change-part')
        await demoteNode(log, admin, peerId, progress)
      })
      context.output.result({ peerId, isCosigner: false }, `${peerId} follows the root log, and has no vote in it.`)
    })

  nodes
    .command('retire')
    .description('move all groups off a node, permanently')
    .argument('<node>', 'the number of a local node, or a peer id')
    .option('--yes', 'do not ask for confirmation')
    .handle(async (context, name: string, { yes = false }: { readonly yes?: boolean }) => {
      const peerId = await peerIdNamed(context, name)
      if (!yes && !(await confirm(context, `Retire ${peerId} permanently?`))) {
        throw new UsageError('The node has not retired. To retire it without a question, add --yes.')
      }
      const { number } = await withOperator(context, (operator) => operator.retireNode(fromHex(peerId)))
      context.output.result(
        { peerId, event: number },
        `${peerId} is retiring. When \`cipherlog cluster nodes\` shows no groups for it, remove it with \`cipherlog cluster remove\`.`,
      )
    })
}

/** Omits the nodes that have left, which the registry lists permanently. */
export function nodeRows(nodes: readonly NodeInfo[]): string {
  const present = nodes.filter(({ isCosigner, isRetired, groups }) => isCosigner || !isRetired || groups.length > 0)
  return table(
    ['node', 'zone', 'root log', 'groups', ''],
    present.map(({ peerId, zone = '', isCosigner, isRetired, groups }) => [
      peerId,
      zone,
      isCosigner ? 'signs' : 'follows',
      String(groups.length),
      isRetired ? 'retired' : '',
    ]),
  )
}
