/** Runs a replica inside another process, and exports the parts that tests and tools need. */
export { startNode, nodeVersion, type NodeOptions, type RunningNode } from './host/node.ts'
export { isWildcard, loadConfig, parseAddress, ConfigError, type NodeConfig } from './host/config/config.ts'
export { checkConfig, type ConfigCheck, type Setting } from './host/config-check.ts'
export { configuredAddresses } from './host/config/own-addresses.ts'
export { createLogger, type NodeLogger } from './host/telemetry/logging.ts'
export {
  cosignerMemberOf,
  describeMember,
  generateNodeKeys,
  readNodeKeys,
  writeNodeKeys,
  type MemberDescription,
} from './host/config/keys.ts'
export type { ClusterApi, NodeApi, NodeStatus, RequestedChange, TrailHealth } from './node-api.ts'
export { freePorts, portProblem } from './host/net/listen.ts'
export {
  connectCluster,
  type BackupAnswer,
  type ClusterClient,
  type ClusterClientOptions,
} from './host/admin/cluster-client.ts'
export {
  followHeads,
  followLeaves,
  followWraps,
  wrapsAskedMax,
  type FollowHeads,
} from './host/backup/follow-answers.ts'
export type { BackupPlan, PlannedLog } from './host/backup/backup-source.ts'
export type { Replicator } from './replicator.ts'
export {
  addToBackup,
  backUp,
  copyOnNode,
  openBackup,
  type BackedUpReplica,
  type Backup,
  type BackupContents,
} from './host/backup/backup.ts'
export type { CopiedGroups } from './host/backup/group-backups.ts'
export { isDataLost } from './host/data/keys-used-marker.ts'
export { addRestoredGroups, writeRestoredData, type RestoredGroup } from './host/backup/restored-data.ts'
export { namedFileBytesMax, readNamedFile } from './host/backup/named-files.ts'
export { loadMachine, loadMachines } from './host/config/machine-files.ts'
export type { LoadedMachine } from '@cipherlog/machine'
export type { CallFacts, MachineDefinition, MachineOperation, MachineOutcome } from '@cipherlog/registry'
export type { AppliedNotice, LeadershipNotice, NodeListeners } from './host/telemetry/listeners.ts'
