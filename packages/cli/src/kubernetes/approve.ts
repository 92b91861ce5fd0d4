/** Adds the pods of a release to the cluster. Each step checks what is done already, so a second call continues. */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Cipherlog } from '@cipherlog/client'
import { readProfile } from '@cipherlog/client/profile'
import { apiPort, hostOf, peersOf, peersPort } from '@cipherlog/cluster/helm/release'
import { clusterFiles } from '@cipherlog/cluster/layout'
import type { ClusterAdmin } from '@cipherlog/cluster/members/admin'
import {
  isForGroupsOnly,
  isUnlisted,
  requireReplaceable,
  type Progress,
} from '@cipherlog/cluster/members/change-members'
import { comesUp } from '@cipherlog/cluster/members/greet'
import { forcedWarning, requireGroupsWithout, settleGroups } from '@cipherlog/cluster/members/group-safety'
import { addRemote, listedMembers, othersOf, replaceRemote } from '@cipherlog/cluster/members/local-members'
import { parseMember } from '@cipherlog/cluster/members/member-file'
import { copyModules } from '@cipherlog/cluster/members/restored-log'
import { apiUrl, writeHostFolder } from '@cipherlog/cluster/node-files'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readBytes } from '@cipherlog/common/files'
import { CipherlogError, toHex } from '@cipherlog/core'
import { cosignersMax } from '@cipherlog/format'
import { listNodes, Operator } from '@cipherlog/operator'
import { changeCluster } from '../session/admin-session.ts'
import type { Context } from '../session/context.ts'
import { requireConsent, showRequests, type Consent } from './consent.ts'
import { absentPods } from './bootstrap.ts'
import { startLimits, type Pods } from './pods.ts'
import { changesFor, type Change, type ClusterView, type ListedNode, type Request } from './requests.ts'

export interface ApproveOptions extends Consent {
  /** Neither checks nor waits for the groups. */
  readonly force?: boolean
}

interface Session {
  readonly context: Context
  readonly pods: Pods
  readonly log: Cipherlog
  readonly admin: ClusterAdmin
  readonly progress: Progress
}

export async function approve(context: Context, pods: Pods, options: ApproveOptions): Promise<void> {
  const { output } = context
  output.progress('Waiting for the pods …')
  const { pods: present, absent } = await pods.list()
  await changeCluster(context, async (log, admin, progress) => {
    const session = { context, pods, log, admin, progress }
    const requests: Request[] = []
    for (const pod of present) {
      requests.push({ pod, ...parseMember(await pods.request(pod, log.cluster), `The request of pod ${pod.name}`) })
    }
    const view = await viewOf(session)
    // An interrupted change blocks others, and a lost member lowers the margin for them.
    const isNew = ({ pod, replaces }: Change): number => Number(pod.isWaiting) + Number(replaces === undefined)
    const changes = changesFor(pods.release, requests, view).toSorted((a, b) => isNew(a) - isNew(b))
    requireRoom(log, view, changes)
    showRequests(context, pods.release, changes)
    if (changes.length > 0) await requireConsent(context, options, 'Sign these changes?')
    for (const change of changes) {
      const { pod, member } = change
      if (change.kind === 'add') await add(session, change, options)
      if (pod.zone !== undefined) await new Operator(log).setZone(member.peerId, pod.zone)
      const votes = !isForGroupsOnly(log, member.peerId)
      output.result(
        { pod: pod.name, peerId: member.peerId, votes },
        `Pod ${pod.name} is a member, and ${votes ? 'votes in' : 'follows'} the root log.`,
      )
    }
    // An interrupted call may have left a group without its new member.
    const warnings = options.force === true ? [forcedWarning] : await settleGroups(session)
    for (const warning of warnings) output.note(warning)
  })
  if (absent.length > 0) throw absentPods(absent)
}

async function viewOf({ context, log, admin }: Session): Promise<ClusterView> {
  const { endpoints } = await readProfile(context.directory)
  const peers = (await admin.status()).peers.filter(({ voter, learner }) => voter || learner)
  const nodes = await listNodes(log)
  const { registry, laterEvents } = log.view.current
  const listed = [...listedMembers(registry), ...(laterEvents.cosignerSet?.members ?? [])].map((member): ListedNode => {
    const id = toHex(member.peerId)
    const peer = peers.find(({ peerId }) => peerId === id)
    const zone = nodes.find(({ peerId }) => peerId === id)?.zone
    if (peer === undefined && isUnlisted(log, member.peerId)) return { member, zone, state: 'removed' }
    // A voter becomes an endpoint in the last step of its change.
    const isDone = peer?.voter ? endpoints.includes(peer.api) : peer !== undefined && !isCosigner(log, id)
    return { member, zone, state: isDone || isUnlisted(log, member.peerId) ? 'member' : 'joining' }
  })
  return { cluster: log.cluster, listed, peers }
}

function isCosigner({ view }: Cipherlog, id: string): boolean {
  const { registry, laterEvents } = view.current
  return (laterEvents.cosignerSet ?? registry.cosignerSets.at(-1)!.set).members.some(
    ({ peerId }) => toHex(peerId) === id,
  )
}

function requireRoom({ view }: Cipherlog, { peers }: ClusterView, changes: readonly Change[]): void {
  const nodes = new Set([...peers.map(({ peerId }) => peerId), ...changes.map(({ member }) => toHex(member.peerId))])
  const replaced = changes.filter(({ replaces }) => replaces !== undefined)
  if (view.current.registry.groups !== undefined || nodes.size - replaced.length <= cosignersMax) return
  throw new UsageError(
    `A cluster with one log has at most ${cosignersMax} nodes; run \`cipherlog cluster groups on\` first.`,
  )
}

async function add(session: Session, change: Change, { force = false }: ApproveOptions): Promise<void> {
  const { context, pods, log, admin, progress } = session
  const { directory } = context
  const { pod, member, answerPossession, replaces } = change
  const host = hostOf(pods.release, pod.ordinal)
  const address = {
    peerId: toHex(member.peerId),
    peers: peersOf(pods.release, pod.ordinal),
    api: apiUrl(apiPort, host),
  }
  if (pod.isWaiting) {
    if (replaces !== undefined) await requireReplaceable(log, admin, replaces)
    if (replaces !== undefined && !force) await requireGroupsWithout(session, replaces)
    const folder = join(directory, 'hosts', pod.name)
    await rm(folder, { recursive: true, force: true })
    const others = (await othersOf(admin, log, address.peerId)).filter(({ peerId }) => peerId !== replaces)
    const genesis = await readBytes(join(directory, clusterFiles.genesis))
    await writeHostFolder(folder, { host, api: apiPort, peers: peersPort, others, join: true }, genesis)
    await copyModules(log, admin, folder)
    await pods.deliver(pod, folder)
  }
  await untilRunning(context, change, address.peers)
  const added = { member, answerPossession, address }
  if (replaces === undefined) await addRemote(directory, log, admin, added, progress, force)
  else await replaceRemote(directory, log, admin, replaces, added, progress, force)
}

/** Once a node is listed, new checkpoints may need it. So it must run before, with the key that was shown. */
async function untilRunning({ directory, output }: Context, { pod, member }: Change, peers: string): Promise<void> {
  output.progress(`Waiting for the node in pod ${pod.name} …`)
  if (await comesUp(directory, member, peers, startLimits)) return
  const message = `The node in pod ${pod.name} does not answer; check \`kubectl logs ${pod.name}\`, and repeat this command.`
  throw new CipherlogError('ERR_TIMEOUT', message, { details: { pod: pod.name } })
}
