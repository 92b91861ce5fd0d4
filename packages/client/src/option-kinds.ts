/** The options of the SDK's public methods, for `checkOptions`. */
import type { ConnectOptions, OpenOptions } from './cipherlog.ts'
import type { OptionKinds } from './model/arguments.ts'
import type { CallOptions } from './model/deadline.ts'
import type { PollOptions } from './polls/poll.ts'
import type { HistoryOptions } from './read/key-history.ts'
import type { ListOptions } from './read/listing.ts'
import type { CellListOptions } from './sums/cell-listing.ts'
import type { ContributionOptions } from './sums/contributions.ts'
import type { Counter } from './sums/counter.ts'
import type { RekeyOptions } from './sums/rekey.ts'
import type { Vector } from './sums/vector.ts'
import type { TransactionPutOptions } from './transactions/attempt.ts'
import type { NameWriteOptions, ValueOptions } from './values/condition.ts'
import type { ErasureOptions } from './values/erasures.ts'
import type { ExpiryOptions } from './values/expiry.ts'
import type { GetOptions, KvOptions, PutOptions } from './values/kv.ts'
import type { MachineListOptions } from './values/machine.ts'
import type { RewrapOptions } from './values/rewrap.ts'
import type { SubjectOptions } from './values/subject.ts'
import type { ConsumeOptions } from './watch/consume.ts'
import type { LogRange, ReadOptions } from './watch/read-log.ts'
import type { WatchOptions } from './watch/watch.ts'
import type { WriteOptions } from './write/idempotency-key.ts'
import type { UpdateOptions } from './write/update-options.ts'

const string = ['string'] as const
const number = ['number'] as const
const boolean = ['boolean'] as const
const object = ['object'] as const
const callback = ['function'] as const
/** Null means the same as undefined here, as in the results of `URLSearchParams.get`. */
const stringOrNull = ['string', 'null'] as const

const early = ['string', 'boolean'] as const

const kindsOf = <T>(kinds: OptionKinds<NonNullable<T>>) => kinds

const call = kindsOf<CallOptions>({ timeoutMs: number, signal: ['object', 'null'] })
const write = kindsOf<WriteOptions>({ ...call, idempotencyKey: string })
const subject = kindsOf<SubjectOptions>({ subject: string, subjectId: string })
const expiry = kindsOf<ExpiryOptions>({ expiresIn: ['number', 'string'], expiresAt: ['Date', 'number'] })
const condition = kindsOf<ValueOptions>({ ...subject, ifPosition: string, ifAbsent: boolean })
const replacing = kindsOf<TransactionPutOptions>({
  ...subject,
  ...expiry,
  subject: stringOrNull,
  expiresAt: [...expiry.expiresAt, 'null'],
})
const paging = { ...call, prefix: stringOrNull, after: string, limit: number, onProblem: callback }
const range = kindsOf<LogRange>({
  from: number,
  after: string,
  since: ['Date', 'number'],
  until: ['string', 'Date', 'number'],
})
const watching = kindsOf<WatchOptions>({ ...call, ...range, namespace: string, waitForNamespace: boolean })
const connecting = kindsOf<Omit<OpenOptions, 'passphrase' | 'passphraseFile'>>({
  ...call,
  endpoints: ['Array'],
  memory: object,
  registryMaxAgeMs: number,
  proposeMsMax: number,
  readMsMax: number,
  early,
  bundleCacheBytesMax: number,
  bundleStore: object,
  admitValue: callback,
  tls: object,
  onConnection: callback,
  onKeyDue: callback,
  onKeyMissing: callback,
  prover: object,
  proofThreads: number,
  dial: callback,
  clock: object,
  random: object,
})

export const optionKinds = {
  none: {},
  call,
  write,
  open: kindsOf<OpenOptions>({ ...connecting, passphrase: string, passphraseFile: string }),
  fromSecret: connecting,
  connect: kindsOf<ConnectOptions>({ ...connecting, trustPolicy: object, identity: object, keyring: object }),
  kv: kindsOf<KvOptions>({ partition: string }),
  put: kindsOf<PutOptions>({ ...write, ...condition, ...expiry }),
  toPut: kindsOf<ValueOptions & ExpiryOptions>({ ...condition, ...expiry }),
  delete: kindsOf<NameWriteOptions>({ ...write, ...condition }),
  toDelete: condition,
  update: kindsOf<UpdateOptions>({ ...call, ...replacing }),
  transactionPut: replacing,
  transactionDelete: subject,
  get: kindsOf<GetOptions>({ ...call, linearizable: boolean, confirmed: boolean, early, replicas: string, at: string }),
  list: kindsOf<ListOptions>({
    ...paging,
    from: string,
    to: string,
    linearizable: boolean,
    confirmed: boolean,
    early,
    allPartitions: boolean,
  }),
  listStates: kindsOf<MachineListOptions>({ ...call, after: string, onProblem: callback }),
  history: kindsOf<HistoryOptions>({ ...call, until: string, limit: number }),
  append: kindsOf<WriteOptions & SubjectOptions>({ ...write, ...subject }),
  addAmount: kindsOf<Parameters<Counter['add']>[1]>({
    ...write,
    cell: stringOrNull,
    hideSign: boolean,
    onProgress: callback,
  }),
  readAmount: kindsOf<Parameters<Counter['read']>[0]>({ ...call, cell: string, at: string, onProgress: callback }),
  contributions: kindsOf<ContributionOptions>({ ...call, cell: string, until: string, limit: number }),
  sealAmount: kindsOf<Parameters<Counter['sealAdd']>[1]>({ cell: string }),
  addVector: kindsOf<Parameters<Vector['add']>[1]>({ ...write, cell: stringOrNull }),
  readVector: kindsOf<Parameters<Vector['read']>[0]>({ ...call, cell: string }),
  listCells: kindsOf<CellListOptions>({ ...paging, after: stringOrNull, values: boolean }),
  read: kindsOf<ReadOptions>({
    ...call,
    ...range,
    namespace: string,
    limit: number,
    backwards: boolean,
    cursor: string,
  }),
  watch: { ...watching, caughtUp: boolean },
  consume: kindsOf<ConsumeOptions>({ ...watching, offsets: string, places: string }),
  untilErased: kindsOf<ErasureOptions>({ ...call, onProgress: callback }),
  poll: kindsOf<PollOptions>({ ...call, onProgress: callback }),
  rekey: kindsOf<RekeyOptions>({ ...call, keySwitches: ['Uint8Array'], onProgress: callback }),
  rewrap: kindsOf<RewrapOptions>({ ...call, onProgress: callback }),
}
