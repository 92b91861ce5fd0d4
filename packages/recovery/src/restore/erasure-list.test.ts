import type { Erasure } from '../rescued-logs/index.ts'
import { encode } from '@cipherlog/core'
import { listedErasuresBytesMax, listedErasures } from '@cipherlog/format'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import { expect, test } from 'vitest'
import { fitting, formatErasures, blindedOf, parseErasures, roomBeside } from './erasure-list.ts'

const position = { origin: 'test.example/0123456789abcdef/00000000000000000000000000000000/0', leaf: 17 }
const name = { namespace: 'customers', key: Uint8Array.of(0, 10, 255) }
const erasures: Erasure[] = [
  { name, position },
  { subject: Uint8Array.of(7) },
  { subject: Uint8Array.of(8, 9), position },
]

test('an erasure list survives a round trip, also with Windows line endings', () => {
  const text = formatErasures([...erasures, ...erasures])
  expect(text).toBe(`name customers 000aff ${position.origin}#17\nsubject 07\nsubject 0809 ${position.origin}#17\n`)
  for (const end of ['\n', '\r\n']) expect(parseErasures(text.replaceAll('\n', end))).toEqual(erasures)
  expect(blindedOf([...erasures, { name }])).toEqual({
    names: [name],
    subjects: [Uint8Array.of(7), Uint8Array.of(8, 9)],
  })
})

test.each([
  'name customers',
  'name customers 0',
  'partition activity',
  'partition activity 0a',
  'subject',
  'subject xy',
  'customers ada',
  'subject 07 08',
  'subject 07 a#',
])('the invalid line %j is refused with its line number', (line) => {
  expect(() => parseErasures(`subject 07\n${line}\n`)).toThrow('Line 2 ')
})

test('erasures that do not fit into a group start are deferred, and none is lost', () => {
  const many = Array.from({ length: 20_000 }, (_, i): Erasure => {
    const key = new Uint8Array(33)
    new DataView(key.buffer).setUint32(0, i)
    return { name: { namespace: 'customers', key } }
  })
  const { first, rest } = fitting([...many, { subject: Uint8Array.of(1) }])
  expect(first.names.length + rest.length).toBe(many.length)
  expect(first.subjects).toHaveLength(1)
  const { length } = encode(listedErasures, first)
  expect(length).toBeLessThanOrEqual(listedErasuresBytesMax)
  expect(length).toBeGreaterThan(listedErasuresBytesMax * 0.9)
})

test('the policy chain stays within the limit of clients, however many restores carry full erasure lists', () => {
  let chain = new Uint8Array(2000)
  const rooms: number[] = []
  for (let restores = 0; restores < 100; restores++) {
    rooms.push(Math.max(0, roomBeside(chain.length)))
    chain = new Uint8Array(chain.length + rooms.at(-1)! + 4000)
  }
  expect(chain.length).toBeLessThan(policyChainBytesMax)
  expect(rooms.slice(0, 3)).toEqual([listedErasuresBytesMax, listedErasuresBytesMax, expect.any(Number)])
  expect(fitting([{ name }], rooms.at(-1)).rest).toEqual([{ name }])
})

test('partitions are listed once for each namespace, and take the room before other erasures', () => {
  const id = new Uint8Array(16).fill(0xab)
  const partitions = ['a', 'b', 'a', 'c'].map((namespace, leaf) => ({
    partition: { namespace, partition: id },
    position: { ...position, leaf },
  }))
  expect(formatErasures([partitions[1]!])).toBe(`partition b ${'ab'.repeat(16)} ${position.origin}#1\n`)
  expect(parseErasures(formatErasures(partitions))).toEqual(partitions)
  const { first, rest } = fitting([{ name }, ...partitions], 70)
  expect(first).toEqual({
    names: [],
    subjects: [],
    partitions: [
      ['a', id],
      ['b', id],
    ],
  })
  expect(rest).toEqual([{ partition: partitions[3]!.partition }, { name }])
  expect(fitting(erasures).first).not.toHaveProperty('partitions')
})
