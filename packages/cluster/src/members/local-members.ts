/**
 * Adds, replaces and removes members whose files are in this directory: creates the files, starts the processes, and
 * updates the endpoints in the profile. For replicas on other machines, the directory holds only the addresses.
 */
import { existsSync, readFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cipherlog } from '@cipherlog/client'
import { readProfile } from '@cipherlog/client/profile'
import { renameDurably, replaceContent } from '@cipherlog/common/files'
import { CipherlogError, equalBytes, fromHex, toHex } from '@cipherlog/core'
import { isExternalKey, publicKeyOf } from '@cipherlog/crypto/signature'
import { cosignersMax, roles, type CosignerMember, type NodeKeys } from '@cipherlog/format'
import { possessionOf, type Registry } from '@cipherlog/registry'
import {
  configuredAddresses,
  cosignerMemberOf,
  freePorts,
  generateNodeKeys,
  isDataLost,
  loadConfig,
  parseAddress,
  readNodeKeys,
} from '@cipherlog/server'
import { tunnelOf } from '../helm/tunnel.ts'
import { listNodes, nodeFiles, type NodeFiles } from '../layout.ts'
import {
  peerIdOf,
  peersAddress,
  takeNextFiles,
  writeEndpoints,
  writeNextFiles,
  writeNodeFiles,
  type NodeAddress,
  type NodePlan,
} from '../node-files.ts'
import { runningPid, stopRunning } from '../processes/pid-file.ts'
import { startNodes } from '../processes/run-nodes.ts'
import { ClusterAdmin, type PeerStatus } from './admin.ts'
import {
  bringIn,
  isEarlier,
  isForGroupsOnly,
  isUnlisted,
  letProgramsLearnMembers,
  listCosigner,
  removeMember,
  requireQuorumWithout,
  requireReplaceable,
  requireWithoutGroups,
  retireNode,
  type NewMember,
  type Progress,
} from './change-members.ts'
import { comesUp } from './greet.ts'
import { forcedWarning, requireGroupsWithout, settleGroups, type GroupSession } from './group-safety.ts'
import { copyModules } from './restored-log.ts'

/** Time to wait for a replica's answer. */
const apiMsMax = 2_000

/** A node that was added. */
export interface AddedNode extends NodeAddress {
  /** False: it follows the root log of a cluster with many logs, and can have groups. */
  readonly votes: boolean
  /** Faults of the cluster that remain, such as other nodes that are down. Absent if there are none. */
  readonly warnings?: readonly string[]
}

export interface NewNodeOptions {
  /** Has no effect, because a new replica of a restored cluster gets everything from the others. */
  readonly backup?: string | undefined
  /** As {@link NewMember.forGroups}. */
  readonly forGroups?: boolean | undefined
  /** Neither checks nor waits for the groups. */
  readonly force?: boolean | undefined
}

/** A marker file in the folder of a node until the command that brings it in has finished. */
const joiningFile = ({ directory }: NodeFiles): string => join(directory, 'joining')
const joiningOf = (files: NodeFiles): string =>
  existsSync(joiningFile(files)) ? readFileSync(joiningFile(files), 'utf8') : ''

interface LocalNode {
  readonly files: NodeFiles
  readonly keys: NodeKeys
  readonly address: NodeAddress
  /** Addresses of replicas from its configuration, its own first. */
  readonly knownPeers: readonly string[]
  /** The keys have been used by a replica that lost its data, so they must not run again. */
  readonly isDataLost: boolean
}

async function localNode(files: NodeFiles): Promise<LocalNode> {
  const keys = await readNodeKeys(files.keysFile)
  const { config } = await loadConfig({ file: files.configFile, env: {}, flags: {} })
  const { api, peers, localPeers } = configuredAddresses(config)
  return {
    files,
    keys,
    address: { peerId: toHex(keys.peerId), peers, api },
    knownPeers: [localPeers, peers, ...config.peers.map(({ address: { host, port } }) => peersAddress(port, host))],
    isDataLost: isDataLost(config, keys.peerId),
  }
}

/**
 * Opens the administration with the keys of the nodes in a cluster directory, and with that of an operator who decides
 * alone. The replicas may run anywhere. The configuration of a local node or the replicas' APIs tell their addresses.
 * @param log - connected; it knows the keys of the replicas.
 * @throws CipherlogError `ERR_DIRECTORY` if there is neither a node nor such an operator, `ERR_UNAVAILABLE` if no
 *   address is known.
 */
export async function openAdmin(directory: string, log: Cipherlog): Promise<ClusterAdmin> {
  const { view } = log
  const { registry } = view.current
  const nodes = await Promise.all((await listNodes(directory)).map(localNode))
  const operators = registry.operators.threshold === 1 ? log.keyring.operators(log.cluster) : []
  const keys = [
    ...nodes.map((node) => node.keys),
    // TLS cannot use a key in a token.
    ...operators
      .filter(({ secretKey }) => !isExternalKey(secretKey))
      // A keyring keeps replaced keys, which the replicas refuse.
      .filter(({ secretKey }) => registry.operators.keys.some((key) => equalBytes(key, publicKeyOf(secretKey))))
      .map(({ secretKey }) => ({ peerId: publicKeyOf(secretKey).slice(0, 16), tls: secretKey })),
  ]
  if (keys.length === 0) {
    const message = `${directory} has neither a node nor, in a file, the key of an operator who decides alone, and administration needs one of them; run this where a replica is.`
    throw new CipherlogError('ERR_DIRECTORY', message)
  }
  const known = nodes.length === 0 ? await peersByApi(log) : nodes.flatMap(({ knownPeers }) => knownPeers)
  const addresses = [...new Set(known)]
  if (addresses.length === 0) {
    const message = `None of ${log.replicas.addresses.join(', ')} says where the replicas listen for each other; check that they are running.`
    throw new CipherlogError('ERR_UNAVAILABLE', message)
  }
  return new ClusterAdmin({
    keys,
    addresses,
    accept: () => listedMembers(view.current.registry).map(({ tlsKey }) => tlsKey),
    tunnel: await tunnelOf(directory),
  })
}

/** Every replica and node that operators have ever listed. */
export const listedMembers = (registry: Registry): CosignerMember[] => [
  ...registry.cosignerSets.flatMap(({ set }) => set.members),
  ...registry.nodes().map(({ member }) => member),
]

/**
 * Addresses at which replicas listen for each other, from the APIs that answer. They are not verified, but a replica
 * there must show a listed key.
 */
async function peersByApi({ replicas }: Cipherlog): Promise<string[]> {
  const answers = await Promise.all(
    replicas.addresses.map((endpoint) =>
      Promise.race([
        replicas
          .connection(endpoint)
          .status()
          .catch(() => undefined),
        sleep(apiMsMax, undefined, { ref: false }),
      ]),
    ),
  )
  return answers
    .flatMap((status) => (status?.peers ?? []).map(({ peersAddress = '' }) => peersAddress))
    .filter(isAddress)
}

const isAddress = (text: string): boolean => parseAddress(text) !== undefined

/**
 * Creates a node, starts it and adds it to the cluster. After a failure, a second call continues with the same node, or
 * with its next incarnation if its disk was lost meanwhile.
 */
export async function addLocal(
  directory: string,
  log: Cipherlog,
  admin: ClusterAdmin,
  progress: Progress,
  options: NewNodeOptions = {},
): Promise<AddedNode> {
  const { configuration, peers } = await admin.status()
  const nodes = await Promise.all((await listNodes(directory)).map(localNode))
  const { voters, learners } = configuration
  const others = nodes.filter(({ address: { peerId }, keys }) => {
    const follows = learners.includes(peerId) && isForGroupsOnly(log, keys.peerId)
    return !voters.includes(peerId) && !follows
  })
  const isJoining = ({ files, address }: LocalNode): boolean => joiningOf(files) === `add ${address.peerId}`
  const unfinished = [...others, ...nodes.filter(isJoining)].find(({ keys }) => !isUnlisted(log, keys.peerId))
  if (unfinished?.isDataLost === true)
    return replaceLocal(unfinished.files, directory, log, admin, progress, undefined, options.force)
  if (unfinished !== undefined) {
    const node = await joinLocal(unfinished, directory, log, admin, progress, options)
    if (![...voters, ...learners].some((peerId) => isEarlier(fromHex(peerId), unfinished.keys.peerId))) return node
    const warning = `This has finished the interrupted replacement of node ${unfinished.files.number}, so the cluster has not grown. To add a node, run the command again.`
    return { ...node, warnings: [...(node.warnings ?? []), warning] }
  }
  if (voters.length >= cosignersMax && log.view.current.registry.groups === undefined) {
    throw new CipherlogError(
      'ERR_DIRECTORY',
      `A cluster with one log has at most ${cosignersMax} replicas; remove one first, or let it have many logs (\`cipherlog cluster groups on\`).`,
    )
  }
  requireNear(peers)
  // The replica was removed from another machine.
  for (const { files, address } of others) await retire(files, address.peerId)
  const number = ((await listNodes(directory)).at(-1)?.number ?? 0) + 1
  const files = await writeNew(directory, number, log, admin)
  return joinLocal(await localNode(files), directory, log, admin, progress, options)
}

/** A node that is created here listens on the loopback interface, which replicas on other hosts cannot reach. */
function requireNear(peers: readonly PeerStatus[]): void {
  const far = peers.find(({ peers: address, voter }) => {
    const host = parseAddress(address)?.host
    return voter && host !== undefined && !/^(127\.|::1$|localhost$)/.test(host)
  })
  if (far === undefined) return
  throw new CipherlogError(
    'ERR_DIRECTORY',
    `Other replicas run elsewhere, such as ${far.peerId} at ${far.peers}, and would not reach one that runs here. Name its host with --host (docs/operating/members.md, "Add a replica").`,
  )
}

/** Sets the lost incarnation of a node aside and adds the next one in its place. */
export async function replaceLocal(
  files: NodeFiles,
  directory: string,
  log: Cipherlog,
  admin: ClusterAdmin,
  progress: Progress,
  _backup?: NewNodeOptions['backup'],
  force = false,
): Promise<AddedNode> {
  const lost = await localNode(files)
  const { configuration } = await admin.status()
  const members = [...configuration.voters, ...configuration.learners]
  // An earlier call got this far: the keys are those of the next incarnation.
  const isNext =
    members.some((peerId) => isEarlier(fromHex(peerId), lost.keys.peerId)) ||
    joiningOf(files) === `replace ${lost.address.peerId}`
  if (isNext && !lost.isDataLost) return joinLocal(lost, directory, log, admin, progress, { force })
  await requireReplaceable(log, admin, lost.address.peerId)
  if (!force) await requireGroupsWithout({ log, admin, progress }, lost.address.peerId)
  const keys = generateNodeKeys(undefined, { replaces: lost.keys.peerId })
  await writeNextFiles(files, { keys, others: await othersOf(admin, log, lost.address.peerId) })
  await replaceContent(joiningFile(files), `replace ${toHex(keys.peerId)}`)
  // The following steps cannot be undone: the old keys are never used again.
  await stopRunning(files)
  await takeNextFiles(files)
  return joinLocal(await localNode(files), directory, log, admin, progress, { force })
}

export async function addRemote(
  directory: string,
  log: Cipherlog,
  admin: ClusterAdmin,
  added: NewMember,
  progress: Progress,
  force = false,
): Promise<AddedNode> {
  const { address } = added
  const votes = await bringIn(log, admin, added, { start: () => untilStarted(directory, added), progress })
  if (votes) await changeEndpoints(directory, (endpoints) => [...new Set([...endpoints, address.api])])
  return settled({ log, admin, progress }, { ...address, votes }, force)
}

export async function replaceRemote(
  directory: string,
  log: Cipherlog,
  admin: ClusterAdmin,
  instead: string,
  added: NewMember,
  progress: Progress,
  force = false,
): Promise<AddedNode> {
  const { address } = added
  const before = (await admin.status()).peers.find(({ peerId }) => peerId === instead)?.api
  // Once the old node is off the lists, the change can only go forward.
  if (!force && !isUnlisted(log, fromHex(instead))) await requireGroupsWithout({ log, admin, progress }, instead)
  const votes = await bringIn(log, admin, added, {
    instead,
    start: () => untilStarted(directory, added),
    progress,
  })
  await changeEndpoints(directory, (endpoints) => [
    ...new Set([...endpoints.filter((url) => url !== before), ...(votes ? [address.api] : [])]),
  ])
  return settled({ log, admin, progress }, { ...address, votes }, force)
}

/** Somebody else starts a replica on another host, perhaps only after this command has begun. */
async function untilStarted(directory: string, { member, address }: NewMember): Promise<void> {
  if (await comesUp(directory, member, address.peers, { msMax: 600_000, pollMs: 500 })) return
  const message = `The new replica does not answer at ${address.peers}; start it, and repeat this command.`
  throw new CipherlogError('ERR_TIMEOUT', message, { details: { peerId: address.peerId } })
}

/** Waits until the groups have their members and history again. */
async function settled(session: GroupSession, node: AddedNode, force: boolean): Promise<AddedNode> {
  const warnings = force ? [forcedWarning] : await settleGroups(session, { joined: node.peerId })
  return warnings.length === 0 ? node : { ...node, warnings }
}

/**
 * Removes a replica from the cluster. If it is a node of this directory, it is stopped and its files are moved away.
 * @returns the new location of the files.
 * @throws CipherlogError `ERR_MEMBERSHIP_*`
 */
export async function removeReplica(
  directory: string,
  log: Cipherlog,
  admin: ClusterAdmin,
  peerId: string,
  { force, progress }: { readonly force: boolean; readonly progress: Progress },
): Promise<string | undefined> {
  const { peers, configuration } = await admin.status()
  if (configuration.voters.every((voter) => voter === peerId)) {
    const message = 'The last replica cannot be removed, because the log would be lost; `cipherlog down` stops it.'
    throw new CipherlogError('ERR_MEMBERSHIP_INVALID', message, { details: { peerId } })
  }
  await requireQuorumWithout(log, admin, peerId, 'removed')
  const address = peers.find((peer) => peer.peerId === peerId)?.api
  if (!force) await requireWithoutGroups(log, peerId)
  const waitsForGroups = !force && log.view.logs.areMany
  if (!force) await requireGroupsWithout({ log, admin, progress }, peerId)
  if (!force) await letProgramsLearnMembers(log, peerId)
  // Another member may have failed during those waits.
  await requireQuorumWithout(log, admin, peerId, 'removed')
  // In this order. Otherwise a checkpoint could for a while need the signature of a removed replica.
  progress('unlist')
  await retireNode(log, fromHex(peerId))
  // Automatic placement may have given it a group since the check.
  if (waitsForGroups) await settleGroups({ log, admin, progress }, { leaving: peerId })
  await listCosigner(log, undefined, fromHex(peerId))
  progress('leave')
  await removeMember(admin, peerId, { force, progress })
  if (address !== undefined) await changeEndpoints(directory, (endpoints) => endpoints.filter((url) => url !== address))
  for (const files of await listNodes(directory)) {
    if ((await peerIdOf(files)) === peerId) return retire(files, peerId)
  }
  return undefined
}

/**
 * The folder gets the replica's id as its name. So it no longer counts as a node, nothing starts it again, and its
 * number is free.
 */
async function retire(files: NodeFiles, peerId: string): Promise<string> {
  await stopRunning(files)
  const aside = join(dirname(files.directory), peerId)
  await renameDurably(files.directory, aside)
  return aside
}

async function joinLocal(
  { files, keys, address }: LocalNode,
  directory: string,
  log: Cipherlog,
  admin: ClusterAdmin,
  progress: Progress,
  { forGroups, force = false }: NewNodeOptions,
): Promise<AddedNode> {
  const added: NewMember = {
    member: cosignerMemberOf(keys),
    answerPossession: possessionOf(keys.answer, roles.answer, log.cluster),
    address,
    forGroups,
  }
  admin.addKeys(keys)
  await copyModules(log, admin, files.directory)
  const votes = await bringIn(log, admin, added, {
    start: async () => {
      if ((await runningPid(files)) !== undefined) return
      await startNodes([files], { detached: true })
    },
    progress,
  })
  // Clients learn from the others where the members of groups are.
  if (votes) await changeEndpoints(directory, (endpoints) => [...new Set([...endpoints, address.api])])
  const node = await settled({ log, admin, progress }, { ...address, votes }, force)
  await rm(joiningFile(files), { force: true })
  return node
}

async function writeNew(directory: string, number: number, log: Cipherlog, admin: ClusterAdmin): Promise<NodeFiles> {
  const keys = generateNodeKeys()
  const [api, peers] = await freePorts(2)
  // The folder 0 does not count as a node, so the new node appears complete or not at all.
  await rm(nodeFiles(directory, 0).directory, { recursive: true, force: true })
  const unfinished = await writeNodeFiles(directory, 0, {
    keys,
    api: api!,
    peers: peers!,
    others: await othersOf(admin, log, toHex(keys.peerId)),
    join: true,
  })
  await replaceContent(joiningFile(unfinished), `add ${toHex(keys.peerId)}`)
  const files = nodeFiles(directory, number)
  await renameDurably(unfinished.directory, files.directory)
  return files
}

/** The present members, with the keys by which a replica that knows only the genesis recognises them. */
export async function othersOf(admin: ClusterAdmin, { view }: Cipherlog, self: string): Promise<NodePlan['others']> {
  const { peers } = await admin.status()
  const { registry } = await view.refresh()
  const listed = listedMembers(registry)
  return peers
    .filter((peer) => peer.peerId !== self && peer.peers !== '' && (peer.voter || peer.learner))
    .map(({ peerId, peers: address, api }) => {
      const member = listed.find((candidate) => toHex(candidate.peerId) === peerId)
      return { peerId, peers: address, api, ...(member === undefined ? {} : { tlsKey: toHex(member.tlsKey) }) }
    })
}

async function changeEndpoints(
  directory: string,
  changed: (endpoints: readonly string[]) => readonly string[],
): Promise<void> {
  const profile = await readProfile(directory)
  const endpoints = changed(profile.endpoints)
  if (endpoints.length === 0 || endpoints.join() === profile.endpoints.join()) return
  await writeEndpoints(profile, endpoints)
}
