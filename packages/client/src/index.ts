/** The SDK, for writing and reading a log whose servers cannot read it. Operators use `cipherlog/operator`. */
export { Cipherlog, type ConnectOptions, type LogStatus, type OpenOptions, type SecretOptions } from './cipherlog.ts'
export { type GetOptions, type Kv, type KvOptions, type PutOptions } from './values/kv.ts'
export {
  type Machine,
  type MachineAnswer,
  type MachineCallOptions,
  type MachineEntry,
  type MachineListOptions,
} from './values/machine.ts'
export { type UpdateOptions } from './write/update-options.ts'
export { type AtomicWrite } from './values/atomic.ts'
export { type Transaction, type TransactionPutOptions, type TransactionRead } from './transactions/attempt.ts'
export { type TransactionDone } from './transactions/transactions.ts'
export { type AppendLog } from './values/append-log.ts'
export { type Counter, type CounterReading } from './sums/counter.ts'
export { type Contribution, type ContributionOptions } from './sums/contributions.ts'
export { type LeftSlice, type Rekeyed, type RekeyOptions, type RekeyProgress } from './sums/rekey.ts'
export { type CellListOptions, type CellPage, type ListedCell, type UnreadableSum } from './sums/cell-listing.ts'
export { type Vector, type VectorReading, type VectorStatistics } from './sums/vector.ts'
export {
  type Poll,
  type PollInfo,
  type PollOpened,
  type PollOptions,
  type PollResult,
  type PollTrustee,
} from './polls/poll.ts'
export { type WatchEntry } from './watch/log-entry.ts'
export { type CaughtUp, type WatchOptions } from './watch/watch.ts'
export { type ConsumeOptions } from './watch/consume.ts'
export { type LogPage, type LogRange, type ReadOptions } from './watch/read-log.ts'
export { type AmountProver, type ProveStage } from './sums/prover.ts'
export { type Done } from './write/done.ts'
export { type Read } from './read/reader.ts'
export { type Listed, type ListOptions, type ListPage, type UnreadableValue } from './read/listing.ts'
export { type HistoryOptions, type Version } from './read/key-history.ts'
export { type Receipt } from './verify/receipt.ts'
export { type Sealable, type WrittenValue, type Value } from './model/content.ts'
export { type Identity } from './keys/identity.ts'
export { Keyring, type Entry } from './keys/keyring.ts'
export { type Rewrapped, type RewrapOptions } from './values/rewrap.ts'
export { changeKeyringPassphrase, createKeyringFile, fileMemory, openKeyringFile } from '#runtime'
export type { MissingKey } from './keys/sole-reader.ts'
export type { KeyringFileOptions } from './node/keyring-file.ts'
export { type BundleStore } from './verify/stored-leaves.ts'
export { inMemory, type ClientMemory } from './verify/trusted-state.ts'
export { openBrowserStore, type BrowserStore } from './browser/browser-store.ts'
export { RejectedError } from './model/errors.ts'
export { CommandOutcomeUnknownError } from './write/sent-commands.ts'
export { type WriteOptions } from './write/idempotency-key.ts'
export { type NameWriteOptions, type ValueOptions } from './values/condition.ts'
export { type ExpiryOptions } from './values/expiry.ts'
export { type SubjectOptions } from './values/subject.ts'
export { type BlindedErasures, type BlindedName, type HiddenErasures, type HiddenName } from './values/erasures.ts'
export { type Erased, type ErasureOptions, type ErasureStatus, type ReplicaErasure } from './values/erasures.ts'
export {
  CipherlogError,
  PolicyError,
  ProposalOutcomeUnknownError,
  RefusedError,
  VerificationError,
} from '@cipherlog/core'
export { decodeTrustPolicy, encodeTrustPolicy, verifyReceipt, type VerifiedReceipt } from '@cipherlog/registry'
export { type TrustPolicy } from '@cipherlog/format'
export type { TlsTrust } from './node/http2-session.ts'
export { type ConnectionEvent } from './transport/connection-events.ts'
export { type KeyAge } from './verify/key-ages.ts'
export { type CallOptions } from './model/deadline.ts'
export { type Connection, type Dial, type ReplicaStatus } from './transport/connection.ts'
