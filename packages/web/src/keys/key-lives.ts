/** Derives the lifetimes of keys and grants from the registry: what is active, and when it expires. */
import { toHex } from '@cipherlog/core'
import { suites, type Grant, type Suite } from '@cipherlog/format'
import type { SetKeyRules } from '@cipherlog/format/key-rules'
import { bytesText, countOfText } from '../shell/text.ts'
import {
  activeVersionOf,
  dueAt,
  endsAt,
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
}

/** @param timeOf - returns the time of the key event with a given number. */
export function keyLives(registry: Registry, timeOf: (event: number) => number | undefined): KeyLife[] {
  const lives = registry.keysets().map((keyset) => keyLife(keyset, registry, timeOf))
  return lives.toSorted((a, b) => (a.dueAt ?? Infinity) - (b.dueAt ?? Infinity) || (a.name < b.name ? -1 : 1))
}

function keyLife(keyset: KeysetEntry, registry: Registry, timeOf: (event: number) => number | undefined): KeyLife {
  const { id, label, suite, versions, readers, rules } = keyset
  const hex = toHex(id)
  const users = registry.namespaces().filter((namespace) => toHex(namespace.keyset) === hex)
  const active = activeVersionOf(keyset)
  const activatedAt = active?.activatedBy === undefined ? undefined : timeOf(active.activatedBy)
  // The page builds the registry without the times of its events, so they are added here.
  const timed = rules === undefined ? {} : { rules: { ...rules, since: timeOf(rules.setBy) } }
  const version = active && { ...active, activatedAt }
  return {
    id: hex,
    name: label ?? (users.map(({ name }) => shownName(name, registry)).join(', ') || hex.slice(0, 8)),
    suite: suiteTexts[suite],
    version: active?.keyEpoch,
    versions: versions.size,
    readers: readers.size,
    ...(keyset.current.version.trustees && { trustees: keyset.members.length }),
    activeSince: activatedAt,
    dueAt: version && dueAt(timed, version),
    endsAt: version && endsAt(timed, version),
    uses: usesText(rules),
  }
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
