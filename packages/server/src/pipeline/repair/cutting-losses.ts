/** Finds the lost bodies on which the state depends. A restore keeps a hole for any other body, but must end the log before these. */
import { CipherlogError } from '@cipherlog/core'
import { verifyLeaf, withBestBodies, type CommandHead } from '@cipherlog/format'
import type { ErasedBodies, TrailStore } from '@cipherlog/storage'

type Trail = { readonly store: TrailStore }

export class CuttingLosses {
  readonly #canErase: (head: CommandHead) => boolean
  /** By leaf, for each one with a lost body: the commands that cannot become holes. */
  readonly #cutting = new WeakMap<TrailStore, Map<number, readonly number[]>>()

  constructor(canErase: (head: CommandHead) => boolean) {
    this.#canErase = canErase
  }

  /** Reads the leaves whose loss is new. */
  async look(trails: readonly Trail[]): Promise<void> {
    for (const { store } of trails) {
      const known = this.#cutting.get(store) ?? new Map<number, readonly number[]>()
      this.#cutting.set(store, known)
      const lost = [...store.marks.lost.values()].flat().map(({ leaf }) => leaf)
      for (const leaf of [...lost, ...store.marks.accepted.keys()])
        if (!known.has(leaf)) known.set(leaf, await this.#read(store, leaf))
    }
  }

  async #read(store: TrailStore, leaf: number): Promise<number[]> {
    try {
      const [entry, signed] = [await store.readEntry(leaf), await store.readSigned(leaf)]
      const { bundle, bodies } = withBestBodies(verifyLeaf({ entry, signed }, 'proven'), [await store.readBody(leaf)])
      return (bundle?.heads ?? []).flatMap((head, command) =>
        bodies[command] === 'damaged' || !this.#canErase(head) ? command : [],
      )
    } catch (error) {
      // A leaf that cannot be read is damage, which has its own finding.
      if (error instanceof CipherlogError || error instanceof RangeError) return []
      throw error
    }
  }

  /** Whether {@link firstOf} can answer for these bodies. */
  knows({ store }: Trail, bodies: readonly ErasedBodies[]): boolean {
    return bodies.every(({ leaf }) => this.#cutting.get(store)?.has(leaf))
  }

  /** The first of these bodies that cuts the log, as `leaf.command`. */
  firstOf({ store }: Trail, bodies: readonly ErasedBodies[]): string | undefined {
    for (const { leaf, commands } of bodies.toSorted((a, b) => a.leaf - b.leaf)) {
      const command = this.#cutting
        .get(store)
        ?.get(leaf)
        ?.find((each) => commands.includes(each))
      if (command !== undefined) return `${leaf}.${command}`
    }
    return undefined
  }
}
