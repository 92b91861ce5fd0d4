/**
 * Messages of `ProposeStream` in the Connect protocol (https://connectrpc.com/docs/protocol/#streaming-request): one byte
 * of flags, four of length, the message. Nearly all requests to a replica use this stream, and the generic Connect code
 * costs several times as much per message. The generated code is the reference: both read and write the same bytes.
 */
import { create, fromBinary, toBinary } from '@bufbuild/protobuf'
import { base64Encode, BinaryReader, WireType } from '@bufbuild/protobuf/wire'
import { Code } from '@connectrpc/connect'
import { concatBytes, DecodeError, emptyBytes, plainBytes, readU32, utf8, writeU32 } from '@cipherlog/core'
import { toConnectError } from './errors.ts'
import {
  ErrorDetailSchema,
  ProposeResponseSchema,
  type Answer,
  type ProposeRequest,
  type ProposeResponse,
} from './gen/cipherlog/v1/cipherlog_pb.ts'

export const proposeStreamPath = '/cipherlog.v1.CipherlogService/ProposeStream'
export const envelopeContentType = 'application/connect+proto'

const headBytes = 5
/** The message ends the stream, and is JSON. */
const endFlag = 0b10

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
    this.#pieces.push(plainBytes(piece))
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
  new DecodeError('ERR_DECODE_ENVELOPE', `The stream of proposals cannot be read: ${what}.`)

export function writeProposeRequest(
  request: Omit<ProposeRequest, '$typeName' | 'traceparent'> & { readonly traceparent?: string | undefined },
): Uint8Array {
  const { kind, signed, body, receipt, tag, traceparent = '' } = request
  return envelopeOf([kind, signed, body, Number(receipt), tag, traceparent === '' ? undefined : utf8(traceparent)])
}

/** Byte strings are views of `bytes`. @throws DecodeError `ERR_DECODE_ENVELOPE` */
export function readProposeRequest(bytes: Uint8Array): ProposeRequest {
  const request: ProposeRequest = {
    $typeName: 'cipherlog.v1.ProposeRequest',
    kind: 0,
    signed: emptyBytes,
    body: emptyBytes,
    receipt: false,
    tag: 0n,
    traceparent: '',
  }
  eachField(bytes, (reader, field) => {
    if (field === 1) request.kind = reader.uint32()
    else if (field === 2) request.signed = reader.bytes()
    else if (field === 3) request.body = reader.bytes()
    else if (field === 4) request.receipt = reader.bool()
    else if (field === 5) request.tag = BigInt(reader.uint64())
    else if (field === 6) request.traceparent = reader.string()
    else return false
    return true
  })
  return request
}

/** Encodes an answer or a refusal. */
export function writeProposeResponse(response: ProposeResponse): Uint8Array {
  const { tag, outcome } = response
  if (outcome.case !== 'answer') return envelope(0, toBinary(ProposeResponseSchema, response))
  const { applied, duplicate, followed } = outcome.value
  return envelopeOf([tag, [applied, duplicate ? 1 : undefined, followed]])
}

/** Byte strings are views of `bytes`. @throws DecodeError `ERR_DECODE_ENVELOPE` */
export function readProposeResponse(bytes: Uint8Array): ProposeResponse {
  let tag = 0n
  let answer: Uint8Array | undefined
  const isPlain = eachField(bytes, (reader, field) => {
    if (field === 1) tag = BigInt(reader.uint64())
    else if (field === 2 && answer === undefined) answer = reader.bytes()
    else return false
    return true
  })
  if (!isPlain || answer === undefined) return readable(() => fromBinary(ProposeResponseSchema, bytes))
  const value: Answer = { $typeName: 'cipherlog.v1.Answer', applied: emptyBytes, duplicate: false }
  eachField(answer, (reader, field) => {
    if (field === 1) value.applied = reader.bytes()
    else if (field === 2) value.duplicate = reader.bool()
    else if (field === 3) value.followed = BigInt(reader.uint64())
    else return false
    return true
  })
  return { $typeName: 'cipherlog.v1.ProposeResponse', tag, outcome: { case: 'answer', value } }
}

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
function eachField(bytes: Uint8Array, take: (reader: BinaryReader, field: number) => boolean): boolean {
  return readable(() => {
    const reader = new BinaryReader(bytes)
    let tookAll = true
    while (reader.pos < reader.len) {
      const [field, wireType] = reader.tag()
      if (take(reader, field)) continue
      tookAll = false
      reader.skip(wireType, field)
    }
    return tookAll
  })
}

/** The protobuf library throws errors of no fixed class for malformed input. */
function readable<T>(read: () => T): T {
  try {
    return read()
  } catch (cause) {
    throw malformed(cause instanceof Error ? cause.message : 'a field is damaged')
  }
}

function envelope(flags: number, message: Uint8Array): Uint8Array {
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
type Fields = readonly (number | bigint | Uint8Array | Fields | undefined)[]

/** A bundle can have a hundred kilobytes or more, so the message is measured first and its parts are copied only once. */
function envelopeOf(fields: Fields): Uint8Array {
  const out = emptyEnvelope(0, sizeOf(fields))
  writeFields(out, headBytes, fields)
  return out
}

function sizeOf(fields: Fields): number {
  let size = 0
  for (const value of fields) {
    if (value === undefined) continue
    if (typeof value === 'object') {
      const length = isMessage(value) ? sizeOf(value) : value.length
      size += 1 + writeVarint(measured, 0, length) + length
    } else size += 1 + writeVarint(measured, 0, value)
  }
  return size
}

/** Takes the varints that are written only to learn their size. */
const measured = new Uint8Array(10)

const isMessage = (value: Uint8Array | Fields): value is Fields => Array.isArray(value)

/** @returns where the fields end. */
function writeFields(out: Uint8Array, start: number, fields: Fields): number {
  let at = start
  for (let field = 1; field <= fields.length; field++) {
    const value = fields[field - 1]
    if (value === undefined) continue
    out[at++] = (field << 3) | (typeof value === 'object' ? WireType.LengthDelimited : WireType.Varint)
    if (typeof value !== 'object') at = writeVarint(out, at, value)
    else if (isMessage(value)) at = writeFields(out, writeVarint(out, at, sizeOf(value)), value)
    else {
      at = writeVarint(out, at, value.length)
      out.set(value, at)
      at += value.length
    }
  }
  return at
}

/** @returns where the varint ends. */
function writeVarint(out: Uint8Array, start: number, value: number | bigint): number {
  let at = start
  let large = value
  for (; large > Number.MAX_SAFE_INTEGER; large = BigInt(large) >> 7n) out[at++] = Number(BigInt(large) & 0x7fn) | 0x80
  let rest = Number(large)
  for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) out[at++] = (rest % 0x80) | 0x80
  out[at++] = rest
  return at
}
