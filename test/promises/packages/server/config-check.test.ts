import { mkdir, readdir, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { NodeCluster, type NodePlace } from '../../../../packages/server/src/host/cluster.fixture.ts'
import { checkConfig } from '../../../../packages/server/src/host/config-check.ts'

let cluster: NodeCluster
let place: NodePlace
beforeAll(async () => {
  cluster = await NodeCluster.create(1)
  place = cluster.places[0]!
})
afterAll(() => cluster.stop())

async function check(changes: Record<string, string> = {}, env: Record<string, string> = {}) {
  const file = join(place.folder, 'node.toml')
  const settings = {
    data_dir: '"data"',
    keys_file: '"keys"',
    genesis_file: '"../genesis"',
    'listen.api': `"127.0.0.1:${place.api}"`,
    'listen.peers': `"127.0.0.1:${place.peers}"`,
    ...changes,
  }
  await writeFile(
    file,
    Object.entries(settings)
      .map(([name, value]) => `${name} = ${value}\n`)
      .join(''),
  )
  const result = await checkConfig({ file, env, flags: { 'log.level': 'warn' } })
  return { ...result, file, codes: result.problems.map(({ code }) => code) }
}

test('each setting is reported with its value and its source', async () => {
  const { settings, file, codes, isRunning } = await check({}, { CIPHERLOG_TUNING_TICK_MS: '50' })
  expect([codes, isRunning]).toEqual([[], false])
  const of = (name: string) => settings.find(({ setting }) => setting === name)
  expect(of('data_dir')).toEqual({ setting: 'data_dir', value: join(place.folder, 'data'), from: `${file}:1` })
  expect(of('listen.api')).toMatchObject({ value: `127.0.0.1:${place.api}`, from: `${file}:4` })
  expect(of('tuning.tick_ms')).toMatchObject({ value: 50, from: 'CIPHERLOG_TUNING_TICK_MS' })
  expect(of('log.level')).toMatchObject({ value: 'warn', from: '--log-level' })
  expect(of('tuning.election_ticks')).toMatchObject({ value: 10, from: 'default' })
  expect(of('tls.cert_file')).toBeUndefined()
  // It has looked, and touched nothing.
  expect((await check({ 'log.file': '"node.log"' })).codes).toEqual([])
  expect((await readdir(place.folder)).toSorted()).toEqual(['keys', 'node.toml'])
})

test('all invalid settings are reported, not only the first', async () => {
  const { problems, settings } = await check({ 'tuning.priority': '5000', 'log.levle': '"x"', 'log.colour': '1' })
  expect(problems.map(({ details }) => details['path']).toSorted()).toEqual([
    'log.colour',
    'log.levle',
    'tuning.priority',
  ])
  expect(settings).toContainEqual(expect.objectContaining({ setting: 'tuning.priority', value: 5000 }))
  expect((await check({ data_dir: '' })).problems[0]!.message).toContain('is not valid TOML')
})

test('a port that another program uses is reported', async () => {
  const other = createServer()
  await new Promise<void>((resolve) => other.listen(place.api, '127.0.0.1', resolve))
  expect((await check()).codes).toEqual(['ERR_LISTEN_ADDRESS_IN_USE'])
  other.close()
})

test('every file and port that would prevent a start is reported', async () => {
  const none = join(place.folder, 'none')
  const wrong = await check({
    genesis_file: JSON.stringify(none),
    tls: `{ cert_file = "none", key_file = "none" }`,
    'archive.place': JSON.stringify(none),
    'listen.api': '"192.0.2.1:1"',
    'log.file': '"none/node.log"',
  })
  expect(wrong.codes).toEqual(['ERR_CONFIG', 'ERR_GENESIS_FILE', 'ERR_LISTEN_FAILED', 'ERR_CONFIG', 'ERR_CONFIG'])
  expect(wrong.problems[0]!.message).toContain('log.file: cannot be written (ENOENT)')
  expect(wrong.problems[2]!.message).toContain('is no address of this host')
  await mkdir(join(place.folder, 'other'), { recursive: true })
  const identity = { format: 1, cluster: '0a'.repeat(32), peerId: '0b'.repeat(16) }
  await writeFile(join(place.folder, 'other/identity.json'), `${JSON.stringify(identity, undefined, 2)}\n`)
  expect((await check({ data_dir: '"other"' })).codes).toEqual(['ERR_DATA_DIR_FOREIGN'])
})

test('the settings of a running node pass the check, but a data_dir without its data is reported', async () => {
  await cluster.start(place)
  expect(await check()).toMatchObject({ codes: [], isRunning: true })
  // It still listens where the file said before.
  for (const changed of ['listen.peers', 'listen.api']) {
    expect(await check({ [changed]: '"127.0.0.1:1"' })).toMatchObject({ codes: [], isRunning: true })
  }
  expect((await check({ data_dir: '"elsewhere"' })).codes).toEqual(['ERR_WAL_LOST'])
})
