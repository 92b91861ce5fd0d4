/** Finds keys that are due to be replaced by the rules of their keysets. */
import { toHex } from '@cipherlog/core'
import { type UsedVersion } from '@cipherlog/machine'
import {
  activeVersionOf,
  dueAt,
  endsAt,
  isDueByUse,
  type KeysetEntry,
  type KeyVersionEntry,
  type Registry,
} from '@cipherlog/registry'
import { type Problem } from '../../problem.ts'

/**
 * One for each key.
 * @param uses - what the logs of this node have counted. Each group of a cluster with many logs has its part.
 * @param now - milliseconds; the log's time stands still while nobody writes.
 */
export function keyProblems(registry: Pick<Registry, 'keysets'>, uses: readonly UsedVersion[], now: number): Problem[] {
  const usesOf = Map.groupBy(uses, ({ keyset }) => toHex(keyset))
  return registry.keysets().flatMap((keyset) => {
    const active = activeVersionOf(keyset)
    if (active === undefined) return []
    const id = toHex(keyset.id)
    const found = byUse(keyset, active, usesOf.get(id) ?? []) ?? byAge(keyset, active, now)
    if (found === undefined) return []
    const name = keyset.label === undefined ? id : `${id} (${keyset.label})`
    return [
      {
        code: 'key-due',
        severity: found.hasEnded ? 'critical' : 'warning',
        subject: `keyset ${id}`,
        says: `the key of keyset ${name} is due to be replaced${found.because}`,
        action: 'run cipherlog keys rotate-due',
      },
    ]
  })
}

interface Due {
  readonly hasEnded: boolean
  readonly because: string
}

function byAge(keyset: KeysetEntry, active: KeyVersionEntry, now: number): Due | undefined {
  const due = dueAt(keyset, active)
  if (due === undefined || due > now) return undefined
  const end = endsAt(keyset, active)
  const hasEnded = end !== undefined && end <= now
  const writes = hasEnded ? 'has taken no writes since' : 'takes no more writes from'
  return { hasEnded, because: ` since ${day(due)}${end === undefined ? '' : `, and ${writes} ${day(end)}`}` }
}

function byUse(keyset: KeysetEntry, { keyEpoch }: KeyVersionEntry, uses: readonly UsedVersion[]): Due | undefined {
  const own = uses.filter((use) => use.keyEpoch === keyEpoch)
  const [entries, bytes] = [sum(own.map((use) => use.entries)), sum(own.map((use) => use.bytes))]
  if (!isDueByUse(keyset, { entries, bytes })) return undefined
  const hasEnded = own.some((use) => use.hasEnded)
  const size = bytes < 1e6 ? `${bytes} bytes` : `${Math.floor(bytes / 1e6)} MB`
  const written = `: ${entries} entries with ${size} were written under it`
  return { hasEnded, because: hasEnded ? `${written}, and it takes no more` : written }
}

const sum = (numbers: readonly number[]): number => numbers.reduce((total, each) => total + each, 0)

const day = (ms: number): string => new Date(ms).toISOString().slice(0, 10)
