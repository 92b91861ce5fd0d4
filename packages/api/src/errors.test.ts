import { readFileSync } from 'node:fs'
import { create, fromBinary, toBinary } from '@bufbuild/protobuf'
import {
  CipherlogError,
  DecodeError,
  InvariantViolation,
  NotLeaderError,
  PolicyError,
  ProposalOutcomeUnknownError,
  RefusedError,
} from '@cipherlog/core'
import { Code, ConnectError } from '@connectrpc/connect'
import { describe, expect, it } from 'vitest'
import { fromConnectError, fromErrorDetail, toConnectError, toErrorDetail } from './errors.ts'
import { ErrorDetailSchema } from './index.ts'

/** Sends an error that a handler threw through the encoding on the wire, and returns the client's error. */
function overTheWire(error: unknown): CipherlogError {
  const sent = toConnectError(error)
  const received = new ConnectError(sent.rawMessage, sent.code)
  const bytes = toBinary(ErrorDetailSchema, sent.findDetails(ErrorDetailSchema)[0]!)
  received.details = [{ type: ErrorDetailSchema.typeName, value: bytes }]
  return fromConnectError(received)
}

describe('errors on the wire', () => {
  it('keep their code, message, details and class', () => {
    const cases: readonly (readonly [CipherlogError, new (...args: never[]) => CipherlogError, Code])[] = [
      [new DecodeError('ERR_DECODE_VALUE', 'Bad.', { details: { path: 'a' } }), DecodeError, Code.InvalidArgument],
      [new PolicyError('ERR_POLICY_READ', 'No.', { details: {} }), PolicyError, Code.FailedPrecondition],
      [
        new RefusedError('ERR_SEQUENCE_CONFLICT', 'Other bytes.', { details: { expected: '7' } }),
        RefusedError,
        Code.FailedPrecondition,
      ],
      [new RefusedError('ERR_REGISTRY_NEW', 'Fix it.', { details: {} }), RefusedError, Code.FailedPrecondition],
      [new NotLeaderError('00ff'), NotLeaderError, Code.Unavailable],
      [new ProposalOutcomeUnknownError(), ProposalOutcomeUnknownError, Code.DeadlineExceeded],
      [new CipherlogError('ERR_NOT_FOUND', 'None.', { details: {} }), CipherlogError, Code.NotFound],
      [
        new CipherlogError('ERR_TRAIL_NOT_HERE', 'Ask another.', { details: { trailFrom: '256' } }),
        CipherlogError,
        Code.Unavailable,
      ],
    ]
    for (const [error, errorClass, connectCode] of cases) {
      const received = overTheWire(error)
      expect(received).toBeInstanceOf(errorClass)
      expect({ code: received.code, message: received.message, details: received.details }).toEqual({
        code: error.code,
        message: error.message,
        details: error.details,
      })
      expect(toConnectError(error).code).toBe(connectCode)
    }
  })

  it('carry details as text and retry-after as a number and a header', () => {
    const busy = new RefusedError('ERR_BUSY', 'Later.', {
      details: { retryAfterMs: 1200, queued: 5, digest: new Uint8Array([1, 255]), list: [new Uint8Array([2]), 3n] },
    })
    expect(overTheWire(busy).details).toEqual({ retryAfterMs: 1200, queued: '5', digest: '01ff', list: '["02","3"]' })
    expect(toConnectError(busy).metadata.get('retry-after')).toBe('2')
  })

  it('reveal nothing internal: unknown errors, invariants and codes that are not for clients', () => {
    const secret = 'seed 0123 in /var/lib/node'
    for (const error of [
      new Error(secret),
      secret,
      undefined,
      new InvariantViolation(secret, { secret }),
      new CipherlogError('ERR_STORAGE_IO', secret, { details: { path: secret } }),
    ]) {
      const sent = toConnectError(error)
      expect(sent.code).toBe(Code.Internal)
      expect(JSON.stringify([sent.message, sent.findDetails(ErrorDetailSchema)[0]?.message])).not.toContain(secret)
      expect(JSON.stringify(overTheWire(error).details)).not.toContain(secret)
    }
    expect(overTheWire(new Error(secret)).code).toBe('ERR_INTERNAL')
    const broken = overTheWire(new InvariantViolation(secret))
    expect([broken.code, broken.details]).toEqual(['ERR_INTERNAL', { cause: 'ERR_INVARIANT' }])
  })

  it('from a server are sanitized: bad codes are replaced, long texts truncated, excess details dropped', () => {
    const details = Object.fromEntries(Array.from({ length: 100 }, (_, i) => [`d${i}`, 'x'.repeat(5000)]))
    const error = fromErrorDetail(
      create(ErrorDetailSchema, { code: 'rm -rf', message: 'm'.repeat(9999), details, retryAfterMs: 3 }),
    )
    expect(error.code).toBe('ERR_INTERNAL')
    expect(error.message.length).toBe(1024)
    expect(Object.keys(error.details).length).toBe(33)
    expect(error.details['d0']).toHaveLength(1024)
  })

  it.each([
    'ERR_REJECTED_CHANGED',
    'ERR_OPEN_FAILED',
    'ERR_KEY_MISSING',
    'ERR_NOT_UNIQUE',
    'ERR_VERIFY_COMMIT',
    'ERR_VERIFY_SPLIT_VIEW',
    'ERR_POLICY_RESTORED',
    'ERR_POLICY_GENERATION',
    'ERR_FILE_GONE',
    'ERR_SOMETHING_NEW',
  ])('never have the code %s, which no node sends', (code) => {
    const received = (refused: boolean) =>
      fromErrorDetail(create(ErrorDetailSchema, { code, message: 'Why.', refused }))
    expect(received(false)).toMatchObject({ code: 'ERR_INTERNAL', message: 'Why.', details: { cause: code } })
    expect(received(true)).toMatchObject({
      name: 'RefusedError',
      code: 'ERR_REFUSED',
      message: 'Why.',
      details: { cause: code },
    })
  })

  it('keep the code of every documented refusal', () => {
    const page = readFileSync(new URL('../../../docs/ERRORS.md', import.meta.url), 'utf8')
    const codes = [...page.matchAll(/^\| `(ERR_\w+)` \| [\w, ]*RefusedError/gm)].map(([, code]) => code!)
    expect(codes.length).toBeGreaterThan(50)
    // A node stops with these, but a leader turns them into refusals.
    codes.push('ERR_RULES_UNKNOWN', 'ERR_MACHINE_UNKNOWN')
    expect(codes.map((code) => overTheWire(new RefusedError(code, 'No.')).code)).toEqual(codes)
  })

  it('without a Cipherlog detail get their code from the Connect status', () => {
    expect(fromConnectError(new ConnectError('x', Code.Unavailable)).code).toBe('ERR_UNAVAILABLE')
    expect(fromConnectError(new ConnectError('x', Code.ResourceExhausted)).code).toBe('ERR_REQUEST_TOO_LARGE')
    // What replicas of every version answer to a call that they do not know.
    expect(fromConnectError(new ConnectError('HTTP 405', Code.Unknown)).code).toBe('ERR_UNIMPLEMENTED')
    expect(fromConnectError(new ConnectError('HTTP 502', Code.Unknown)).code).toBe('ERR_INTERNAL')
    expect(fromConnectError(new TypeError('fetch failed')).code).toBe('ERR_INTERNAL')
    const own = new CipherlogError('ERR_TIMEOUT', 'x')
    expect(fromConnectError(own)).toBe(own)
  })

  it('survive a protobuf round trip of their toErrorDetail() message', () => {
    const detail = toErrorDetail(new RefusedError('ERR_BUSY', 'Later.', { details: { retryAfterMs: 5 } }))
    expect(fromBinary(ErrorDetailSchema, toBinary(ErrorDetailSchema, detail))).toEqual(detail)
    expect(detail.refused).toBe(true)
  })
})

it.each([
  ['protocol error: missing EndStreamResponse', 'ERR_UNAVAILABLE'],
  ['protocol error: incomplete envelope', 'ERR_UNAVAILABLE'],
  ['protocol error: promised 9 bytes, received 4', 'ERR_UNAVAILABLE'],
  ['http/2 stream closed with error code ENHANCE_YOUR_CALM (0xb)', 'ERR_UNAVAILABLE'],
  ['protocol error: received extra EndStreamResponse', 'ERR_REQUEST_INVALID'],
])('only an answer that ends early is a transient fault: %s', (message, code) => {
  expect(fromConnectError(new ConnectError(message, Code.InvalidArgument)).code).toBe(code)
})
