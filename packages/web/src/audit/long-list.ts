/**
 * A virtual list: only the visible rows are in the DOM. It works with scrolling, the keyboard and screen readers, which
 * are told the number of rows and the selected one.
 *
 * Browsers lay out at most about 16 million pixels. A longer list has a scaled scroll area, but small movements still
 * scroll pixel for pixel.
 */
import { html, nothing, render, type TemplateResult } from 'lit-html'

/** Height of the area that scrolls, at most. */
const pixelsMax = 8_000_000
/** Rows that one request fetches. */
const portion = 64
/** Portions that are kept. */
const portionsMax = 200

export interface LongListOptions<Row> {
  /** Names the list for screen readers. */
  readonly label: string
  /** Rows from `from` on, fewer at the end. */
  readonly fetch: (from: number, count: number) => Promise<readonly Row[]>
  readonly draw: (row: Row) => TemplateResult
  readonly onChosen: (row: number) => void
}

export class LongList<Row> {
  readonly element = document.createElement('div')
  readonly #options: LongListOptions<Row>
  readonly #height = document.createElement('div')
  readonly #window = document.createElement('div')
  readonly #portions = new Map<number, readonly Row[] | 'coming'>()
  #count = 0
  /** Counts the changes of content, so that late responses for older content are ignored. */
  #content = 0
  /** The first visible row, and how much of it is hidden: 2.5 shows the second half of row 2. */
  #top = 0
  #scrolled = 0
  #chosen: number | undefined
  #drawing = false

  constructor(options: LongListOptions<Row>) {
    this.#options = options
    this.element.className = 'long-list'
    this.element.tabIndex = 0
    this.element.setAttribute('role', 'listbox')
    this.element.setAttribute('aria-label', options.label)
    this.#window.className = 'window'
    this.#window.setAttribute('role', 'presentation')
    this.#height.setAttribute('role', 'presentation')
    this.element.append(this.#window, this.#height)
    this.element.addEventListener('scroll', () => this.#onScroll())
    this.element.addEventListener('keydown', (event) => this.#onKey(event))
    this.element.addEventListener('click', (event) => {
      const row = (event.target as Element).closest('[data-row]')
      if (row !== null) this.choose(Number((row as HTMLElement).dataset['row']))
    })
    new ResizeObserver(() => this.#layOut()).observe(this.element)
  }

  /** Shows other rows. @param at - the row that comes first; it stays where it is if undefined. */
  show(count: number, at?: number): void {
    this.#content++
    this.#portions.clear()
    this.#count = count
    if (at !== undefined) this.#chosen = undefined
    this.#layOut()
    if (at !== undefined) this.#moveTo(at)
    this.#draw()
  }

  /** Marks a row, and scrolls as far as it takes to see it. */
  choose(row: number): void {
    if (this.#count === 0) return
    this.#chosen = Math.min(this.#count - 1, Math.max(0, row))
    if (this.#chosen < this.#top) this.#moveTo(this.#chosen)
    else if (this.#chosen + 1 > this.#top + this.#visible) this.#moveTo(this.#chosen + 1 - this.#visible)
    this.#draw()
    this.#options.onChosen(this.#chosen)
  }

  /** Pixels. */
  get #rowHeight(): number {
    return Number.parseFloat(getComputedStyle(this.element).getPropertyValue('--row-height')) || 42
  }

  /** Rows that fit, with parts of one. */
  get #visible(): number {
    return this.element.clientHeight / this.#rowHeight
  }

  get #lastTop(): number {
    return Math.max(0, this.#count - this.#visible)
  }

  #layOut(): void {
    this.element.style.setProperty('--rows', String(Math.max(3, this.#count)))
    this.#height.style.height = `${Math.min(pixelsMax, this.#count * this.#rowHeight)}px`
    this.#moveTo(this.#top)
    this.#draw()
  }

  /** Puts the scroll bar where the rows are. */
  #moveTo(top: number): void {
    this.#top = Math.min(this.#lastTop, Math.max(0, top))
    const range = this.element.scrollHeight - this.element.clientHeight
    this.element.scrollTop = this.#lastTop === 0 ? 0 : (this.#top / this.#lastTop) * range
    this.#scrolled = this.element.scrollTop
  }

  #onScroll(): void {
    const { scrollTop, scrollHeight, clientHeight } = this.element
    const moved = scrollTop - this.#scrolled
    if (moved === 0) return
    this.#scrolled = scrollTop
    const range = scrollHeight - clientHeight
    const isShort = this.#count * this.#rowHeight <= pixelsMax
    const atEdge = scrollTop <= 0 || scrollTop >= range - 1
    // A finger or wheel moves by less than a page, a scroll bar by more.
    if (isShort || atEdge || Math.abs(moved) > clientHeight) this.#top = (scrollTop / range) * this.#lastTop
    else this.#top = Math.min(this.#lastTop, Math.max(0, this.#top + moved / this.#rowHeight))
    this.#draw()
  }

  #onKey(event: KeyboardEvent): void {
    const page = Math.max(1, Math.floor(this.#visible) - 1)
    const at = this.#chosen ?? Math.ceil(this.#top) - 1
    const moves: Readonly<Record<string, number>> = {
      ArrowDown: at + 1,
      ArrowUp: at - 1,
      PageDown: at + page,
      PageUp: at - page,
      Home: 0,
      End: this.#count - 1,
    }
    const row = moves[event.key]
    if (row === undefined || event.altKey || event.ctrlKey || event.metaKey) return
    event.preventDefault()
    this.choose(row)
  }

  /** Draws at the next frame, however often it is called. */
  #draw(): void {
    if (this.#drawing) return
    this.#drawing = true
    requestAnimationFrame(() => {
      this.#drawing = false
      this.#drawNow()
    })
  }

  #drawNow(): void {
    const first = Math.floor(this.#top)
    const last = Math.min(this.#count, Math.ceil(this.#top + this.#visible))
    const rows = Array.from({ length: Math.max(0, last - first) }, (_, i) => first + i)
    render(
      rows.map((row) => {
        const content = this.#rowAt(row)
        return html`<div
          role="option"
          id=${`row-${row}`}
          data-row=${row}
          aria-selected=${row === this.#chosen}
          aria-posinset=${row + 1}
          aria-setsize=${this.#count}
        >
          ${content === undefined ? nothing : this.#options.draw(content)}
        </div>`
      }),
      this.#window,
    )
    this.#window.style.transform = `translateY(${(first - this.#top) * this.#rowHeight}px)`
    const isVisible = this.#chosen !== undefined && this.#chosen >= first && this.#chosen < last
    if (isVisible) this.element.setAttribute('aria-activedescendant', `row-${this.#chosen}`)
    else this.element.removeAttribute('aria-activedescendant')
  }

  #rowAt(row: number): Row | undefined {
    const number = Math.floor(row / portion)
    const found = this.#portions.get(number)
    if (found === undefined) void this.#fetch(number)
    return found === undefined || found === 'coming' ? undefined : found[row % portion]
  }

  async #fetch(number: number): Promise<void> {
    const content = this.#content
    this.#portions.set(number, 'coming')
    const rows = await this.#options.fetch(number * portion, portion)
    if (content !== this.#content) return
    this.#portions.set(number, rows)
    // The oldest ones go, unless they were asked for again meanwhile.
    if (this.#portions.size > portionsMax) this.#portions.delete(this.#portions.keys().next().value!)
    this.#draw()
  }
}
