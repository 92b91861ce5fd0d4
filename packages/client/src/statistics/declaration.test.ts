import { expect, test } from 'vitest'
import type { StatisticsDeclaration } from './declaration.ts'
import { layoutOf } from './layout.ts'

const range = { min: 0, max: 10 }
const withMeasure = (changes: object) => ({ measures: { x: { ...range, ...changes } } })
const withGroup = (g: unknown) => ({ measures: {}, groups: { g } })
const withRelated = (related: unknown) => ({ measures: { x: range, y: range }, related })

test.each<[unknown, ErrorConstructor, string]>([
  [undefined, TypeError, 'the declaration of the statistics must be an object'],
  [{}, TypeError, 'measures must be a plain object'],
  [{ measures: new Map([['x', range]]) }, TypeError, 'measures'],
  [{ measures: {} }, RangeError, 'statistics need a measure or a group'],
  [{ measures: { x: range }, group: {} }, TypeError, 'did you mean groups?'],
  [{ measures: { x: range }, machine: 'vector' }, TypeError, 'the machine of statistics is statistics'],
  [{ measures: { '': range } }, RangeError, 'the name of a field must have 1 to 1024 bytes'],
  [{ measures: { x: 5 } }, TypeError, 'measures.x: '],
  [{ measures: { x: null } }, TypeError, 'measures.x: '],
  [withMeasure({ bucket: [1] }), TypeError, 'did you mean buckets?'],
  [withMeasure({ max: undefined }), TypeError, 'measures.x: max must be a number'],
  [withMeasure({ min: '0' }), TypeError, 'must be a number'],
  [withMeasure({ max: 0 }), RangeError, 'measures.x: min must be below max'],
  [withMeasure({ max: Infinity }), RangeError, 'choose a larger unit'],
  [withMeasure({ min: -(2 ** 53) }), RangeError, 'choose a larger unit'],
  [withMeasure({ max: NaN }), RangeError, 'max must be between'],
  [withMeasure({ max: 0.5 }), RangeError, 'max must have at most 0 decimals; round 0.5, or declare more'],
  [withMeasure({ decimals: 19 }), RangeError, 'decimals must be a whole number from 0 to 18'],
  [withMeasure({ decimals: -1 }), RangeError, 'decimals must be a whole number'],
  [withMeasure({ decimals: 1.5 }), RangeError, 'decimals must be a whole number'],
  [withMeasure({ buckets: [1.5] }), RangeError, 'each of buckets must have at most 0 decimals; round 1.5,'],
  [withMeasure({ buckets: ['1'] }), TypeError, 'each of buckets must be a number'],
  [withMeasure({ buckets: [2, 1] }), RangeError, 'buckets must ascend'],
  [withMeasure({ buckets: [0, 0] }), RangeError, 'buckets must ascend'],
  [withMeasure({ buckets: [-1] }), RangeError, 'lie between min and max'],
  [withMeasure({ buckets: [11] }), RangeError, 'lie between min and max'],
  [withMeasure({ unit: 'm'.repeat(1025) }), RangeError, 'unit must have 1 to 1024 bytes'],
  [withGroup('ab'), TypeError, 'groups.g: the categories must be an array'],
  [withGroup([]), RangeError, 'groups.g: a group needs a category'],
  [withGroup([undefined]), TypeError, 'a category must be a string, a finite number, true, false or null'],
  [withGroup([NaN]), TypeError, 'a category must be'],
  [withGroup(['\ud800']), TypeError, 'a category must be well-formed text'],
  [withGroup(['']), RangeError, 'declare null instead'],
  [withGroup([200, '200']), RangeError, 'the category 200 is declared twice'],
  [withGroup([null, null]), RangeError, 'the category null is declared twice'],
  [withGroup(['\u00e9', 'e\u0301']), RangeError, 'is declared twice'],
  [withRelated('x'), TypeError, 'must be an array'],
  [withRelated(['x', 'z']), RangeError, 'related names z, which is not one of the measures'],
  [withRelated(['x']), RangeError, 'at least two measures'],
  [withRelated(['x', 'y', 'x']), RangeError, 'each of them once'],
])('the declaration %j is refused', (declaration, kind, message) => {
  const declare = () => layoutOf(declaration as StatisticsDeclaration)
  expect(declare).toThrow(kind)
  expect(declare).toThrow(message)
})

const delay = { min: -120, max: 1440, buckets: [0, 15], unit: 'min' }
const flights = {
  measures: { delay, miles: range, seats: range },
  groups: { origin: ['Zürich', '*', null], status: [200, true] },
  related: ['delay', 'miles'],
}
const withDelay = (changes: object) => ({ measures: { ...flights.measures, delay: { ...delay, ...changes } } })
const layoutWith = (changes: Partial<StatisticsDeclaration>) => layoutOf({ ...flights, ...changes })

test('each change of meaning gives another hash', () => {
  const { origin, status } = flights.groups
  const changes: Partial<StatisticsDeclaration>[] = [
    {},
    ...[{ min: -121 }, { max: 1441 }, { unit: 's' }, { unit: undefined }, { decimals: 1 }].map(withDelay),
    ...[[0], [0, 16], [0, 15, 1440]].map((buckets) => withDelay({ buckets })),
    // The same integers, with the point elsewhere.
    withDelay({ min: -12, max: 144, buckets: [0, 1.5], decimals: 1 }),
    { measures: { delay, miles: range } },
    { measures: { delay, miles: range, Seats: range } },
    { measures: { delay: range, miles: delay, seats: range } },
    { groups: { origin } },
    { groups: { origin, code: status } },
    { groups: { origin: status, status: origin } },
    ...[
      ['Zürich', '*'],
      ['Zürich', null],
      ['zürich', '*', null],
      ['Zürich', '*', 'null'],
    ].map((origin) => ({ groups: { origin, status } })),
    ...[[], ['delay', 'seats'], ['delay', 'miles', 'seats']].map((related) => ({ related })),
  ]
  expect(new Set(changes.map((each) => layoutWith(each).hash)).size).toBe(changes.length)
})

test.each<[string, Partial<StatisticsDeclaration>]>([
  ['the order of measures', { measures: { seats: range, miles: range, delay } }],
  ['the order of groups and categories', { groups: { status: [true, 200], origin: [null, 'Zürich', '*'] } }],
  ['the order of related measures', { related: ['miles', 'delay'] }],
  ['the form of categories', { groups: { origin: ['Zu\u0308rich', '*', null], status: ['200', 'true'] } }],
  ['a first bucket at min', withDelay({ buckets: [-120, -0, 15] })],
  [
    'spelt-out defaults',
    { measures: { delay, miles: range, seats: { ...range, decimals: 0, buckets: [], unit: '' } } },
  ],
])('%s changes neither the hash nor the place of a total', (_, changes) => {
  const [changed, first] = [changes, {}].map(layoutWith).map(({ groupings, ...rest }) => ({
    ...rest,
    groupings: groupings.map(({ name, texts }) => [name, texts]),
  }))
  expect(changed).toEqual(first)
})
