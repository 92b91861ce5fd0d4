/** A verified export in words, for the command and the page. */
import { counted, fromHex, PolicyError, toHex, VerificationError } from '@cipherlog/core'
import { valueText } from '../disclosure/disclosure-text.ts'
import type { MatchedEvents } from './event-check.ts'
import type { ExportWriter, ProvenExport } from './verify-export.ts'

type Fact = readonly [label: string, text: string]

export interface ExportText {
  readonly facts: readonly Fact[]
  /** `valid`, with its conditions. */
  readonly verdict: string
  /** Whether the verdict has no condition. */
  readonly isPlain: boolean
  /** {@link otherHistory}, if it applies. Show it after the verdict. */
  readonly caveat: string | undefined
}

/** The offline verdict. It never says "valid", and its headline says what was proven. */
export interface EventsText {
  readonly facts: readonly Fact[]
  readonly headline: string
  readonly says: string
}

const leftOutShownMax = 10
const entriesShownMax = 50

/** For a self-contained export, unless `isWitnessed` or `isHistoryBound` is true. */
export const otherHistory =
  "Whoever holds the nodes' and writers' keys could have made another history. To rule that out, require witnesses in your trust policy, or check the export against a trail and the state of your own `audit watch` from after the export."

const recentMs = 60_000

const nouns = { events: 'event', history: 'version', subject: 'record' } as const

function offlineHeadline({ scope, records, numbers, checkedForMissing, ...matched }: MatchedEvents): string {
  if (!checkedForMissing) {
    if (records === 0) return 'The file proves no record'
    return `${records === 1 ? `This ${nouns[scope]} is` : `These ${records} ${nouns[scope]}s are`} authentic`
  }
  const { first, last } = numbers!
  // The exporter chooses the range, and could leave out the newest events by ending it early.
  const upTo = matched.asOf - matched.until > recentMs ? ` before ${time(matched.until)}` : ''
  if (last < first) return `The range has no event${upTo}, and none is missing`
  const events = first === last ? `Event ${first}` : `Events ${first} to ${last}`
  const withheld = matched.statedLeftOut + matched.unreadable + matched.withheld + matched.unproven
  return `${events}, and none is missing${upTo}${withheld === 0 ? '' : `, but ${withheld} ${withheld === 1 ? 'is' : 'are'} withheld`}`
}

/** What the offline verdict rests on, and what it leaves open. */
function offlineBasis(matched: MatchedEvents): string[] {
  const { numbers, records, statedLeftOut, unreadable, exporter, asOf } = matched
  const ifHonest = matched.binding === 'writer' ? ', if the writers were honest' : ''
  const ofRecords = `${records === 1 ? 'The content matches' : 'The contents match'} a log that the cluster has signed${ifHonest}.`
  const claims = [
    ...(statedLeftOut === 0 ? [] : [`${statedLeftOut} ${statedLeftOut === 1 ? 'is' : 'are'} erased or expired`]),
    ...(unreadable === 0 ? [] : [`nobody can open ${unreadable}`]),
  ]
  const isPartlyNumbered = numbers !== undefined && numbers.last > numbers.first && matched.unproven === 0
  return [
    ...(records === 0 ? [] : [ofRecords]),
    matched.checkedForMissing
      ? `A majority of the replicas has signed the numbers, which cover the time from ${matched.since === 0 ? 'the start of the log' : time(matched.since)} until ${time(matched.until)}, as of ${time(asOf)}.`
      : `The file was not checked for missing ${nouns[matched.scope]}s, which needs a trail.`,
    ...(!matched.checkedForMissing && isPartlyNumbered
      ? [`The events with the numbers ${numbers.first} to ${numbers.last} have no gap between them.`]
      : []),
    ...(claims.length === 0
      ? []
      : [
          `${exporterText(exporter, 'Client')} states that ${claims.join(', and that ')}. Only a trail can confirm an erasure or an expiry.`,
        ]),
    ...gapsOf(matched).map((gap) => `The file is ${gap}.`),
    ...limitsOf(matched),
    ...(!matched.isPartitionChecked
      ? ['Only the file names the partition, so compare its id with the one that you have noted.']
      : matched.checkedForMissing && !matched.isNamespaceChecked
        ? ['Only the file names the namespace, so check that it is the one that you have asked for.']
        : []),
  ]
}

function gapsOf({ withheld, unproven }: MatchedEvents | ProvenExport): string[] {
  return [
    ...(withheld === 0 ? [] : [`without the content of ${counted(withheld, 'record')} that the exporter has withheld`]),
    ...(unproven === 0 ? [] : [`without a proof of ${counted(unproven, 'record')}`]),
  ]
}

/** What no check of a history or of a subject's records can show. */
function limitsOf({ scope }: MatchedEvents | ProvenExport): string[] {
  if (scope === 'history') return ['Only the exporter knows that it has listed all stored keys of the name.']
  if (scope === 'events') return []
  return [
    'Only the exporter ties these ids to the person. Records without a subject, sums, polls and rejected writes are not covered.',
  ]
}

export function eventsText(matched: MatchedEvents): EventsText {
  const { exporter, asOf, writers } = matched
  const sentences = [
    ...offlineBasis(matched),
    ...(writers.length === 0 ? [] : ['Without a trail, it is unknown whether a writer was revoked.']),
    ...(matched.restores.length === 0
      ? []
      : [
          "The file names a restore, which operators alone sign. Only the writers' keys, your own policy chain or a trail can show that they have not invented it with its events.",
        ]),
    ...(matched.isWitnessed ? [] : [otherHistory]),
  ]
  return {
    headline: offlineHeadline(matched),
    says: sentences.join(' '),
    facts: [
      ...scopeFacts(matched),
      ['records', `${matched.records} in the file`],
      ['exporter', `${exporterText(exporter, 'client')}, as of ${time(asOf)}`],
      ...writers
        .slice(0, leftOutShownMax)
        .map((writer): Fact => ['writer', `${writerText(writer)}, with the key ${toHex(writer.key)}`]),
      ...further(writers.length - leftOutShownMax, 'further key', 'writer'),
      ...matched.restores.map(({ startedAt }) => restoreFact(startedAt)),
      ...matched.operatorChanges.map(({ event, threshold, keys }): Fact => [
        'operators',
        `since key event ${event}: ${threshold} of ${keys.map((key) => toHex(key)).join(', ')}`,
      ]),
    ],
  }
}

/** The refusal for a user who has demanded that an export is complete, and has given no trail. */
export function notComplete(matched: MatchedEvents): PolicyError | VerificationError {
  const { checkedForMissing, records, numbers } = matched
  const lacksOnlyNames = checkedForMissing && records === numbers!.last - numbers!.first + 1
  const remedy = lacksOnlyNames
    ? 'Only the file says whose events these are. Name those that you have asked for, with --known, or with --namespace and --partition-id.'
    : 'Only a trail shows that the export is complete. Name one, or accept this result with --events-only.'
  const message = `${offlineHeadline(matched)}. ${remedy}`
  return lacksOnlyNames
    ? new VerificationError('ERR_EXPORT_SCOPE', message)
    : new PolicyError('ERR_EXPORT_NEEDS_TRAIL', message)
}

const exporterText = ({ client, label }: Pick<ExportWriter, 'client' | 'label'>, noun: string): string =>
  `${noun} ${toHex(client)}${label === undefined ? '' : ` (${valueText(label)})`}`

function writerText(writer: ExportWriter): string {
  const { records, revocation } = writer
  const revoked =
    revocation && `; REVOKED at ${time(revocation.logTime)}, with the reason ${valueText(revocation.reason)}`
  return `${exporterText(writer, 'client')}: ${counted(records, 'record')}${revoked ?? ''}`
}

function historyFacts({ writers, timeline }: ProvenExport): Fact[] {
  const shown = writers.filter(({ revocation }, i) => revocation !== undefined || i < leftOutShownMax)
  return [
    ...shown.map((writer): Fact => ['writer', writerText(writer)]),
    ...further(writers.length - shown.length, 'further client', 'writer'),
    ...(timeline.length > entriesShownMax
      ? [['timeline', `the newest ${entriesShownMax} of ${timeline.length} entries:`] as const]
      : []),
    ...timeline.slice(-entriesShownMax).map(({ logTime, says }): Fact => ['timeline', `${time(logTime)}  ${says}`]),
  ]
}

const further = (count: number, noun: string, label = 'left out'): Fact[] =>
  count > 0 ? [[label, counted(count, noun)]] : []

const restoreFact = (at: number): Fact => [
  'restore',
  `at ${time(at)}: the records that it has lost, if any, are in no export`,
]

function scopeFacts(found: MatchedEvents | ProvenExport): Fact[] {
  const { namespace, partitionId, partition, name, keys, subjects, namespaces, since, until } = found
  const range: Fact = ['range', `from ${time(since)} until ${time(until)}`]
  if (subjects !== undefined)
    return [['subject', subjects.join(', ')], ['searched', namespaces?.join(', ') ?? 'all namespaces'], range]
  if (keys !== undefined) {
    const sealed: Fact[] =
      name === undefined
        ? []
        : [['name', `${valueText(name)}${partition === undefined ? '' : ` in ${valueText(partition)}`}`]]
    return [['namespace', namespace], ...sealed, ['keys', keys.join(', ')], range]
  }
  const sealedAs = partition === undefined ? '' : `, sealed as ${valueText(partition)}`
  return [
    ['namespace', namespace],
    ['partition', partitionId === undefined ? 'all' : `${partitionId}${sealedAs}`],
    range,
  ]
}

function omissionFact({ because, logTime, records, eraser }: ProvenExport['omissions'][number]): Fact {
  const cause = {
    'subject erased': `their subject was erased at ${time(logTime)}`,
    'partition erased': `their partition was erased at ${time(logTime)}`,
    'name erased': `their name was erased at ${time(logTime)}`,
    expired: `they were past their retention, and the newest is of ${time(logTime)}`,
  }[because]
  const by = eraser ? exporterText({ client: fromHex(eraser.id), label: eraser.label }, 'client') : 'a restore'
  return ['cause', `${counted(records, 'record')}: ${cause}${because === 'expired' ? '' : `, by ${by}`}`]
}

const completeFor = { events: '', history: ' for these stored keys', subject: ' for these ids' }

export function exportText(
  verified: ProvenExport & {
    readonly trail: { readonly origin: string | undefined; readonly cosignedAt: number | undefined }
  },
  positionText = (position: string): string => position,
): ExportText {
  const { records, erased, expired, unreadable, trail, exporter, asOf, numbers, withoutSubject = [] } = verified
  const leftOut = ({ position, logTime }: { position: string; logTime: number }, why: string): Fact => [
    'left out',
    `${positionText(position)} of ${time(logTime)}: ${why}`,
  ]
  const only = verified.namespaces === undefined ? '' : `, but only in ${verified.namespaces.join(', ')}`
  // Programs read these words in the verdict of a plain export.
  const plain =
    exporter === undefined ? 'valid' : `valid and complete against this trail${completeFor[verified.scope]}${only}`
  const verdict = verified.binding === 'committed' ? plain : `${plain}, if its writers were honest`
  const signed: Fact[] =
    exporter === undefined ? [] : [['exporter', `${exporterText(exporter, 'client')}, as of ${time(asOf!)}`]]
  const { expiredAfterShown, erasedPartitions } = verified
  const erasures = verified.partitionErasures.slice(0, leftOutShownMax)
  const gaps = [
    ...(unreadable === 0 ? [] : [`without the content of ${counted(unreadable, 'record')}`]),
    ...gapsOf(verified),
    ...(expiredAfterShown === 0
      ? []
      : [`${counted(expiredAfterShown, 'expired record')} may have been cut out, because the file shows an older one`]),
  ]
  return {
    facts: [
      ...scopeFacts(verified),
      ['records', `${records} in the file, ${erased} erased, ${expired} past their retention`],
      ...(numbers === undefined || numbers.last < numbers.first
        ? []
        : [['numbers', `${numbers.first} to ${numbers.last}`] as const]),
      ...limitsOf(verified).map((limit): Fact => ['limit', limit]),
      ...(withoutSubject.length === 0
        ? []
        : [['limit', `There are records without a subject in ${withoutSubject.join(', ')}.`] as const]),
      ...signed,
      ...verified.omissions.map(omissionFact),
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
      ...historyFacts(verified),
      ['trail', `${trail.origin}, cosigned ${time(trail.cosignedAt! * 1000)}`],
      ['verdicts', verified.verdicts === 'recomputed' ? 'recomputed' : 'as the replicas have signed them'],
    ],
    verdict: gaps.length === 0 ? verdict : `${verdict}, but ${gaps.join(', and ')}`,
    isPlain: gaps.length === 0 && only === '' && verdict === plain,
    caveat: exporter === undefined || verified.isHistoryBound ? undefined : otherHistory,
  }
}

const time = (ms: number): string => new Date(ms).toISOString()
