import { Code, ConnectError } from '@connectrpc/connect'
import { utf8 } from '@cipherlog/core'
import { afterEach, describe, expect, it } from 'vitest'
import { boundDeadlines } from './deadlines.ts'
import { closeAll, start } from './http.fixture.ts'

afterEach(closeAll)

describe('boundDeadlines()', () => {
  it.each([
    ['2M', 60_000, '60000m'],
    ['99999999u', 60_000, '60000m'],
    ['99999999n', 60_000, '99999999n'],
    ['60S', 60_000, '60S'],
    ['61S', undefined, '61S'],
    ['596H', undefined, '596H'],
    ['597H', undefined, undefined],
    ['99999999H', undefined, undefined],
    ['soon', 60_000, 'soon'],
  ])('makes grpc-timeout %s with at most %s ms: %s', (value, msMax, bounded) => {
    const headers = { 'grpc-timeout': value }
    boundDeadlines(headers, msMax)
    expect(headers['grpc-timeout']).toBe(bounded)
  })

  it.each([
    ['60001', 60_000, '60000'],
    ['59999', 60_000, '59999'],
    ['9999999999', undefined, undefined],
    ['2147483647', undefined, '2147483647'],
    ['1e9', 60_000, '1e9'],
  ])('makes connect-timeout-ms %s with at most %s ms: %s', (value, msMax, bounded) => {
    const headers = { 'connect-timeout-ms': value }
    boundDeadlines(headers, msMax)
    expect(headers['connect-timeout-ms']).toBe(bounded)
  })
})

describe('a call with a deadline', () => {
  const day = 86_400_000
  it.each([
    ['Connect', 'client', 90_000],
    ['gRPC', 'grpc', 90_000],
    ['gRPC-Web', 'grpcWeb', 90_000],
    ['Connect', 'client', 20 * day],
    ['gRPC', 'grpc', day],
  ] as const)('is answered over %s (%s) with %i ms', async (_name, protocol, timeoutMs) => {
    const api = (await start())[protocol]
    expect((await api.getLeaf({ leaf: 1n }, { timeoutMs })).signed).toEqual(utf8('s'))
    for await (const { leaf } of api.watch({ fromLeaf: 5n }, { timeoutMs })) if (leaf === 6n) break
  })

  it('is ended when the deadline has passed', async () => {
    const { grpc } = await start()
    const error = await grpc.propose({ kind: 3, signed: utf8('hang') }, { timeoutMs: 50 }).catch(ConnectError.from)
    expect(error).toMatchObject({ code: Code.DeadlineExceeded })
  })
})
