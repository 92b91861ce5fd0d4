import type { Repeat } from '../rescued-logs/index.ts'
import { expect, test } from 'vitest'
import { chooseCarrier, receiptGrowthOf, type CarrierOptions } from './carriers.ts'
import { countListed } from './erasure-list.ts'

const many = (count: number, erasure: (id: Uint8Array) => Repeat['erasure'], logs = ['a']): Repeat[] =>
  Array.from({ length: count }, (_, i) => ({
    erasure: erasure(new Uint8Array(Uint32Array.of(i, 0, 0, 0).buffer)),
    logs,
  }))
const names = (count: number) => many(count, (key) => ({ name: { namespace: 'people', key } }))
const partitions = (count: number) => many(count, (partition) => ({ partition: { namespace: 'people', partition } }))
const subjects = (logs: string[]) => many(1, (subject) => ({ subject }), logs)
const inOneKeyset = many(1, (id) => ({ subject: id, scope: { namespace: 'people', keyset: id, client: id } }))

const defaults = { rules: 7, demandsWitnesses: false, acceptsTail: false, room: 16_384, serving: ['a', 'b'] }
const choose = (repeats: Repeat[], options: Partial<CarrierOptions>) =>
  chooseCarrier(repeats, { ...defaults, tails: new Set(), ...options })
const tails = new Set(['a'])

test.each<[string, Repeat[], Partial<CarrierOptions>, listed: number, settled: number, addsTail: boolean]>([
  ['a short list', names(136), {}, 136, 0, false],
  ['a longer list', names(137), {}, 0, 137, true],
  ['a short list without room', names(10), { room: 100 }, 0, 10, true],
  ['a log that has a tail anyway', names(1), { tails, demandsWitnesses: true }, 0, 1, false],
  ['partitions in such a log', [...partitions(200), ...names(1)], { tails }, 200, 1, false],
  ['more partitions than fit', partitions(600), { demandsWitnesses: true }, 545, 55, true],
  ['a long list under rules 5', names(500), { rules: 5 }, 500, 0, false],
  ['a long list with witnesses', names(500), { demandsWitnesses: true }, 500, 0, false],
  ['an overflow with --settle', names(600), { rules: 3, acceptsTail: true }, 0, 600, true],
  ['a subject that all groups lack', subjects(['a', 'b']), {}, 1, 0, false],
  ['a subject that one group has', subjects(['a']), {}, 0, 1, true],
  ['a subject in one keyset', inOneKeyset, {}, 0, 1, true],
])('chooseCarrier() carries every erasure of %s', (_, repeats, options, ...expected) => {
  const { listed, settled, addsTail } = choose(repeats, options)
  expect([countListed(listed), settled.length, addsTail]).toEqual(expected)
  expect(receiptGrowthOf(listed) > 0).toBe(countListed(listed) > 0)
})

test.each<[string, Repeat[], Partial<CarrierOptions>]>([
  ['an overflow under rules 5', names(600), { rules: 5 }],
  ['an overflow with witnesses', names(600), { demandsWitnesses: true }],
  ['a subject in one keyset with witnesses', inOneKeyset, { demandsWitnesses: true }],
])('chooseCarrier() refuses %s, and names --settle', (_, repeats, options) => {
  expect(() => choose(repeats, options)).toThrow('Add --settle')
})
