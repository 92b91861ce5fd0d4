/**
 * The heads of a verified bundle, decoded one at a time. A client keeps many bundles to open the values in them, and
 * decoded heads take several times as much memory as their bytes.
 */
import { CborReader, decode, majorType } from '@cipherlog/core'
import { commandHead, type CommandHead } from '@cipherlog/format'

/** The CBOR key of the heads, which are the last field of a command bundle. */
const headsField = 11

export class BundleHeads {
  readonly #bytes: Uint8Array
  /** Where each head begins, and the end of the last. */
  readonly #offsets: Uint32Array

  /** @param bundle - the encoding of a command bundle that was decoded before. It is copied. */
  constructor(bundle: Uint8Array) {
    const reader = new CborReader(bundle)
    for (let fields = reader.head(majorType.map); fields > 0; fields--) {
      if (reader.uint(headsField) === headsField) break
      reader.skip()
    }
    const count = reader.head(majorType.array)
    const start = reader.at
    this.#offsets = new Uint32Array(count + 1)
    for (let command = 1; command <= count; command++) {
      reader.skip()
      this.#offsets[command] = reader.at - start
    }
    this.#bytes = bundle.slice(start, reader.at)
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
