/** The SDK, for writing and reading a log whose servers cannot read it. Operators use `cipherlog/operator`. */
export { Cipherlog } from './cipherlog.ts'
export type { LogStatus } from './log-status.ts'
export type { ConnectOptions, OpenOptions, SecretOptions } from './connect-options.ts'
export type { Kv } from './values/kv.ts'
export type { GetOptions, KvOptions, PutOptions } from './values/kv-options.ts'
export type { Machine, MachineAnswer, MachineCallOptions, MachineEntry, MachineListOptions } from './values/machine.ts'
export type { FileDone, Files, FileSource, ListedFile, StoredFile } from './files/files.ts'
export type { FileGetOptions, FileListOptions, FilePutOptions } from './files/files.ts'
export type { UpdateOptions } from './write/update-options.ts'
export type { AtomicWrite } from './values/atomic.ts'
export type { FieldValue, IndexInfo, LookupValue } from './indexes/field-index.ts'
export type { FindOptions } from './indexes/find.ts'
export type { Transaction, TransactionFound, TransactionPutOptions, TransactionRead } from './transactions/attempt.ts'
export type { TransactionDone } from './transactions/transactions.ts'
export type { AppendCount, AppendLog, AppendOptions } from './values/append-log.ts'
export type {
  ColumnType,
  QueryOptions,
  SearchOptions,
  SqlColumn,
  SqlOptions,
  SqlParameter,
  SqlTable,
  SqlValue,
  SqlView,
} from './sql/sql-view.ts'
export type { Warning } from '@cipherlog/core'
export type { Counter, CounterReading } from './sums/counter.ts'
export type { CommandFacts, ReplicatedMachine, ReplicateOptions } from './replicate/definition.ts'
export type { Replicated } from './replicate/replicated.ts'
export type { Contribution, ContributionOptions } from './sums/contributions.ts'
export type { LeftSlice, Rekeyed, RekeyOptions, RekeyProgress } from './sums/rekey.ts'
export type { CellListOptions, CellPage, ListedCell, UnreadableSum } from './sums/cell-listing.ts'
export type { Vector, VectorReading, VectorStatistics } from './sums/vector.ts'
export type { Category, MeasureDeclaration, StatisticsDeclaration } from './statistics/declaration.ts'
export type { Statistics, StatisticsAddOptions, StatisticsReadOptions } from './statistics/statistics.ts'
export type { StatisticsReading, StatisticsRow } from './statistics/statistics.ts'
export type { Bucket, MeasureSummary, Regression, Summary } from './statistics/summary.ts'
export { InvalidRowError } from './statistics/totals.ts'
export type { Poll, PollInfo, PollOpened, PollOptions, PollResult, PollTrustee } from './polls/poll.ts'
export type { WatchEntry } from './watch/log-entry.ts'
export type { CaughtUp, WatchOptions } from './watch/watch.ts'
export type { Appended, Change, ChangeOptions } from './watch/changes.ts'
export type { ConsumeOptions } from './watch/consume.ts'
export type { LogRange } from './watch/log-range.ts'
export type { LogPage, ReadOptions } from './watch/read-log.ts'
export type { AmountProver, ProveStage } from './sums/prover.ts'
export type { Done } from './write/done.ts'
export type { Attribution, RecordWriter } from './model/attribution.ts'
export type { Read } from './read/reader.ts'
export type { Listed, ListOptions, ListPage, UnreadableValue } from './read/listing.ts'
export type { ListAtOptions, PastValue } from './watch/proven/past-values.ts'
export type { NameNotUndone, UndoneName, UndoOptions, UndoPlan, UndoProgress } from './undo/options.ts'
export type { MissingValue } from './watch/unreadable.ts'
export type { HistoryOptions, Version } from './read/key-history.ts'
export type { Receipt, ReceiptOptions } from './verify/receipt.ts'
export type { Sealable, WrittenValue, Value } from './model/content.ts'
export type { Identity } from './keys/identity.ts'
export { Keyring, type Entry } from './keys/keyring.ts'
export type { Rewrapped, RewrapOptions } from './values/rewrap.ts'
export { changeKeyringPassphrase, createKeyringFile, fileMemory, openKeyringFile } from '#runtime'
export type { MissingKey } from './keys/sole-reader.ts'
export type { KeyringFileOptions } from './node/keyring-file.ts'
export type { BundleStore } from './verify/stored-leaves.ts'
export { inMemory, type ClientMemory } from './verify/trusted-state.ts'
export { openBrowserStore, type BrowserStore } from './browser/browser-store.ts'
export { RejectedError } from './model/errors.ts'
export { CommandOutcomeUnknownError } from './write/sent-commands.ts'
export type { WriteOptions } from './write/idempotency-key.ts'
export type { NameWriteOptions, ValueOptions } from './values/condition.ts'
export type { ExpiryOptions } from './values/expiry.ts'
export type {
  ExportProgress,
  RecordExportOptions,
  RecordToExport,
  SubjectExportOptions,
} from './watch/export/export-options.ts'
export type { SubjectErasure, SubjectErasureOptions, SubjectOptions } from './values/subject.ts'
export type { BlindedErasures, BlindedName } from './values/erasures.ts'
export type { PartitionCount, PartitionErasureOptions, PartitionScope } from './partitions/erase-partition.ts'
export type { Erased, ErasureOptions, ErasureStatus, ReplicaErasure } from './values/erasures.ts'
export {
  CipherlogError,
  PolicyError,
  ProposalOutcomeUnknownError,
  RefusedError,
  VerificationError,
} from '@cipherlog/core'
export { decodeTrustPolicy, encodeTrustPolicy, verifyReceipt, type VerifiedReceipt } from '@cipherlog/registry'
export type { TrustPolicy } from '@cipherlog/format'
export type { TlsTrust } from './node/http2-session.ts'
export type { ConnectionEvent } from './transport/connection-events.ts'
export type { KeyAge } from './verify/key-ages.ts'
export type { CallOptions } from './model/deadline.ts'
export type { Connection, Dial, ReplicaStatus } from './transport/connection.ts'
