/** The calls of namespaces that hold values: `kv`, `log` and `files`. */
import assert from 'node:assert/strict'
import { buffer } from 'node:stream/consumers'
import { checkRecord, nameOf, repeat, valueOf, type MixedRecord } from '../size/records.ts'
import { loadCallers, record, type Row, type Rows, type Scene, type Unit } from './scene.ts'

const each = (size: number): number => size
export const once = (unit: Unit, calls: number, prepare: Row['prepare']): Row => ({ unit, calls, prepare })
export const forEachRecord = (unit: Unit, prepare: Row['prepare']): Row => ({ unit, calls: 1, records: each, prepare })
const loaded = (unit: Unit, calls: number, prepare: Row['prepare']): Row => ({
  unit,
  calls,
  callers: loadCallers,
  prepare,
})

export async function expectCount(items: AsyncIterable<unknown>, count: number): Promise<void> {
  assert.equal((await Array.fromAsync(items)).length, count)
}

const put =
  (namespace: 'scratch' | 'newcomers' | 'listings', offset: number): Row['prepare'] =>
  ({ app }) =>
  (n) =>
    app.kv(namespace).put(nameOf(offset + n), record(offset + n))

const get =
  (namespace: 'plain' | 'people'): Row['prepare'] =>
  ({ app, size }) =>
  async (n) => {
    const i = (n * 7919) % size
    checkRecord(record(i), (await app.kv(namespace).get(nameOf(i)))?.value as MixedRecord | undefined)
  }

/** Writes the records that a row then removes or changes. */
async function stocked({ app }: Scene, namespace: 'scratch' | 'newcomers', prefix: string, total: number) {
  const kv = app.kv(namespace)
  await repeat(total, loadCallers, (i) => kv.put(`${prefix} ${i}`, i))
  return kv
}

/** The plain calls, in which all costs are expressed. */
export const units: Readonly<Record<Unit, Row>> = {
  put: once('put', 200, put('scratch', 0)),
  get: once('get', 1000, get('plain')),
  'loaded put': loaded('loaded put', 4000, put('scratch', 1e6)),
  'loaded get': loaded('loaded get', 6000, get('plain')),
}

export const kvRows: Rows = {
  'first put for a subject': once('put', 100, put('newcomers', 0)),
  'first put for a subject, under load': loaded('loaded put', 512, put('newcomers', 1e6)),
  'get with a subject, under load': loaded('loaded get', 3000, get('people')),
  'list with subjects, new connection': forEachRecord('loaded get', ({ deployment, size }) => async () => {
    await expectCount((await deployment.connect()).kv('people').list(), size)
    await deployment.disconnect()
  }),
  'put in a partition': once(
    'put',
    100,
    ({ app }) =>
      (n) =>
        app.kv('tenants', { partition: `t${n % 9}` }).put('a', n),
  ),
  'put if absent': once(
    'put',
    100,
    ({ app }) =>
      (n) =>
        app.kv('scratch').put(`absent ${n}`, n, { ifAbsent: true }),
  ),
  'put with an idempotency key': once('put', 100, ({ app }) => (n) => {
    return app.kv('scratch').put('keyed', n, { idempotencyKey: `key ${n}` })
  }),
  'put and its receipt': once(
    'put',
    50,
    ({ app }) =>
      async (n) =>
        (await app.kv('scratch').put('seen', n)).receipt(),
  ),
  'put with two indexes': once('put', 60, put('listings', 0)),
  'put with two indexes, under load': loaded('loaded put', 1000, put('listings', 1e6)),
  update: once(
    'put',
    50,
    ({ app }) =>
      (n) =>
        app.kv('scratch').update('updated', () => n),
  ),
  transaction: once('put', 50, ({ app }) => (n) => {
    const kv = app.kv('scratch')
    return app.transaction(async (tx) => {
      await Promise.all([tx.get(kv, 'from'), tx.get(kv, 'to')])
      tx.put(kv, 'from', -n)
      tx.put(kv, 'to', n)
    })
  }),
  delete: once('put', 60, async (scene, total) => {
    const kv = await stocked(scene, 'scratch', 'deleted', total)
    return (n) => kv.delete(`deleted ${n}`)
  }),
  'get at a position': once('get', 200, async ({ app }) => {
    const { position: at } = await app.kv('scratch').put('past', 1)
    await app.kv('scratch').put('past', 2)
    return async () => assert.equal((await app.kv('scratch').get('past', { at }))?.value, 1)
  }),
  history: once(
    'get',
    100,
    ({ app, size }) =>
      (n) =>
        expectCount(app.kv('plain').history(nameOf(n % size)), 1),
  ),
  findOne: once('get', 150, ({ app, size }) => async (n) => {
    assert.equal((await app.kv('indexed').findOne('id', nameOf(n % size)))?.name, nameOf(n % size))
  }),
  find: {
    ...forEachRecord(
      'loaded get',
      ({ app, size }) =>
        () =>
          expectCount(app.kv('indexed').find('country', 'DE'), size / 4),
    ),
    records: (size) => size / 4,
  },
  list: forEachRecord(
    'loaded get',
    ({ app, size }) =>
      () =>
        expectCount(app.kv('plain').list(), size),
  ),
  listAt: forEachRecord('loaded get', async ({ app, size }) => {
    const now = new Date()
    await app.kv('scratch').put('later', 1)
    return () => expectCount(app.kv('plain').listAt(now), size)
  }),
  'page of 20 ordered names': once('get', 100, ({ app, size }) => async (n) => {
    assert.equal((await app.kv('ordered').page({ from: nameOf(n % (size - 20)), limit: 20 })).entries.length, 20)
  }),
  disclose: once('get', 30, async ({ app }) => {
    const { position } = await app.kv('scratch').put('disclosed', 1)
    return () => app.disclose(position)
  }),
}

export const erasureRows: Rows = {
  erase: once('put', 20, async (scene, total) => {
    const kv = await stocked(scene, 'scratch', 'erased', total)
    return (n) => kv.erase(`erased ${n}`)
  }),
  eraseSubject: once('put', 10, async (scene, total) => {
    await stocked(scene, 'newcomers', 'gone', total)
    return (n) => scene.app.eraseSubject(`gone ${n}`)
  }),
  erasePartition: once('put', 10, async ({ app }, total) => {
    await repeat(total, loadCallers, (i) => app.kv('tenants', { partition: `gone ${i}` }).put('a', i))
    return (n) => app.erasePartition(`gone ${n}`, { namespaces: ['tenants', 'events'] })
  }),
}

const events = ({ app }: Scene) => app.log('events', { partition: 'acme' })

export const logRows: Rows = {
  append: once(
    'put',
    150,
    ({ app }) =>
      (n) =>
        app.log('journal').append(record(n)),
  ),
  'read 20 events': once('get', 100, (scene) => async () => {
    assert.equal((await events(scene).read({ limit: 20 })).entries.length, 20)
  }),
  'count events': { ...once('get', 50, (scene) => () => events(scene).count()), isNew: true },
  'propose to a replicated machine': once('put', 50, async ({ app, scope }) => {
    const machine = { version: 1, initial: () => ({ sum: 0 }), apply: (state: { sum: number }) => ++state.sum }
    const replica = await app.log('events', { partition: 'machine' }).replicate(machine)
    scope.defer(() => replica.close())
    return (n) => replica.propose(n)
  }),
}

/** A large file has a kilobyte for each record of the scene. */
export const fileRows: Rows = {
  'put a file of 1 kB': once(
    'put',
    50,
    ({ app }) =>
      (n) =>
        app.files('files').put(`small ${n}`, valueOf('file')),
  ),
  'get a file of 1 kB': once('get', 100, async ({ app }) => {
    await app.files('files').put('small', valueOf('file'))
    return async () => assert.equal((await buffer((await app.files('files').get('small'))!.stream())).length, 1000)
  }),
  'put a large file, for each kB': forEachRecord('loaded put', ({ app, size }) => (n) => {
    return app.files('files').put(`large ${n}`, valueOf('file', size * 1000))
  }),
  'get a large file, for each kB': forEachRecord('loaded get', async ({ app, size }) => {
    await app.files('files').put('large', valueOf('file', size * 1000))
    return async () =>
      assert.equal((await buffer((await app.files('files').get('large'))!.stream())).length, size * 1000)
  }),
  'delete a file': once('put', 20, async ({ app }, total) => {
    await repeat(total, 8, (i) => app.files('files').put(`deleted ${i}`, valueOf('file')))
    return async (n) => assert(await app.files('files').delete(`deleted ${n}`))
  }),
}
