/** etcd's raft as a view over the core: see README.md beside this file. */
export { RawNode } from './raw-node.ts'
export { MemoryStorage } from './memory-storage.ts'
export { type ConfChange, confChangesFromString, unmarshalConfChange } from './conf-change.ts'
export { describeEntries, describeMessage, describeProgress, describeReady } from './describe.ts'
export { EtcdError } from './errors.ts'
export {
  type Config,
  emptySnapshot,
  type Entry,
  type HardState,
  isEmptyHardState,
  isLocalMessageTarget,
  localAppendThread,
  localApplyThread,
  type Message,
  messageOf,
  type MessageType,
  messageTypes,
  type Ready,
  type Snapshot,
} from './types.ts'
