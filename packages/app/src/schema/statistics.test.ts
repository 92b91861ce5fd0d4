/** Statistics in a schema. `npm run typecheck` judges their types. */
import type { Cipherlog, Statistics, StatisticsReading } from '@cipherlog/client'
import { testWorld } from '@cipherlog/client/test-world'
import { statisticsNamespace } from '@cipherlog/operator/schema'
import { expect, expectTypeOf, onTestFinished, test } from 'vitest'
import { bindSchema, type App } from '../handle.ts'
import { checkSchema, defineSchema } from './define-schema.ts'

const schema = defineSchema({
  namespaces: {
    flights: {
      machine: 'statistics',
      measures: { delay: { min: -120, max: 1440 }, miles: { min: 0, max: 5000 }, seats: { min: 0, max: 900 } },
      groups: { origin: ['LAX', '*', null] },
      related: ['delay', 'miles'],
    },
    latency: { machine: 'statistics', measures: { ms: { min: 0, max: 1000 } } },
    revenue: { machine: 'counter' },
  },
  clients: { site: { write: ['flights'] }, analyst: { read: ['flights'] } },
})
const stored = statisticsNamespace('flights', schema.namespaces.flights)
const row = { delay: 5, miles: '12', seats: null, origin: 'SFO' }

test('a schema stores statistics as a vector, and its grants name that namespace', () => {
  const { namespaces, clients } = checkSchema(schema)
  expect(stored.name).toMatch(/^flights\/stats-[\da-f]{32}$/)
  expect(namespaces.get(stored.name)!.wanted).toMatchObject(stored)
  expect(clients.get('site')).toEqual([{ namespaces: stored.name, operations: ['add'] }])
  expect(clients.get('analyst')!.map((grant) => grant.namespaces)).toEqual([stored.name])
})

test.each([
  [{ measures: undefined }, {}, /namespaces.a: measures must be/],
  [{ measures: { ms: { min: 1, max: 0 } } }, {}, /namespaces.a: measures.ms: min must be below max/],
  [{ groups: { n: Array.from({ length: 400 }, (_, i) => i) } }, {}, /namespaces.a: .* leave room for 372 groups/],
  [{ related: ['ms', 'bytes'] }, {}, /related names bytes/],
  [{ keep: '1d' }, {}, /namespaces.a: .*keep/],
  [{ machine: 'kv' }, {}, /namespaces.a: .*measures/],
  [{}, { api: { read: ['a/*'] } }, /would also cover the statistics a/],
])('defineSchema() refuses the statistics of case %#', (options, clients, message) => {
  const a = { ...schema.namespaces.latency, ...options }
  expect(() => defineSchema({ namespaces: { a }, clients } as never)).toThrow(message)
})

test('a handle finds the declaration by its name, and a wrong name or row fails also without a compiler', async () => {
  const world = await testWorld()
  const checked = checkSchema(schema)
  await world.operator.ensureNamespace(checked.namespaces.get(stored.name)!.wanted)
  const app = bindSchema<typeof schema>(await world.connect(), {
    schema: checked,
    grants: [],
    warn: () => expect.unreachable(),
  })
  onTestFinished(() => app.close())
  const flights = app.statistics('flights')
  await flights.add([row])
  // @ts-expect-error: a row lacks a measure
  await expect(flights.add([{ delay: 5, miles: 1, origin: 'LAX' }])).rejects.toMatchObject({ field: 'seats' })
  // @ts-expect-error: a row lacks a group
  await expect(flights.add([{ delay: 5, miles: 1, seats: 1 }])).rejects.toMatchObject({ field: 'origin' })
  // @ts-expect-error: the type of a measure
  await expect(flights.add([{ ...row, delay: true }])).rejects.toMatchObject({ field: 'delay' })
  // @ts-expect-error: one row instead of a list
  await expect(flights.add(row)).rejects.toThrow(TypeError)
  // @ts-expect-error: another machine
  expect(() => app.statistics('revenue')).toThrow('the schema has no statistics revenue; it has flights, latency')

  const all = await flights.read()
  expect(all.by('origin').get('*')!.of('miles').sum).toBe('12')
  const mistakes: (() => unknown)[] = [
    // @ts-expect-error: no such measure
    () => all.of('dealy'),
    // @ts-expect-error: no such measure in a group
    () => all.by('origin').get('LAX')!.of('origin'),
    // @ts-expect-error: no such group
    () => all.by('delay'),
    // @ts-expect-error: no such category
    () => all.by('origin').get('SFO')!.rows,
    // @ts-expect-error: not related
    () => all.covariance('delay', 'seats'),
    // @ts-expect-error: not related
    () => all.regression('delay', ['seats']),
  ]
  for (const mistake of mistakes) expect(mistake).toThrow(/is not declared in|undefined/)

  const plain: Cipherlog = app
  expect((await plain.statistics('flights', schema.namespaces.flights).read()).rows).toBe(1)
})

test('the compiler knows what a declaration lacks, and an App is still a Cipherlog', () => {
  type Latency = StatisticsReading<typeof schema.namespaces.latency>
  expectTypeOf<Parameters<Latency['by']>[0]>().toBeNever()
  expectTypeOf<Parameters<Latency['covariance']>[0]>().toBeNever()
  expectTypeOf<[{ ms: number; other: Date }]>().toExtend<
    Parameters<Statistics<typeof schema.namespaces.latency>['add']>[0]
  >()
  expectTypeOf<App<typeof schema>>().toExtend<Cipherlog>()
  expectTypeOf<App>().toExtend<Cipherlog>()
  // @ts-expect-error: no measures
  expect(() => defineSchema({ namespaces: { a: { machine: 'statistics' } } })).toThrow(TypeError)
})
