/**
 * Finds the records that an import wrote after one had failed. People correct the file before they continue, so the numbers of
 * these records may have changed, and their texts identify them.
 */
import { emptyChain, nextChain, type ImportState } from './import-state.ts'

export const digestOf = (text: string): string => nextChain(emptyChain, text)

export class WrittenLater {
  /** By the number that each record had. The state of earlier software has no digests. */
  readonly #left = new Map<number, string | undefined>()
  readonly #found = new Map<number, string>()
  /** By digest: how many such records were written, and the first ones that now have another number. */
  readonly #moved = new Map<string, { readonly count: number; readonly numbers: number[] }>()

  constructor(before: ImportState | undefined) {
    for (const [i, number] of before?.later.entries() ?? []) {
      if (number <= before!.line) continue
      const digest = before!.laterDigests?.[i]
      this.#left.set(number, digest)
      if (digest !== undefined)
        this.#moved.set(digest, { count: (this.#moved.get(digest)?.count ?? 0) + 1, numbers: [] })
    }
  }

  /** Call it for each record after the one at which the import stopped. */
  see({ number, text }: { readonly number: number; readonly text: string }): void {
    if (this.#left.size === 0) return
    const digest = digestOf(text)
    const moved = this.#moved.get(digest)
    if (this.#left.has(number) && (this.#left.get(number) ?? digest) === digest) {
      this.#left.delete(number)
      this.#found.set(number, digest)
    } else if (moved !== undefined && moved.numbers.length < moved.count) moved.numbers.push(number)
  }

  /** @returns the digests by present number, and how many written records the file no longer has. */
  finish(): { readonly later: Map<number, string>; readonly gone: number } {
    let gone = 0
    for (const digest of this.#left.values()) {
      const number = this.#moved.get(digest ?? '')?.numbers.shift()
      if (number === undefined) gone++
      else this.#found.set(number, digest!)
    }
    return { later: this.#found, gone }
  }
}
