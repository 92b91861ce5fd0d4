/** Connects a member to its peers, and to the operators that administrate its cluster. */
import { join } from 'node:path'
import type { TLSSocket } from 'node:tls'
import { equalBytes, errorCode, InvariantViolation } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import { otherMembers } from '../pipeline/membership/members.ts'
import { NodePlacement } from '../pipeline/placement/node-placement.ts'
import type { NodePipeline } from '../pipeline/node.ts'
import { BackupAge } from './health/backup-age.ts'
import { BackupSource } from './backup/backup-source.ts'
import { FollowLag } from './health/follow-lag.ts'
import { createClusterServer } from './admin/cluster-service.ts'
import type { Address } from './config/config.ts'
import { Forwarder } from './api/forwarding/forwarder.ts'
import { Introductions } from './peers/introductions.ts'
import {
  administratorKeys,
  checkGeneration,
  introductionOf,
  knownMembers,
  listedReplicas,
  transportMembers,
} from './peers/known-replicas.ts'
import type { NodeContext } from './node-context.ts'
import type { Disposables } from './disposables.ts'
import { PeerReach } from './health/peer-reach.ts'
import type { PeerMessageHeader, PeerTransport } from './peers/peers.ts'
import { observeGroups } from './telemetry/group-metrics.ts'
import { placementObserver } from './telemetry/observers.ts'
import { ReplicaClocks } from './health/replica-clocks.ts'

export interface ConnectedPeers {
  /** The address on which this replica listens for its peers. */
  readonly address: Address
  readonly forwarder: Forwarder
  /** Sets the receiver of the connections on which peers forward requests. Until then these are refused. */
  acceptForwarding(accept: (socket: TLSSocket) => void): void
  /** Must be called at each tick of the member. */
  tick(): void
}

/** @throws CipherlogError `ERR_LISTEN_*` */
export async function connectPeers(
  context: NodeContext,
  { groups, router }: NodePipeline,
  network: PeerTransport,
  opened: Disposables,
): Promise<ConnectedPeers> {
  const { selfId, clock, logger, metrics, findings } = context
  const { root: member } = groups
  const commitIndex = () => member.replicator.status().commitIndex
  const peers = {
    selfId,
    clock,
    configuration: () => member.replicator.status().configuration,
    connected: (peerId: string) => network.connected(peerId),
    apiOf: (peerId: string) => knownMembers(member, context).find((other) => other.peerId === peerId)?.api ?? '',
    send: (to: string, header: PeerMessageHeader) => void network.send(to, header),
  }
  const clocks = new ReplicaClocks({ ...peers, time: clock.cluster, metrics })
  const reach = new PeerReach({ ...peers, originOf: (peerId) => network.origins.of(peerId) })
  findings.add(() => [...reach.problems(), ...clocks.problems(), ...network.origins.problems()])
  context.traces.connect({
    peers: () => otherMembers(peers.configuration(), selfId).filter(peers.connected),
    send: peers.send,
  })
  const placement = new NodePlacement({
    selfId,
    groups,
    load: context.load,
    choice: context.placementChoice.choice,
    clock,
    logger,
    send: (to, header) => void network.send(to, header),
    disk: context.diskSpace,
    observer: placementObserver(metrics),
    onFatal: (error) => member.fail(error),
  })
  observeGroups(metrics, {
    selfId: context.selfId,
    members: () => groups.members,
    load: context.load,
    disk: context.diskSpace,
  })
  const backups = await BackupAge.open(join(context.config.dataDir, 'backups'))
  backups.observe(metrics.registry)
  const follower = await FollowLag.open(join(context.config.dataDir, 'followed'))
  follower.observe(metrics.registry, () => clock.now())
  findings.add(() => follower.problems(clock.now()))
  findings.add(() => (follower.isCurrent(clock.now()) ? [] : backups.problems(clock.now())))
  const administrators = createClusterServer({
    backups: new BackupSource({
      dataDir: context.config.dataDir,
      machinesDir: context.config.machinesDir,
      replica: selfId,
      groups,
      onLag: (lagMs) => follower.record(lagMs, clock.now()),
      onDone: (time) => backups.record(time, clock.now()),
    }),
    cluster: findings.watchedCluster(member.cluster),
    groups,
    placement: () => placement.placement,
    choice: context.placementChoice,
    keys: () => administratorKeys(member, context),
    logger,
  })
  const introductions = new Introductions({ registry: () => member.ledger.registry, commitIndex, logger })
  const members = () => transportMembers(member, context, introductions.members())
  const forwarder = new Forwarder({
    keys: context.keys,
    find: (peerId) => (network.connected(peerId) ? members().find((each) => each.peerId === peerId) : undefined),
  })
  let onForwarding = (socket: TLSSocket): void => void socket.destroy()
  const address = await network.start({
    members,
    onForwarding: (socket) => onForwarding(socket),
    listed: () => listedReplicas(member),
    notMember: () => ({ type: 'notMember', group: group0, index: commitIndex() }),
    introduction: () => introductionOf(member, context),
    introduced: (peerId, tlsKey, said) => introductions.introduce(peerId, tlsKey, said),
    onNotMember: (_from, { group, index }) => {
      if (equalBytes(group, group0)) member.notMember(index)
    },
    onAdmin: (socket, key) => administrators.accept(socket, key),
    onFrame: (from, header, bodies) => {
      try {
        if (header.type === 'append' && equalBytes(header.group, group0))
          checkGeneration(member, network.generation(from), header.prevLogIndex)
        if (header.type === 'clockQuestion' || header.type === 'clockAnswer') clocks.receive(from, header)
        else if (header.type === 'reaches') reach.receive(from, header)
        else if (header.type === 'trace') context.traces.receive(header)
        else if (header.type === 'nodeReport' || header.type === 'leadershipWish') placement.receive(from, header)
        else groups.receive(from, header, bodies)
      } catch (error) {
        const isOfRestore = errorCode(error) === 'ERR_PEER_GENERATION'
        // The leader sends a snapshot as soon as it has one.
        if (isOfRestore && context.config.join) return context.logger.warn({ err: error }, 'waiting for a snapshot')
        // The transport would blame the peer, and close its connection.
        if (error instanceof InvariantViolation || isOfRestore) member.fail(error)
        else throw error
      }
    },
    onStateChange: (peer, connected) => {
      if (!connected) forwarder.disconnect(peer)
      else clocks.greet(peer)
      router.peerStateChanged(peer, connected)
    },
  })
  context.bound.peers = address
  opened.add(network)
  opened.add(administrators)
  opened.defer(async () => forwarder.close())
  return {
    address,
    forwarder,
    acceptForwarding: (accept) => void (onForwarding = accept),
    tick() {
      clocks.tick()
      reach.tick()
      placement.tick()
      if (introductions.forget()) network.membersChanged()
    },
  }
}
