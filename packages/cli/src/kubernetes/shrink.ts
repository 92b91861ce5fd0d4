/**
 * Takes the last pods of a release out of the cluster, so that Helm may stop them. A second call continues.
 *
 * Invariant: a volume is deleted only after every group has its whole history on a majority of other nodes, and after
 * every remaining node knows of the removal.
 */
import type { Cipherlog } from '@cipherlog/client'
import { ordinalAt, podOf } from '@cipherlog/cluster/helm/release'
import type { ClusterAdmin, PeerStatus } from '@cipherlog/cluster/members/admin'
import { heldAt, type Held } from '@cipherlog/cluster/members/group-survey'
import { removeReplica } from '@cipherlog/cluster/members/local-members'
import { readStatus, type ReplicaRow } from '@cipherlog/cluster/members/replica-rows'
import { CipherlogError, fromHex, majorityOf, pollUntil, systemClock, toHex } from '@cipherlog/core'
import { listNodes, Operator, type NodeInfo } from '@cipherlog/operator'
import { changeCluster } from '../session/admin-session.ts'
import type { Context } from '../session/context.ts'
import { table } from '../terminal/table.ts'
import { requireConsent, type Consent } from './consent.ts'
import type { Pods } from './pods.ts'

/** Groups move at the rate of snapshots. */
const waitLimits = { msMax: 1_800_000, pollMs: 1_000 }

export async function shrink(context: Context, pods: Pods, count: number, options: Consent): Promise<void> {
  const { release } = pods
  const { output } = context
  await changeCluster(context, async (log, admin, progress) => {
    const { replicas } = await readStatus(admin)
    const nodes = await listNodes(log)
    const { groups } = log.view.current.registry
    const leaving = replicas.filter(({ peers }) => (ordinalAt(release, peers) ?? -1) >= count)
    const staying = replicas.filter((replica) => !leaving.includes(replica))
    const isPaused = groups !== undefined && leaving.length > 0 && (await admin.placement()).paused
    const obstacle = obstacleTo({ staying, leaving, nodes, groups, isPaused })
    if (obstacle !== undefined) throw new CipherlogError('ERR_MEMBERSHIP_INVALID', `${obstacle}. Nothing was changed.`)
    const rows = leaving.map(({ peerId, peers }) => ({ pod: podOf(release, ordinalAt(release, peers)!), peerId }))
    const cells = rows.map(({ pod, peerId }) => [pod, peerId]).toSorted()
    output.result(
      { leaving: rows },
      rows.length === 0 ? 'No member has to leave.' : `${table(['pod', 'node'], cells)}\n`,
    )
    await requireConsent(
      context,
      options,
      `Remove all nodes from pod ${podOf(release, count)} on, and delete their volumes?`,
    )
    if (groups !== undefined) {
      const retired = nodes.filter(({ peerId, isRetired }) => !isRetired && isAmong(leaving, peerId))
      if (retired.length > 0)
        await new Operator(log).submit({ type: 'nodes', retired: retired.map(({ peerId }) => fromHex(peerId)) })
      await until(context, () => handOverOf(log, admin, replicas, leaving))
    }
    for (const { peerId } of leaving) {
      const { leaderId } = await admin.status()
      if (isAmong(leaving, leaderId)) await admin.transferLeadership(staying.find(({ voter }) => voter)!.peerId)
      await removeReplica(context.directory, log, admin, peerId, { force: false, progress })
    }
    await until(context, async () => {
      for (const { peerId, peers } of staying) {
        const known = (await admin.statusAt(peers))?.configuration
        if (
          known === undefined ||
          Object.values(known)
            .flat()
            .some((id) => !isAmong(staying, id))
        )
          return `node ${peerId} has not seen the removal`
      }
      return undefined
    })
  })
  const volumes = await pods.deleteVolumes(count)
  output.result(
    { nodes: count, volumes },
    `The nodes have left. Stop their pods with \`helm upgrade ${release.name} CHART --reuse-values --set nodes=${count}\`.`,
  )
}

const isAmong = (peers: readonly Pick<PeerStatus, 'peerId'>[], id: string): boolean =>
  peers.some(({ peerId }) => peerId === id)

export interface Shrinking {
  readonly staying: readonly Pick<ReplicaRow, 'peerId' | 'voter' | 'own'>[]
  readonly leaving: readonly Pick<ReplicaRow, 'peerId'>[]
  readonly nodes: readonly NodeInfo[]
  /** Undefined if the cluster has one log. */
  readonly groups: { readonly membersMin: number; readonly zonesMin: number } | undefined
  readonly isPaused: boolean
}

/** Retiring cannot be undone, so the reasons for which it could never finish are checked first. */
export function obstacleTo({ staying, leaving, nodes, groups, isPaused }: Shrinking): string | undefined {
  const silent = staying.find(({ own }) => own === undefined)
  if (silent !== undefined) return `Node ${silent.peerId} would stay, but does not answer; start or replace it first`
  if (!staying.some(({ voter }) => voter))
    return 'No voter would stay; promote a node with `cipherlog cluster nodes promote`'
  const joining = nodes.find(({ peerId, isCosigner }) => isCosigner && !isAmong([...staying, ...leaving], peerId))
  if (joining !== undefined)
    return `Node ${joining.peerId} is still joining; finish that with \`cipherlog kubernetes approve\``
  if (groups === undefined || leaving.length === 0) return undefined
  if (isPaused) return 'Placement is paused, so no group would move; run `cipherlog cluster groups resume`'
  const usable = nodes.filter(({ peerId, isRetired }) => !isRetired && isAmong(staying, peerId))
  const zones = new Set(usable.map(({ zone }) => zone)).size
  if (usable.length >= groups.membersMin && zones >= groups.zonesMin) return undefined
  return `Each group needs ${groups.membersMin} nodes in ${groups.zonesMin} zones, and ${usable.length} in ${zones} would stay`
}

async function handOverOf(
  log: Cipherlog,
  admin: ClusterAdmin,
  all: readonly PeerStatus[],
  leaving: readonly PeerStatus[],
): Promise<string | undefined> {
  const groups = (await log.view.logs.servingGroups()).map(({ group, members }) => ({
    group: toHex(group),
    members: members.members.map(({ peerId }) => toHex(peerId)),
  }))
  const held = new Map<string, Held | undefined>()
  for (const { peerId, peers } of all) held.set(peerId, await heldAt(admin, peers))
  return unfinishedOf(groups, held, leaving)
}

/**
 * A move ends before the new member has fetched the group's history, and before the old member has left its Raft group.
 * @param held - by peer id; undefined for a node that does not answer.
 */
export function unfinishedOf(
  groups: readonly { readonly group: string; readonly members: readonly string[] }[],
  held: ReadonlyMap<string, Held | undefined>,
  leaving: readonly Pick<PeerStatus, 'peerId'>[],
): string | undefined {
  for (const { group, members } of groups) {
    const holder = leaving.find(({ peerId }) => members.includes(peerId) || held.get(peerId)?.serving.includes(group))
    if (holder !== undefined) return `group ${group} is still on node ${holder.peerId}`
    const whole = members.filter((peerId) => held.get(peerId)?.whole.includes(group))
    if (whole.length < majorityOf(members.length)) return `the members of group ${group} are still fetching its history`
  }
  return undefined
}

/** @param unfinished - returns the reason to wait, if there is one. */
async function until({ output }: Context, unfinished: () => Promise<string | undefined>): Promise<void> {
  let reason: string | undefined
  const isDone = await pollUntil(systemClock, waitLimits, async () => {
    reason = await unfinished()
    if (reason !== undefined) output.progress(`Waiting: ${reason} …`)
    return reason === undefined
  })
  if (isDone) return
  const message = `The nodes cannot leave yet: ${reason}. Check \`cipherlog cluster groups explain\`, and repeat this command.`
  throw new CipherlogError('ERR_TIMEOUT', message)
}
