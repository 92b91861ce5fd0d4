/** The codecs encode each head and context. */
import { encode } from '@cipherlog/core'
import { commandContext, commandHead } from '@cipherlog/format'
import type { HeadStart } from '../../../packages/client/src/keys/seal-command.ts'
import * as fast from '../../../packages/client/src/write/head-template.ts'

export class HeadTemplate extends fast.HeadTemplate {
  readonly #like: HeadStart & { readonly cluster: Uint8Array; readonly client: Uint8Array }

  constructor(cluster: Uint8Array, client: Uint8Array, like: HeadStart) {
    super(cluster, client, like)
    this.#like = { cluster, client, ...like }
  }

  override writeContext(to: Uint8Array, at: number, parts: fast.HeadParts): void {
    to.set(encode(commandContext, { ...this.#like, ...parts }), at)
  }

  override writeHead(to: Uint8Array, at: number, parts: fast.HeadParts, sha256: Uint8Array, bytes: number): number {
    const head = encode(commandHead, { ...this.#like, ...parts, ciphertext: { sha256, bytes } })
    to.set(head, at)
    return at + head.length
  }
}
