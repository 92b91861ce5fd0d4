/**
 * Messages on a stream of the Connect protocol (https://connectrpc.com/docs/protocol/#streaming-request): one byte of
 * flags, four of length, the protobuf message. Nearly all requests to a replica travel on such streams, and the generic
 * code of Connect and protobuf costs several times as much per message.
 */
import { create, toBinary } from '@bufbuild/protobuf'
import { base64Encode, BinaryReader, WireType } from '@bufbuild/protobuf/wire'
import { Code } from '@connectrpc/connect'
import { concatBytes, DecodeError, plainBytes, readU32, utf8, writeU32 } from '@cipherlog/core'
import { toConnectError } from './errors.ts'
import { ErrorDetailSchema } from './gen/cipherlog/v1/cipherlog_pb.ts'

export const envelopeContentType = 'application/connect+proto'

const headBytes = 5
/** The message ends the stream, and is JSON. */
const endFlag = 0b10
/** Shorter pieces in a row are joined. A sender could otherwise make each byte cost an object and a receive buffer. */
const pieceBytesMin = 2048

export interface EnvelopeMessage {
  readonly isEnd: boolean
  readonly bytes: Uint8Array
}

/**
 * Reassembles messages from chunks of any size. A message is kept for as long as the log needs it, so it never holds on to
 * a receive buffer of more than twice its length.
 */
export class EnvelopeReader {
  readonly #bytesMax: number
  #pieces: Uint8Array[] = []
  /** The number of bytes in `#pieces`. */
  #length = 0
  /** Length at which the next message, or its head, is whole. */
  #wanted = headBytes

  /** @param bytesMax - the limit for one message, which is checked before the message is buffered. */
  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  /** Bytes of a message that is not whole yet. */
  get pending(): number {
    return this.#length
  }

  /** @throws DecodeError `ERR_DECODE_ENVELOPE` */
  *read(piece: Uint8Array): Generator<EnvelopeMessage> {
    // Sockets deliver Buffers, which some encoders treat differently from Uint8Arrays.
    const isShort = Math.max(this.#pieces.at(-1)?.length ?? Infinity, piece.length) < pieceBytesMin
    this.#pieces.push(isShort ? concatBytes(this.#pieces.pop()!, piece) : plainBytes(piece))
    this.#length += piece.length
    while (this.#length >= this.#wanted) {
      const bytes = this.#pieces.length === 1 ? this.#pieces[0]! : concatBytes(...this.#pieces)
      const end = headBytes + this.#lengthOf(bytes)
      if (bytes.length >= end) {
        const isView = bytes.buffer.byteLength <= 2 * end
        yield {
          isEnd: (bytes[0]! & endFlag) !== 0,
          bytes: isView ? bytes.subarray(headBytes, end) : bytes.slice(headBytes, end),
        }
        this.#keep(bytes.subarray(end))
      } else {
        this.#keep(bytes)
        this.#wanted = end
      }
    }
  }

  #keep(rest: Uint8Array): void {
    this.#pieces = rest.length === 0 ? [] : [rest]
    this.#length = rest.length
    this.#wanted = headBytes
  }

  #lengthOf(head: Uint8Array): number {
    const length = readU32(head, 1)
    if ((head[0]! & ~endFlag) !== 0) throw malformed('a message is compressed, or marked by flags that do not exist')
    if (length > this.#bytesMax) throw malformed(`a message of ${length} bytes is above the limit of ${this.#bytesMax}`)
    return length
  }
}

const malformed = (what: string): DecodeError =>
  new DecodeError('ERR_DECODE_ENVELOPE', `The stream cannot be read: ${what}.`)

/** The last message of a stream; `error` says why it ended early. */
export function writeEnd(error?: unknown): Uint8Array {
  if (error === undefined) return envelope(endFlag, utf8('{}'))
  const { code, rawMessage, details } = toConnectError(error)
  const values = details.flatMap((detail) =>
    'desc' in detail && detail.desc.typeName === ErrorDetailSchema.typeName
      ? [
          {
            type: detail.desc.typeName,
            value: base64Encode(toBinary(ErrorDetailSchema, create(ErrorDetailSchema, detail.value)), 'std_raw'),
          },
        ]
      : [],
  )
  const name = Code[code].replace(/(?<=[a-z])(?=[A-Z])/g, '_').toLowerCase()
  return envelope(endFlag, utf8(JSON.stringify({ error: { code: name, message: rawMessage, details: values } })))
}

/** Calls `take` for each field, and skips those that it does not take. @returns whether it took all. */
export function eachField(
  bytes: Uint8Array,
  take: (reader: BinaryReader, field: number, wireType: WireType) => boolean,
): boolean {
  return readable(() => {
    const reader = new BinaryReader(bytes)
    let tookAll = true
    while (reader.pos < reader.len) {
      const [field, wireType] = reader.tag()
      if (take(reader, field, wireType)) continue
      tookAll = false
      // Protobuf readers skip unknown fields, because a newer version may add some.
      reader.skip(wireType, field)
    }
    return tookAll
  })
}

/** The protobuf library throws errors of no fixed class for malformed input. */
export function readable<T>(read: () => T): T {
  try {
    return read()
  } catch (cause) {
    if (cause instanceof DecodeError) throw cause
    throw malformed(cause instanceof Error ? cause.message : 'a field is damaged')
  }
}

export function envelope(flags: number, message: Uint8Array): Uint8Array {
  const out = emptyEnvelope(flags, message.length)
  out.set(message, headBytes)
  return out
}

function emptyEnvelope(flags: number, messageBytes: number): Uint8Array {
  const out = new Uint8Array(headBytes + messageBytes)
  out[0] = flags
  writeU32(out, 1, messageBytes)
  return out
}

/**
 * Fields 1 to at most 15 of a protobuf message, in order: unsigned integers, byte strings or messages. An undefined field
 * is left out.
 */
export type Fields = readonly (number | bigint | Uint8Array | Fields | Repeated | undefined)[]

/** The byte strings or messages of a repeated field. */
interface Repeated {
  readonly each: readonly (Uint8Array | Fields)[]
}

/** The bytes of a repeated field of integers; undefined if there are none. */
export function packed(numbers: readonly number[]): Uint8Array | undefined {
  if (numbers.length === 0) return undefined
  let size = 0
  for (const number of numbers) size += writeVarint(measured, 0, number)
  const out = new Uint8Array(size)
  let at = 0
  for (const number of numbers) at = writeVarint(out, at, number)
  return out
}

/** A bundle can have a hundred kilobytes or more, so the message is measured first and its parts are copied only once. */
export function envelopeOf(fields: Fields): Uint8Array {
  const out = emptyEnvelope(0, sizeOf(fields))
  writeFields(out, headBytes, fields)
  return out
}

function sizeOf(fields: Fields): number {
  let size = 0
  for (const value of fields) {
    if (value === undefined) continue
    if (typeof value !== 'object') size += 1 + writeVarint(measured, 0, value)
    else if (!isRepeated(value)) size += delimitedSizeOf(value)
    else for (const item of value.each) size += delimitedSizeOf(item)
  }
  return size
}

function delimitedSizeOf(value: Uint8Array | Fields): number {
  const length = isMessage(value) ? sizeOf(value) : value.length
  return 1 + writeVarint(measured, 0, length) + length
}

/** Takes the varints that are written only to learn their size. */
const measured = new Uint8Array(10)

const isMessage = (value: Uint8Array | Fields): value is Fields => Array.isArray(value)
const isRepeated = (value: Uint8Array | Fields | Repeated): value is Repeated => 'each' in value

/** @returns where the fields end. */
function writeFields(out: Uint8Array, start: number, fields: Fields): number {
  let at = start
  for (let field = 1; field <= fields.length; field++) {
    const value = fields[field - 1]
    if (value === undefined) continue
    if (typeof value !== 'object') {
      out[at] = (field << 3) | WireType.Varint
      at = writeVarint(out, at + 1, value)
    } else if (!isRepeated(value)) at = writeDelimited(out, at, field, value)
    else for (const item of value.each) at = writeDelimited(out, at, field, item)
  }
  return at
}

/** @returns where the field ends. */
function writeDelimited(out: Uint8Array, start: number, field: number, value: Uint8Array | Fields): number {
  out[start] = (field << 3) | WireType.LengthDelimited
  if (isMessage(value)) return writeFields(out, writeVarint(out, start + 1, sizeOf(value)), value)
  const at = writeVarint(out, start + 1, value.length)
  out.set(value, at)
  return at + value.length
}

/** @returns where the varint ends. */
function writeVarint(out: Uint8Array, start: number, value: number | bigint): number {
  let at = start
  let small = Number(value)
  if (small >= 0 && small < 2 ** 30) {
    for (; small >= 0x80; small >>= 7) out[at++] = small | 0x80
    out[at] = small
    return at + 1
  }
  let large = value
  for (; large > Number.MAX_SAFE_INTEGER; large = BigInt(large) >> 7n) out[at++] = Number(BigInt(large) & 0x7fn) | 0x80
  let rest = Number(large)
  for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) out[at++] = (rest % 0x80) | 0x80
  out[at++] = rest
  return at
}
