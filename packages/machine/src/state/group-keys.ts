/** State keys that exist only in clusters with many logs, as those of state-keys.ts: one letter, then the record's id. */
import { concatBytes, utf8, writeU64 } from '@cipherlog/core'

function u64(value: number): Uint8Array {
  const out = new Uint8Array(8)
  writeU64(out, 0, value)
  return out
}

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
  /** In the root log: the data that it has handed over are here. Snapshots leave out both the data and this. */
  handedOver: utf8('D'),
  /** In every log: where the newest backup cuts it. */
  cut: utf8('B'),
  /** In an ended log: those that go on from it. */
  successors: utf8('E'),
  /** In a group: what it is. */
  group: utf8('M'),
  /** In a group: a key event that came from the root log. */
  followedEvent: (number: number) => concatBytes(groupPrefixes.followedEvents, u64(number)),
  /** The sessions of a client in a group. Those of ended logs stay, because clients may ask for their answers. */
  clientSessions: (group: Uint8Array, client: Uint8Array) => concatBytes(groupPrefixes.clientSessions, group, client),
  session: (group: Uint8Array, client: Uint8Array, number: number) =>
    concatBytes(groupPrefixes.sessions, group, client, u64(number)),
} as const
