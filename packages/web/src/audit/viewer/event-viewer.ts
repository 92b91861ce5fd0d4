/** The events of an export that has passed its check, with a search, filters, a chart and a download. The worker holds and selects them. */
import { html, nothing, render, type TemplateResult } from 'lit-html'
import { live } from 'lit-html/directives/live.js'
import { download } from '../../shell/download.ts'
import { countOfText, countText } from '../../shell/text.ts'
import type { ExportContents } from '../export/check.ts'
import type { ThreadClient } from '../thread-client.ts'
import { chartView } from './chart-view.ts'
import { dayMs } from './event-chart.ts'
import type { EventDetails, EventFilter, EventPage } from './event-table.ts'
import type { ShownTag } from './event-tags.ts'
import { columnsMax, nouns, rowsPerPage } from './limits.ts'
import { filesView, rowsView } from './rows-view.ts'

interface Query {
  readonly filter: EventFilter
  readonly from: number
  readonly isNewestFirst: boolean
  /** Undefined until the user chooses. */
  readonly columns?: readonly number[] | undefined
}

const noFilter: EventFilter = { search: '', tags: [] }

export class EventViewer {
  readonly element: HTMLElement = document.createElement('div')
  readonly #thread: ThreadClient
  #contents!: ExportContents
  readonly #opened = new Map<number, EventDetails>()
  #query: Query = { filter: noFilter, from: 0, isNewestFirst: true }
  #page: EventPage | undefined
  #isLoading = false
  #isSaving = false
  #failure = ''

  constructor(thread: ThreadClient) {
    this.#thread = thread
  }

  /** Shows the events after a check. A second check of the same file keeps the filters and the page. */
  show(contents: ExportContents): Promise<void> {
    this.#contents = contents
    return this.load({ from: this.#query.from })
  }

  /** Only one question is under way at a time, so that fast typing builds up no queue of searches. */
  async load(change: Partial<Query> = {}): Promise<void> {
    this.#query = { ...this.#query, from: 0, ...change }
    if (this.#isLoading) return
    this.#isLoading = true
    for (let asked: Query | undefined; asked !== this.#query;) {
      asked = this.#query
      this.#page = await this.#orReport(
        this.#thread.call('events', asked.filter, asked.from, asked.isNewestFirst, asked.columns),
      )
    }
    this.#isLoading = false
    this.#opened.clear()
    this.#draw()
  }

  #filter(change: Partial<EventFilter>): void {
    void this.load({ filter: { ...this.#query.filter, ...change } })
  }

  async #toggle(id: number): Promise<void> {
    const details = this.#opened.delete(id) ? undefined : await this.#orReport(this.#thread.call('event', id))
    if (details !== undefined) this.#opened.set(id, details)
    this.#draw()
  }

  async #save(): Promise<void> {
    if (this.#isSaving) return
    this.#isSaving = true
    this.#draw()
    const caveat =
      this.#contents.checkedForMissing && !this.#contents.withheld ? undefined : 'not checked for missing events'
    const file = await this.#orReport(this.#thread.call('eventsAsCsv', this.#query.filter, caveat))
    if (file !== undefined)
      download(`${`${this.#contents.namespace || 'person'} ${caveat ?? 'events'}`.replaceAll(/\W/g, '-')}.csv`, file)
    this.#isSaving = false
    this.#draw()
  }

  async #saveFile(id: number): Promise<void> {
    const file = await this.#orReport(this.#thread.call('exportedFile', id))
    if (file !== undefined) download(file.name.split('/').at(-1)!, file.content)
    this.#draw()
  }

  #orReport<T>(call: Promise<T>): Promise<T | undefined> {
    this.#failure = ''
    return call.catch((error: unknown) => {
      this.#failure = `The viewer has failed: ${(error as Error).message}`
      return undefined
    })
  }

  #draw(): void {
    const hadFocus = this.element.contains(document.activeElement)
    render(
      html`${this.#failure === '' ? nothing : html`<p role="alert"><strong class="critical">${this.#failure}</strong></p>`}
      ${this.#page === undefined ? nothing : this.#view(this.#page)}`,
      this.element,
    )
    // The row of the tag that was pressed may be on another page now.
    if (hadFocus && !this.element.contains(document.activeElement)) this.#focusCount()
  }

  #focusCount(): void {
    this.element.querySelector<HTMLElement>('.matches')?.focus()
  }

  #view(page: EventPage): TemplateResult {
    const { matches, chart } = page
    const { tags } = this.#query.filter
    const all = countOfText(page.total, nouns[page.scope])
    return html`${this.#filtersView(page)} ${chart === undefined ? nothing : chartView(chart)}
      <div class="line">
        <strong class="matches" role="status" tabindex="-1"
          >${matches === page.total ? all : `${countText(matches)} of ${all}`}</strong
        >
        ${this.#pagerView(matches, false)}
        <select
          aria-label="Order"
          @change=${(event: Event) => void this.load({ isNewestFirst: valueOf(event) === 'newest' })}
        >
          <option value="newest">Newest first</option>
          <option value="oldest">Oldest first</option>
        </select>
        <button ?disabled=${matches === 0} @click=${() => void this.#save()}>
          ${this.#isSaving ? 'Saving …' : 'Save as CSV'}
        </button>
      </div>
      ${page.scope === 'events' ? this.#chooserView(page) : nothing}
      ${
        matches === 0
          ? html`<p class="card">No ${nouns[page.scope]} matches these filters.</p>`
          : rowsView(page, {
              opened: this.#opened,
              chosenTags: tags,
              onToggle: (id) => void this.#toggle(id),
              onTag: (id) =>
                this.#filter({ tags: tags.includes(id) ? tags.filter((each) => each !== id) : [...tags, id] }),
            })
      }
      <div class="line">${this.#pagerView(matches, true)}</div>
      ${filesView(page, (id) => void this.#saveFile(id))}`
  }

  #filtersView({ menus }: EventPage): TemplateResult {
    // A date without a time is parsed as UTC.
    const dayOf = (event: Event, afterMs = 0) =>
      valueOf(event) === '' ? undefined : Date.parse(valueOf(event)) + afterMs
    return html`<form
      class="filters"
      role="search"
      autocomplete="off"
      @submit=${(event: Event) => event.preventDefault()}
      @reset=${() => void this.load({ filter: noFilter })}
    >
      <label class="words"
        >Search
        <input
          type="search"
          spellcheck="false"
          placeholder="Words in values or tags"
          @input=${(event: Event) => this.#filter({ search: valueOf(event) })}
      /></label>
      ${menus.map((menu) => this.#menuView(menu))}
      <label
        >First day (UTC)
        <input type="date" max="9999-12-31" @input=${(event: Event) => this.#filter({ since: dayOf(event) })}
      /></label>
      <label
        >Last day (UTC)
        <input type="date" max="9999-12-31" @input=${(event: Event) => this.#filter({ until: dayOf(event, dayMs) })}
      /></label>
      <button type="reset" class="plain">Clear</button>
    </form>`
  }

  #chooserView(page: EventPage): TemplateResult {
    // The user may choose again before the worker has answered.
    const chosen = (): readonly number[] => this.#query.columns ?? page.chosen
    const toggle = (id: number): void => {
      const columns = chosen().includes(id) ? chosen().filter((each) => each !== id) : [...chosen(), id]
      void this.load({ columns: columns.slice(0, columnsMax), from: this.#query.from })
    }
    const choices = page.choices.toSorted((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
    return html`<details class="columns">
      <summary>Columns</summary>
      <div role="group" aria-label="Columns">
        ${choices.map(
          ({ id, name, isConstant }) =>
            html`<label
              ><input
                type="checkbox"
                .checked=${live(chosen().includes(id))}
                ?disabled=${chosen().length >= columnsMax && !chosen().includes(id)}
                @change=${() => toggle(id)}
              />
              <bdi>${name}</bdi>${isConstant ? html` <small>constant</small>` : nothing}</label
            >`,
        )}
      </div>
    </details>`
  }

  #menuView(menu: readonly ShownTag[]): TemplateResult {
    const choose = (event: Event): void => {
      const others = this.#query.filter.tags.filter((chosen) => !menu.some(({ id }) => id === chosen))
      this.#filter({ tags: valueOf(event) === '' ? others : [...others, Number(valueOf(event))] })
    }
    const { tags } = this.#query.filter
    return html`<label class="menu"
      ><span>Tag <bdi>${menu[0]!.name}</bdi></span>
      <select @change=${choose}>
        <option value="">All</option>
        ${menu.map(({ id, text }) => html`<option value=${id} .selected=${live(tags.includes(id))}>${text}</option>`)}
      </select></label
    >`
  }

  /** A button at the end of the range is not `disabled`, because it would lose the keyboard's focus. */
  #pagerView(matches: number, isBelow: boolean): TemplateResult | typeof nothing {
    if (matches <= rowsPerPage) return nothing
    const { from } = this.#query
    const button = (name: string, to: number): TemplateResult => {
      const isOutside = to < 0 || to >= matches
      const turn = (): void => {
        // A filter that is still being applied may leave fewer pages.
        if (isOutside || this.#isLoading) return
        if (isBelow) this.#focusCount()
        void this.load({ from: to })
      }
      return html`<button class="plain" aria-disabled=${isOutside} @click=${turn}>${name}</button>`
    }
    return html`<span class="pager">
      ${button('Previous', from - rowsPerPage)}
      <span aria-live=${isBelow ? nothing : 'polite'}
        >${countText(from + 1)}–${countText(Math.min(matches, from + rowsPerPage))}</span
      >
      ${button('Next', from + rowsPerPage)}
    </span>`
  }
}

const valueOf = ({ target }: Event): string => (target as HTMLInputElement).value
