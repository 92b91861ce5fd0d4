/** Writes each line of an export again from the trail, and compares it (docs/reference/protocol.md "Exports with proofs"). */
import { type Append, Appends, compareAge } from './appends.ts'
import { type EvidenceOptions, matchEvents } from './evidence.ts'
import { isRecord, Lines, positionIn } from './lines.ts'
import { type Check, checksOf } from './primitives.ts'
import type { Trails } from './trail.ts'
import { toJson } from './value.ts'

const check: Check = checksOf('exports')

export interface ExportOptions extends EvidenceOptions {
  /** The encoded entries of all groups. */
  readonly directory?: readonly Buffer[]
  readonly acceptUnreadable?: boolean
}

/** The caller must compare `since` and `until` of the result with the range that it has asked for. */
export function verifyExport(file: Buffer, trails: Trails, options: ExportOptions) {
  const lines = new Lines(file, options)
  const { version, ...scope } = lines.header
  const needsEvidence = version >= 3 || options.writerKeys || options.policyChain
  const offline = needsEvidence ? matchEvents(file, trails.trustPolicy, options) : undefined
  const appends = new Appends(trails, scope, options.directory ?? [], offline?.asOf)
  for (const checkpoint of offline?.checkpoints ?? []) trails.verifyExtends(checkpoint)
  const unshown = new Map(appends.owed)
  let oldest: Append | undefined
  let last: { line: string; digest: Buffer } | undefined
  lines.forEach((line, isLast) => {
    if (isLast) last = { line, digest: lines.digest }
    if (!isRecord(line) && (isLast || offline)) return
    const position = positionIn(line)
    const append = unshown.get(position)
    check(append, 'A record is repeated, or is no applied append of this export.')
    const content = lines.compare(line, append, trails.chain.trust.cluster)
    if (content === 'erased-or-expired') return
    unshown.delete(position)
    if (content === 'unreadable') {
      check(
        options.acceptUnreadable,
        `The record at ${position} is withheld. To accept that, pass --accept-unreadable.`,
      )
      return
    }
    appends.seeShown(append)
    if (!oldest || compareAge(append, oldest) < 0) oldest = append
  })
  const counts = { erased: 0, expired: 0, expiredAfterShown: 0 }
  for (const [position, append] of unshown) {
    const excuse = appends.excuseOf(append)
    check(excuse, `The record at ${position} is missing.`)
    counts[excuse]++
    if (excuse === 'expired' && oldest && compareAge(oldest, append) < 0) counts.expiredAfterShown++
  }
  const [{ records, unreadable }, leftOut] = [lines.shown, unshown.size]
  const totals = { records, leftOut, unreadable: version === 2 ? unreadable : undefined, digest: last?.digest }
  if (offline)
    check(offline.statedLeftOut === leftOut, 'The exporter states another number of records that are left out.')
  else check(last?.line === toJson(totals), 'The last line does not match the others.')
  const restores = appends.restores.map(({ startedAt }) => startedAt).filter((time) => time >= scope.since)
  const signed = { asOf: offline?.asOf, exporter: offline?.exporter }
  return { ...scope, ...lines.shown, ...counts, ...signed, restores: restores.toSorted((a, b) => a - b) }
}
