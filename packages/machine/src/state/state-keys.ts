/**
 * The layout of keys in the state store: one letter for the kind, then the id of the record.
 *
 * The keys of groups and of transactions exist only in clusters with many logs.
 */
import { concatBytes, utf8, writeU64 } from '@cipherlog/core'

const separator = Uint8Array.of(0)
const keyUsePrefix = utf8('i')
const cellNamesPrefix = utf8('n')
const pollPrefix = utf8('p')
const subjectPrefix = utf8('y')
const keptEntriesMax = 65_536

function u64(value: number): Uint8Array {
  const out = new Uint8Array(8)
  writeU64(out, 0, value)
  return out
}

let lastValues = { namespace: '', prefix: concatBytes(utf8('k'), separator) }

/**
 * Namespace names hold no zero byte, so the separator is unambiguous. The last result is kept, because successive
 * commands mostly have the same namespace.
 */
function valuesOf(namespace: string): Uint8Array {
  if (namespace !== lastValues.namespace) {
    lastValues = { namespace, prefix: concatBytes(utf8('k'), utf8(namespace), separator) }
  }
  return lastValues.prefix
}

/** Prefixes to iterate over when a ledger opens. */
export const statePrefixes = {
  keyEvents: utf8('r'),
  cells: utf8('c'),
  seen: utf8('t'),
  groupStarts: utf8('g'),
  clientSessions: utf8('h'),
  sessions: utf8('s'),
  quarantines: utf8('u'),
  memberAddresses: utf8('a'),
  envelopes: utf8('e'),
  quotas: utf8('q'),
  versionUses: utf8('v'),
  subjectErasures: utf8('Y'),
  values: utf8('k'),
  valueMarks: utf8('m'),
  appendCounters: utf8('o'),
  erasures: utf8('z'),
  aborted: utf8('A'),
} as const

export const stateKeys = {
  ledger: utf8('L'),
  genesis: utf8('G'),
  keyEvent: (number: number) => concatBytes(statePrefixes.keyEvents, u64(number)),
  groupStart: (generation: number) => concatBytes(statePrefixes.groupStarts, u64(generation)),
  clientSessions: (client: Uint8Array) => concatBytes(statePrefixes.clientSessions, client),
  session: (client: Uint8Array, number: number) => concatBytes(statePrefixes.sessions, client, u64(number)),
  envelope: (id: Uint8Array) => concatBytes(statePrefixes.envelopes, id),
  value: (namespace: string, key: Uint8Array) => {
    const prefix = valuesOf(namespace)
    const out = new Uint8Array(prefix.length + key.length)
    out.set(prefix)
    out.set(key, prefix.length)
    return out
  },
  /** Says that a value of the namespace has had a subject or an expiry. */
  valueMark: (namespace: string) => concatBytes(statePrefixes.valueMarks, utf8(namespace)),
  /** The counter of the appends under a routing key. */
  appendCounter: (routingKey: Uint8Array) => concatBytes(statePrefixes.appendCounters, routingKey),
  /** The newest erasure of a key, or of a partition. */
  erasure: (namespace: string, key: Uint8Array) => concatBytes(statePrefixes.erasures, utf8(namespace), separator, key),
  newestErasure: utf8('Z'),
  /** The aborted prepares in a tile of this log or of a predecessor. */
  aborted: (generation: number, tile: number) => concatBytes(statePrefixes.aborted, u64(generation), u64(tile)),
  /** The envelopes of a subject: their ids follow. */
  subject: (keyset: Uint8Array, subject: Uint8Array) =>
    concatBytes(subjectPrefix, keyset, Uint8Array.of(subject.length), subject),
  /** The newest erasure of a subject. */
  subjectErasure: (keyset: Uint8Array, subject: Uint8Array) =>
    concatBytes(statePrefixes.subjectErasures, keyset, subject),
  cell: (number: number) => concatBytes(statePrefixes.cells, u64(number)),
  /** The names that clients have given a cell. */
  cellNames: (namespace: string, key: Uint8Array) => concatBytes(cellNamesPrefix, utf8(namespace), separator, key),
  tally: (poll: string) => concatBytes(pollPrefix, utf8(poll), separator),
  /** The first client of a line that has voted. */
  voter: (poll: string, client: Uint8Array) => concatBytes(pollPrefix, utf8(poll), separator, client),
  seen: (treeSize: number) => concatBytes(statePrefixes.seen, u64(treeSize)),
  quarantine: (index: number, digest: Uint8Array) => concatBytes(statePrefixes.quarantines, u64(index), digest),
  /** An entry that cannot be quarantined. Later entries overwrite old ones, which bounds their number. */
  keptEntry: (index: number) => concatBytes(statePrefixes.quarantines, u64(index % keptEntriesMax)),
  /** Address of a replica, from membership entries. */
  memberAddress: (peerId: Uint8Array) => concatBytes(statePrefixes.memberAddresses, peerId),
  quota: (client: Uint8Array) => concatBytes(statePrefixes.quotas, client),
  /** The usage of a key version. */
  versionUse: (keyset: Uint8Array, keyEpoch: number) => concatBytes(statePrefixes.versionUses, keyset, u64(keyEpoch)),
  /** The first command under an idempotency key, in the log of a generation. */
  keyUse: (generation: number, client: Uint8Array, namespace: string, key: Uint8Array) =>
    concatBytes(keyUsePrefix, u64(generation), client, utf8(namespace), separator, key),
  /** The idempotency keys of one log. */
  keyUsesOf: (generation: number) => concatBytes(keyUsePrefix, u64(generation)),
  /** The predecessors that may have unexpired idempotency keys. */
  keyUseLogs: utf8('I'),
} as const

/** Prefixes to iterate over when a ledger opens. */
export const groupPrefixes = {
  entries: utf8('d'),
  followedEvents: utf8('R'),
  clientSessions: utf8('H'),
  sessions: utf8('S'),
} as const

export const groupKeys = {
  /** In the root log: an entry of the directory. */
  entry: (number: number) => concatBytes(groupPrefixes.entries, u64(number)),
  /** In the root log: number of the last order. */
  lastOrder: utf8('O'),
  /**
   * In the root log: marks that the data which it has handed over is still here. Snapshots leave out both the data and
   * this marker.
   */
  handedOver: utf8('D'),
  /** In every log: its backup point. */
  backupPoint: utf8('B'),
  /** In an ended log: its successors. */
  successors: utf8('E'),
  /** In a group: its start, members and orders. */
  group: utf8('M'),
  /** In a group: a key event that came from the root log. */
  followedEvent: (number: number) => concatBytes(groupPrefixes.followedEvents, u64(number)),
  /** The sessions of a client in a group. Those of ended logs stay, because clients may ask for their answers. */
  clientSessions: (group: Uint8Array, client: Uint8Array) => concatBytes(groupPrefixes.clientSessions, group, client),
  session: (group: Uint8Array, client: Uint8Array, number: number) =>
    concatBytes(groupPrefixes.sessions, group, client, u64(number)),
} as const

export const transactionPrefixes = {
  prepared: utf8('b'),
  locks: utf8('l'),
  decideAnswers: utf8('w'),
  decisions: utf8('x'),
} as const

export const transactionKeys = {
  /** In a group: a prepared bundle with its bodies. */
  prepared: (digest: Uint8Array) => concatBytes(transactionPrefixes.prepared, digest),
  /** In a group: the locks of a prepared bundle. */
  lock: (digest: Uint8Array) => concatBytes(transactionPrefixes.locks, digest),
  /** In a group: the keys that writers wait for. */
  reserved: utf8('W'),
  /** In the root log: the answer to a request to decide. */
  decideAnswer: (digest: Uint8Array) => concatBytes(transactionPrefixes.decideAnswers, digest),
  /** In the root log: a transaction that it has decided. */
  decision: (id: Uint8Array) => concatBytes(transactionPrefixes.decisions, id),
  /** In the root log: the head of its chain of decisions. */
  decisionChain: utf8('X'),
} as const
