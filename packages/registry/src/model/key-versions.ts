/**
 * Key versions of a keyset and their states (docs/reference/protocol.md "Key versions"): pending → active → grace →
 * decrypt-only, and compromised from any of them. No event of rules 1 retires or destroys a version.
 *
 * Invariant: at most one version is active. No version with a higher epoch was ever activated.
 */
import { equalBytes, toHex } from '@cipherlog/core'
import { keyEnds, type SetKeyRules } from '@cipherlog/format/key-rules'
import type { RegistryState } from '../registry-state.ts'
import { suites, type KeysetMember, type KeyState, type KeyVersion, type Suite } from '@cipherlog/format'
import { refuse } from './refusal.ts'

/** The number, leaf and log time of an event. A client that folds a proven chain knows its number only. */
export interface EventStamp {
  readonly number: number
  readonly leafIndex: number | undefined
  /** Milliseconds. */
  readonly logTime: number | undefined
}

/** The key event that ended something. */
export interface Ending {
  readonly number: number
  /** Undefined if the event was folded without its stamp. */
  readonly leafIndex: number | undefined
  readonly reason: string
}

export interface KeyVersionEntry {
  readonly keyEpoch: number
  readonly version: KeyVersion
  /** The version and its `ready` signatures refer to members by their index in this list. */
  readonly members: readonly KeysetMember[]
  /** Readers that were added while the version was in use: their indexes, and the number of the last event. */
  readonly joined?: { readonly members: readonly number[]; readonly lastBy: number }
  /** Number of the event that added the version. */
  readonly addedBy: number
  /** Number of the event that activated the version; absent while it is pending. */
  readonly activatedBy?: number
  /** Log time of that event; undefined if it was folded without its stamp. */
  readonly activatedAt?: number | undefined
  /** Number of the event that activated its successor. */
  readonly replacedBy?: number
  /**
   * Log time from which the version is decrypt-only. Undefined if it was folded without its stamp: the grace period
   * then counts as over.
   */
  readonly graceUntil?: number | undefined
  readonly compromised?: Ending
  /** Log time at which the rules of the keyset stop the version from taking commands, even if it has no successor. */
  readonly endsAt?: number | undefined
  /** One of `keyEnds`; absent: readers use it as long as there is something to open. */
  readonly end?: number
}

/** When the active version of a keyset is due to be replaced. */
export interface KeyRules extends Omit<SetKeyRules, 'keyset'> {
  /** Number of the event that set them. */
  readonly setBy: number
  /** Its log time; undefined if it was folded without its stamp. */
  readonly since: number | undefined
}

export interface KeysetEntry {
  /** 16 bytes. */
  readonly id: Uint8Array
  readonly suite: Suite
  /** Members of the current version. Endorsements refer to them by their index in this list. */
  readonly members: readonly KeysetMember[]
  /** How many readers must have checked a version before it becomes active. */
  readonly readyMin: number
  readonly label?: string | undefined
  readonly rules?: KeyRules
  /** By epoch, from 1 without gaps. */
  readonly versions: ReadonlyMap<number, KeyVersionEntry>
  /**
   * The version whose readers endorse the next one: the last one that was ever active, even if it is compromised, else
   * the newest.
   */
  readonly current: KeyVersionEntry
  /** The members who hold the secret of the current version, by their index in `members`. */
  readonly readers: ReadonlyMap<number, KeysetMember>
}

/** A keyset as it is created, without a version. */
type NewKeyset = Omit<KeysetEntry, 'versions' | 'current' | 'readers'>

/** The state of a version at a log time. */
export function keyStateAt(entry: KeyVersionEntry, logTime: number): KeyState {
  if (entry.end === keyEnds.destroyed) return 'destroyed'
  if (entry.end === keyEnds.retired) return 'retired'
  if (entry.compromised !== undefined) return 'compromised'
  if (entry.activatedBy === undefined) return 'pending'
  if (entry.endsAt !== undefined && logTime >= entry.endsAt) return 'decrypt-only'
  if (entry.replacedBy === undefined) return 'active'
  return entry.graceUntil !== undefined && logTime < entry.graceUntil ? 'grace' : 'decrypt-only'
}

/** The active version; none before the first activation, and none between `compromised` and its successor. */
export function activeVersion({ versions }: KeysetEntry): KeyVersionEntry | undefined {
  const last = lastActivated(versions)
  return last?.compromised === undefined ? last : undefined
}

/** Indexes of the members that a version gives its secret. A keyset with one member may leave out the shares. */
export function readersOf(suite: Suite, { memberKeys, publicKey, shares, trustees }: KeyVersion): readonly number[] {
  if (trustees !== undefined) return []
  if (suite === suites.hpkeXwing && publicKey === undefined) return memberKeys?.map(({ member }) => member) ?? []
  return shares === undefined || shares.length === 0 ? [0] : shares.map(({ member }) => member)
}

/** The keyset with a further reader of its current version. */
export function withReader(keyset: KeysetEntry, reader: KeysetMember, { number }: EventStamp): KeysetEntry {
  const entry = keyset.current
  // A reader who was left out and comes back keeps the same index.
  const known = entry.members.findIndex(({ signingKey }) => equalBytes(signingKey, reader.signingKey))
  const index = known === -1 ? entry.members.length : known
  const joined = { members: [...(entry.joined?.members ?? []), index], lastBy: number }
  return withEntry(keyset, { ...entry, members: entry.members.toSpliced(index, 1, reader), joined })
}

/** A keyset with its first version, which is pending. */
export function createdKeyset(keyset: NewKeyset, version: KeyVersion, stamp: EventStamp): KeysetEntry {
  const first = { keyEpoch: 1, version, members: keyset.members, addedBy: stamp.number }
  return withVersions(keyset, new Map([[1, first]]))
}

/** The keyset with a further, pending version. */
export function withVersion(keyset: KeysetEntry, version: KeyVersion, stamp: EventStamp): KeysetEntry {
  const keyEpoch = keyset.versions.size + 1
  const members = version.members ?? keyset.members
  return withEntry(keyset, { keyEpoch, version, members, addedBy: stamp.number })
}

/**
 * The keyset with `keyEpoch` active. The version before is in grace for `graceMs`, and no older version is in grace for
 * longer. So a rotation without grace ends writing under all older versions.
 */
export function withActivated(keyset: KeysetEntry, keyEpoch: number, graceMs: number, stamp: EventStamp): KeysetEntry {
  const { number, logTime } = stamp
  const graceUntil = logTime === undefined ? undefined : logTime + graceMs
  const versions = new Map<number, KeyVersionEntry>()
  for (const [epoch, entry] of keyset.versions) {
    if (epoch === keyEpoch) {
      const active = { ...entry, activatedBy: number, activatedAt: logTime }
      versions.set(epoch, { ...active, endsAt: endsAt(keyset, active) })
    } else if (entry.activatedBy !== undefined && entry.replacedBy === undefined) {
      versions.set(epoch, { ...entry, replacedBy: number, graceUntil })
    } else if (entry.graceUntil !== undefined && graceUntil !== undefined && entry.graceUntil > graceUntil) {
      versions.set(epoch, { ...entry, graceUntil })
    } else {
      versions.set(epoch, entry)
    }
  }
  return withVersions(keyset, versions)
}

/** The keyset with `keyEpoch` compromised. */
export function withCompromised(keyset: KeysetEntry, keyEpoch: number, ending: Ending): KeysetEntry {
  return withEntry(keyset, { ...keyset.versions.get(keyEpoch)!, compromised: ending })
}

/** The keyset with other rules, which also apply to the active version. */
export function withRules(
  keyset: KeysetEntry,
  rules: Omit<SetKeyRules, 'keyset'>,
  { number: setBy, logTime: since }: EventStamp,
): KeysetEntry {
  const next = { ...keyset, rules: { ...rules, setBy, since } }
  const active = activeVersion(keyset)
  return active === undefined ? next : withEntry(next, { ...active, endsAt: endsAt(next, active) })
}

/** The keyset with an old version retired, destroyed or back in use. @param to - one of `keyEnds`. */
export function withEnd(keyset: KeysetEntry, keyEpoch: number, to: number): KeysetEntry {
  return withEntry(keyset, { ...keyset.versions.get(keyEpoch)!, end: to })
}

function withEntry(keyset: KeysetEntry, entry: KeyVersionEntry): KeysetEntry {
  return withVersions(keyset, new Map(keyset.versions).set(entry.keyEpoch, entry))
}

function withVersions(keyset: NewKeyset, versions: ReadonlyMap<number, KeyVersionEntry>): KeysetEntry {
  const current = lastActivated(versions) ?? versions.get(versions.size)!
  const { version, joined, members } = current
  const indexes = [...readersOf(keyset.suite, version), ...(joined?.members ?? [])]
  return { ...keyset, versions, current, members, readers: new Map(indexes.map((index) => [index, members[index]!])) }
}

function lastActivated(versions: ReadonlyMap<number, KeyVersionEntry>): KeyVersionEntry | undefined {
  let last: KeyVersionEntry | undefined
  for (const entry of versions.values()) {
    if (entry.activatedBy !== undefined && (last === undefined || entry.keyEpoch > last.keyEpoch)) last = entry
  }
  return last
}

export function keysetOf(state: RegistryState, id: Uint8Array): KeysetEntry {
  const keyset = state.keysets.get(toHex(id))
  if (keyset === undefined) refuse('ERR_REGISTRY_UNKNOWN', `There is no keyset ${toHex(id)}; create it first.`)
  return keyset
}

export function versionOf(keyset: KeysetEntry, keyEpoch: number): KeyVersionEntry {
  const entry = keyset.versions.get(keyEpoch)
  if (entry === undefined) {
    refuse('ERR_REGISTRY_UNKNOWN', `The keyset ${toHex(keyset.id)} has no version ${keyEpoch}; add it first.`)
  }
  return entry
}

/**
 * Log time at which a version is due to be replaced by its age; undefined if no rule says so, or if it is not active.
 */
export function dueAt({ rules }: Pick<KeysetEntry, 'rules'>, entry: KeyVersionEntry): number | undefined {
  const { activatedAt, replacedBy, compromised } = entry
  if (rules?.rotateAfterMs === undefined || activatedAt === undefined) return undefined
  return replacedBy === undefined && compromised === undefined ? activatedAt + rules.rotateAfterMs : undefined
}

/**
 * Log time at which the rules of its keyset stop an active version from taking commands. Late rules leave as much time
 * as if the version had become due when they were set.
 */
export function endsAt(keyset: Pick<KeysetEntry, 'rules'>, entry: KeyVersionEntry): number | undefined {
  const due = dueAt(keyset, entry)
  const { endAfterMs, since = 0 } = keyset.rules ?? {}
  return due === undefined || endAfterMs === undefined ? undefined : Math.max(due, since) + endAfterMs
}
