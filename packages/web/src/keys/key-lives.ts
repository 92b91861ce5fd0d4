/** Derives the lifetimes of keys and grants from the registry: what is active, and when it expires. */
import { equalBytes, toHex } from '@cipherlog/core'
import { suites, type Grant, type Suite } from '@cipherlog/format'
import type { SetKeyRules } from '@cipherlog/format/key-rules'
import { bytesText, countOfText } from '../shell/text.ts'
import {
  activeVersionOf,
  afterRevoking,
  dueAt,
  endsAt,
  provenStateOf,
  shownGrant,
  shownName,
  type KeysetEntry,
  type Registry,
} from '@cipherlog/registry'

const suiteTexts: Readonly<Record<Suite, string>> = {
  [suites.hpkeXwing]: 'X-Wing, post-quantum',
  [suites.elgamalBjj]: 'ElGamal, for sums',
  [suites.bfv2048]: 'BFV 2048, for vectors',
  [suites.bfv4096]: 'BFV 4096, for vectors',
  [suites.bfv8192]: 'BFV 8192, for vectors',
}

export interface KeyLife {
  /** 32 hex digits. */
  readonly id: string
  /** The label of the keyset, or else the namespaces that use it. */
  readonly name: string
  readonly suite: string
  /** The active version. Undefined if there is none, in which case no client can write. */
  readonly version: number | undefined
  readonly versions: number
  readonly readers: number
  /** Set for a key of trustees, which has no readers. */
  readonly trustees?: number
  /** Milliseconds; undefined if it is not known. */
  readonly activeSince: number | undefined
  /** When the version is due for rotation, and when it stops accepting commands. Undefined if no rule sets the time. */
  readonly dueAt: number | undefined
  readonly endsAt: number | undefined
  /** How much may be written before rotation is due, such as `10,000 entries`. Empty if no rule sets a limit. */
  readonly uses: string
  /** The compromised versions, the newest first. `at` is undefined if the time is not known. */
  readonly compromised: readonly {
    readonly version: number
    readonly at: number | undefined
    readonly reason: string
  }[]
  /** The number of versions in each state, apart from the active one. */
  readonly states: readonly (readonly [state: string, count: number])[]
  /** The next step, if the last active version is compromised. */
  readonly advice?: string
}

type TimeOf = (event: number) => number | undefined

/** @param timeOf - returns the time of the key event with a given number. */
export function keyLives(registry: Registry, timeOf: TimeOf, now: number): KeyLife[] {
  const lives = registry.keysets().map((keyset) => keyLife(keyset, registry, timeOf, now))
  return lives.toSorted((a, b) => (a.dueAt ?? Infinity) - (b.dueAt ?? Infinity) || (a.name < b.name ? -1 : 1))
}

function keyLife(keyset: KeysetEntry, registry: Registry, timeOf: TimeOf, now: number): KeyLife {
  const { id, suite, versions, readers, rules, current } = keyset
  const hex = toHex(id)
  const active = activeVersionOf(keyset)
  const activatedAt = active?.activatedBy === undefined ? undefined : timeOf(active.activatedBy)
  // The page builds the registry without the times of its events, so they are added here.
  const timed = rules === undefined ? {} : { rules: { ...rules, since: timeOf(rules.setBy) } }
  const version = active && { ...active, activatedAt }
  const others = [...versions.values()].filter((each) => each !== active).toReversed()
  const byState = Map.groupBy(others, (each) => provenStateOf(registry, keyset, each, now).state)
  return {
    id: hex,
    name: keysetName(keyset, registry),
    suite: suiteTexts[suite],
    version: active?.keyEpoch,
    versions: versions.size,
    readers: readers.size,
    ...(current.version.trustees && { trustees: keyset.members.length }),
    activeSince: activatedAt,
    dueAt: version && dueAt(timed, version),
    endsAt: version && endsAt(timed, version),
    uses: usesText(rules),
    compromised: others.flatMap(({ keyEpoch, compromised }) =>
      compromised ? { version: keyEpoch, at: timeOf(compromised.number), reason: compromised.reason } : [],
    ),
    states: [...byState].map(([state, { length }]) => [state, length]),
    ...(current.compromised && { advice: afterRevoking(keyset, hex, current.keyEpoch) }),
  }
}

export function keysetName({ id, label }: KeysetEntry, registry: Registry): string {
  const users = registry.namespaces().filter(({ keyset }) => equalBytes(keyset, id))
  return label ?? (users.map(({ name }) => shownName(name, registry)).join(', ') || toHex(id).slice(0, 8))
}

function usesText({ rotateAfterEntries, rotateAfterBytes }: Partial<SetKeyRules> = {}): string {
  const entries = rotateAfterEntries === undefined ? [] : [countOfText(rotateAfterEntries, 'entry', 'entries')]
  const bytes = rotateAfterBytes === undefined ? [] : [bytesText(rotateAfterBytes)]
  return [...entries, ...bytes].join(' or ')
}

/** Without `envelope`, which every writer of values needs. */
function rightText({ namespaces, operations }: Grant): string {
  const named = operations.filter((operation) => operation !== 'envelope' || operations.length === 1)
  return `${named.join(', ')} in ${namespaces === '*' ? 'every namespace' : namespaces}`
}

export interface ClientRights {
  readonly id: string
  readonly name: string
  /** Such as `put, delete in orders`. */
  readonly rights: readonly string[]
  /** The log time at which its first grant expires. Undefined if none expires. */
  readonly endsAt: number | undefined
  readonly isRevoked: boolean
}

/** Sorted by expiry, with revoked clients last. */
export function clientRights(registry: Registry): ClientRights[] {
  const clients = registry.clients().map(({ id, label, grants, revoked }): ClientRights => {
    const ends = grants.flatMap(({ notAfter }) => notAfter ?? [])
    return {
      id: toHex(id),
      name: label ?? toHex(id).slice(0, 8),
      rights: grants.map((grant) => rightText(shownGrant(grant, registry))),
      endsAt: ends.length === 0 ? undefined : Math.min(...ends),
      isRevoked: revoked !== undefined,
    }
  })
  return clients.toSorted(
    (a, b) => Number(a.isRevoked) - Number(b.isRevoked) || (a.endsAt ?? Infinity) - (b.endsAt ?? Infinity) || 0,
  )
}
