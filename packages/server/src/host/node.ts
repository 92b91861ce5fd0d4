/**
 * A node: one replica with its files, sockets and threads. It opens the data directory, replays the entries that its
 * state store lacks, joins its peers, and serves clients until it is stopped or an invariant breaks.
 */
import { join } from 'node:path'
import { findTracing } from '@cipherlog/api/tracing'
import { CipherlogError, refuseUnknownOptions, toHex, type Clock, type OptionsOf } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import type { StateMachine } from '@cipherlog/machine'
import { rootOfBatch } from '@cipherlog/merkle/batch'
import type { Choice } from '@cipherlog/placement/choices'
import { cachedVerifier } from '@cipherlog/proof'
import { createLazyVerifier } from '@cipherlog/proof/worker'
import { openGenesis, rulesVersionMax } from '@cipherlog/registry'
import { limitTileCaches } from '@cipherlog/storage'
import type { GroupMember } from '../pipeline/group-member.ts'
import type { NodeGroups } from '../pipeline/groups/node-groups.ts'
import { NodePipeline } from '../pipeline/node.ts'
import { NodeLoad } from '../pipeline/placement/node-load.ts'
import type { admit } from '../pipeline/propose/admission.ts'
import { ValueCache } from '../pipeline/read/value-cache.ts'
import type { Replica } from '../pipeline/replica.ts'
import { apiIdentities } from './api/api-identities.ts'
import { CeremonyFiles } from './api/ceremony-files.ts'
import type { Address, NodeConfig } from './config/config.ts'
import { connectPeers, type ConnectedPeers } from './connect-peers.ts'
import { checkMember, readGenesis } from './config/genesis-file.ts'
import { createApiServer, type ApiServer } from './api/http.ts'
import { fileGroupStores } from './group-stores.ts'
import { HostProblems, lookAtHost } from './health/host-problems.ts'
import { readNodeKeys } from './config/keys.ts'
import { cacheLimitsOf } from './config/memory-budget.ts'
import { loadMachines } from './config/machine-files.ts'
import { notify, type NodeListeners } from './telemetry/listeners.ts'
import { createLogger, type NodeLogger } from './telemetry/logging.ts'
import { leadershipObserver, observeLog } from './telemetry/observers.ts'
import { observeProcess } from './telemetry/process-metrics.ts'
import { createMetrics, type Metrics } from './telemetry/metrics.ts'
import type { NodeContext } from './node-context.ts'
import { DiskDamage } from './health/disk-damage.ts'
import { DiskSpaceMonitor } from './health/disk-space.ts'
import { DiskLatency } from './health/disk-latency.ts'
import { Expiries, keyProblems } from './health/expiries.ts'
import { Findings } from './health/findings.ts'
import { openData, openDisk, type NodeData, type NodeDisk } from './data/open-data.ts'
import { memberOptions, raftSettings, type MemberSource } from './open-member.ts'
import { Disposables } from './disposables.ts'
import { configFields } from './config/config-fields.ts'
import { advertisedApi, localOf, localUrl, missingAddresses } from './config/own-addresses.ts'
import { PeerTraces } from './telemetry/peer-traces.ts'
import { createPeerTransport, type PeerTransport } from './peers/peers.ts'
import { changedSettings, commonSettings, reloaded, type SettingsChange } from './config/reload.ts'
import { repairMarkers } from './data/marker-damage.ts'
import { openSweepMarker } from './data/marker-files.ts'
import { mirroringOf } from './data/mirroring.ts'
import { scrubbingOf } from './data/scrubbing.ts'
import { removeDamagedState } from './data/open-state.ts'
import { recordSetBack } from './data/set-back.ts'
import { StateScrubber } from './data/state-scrubber.ts'
import { History } from './statistics/history.ts'
import { NamespaceCounts } from './statistics/namespace-counts.ts'
import { trailsOfNode } from './statistics/trails-of-node.ts'
import { trailArchiver } from './data/trail-archiver.ts'
import { openTrailIndexer } from './data/trail-indexer.ts'
import { observeTrails, trailUpkeepOf } from './data/trail-upkeep.ts'
import { trailOfGroup, trailOfLog } from './api/trail-of-log.ts'
import { openKeysUsedMarker } from './data/keys-used-marker.ts'
import { createThreadedEvaluator } from './evaluator/vector-evaluator.ts'
import { witnessMember } from './witness-member.ts'
import { placementChoiceOf } from './placement-choice.ts'
import { nodeClock } from './clock.ts'

/** The version of this software. */
export const nodeVersion: string = '0.7.0'

/** Verified proofs remembered between admission and apply. */
const verifiedProofsMax = 4096

export interface NodeOptions extends NodeListeners {
  readonly logger?: NodeLogger
  /** Called once if the node stops because of a fault. It then no longer answers, and closes its files. */
  readonly onFatal?: (error: unknown) => void
  /** Also collects metrics of the process, and checks its host. Turn it off if several nodes share a process. */
  readonly processMetrics?: boolean
  /** An application's own state machines; the same on every replica and in every audit. */
  readonly machines?: readonly StateMachine[]
  /**
   * Ranks the nodes for a new member of a group, instead of the setting `placement.choice`. The key is the group's id in hex.
   * Automatic placement moves no group to a node that the ranking leaves out. The function blocks the node while it runs. If it
   * throws, returns anything but its nodes, or takes more than half a second for one plan, the node uses rendezvous hashing, which
   * leaves no node out, and tries the function again after a minute. `placement.choice` must not be `ring` or `jump` beside it.
   */
  readonly placementChoice?: Choice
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
   * Applies those changes of the configuration that a running node can apply, its certificate included, and names those
   * that need a restart.
   * @throws CipherlogError `ERR_CONFIG` if the certificate cannot be used; then no setting has changed.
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
  refuseUnknownOptions('startNode', config, configFields)
  refuseUnknownOptions('startNode', options, {
    logger: true,
    onFatal: true,
    processMetrics: true,
    machines: true,
    placementChoice: true,
    clock: true,
    admit: true,
    onLeadership: true,
    onApplied: true,
  } satisfies OptionsOf<typeof options>)
  await findTracing()
  const machines = [...(options.machines ?? []), ...(await loadMachines(config.machinesDir))]
  const { context, keysUsed, signedGenesis } = await createContext(config, options)
  const { selfId, logger, metrics, findings, diskSpace } = context
  const { layoutBytesMax, valueBytesMax, tileBytesMax } = cacheLimitsOf(config.tuning.memoryBudgetBytes)
  limitTileCaches(tileBytesMax)
  const opened = new Disposables()
  const faults: unknown[] = []
  let isUp = false
  let running: NodePipeline | undefined
  const onFatal = (error: unknown): void => {
    faults.push(error)
    // The members share one disk and one set of keys, so a fault in one stops them all.
    running?.groups.halt()
    logger.error({ err: error }, 'the node stops: keep its disk and read the error')
    // During the start, the `catch` below closes the open resources.
    if (isUp) {
      opened
        .close()
        .catch((cause: unknown) => logger.error({ err: cause }, 'the stopped node could not close its files'))
    }
    options.onFatal?.(error)
  }
  try {
    const disk = await openDisk(context, opened)
    // A full node must know that before it takes a snapshot or an entry.
    await diskSpace.poll()
    await repairMarkers(context)
    diskSpace.observe(metrics.registry)
    findings.observe(metrics.registry)
    const data = await openData(context, disk, keysUsed, opened)
    const { evaluator, verifier } = createWorkers(config, opened)
    const indexer = opened.add(openTrailIndexer(context, () => trailsOfNode(running!.groups).values()))
    const network = createNetwork(context)
    // As late as possible: the replica may sign while its member opens, and votes as soon as peers reach it.
    await keysUsed.set()
    const source: MemberSource = {
      signedGenesis,
      ledgerOptions: { evaluator, rootOfBatch, machines },
      verifier,
      network,
      admit: options.admit,
      version: nodeVersion,
      trailIndex: indexer.index,
      valueCache: new ValueCache({ layoutBytesMax, valueBytesMax, index: indexer.index }),
      onFatal(error) {
        if (!(error instanceof CipherlogError) || error.code !== 'ERR_WAL_SET_BACK') return onFatal(error)
        groups.halt()
        // The record comes first, because `onFatal` may end the process.
        void recordSetBack(error, disk, member, context.keys.peerId).then(() => onFatal(error), onFatal)
      },
    }
    const pipeline = (running = await openPipeline(context, source, { disk, data }, opened))
    const { root: member, groups } = pipeline
    await removeDamagedState(config.dataDir)
    const expiries = monitorHealth(context, groups)
    if (options.processMetrics === true) monitorHost(context)
    const peers = await connectPeers(context, pipeline, network, opened)
    opened.defer(() => groups.stop())
    const copiers = [trailArchiver(context, groups, onFatal), mirroringOf(context, groups)].flatMap(
      (each) => each ?? [],
    )
    opened.defer(startTicks(context, data.stores, groups, peers, [...copiers, indexer]))
    // They stop before the ticks, because a copier can wait behind a fetch from a silent peer, which only ticks end.
    for (const copier of copiers) opened.defer(() => copier.stop())
    await pipeline.start()
    opened.add(witnessMember(context, member, onFatal))
    const { http, api } = await serveClients(context, pipeline, { peers, expiries }, opened)
    for (const missing of missingAddresses(config)) logger.warn({}, missing)
    if (faults.length > 0) throw faults[0]
    isUp = true
    // This is the first step of a stop, because it needs the peers and the ticks.
    opened.defer(async () => void (await Promise.all(groups.members.map((each) => each.drain()))))
    const apiUrl = localUrl(api)
    logStarted(context, member, apiUrl)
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
      reload: (next) => reload(context, next, { http, network, expiries }),
      stop: () => opened.close(),
    }
  } catch (error) {
    await opened.close()
    throw error
  }
}

/** Reads and checks the keys and the genesis, and creates the shared parts that need no closing. */
async function createContext(config: NodeConfig, options: NodeOptions) {
  const logger = options.logger ?? createLogger({ ...config.log })
  const metrics = createMetrics()
  const clock = nodeClock(options.clock)
  const placementChoice = placementChoiceOf(config, options.placementChoice, { clock, logger })
  const keys = await readNodeKeys(config.keysFile, config.token)
  const signedGenesis = await readGenesis(config.genesisFile)
  const { cluster, genesis } = openGenesis(signedGenesis)
  const keysUsed = openKeysUsedMarker(config, keys.peerId)
  await checkMember(keys, genesis.cosigners.members, config)
  const selfId = toHex(keys.peerId)
  const diskSpace = new DiskSpaceMonitor({ selfId, directory: config.dataDir, clock })
  const context: NodeContext = {
    keys,
    selfId,
    cluster,
    config,
    bound: {},
    clock,
    logger,
    metrics,
    load: new NodeLoad({ clock, cpuMs }),
    placementChoice,
    findings: new Findings({ clock, logger, disk: () => diskSpace.status() }),
    diskSpace,
    diskTimes: new DiskLatency({ selfId, clock, registry: metrics.registry }),
    diskDamage: new DiskDamage(selfId, clock),
    history: new History({ metrics, clock, disk: () => diskSpace.status() }),
    namespaces: new NamespaceCounts({ clock, logger }),
    traces: new PeerTraces(),
    probeEventLoop: options.processMetrics === true ? observeProcess(metrics.registry) : undefined,
    listeners: options,
  }
  return { context, keysUsed, signedGenesis }
}

/** The evaluator of vectors and the verifier of proofs. Each starts its threads when a log first needs them. */
function createWorkers({ tuning }: NodeConfig, opened: Disposables) {
  const evaluator = opened.add(createThreadedEvaluator())
  const threads = Math.max(1, tuning.proofThreads)
  const verifier = opened.add(cachedVerifier(createLazyVerifier({ threads }), verifiedProofsMax))
  return { evaluator, verifier }
}

function createNetwork({ selfId, keys, cluster, config, logger, metrics }: NodeContext): PeerTransport {
  const self = { peerId: selfId, tlsSeed: keys.tls }
  return createPeerTransport({ self, cluster, rulesVersionMax, listen: config.listen.peers, logger, metrics })
}

/** Opens the root log on the files and the network of this host. */
async function openPipeline(
  context: NodeContext,
  source: MemberSource,
  { disk, data }: { readonly disk: NodeDisk; readonly data: NodeData },
  opened: Disposables,
): Promise<NodePipeline> {
  const { config, clock, logger, metrics } = context
  const { network } = source
  const groupFiles = new Disposables()
  const pipeline: NodePipeline = await NodePipeline.open({
    root: memberOptions(context, source, { data, raft: raftSettings(config.tuning), member: () => pipeline.root }),
    groupStores: (openMember) => fileGroupStores(context, disk, source, openMember, groupFiles),
    transport: {
      send: (to, header, bodies) => network.send(to, header, bodies),
      connected: (peerId) => network.connected(peerId),
      isReceiving: (peerId) => network.isReceiving(peerId),
    },
    clock,
    logBytesMax: () => context.config.storage.logBytesMax,
    pauseRetention: context.config.storage.pauseRetention,
    sweepMarker: await openSweepMarker(join(config.dataDir, 'sweep-progress'), logger),
    trails: await trailUpkeepOf(context),
    hasWitnesses: () => (context.config.witnesses ?? []).length > 0,
    onStrayFrame: (from) => metrics.peerStrayFrames.inc({ peer: from }),
  })
  const { root } = pipeline
  opened.defer(() => root.stop())
  // Resources close in reverse order, so the groups stop before their files are closed.
  opened.add(groupFiles)
  observeLog(metrics, root, () => data.stores.wal.holes(group0).length)
  root.replicator.onLeadershipChange(leadershipObserver(metrics, logger))
  root.replicator.onLeadershipChange((now) =>
    notify(context.listeners?.onLeadership, () => ({ ...now, group: toHex(group0) })),
  )
  return pipeline
}

/** Reports the problems of the logs, the disk and the keys as findings. */
function monitorHealth(context: NodeContext, groups: NodeGroups): Expiries {
  const { selfId, clock, metrics, findings, diskSpace, diskTimes, diskDamage } = context
  const { root: member } = groups
  findings.add(() => groups.problems())
  findings.trails = () => groups.trailHealth
  observeTrails(metrics, findings.trails)
  findings.add(() => diskSpace.problems())
  findings.add(() => [...diskTimes.problems(), ...diskDamage.problems()])
  findings.add(() =>
    keyProblems(
      member.ledger.registry,
      groups.members.flatMap(({ ledger }) => ledger.usedVersions),
      clock.now(),
    ),
  )
  const expiries = new Expiries({ selfId, clock, registry: () => member.ledger.registry })
  expiries.observe(metrics.registry)
  findings.add(() => expiries.problems())
  return expiries
}

function monitorHost({ selfId, clock, config, findings }: NodeContext): void {
  const host = new HostProblems({ selfId, clock, look: () => lookAtHost(config.keysFile) })
  findings.add(() => host.problems())
}

/** Starts the API server. @throws CipherlogError `ERR_LISTEN_*` */
async function serveClients(
  context: NodeContext,
  pipeline: NodePipeline,
  { peers, expiries }: { readonly peers: ConnectedPeers; readonly expiries: Expiries },
  opened: Disposables,
) {
  const { config, keys, logger, metrics, findings, load, history, namespaces } = context
  const { root: member, groups } = pipeline
  const trailOfRoot = trailOfLog(member, member.olderTrails)
  const ceremonies = new CeremonyFiles({
    directory: join(config.dataDir, 'ceremonies'),
    accepted: () =>
      member.ledger.registry.circuits.flatMap(({ ceremony, rule }) =>
        [ceremony, rule?.file].flatMap((hash) => (hash ? toHex(hash) : [])),
      ),
    others: () => member.replica.status().peers.map(({ apiAddress }) => apiAddress),
    logger,
  })
  opened.defer(ceremonies.keepComplete(member.replicator))
  opened.defer(() => namespaces.stop())
  const http = createApiServer({
    node: findings.watched(pipeline.api),
    nodeOfGroup: (group) => {
      if (groups.find(group) !== undefined) load.asked(group)
      return pipeline.groupApi(group)
    },
    trailOfLog: (log) =>
      trailOfRoot(log) ??
      groups.members.map((other) => trailOfLog(other, new Map())(log)).find((trail) => trail) ??
      trailOfGroup(groups, log),
    ceremonies,
    forwarding: { selfId: context.selfId, forwarder: peers.forwarder, ownApi: () => localOf(context.bound.api!) },
    statistics: new Map<string, () => object>([
      ['/history', () => history.answer()],
      ['/namespaces', () => namespaces.answer(trailsOfNode(groups))],
    ]),
    settings: commonSettings(config),
    allowedOrigins: () => context.config.allowedOrigins,
    metrics,
    listen: config.listen.api,
    tls: expiries.certificates(await apiIdentities(config, keys), config.tls === undefined),
    logger,
  })
  const api = await http.start()
  context.bound.api = api
  peers.acceptForwarding((socket) => http.acceptForwarding(socket))
  // The server closes first, so that requests in flight still get their answers.
  opened.add(http)
  return { http, api }
}

function logStarted({ config, bound, selfId, logger }: NodeContext, member: GroupMember, apiUrl: string): void {
  const { origin, treeSize } = member.ledger
  const api = advertisedApi(config, bound) || apiUrl
  logger.info({ api, peerId: selfId, origin, treeSize, membership: member.membership }, 'the node is up')
}

/** Processor time of this process. */
function cpuMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1000
}

/** @returns a function that stops the ticks. */
function startTicks(
  context: NodeContext,
  { wal, readOnly }: NodeData['stores'],
  groups: NodeGroups,
  peers: ConnectedPeers,
  tasks: readonly { tick(): void }[],
): () => Promise<void> {
  const { config, findings, diskSpace, history } = context
  const { root: member } = groups
  const scrubbing = readOnly ? undefined : scrubbingOf(wal, context)
  const bytesPerSecond = config.storage.scrubBytesPerSecond
  const states = new StateScrubber({ members: () => groups.members, bytesPerSecond, clock: context.clock })
  const ticks = setInterval(() => {
    context.probeEventLoop?.(config.tuning.tickMs)
    groups.tick()
    peers.tick()
    diskSpace.tick()
    findings.tick()
    history.tick()
    for (const task of tasks) task.tick()
    states.tick()
    scrubbing?.tick().catch((error: unknown) => member.fail(error))
  }, config.tuning.tickMs)
  return () => {
    clearInterval(ticks)
    return states.close()
  }
}

async function reload(
  context: NodeContext,
  next: NodeConfig,
  {
    http,
    network,
    expiries,
  }: { readonly http: ApiServer; readonly network: PeerTransport; readonly expiries: Expiries },
): Promise<SettingsChange> {
  refuseUnknownOptions('reload', next, configFields)
  const change = changedSettings(context.config, next)
  // Steps that can fail come first. The files of a certificate are read again even if their names are unchanged.
  if (next.tls !== undefined || change.applied.some((path) => /^(tls|advertise)\./.test(path))) {
    http.setTls(expiries.certificates(await apiIdentities(next, context.keys), next.tls === undefined))
  }
  context.config = reloaded(context.config, next)
  context.logger.setLevel(context.config.log.level)
  network.membersChanged()
  for (const missing of missingAddresses(context.config)) context.logger.warn({}, missing)
  return change
}
