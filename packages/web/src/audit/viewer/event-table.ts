/**
 * The events of an export, in the auditor's worker. The page gets one screen of them at a time.
 *
 * Invariant: the size of an answer is bounded, whatever the events contain. Only the CSV file has them in full.
 */
import type { Value } from '@cipherlog/client/verify'
import type { OpenedRecord } from '@cipherlog/client/verify/export'
import { toHex } from '@cipherlog/core'
import { chartOf, type EventChart } from './event-chart.ts'
import { csvOf } from './event-csv.ts'
import { EventTags, type ShownTag } from './event-tags.ts'
import { exactText, fieldsOf, formsOfWord, plainText, searchForm, shortened } from './event-text.ts'
import { rowsPerPage, viewerLimits, type ViewerLimits } from './limits.ts'

export interface EventFilter {
  /** An event must contain each of these words. */
  readonly search: string
  /** An event must have each of these tags. */
  readonly tags: readonly number[]
  /** Log times. `until` is the first time after the range. */
  readonly since?: number | undefined
  readonly until?: number | undefined
}

export interface EventRow {
  readonly id: number
  readonly logTime: number
  readonly tags: readonly ShownTag[]
  /** One for each column. */
  readonly cells: readonly string[]
  /** The number of its fields that have no column. */
  readonly otherFields: number
}

export interface EventPage {
  readonly matches: number
  readonly columns: readonly string[]
  readonly rows: readonly EventRow[]
  readonly menus: readonly (readonly ShownTag[])[]
  readonly chart: EventChart | undefined
}

type Lines = readonly (readonly [name: string, text: string])[]

export interface EventDetails {
  readonly fields: Lines
  readonly fieldsLeftOut: number
  /** These are kept apart from the fields, so that no field can pose as one of them. */
  readonly facts: Lines
}

interface KeptEvent {
  readonly id: number
  readonly record: OpenedRecord
  readonly tags: readonly number[]
  readonly searched: string
}

const columnsMax = 5
const [nameLengthMax, cellLengthMax] = [40, 120]
const [detailsMax, detailLengthMax] = [200, 2000]
/** An estimate for each part of a value, however small its encoding is. */
const partBytes = 64

export class EventTable {
  readonly #limits: ViewerLimits
  readonly #events: KeptEvent[] = []
  readonly #tags = new EventTags()
  /** The number of events that have each field. */
  readonly #fields = new Map<string, number>()
  #bytes = 0
  #hasSeveralPartitions = false

  constructor(limits = viewerLimits) {
    this.#limits = limits
  }

  /** Returns false if the event exceeds a limit. The table is then incomplete, and must not be shown. */
  add(record: OpenedRecord): boolean {
    const { value, tags = {}, partition = '' } = record
    const fields = fieldsOf(value)
    const searched = searchForm([...Object.values(fields), ...Object.values(tags)].map(plainText).join('\n'))
    this.#bytes += memoryOf([value, tags, partition, searched])
    if (this.#events.length >= this.#limits.eventsMax || this.#bytes > this.#limits.bytesMax) return false
    for (const name of Object.keys(fields)) this.#fields.set(name, (this.#fields.get(name) ?? 0) + 1)
    const ids = Object.entries(tags).map(([name, text]) => this.#tags.add(name, text))
    this.#events.push({ id: this.#events.length, record, tags: ids, searched })
    this.#hasSeveralPartitions ||= record.partition !== this.#events[0]!.record.partition
    return true
  }

  page(filter: EventFilter, from: number, isNewestFirst: boolean): EventPage {
    const found = this.#select(filter)
    // The columns do not follow the filter, so that they stay in place while the user types.
    const names = [...this.#fields]
      .sort(([a, ofA], [b, ofB]) => ofB - ofA || (a < b ? -1 : 1))
      .slice(0, columnsMax)
      .map(([name]) => name)
    const rows = (isNewestFirst ? found.toReversed() : found).slice(from, from + rowsPerPage)
    return {
      matches: found.length,
      columns: [
        ...(this.#hasSeveralPartitions ? ['Partition'] : []),
        ...names.map((name) => shortened(plainText(name), nameLengthMax)),
      ],
      rows: rows.map((event) => this.#rowOf(event, names)),
      menus: this.#tags.menus(filter.tags),
      chart: chartOf(found.map(({ record }) => record.logTime)),
    }
  }

  details(id: number): EventDetails {
    const { position, logTime, client, partition, tags, value } = this.#events[id]!.record
    const fields = Object.entries(fieldsOf(value))
    return {
      fields: fields
        .slice(0, detailsMax)
        .map(([name, inner]) => [shortened(plainText(name), cellLengthMax), detailText(inner)]),
      fieldsLeftOut: Math.max(0, fields.length - detailsMax),
      facts: [
        ['Log time', new Date(logTime).toISOString()],
        ...(partition === undefined ? [] : [['Partition', detailText(partition)] as const]),
        ...(tags === undefined ? [] : [['Tags', detailText(tags)] as const]),
        ['Writer', toHex(client)],
        ['Position', position],
      ],
    }
  }

  csv(filter: EventFilter): Blob {
    return csvOf(this.#select(filter).map(({ record }) => record))
  }

  /** Oldest first. An export of several groups is not in that order. */
  #select({ search, tags, since = -Infinity, until = Infinity }: EventFilter): KeptEvent[] {
    const words = search.split(/\s+/).map(formsOfWord)
    const isInPartition = ({ partition = '' }: OpenedRecord, word: string): boolean =>
      this.#hasSeveralPartitions && searchForm(plainText(partition)).includes(word)
    return this.#events
      .filter(
        ({ record, searched, tags: own }) =>
          record.logTime >= since &&
          record.logTime < until &&
          tags.every((id) => own.includes(id)) &&
          words.every((forms) => forms.some((word) => searched.includes(word) || isInPartition(record, word))),
      )
      .sort((a, b) => a.record.logTime - b.record.logTime)
  }

  #rowOf({ id, record, tags }: KeptEvent, names: readonly string[]): EventRow {
    const fields = fieldsOf(record.value)
    const values = names.map((name) => (Object.hasOwn(fields, name) ? fields[name]! : ''))
    if (this.#hasSeveralPartitions) values.unshift(record.partition ?? '')
    return {
      id,
      logTime: record.logTime,
      tags: tags.map((tag) => this.#tags.show(tag)),
      cells: values.map((value) => shortened(plainText(value), cellLengthMax)),
      otherFields: Object.keys(fields).filter((name) => !names.includes(name)).length,
    }
  }
}

const detailText = (value: Value): string => shortened(exactText(value), detailLengthMax)

/** The decoder has bounded the depth of the value. */
function memoryOf(value: Value): number {
  if (typeof value === 'string' || value instanceof Uint8Array) return partBytes + value.length
  if (typeof value !== 'object' || value === null) return partBytes
  if (Array.isArray(value))
    return (value as readonly Value[]).reduce<number>((sum, inner) => sum + memoryOf(inner), partBytes)
  return Object.entries(value).reduce((sum, [name, inner]) => sum + name.length + memoryOf(inner as Value), partBytes)
}
