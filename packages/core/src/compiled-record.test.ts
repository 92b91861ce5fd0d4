import { execFileSync } from 'node:child_process'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { array, bytes, decode, encode, record, text, uint, type Codec } from './codec.ts'
import { usesBeforeCompiling } from './compiled-record.ts'

function declare(): Codec<object> {
  const inner = record('inner', { id: [0, bytes(0, 4)] }, { 'a "b"': [23, uint(300)] })
  return record(
    'outer',
    { count: [1, uint(9)], items: [4, array(inner, 2)] },
    { first: [0, text(3)], last: [5, inner] },
  )
}

const inner = fc.record({ id: fc.uint8Array({ maxLength: 4 }), 'a "b"': fc.nat(300) }, { requiredKeys: ['id'] })
const fields = { count: fc.nat(9), items: fc.array(inner, { maxLength: 2 }), first: fc.constant('ab'), last: inner }
const values = fc.record(fields, { requiredKeys: ['count', 'items'] })

const hot = declare()
const cold = { ...hot }
for (const value of await fc.sample(values, { numRuns: 4 * usesBeforeCompiling })) encode(hot, value)

/** A new declaration has not been compiled. */
function expectSameOutcome(use: (codec: Codec<object>) => unknown): void {
  const [fast, slow] = [hot, declare()].map((codec) => {
    try {
      return use(codec)
    } catch (error) {
      return `${(error as { code?: string }).code} ${String(error)}`
    }
  })
  expect(fast).toStrictEqual(slow)
}

test('a compiled record writes the same bytes as the general one, and names the same missing field', async () => {
  expect([hot.read, hot.write].filter((each) => each === cold.read || each === cold.write)).toEqual([])
  const incomplete = fc.record(fields, { requiredKeys: [] })
  await fc.assert(
    fc.property(fc.oneof(values, incomplete), (value) => expectSameOutcome((codec) => encode(codec, value))),
  )
})

test('a compiled record reads the same values, and refuses damaged bytes with the same error', async () => {
  const byte = fc.oneof(fc.nat(6), fc.nat(255), fc.integer({ min: 0xa0, max: 0xa5 }))
  const edits = fc.array(fc.tuple(fc.nat(), fc.nat(2), fc.array(byte, { maxLength: 2 })), { maxLength: 2 })
  const property = fc.property(values, edits, (value, changes) => {
    const input = [...encode(hot, value)]
    for (const [at, removed, added] of changes) input.splice(at % input.length, removed, ...added)
    expectSameOutcome((codec) => decode(codec, Uint8Array.from(input)))
  })
  await fc.assert(property, { numRuns: 3_000 })
})

test('records work where generated code is forbidden', () => {
  const script = `import { decode, encode, record, uint } from '${import.meta.resolve('./codec.ts')}'
    const codec = record('one', { n: [0, uint()] })
    let sum = 0
    for (let n = 0; n < 100; n++) sum += decode(codec, encode(codec, { n })).n
    console.log(String(sum))`
  const flags = ['--disallow-code-generation-from-strings', '--input-type=module', '--eval', script]
  expect(execFileSync(process.execPath, flags, { encoding: 'utf8' })).toBe('4950\n')
})
