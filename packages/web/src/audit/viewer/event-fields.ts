/**
 * The fields of events by their paths, such as `actor.name`, and the choice of those that become columns.
 *
 * Invariant: no two fields of an event have the same path, so none can hide another.
 */
import { isFields } from '@cipherlog/value/fields'
import type { Value } from '@cipherlog/verify'
import { valueText } from '@cipherlog/verify/disclosure/disclosure-text'
import { shownText, typedText } from './event-text.ts'
import { columnsMax } from './limits.ts'

export interface FieldChoice {
  /** Two paths can look alike once they are shortened. */
  readonly id: number
  readonly name: string
  /** Every event has the same value in it. */
  readonly isConstant: boolean
}

interface Field {
  readonly path: string
  count: number
  /** Its whole value as text, until an event has another. */
  only: string | undefined
}

/** Below these, a value stays whole. Each path repeats that of its parent, so a long one would multiply the memory. */
const [depthMax, parentLengthMax] = [6, 120]
const [suggestedMax, choicesMax] = [5, 200]
const nameLengthMax = 60
/** An estimate for the entry of a field, without its texts. */
const fieldBytes = 192

/** A value that is not an object counts as one field. An array is taken apart only if it has objects. */
export function fieldsOf(value: Value): Map<string, Value> {
  const fields = new Map<string, Value>()
  const add = (path: string, inner: Value, depth: number): void => {
    const isOpened = depth < depthMax && path.length <= parentLengthMax
    if (isOpened && Array.isArray(inner) && inner.some(isFields)) {
      for (const [i, item] of (inner as readonly Value[]).entries()) add(`${path}[${i}]`, item, depth + 1)
    } else if (isOpened && isFields(inner) && Object.keys(inner).length > 0) {
      for (const [name, item] of Object.entries(inner)) add(`${path}.${stepOf(name)}`, item, depth + 1)
    } else fields.set(path, inner)
  }
  for (const [name, inner] of Object.entries(isFields(value) ? value : { value })) add(stepOf(name), inner, 1)
  return fields
}

const stepOf = (name: string): string => (/^$|[.[]|^"/.test(name) ? typedText(name) : name)

export class EventFields {
  readonly #fields = new Map<string, Field>()
  #events = 0
  #ranked: readonly Field[] | undefined

  /** Counts the fields of one event, and returns the memory that this has added. */
  add(event: Value): number {
    let bytes = 0
    for (const [path, value] of fieldsOf(event)) {
      const known = this.#fields.get(path)
      if (known === undefined) {
        const only = valueText(value)
        this.#fields.set(path, { path, count: 1, only })
        bytes += fieldBytes + path.length + only.length
        continue
      }
      known.count++
      if (known.only !== undefined && known.only !== valueText(value)) known.only = undefined
    }
    this.#events++
    this.#ranked = undefined
    return bytes
  }

  /** The fields that the user can choose, the most useful first. */
  choices(): FieldChoice[] {
    return (this.#ranked ??= this.#rank()).map((field, id) => ({
      id,
      name: shownText(field.path, nameLengthMax),
      isConstant: this.#isConstant(field),
    }))
  }

  /** @param chosen - undefined: the most useful fields. Constant ones are taken only if there are no others. */
  columns(chosen: readonly number[] | undefined): (FieldChoice & { readonly path: string })[] {
    const choices = this.choices()
    const varying = choices.filter(({ isConstant }) => !isConstant)
    const columns = chosen?.flatMap((id) => choices[id] ?? []) ?? (varying.length > 0 ? varying : choices)
    return columns
      .slice(0, chosen === undefined ? suggestedMax : columnsMax)
      .map((choice) => ({ ...choice, path: this.#ranked![choice.id]!.path }))
  }

  #isConstant({ count, only }: Field): boolean {
    return only !== undefined && count === this.#events
  }

  /** Common fields come first. Among them, each object gets one column before any gets a second, and names precede ids. */
  #rank(): Field[] {
    const constant = (field: Field): number => Number(this.#isConstant(field))
    const rare = ({ count }: Field): number => Number(2 * count < this.#events)
    const taken = new Map<string, number>()
    return [...this.#fields.values()]
      .sort((a, b) => constant(a) - constant(b) || b.count - a.count)
      .slice(0, choicesMax)
      .sort((a, b) => constant(a) - constant(b) || rare(a) - rare(b) || kindOf(a) - kindOf(b))
      .map((field) => {
        const parent = field.path.split(/[.[]/, 1)[0]!
        const turn = taken.get(parent) ?? 0
        taken.set(parent, turn + 1)
        return { field, turn: turn + Number(kindOf(field) === 2 && parent === field.path) }
      })
      .sort(
        ({ field: a, turn: ofA }, { field: b, turn: ofB }) =>
          constant(a) - constant(b) ||
          rare(a) - rare(b) ||
          ofA - ofB ||
          b.count - a.count ||
          (a.path < b.path ? -1 : 1),
      )
      .map(({ field }) => field)
  }
}

const kindOf = ({ path }: Field): number => (/name$/i.test(path) ? 0 : /(?:^|[._])id$|I[dD]$/.test(path) ? 2 : 1)
