/**
 * Collects the edits of a statement, and writes its new text. An edit can repeat or move other parts of the statement, so each
 * parameter travels as a marker with its number and conversions.
 *
 * Invariant: the spans of two edits are nested, equal or apart.
 */
import { tokensOf } from '../tokens.ts'
import type { Conversion } from './conversions.ts'
import { parse } from './parser.ts'
import type { Query, Span } from './syntax.ts'

/** Edits of the same span apply in this order. Those before `alias` leave an expression. */
const layers = [
  'name',
  'call',
  'choice',
  'conversion',
  'number',
  'check',
  'key',
  'alias',
  'relation',
  'using',
  'compound',
] as const
export type Layer = (typeof layers)[number]

interface Edit {
  readonly end: number
  readonly level: number
  readonly change: (text: string) => string
}

/** The value of one `?` of the new text. */
export interface Binding {
  readonly index: number
  readonly conversions: readonly Conversion[]
}

/** No statement has this character. */
const mark = '\0'
const markers = new RegExp(`${mark}(.*?)${mark}`, 'g')

/** @param marker - the text that an edit of a parameter receives. */
export const convertedParameter = (marker: string, conversion: Conversion): string =>
  `${marker.slice(0, -1)}|${conversion}${mark}`

export class Rewrite {
  /** The statement, followed by all attached texts. */
  #text: string
  readonly #length: number
  /** By their start, the outermost first. */
  readonly #edits = new Map<number, Edit[]>()
  readonly #parameters: ReadonlyMap<number, number>
  readonly #attached = new Map<string, Query & Span>()
  /** The parts of the text that is being rendered. */
  #rendered: Map<string, string> | undefined

  constructor(text: string) {
    this.#text = text
    this.#length = text.length
    const parameters = tokensOf(text).filter((each) => each.text === '?')
    this.#parameters = new Map(parameters.map(({ start }, index) => [start, index]))
  }

  /** Parses a query that a part of the statement stands for, such as a view. It can then be edited and rendered too. */
  attach(part: Span, sql: string): Query & Span {
    const key = `${part.start} ${sql}`
    if (!this.#attached.has(key)) {
      this.#attached.set(key, parse(sql, this.#text.length))
      this.#text += sql
    }
    return this.#attached.get(key)!
  }

  /** Replaces the edit that the span has in this layer. `change` runs only when a text is rendered. */
  edit({ start, end }: Span, layer: Layer, change: Edit['change'] | undefined): void {
    const level = layers.indexOf(layer)
    const edits = this.#edits.get(start)?.filter((each) => each.end !== end || each.level !== level) ?? []
    if (change !== undefined) edits.push({ end, level, change })
    edits.sort((a, b) => b.end - a.end || b.level - a.level)
    this.#edits.set(start, edits)
  }

  /** A recursive table is visited several times, and the last visit decides. */
  clear({ start, end }: Span): void {
    const others = this.#edits.get(start)?.filter((each) => each.end !== end)
    if (others !== undefined) this.#edits.set(start, others)
  }

  /** The statement as it was written, and the views that it reads. */
  get allWritten(): string {
    return this.#text
  }

  written({ start, end }: Span): string {
    return this.#text.slice(start, end)
  }

  /** Whether a rendered text differs from the written one in more than the values of its parameters. */
  differs(rendered: string, span: Span): boolean {
    return rendered.replaceAll(markers, '?') !== this.written(span)
  }

  /** @param below - edits of the whole span apply only if their layer comes before this one. */
  render(span: Span, below?: Layer): string {
    // An edit may render its parts again, which would take exponential time where such edits are nested.
    const outer = this.#rendered
    const rendered = (this.#rendered ??= new Map())
    const key = `${span.start} ${span.end} ${below}`
    try {
      if (!rendered.has(key)) rendered.set(key, this.#render(span, below))
      return rendered.get(key)!
    } finally {
      this.#rendered = outer
    }
  }

  /** Applies the edits of one layer of a span to another text for the same value. */
  apply({ start, end }: Span, layer: Layer, text: string): string {
    const edit = this.#edits.get(start)?.find((each) => each.end === end && layers[each.level] === layer)
    return edit?.change(text) ?? text
  }

  #render({ start, end }: Span, below?: Layer): string {
    const levelMax = below === undefined ? Infinity : layers.indexOf(below)
    let [text, from] = ['', start]
    for (let at = start; at < end; at = Math.max(at + 1, from)) {
      const edit = this.#edits
        .get(at)
        ?.find((each) => each.end < end || (each.end === end && (at > start || each.level < levelMax)))
      if (edit === undefined && !this.#parameters.has(at)) continue
      text += this.#text.slice(from, at)
      from = edit?.end ?? at + 1
      text +=
        edit?.change(this.render({ start: at, end: from }, layers[edit.level])) ??
        `${mark}${this.#parameters.get(at)}${mark}`
    }
    return text + this.#text.slice(from, end)
  }

  finish(): { readonly text: string; readonly bindings: readonly Binding[] } {
    const bindings: Binding[] = []
    const text = this.render({ start: 0, end: this.#length }).replaceAll(markers, (_, content: string) => {
      const [index, ...conversions] = content.split('|')
      bindings.push({ index: Number(index), conversions: conversions as Conversion[] })
      return '?'
    })
    return { text, bindings }
  }
}

/** A subquery with the rows of `query`, whose columns have other names. */
export const renamed = (query: string, names: readonly string[], results = '*'): string =>
  `(with "_renamed rows"(${names.join()}) as (${query}) select ${results} from "_renamed rows")`

export const numberedNames = (count: number): string[] => Array.from({ length: count }, (_, i) => `"_column ${i}"`)
