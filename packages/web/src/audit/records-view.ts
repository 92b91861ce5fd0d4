/** The records of an audited trail, with filters, a jump to a position or time, and the details of one record. */
import { commandsPerBundleMax } from '@cipherlog/format'
import { readTime } from '@cipherlog/value/fields'
import { html, nothing, render, type TemplateResult } from 'lit-html'
import { countOfText, countText } from '../shell/text.ts'
import { LongList } from './long-list.ts'
import { momentText } from './moment.ts'
import type { RecordRow, RowDetails } from './read-leaf.ts'
import type { RowFilter } from './record-index.ts'
import type { LogSummary } from './thread-api.ts'
import type { ThreadClient } from './thread-client.ts'
import { timelineView } from './timeline-view.ts'

const choices: readonly (readonly [show: RowFilter['show'], name: string])[] = [
  ['records', 'Records'],
  ['rejected', 'Rejected'],
  ['keys', 'Key events'],
  ['all', 'Everything'],
]
const timelineSpans = 96

export class RecordsView {
  readonly element = document.createElement('section')
  readonly #thread: ThreadClient
  readonly #list: LongList<RecordRow>
  readonly #details = document.createElement('div')
  #logs: readonly LogSummary[] = []
  #log = ''
  #filter: RowFilter = { show: 'records' }
  #count = 0
  #timeline: TemplateResult | typeof nothing = nothing

  constructor(thread: ThreadClient) {
    this.#thread = thread
    this.element.setAttribute('aria-labelledby', 'records-title')
    this.#details.className = 'card details'
    this.#details.setAttribute('aria-live', 'polite')
    this.#list = new LongList({
      label: 'Records',
      fetch: (from, count) => thread.call('rows', from, count),
      draw: drawRow,
      onChosen: (row) => void this.#showDetails(row),
    })
  }

  /** Shows the logs as far as they were read. */
  async update(logs: readonly LogSummary[]): Promise<void> {
    const isFirst = this.#logs.length === 0
    this.#logs = logs
    // The root log of a cluster with many logs has no records of its own any more.
    if (isFirst) this.#log = (logs.find(({ namespaces }) => namespaces.length > 0) ?? logs[0])?.log ?? ''
    await this.#select(isFirst ? 0 : undefined)
  }

  /** Shows a leaf of the audited log, whatever it is. */
  async open(leaf: number): Promise<void> {
    this.#log = ''
    this.#filter = { show: 'all' }
    const at = await this.#select(leaf)
    this.element.scrollIntoView({ block: 'start' })
    this.#list.element.focus({ preventScroll: true })
    this.#list.choose(at)
  }

  async #select(leaf?: number): Promise<number> {
    const { count, at } = await this.#thread.call('select', this.#log, this.#filter, leaf)
    this.#count = count
    this.#list.show(count, leaf === undefined ? undefined : at)
    if (leaf !== undefined) render(hint(count), this.#details)
    const spans = await this.#thread.call('timeline', this.#log, timelineSpans)
    this.#timeline = timelineView(spans, (from) => void this.#goTo(from))
    this.#draw()
    return at
  }

  async #goTo(time: number): Promise<void> {
    const leaf = await this.#thread.call('leafAt', this.#log, time)
    this.#list.choose(await this.#select(leaf))
  }

  /** `532`, `532.17`, a position as applications print it, or a time. */
  async #find(input: HTMLInputElement): Promise<void> {
    const position = /^(?:.*#)?(\d+)(?:\.(\d+))?$/.exec(input.value.trim())
    // The page shows times in UTC, so one without a zone is in UTC too.
    const time = position === null ? readTime(input.value.trim())?.ms : undefined
    const isBad = position === null && time === undefined
    input.setCustomValidity(isBad ? 'Enter a position such as 532.17, or a time such as 2026-12-24 14:10.' : '')
    if (!input.reportValidity()) return
    if (time !== undefined) return this.#goTo(time)
    const [leaf, command] = [Number(position![1]), position![2]]
    const at = await this.#select(leaf)
    // The rows of a leaf are neighbours, but a filter may hide any of them.
    const rows = await this.#thread.call('rows', at, commandsPerBundleMax)
    const wanted = command === undefined ? [`${leaf}`, `${leaf}.`] : [`${leaf}.${Number(command)}`]
    const row = rows.findIndex((each) => each.position === wanted[0] || each.position.startsWith(wanted[1] ?? ' '))
    if (row >= 0) return this.#list.choose(at + row)
    const why = 'The log has no such position, or the filters hide it. Choose “Everything” to see all records.'
    render(html`<p role="alert">No record is at ${input.value.trim()}. ${why}</p>`, this.#details)
  }

  async #choose(change: Partial<Record<keyof RowFilter, string | undefined>>): Promise<void> {
    const filter = { ...this.#filter, ...change }
    this.#filter = Object.fromEntries(
      Object.entries(filter).filter(([, value]) => value !== undefined && value !== ''),
    ) as unknown as RowFilter
    await this.#select(0)
  }

  async #showDetails(row: number): Promise<void> {
    const details = await this.#thread.call('details', row)
    render(
      details === undefined ? html`<p>This record can no longer be read.</p>` : detailsView(details),
      this.#details,
    )
  }

  #draw(): void {
    const log = this.#logs.find((each) => each.log === this.#log)
    if (log === undefined) return
    render(
      html`<h2 id="records-title">Records</h2>
        <form class="filters" @submit=${(event: Event) => event.preventDefault()}>
          ${this.#logs.length < 2 ? nothing : this.#logChoice()}
          <fieldset class="choice">
            <legend class="only-spoken">Show</legend>
            ${choices.map(
              ([show, name]) =>
                html`<label
                  ><input
                    type="radio"
                    name="show"
                    .checked=${this.#filter.show === show}
                    @change=${() => void this.#choose({ show })}
                  />${name}</label
                >`,
            )}
          </fieldset>
          <label
            >Namespace
            <select @change=${(event: Event) => void this.#choose({ namespace: valueOf(event) })}>
              <option value="">all</option>
              ${log.namespaces.map((name) => html`<option ?selected=${name === this.#filter.namespace}>${name}</option>`)}
            </select></label
          >
          <label
            >Client
            <input
              size="12"
              placeholder="all"
              spellcheck="false"
              .value=${this.#filter.client ?? ''}
              @change=${(event: Event) => void this.#choose({ client: valueOf(event).trim() })}
          /></label>
          <label
            >Go to
            <input
              size="18"
              placeholder="position or time"
              @change=${(event: Event) => void this.#find(event.target as HTMLInputElement)}
          /></label>
        </form>
        ${this.#timeline}
        <p class="about" role="status">
          ${countOfText(this.#count, 'row')}, from ${countOfText(log.leaves, 'leaf', 'leaves')} of the log.
          ${
            log.filtersEnd === undefined
              ? nothing
              : `Filters find records up to leaf ${countText(log.filtersEnd)}, because this trail has too many kinds of leaves.`
          }
        </p>
        <div class="browser">
          <div class="card list">${this.#list.element}</div>
          ${this.#details}
        </div>`,
      this.element,
    )
  }

  #logChoice(): TemplateResult {
    return html`<label
      >Log
      <select
        @change=${(event: Event) => {
          this.#log = valueOf(event)
          void this.#select(0)
        }}
      >
        ${this.#logs.map(
          ({ log }) =>
            html`<option value=${log} ?selected=${log === this.#log}>${log === '' ? 'root log' : log}</option>`,
        )}
      </select></label
    >`
  }
}

const valueOf = (event: Event): string => (event.target as HTMLInputElement | HTMLSelectElement).value

type RowVerdict = Pick<RecordRow, 'applied' | 'prepared' | 'reason'>
export const classOf = ({ applied, prepared }: RowVerdict): string => (applied || prepared ? 'verdict' : 'verdict bad')
export const wordsOf = ({ applied, prepared, reason }: RowVerdict): string =>
  applied ? 'applied' : prepared ? 'prepared' : `rejected: ${reason}`
const sentenceOf = ({ applied, prepared, reason }: RowVerdict): string =>
  applied ? 'Applied' : `${prepared ? 'Prepared' : 'Rejected'}. ${reason}.`

const drawRow = ({ position, logTime, what, client, ...row }: RecordRow): TemplateResult =>
  html`<span class="position">${position}</span>
    <span class="time">${logTime === undefined ? '' : momentText(logTime).replace(' UTC', '')}</span>
    <span class="what">${what}</span> <span class="client">${client}</span>
    <span class=${classOf(row)}>${wordsOf(row)}</span>`

const hint = (count: number): TemplateResult =>
  html`<p class="about">${count === 0 ? 'No records match these filters.' : 'Select a record to see its details.'}</p>`

const detailsView = ({ position, logTime, what, fields, ...row }: RowDetails): TemplateResult =>
  html`<h3>${what}</h3>
    <p class=${classOf(row)}>${sentenceOf(row)}</p>
    <dl>
      <dt>Position</dt>
      <dd><code>${position}</code></dd>
      ${
        logTime === undefined
          ? nothing
          : html`<dt>Log time</dt>
              <dd>${momentText(logTime)}</dd>`
      }
      ${fields.map(
        ([name, value]) =>
          html`<dt>${name}</dt>
            <dd>${value}</dd>`,
      )}
    </dl>`
