/**
 * A node: one replica with its files, sockets and threads. It opens the data directory, replays the entries that its
 * state store lacks, joins its peers, and serves clients until it is stopped or an invariant breaks.
 */
import { uptime } from 'node:os'
import { join } from 'node:path'
import { findTracing } from '@cipherlog/api/tracing'
import { systemClock, timed, toHex, type Clock, type TimedClock } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import { type StateMachine } from '@cipherlog/machine'
import { rootOfBatch } from '@cipherlog/merkle/batch'
import { cachedVerifier } from '@cipherlog/proof'
import { createWorkerVerifier } from '@cipherlog/proof/worker'
import { openGenesis, rulesVersionMax } from '@cipherlog/registry'
import { type GroupMember } from '../pipeline/group-member.ts'
import { GroupRouter } from '../pipeline/groups/group-router.ts'
import { NodeGroups } from '../pipeline/groups/node-groups.ts'
import { NodeLoad } from '../pipeline/placement/node-load.ts'
import { rootLogOf } from '../pipeline/root/root-log.ts'
import { type admit } from '../pipeline/propose/admission.ts'
import { type Replica } from '../pipeline/replica.ts'
import { apiIdentities } from './api/api-identities.ts'
import { CeremonyFiles } from './api/ceremony-files.ts'
import { type Address, type NodeConfig } from './config/config.ts'
import { connectPeers, type ConnectedPeers } from './connect-peers.ts'
import { checkMember, readGenesis } from './config/genesis-file.ts'
import { createApiServer, type ApiServer } from './api/http.ts'
import { fileGroupStores } from './group-stores.ts'
import { HostProblems, lookAtHost } from './health/host-problems.ts'
import { readNodeKeys } from './config/keys.ts'
import { createLogger, type NodeLogger } from './telemetry/logging.ts'
import { leadershipObserver, observeLog } from './telemetry/observers.ts'
import { createMetrics, type Metrics } from './telemetry/metrics.ts'
import { type NodeContext } from './node-context.ts'
import { nodeOfEnded } from '../pipeline/groups/ended-group.ts'
import { nodeOf } from '../pipeline/node-facade.ts'
import { SnapshotPauses } from '../pipeline/snapshots/snapshot-pauses.ts'
import { DiskDamage } from './health/disk-damage.ts'
import { DiskSpaceMonitor } from './health/disk-space.ts'
import { DiskLatency } from './health/disk-latency.ts'
import { Expiries, keyProblems } from './health/expiries.ts'
import { Findings } from './health/findings.ts'
import { openData, openDisk, type NodeData } from './data/open-data.ts'
import { openMember } from './open-member.ts'
import { Disposables } from './disposables.ts'
import { advertisedApi, localUrl, missingAddresses } from './config/own-addresses.ts'
import { PeerTraces } from './telemetry/peer-traces.ts'
import { createPeerTransport, type PeerTransport } from './peers/peers.ts'
import { changedSettings, commonSettings, reloaded, type SettingsChange } from './config/reload.ts'
import { scrubbingOf } from './data/scrubbing.ts'
import { trailArchiver, type TrailArchiver } from './data/trail-archiver.ts'
import { trailOfGroup, trailOfLog } from './api/trail-of-log.ts'
import { openKeysUsedMarker } from './data/keys-used-marker.ts'
import { createThreadedEvaluator } from './evaluator/vector-evaluator.ts'
import { witnessMember } from './witness-member.ts'
import { steadyTimeOf, type SteadyClock } from '../pipeline/steady-clock.ts'

export const nodeVersion = '0.1.0'

/** Verified proofs remembered between admission and apply. */
const verifiedProofsMax = 4096

export interface NodeOptions {
  readonly logger?: NodeLogger
  /** Called once if the node stops by itself. It no longer answers, and closes. */
  readonly onFatal?: (error: unknown) => void
  /** Also collects metrics of the process, and looks at its host. Turn it off if several nodes share a process. */
  readonly processMetrics?: boolean
  /** An application's own state machines; the same on every replica and in every audit. */
  readonly machines?: readonly StateMachine[]
  /** Default: the clock of this host. */
  readonly clock?: Clock
  /** Replaces the checks of a leader before it appends. Tests use it to imitate a faulty leader. */
  readonly admit?: typeof admit
}

export interface RunningNode {
  /** Base URL of the API, for use on this host. Others are told the advertised one. */
  readonly apiUrl: string
  /** The address to which the other replicas connect. */
  readonly peersAddress: Address
  readonly peerId: string
  /** The current replica object. It changes when a snapshot is installed. */
  readonly replica: Replica
  readonly member: GroupMember
  /** The members of this node, in a cluster with many logs. */
  readonly groups: Pick<NodeGroups, 'members' | 'ready'>
  readonly metrics: Metrics
  /**
   * Applies those changes of the configuration that a running node can take over, its certificate included, and names
   * those that need a restart. @throws CipherlogError `ERR_CONFIG` if the certificate cannot be used; then no setting
   * has changed.
   */
  reload(config: NodeConfig): Promise<SettingsChange>
  stop(): Promise<void>
}

/**
 * Opens the data directory and starts the replica in this process.
 * @throws CipherlogError `ERR_GENESIS_FILE`, `ERR_KEYS_FILE`, `ERR_NOT_A_MEMBER`, `ERR_DATA_DIR_*`, `ERR_WAL_*`,
 * `ERR_TRAIL_*`, `ERR_SIGNED_HEAD`, `ERR_LISTEN_*`, `ERR_RULES_*`; InvariantViolation if the disk contradicts itself.
 */
export async function startNode(config: NodeConfig, options: NodeOptions = {}): Promise<RunningNode> {
  await findTracing()
  const logger = options.logger ?? createLogger({ ...config.log })
  const metrics = createMetrics({ process: options.processMetrics ?? false })
  const clock = options.clock === undefined ? hostClock() : timed(options.clock)
  const keys = await readNodeKeys(config.keysFile, config.token)
  const signedGenesis = await readGenesis(config.genesisFile)
  const { cluster, genesis } = openGenesis(signedGenesis)
  const usedMark = openKeysUsedMarker(config, keys.peerId)
  await checkMember(keys, genesis.cosigners.members, config)

  const selfId = toHex(keys.peerId)
  const load = new NodeLoad({ clock, cpuMs })
  const parts = { keys, selfId, cluster, clock, logger, metrics, load, snapshotPauses: new SnapshotPauses(clock) }
  const room = new DiskSpaceMonitor({ selfId, directory: config.dataDir, clock })
  const findings = new Findings({ clock, logger, disk: () => room.status() })
  const diskTimes = new DiskLatency({ selfId, clock, registry: metrics.registry })
  const seen = {
    findings,
    diskSpace: room,
    diskTimes,
    diskDamage: new DiskDamage(selfId, clock),
    traces: new PeerTraces(),
  }
  const context: NodeContext = { ...parts, ...seen, config, bound: {}, marksOfGroups: new Set() }
  const opened = new Disposables()
  const faults: unknown[] = []
  let isUp = false
  /** The members share one disk and one set of keys, so a fault in one ends them all. */
  let haltAll = (): void => {}
  const onFatal = (error: unknown): void => {
    faults.push(error)
    haltAll()
    logger.error({ err: error }, 'the node stops: keep its disk and read the error')
    // A start under way closes what it has opened itself.
    if (isUp) {
      opened
        .close()
        .catch((cause: unknown) => logger.error({ err: cause }, 'the stopped node could not close its files'))
    }
    options.onFatal?.(error)
  }
  try {
    const disk = await openDisk(context, opened)
    room.observe(metrics.registry)
    findings.observe(metrics.registry)
    const data = await openData(context, disk, usedMark, opened)
    const evaluator = opened.add(createThreadedEvaluator())
    const threads = Math.max(1, config.tuning.proofThreads)
    const verifier = opened.add(cachedVerifier(await createWorkerVerifier({ threads }), verifiedProofsMax))
    const network = createPeerTransport({
      self: { peerId: selfId, tlsSeed: keys.tls },
      cluster,
      rulesVersionMax,
      listen: config.listen.peers,
      logger,
      metrics,
    })
    // The latest possible moment: the replica may sign while its member opens, and votes as soon as peers reach it.
    await usedMark.set()
    const shared = {
      signedGenesis,
      ledgerOptions: { evaluator, rootOfBatch, machines: options.machines ?? [] },
      verifier,
      network,
      admit: options.admit ?? room.admit,
      version: nodeVersion,
      onFatal,
    }
    const member = await openMember(context, { ...shared, data })
    opened.defer(() => member.stop())
    observeLog(metrics.registry, member)
    member.replicator.onLeadershipChange(leadershipObserver(metrics, logger))

    const router = new GroupRouter((from) => metrics.peerStrayFrames.inc({ peer: from }))
    // Each group's files are closed after its member has stopped.
    const groupFiles = opened.add(new Disposables())
    const groups: NodeGroups = new NodeGroups({
      selfId,
      clock,
      logger,
      root: member,
      wal: data.stores.wal,
      bytesMax: () => context.config.storage.logBytesMax,
      stores: fileGroupStores(
        context,
        disk,
        { ...shared, root: rootLogOf(member, (group) => groups.find(group)) },
        groupFiles,
      ),
      router,
      send: (to, header, bodies) => network.send(to, header, bodies),
      connected: (peerId) => network.connected(peerId),
      onFatal,
    })
    haltAll = () => groups.halt()
    findings.add(() => groups.problems())
    findings.add(() => room.problems())
    findings.add(() => [...diskTimes.problems(), ...context.diskDamage.problems()])
    findings.add(() =>
      keyProblems(
        member.ledger.registry,
        groups.members.flatMap(({ ledger }) => ledger.usedVersions),
        clock.now(),
      ),
    )
    const endings = new Expiries({ selfId, clock, registry: () => member.ledger.registry })
    endings.observe(metrics.registry)
    findings.add(() => endings.problems())
    if (options.processMetrics === true) {
      const host = new HostProblems({ selfId, clock, look: () => lookAtHost(config.keysFile) })
      findings.add(() => host.problems())
    }
    const peers = await connectPeers(context, groups, router, network, opened)
    opened.defer(() => groups.stop())
    const archiver = trailArchiver(context, groups, onFatal)
    if (archiver !== undefined) opened.defer(() => archiver.stop())
    opened.defer(startTicks(context, data.stores, groups, peers, { room, archiver }))
    member.start()
    await groups.openAll()
    const witnesses = opened.add(witnessMember(context, member, onFatal))

    const trailOfRoot = trailOfLog(member, member.olderTrails)
    const ceremonies = new CeremonyFiles({
      directory: join(config.dataDir, 'ceremonies'),
      accepted: () => member.ledger.registry.circuits.flatMap(({ ceremony }) => (ceremony ? [toHex(ceremony)] : [])),
      others: () => member.replica.status().peers.map(({ apiAddress }) => apiAddress),
      logger,
    })
    opened.defer(ceremonies.keepComplete())
    const http = createApiServer({
      node: findings.watched(nodeOf(member, witnesses.hasWitnesses)),
      nodeOfGroup: (group) => {
        const found = groups.find(group)
        if (found === undefined) return nodeOfEnded(groups.members, group)
        load.asked(group)
        return nodeOf(found, witnesses.hasWitnesses)
      },
      trailOfLog: (log) =>
        trailOfRoot(log) ??
        groups.members.map((other) => trailOfLog(other, new Map())(log)).find((trail) => trail) ??
        trailOfGroup(groups, log),
      ceremonies,
      settings: commonSettings(config),
      metrics,
      listen: config.listen.api,
      tls: endings.certificates(await apiIdentities(config, keys), config.tls === undefined),
      logger,
    })
    const api = await http.start()
    context.bound.api = api
    // Closed first, so that requests under way still get their answers.
    opened.add(http)
    for (const missing of missingAddresses(config)) logger.warn({}, missing)
    if (faults.length > 0) throw faults[0]
    isUp = true
    const { origin, treeSize } = member.ledger
    const apiUrl = localUrl(api)
    logger.info(
      {
        api: advertisedApi(config, context.bound) || apiUrl,
        peerId: selfId,
        origin,
        treeSize,
        membership: member.membership,
      },
      'the node is up',
    )
    return {
      apiUrl,
      peersAddress: peers.address,
      peerId: selfId,
      get replica() {
        return member.replica
      },
      member,
      groups,
      metrics,
      reload: (next) => reload(context, next, { http, network, endings }),
      stop: () => opened.close(),
    }
  } catch (error) {
    await opened.close()
    throw error
  }
}

/** Processor time of this process. */
function cpuMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1000
}

/** @returns what ends the ticks. */
function startTicks(
  context: NodeContext,
  { wal, readOnly }: NodeData['stores'],
  groups: NodeGroups,
  peers: ConnectedPeers,
  { room, archiver }: { readonly room: DiskSpaceMonitor; readonly archiver: TrailArchiver | undefined },
): () => Promise<void> {
  const { config, metrics, findings } = context
  const { root: member } = groups
  const scrubbing = readOnly ? undefined : scrubbingOf(wal, context)
  const ticks = setInterval(() => {
    groups.tick()
    peers.tick()
    room.tick()
    findings.tick()
    archiver?.tick()
    scrubbing?.tick().catch((error: unknown) => member.fail(error))
    metrics.damagedEntries.set(wal.holes(group0).length)
    metrics.commitIndex.set(member.replicator.status().commitIndex)
    metrics.appliedIndex.set(member.ledger.appliedIndex)
  }, config.tuning.tickMs)
  return () => Promise.resolve(clearInterval(ticks))
}

async function reload(
  context: NodeContext,
  next: NodeConfig,
  { http, network, endings }: { readonly http: ApiServer; readonly network: PeerTransport; readonly endings: Expiries },
): Promise<SettingsChange> {
  const change = changedSettings(context.config, next)
  // Steps that can fail come first. The files of a certificate are read again even if their names are unchanged.
  if (next.tls !== undefined || change.applied.some((path) => /^(tls|advertise)\./.test(path))) {
    http.setTls(endings.certificates(await apiIdentities(next, context.keys), next.tls === undefined))
  }
  context.config = reloaded(context.config, next)
  context.logger.setLevel(context.config.log.level)
  network.membersChanged()
  for (const missing of missingAddresses(context.config)) context.logger.warn({}, missing)
  return change
}

function hostClock(): TimedClock & SteadyClock {
  return { ...timed(systemClock), steadyNow: steadyTimeOf(systemClock, () => uptime() * 1000) }
}
