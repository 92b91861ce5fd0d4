/**
 * Changes the members of a cluster step by step, so that the failure of one replica never stops it. Operators list the
 * new replica among the cosigners. It joins as a learner, catches up and becomes a voter. The replica that it replaces
 * leaves in the same change. If too few others are left to sign, nothing is published until the new replica has caught
 * up. The change ends when the new replica has published the change of cosigners. Before that, another lost disk could
 * take signatures that no other replica has.
 *
 * Each step first checks whether it was done already. So the same command continues an interrupted change.
 *
 * A cluster with many logs can have more nodes than cosigners. The others are listed for groups, and follow the root log
 * as learners.
 */
import type { Cipherlog } from '@cipherlog/client'
import {
  CipherlogError,
  equalBytes,
  errorCode,
  fromHex,
  majorityOf,
  pollUntil,
  readU32,
  sleep,
  systemClock,
  toHex,
} from '@cipherlog/core'
import type { CosignerMember, CosignerSet } from '@cipherlog/format'
import type { NodeEntry } from '@cipherlog/registry'
import { listNodes, Operator } from '@cipherlog/operator'
import type { NodeAddress } from '../node-files.ts'
import type { ClusterAdmin, ClusterStatus } from './admin.ts'
import { ensureSnapshot } from './restored-log.ts'

/** A replica in the form in which operators list it. */
export interface NewMember {
  readonly member: CosignerMember
  /** Proof of possession of its answer key for this cluster, 64 bytes. */
  readonly answerPossession: Uint8Array
  readonly address: NodeAddress
  /** True: it is listed for groups, and does not sign for the root log. Default: as the number of cosigners suggests. */
  readonly forGroups?: boolean | undefined
}

export interface Progress {
  /**
   * The present step. `done` of `total` log entries while the replica catches up, and otherwise leaves: of the older part
   * of the trail that replicas fetch, or of what it publishes.
   */
  (step: Step, done?: number, total?: number): void
}

export type Step = 'list' | 'learn' | 'catch-up' | 'trail' | 'vote' | 'publish' | 'unlist' | 'leave'

/** Time limit for a replica to catch up. */
const catchUpMsMax = 600_000
/** Time limit for publishing. The replica has the log by then, and the missing signatures take seconds. */
const publishMsMax = 120_000
/** Time in which replicas that fetch the older part of the trail must get at least one more tile. */
const trailStallMsMax = 60_000
/** Time for the others to answer before a replica is removed. An answer may need a second call with other keys. */
const answerMsMax = 5_000
const pollMs = 200
/** The SDK asks for the members every five seconds. */
const programsLearnMs = 7_000
/** Once the root log has this many cosigners, new nodes only host groups. Five survive the loss of two. */
const cosignersEnough = 5
/** Number of log entries that a learner may lack and still count as caught up. The leader checks it too. */
const caughtUpEntries = 100

/**
 * Lists a replica among the cosigners. `instead` and its earlier incarnations leave the list in the same event. A new
 * replica may be needed for the quorum that publishes the event, so this waits for publication only if no replica is
 * added.
 * @throws CipherlogError `ERR_NOT_PUBLISHED` while an earlier list waits for its signatures.
 */
export async function listCosigner(
  log: Cipherlog,
  added: NewMember | undefined,
  instead: Uint8Array | undefined,
): Promise<void> {
  const { registry, laterEvents } = await log.view.refresh()
  const pending = laterEvents.cosignerSet
  const present = (pending ?? registry.cosignerSets.at(-1)!.set).members
  const kept = present.filter(({ peerId }) => {
    const isReplaced = added !== undefined && isEarlier(peerId, added.member.peerId)
    return !isReplaced && (instead === undefined || !equalBytes(peerId, instead))
  })
  const listed = added === undefined || kept.some(({ peerId }) => equalBytes(peerId, added.member.peerId))
  if (listed && kept.length === present.length) {
    if (added === undefined && instead !== undefined && pending !== undefined)
      await untilUnlisted(log, instead, pending)
    return
  }
  if (pending !== undefined) throw unfinished(registry.cosignerSets.at(-1)!.set, pending)
  await new Operator(log).cosignerSet({
    members: listed ? kept : [...kept, added.member],
    ...(added === undefined ? {} : { answerPossession: () => added.answerPossession, published: false }),
  })
}

/** Until a removal is published, only one replica says that it is on the log, and the removed one may still have to sign. */
async function untilUnlisted({ view }: Cipherlog, peerId: Uint8Array, pending: CosignerSet): Promise<void> {
  const isPublished = await pollUntil(systemClock, { msMax: answerMsMax, pollMs }, async () => {
    const { set } = (await view.refresh()).registry.cosignerSets.at(-1)!
    return !set.members.some((member) => equalBytes(member.peerId, peerId))
  })
  if (!isPublished) throw unfinished(view.current.registry.cosignerSets.at(-1)!.set, pending)
}

/**
 * Checks that a future cosigner runs. A node that has just started gets a few seconds to answer.
 * @throws CipherlogError `ERR_MEMBERSHIP_QUORUM`
 */
export async function requireRunning(admin: ClusterAdmin, { peerId, peers }: NodeAddress): Promise<void> {
  const answers = async () => (await admin.statusAt(peers))?.peerId === peerId
  if (await pollUntil(systemClock, { msMax: answerMsMax, pollMs }, answers)) return
  const message = `${peerId} does not answer, and checkpoints may need its signature; start it first. Nothing was changed.`
  throw new CipherlogError('ERR_MEMBERSHIP_QUORUM', message, { details: { peerId, missing: [peerId] } })
}

/**
 * Checks that a replica can be replaced before its files are moved away for the next incarnation.
 * @throws CipherlogError `ERR_NOT_PUBLISHED`, `ERR_MEMBERSHIP_QUORUM`
 */
export async function requireReplaceable(log: Cipherlog, admin: ClusterAdmin, peerId: string): Promise<void> {
  const { registry, laterEvents } = await log.view.refresh()
  if (laterEvents.cosignerSet !== undefined) {
    throw unfinished(registry.cosignerSets.at(-1)!.set, laterEvents.cosignerSet)
  }
  await requireQuorumWithout(log, admin, peerId, 'replaced')
}

/**
 * Checks that the other voters, and the other cosigners, are a quorum. The two lists differ after an interrupted change. The
 * leader checks only after the cosigner set has changed, and a set without a quorum stops all checkpoints.
 * @param fate - a replaced member still counts for the quorum, because today's members must admit its successor.
 * @throws CipherlogError `ERR_MEMBERSHIP_QUORUM`
 */
export async function requireQuorumWithout(
  log: Cipherlog,
  admin: ClusterAdmin,
  peerId: string,
  fate: 'replaced' | 'removed',
): Promise<void> {
  const deadline = performance.now() + answerMsMax
  for (;;) {
    const status = await admin.status()
    const running = await votingPeers(admin, status)
    const { voters, votersOutgoing } = status.configuration
    const { set } = (await log.view.refresh()).registry.cosignerSets.at(-1)!
    const short = [
      ...[voters, votersOutgoing].map((ids) => ({ name: 'voters', ids, quorum: majorityOf(ids.length) })),
      { name: 'cosigners', ids: set.members.map((member) => toHex(member.peerId)), quorum: set.quorum },
    ].find(({ ids, quorum }) => {
      const others = ids.filter((id) => id !== peerId && running.has(id)).length
      if (fate === 'replaced') return ids.length > 0 && others < quorum
      return ids.includes(peerId) && others < majorityOf(ids.length - 1)
    })
    if (short === undefined) return
    if (performance.now() > deadline) {
      const missing = short.ids.filter((id) => id !== peerId && !running.has(id))
      const hint = missing.length === 0 ? 'add a replica first' : `bring back ${missing.join(', ')} first`
      const message = `Without ${peerId} the ${short.name} that answer are no quorum, and the cluster would stop: ${hint}. Nothing was changed.`
      throw new CipherlogError('ERR_MEMBERSHIP_QUORUM', message, { details: { peerId, missing } })
    }
    await sleep(systemClock, pollMs)
  }
}

/** Members that answer and may vote. */
async function votingPeers(admin: ClusterAdmin, status: ClusterStatus): Promise<ReadonlySet<string>> {
  const answers = await Promise.all(
    status.peers.map(async ({ peerId, peers }) => {
      if (peerId === status.peerId) return status
      return peers === '' ? undefined : admin.statusAt(peers)
    }),
  )
  return new Set(answers.flatMap((own) => (own === undefined || own.inDoubt ? [] : [own.peerId])))
}

function unfinished(before: CosignerSet, pending: CosignerSet): CipherlogError {
  const known = new Set(before.members.map(({ peerId }) => toHex(peerId)))
  const coming = pending.members.map(({ peerId }) => toHex(peerId)).filter((peerId) => !known.has(peerId))
  const remedy =
    coming.length === 0
      ? 'Start the replicas that are missing, and try again.'
      : `Finish adding ${coming.join(', ')} first, by repeating the command that began the change.`
  return new CipherlogError(
    'ERR_NOT_PUBLISHED',
    `The last change of cosigners is still waiting for signatures. ${remedy}`,
    { details: { coming } },
  )
}

/** Whether the operators have removed a replica from their lists. It never comes back under this id. */
export function isUnlisted(log: Cipherlog, peerId: Uint8Array): boolean {
  const { view } = log
  const { registry, laterEvents } = view.current
  const node = groupNode(log, peerId)
  if (node !== undefined) return node.retired
  const sets = [...registry.cosignerSets.map(({ set }) => set), laterEvents.cosignerSet]
  const listed = sets
    .filter((set) => set !== undefined)
    .map(({ members }) => members.some((member) => equalBytes(member.peerId, peerId)))
  return listed.includes(true) && listed.at(-1) === false
}

/** The listed node of this id, if it is not a cosigner of the root log. */
function groupNode({ view }: Cipherlog, peerId: Uint8Array): NodeEntry | undefined {
  const { registry } = view.current
  const isCosigner = registry.cosignerSets.at(-1)!.set.members.some((member) => equalBytes(member.peerId, peerId))
  return isCosigner ? undefined : registry.nodes().find(({ member }) => equalBytes(member.peerId, peerId))
}

/** Whether a node is a full member that hosts groups, although it does not vote. */
export const isForGroupsOnly = (log: Cipherlog, peerId: Uint8Array): boolean =>
  groupNode(log, peerId)?.retired === false

/** The role of a new node. */
interface NewRole {
  /** It is listed for groups only. */
  readonly forGroups: boolean
  /** Peer ids of the nodes that it replaces. */
  readonly replaced: readonly Uint8Array[]
}

/** A node that replaces another inherits its role. */
async function roleOf(log: Cipherlog, added: NewMember, instead: string | undefined): Promise<NewRole> {
  const { registry, laterEvents } = await log.view.refresh()
  const { peerId: id } = added.member
  const cosigners = (laterEvents.cosignerSet ?? registry.cosignerSets.at(-1)!.set).members
  const nodes = registry.nodes().map(({ member }) => member)
  const isReplaced = ({ peerId }: CosignerMember): boolean => toHex(peerId) === instead || isEarlier(peerId, id)
  const isIt = (member: CosignerMember): boolean => equalBytes(member.peerId, id) || isReplaced(member)
  const replaced = [...cosigners, ...nodes].filter(isReplaced).map(({ peerId }) => peerId)
  if (cosigners.some(isIt)) return { forGroups: false, replaced }
  if (nodes.some(isIt)) return { forGroups: true, replaced }
  const isEnough = registry.groups !== undefined && cosigners.length >= cosignersEnough
  return { forGroups: added.forGroups ?? isEnough, replaced }
}

/**
 * In a cluster with many logs: the nodes that are replaced retire, so that others get their groups. The new one is listed
 * with their zone.
 */
async function listNode(log: Cipherlog, { member, answerPossession }: NewMember, role: NewRole): Promise<void> {
  const { registry } = await log.view.refresh()
  if (registry.groups === undefined && !role.forGroups) return
  const entryOf = (id: Uint8Array) => registry.nodes().find((node) => equalBytes(node.member.peerId, id))
  const zone = role.replaced.map((id) => entryOf(id)?.zone ?? '').findLast((each) => each !== '')
  const isListed = entryOf(member.peerId) !== undefined || (zone === undefined && !role.forGroups)
  const listed = isListed ? [] : [{ member, possession: answerPossession, zone: zone ?? '' }]
  const ids = new Map(role.replaced.map((id) => [toHex(id), id]))
  const retired = [...ids.values()].filter((id) => entryOf(id)?.retired !== true)
  if (listed.length + retired.length === 0) return
  await new Operator(log).submit({
    type: 'nodes',
    ...(listed.length === 0 ? {} : { listed }),
    ...(retired.length === 0 ? {} : { retired }),
  })
}

/**
 * A node without the root log could not keep serving its groups.
 * @throws CipherlogError `ERR_MEMBERSHIP_GROUPS`
 */
export async function requireWithoutGroups(log: Cipherlog, peerId: string): Promise<void> {
  const groups = (await listNodes(log)).find((node) => node.peerId === peerId)?.groups ?? []
  if (groups.length === 0) return
  throw new CipherlogError(
    'ERR_MEMBERSHIP_GROUPS',
    `${peerId} is a member of ${groups.length === 1 ? 'group' : 'groups'} ${groups.join(', ')}; have it leave them first with \`cipherlog cluster groups move GROUP --from ${peerId}\`.`,
    { details: { peerId, groups: [...groups] } },
  )
}

/** A listed node that leaves the cluster gets no group any more. */
export async function retireNode(log: Cipherlog, peerId: Uint8Array): Promise<void> {
  await log.view.refresh()
  // The registry of one replica may lack the node.
  const node = await log.view.find(({ registry }) =>
    registry.nodes().find(({ member }) => equalBytes(member.peerId, peerId)),
  )
  if (node?.retired === false) await new Operator(log).retireNode(peerId)
}

/** Adds a learner. The change tells the others its address. */
async function addLearner(admin: ClusterAdmin, address: NodeAddress): Promise<void> {
  const { configuration } = await admin.status()
  if ([...configuration.learners, ...configuration.voters].includes(address.peerId)) return
  await admin.changeMembership({
    transition: 'auto',
    changes: [{ type: 'addLearner', peer: address.peerId }],
    addresses: [address],
  })
}

/** Waits until the learner holds nearly all committed entries. @throws CipherlogError `ERR_TIMEOUT` */
export async function waitUntilCaughtUp(admin: ClusterAdmin, peerId: string, progress: Progress): Promise<void> {
  const deadline = performance.now() + catchUpMsMax
  for (;;) {
    const { commitIndex, peers } = await admin.status()
    const matchIndex = peers.find((peer) => peer.peerId === peerId)?.matchIndex ?? 0
    if (matchIndex > 0 && commitIndex - matchIndex <= caughtUpEntries) return
    progress('catch-up', matchIndex, commitIndex)
    if (performance.now() > deadline) {
      const message = `${peerId} holds ${matchIndex} of ${commitIndex} entries after ${catchUpMsMax / 60_000} minutes; check its log file, then repeat the command.`
      throw new CipherlogError('ERR_TIMEOUT', message, { details: { peerId, matchIndex, commitIndex } })
    }
    await sleep(systemClock, pollMs)
  }
}

/**
 * Waits until a listed replica has published the checkpoint of the newest change of cosigners.
 * @throws CipherlogError `ERR_TIMEOUT`
 */
export async function waitUntilPublished(
  log: Cipherlog,
  admin: ClusterAdmin,
  { peerId, peers }: NodeAddress,
  progress: Progress,
): Promise<void> {
  const deadline = performance.now() + publishMsMax
  for (;;) {
    // The policy chain holds a change only once a replica has published its checkpoint.
    const { set, transitionSize = 0 } = (await log.view.refresh()).policy.cosignerSets.at(-1)!
    const isChanged = set.members.some((member) => equalBytes(member.peerId, fromHex(peerId)))
    const publishedSize = (await admin.statusAt(peers))?.publishedSize
    if (isChanged && publishedSize !== undefined && publishedSize >= transitionSize) return
    progress('publish', Math.min(publishedSize ?? 0, transitionSize), transitionSize)
    if (performance.now() > deadline) {
      const found =
        publishedSize === undefined ? `does not answer at ${peers}` : `has published ${publishedSize} leaves`
      const message = `${peerId} votes, but ${found}, and the last change of cosigners is at ${transitionSize}; do not remove another replica, check its log file, then repeat the command.`
      throw new CipherlogError('ERR_TIMEOUT', message, {
        details: { peerId, transitionSize, ...(publishedSize === undefined ? {} : { publishedSize }) },
      })
    }
    await sleep(systemClock, pollMs)
  }
}

/** Makes a voter of a learner; `instead` and its earlier incarnations leave in the same change. */
export async function promote(
  admin: ClusterAdmin,
  address: NodeAddress,
  { instead, progress }: { readonly instead?: string | undefined; readonly progress: Progress },
): Promise<void> {
  const { configuration } = await admin.status()
  const leaving = [...configuration.voters, ...configuration.learners].filter(
    (peerId) => peerId === instead || isEarlier(fromHex(peerId), fromHex(address.peerId)),
  )
  if (configuration.voters.includes(address.peerId) && leaving.length === 0) return
  progress('vote')
  const changes = [
    { type: 'addVoter' as const, peer: address.peerId },
    ...leaving.map((peer) => ({ type: 'remove' as const, peer })),
  ]
  await changeWithTrail(admin, { transition: 'auto', changes, addresses: [address] }, progress)
}

/** Unless one of the first replicas stays, waits until idle programs have asked for the addresses of the newer ones. */
export async function letProgramsLearnMembers({ view }: Cipherlog, leaving: string): Promise<void> {
  const { cosignerSets } = (await view.refresh()).registry
  const newest = cosignerSets.at(-1)!
  const first = cosignerSets.find(({ generation }) => generation === newest.generation)!
  const idsOf = ({ set }: typeof first): string[] => set.members.map(({ peerId }) => toHex(peerId))
  const stays = (peerId: string): boolean => peerId !== leaving && idsOf(newest).includes(peerId)
  if (!idsOf(first).some(stays)) await sleep(systemClock, programsLearnMs)
}

/** Removes a replica from the group. @param force - even if few replicas with the whole trail would remain. */
export async function removeMember(
  admin: ClusterAdmin,
  peerId: string,
  { force, progress }: { readonly force: boolean; readonly progress: Progress },
): Promise<void> {
  const { configuration } = await admin.status()
  if (![...configuration.voters, ...configuration.learners].includes(peerId)) return
  await changeWithTrail(admin, { transition: 'auto', changes: [{ type: 'remove', peer: peerId }], force }, progress)
}

/**
 * Changes the members. A replica that joined with a snapshot fetches the older part of the trail afterwards. If the
 * change needs that replica's trail, this waits as long as the replicas make progress.
 * @throws CipherlogError `ERR_MEMBERSHIP_*`
 */
async function changeWithTrail(
  admin: ClusterAdmin,
  change: Parameters<ClusterAdmin['changeMembership']>[0],
  progress: Progress,
): Promise<void> {
  let most = 0
  let last = { lacking: Infinity, at: performance.now() }
  for (;;) {
    try {
      await admin.changeMembership(change)
      return
    } catch (error) {
      if (errorCode(error) !== 'ERR_MEMBERSHIP_TRAIL') throw error
      const lacking = lackingLeaves(await admin.status())
      if (lacking < last.lacking) last = { lacking, at: performance.now() }
      if (performance.now() > last.at + trailStallMsMax) throw error
      most = Math.max(most, lacking)
      progress('trail', most - lacking, most)
    }
    await sleep(systemClock, pollMs)
  }
}

/** Leaves that replicas still fetch, over all of them. */
const lackingLeaves = ({ peers }: ClusterStatus): number => peers.reduce((sum, { trailFrom = 0 }) => sum + trailFrom, 0)

/**
 * Adds a new replica, until it votes and has published. `start` starts its process if it runs on this host.
 * @returns false if it does not vote: it follows the root log, and can have groups.
 */
export async function bringIn(
  log: Cipherlog,
  admin: ClusterAdmin,
  added: NewMember,
  options: { readonly instead?: string; readonly start: () => Promise<void>; readonly progress: Progress },
): Promise<boolean> {
  const { instead, start, progress } = options
  const role = await roleOf(log, added, instead)
  // Once it is listed, new checkpoints may need it. So a replica that cannot start must fail before.
  await start()
  progress('list')
  await ensureSnapshot(log)
  await listNode(log, added, role)
  if (!role.forGroups) await listCosigner(log, added, instead === undefined ? undefined : fromHex(instead))
  progress('learn')
  await addLearner(admin, added.address)
  await waitUntilCaughtUp(admin, added.address.peerId, progress)
  if (role.forGroups) {
    for (const peerId of role.replaced) await removeMember(admin, toHex(peerId), { force: false, progress })
    return false
  }
  await promote(admin, added.address, { instead, progress })
  await waitUntilPublished(log, admin, added.address, progress)
  return true
}

/** Whether `peerId` is an earlier incarnation of the same node. */
export function isEarlier(peerId: Uint8Array, next: Uint8Array): boolean {
  return equalBytes(peerId.subarray(0, 12), next.subarray(0, 12)) && readU32(peerId, 12) < readU32(next, 12)
}
