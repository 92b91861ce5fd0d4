/**
 * The heads of a verified bundle, decoded one at a time. A client keeps many bundles to open the values in them, and
 * decoded heads take several times as much memory as their bytes.
 */
import { decode } from '@cipherlog/core'
import { commandHead, type CommandHead } from '@cipherlog/format'
import { headOffsets } from '@cipherlog/format/command-tree'

export class BundleHeads {
  readonly #bytes: Uint8Array
  /** Where each head begins, and the end of the last. */
  readonly #offsets: Uint32Array

  /** @param bundle - the encoding of a command bundle that was decoded before. It is copied. */
  constructor(bundle: Uint8Array) {
    const offsets = headOffsets(bundle)
    this.#offsets = offsets.map((offset) => offset - offsets[0]!)
    this.#bytes = bundle.slice(offsets[0], offsets.at(-1))
  }

  get bytes(): number {
    return this.#bytes.length
  }

  /** Undefined if there is no such command. */
  get(command: number): CommandHead | undefined {
    const head = this.encoded(command)
    return head && decode(commandHead, head)
  }

  encoded(command: number): Uint8Array | undefined {
    if (command < 0 || command >= this.#offsets.length - 1) return undefined
    return this.#bytes.subarray(this.#offsets[command], this.#offsets[command + 1])
  }
}
