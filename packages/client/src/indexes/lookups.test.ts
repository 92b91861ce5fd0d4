/** Lookups against an obvious reference, on generated records. */
import type { Value } from '@cipherlog/value/content'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { FieldIndex } from './field-index.ts'

const entry = {
  namespace: 'a',
  companion: 'a.indexes',
  definitions: undefined,
  definedBy: 1,
  eventNumber: 1,
  restoredBy: 0,
}
const indexOn = (fields: readonly string[], ignoreCase: boolean) =>
  new FieldIndex(
    { id: new Uint8Array(8), name: 'any', fields: [...fields], unique: false, ignoreCase, key: new Uint8Array(32) },
    entry,
  )

/** As a lookup does: the token leads to the record, whose values are then compared. */
const finds = (index: FieldIndex, record: Value, wanted: (string | number)[]) =>
  index.tokensOf({}, record)!.includes(index.tokenFor({}, wanted)) && index.matches(record, wanted)

/** The lines of Unicode's CaseFolding.txt with status C or F, for the letters of the generated texts. */
const foldings: Readonly<Record<string, string>> = {
  I: 'i',
  İ: 'i\u0307',
  K: 'k',
  S: 's',
  ſ: 's',
  ß: 'ss',
  ẞ: 'ss',
  Σ: 'σ',
  ς: 'σ',
  '\u212a': 'k',
  ﬁ: 'fi',
  '\u0345': 'ι',
}
const letters = [...Object.keys(foldings), 'i', 'ı', 's', 'σ', 'k', 'f', 'ι', '\u0307']
const caseFolded = (text: string) =>
  Array.from(text.normalize('NFD'), (letter) => foldings[letter] ?? letter)
    .join('')
    .normalize('NFD')

/** All records that result from replacing each array by one of its elements. An empty array leaves null. */
function withoutArrays(value: Value): Value[] {
  if (Array.isArray(value)) return value.length === 0 ? [null] : value.flatMap(withoutArrays)
  if (typeof value !== 'object' || value === null) return [value]
  return Object.entries(value).reduce<object[]>(
    (begun, [name, inner]) => begun.flatMap((each) => withoutArrays(inner).map((one) => ({ ...each, [name]: one }))),
    [{}],
  ) as Value[]
}

const valueAt = (record: Value, path: string) => path.split('.').reduce<unknown>((at, name) => Object(at)[name], record)

function referenceFinds(record: Value, fields: readonly string[], ignoreCase: boolean, wanted: readonly unknown[]) {
  const comparable = (value: unknown) =>
    typeof value !== 'string' ? value : ignoreCase ? caseFolded(value) : value.normalize('NFD')
  return withoutArrays(record).some((plain) =>
    fields.every((path, i) => comparable(valueAt(plain, path)) === comparable(wanted[i])),
  )
}

const text = fc.array(fc.constantFrom(...letters), { minLength: 1, maxLength: 2 }).map((each) => each.join(''))
const scalar = fc.oneof(fc.constantFrom<string | number>(1, 2, 'i', 'I', 'ı', 'ß', 'SS'), text)
const some = <T>(element: fc.Arbitrary<T>) => fc.oneof(element, fc.array(element, { maxLength: 3 }))
const inner = fc.record({ x: some(scalar), y: scalar }, { requiredKeys: ['x'] })
const record = fc.record({ a: some(some(fc.record({ b: some(inner), c: scalar }))), d: some(scalar) })
const paths = fc.uniqueArray(fc.constantFrom('a.b.x', 'a.b.y', 'a.c', 'd'), { minLength: 1, maxLength: 3 })

test('a lookup finds a record exactly if one element of each of its arrays has the values', async () => {
  const outcomes = { found: 0, mixed: 0 }
  const lookup = fc.property(record, paths, fc.boolean(), fc.gen(), (given, fields, ignoreCase, generate) => {
    const [value, index] = [given as Value, indexOn(fields, ignoreCase)]
    fc.pre(index.tokensOf({}, value) !== undefined)
    // Mostly values that the record has somewhere, so that those of different elements meet.
    const wanted = fields.map((path) => {
      const own = withoutArrays(value).flatMap((plain) => (valueAt(plain, path) as string | number | null) ?? [])
      return own.length === 0 || generate(fc.nat, 5) === 0 ? generate(() => scalar) : generate(fc.constantFrom, ...own)
    })
    const isFound = referenceFinds(value, fields, ignoreCase, wanted)
    expect(finds(index, value, wanted as string[])).toBe(isFound)
    if (isFound) outcomes.found++
    else if (fields.every((path, i) => referenceFinds(value, [path], ignoreCase, [wanted[i]]))) outcomes.mixed++
  })
  await fc.assert(lookup, { numRuns: 2000 })
  expect(Math.min(outcomes.found, outcomes.mixed)).toBeGreaterThan(20)
})

test('texts are equal without regard to case exactly if their case foldings are', () => {
  const index = indexOn(['a'], true)
  const texts = letters.flatMap((first) => ['', ...letters].map((second) => first + second))
  const pairs = texts.flatMap((a) => texts.map((b) => [a, b] as const))
  const byToken = new Map(texts.map((each) => [each, index.tokenFor({}, each)]))
  const isFound = (a: string, b: string) => byToken.get(a) === byToken.get(b) && index.matches({ a }, b)
  expect(pairs.filter(([a, b]) => isFound(a, b) !== (caseFolded(a) === caseFolded(b)))).toEqual([])
})

test('each letter finds the letters that a regular expression takes for it, and no other of its case mappings', () => {
  const index = indexOn(['a'], true)
  const cased = Array.from({ length: 0x1_f000 }, (_, code) => String.fromCodePoint(code)).filter((letter) =>
    /\p{Changes_When_Casemapped}/u.test(letter),
  )
  const wrong = cased.flatMap((a) => {
    // With the flags i and u, ECMAScript compares by Unicode's simple case folding.
    const same = new RegExp(`^${a}$`, 'iu')
    const mapped = [a.toLowerCase(), a.toUpperCase(), a.toUpperCase().toLowerCase()].filter((b) => /^.$/u.test(b))
    return mapped.filter((b) => finds(index, { a }, [b]) !== same.test(b)).map((b) => `${a} ${b}`)
  })
  expect(cased.length).toBeGreaterThan(2500)
  expect(wrong).toEqual([])
})

test('the dotless i keeps the token of i, because stored entries have it', () => {
  const index = indexOn(['a'], true)
  expect(index.tokenFor({}, 'kıl')).toBe(index.tokenFor({}, 'KIL'))
  expect([index.matches({ a: 'KIL' }, 'kıl'), index.matches({ a: ['KIL', 'Kıl'] }, 'kıl')]).toEqual([false, true])
})

test('an array of 200 elements with two fields has 200 tokens', () => {
  const seats = Array.from({ length: 200 }, (_, i) => ({ row: i, seat: i }))
  expect(indexOn(['seats.row', 'seats.seat'], false).tokensOf({}, { seats })).toHaveLength(200)
})
