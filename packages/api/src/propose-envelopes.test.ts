import { create, fromBinary, toBinary } from '@bufbuild/protobuf'
import { errorCode, RefusedError } from '@cipherlog/core'
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import {
  EnvelopeReader,
  ProposeRequestSchema,
  ProposeResponseSchema,
  readProposeRequest,
  readProposeResponse,
  writeProposeRequest,
  writeProposeResponse,
} from './index.ts'
import { toErrorDetail } from './errors.ts'

const bytes = fc.uint8Array({ maxLength: 300 })
const requests = fc
  .record({
    kind: fc.nat(0xffff_ffff),
    signed: bytes,
    body: bytes,
    receipt: fc.boolean(),
    sharedSignature: fc.boolean(),
    tag: fc.bigInt(0n, 2n ** 64n - 1n),
    traceparent: fc.constantFrom('', `00-${'1'.repeat(32)}-${'2'.repeat(16)}-01`),
  })
  .map((init) => create(ProposeRequestSchema, init))
const outcomes = fc.oneof(
  fc
    .record(
      { applied: bytes, duplicate: fc.boolean(), followed: fc.bigInt(0n, 2n ** 64n - 1n) },
      { requiredKeys: ['applied', 'duplicate'] },
    )
    .map((value) => ({ case: 'answer' as const, value: { $typeName: 'cipherlog.v1.Answer' as const, ...value } })),
  fc.string().map((text) => ({ case: 'error' as const, value: toErrorDetail(new RefusedError('ERR_BUSY', text)) })),
)
const responses = fc
  .record({ tag: fc.bigInt(0n, 2n ** 64n - 1n), outcome: outcomes })
  .map((init) => create(ProposeResponseSchema, init))

const messagesIn = (reader: EnvelopeReader, piece: Uint8Array) =>
  [...reader.read(piece)].map((message) => message.bytes)
const only = (envelope: Uint8Array) => messagesIn(new EnvelopeReader(10_000), envelope)[0]!

describe('messages of ProposeStream', () => {
  it('requests read and write as the generated code does', async () => {
    await fc.assert(
      fc.property(requests, (request) => {
        expect(fromBinary(ProposeRequestSchema, only(writeProposeRequest(request)))).toEqual(request)
        expect(readProposeRequest(toBinary(ProposeRequestSchema, request))).toEqual(request)
      }),
    )
  })

  it('responses read and write as the generated code does', async () => {
    await fc.assert(
      fc.property(responses, (response) => {
        expect(fromBinary(ProposeResponseSchema, only(writeProposeResponse(response)))).toEqual(response)
        expect(readProposeResponse(toBinary(ProposeResponseSchema, response))).toEqual(response)
      }),
    )
  })

  it('an unknown field of a later version is skipped', () => {
    const request = create(ProposeRequestSchema, { kind: 3, tag: 7n })
    const field9 = new Uint8Array([0x4a, 2, 1, 1])
    expect(readProposeRequest(new Uint8Array([...toBinary(ProposeRequestSchema, request), ...field9]))).toEqual(request)
  })

  it('malformed and truncated messages are refused', () => {
    for (const wrong of [[0x12, 9, 1], [0x00], [0x12]]) {
      expect(codeOf(() => readProposeRequest(new Uint8Array(wrong)))).toBe('ERR_DECODE_ENVELOPE')
      expect(codeOf(() => readProposeResponse(new Uint8Array(wrong)))).toBe('ERR_DECODE_ENVELOPE')
    }
  })
})

describe('EnvelopeReader', () => {
  it('finds the same messages however the stream is chunked', async () => {
    const cuts = fc.array(fc.integer({ min: 1, max: 40 }), { minLength: 1 })
    await fc.assert(
      fc.property(fc.array(requests, { minLength: 1, maxLength: 5 }), cuts, (sent, lengths) => {
        const stream = Buffer.concat(sent.map(writeProposeRequest))
        const reader = new EnvelopeReader(10_000)
        const found: Uint8Array[] = []
        for (let at = 0, i = 0; at < stream.length; i++) {
          const piece = stream.subarray(at, (at += lengths[i % lengths.length]!))
          found.push(...messagesIn(reader, piece))
        }
        expect(found.map(readProposeRequest)).toEqual(sent)
        expect(reader.pending).toBe(0)
      }),
    )
  })

  it('refuses a message above its limit from the frame header, and accepts one at the limit', () => {
    const reader = new EnvelopeReader(3)
    expect(messagesIn(reader, new Uint8Array([0, 0, 0, 0, 3, 1, 2, 3]))).toEqual([new Uint8Array([1, 2, 3])])
    expect(codeOf(() => messagesIn(reader, new Uint8Array([0, 0, 0, 0, 4])))).toBe('ERR_DECODE_ENVELOPE')
  })

  it('a small message holds no large receive buffer', () => {
    const buffer = new Uint8Array(65_536)
    buffer.set(writeProposeRequest(create(ProposeRequestSchema, { kind: 3, signed: new Uint8Array(700) })))
    const [message] = messagesIn(new EnvelopeReader(1000), buffer)
    expect(message!.buffer.byteLength).toBeLessThan(1400)
  })

  it('refuses compressed messages', () => {
    expect(codeOf(() => messagesIn(new EnvelopeReader(9), new Uint8Array([1, 0, 0, 0, 0])))).toBe('ERR_DECODE_ENVELOPE')
  })
})

function codeOf(run: () => unknown): string | undefined {
  try {
    run()
  } catch (error) {
    return errorCode(error)
  }
  return undefined
}
