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
import { EventFields, fieldsOf, type FieldChoice } from './event-fields.ts'
import { EventTags, type ShownTag } from './event-tags.ts'
import { formsOfWord, searchForm, shownText, typedText, valuesText } from './event-text.ts'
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
  /** The whole value, for an event that has none of the columns. */
  readonly summary: string | undefined
  /** The number of its fields that have no column. */
  readonly otherFields: number
}

export interface EventPage {
  readonly matches: number
  readonly columns: readonly string[]
  readonly choices: readonly FieldChoice[]
  /** The ids of the choices that have a column. */
  readonly chosen: readonly number[]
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

const [cellLengthMax, cellLinesMax] = [120, 4]
const [detailsMax, detailLengthMax, detailLinesMax] = [200, 2000, 100]
/** An estimate for each part of a value, however small its encoding is. */
const partBytes = 64

export class EventTable {
  readonly #limits: ViewerLimits
  readonly #events: KeptEvent[] = []
  readonly #tags = new EventTags()
  readonly #fields = new EventFields()
  #bytes = 0
  #hasSeveralPartitions = false

  constructor(limits = viewerLimits) {
    this.#limits = limits
  }

  /** Returns false if the event exceeds a limit. The table is then incomplete, and must not be shown. */
  add(record: OpenedRecord): boolean {
    const { value, tags = {}, partition = '', by, reason } = record
    const said = [by, reason].filter((text) => text !== undefined)
    const searched = searchForm(valuesText([value, tags, ...said]))
    this.#bytes += memoryOf([value, tags, partition, searched, ...said])
    if (this.#bytes <= this.#limits.bytesMax) this.#bytes += this.#fields.add(value)
    if (this.#events.length >= this.#limits.eventsMax || this.#bytes > this.#limits.bytesMax) return false
    const ids = Object.entries(tags).map(([name, text]) => this.#tags.add(name, text))
    this.#events.push({ id: this.#events.length, record, tags: ids, searched })
    this.#hasSeveralPartitions ||= record.partition !== this.#events[0]!.record.partition
    return true
  }

  /** @param chosen - the ids of the fields that the user wants as columns. */
  page(filter: EventFilter, from: number, isNewestFirst: boolean, chosen?: readonly number[]): EventPage {
    const found = this.#select(filter)
    // The columns do not follow the filter, so that they stay in place while the user types.
    const columns = this.#fields.columns(chosen)
    const paths = columns.map(({ path }) => path)
    const rows = (isNewestFirst ? found.toReversed() : found).slice(from, from + rowsPerPage)
    return {
      matches: found.length,
      columns: [...(this.#hasSeveralPartitions ? ['Partition'] : []), ...columns.map(({ name }) => name)],
      choices: this.#fields.choices(),
      chosen: columns.map(({ id }) => id),
      rows: rows.map((event) => this.#rowOf(event, paths)),
      menus: this.#tags.menus(filter.tags),
      chart: chartOf(found.map(({ record }) => record.logTime)),
    }
  }

  details(id: number): EventDetails {
    const { position, logTime, client, partition, tags, by, reason, value } = this.#events[id]!.record
    const fields = [...fieldsOf(value)]
    return {
      fields: fields
        .slice(0, detailsMax)
        .map(([name, inner]) => [shownText(name, 2 * cellLengthMax), detailText(inner, detailLinesMax)]),
      fieldsLeftOut: Math.max(0, fields.length - detailsMax),
      facts: [
        ['Log time', new Date(logTime).toISOString()],
        ...(partition === undefined ? [] : [['Partition', detailText(partition)] as const]),
        ...(tags === undefined ? [] : [['Tags', detailText(tags)] as const]),
        ['Writer', toHex(client)],
        ...(by === undefined ? [] : [['By', detailText(by)] as const]),
        ...(reason === undefined ? [] : [['Reason', detailText(reason)] as const]),
        ['Position', position],
      ],
    }
  }

  csv(filter: EventFilter, caveat?: string): Blob {
    return csvOf(
      this.#select(filter).map(({ record }) => record),
      caveat,
    )
  }

  /** Oldest first. An export of several groups is not in that order. */
  #select({ search, tags, since = -Infinity, until = Infinity }: EventFilter): KeptEvent[] {
    const words = search.split(/\s+/).map(formsOfWord)
    const isInPartition = ({ partition = '' }: OpenedRecord, word: string): boolean =>
      this.#hasSeveralPartitions && searchForm(partition).includes(word)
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

  #rowOf({ id, record, tags }: KeptEvent, paths: readonly string[]): EventRow {
    const fields = fieldsOf(record.value)
    const cells = paths.map((path) =>
      fields.has(path) ? shownText(fields.get(path)!, cellLengthMax, cellLinesMax) : '',
    )
    const isBlank = paths.length > 0 && !paths.some((path) => fields.has(path))
    if (this.#hasSeveralPartitions) cells.unshift(shownText(record.partition ?? '', cellLengthMax))
    return {
      id,
      logTime: record.logTime,
      tags: tags.map((tag) => this.#tags.show(tag)),
      cells: isBlank ? cells.slice(0, -paths.length) : cells,
      summary: isBlank ? shownText(record.value, cellLengthMax, cellLinesMax) : undefined,
      otherFields: isBlank ? 0 : fields.size - paths.filter((path) => fields.has(path)).length,
    }
  }
}

const detailText = (value: Value, linesMax = 1): string => shownText(typedText(value), detailLengthMax, linesMax)

/** The decoder has bounded the depth of the value. */
function memoryOf(value: Value): number {
  if (typeof value === 'string' || value instanceof Uint8Array) return partBytes + value.length
  if (typeof value !== 'object' || value === null) return partBytes
  if (Array.isArray(value))
    return (value as readonly Value[]).reduce<number>((sum, inner) => sum + memoryOf(inner), partBytes)
  return Object.entries(value).reduce((sum, [name, inner]) => sum + name.length + memoryOf(inner as Value), partBytes)
}
