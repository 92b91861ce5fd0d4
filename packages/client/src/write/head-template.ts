/**
 * A template for heads and contexts (docs/reference/protocol.md "Command head") that differ only in stored key,
 * arguments, id and ciphertext, as nearly all in a bundle do. It is encoded once, and then copied and filled in.
 *
 * Invariant: the bytes equal those of the codecs, which encode the template and so determine the offsets of its parts.
 */
import { encode, writeU32, type Codec } from '@cipherlog/core'
import { commandContext, commandHead } from '@cipherlog/format'
import type { HeadStart } from '../keys/seal-command.ts'

const digestBytes = 32
/** The ciphertext's length as CBOR, with 32 bits. */
const lengthBytesMax = 5

/** The parts that differ between heads, apart from the ciphertext. */
export interface HeadParts {
  readonly key?: Uint8Array | undefined
  readonly args?: Uint8Array | undefined
  readonly commandId: Uint8Array
}

/** An encoding with zeroed parts, and their offsets. The offset of a missing part is −1. */
interface Template {
  readonly bytes: Uint8Array
  readonly key: number
  readonly args: number
  readonly commandId: number
  readonly digest: number
}

export class HeadTemplate {
  readonly #like: HeadStart
  readonly #head: Template
  readonly #context: Template

  /** @param like - one of the heads. */
  constructor(cluster: Uint8Array, client: Uint8Array, like: HeadStart) {
    this.#like = like
    const head = templateOf(commandHead, like)
    // The ciphertext's length comes last.
    this.#head = { ...head, bytes: head.bytes.subarray(0, -1) }
    this.#context = templateOf(commandContext, { cluster, client, ...like })
  }

  /** Whether this template fits heads with this envelope and with parts of these lengths. */
  fits({ envelope, key, args }: Pick<HeadStart, 'envelope' | 'key' | 'args'>): boolean {
    const like = this.#like
    return envelope === like.envelope && key?.length === like.key?.length && args?.length === like.args?.length
  }

  get namespace(): string {
    return this.#like.namespace
  }

  get envelope(): Uint8Array | undefined {
    return this.#like.envelope
  }

  get valueFormat(): HeadStart['valueFormat'] {
    return this.#like.valueFormat
  }

  get headBytesMax(): number {
    return this.#head.bytes.length + lengthBytesMax
  }

  get contextBytes(): number {
    return this.#context.bytes.length
  }

  /** Writes the bytes whose labelled hash is the context H. */
  writeContext(to: Uint8Array, at: number, parts: HeadParts): void {
    fill(this.#context, to, at, parts)
  }

  /**
   * @param digest - SHA-256 of the ciphertext.
   * @param bytes - its length, 24 or more.
   * @returns where the head ends.
   */
  writeHead(to: Uint8Array, at: number, parts: HeadParts, digest: Uint8Array, bytes: number): number {
    const template = this.#head
    fill(template, to, at, parts)
    to.set(digest, at + template.digest)
    let end = at + template.bytes.length
    if (bytes < 0x100) {
      to[end++] = 0x18
    } else if (bytes < 0x1_0000) {
      to[end++] = 0x19
      to[end++] = bytes >>> 8
    } else {
      to[end] = 0x1a
      writeU32(to, end + 1, bytes)
      return end + lengthBytesMax
    }
    to[end++] = bytes
    return end
  }
}

function fill(template: Template, to: Uint8Array, at: number, { key, args, commandId }: HeadParts): void {
  to.set(template.bytes, at)
  to.set(commandId, at + template.commandId)
  if (key !== undefined) to.set(key, at + template.key)
  if (args !== undefined) to.set(args, at + template.args)
}

function templateOf<T extends HeadStart>(codec: Codec<T>, like: T): Template {
  const partsOf = (byte: number) => ({
    key: like.key && new Uint8Array(like.key.length).fill(byte),
    args: like.args && new Uint8Array(like.args.length).fill(byte),
    commandId: new Uint8Array(like.commandId.length).fill(byte),
    ciphertext: { sha256: new Uint8Array(digestBytes).fill(byte), bytes: 1 },
  })
  const [empty, full] = [partsOf(0), partsOf(1)]
  const bytes = encode(codec, { ...like, ...empty })
  const offsetOf = (part: keyof typeof empty): number => {
    const other = encode(codec, { ...like, ...empty, [part]: full[part] })
    return bytes.findIndex((byte, at) => byte !== other[at])
  }
  return {
    bytes,
    key: offsetOf('key'),
    args: offsetOf('args'),
    commandId: offsetOf('commandId'),
    digest: offsetOf('ciphertext'),
  }
}
