/** A verified export in words, for the command and the page. */
import { counted, toHex } from '@cipherlog/core'
import { valueText } from '../disclosure/disclosure-text.ts'
import type { ProvenExport } from './verify-export.ts'

type Fact = readonly [label: string, text: string]

export interface ExportText {
  readonly facts: readonly Fact[]
  /** `valid`, with its conditions. */
  readonly verdict: string
}

const leftOutShownMax = 10

export function exportText(
  verified: ProvenExport & {
    readonly trail: { readonly origin: string | undefined; readonly cosignedAt: number | undefined }
  },
  positionText = (position: string): string => position,
): ExportText {
  const { namespace, partitionId, partition, since, until, records, erased, expired, unreadable, trail } = verified
  const leftOut = ({ position, logTime }: { position: string; logTime: number }, why: string): Fact => [
    'left out',
    `${positionText(position)} of ${time(logTime)}: ${why}`,
  ]
  const further = (count: number, noun: string, label = 'left out'): Fact[] =>
    count > 0 ? [[label, counted(count, noun)]] : []
  const sealedAs = partition === undefined ? '' : `, sealed as ${valueText(partition)}`
  const verdict = verified.binding === 'committed' ? 'valid' : 'valid, if its writers were honest'
  const { expiredAfterShown, erasedPartitions } = verified
  const erasures = verified.partitionErasures.slice(0, leftOutShownMax)
  const gaps = [
    ...(unreadable === 0 ? [] : [`without the content of ${counted(unreadable, 'record')}`]),
    ...(expiredAfterShown === 0
      ? []
      : [`${counted(expiredAfterShown, 'expired record')} may have been cut out, because the file shows an older one`]),
  ]
  return {
    facts: [
      ['namespace', namespace],
      ['partition', partitionId === undefined ? 'all' : `${partitionId}${sealedAs}`],
      ['range', `from ${time(since)} until ${time(until)}`],
      ['records', `${records} in the file, ${erased} erased, ${expired} past their retention`],
      ...verified.leftOut.slice(0, leftOutShownMax).map((each) => leftOut(each, each.because)),
      ...further(erased + expired - leftOutShownMax, 'further record'),
      ...verified.unreadableRecords.map((each) =>
        leftOut(each, `listed as unreadable, written by client ${toHex(each.client)}`),
      ),
      ...further(unreadable - verified.unreadableRecords.length, 'further unreadable record'),
      ...erasures.map((each): Fact => [
        'erasure',
        `of the whole partition ${each.partitionId} at ${time(each.logTime)}`,
      ]),
      ...further(erasedPartitions - erasures.length, 'further partition', 'erasure'),
      ...verified.restores.map((at): Fact => [
        'restore',
        `at ${time(at)}: the records that it has lost, if any, are in no export`,
      ]),
      ['trail', `${trail.origin}, cosigned ${time(trail.cosignedAt! * 1000)}`],
      ['verdicts', verified.verdicts === 'recomputed' ? 'recomputed' : 'as the replicas have signed them'],
    ],
    verdict: gaps.length === 0 ? verdict : `${verdict}, but ${gaps.join(', and ')}`,
  }
}

const time = (ms: number): string => new Date(ms).toISOString()
