/** Warns before certificates, key versions and grants expire. */
import { X509Certificate } from 'node:crypto'
import { toHex, type Clock } from '@cipherlog/core'
import { keyEnds } from '@cipherlog/format/key-rules'
import {
  activeVersionOf,
  dueAt,
  endsAt,
  isDueByUse,
  isRotationWithheld,
  type KeysetEntry,
  type KeyVersionEntry,
  type Registry,
} from '@cipherlog/registry'
import { Gauge, type Registry as Metrics } from 'prom-client'
import type { UsedVersion } from '@cipherlog/machine'
import type { Problem } from '../../problem.ts'
import type { TlsIdentity } from '../net/tls.ts'

const dayMs = 86_400_000
const certificateWarnMs = 14 * dayMs
const grantWarnMs = 7 * dayMs
/** A cluster may have many thousand clients, so their grants are scanned only once a minute. */
const refreshEveryMs = 60_000

export interface ExpiriesOptions {
  /** Peer id in hex. */
  readonly selfId: string
  readonly clock: Pick<Clock, 'now' | 'monotonic'>
  readonly registry: () => Pick<Registry, 'keysets' | 'clients'>
}

interface Grants {
  /** The next time at which a grant expires. */
  readonly nextAt: number | undefined
  /** The clients with a grant that expires soon, earliest first. */
  readonly soon: readonly { readonly client: string; readonly at: number }[]
}

export class Expiries {
  readonly #options: ExpiriesOptions
  #certificateAt = Infinity
  #isOwnCertificate = false
  #grants: Grants = { nextAt: undefined, soon: [] }
  #refreshedAt = -Infinity

  constructor(options: ExpiriesOptions) {
    this.#options = options
  }

  /** Records the active certificates. @param isOwn - whether this node generated them. @returns `identities`. */
  certificates(identities: readonly TlsIdentity[], isOwn: boolean): readonly TlsIdentity[] {
    const ends = identities.map(({ certificate }) => new X509Certificate(certificate).validToDate.getTime())
    this.#certificateAt = Math.min(...ends)
    this.#isOwnCertificate = isOwn
    return identities
  }

  problems(): readonly Problem[] {
    return [...this.#certificateProblems(), ...this.#grantProblems()]
  }

  observe(metrics: Metrics): void {
    const next = () => this.#next()
    new Gauge({
      name: 'cipherlog_next_end_time_seconds',
      help: 'Unix time at which the next certificate, grant or key of its kind expires, or a key is due for rotation; NaN if none does.',
      labelNames: ['what'],
      registers: [metrics],
      collect() {
        for (const [what, at] of Object.entries(next())) this.set({ what }, at === undefined ? NaN : at / 1000)
      },
    })
  }

  #next(): Readonly<Record<string, number | undefined>> {
    const active = this.#options
      .registry()
      .keysets()
      .flatMap((keyset) => {
        const version = activeVersionOf(keyset)
        return version === undefined ? [] : [{ due: dueAt(keyset, version), end: endsAt(keyset, version) }]
      })
    return {
      certificate: this.#certificateAt,
      grant: this.#refresh().nextAt,
      'key-due': earliest(active.map(({ due }) => due)),
      key: earliest(active.map(({ end }) => end)),
    }
  }

  #certificateProblems(): Problem[] {
    const left = this.#certificateAt - this.#options.clock.now()
    if (left > certificateWarnMs) return []
    return [
      {
        code: 'certificate-ends',
        severity: left > 0 ? 'warning' : 'critical',
        subject: `replica ${this.#options.selfId}`,
        says: `the certificate of this replica's API ${left > 0 ? 'expires' : 'expired'} on ${day(this.#certificateAt)}`,
        action: this.#isOwnCertificate
          ? 'restart this node: it then generates a new one'
          : 'replace the files that tls.cert_file and tls.key_file name, and send SIGHUP',
      },
    ]
  }

  #grantProblems(): Problem[] {
    const { soon } = this.#refresh()
    const [first] = soon
    if (first === undefined) return []
    const others = soon.length === 1 ? '' : `, and those of ${soon.length - 1} other clients within a week`
    return [
      {
        code: 'grant-ends',
        severity: 'info',
        subject: 'cluster',
        says: `a grant of client ${first.client} expires on ${day(first.at)}${others}`,
        action: 'run cipherlog clients grant to extend the grants that are still needed',
      },
    ]
  }

  #refresh(): Grants {
    const { clock, registry } = this.#options
    if (clock.monotonic() - this.#refreshedAt < refreshEveryMs) return this.#grants
    this.#refreshedAt = clock.monotonic()
    const now = clock.now()
    const ending = registry()
      .clients()
      .flatMap(({ id, label, grants, revoked }) => {
        if (revoked !== undefined) return []
        const at = earliest(
          grants.map(({ notAfter }) => (notAfter !== undefined && notAfter > now ? notAfter : undefined)),
        )
        return at === undefined ? [] : [{ client: label === undefined ? toHex(id) : `${toHex(id)} (${label})`, at }]
      })
      .sort((a, b) => a.at - b.at)
    this.#grants = { nextAt: ending[0]?.at, soon: ending.filter(({ at }) => at - now < grantWarnMs) }
    return this.#grants
  }
}

function earliest(times: readonly (number | undefined)[]): number | undefined {
  const known = times.filter((at) => at !== undefined)
  // Spreading them into Math.min could exceed the limit on arguments.
  return known.length === 0 ? undefined : known.reduce((a, b) => Math.min(a, b))
}

/**
 * Returns one problem for each key that is due: by the rules of its keyset, by a nearly full slice, or because it is revoked.
 * @param uses - the use that the logs of this node have counted. In a cluster with many logs, each group counts its own
 *   part.
 * @param now - the host's time in milliseconds, because the log's time does not advance while nobody writes.
 */
export function keyProblems(
  registry: Pick<Registry, 'keysets' | 'namespaces'>,
  uses: readonly UsedVersion[],
  now: number,
): Problem[] {
  const usesOf = Map.groupBy(uses, ({ keyset }) => toHex(keyset))
  return registry.keysets().flatMap((keyset) => {
    const active = activeVersionOf(keyset)
    const id = toHex(keyset.id)
    const own = (usesOf.get(id) ?? []).filter((use) => use.keyEpoch === active?.keyEpoch)
    const found = active ? (byUse(keyset, own) ?? byAge(keyset, active, now) ?? bySlice(own)) : byRevocation(keyset)
    if (found === undefined) return []
    const sealed = registry.namespaces().filter((namespace) => toHex(namespace.keyset) === id)
    if (active === undefined && sealed.length === 0) return []
    const label = keyset.label ?? sealed[0]?.name
    const name = label === undefined ? id : `${id} (${label})`
    return [
      {
        code: 'key-due',
        severity: found.hasEnded ? 'critical' : 'warning',
        subject: `keyset ${id}`,
        says: `the key of keyset ${name} is due to be replaced${found.because}`,
        action: own.some(isRotationWithheld)
          ? 'a cell has at most one slice left, so add to new cells or run cipherlog keys rekey, and then run cipherlog keys rotate'
          : `run cipherlog keys ${active ? 'rotate-due' : `rotate ${id} --grace 0s`}`,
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

/** A key of trustees cannot be rotated, and operators who have also retired the version want no more writes. */
function byRevocation({ current }: KeysetEntry): Due | undefined {
  const { keyEpoch, compromised, version, end } = current
  if (compromised === undefined || version.trustees !== undefined) return undefined
  if (end === keyEnds.retired || end === keyEnds.destroyed) return undefined
  return { hasEnded: true, because: `: version ${keyEpoch} is compromised, and takes no writes` }
}

function bySlice(own: readonly UsedVersion[]): Due | undefined {
  if (!own.some((use) => use.hasFullSlice)) return undefined
  return {
    hasEnded: false,
    because: ": a vector's cell has at least 90% of the contributions that one key version allows",
  }
}

function byUse(keyset: KeysetEntry, own: readonly UsedVersion[]): Due | undefined {
  const [entries, bytes] = [sum(own.map((use) => use.entries)), sum(own.map((use) => use.bytes))]
  if (!isDueByUse(keyset, { entries, bytes })) return undefined
  const hasEnded = own.some((use) => use.hasEnded)
  const size = bytes < 1e6 ? `${bytes} bytes` : `${Math.floor(bytes / 1e6)} MB`
  const written = `: ${entries} entries with ${size} were written under it`
  return { hasEnded, because: hasEnded ? `${written}, and it takes no more` : written }
}

const sum = (numbers: readonly number[]): number => numbers.reduce((total, each) => total + each, 0)

const day = (ms: number): string => new Date(ms).toISOString().slice(0, 10)
