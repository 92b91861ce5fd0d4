/**
 * The events, versions or records of an export, in the auditor's worker. The page gets one screen of them at a time.
 *
 * Invariant: the size of an answer is bounded, whatever the events contain. Only the CSV file has them in full.
 */
import { toHex } from '@cipherlog/core'
import type { MatchedEvents, Value } from '@cipherlog/verify'
import { ExportedFiles, type ExportedFile } from '@cipherlog/verify/export/exported-files'
import type { ListedRecord, OpenedRecord } from '@cipherlog/verify/export/verify-export'
import { chartOf, type EventChart } from './event-chart.ts'
import { csvOf } from './event-csv.ts'
import { EventFields, fieldsOf, type FieldChoice } from './event-fields.ts'
import { EventTags, type ShownTag } from './event-tags.ts'
import { formsOfWord, searchForm, shownText, typedText, valuesText } from './event-text.ts'
import { rowsPerPage, viewerLimits, type ViewerLimits } from './limits.ts'
import {
  changesOf,
  listedText,
  placeOf,
  writerOf,
  type FieldChange,
  type KnownWriter,
  type ShownWriter,
} from './record-text.ts'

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
  /** That of a numbered event. */
  readonly number: number | undefined
  readonly writer: ShownWriter
  /** Who has made the write and why, if it says so. */
  readonly said: readonly string[]
  /** Only for the records of a person: the namespace, the partition and the name. */
  readonly place: string | undefined
  /** In a history, the fields that differ from the version before. For a person, all fields. */
  readonly changes: readonly FieldChange[]
  /** The viewer's own words, such as that the content is withheld. */
  readonly note: string | undefined
  readonly isListed: boolean
}

export interface ShownFile {
  readonly id: number
  readonly name: string
  readonly place: string
  readonly size: number
  readonly logTime: number
  readonly problem: string | undefined
}

export interface EventPage {
  readonly scope: MatchedEvents['scope']
  /** The rows without any filter. */
  readonly total: number
  readonly files: readonly ShownFile[]
  readonly filesLeftOut: number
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
  /** Its value is null if it is only listed. */
  readonly record: OpenedRecord
  readonly listed?: ListedRecord
  /** In a history, the value of the version before, if the file shows that. */
  previous?: Value | undefined
  readonly tags: readonly number[]
  readonly searched: string
}

const [cellLengthMax, cellLinesMax] = [120, 4]
const [detailsMax, detailLengthMax, detailLinesMax] = [200, 2000, 100]
/** An estimate for each part of a value, however small its encoding is. */
const partBytes = 64
const filesMax = 500

export class EventTable {
  readonly #limits: ViewerLimits
  readonly #events: KeptEvent[] = []
  readonly #tags = new EventTags()
  readonly #fields = new EventFields()
  readonly #fileRecords = new ExportedFiles()
  #files: readonly ExportedFile[] = []
  #writers: ReadonlyMap<string, KnownWriter> = new Map()
  #scope: EventPage['scope'] = 'events'
  #first: OpenedRecord | undefined
  #bytes = 0
  #hasSeveralPartitions = false

  constructor(limits = viewerLimits) {
    this.#limits = limits
  }

  /** Returns false if the event exceeds a limit. The table is then incomplete, and must not be shown. */
  add(record: OpenedRecord): boolean {
    const { value, tags = {}, partition = '', namespace, op, name, by, reason } = record
    if (this.#fileRecords.add(record)) return (this.#bytes += memoryOf([value, partition])) <= this.#limits.bytesMax
    const said = [by, reason, ...(op === 'append' ? [] : [namespace, name])].filter((text) => text !== undefined)
    const searched = searchForm(valuesText([value, tags, ...said]))
    this.#bytes += memoryOf([value, tags, partition, searched, ...said])
    if (this.#bytes <= this.#limits.bytesMax) this.#bytes += this.#fields.add(value)
    if (this.#events.length >= this.#limits.eventsMax || this.#bytes > this.#limits.bytesMax) return false
    const ids = Object.entries(tags).map(([name, text]) => this.#tags.add(name, text))
    this.#events.push({ id: this.#events.length, record, tags: ids, searched })
    this.#hasSeveralPartitions ||= record.partition !== (this.#first ??= record).partition
    return true
  }

  /** As {@link add}, for a record without a proven content. */
  addListed(listed: ListedRecord): boolean {
    this.#bytes += memoryOf([listed.position, listed.claimed ?? ''])
    const searched = searchForm(listedText(listed))
    this.#events.push({ id: this.#events.length, record: { ...listed, value: null }, listed, tags: [], searched })
    return this.#events.length <= this.#limits.eventsMax && this.#bytes <= this.#limits.bytesMax
  }

  get hasRows(): boolean {
    return this.#events.length + this.#files.length > 0
  }

  /** Whether a check against a trail can open further records. */
  get needsTrail(): boolean {
    return this.#events.some(({ listed }) => listed?.because === 'needs-trail')
  }

  /** Takes the result of each check that the file has passed. */
  finish({ scope, writers }: { readonly scope: EventPage['scope']; readonly writers: readonly KnownWriter[] }): void {
    this.#scope = scope
    this.#writers = new Map(writers.map((writer) => [toHex(writer.client), writer]))
    if (this.#files.length === 0) this.#files = this.#fileRecords.list()
    // After a withheld version, nobody can tell which of the two has changed a field.
    let previous: Value | undefined
    for (const event of scope === 'history' ? this.#select({ search: '', tags: [] }) : []) {
      event.previous = previous
      previous = event.listed === undefined && event.record.op === 'put' ? event.record.value : undefined
    }
  }

  file(id: number): { readonly name: string; readonly content: Blob } {
    const { name, parts } = this.#files[id]!
    return { name, content: new Blob([...parts] as BlobPart[]) }
  }

  /** @param chosen - the ids of the fields that the user wants as columns. */
  page(filter: EventFilter, from: number, isNewestFirst: boolean, chosen?: readonly number[]): EventPage {
    const found = this.#select(filter)
    // The columns do not follow the filter, so that they stay in place while the user types.
    const columns = this.#scope === 'events' ? this.#fields.columns(chosen) : []
    const paths = columns.map(({ path }) => path)
    const rows = (isNewestFirst ? found.toReversed() : found).slice(from, from + rowsPerPage)
    return {
      scope: this.#scope,
      total: this.#events.length,
      files: this.#files.slice(-filesMax).map(({ manifest, name, partition, size, problem }, i, { length }) => ({
        id: this.#files.length - length + i,
        name: shownText(name, cellLengthMax),
        place: placeOf({ namespace: manifest.namespace, ...(partition !== undefined && { partition }) }),
        size,
        logTime: manifest.logTime,
        problem,
      })),
      filesLeftOut: Math.max(0, this.#files.length - filesMax),
      matches: found.length,
      columns: [...(this.#showsPartitions ? ['Partition'] : []), ...columns.map(({ name }) => name)],
      choices: this.#fields.choices(),
      chosen: columns.map(({ id }) => id),
      rows: rows.map((event) => this.#rowOf(event, paths)),
      menus: this.#tags.menus(filter.tags),
      chart: chartOf(found.map(({ record }) => record.logTime)),
    }
  }

  details(id: number): EventDetails {
    const { record, listed } = this.#events[id]!
    const { position, logTime, client, namespace, op, name, partition, tags, by, reason, value } = record
    const fields = listed === undefined && op !== 'delete' ? [...fieldsOf(value)] : []
    const { revocation } = this.#writerOf(client)
    return {
      fields: fields
        .slice(0, detailsMax)
        .map(([name, inner]) => [shownText(name, 2 * cellLengthMax), detailText(inner, detailLinesMax)]),
      fieldsLeftOut: Math.max(0, fields.length - detailsMax),
      facts: [
        ['Log time', new Date(logTime).toISOString()],
        ...(listed === undefined ? [] : [['Content', listedText(listed, detailLengthMax)] as const]),
        ...(this.#scope === 'events' ? [] : [['Namespace', namespace] as const]),
        ...(name === undefined ? [] : [['Name', detailText(name)] as const]),
        ...(partition === undefined ? [] : [['Partition', detailText(partition)] as const]),
        ...(tags === undefined ? [] : [['Tags', detailText(tags)] as const]),
        ['Writer', toHex(client)],
        ...(revocation === undefined ? [] : [['Revocation', revocation] as const]),
        ...(by === undefined ? [] : [['By', detailText(by)] as const]),
        ...(reason === undefined ? [] : [['Reason', detailText(reason)] as const]),
        ['Position', position],
      ],
    }
  }

  csv(filter: EventFilter, caveat?: string): Blob {
    return csvOf(
      this.#select(filter).flatMap(({ record, listed }) => (listed === undefined ? [record] : [])),
      caveat,
      this.#scope !== 'events',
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

  get #showsPartitions(): boolean {
    return this.#hasSeveralPartitions && this.#scope === 'events'
  }

  #writerOf(client: Uint8Array): ShownWriter {
    return writerOf(client, this.#writers.get(toHex(client)))
  }

  #rowOf({ id, record, listed, previous, tags }: KeptEvent, paths: readonly string[]): EventRow {
    const { logTime, number, client, op, by, reason, value } = record
    const hasColumns = this.#scope === 'events' && listed === undefined
    const { changes = [], note = undefined } =
      listed !== undefined
        ? { note: listedText(listed) }
        : op === 'delete'
          ? { note: 'Deleted.' }
          : hasColumns
            ? {}
            : changesOf(value, previous)
    return {
      id,
      logTime,
      number,
      tags: tags.map((tag) => this.#tags.show(tag)),
      ...(hasColumns ? this.#cellsOf(record, paths) : { cells: [], summary: undefined, otherFields: 0 }),
      writer: this.#writerOf(client),
      said: [by, reason].flatMap((text) => (text === undefined ? [] : shownText(text, cellLengthMax))),
      place: this.#scope === 'subject' ? placeOf(record) : undefined,
      changes,
      note,
      isListed: listed !== undefined,
    }
  }

  #cellsOf(record: OpenedRecord, paths: readonly string[]): Pick<EventRow, 'cells' | 'summary' | 'otherFields'> {
    const fields = fieldsOf(record.value)
    const cells = paths.map((path) =>
      fields.has(path) ? shownText(fields.get(path)!, cellLengthMax, cellLinesMax) : '',
    )
    const isBlank = paths.length > 0 && !paths.some((path) => fields.has(path))
    if (this.#hasSeveralPartitions) cells.unshift(shownText(record.partition ?? '', cellLengthMax))
    return {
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
