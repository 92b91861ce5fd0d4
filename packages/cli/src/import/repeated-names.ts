/** Reports names that come more than once in an import into a kv, where only the last value of each stays. */
import { normalized } from '@cipherlog/core'

/** Names that are remembered, which takes about 100 MB. A source may be larger than memory. */
const namesMax = 1_000_000
/** Repetitions that are reported with their locations. */
const shownMax = 5

export class RepeatedNames {
  readonly #source: string
  readonly #onNote: (note: string) => void
  /** The location of the last record under each name. */
  readonly #locations = new Map<string, string>()
  #count = 0

  constructor(source: string, onNote: (note: string) => void) {
    this.#source = source
    this.#onNote = onNote
  }

  add(partition: string | undefined, name: string, location: string): void {
    // Names are the same however their letters are composed.
    const key = normalized(JSON.stringify([partition, name]))
    const before = this.#locations.get(key)
    if (before !== undefined || this.#locations.size < namesMax) this.#locations.set(key, location)
    if (before === undefined || ++this.#count > shownMax) return
    this.#onNote(
      `${this.#source}, ${location} has the same name as ${before}, ${JSON.stringify(name)}, and replaces its value.`,
    )
  }

  /** Call it after the last record. */
  end(): void {
    if (this.#count > shownMax) this.#onNote(`In all, ${this.#count} records replace an earlier one of the same name.`)
    if (this.#locations.size === namesMax)
      this.#onNote(`Only the first ${namesMax} names were checked for repetitions.`)
  }
}
