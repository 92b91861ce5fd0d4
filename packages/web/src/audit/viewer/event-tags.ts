/** The distinct tags of an export. A filter names them by number, because two tags can look alike once they are shortened. */
import { shownText } from './event-text.ts'

export interface ShownTag {
  readonly id: number
  readonly name: string
  readonly text: string
}

/** Rarer tags are found by a search, and chosen in the table. */
const [menusMax, choicesMax] = [4, 200]
const lengthMax = 60
const alphabet = new Intl.Collator('en', { numeric: true })

export class EventTags {
  readonly #tags: { readonly name: string; readonly text: string; count: number }[] = []
  readonly #names = new Map<string, { readonly ids: Map<string, number>; count: number }>()

  /** Counts one use of a tag, and returns its id. */
  add(name: string, text: string): number {
    const named = this.#names.get(name) ?? { ids: new Map<string, number>(), count: 0 }
    const id = named.ids.get(text) ?? this.#tags.push({ name, text, count: 0 }) - 1
    this.#names.set(name, named)
    named.ids.set(text, id)
    named.count++
    this.#tags[id]!.count++
    return id
  }

  show(id: number): ShownTag {
    const { name, text } = this.#tags[id]!
    return { id, name: shownText(name, lengthMax), text: shownText(text, lengthMax) }
  }

  /** One menu for each common name, with its common tags. The `chosen` tags are always among them. */
  menus(chosen: readonly number[]): ShownTag[][] {
    const common = [...this.#names].sort(([, a], [, b]) => b.count - a.count).slice(0, menusMax)
    const names = new Set([...common.map(([name]) => name), ...chosen.map((id) => this.#tags[id]!.name)])
    return [...names].map((name) => {
      const ids = [...this.#names.get(name)!.ids.values()].sort((a, b) => this.#tags[b]!.count - this.#tags[a]!.count)
      return ids
        .filter((id, rank) => rank < choicesMax || chosen.includes(id))
        .map((id) => this.show(id))
        .sort((a, b) => alphabet.compare(a.text, b.text))
    })
  }
}
