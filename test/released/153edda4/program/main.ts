/** Reads the data of 153edda4, and goes on with each feature where that release had stopped. */
import { cp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Cipherlog } from 'cipherlog'
import { openHall, openView, standBy } from './application.ts'
import { dataFolder, type Expected } from './expected.ts'
import { all, codeOf, finish, Folder, has, movePorts, part, same, type Json } from '../../harness/kit.ts'

const [data, expectedFile] = process.argv.slice(2) as [string, string]
const expected = JSON.parse(await readFile(expectedFile, 'utf8')) as Expected
const [me, unstarted] = [new Folder(join(data, 'cluster')), new Folder(join(data, 'unstarted'))]
const files = join(data, 'files')

/** What both clusters and both backups hold. */
async function readBack(log: Cipherlog): Promise<void> {
  const valuesOf = async (namespace: string) =>
    (await all(log.kv(namespace).list())).map(({ name, value }) => [name, value]).sort()
  same('the people who are not erased', await valuesOf('people'), [
    ['ada', 'before the groups'],
    ['cy', 'after the bases'],
  ])
  same('the newest prices', await valuesOf('prices'), [
    ['coffee', 300],
    ['tea', 3],
  ])
  await log.kv('people').put('new', 1)
  has('a new value', await log.kv('people').get('new'), { value: 1 })
}

async function queryView(log: Cipherlog): Promise<void> {
  const view = await openView(log, join(files, 'bills.db'))
  try {
    same(
      'the columns after a write and an erasure',
      await view.query('select customer, total, paid from bills order by total'),
      [
        { customer: 'Cy', total: 80, paid: null },
        { customer: 'Dan', total: 700, paid: 0 },
        { customer: 'Ada', total: 1999, paid: 1 },
      ],
    )
    const search = async (words: string) => (await view.search('bills', words)).map((row) => row['name']).sort()
    same('searches', [await search('ENGINE'), await search('cafe'), await search('oil')], [['b-1', 'b-4'], ['b-3'], []])
  } finally {
    await view.close()
  }
}

async function replicate(log: Cipherlog): Promise<void> {
  const state = [
    [
      ['A1', 0],
      ['A2', 1],
      ['A3', 3],
      ['A4', 4],
    ],
    [2],
    [1500n, 1500n],
  ]
  const stateOf = ({ hall }: Awaited<ReturnType<typeof openHall>>) =>
    hall.read(({ seats, refused, prices }) => [[...seats], [...refused], prices.map(({ cents }) => cents)])
  const resumed = await openHall(log)
  const { book, applied } = resumed
  try {
    same('the state', await stateOf(resumed), state)
    same(
      'commands of the snapshot that were applied again',
      applied.filter((order) => order < 4),
      [],
    )
    // Without snapshots, an instance compares its own hashes with those on the log.
    const replayed = await openHall(log, {})
    same('the replayed state', await stateOf(replayed).finally(() => replayed.hall.close()), state)
    same(
      'the first results of repeated commands',
      [await book('A1', 0), await book('A1', 2)],
      ['booked by version 1', 'taken'],
    )
    same('another command with a used key', await codeOf(book('B1', 1)), 'ERR_REJECTED_REPEATED')
    same('new commands', [await book('A2', 5), await book('A5', 6)], ['taken', 'booked by version 1'])
  } finally {
    await resumed.hall.close()
  }
}

async function takeOver(log: Cipherlog): Promise<void> {
  const firstOf = async (name: string) => {
    for await (const { value } of standBy(log, name, AbortSignal.timeout(120_000)))
      if (value !== undefined) return value
    return 'nothing'
  }
  same('the first entries of standbys', await Promise.all(['knocked', 'ended'].map(firstOf)), ['waiting', 'waiting'])
}

/** Starts a cluster, waits until it has its whole history, and reads it. */
async function serve(cluster: Folder): Promise<void> {
  await movePorts(cluster.path)
  await cluster.up()
  await cluster.cli('cluster', 'status', '--wait')
  await cluster.use(readBack)
}

/** Restores into a copy of the cluster's folder. */
async function restoreFast(backup: string): Promise<void> {
  const restored = new Folder(join(data, `from-${backup}`))
  await cp(unstarted.path, restored.path, { recursive: true })
  const { plan } = await restored.cli('restore', join(files, backup), '--fast', '--nodes', '1', '--yes')
  same('the logs that begin at a base', plan.logs.filter(({ base }: Json) => base !== undefined).length, expected.bases)
  await serve(restored)
  await restored.stopAndAudit()
}

for (const { path } of [me, unstarted]) {
  const settings = join(path, 'nodes/1/node.toml')
  await writeFile(settings, (await readFile(settings, 'utf8')).replaceAll(dataFolder, data))
}
await movePorts(data)
for (const backup of ['single', 'followed']) {
  await part(`fast restore of the ${backup} backup`, () => restoreFast(backup))
  await part(`test of the ${backup} backup`, async () =>
    has('the test', await unstarted.cli('backup', 'test', join(files, backup)), { bases: expected.bases }),
  )
}
await part('a cluster that has yet to copy its history', () => serve(unstarted).then(() => unstarted.stopAndAudit()))
if (await part('a cluster that has copied its history', () => serve(me))) {
  await part('rules', () => me.reachRules())
  await part('view', () => me.use(queryView))
  await part('replicated machine', () => me.use(replicate))
  await part('standbys', () => me.use(takeOver))
  await part(
    'continued backup',
    async () => void (await me.cli('backup', join(files, 'followed'), '--follow', '--once')),
  )
  await part('audit', () => me.stopAndAudit())
}
finish()
