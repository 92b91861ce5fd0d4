/**
 * The age and usage of active key versions, and which of them are due for rotation under the rules of their keysets,
 * because a vector's slice is nearly full, or because a reader's grant has expired.
 */
import { equalBytes, toHex, type TimedClock } from '@cipherlog/core'
import type { Suite } from '@cipherlog/format'
import {
  accumulatesSlices,
  activeVersionOf,
  covers,
  decodeKeyEvent,
  dueAt,
  endsAt,
  expiredReaders,
  findEventTime,
  isDueByUse,
  slicesPerCellMax,
  type KeysetEntry,
  type KeyVersionEntry,
  type Registry,
} from '@cipherlog/registry'
import type { Identity } from '../keys/identity.ts'
import { noResult } from '../model/errors.ts'
import type { Connection } from '../transport/connection.ts'
import { quorumRead } from '../transport/quorum-read.ts'
import type { Replicas } from '../transport/replicas.ts'
import { generationOfOrigin } from './positions.ts'
import type { RegistryView } from './registry-view.ts'
import { fetchRecord } from './stored-command.ts'

/** An event is applied within this log time, or refused. */
export const eventMsMax = 600_000

/** The usage of a key version. */
export interface KeyUse {
  /** The number of values, deletions and contributions. */
  readonly entries: number
  /** The size of their ciphertext. */
  readonly bytes: number
  /** Whether the keyset's rules allow no more commands under this version. */
  readonly hasEnded: boolean
  /** True if a vector's slice under this version has at least 90% of its `maxCount`. */
  readonly hasFullSlice?: boolean | undefined
  /** The fewest slices left to a cell that has one under this version. Absent if there is no such cell. */
  readonly slicesLeft?: number | undefined
}

/** The active key version of a keyset that has rotation rules, or is due for another reason. */
export interface KeyAge extends KeyUse {
  /** 16 bytes. */
  readonly keyset: Uint8Array
  readonly suite: Suite
  readonly label: string | undefined
  readonly keyEpoch: number
  /** Whether the version is due for rotation, because of its age, its usage, a nearly full slice or a reader's expired grant. */
  readonly isDue: boolean
  /** When it becomes due by age, in milliseconds since 1970. */
  readonly dueAt: number | undefined
  /** When it stops accepting commands unless it is rotated, in milliseconds since 1970. */
  readonly endsAt: number | undefined
}

export interface KeyLog {
  readonly view: RegistryView
  readonly replicas: Replicas
  readonly clock: TimedClock
}

/**
 * Returns a lookup for the usage of active key versions. A quorum of each log's replicas is asked and the lowest number
 * counts, so a single lying replica cannot trigger a rotation. The lowest `slicesLeft` counts too, so that neither a liar nor an older
 * node can spend a cell's last slice. A liar can thus withhold a rotation, but only of a keyset that has had enough versions.
 */
export async function keyUses({
  view,
}: Pick<KeyLog, 'view'>): Promise<(keyset: Uint8Array, keyEpoch: number) => KeyUse> {
  const logs = await view.logs.newestOf()
  const ask = (connection: Connection) => connection.status({ keyUses: true })
  const answers = await Promise.all(logs.map((log) => quorumRead(log, 'quorum', ask)))
  const usesOf = answers.map((statuses) =>
    statuses.map(({ keyUses: uses = [] }) => new Map(uses.map((use) => [`${use.keyset} ${use.keyEpoch}`, use]))),
  )
  return (keyset, keyEpoch) => {
    const found = usesOf.map((uses) => uses.map((each) => each.get(`${toHex(keyset)} ${keyEpoch}`)))
    const sumOf = (field: 'entries' | 'bytes'): number =>
      found.reduce((sum, uses) => sum + Math.min(...uses.map((use) => use?.[field] ?? 0)), 0)
    const hasEnded = found.some((uses) => uses.every((use) => use?.hasEnded === true))
    const hasFullSlice = found.some((uses) => uses.every((use) => use?.hasFullSlice === true))
    const { registry } = view.current
    const possible = slicesPerCellMax(registry, registry.keyset(keyset)?.suite ?? 0) - keyEpoch
    const slicesLeft = Math.max(possible, Math.min(...found.flat().map((use) => use?.slicesLeft ?? Infinity)))
    const slices = slicesLeft === Infinity ? {} : { hasFullSlice, slicesLeft }
    return { entries: sumOf('entries'), bytes: sumOf('bytes'), hasEnded, ...slices }
  }
}

/** Lists the active key versions of all keysets that have rotation rules or are due. Those that are due come first. */
export async function keyAges(log: KeyLog): Promise<KeyAge[]> {
  const { registry } = await log.view.refresh()
  return agesIn(log, registry)
}

/** As {@link keyAges}, in a registry that was proven a moment ago. */
async function agesIn(log: KeyLog, registry: Registry): Promise<KeyAge[]> {
  const vectors = registry.namespaces().filter((each) => each.vector !== undefined && accumulatesSlices(each))
  const ofVectors = new Set(vectors.map(({ keyset }) => toHex(keyset)))
  const hasExpired = (keyset: KeysetEntry): boolean => expiredReaders(registry, keyset, log.clock.now()).length > 0
  const keysets = registry
    .keysets()
    .filter((each) => hasLimits(each) || ofVectors.has(toHex(each.id)) || hasExpired(each))
  if (keysets.length === 0) return []
  const useOf = await keyUses(log)
  const ages: KeyAge[] = []
  for (const keyset of keysets) {
    const active = activeVersionOf(keyset)
    if (active?.activatedBy === undefined) continue
    const { id, suite, label } = keyset
    const use = useOf(id, active.keyEpoch)
    const { dueAt, endsAt } = await timesOf(log, keyset, active)
    const now = log.clock.now()
    const isDue = isWorn(keyset, { ...use, dueAt }, now) || hasExpired(keyset)
    if (!isDue && !hasLimits(keyset)) continue
    const hasEnded = use.hasEnded || (endsAt !== undefined && endsAt <= now)
    ages.push({ keyset: id, suite, label, keyEpoch: active.keyEpoch, ...use, isDue, dueAt, endsAt, hasEnded })
  }
  return ages.sort((a, b) => Number(b.isDue) - Number(a.isDue) || (a.dueAt ?? Infinity) - (b.dueAt ?? Infinity))
}

/** Whether a version is due because of its age or its usage, whoever its readers are. */
export const isWorn = (keyset: KeysetEntry, age: KeyUse & Pick<KeyAge, 'dueAt'>, now: number): boolean =>
  isDueByUse(keyset, age) || (age.dueAt ?? Infinity) <= now || age.hasFullSlice === true

const hasLimits = ({ rules }: KeysetEntry) =>
  (rules?.rotateAfterMs ?? rules?.rotateAfterEntries ?? rules?.rotateAfterBytes) !== undefined

async function timesOf(
  log: KeyLog,
  { rules }: KeysetEntry,
  active: KeyVersionEntry,
): Promise<Pick<KeyAge, 'dueAt' | 'endsAt'>> {
  if (rules?.rotateAfterMs === undefined) return { dueAt: undefined, endsAt: undefined }
  const keyset = { rules: { ...rules, since: await timeOf(log, rules.setBy) } }
  const version = { ...active, activatedAt: await timeOf(log, active.activatedBy!) }
  return { dueAt: dueAt(keyset, version), endsAt: endsAt(keyset, version) }
}

/** With more requests in flight, a replica could look frozen. */
const receiptsAtOnceMax = 16

/** The proven times of key events for each connection, by the digest of the event. */
const knownTimes = new WeakMap<RegistryView, Map<string, number>>()

/**
 * The log time at which a key event was applied. If no replica serves its leaf, as after a fast restore, the time is estimated
 * from the event's expiry. That is up to a week late for a signing request.
 */
async function timeOf(log: KeyLog, number: number): Promise<number> {
  const { view } = log
  const { registry } = view.current
  if (!knownTimes.has(view)) knownTimes.set(view, new Map())
  const [times, id] = [knownTimes.get(view)!, toHex(registry.eventDigest(number)!)]
  const signed = registry.signedEvent(number)
  const time = times.get(id) ?? (await provenTimeOf(log, signed).catch(noResult))
  if (time === undefined) return decodeKeyEvent(signed).event.notAfter - eventMsMax
  times.set(id, time)
  return time
}

/** A log time at which a key event had been applied: the proven one, or else the event's expiry. */
export async function latestTimeOf(log: KeyLog, number: number): Promise<number> {
  const signed = log.view.current.registry.signedEvent(number)
  return (await provenTimeOf(log, signed).catch(noResult)) ?? decodeKeyEvent(signed).event.notAfter
}

async function provenTimeOf(log: KeyLog, signed: Uint8Array): Promise<number | undefined> {
  const { policy, checkpoint } = log.view.current
  const restored = policy.groupStarts.map(({ start }) => ({ origin: start.oldOrigin, size: start.end.treeSize }))
  for (const { origin, size } of [checkpoint, ...restored.toReversed()]) {
    const generation = generationOfOrigin(policy, origin)!
    const time = await findEventTime(signed, {
      size,
      recordsFrom: (first) => provenRecords(log, generation, first, size),
    })
    if (time !== undefined) return time
  }
  return undefined
}

/** Reads receipts, because the root log of a cluster with many logs streams no leaves. Most batches are short. */
async function* provenRecords({ view, replicas }: KeyLog, generation: number, first: number, size: number) {
  const recordAt = async (index: number) =>
    (await replicas.read((connection) => fetchRecord(view, connection, { index, generation }))).record
  for (let [next, count] = [first, 1]; next < size; next += count, count = Math.min(2 * count, receiptsAtOnceMax)) {
    yield* await Promise.all(Array.from({ length: Math.min(count, size - next) }, (_, i) => recordAt(next + i)))
  }
}

const pollMs = 60_000
/** A key that is still due is reported again, because a rotation may have failed while the cluster was unavailable. */
const againMs = 3_600_000

/**
 * Notifies an application when a key that it may write under is due for rotation. The check runs after each proof of the
 * registry, which a writer makes every minute. An idle client notices nothing.
 */
export class DueKeys {
  readonly #log: KeyLog & { readonly identity: Identity | undefined }
  readonly #notify: (key: KeyAge) => void
  /** When each key was last reported, separately as due and as ended. */
  readonly #notifiedAt = new Map<string, number>()
  #checkedAt = -Infinity

  constructor(log: KeyLog & { readonly identity: Identity | undefined }, onKeyDue: (key: KeyAge) => void) {
    this.#log = log
    // The callback is deferred, so that an error in it cannot fail a call of the SDK.
    this.#notify = (key) => queueMicrotask(() => onKeyDue(key))
  }

  check(): void {
    const now = this.#log.clock.now()
    // The clock may have been set back meanwhile.
    if (Math.abs(now - this.#checkedAt) < pollMs) return
    this.#checkedAt = now
    // If no replica answers, the application's own calls report that. The next check finds the same keys.
    this.#find().catch(noResult)
  }

  async #find(): Promise<void> {
    const { registry } = this.#log.view.current
    const now = this.#log.clock.now()
    for (const key of await agesIn(this.#log, registry)) {
      const id = `${toHex(key.keyset)} ${key.keyEpoch} ${key.hasEnded}`
      const isNew = now - (this.#notifiedAt.get(id) ?? -Infinity) >= againMs
      if (!key.isDue || !isNew || !mayWrite(registry, this.#log.identity, key.keyset)) continue
      this.#notifiedAt.set(id, now)
      this.#notify(key)
    }
  }
}

/**
 * Whether the client has a write grant for a namespace of the keyset. A connection without an identity may be an
 * operator's, so it is notified for every keyset.
 */
function mayWrite(registry: Registry, identity: Identity | undefined, keyset: Uint8Array): boolean {
  if (identity === undefined) return true
  const grants = (registry.client(identity.client)?.grants ?? []).filter(({ operations }) =>
    operations.some((operation) => operation !== 'read'),
  )
  return registry
    .namespaces()
    .some(
      (namespace) =>
        equalBytes(namespace.keyset, keyset) && grants.some(({ namespaces }) => covers(namespaces, namespace.name)),
    )
}
