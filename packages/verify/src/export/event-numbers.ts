/** Checks that the events of one partition have consecutive numbers, from one edge of the range to the other. */
import { VerificationError } from '@cipherlog/core'

/** The numbers of a partition's events in an export. None between the first and the last is missing. */
export interface NumberedEvents {
  readonly first: number
  /** One less than `first` if the range has no numbered event. */
  readonly last: number
  /** False if events from before rules 8 may precede the first, or if the exporter has omitted the proof of that edge. */
  readonly isStartProven: boolean
  readonly isEndProven: boolean
}

/** The newest number at an edge of the range. */
type Edge = number | 'omitted' | undefined

export class EventNumbers {
  readonly #edges: { before: Edge; after: Edge } = { before: undefined, after: undefined }
  #first: number | undefined
  #last: number | undefined

  get hasOmittedEdge(): boolean {
    return Object.values(this.#edges).includes('omitted')
  }

  /** @param number - undefined for an event from before rules 8. */
  see(number: number | undefined): void {
    if (this.#last !== undefined) requireNext(this.#last, number ?? 0)
    this.#first ??= number
    this.#last = number
  }

  /** @returns false if the file has had that edge. */
  seeEdge(side: 'before' | 'after', edge: number | 'omitted'): boolean {
    const isNew = this.#edges[side] === undefined
    this.#edges[side] = edge
    return isNew
  }

  /**
   * @param mayPredate - the cluster began under rules that had no numbers. Those of an older namespace begin with 2.
   * @returns undefined if the whole range may be older than the numbers.
   */
  finish(mayPredate: boolean): NumberedEvents | undefined {
    const { before, after } = this.#edges
    if (mayPredate && (this.#first ?? before ?? after) === undefined) return undefined
    if (after === undefined) throw incomplete('does not show where its events end, so the last ones may be missing')
    const first = this.#first ?? [after, before, 0].find((each) => typeof each === 'number')! + 1
    const last = this.#last ?? first - 1
    if (after !== 'omitted') requireNext(last, after + 1)
    const isStartProven = before !== 'omitted' && !(mayPredate && before === undefined && first === 2)
    if (isStartProven) requireNext(before ?? 0, first)
    return { first, last, isStartProven, isEndProven: after !== 'omitted' }
  }
}

function requireNext(previous: number, number: number): void {
  if (number === previous + 1) return
  if (number <= previous) throw incomplete(`has another event in the place of number ${previous}`)
  const [from, to] = [previous + 1, number - 1]
  throw incomplete(from === to ? `lacks event ${from}` : `lacks the events ${from} to ${to}`, to - from + 1)
}

function incomplete(what: string, missing?: number): VerificationError {
  const details = missing === undefined ? {} : { missing }
  return new VerificationError('ERR_EXPORT_INCOMPLETE', `The export ${what}; do not accept this export.`, { details })
}
