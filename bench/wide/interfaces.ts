/** The other ways to the same records: streams, views, exports, the agent and the commands. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { nameOf } from '../size/records.ts'
import { record, type Row, type Rows, type Scene } from './scene.ts'
import { forEachRecord, once } from './values.ts'

/** Reads `count` items of a stream that does not end by itself. */
async function take(stream: AsyncIterable<unknown>, count: number): Promise<void> {
  for await (const _ of stream) if (--count === 0) return
  assert.fail(`a stream lacks ${count} items`)
}

const events = ({ app }: Scene) => app.log('events', { partition: 'acme' })

export const streamRows: Rows = {
  'watch from the start': forEachRecord('loaded get', ({ app, size }) => () => {
    return take(app.watch({ namespace: 'plain', since: 0 }), size)
  }),
  'changes, with a new consumer': forEachRecord('loaded get', (scene) => (n) => {
    return take(events(scene).changes({ consumer: `mailer-${n}`, offsets: 'offsets' }), scene.size)
  }),
  'load a view': forEachRecord('loaded get', ({ app, size }) => async () => {
    await using db = await app.sql(['plain'])
    assert.deepEqual(await db.query('select count(*) n from plain'), [{ n: size }])
  }),
  'load a view of a log': forEachRecord('loaded get', ({ app, size }) => async () => {
    await using db = await app.sql(['events'])
    assert.deepEqual(await db.query('select count(*) n from events', [], { partition: 'acme' }), [{ n: size }])
  }),
  'query a view': once('get', 200, async ({ app, size, scope }) => {
    const db = scope.use(await app.sql(['plain']))
    return async (n) =>
      assert.equal((await db.query('select country from plain where name = ?', [nameOf(n % size)])).length, 1)
  }),
}

export const exportRows: Rows = {
  'export with proofs': forEachRecord('loaded get', (scene) => () => Array.fromAsync(events(scene).exportWithProof())),
  'self-contained export': forEachRecord('loaded get', (scene) => () => {
    return Array.fromAsync(events(scene).exportWithProof({ selfContained: true }))
  }),
  exportHistory: {
    ...once(
      'get',
      5,
      ({ app }) =>
        (n) =>
          Array.fromAsync(app.kv('plain').exportHistory(nameOf(n))),
    ),
    isNew: true,
  },
  exportSubject: {
    ...once(
      'get',
      5,
      ({ app }) =>
        (n) =>
          Array.fromAsync(app.exportSubject(nameOf(n), { namespaces: ['people'] })),
    ),
    isNew: true,
  },
}

export const agentRows: Rows = {
  'agent: put': once('put', 100, async (scene) => {
    const { call } = await scene.agent()
    return (n) => call('PUT', `/v1/kv/scratch/agent-${n}`, undefined, JSON.stringify(record(n)))
  }),
  'agent: get': once('get', 300, async (scene) => {
    const { call } = await scene.agent()
    return async (n) => assert((await call('GET', `/v1/kv/plain/${nameOf(n % scene.size)}`)).includes('customer'))
  }),
  'agent: page of 20': once('get', 50, async (scene) => {
    const { call } = await scene.agent()
    return async () => assert((await call('GET', '/v1/kv/plain?limit=20')).includes('customer'))
  }),
}

const ofCommand =
  (words: (scene: Scene, n: number) => string[]): Row['prepare'] =>
  (scene) =>
  (n) =>
    scene.command(...words(scene, n))

/** For each record of the five filled namespaces. They come first, while the log holds little else. */
const ofWholeLog = (prepare: Row['prepare']): Row => ({
  ...forEachRecord('loaded get', prepare),
  records: (size) => 5 * size,
  isCold: true,
})

const importing = (...flags: string[]): Row => ({
  isCold: true,
  ...forEachRecord('loaded put', async (scene, total) => {
    const [files, { size }] = [Array.from({ length: total }, (_, n) => scene.path(`${flags.length}-${n}.csv`)), scene]
    for (const [n, file] of files.entries()) {
      const lines = Array.from({ length: size }, (_, i) => `${flags.length}-${nameOf(n * size + i)},city ${i % 500}`)
      await writeFile(file, ['id,city', ...lines].join('\n'))
    }
    return (n) => scene.command('import', 'imported', files[n]!, '--name-field', 'id', ...flags)
  }),
})

export const commandRows: Rows = {
  'cipherlog audit verify': ofWholeLog(
    ofCommand(({ deployment }) => ['audit', 'verify', join(deployment.directory, 'nodes/1/data/trail')]),
  ),
  'cipherlog backup': ofWholeLog(ofCommand((scene, n) => ['backup', scene.path(`backup-${n}`)])),
  'cipherlog backup test': ofWholeLog(async (scene) => {
    await scene.command('backup', scene.path('tested'))
    return () => scene.command('backup', 'test', scene.path('tested'))
  }),
  'cipherlog get': once(
    'get',
    2,
    ofCommand((_, n) => ['get', 'plain', nameOf(n)]),
  ),
  'cipherlog put': once(
    'put',
    1,
    ofCommand((_, n) => ['put', 'scratch', 'typed', String(n)]),
  ),
  'cipherlog status': once(
    'get',
    1,
    ofCommand(() => ['status']),
  ),
  'cipherlog sql': forEachRecord(
    'loaded get',
    ofCommand(() => ['sql', '--namespace', 'plain', 'select count(*) from plain']),
  ),
  'cipherlog export': forEachRecord(
    'loaded get',
    ofCommand((scene, n) => ['export', 'plain', '--out', scene.path(`${n}.csv`)]),
  ),
  'cipherlog import': importing(),
  'cipherlog import, with subjects': importing('--subject-field', 'id'),
}
