/** Searches all data that replicas send, receive and store for planted plaintext. */
import { invariant } from '@cipherlog/core'
import { createSearch, type Canary } from '../../canaries.ts'

export class WireCheck {
  readonly #search: ReturnType<typeof createSearch>

  constructor(canaries: readonly Canary[]) {
    this.#search = createSearch(canaries)
  }

  see(bytes: Uint8Array, where: string): void {
    const [sighting] = this.#search(bytes, where)
    invariant(sighting === undefined, 'Planted plaintext where only ciphertext may be.', { ...sighting })
  }
}
