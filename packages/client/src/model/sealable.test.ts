import { expect, expectTypeOf, test } from 'vitest'
import type { AppendLog, Cipherlog, Kv, Value } from '../index.ts'
import { testWorld } from '../fixtures/test-world.fixture.ts'

/** An interface, which stands for no dictionary, with everything that applications have in theirs. */
interface Order {
  readonly id: string
  total: bigint
  lines: { sku: string; count: number }[]
  note?: string
  seal: Uint8Array | null
  nick: string | undefined
  createdAt: Date
  history?: readonly { at: Date; by?: string | undefined }[]
}

test('a handle accepts and returns application types, including interfaces', () => {
  expectTypeOf<Cipherlog['kv']>().toBeCallableWith('orders')
  expectTypeOf<Kv<Order>['put']>().parameter(1).toEqualTypeOf<Order | (Order & Value)>()
  expectTypeOf<AppendLog<Order>['append']>().parameter(0).toEqualTypeOf<Order | (Order & Value)>()
  expectTypeOf<NonNullable<Awaited<ReturnType<Kv<Order>['get']>>>['value']>().toEqualTypeOf<Order>()
})

test('a field that cannot be sealed is refused by the compiler', () => {
  type Put<T> = Parameters<Kv<T>['put']>[1]
  expectTypeOf<{ at: URL }>().not.toExtend<Put<{ at: URL }>>()
  expectTypeOf<{ tags: (string | undefined)[] }>().not.toExtend<Put<{ tags: (string | undefined)[] }>>()
  expectTypeOf<{ save: () => void }>().not.toExtend<Put<{ save: () => void }>>()
  expectTypeOf<{ by: Map<string, string> }>().not.toExtend<Put<{ by: Map<string, string> }>>()
})

test('an untyped handle accepts any value', () => {
  expectTypeOf<Kv['put']>().parameter(1).toEqualTypeOf<Value>()
  expectTypeOf<AppendLog['append']>().parameter(0).toEqualTypeOf<Value>()
})

test('generic code, unknown fields and typed reads need no casts', async () => {
  const copy = async <T extends Value>(kv: Kv<T>) => kv.put('copy', (await kv.get('first'))!.value)
  await using log = await (await testWorld()).connect()
  const details: Record<string, unknown> = { by: 'ana' }
  await log.kv<{ details: typeof details }>('orders').put('first', { details })
  await copy(log.kv('orders'))
  const { entries } = await log.read<{ details: { by: string } }>({ namespace: 'orders' })
  expect(entries.at(-1)?.value?.details.by).toBe('ana')
})
