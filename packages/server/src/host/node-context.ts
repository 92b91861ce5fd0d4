/** The settings and services that the parts of a node share. */
import type { TimedClock } from '@cipherlog/core'
import type { NodeKeys } from '@cipherlog/format'
import type { ClusterTime } from '../pipeline/cluster-time.ts'
import type { NodeConfig } from './config/config.ts'
import type { DiskDamage } from './health/disk-damage.ts'
import type { DiskSpaceMonitor } from './health/disk-space.ts'
import type { DiskLatency } from './health/disk-latency.ts'
import type { Findings } from './health/findings.ts'
import type { History } from './statistics/history.ts'
import type { NamespaceCounts } from './statistics/namespace-counts.ts'
import type { NodeLogger } from './telemetry/logging.ts'
import type { NodeLoad } from '../pipeline/placement/node-load.ts'
import type { Metrics } from './telemetry/metrics.ts'
import type { NodeListeners } from './telemetry/listeners.ts'
import type { PeerTraces } from './telemetry/peer-traces.ts'
import type { PlacementChoice } from './placement-choice.ts'
import type { BoundAddresses } from './config/own-addresses.ts'

export interface NodeContext {
  readonly keys: NodeKeys
  /** Peer id of this replica, in hex. */
  readonly selfId: string
  /** SHA-256 of the genesis, 32 bytes. */
  readonly cluster: Uint8Array
  /** The configuration. A reload replaces it, so code that uses a live setting reads it here each time. */
  config: NodeConfig
  readonly bound: BoundAddresses
  readonly clock: TimedClock & { readonly cluster: ClusterTime }
  readonly logger: NodeLogger
  readonly metrics: Metrics
  /** Set in the one node that reports the metrics of its process. */
  readonly probeEventLoop: ((intervalMs: number) => void) | undefined
  /** The processor time that each group costs this node. */
  readonly load: NodeLoad
  readonly placementChoice: PlacementChoice
  readonly history: History
  readonly namespaces: NamespaceCounts
  readonly traces: PeerTraces
  readonly listeners?: NodeListeners
  readonly findings: Findings
  readonly diskSpace: DiskSpaceMonitor
  readonly diskTimes: DiskLatency
  readonly diskDamage: DiskDamage
}
