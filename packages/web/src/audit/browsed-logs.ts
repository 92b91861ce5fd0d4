/**
 * Lets the user browse the logs of an audit. Each log has an index, and leaves are read from the trail when they are
 * shown.
 */
import { LeafReader, type AuditedLeaf, type TrailSource } from '@cipherlog/audit'
import { labelIn } from '@cipherlog/audit/key-event-words'
import { CipherlogError, unlessThrown } from '@cipherlog/core'
import {
  detailsOf,
  indexedLeaf,
  namesClient,
  openLeafBytes,
  rowOf,
  rowsShown,
  type OpenedLeaf,
  type RecordRow,
  type RowDetails,
} from './read-leaf.ts'
import { leafOfRow, RecordIndex, type FilteredRows, type RowFilter, type TimeSpan } from './record-index.ts'
import type { LogSummary, Selection } from './thread-api.ts'

interface BrowsedLog {
  readonly source: TrailSource
  readonly index: RecordIndex
  leaves?: Promise<LeafReader>
}

export class BrowsedLogs {
  readonly #logs = new Map<string, BrowsedLog>()
  /** The labels of clients and keysets, from all logs. */
  readonly #labels = new Map<string, string>()
  #chosen: { readonly log: BrowsedLog; readonly rows: FilteredRows } | undefined

  open(name: string, source: TrailSource): void {
    this.#logs.set(name, { source, index: new RecordIndex() })
  }

  add(leaf: AuditedLeaf): void {
    const log = this.#logs.get(leaf.log ?? '')
    const found = log && indexedLeaf(leaf)
    if (log === undefined || found === undefined) return
    log.index.add(found)
    const { operation } = found
    if (operation === undefined) return
    const label = labelIn(operation)
    if (label !== undefined) this.#labels.set(...label)
  }

  summaries(): LogSummary[] {
    return [...this.#logs].flatMap(([log, { index }]) => {
      const { size, namespaces, filtersEnd } = index
      return size === 0 ? [] : [{ log, leaves: size, namespaces, filtersEnd }]
    })
  }

  select(name: string, filter: RowFilter, leaf = 0): Selection {
    const log = this.#logs.get(name)
    if (log === undefined) return { count: 0, at: 0 }
    const rows = log.index.select(filter, (id) => namesClient(filter.client ?? '', id, this.#labels))
    this.#chosen = { log, rows }
    return { count: rows.count, at: rows.before[Math.min(leaf, rows.before.length - 1)]! }
  }

  async rows(from: number, count: number): Promise<readonly RecordRow[]> {
    const { log, rows } = this.#chosen!
    const found: RecordRow[] = []
    while (found.length < count && from + found.length < rows.count) {
      const { leaf, within } = leafOfRow(rows, from + found.length)
      const inLeaf = rows.before[leaf + 1]! - rows.before[leaf]!
      const opened = await this.#leaf(log, leaf)
      const shown = opened === undefined ? [] : rowsShown(opened, rows.filter)
      for (const command of shown.slice(within, within + count - found.length)) {
        found.push(rowOf(opened!, command, this.#labels))
      }
      // A leaf that cannot be read any more keeps its place in the list.
      for (let i = Math.max(within, shown.length); i < inLeaf && found.length < count; i++) found.push(unreadable(leaf))
    }
    return found
  }

  async details(row: number): Promise<RowDetails | undefined> {
    const { log, rows } = this.#chosen!
    const { leaf, within } = leafOfRow(rows, row)
    const opened = await this.#leaf(log, leaf)
    if (opened === undefined) return undefined
    const command = rowsShown(opened, rows.filter)[within]
    return command === undefined ? undefined : detailsOf(opened, command, this.#labels)
  }

  timeline(name: string, spans: number): readonly TimeSpan[] {
    return this.#logs.get(name)?.index.timeline(spans) ?? []
  }

  leafAt(name: string, time: number): number {
    return this.#logs.get(name)?.index.leafAt(time) ?? 0
  }

  async #leaf(log: BrowsedLog, index: number): Promise<OpenedLeaf | undefined> {
    log.leaves ??= LeafReader.open(log.source)
    const bytes = await (await log.leaves).leaf(index, log.index.size)
    return bytes && unlessThrown(CipherlogError, () => openLeafBytes(bytes))
  }
}

const unreadable = (leaf: number): RecordRow => ({
  position: String(leaf),
  logTime: undefined,
  what: 'This record can no longer be read',
  client: '',
  applied: false,
  reason: 'its file is damaged or gone',
})
