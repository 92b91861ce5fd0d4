import { create, fromBinary, toBinary } from '@bufbuild/protobuf'
import { RefusedError } from '@cipherlog/core'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import {
  GetValuesStreamRequestSchema,
  GetValuesStreamResponseSchema,
  readValuesRequest,
  readValuesResponse,
  toErrorDetail,
  writeValuesRequest,
  writeValuesResponse,
} from './index.ts'

const bytes = fc.oneof(fc.constant(new Uint8Array(0)), fc.uint8Array({ maxLength: 200, size: 'max' }))
const uint32 = fc.oneof(fc.constant(0), fc.nat(0xffff_ffff))
const uint64 = fc.bigInt(0n, 2n ** 64n - 1n)
const text = fc.string({ unit: 'grapheme' })
const optional = <T>(arbitrary: fc.Arbitrary<T>) => fc.option(arbitrary, { nil: undefined })
const withoutEnvelope = (envelope: Uint8Array) => envelope.subarray(5)

test('requests of GetValuesStream read and write as the generated code does', async () => {
  const requests = fc.record({
    query: optional(
      fc.record({
        namespace: text,
        keys: fc.array(bytes),
        excerpts: optional(fc.boolean()),
        wholeLeaves: optional(fc.array(uint32)),
        linearizable: fc.boolean(),
        knownLeaves: fc.array(uint32),
        knownEarlierLeaves: fc.array(uint32),
      }),
    ),
    list: optional(
      fc.record({
        namespace: text,
        prefix: bytes,
        after: bytes,
        end: optional(bytes),
        excerpts: optional(fc.boolean()),
        wholeLeaves: optional(fc.array(uint32)),
        max: uint32,
        linearizable: fc.boolean(),
        knownLeaves: fc.array(uint32),
        knownEarlierLeaves: fc.array(uint32),
      }),
    ),
    leaves: optional(fc.array(fc.maxSafeNat())),
    receipt: optional(
      fc.record({
        leaf: fc.maxSafeNat(),
        waitMs: uint32,
        knownSize: fc.maxSafeNat().map((size) => size || 1),
        bare: fc.boolean(),
      }),
    ),
    reader: optional(fc.record({ client: bytes, time: fc.maxSafeNat(), replica: optional(bytes), signature: bytes })),
    group: optional(text),
    traceparent: optional(text),
  })
  await fc.assert(
    fc.property(uint64, requests, (tag, request) => {
      const { query, list, leaves, receipt, reader, group, traceparent } = request
      const signed = reader && { ...reader, time: BigInt(reader.time) }
      const init = {
        tag,
        query: query && { ...query, reader: signed },
        list: list && { ...list, reader: signed },
        confirmLeaves: leaves && { leaves: leaves.map(BigInt) },
        receipt: receipt && { ...receipt, leaf: BigInt(receipt.leaf), knownSize: BigInt(receipt.knownSize) },
        group,
        traceparent,
      }
      const message = create(GetValuesStreamRequestSchema, init)
      const written = withoutEnvelope(writeValuesRequest(tag, request))
      expect(fromBinary(GetValuesStreamRequestSchema, written)).toEqual(message)
      expect(readValuesRequest(toBinary(GetValuesStreamRequestSchema, message))).toEqual(message)
    }),
  )
})

test('responses of GetValuesStream read and write as the generated code does', async () => {
  const leaf = {
    generation: uint64,
    leaf: uint64,
    record: bytes,
    signed: bytes,
    checkpoint: uint32,
    proof: bytes,
    excerpt: bytes,
  }
  const found = fc.record({
    checkpoints: fc.array(text, { maxLength: 2 }),
    leaves: fc.array(fc.record(leaf), { maxLength: 4 }),
    commands: fc.array(fc.record({ leaf: uint32, command: uint32, ciphertext: bytes, key: uint32 }), { maxLength: 4 }),
  })
  const outcome = fc.oneof(
    fc.constant({ case: undefined }),
    fc
      .record({ found: optional(found), answered: uint32, appliedLeafCount: uint64 })
      .map((value) => ({ case: 'answer' as const, value })),
    fc
      .record({ found: optional(found), next: bytes, appliedLeafCount: uint64 })
      .map((value) => ({ case: 'page' as const, value })),
    bytes.map((confirmation) => ({ case: 'confirmedLeaves' as const, value: { confirmation } })),
    fc
      .record({ receipt: bytes, record: bytes, tlogProof: text, peaks: bytes, hashes: bytes, interim: fc.boolean() })
      .map((value) => ({ case: 'receipt' as const, value })),
    text.map((message) => ({ case: 'error' as const, value: toErrorDetail(new RefusedError('ERR_BUSY', message)) })),
  )
  await fc.assert(
    fc.property(fc.record({ tag: uint64, outcome, followed: optional(uint64) }), (init) => {
      const message = create(GetValuesStreamResponseSchema, init)
      expect(fromBinary(GetValuesStreamResponseSchema, withoutEnvelope(writeValuesResponse(message)))).toEqual(message)
      expect(readValuesResponse(toBinary(GetValuesStreamResponseSchema, message))).toEqual(message)
    }),
  )
})

test('known leaves need not be packed, and an unknown field of a later version is skipped', () => {
  const request = readValuesRequest(Uint8Array.of(0x12, 6, 0x28, 7, 0x48, 1, 0x28, 9, 0x4a, 1, 0, 0x08, 3))
  expect(request).toMatchObject({ tag: 3n, query: { knownLeaves: [7, 9] } })
})

test.each([
  ['a field that ends too early', [0x12, 9, 1]],
  ['an inner field that ends too early', [0x12, 2, 0x0a, 5, 0x08, 1, 0x08, 1, 0x08, 1]],
  ['field 0', [0x00]],
])('%s is refused', (_what, wrong) => {
  for (const read of [readValuesRequest, readValuesResponse]) {
    expect(() => read(new Uint8Array(wrong))).toThrow(expect.objectContaining({ code: 'ERR_DECODE_ENVELOPE' }) as Error)
  }
})
