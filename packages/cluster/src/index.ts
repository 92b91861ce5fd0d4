/** Clusters of real processes on this machine: for the quickstart and for tests. */
export { createCluster, type NewCluster } from './create-cluster.ts'
export { connectAs, connectAsGuest, type ConnectAsOptions, type GuestOptions } from './connect.ts'
export { registerOwnClient } from './register.ts'
export { readProfile, type Profile } from '@cipherlog/client/profile'
export { readTrustPolicy } from '@cipherlog/common/files'
export { clusterFiles, listNodes, nodeFiles, type NodeFiles } from './layout.ts'
export {
  logTail,
  startNodeProcess,
  type NodeProcess,
  type NodeProcessOptions,
} from './processes/node-process.ts'
export { startNodes, stopNodes } from './processes/run-nodes.ts'
export { addLocal, openAdmin, replaceLocal } from './members/local-members.ts'
export { peerIdOf } from './node-files.ts'
export { stopRunning } from './processes/pid-file.ts'
