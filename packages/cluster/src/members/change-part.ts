/**
 * Changes whether a node signs for the root log and votes in it, or only follows it. The node keeps running, and its groups
 * stay as they are. The same command continues an interrupted change.
 */
import type { Cipherlog } from '@cipherlog/client'
import { CipherlogError, equalBytes, fromHex } from '@cipherlog/core'
import { cosignersMax } from '@cipherlog/format'
import { Operator } from '@cipherlog/operator'
import type { ClusterAdmin } from './admin.ts'
import {
  listCosigner,
  promote,
  requireQuorumWithout,
  requireRunning,
  waitUntilCaughtUp,
  waitUntilPublished,
  type NewMember,
  type Progress,
} from './change-members.ts'

/** @throws CipherlogError `ERR_REGISTRY_UNKNOWN` if the node is not listed, has retired, or takes no part. */
async function listedNode(log: Cipherlog, admin: ClusterAdmin, peerId: string): Promise<NewMember> {
  const { registry } = await log.view.refresh()
  const id = fromHex(peerId)
  const node = registry.nodes().find(({ member }) => equalBytes(member.peerId, id))
  const cosigner = registry.cosignerSets.at(-1)!.set.members.find((member) => equalBytes(member.peerId, id))
  const member = cosigner ?? node?.member
  const answerPossession = member && registry.answerPossession(member.answerKey)
  const address = (await admin.status()).peers.find((peer) => peer.peerId === peerId)
  if (member !== undefined && answerPossession !== undefined && address !== undefined && node?.retired !== true) {
    return { member, answerPossession, address: { peerId, peers: address.peers, api: address.api } }
  }
  throw new CipherlogError(
    'ERR_REGISTRY_UNKNOWN',
    `${peerId} is not an active node of the cluster; \`cipherlog cluster nodes\` lists the nodes.`,
  )
}

/** Makes a node that follows the root log a cosigner and voter. @throws CipherlogError `ERR_MEMBERSHIP_*` */
export async function promoteNode(
  log: Cipherlog,
  admin: ClusterAdmin,
  peerId: string,
  progress: Progress,
): Promise<void> {
  const node = await listedNode(log, admin, peerId)
  const { members } = log.view.signers
  if (members.length >= cosignersMax && !members.some((member) => equalBytes(member.peerId, node.member.peerId))) {
    const message = `The root log has ${cosignersMax} signers, and no more are possible; first demote one with \`cipherlog cluster nodes demote\`.`
    throw new CipherlogError('ERR_MEMBERSHIP_INVALID', message, { details: { peerId } })
  }
  await requireRunning(admin, node.address)
  // Checkpoints may soon need its signature, so it must have the log before.
  await waitUntilCaughtUp(admin, peerId, progress)
  progress('list')
  await listCosigner(log, node, undefined)
  await promote(admin, node.address, { progress })
  await waitUntilPublished(log, admin, node.address, progress)
}

/** Makes a cosigner and voter a node that follows the root log. @throws CipherlogError `ERR_MEMBERSHIP_*` */
export async function demoteNode(
  log: Cipherlog,
  admin: ClusterAdmin,
  peerId: string,
  progress: Progress,
): Promise<void> {
  const { member, answerPossession } = await listedNode(log, admin, peerId)
  const { configuration, leaderId } = await admin.status()
  if (configuration.voters.every((voter) => voter === peerId)) {
    const message = 'The last voter of the root log cannot become a learner; promote another node first.'
    throw new CipherlogError('ERR_MEMBERSHIP_INVALID', message, { details: { peerId } })
  }
  await requireQuorumWithout(log, admin, peerId, 'removed')
  const { registry } = log.view.current
  // From now on only the list of nodes names it.
  if (!registry.nodes().some((node) => equalBytes(node.member.peerId, member.peerId))) {
    await new Operator(log).addNode({ member, answerPossession, zone: '' })
  }
  progress('unlist')
  await listCosigner(log, undefined, member.peerId)
  if (!configuration.voters.includes(peerId)) return
  if (leaderId === peerId) await admin.transferLeadership()
  progress('learn')
  await admin.changeMembership({ transition: 'auto', changes: [{ type: 'addLearner', peer: peerId }] })
}
