/** A verified export in words, for the command and the page. */
import { counted, toHex } from '@cipherlog/core'
import { valueText } from '../disclosure/disclosure-text.ts'
import type { MatchedEvents } from './event-check.ts'
import type { ProvenExport } from './verify-export.ts'

type Fact = readonly [label: string, text: string]

export interface ExportText {
  readonly facts: readonly Fact[]
  /** `valid`, with its conditions. */
  readonly verdict: string
  /** Whether the verdict has no condition. */
  readonly isPlain: boolean
}

/** The offline verdict. It never says "valid". */
export interface EventsText {
  readonly facts: readonly Fact[]
  readonly headline: string
  readonly says: string
}

const leftOutShownMax = 10

/** For a self-contained export, unless witnesses or the user's earlier evidence bind the history. */
export const otherHistory = "Whoever holds the nodes' and writers' keys could have made another history."

export function eventsText(matched: MatchedEvents): EventsText {
  const { records, statedLeftOut, unreadable, exporter, asOf, writers } = matched
  const events = records === 1 ? 'This event matches' : `These ${records} events match`
  const sentences = [
    records === 0
      ? 'The file has no events, so it proves nothing offline.'
      : `${events} a log that the cluster has signed${matched.binding === 'writer' ? ', if the writers were honest' : ''}.`,
    `${exporterText(exporter, 'Client')} states that it left out ${statedLeftOut || 'none'}${unreadable === 0 ? '' : `, and could not open ${unreadable}`}, as of ${time(asOf)}.`,
    ...(matched.isPartitionChecked
      ? []
      : ['Only the file names the partition, so compare its id with the one that you have noted.']),
    ...(matched.restores.length === 0
      ? []
      : [
          "The file names a restore, which operators alone sign. Only the writers' keys, your own policy chain or a trail can show that they have not invented it with its events.",
        ]),
    ...(matched.isWitnessed ? [] : [otherHistory]),
  ]
  return {
    headline: 'Not checked for missing events',
    says: sentences.join(' '),
    facts: [
      ...scopeFacts(matched),
      ['records', `${records} in the file`],
      ...writers
        .slice(0, leftOutShownMax)
        .map(({ client, key }): Fact => ['writer', `client ${toHex(client)}, with the key ${toHex(key)}`]),
      ...further(writers.length - leftOutShownMax, 'further key', 'writer'),
      ...matched.restores.map(({ startedAt }) => restoreFact(startedAt)),
      ...matched.operatorChanges.map(({ event, threshold, keys }): Fact => [
        'operators',
        `since key event ${event}: ${threshold} of ${keys.map((key) => toHex(key)).join(', ')}`,
      ]),
    ],
  }
}

const exporterText = ({ client, label }: MatchedEvents['exporter'], noun: string): string =>
  `${noun} ${toHex(client)}${label === undefined ? '' : ` (${valueText(label)})`}`

const further = (count: number, noun: string, label = 'left out'): Fact[] =>
  count > 0 ? [[label, counted(count, noun)]] : []

const restoreFact = (at: number): Fact => [
  'restore',
  `at ${time(at)}: the records that it has lost, if any, are in no export`,
]

function scopeFacts({ namespace, partitionId, partition, since, until }: MatchedEvents | ProvenExport): Fact[] {
  const sealedAs = partition === undefined ? '' : `, sealed as ${valueText(partition)}`
  return [
    ['namespace', namespace],
    ['partition', partitionId === undefined ? 'all' : `${partitionId}${sealedAs}`],
    ['range', `from ${time(since)} until ${time(until)}`],
  ]
}

function omissionFact({ because, logTime, records }: ProvenExport['omissions'][number]): Fact {
  const cause = {
    'subject erased': `their subject was erased at ${time(logTime)}`,
    'partition erased': `their partition was erased at ${time(logTime)}`,
    expired: `they were past their retention, and the newest is of ${time(logTime)}`,
  }[because]
  return ['cause', `${counted(records, 'record')}: ${cause}`]
}

export function exportText(
  verified: ProvenExport & {
    readonly trail: { readonly origin: string | undefined; readonly cosignedAt: number | undefined }
  },
  positionText = (position: string): string => position,
): ExportText {
  const { records, erased, expired, unreadable, trail, exporter, asOf } = verified
  const leftOut = ({ position, logTime }: { position: string; logTime: number }, why: string): Fact => [
    'left out',
    `${positionText(position)} of ${time(logTime)}: ${why}`,
  ]
  // Programs read these words in the verdict of a plain export.
  const plain = exporter === undefined ? 'valid' : 'valid and complete against this trail'
  const verdict = verified.binding === 'committed' ? plain : `${plain}, if its writers were honest`
  const signed: Fact[] =
    exporter === undefined
      ? []
      : [
          ['exporter', `${exporterText(exporter, 'client')}, as of ${time(asOf!)}`],
          ...verified.omissions.map(omissionFact),
        ]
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
      ...scopeFacts(verified),
      ['records', `${records} in the file, ${erased} erased, ${expired} past their retention`],
      ...signed,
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
      ...verified.restores.map(restoreFact),
      ['trail', `${trail.origin}, cosigned ${time(trail.cosignedAt! * 1000)}`],
      ['verdicts', verified.verdicts === 'recomputed' ? 'recomputed' : 'as the replicas have signed them'],
    ],
    verdict: gaps.length === 0 ? verdict : `${verdict}, but ${gaps.join(', and ')}`,
    isPlain: gaps.length === 0 && verdict === plain,
  }
}

const time = (ms: number): string => new Date(ms).toISOString()
