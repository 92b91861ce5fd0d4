/**
 * One bit flips in each kind of file of a stopped node that has lived through a restore, a split, a merge and, with peers, moves.
 * Every answer after its start is right or a named error, and the next backup passes. `CIPHERLOG_SEED` chooses the files and bits;
 * their contents differ from run to run.
 */
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join, matchesGlob } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { run } from '@cipherlog/cli'
import { createCluster, readProfile } from '@cipherlog/cluster'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { listGroups } from '@cipherlog/operator'
import { errorCode } from '@cipherlog/core'
import { seed } from '@cipherlog/testkit/seed'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { replicaOf } from '../../packages/recovery/src/backup/replicas.ts'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { Prng } from '../../packages/testkit/src/prng.ts'

const passphrase = 'of the tests'
const names = ['ada', 'bo', 'cy', 'ned', 'uma', 'zoe']

const ofEachLog = (...patterns: string[]): string[] => patterns.flatMap((each) => [each, `groups/*/${each}`])
const markers = [
  '**/apply-note',
  '**/erasure-note',
  '**/join-notes',
  '**/base-statements',
  '**/trail-open',
  'groups/*/left',
  'scrub-note',
  'sweep-progress',
  'backups',
]
/** A node needs neither a peer nor an operator after damage to these. */
const repairable = [
  ...ofEachLog('state/*/*.ldb', 'state/*/*.log', 'state/*/{MANIFEST-*,CURRENT}'),
  '**/state/generation',
  ...markers,
  'groups/*/left.copy',
  '**/snapshots/*/manifest',
  '**/snapshots/*/stream',
  'lock/{MANIFEST-*,CURRENT,*.log}',
  'index/{MANIFEST-*,CURRENT,*.log}',
  'index/*.ldb',
  'wal/{doublewrite,*.refs}',
  '**/snapshots/*/manifest.copy',
]
const others = [
  ...ofEachLog(
    'signed-head',
    'trail/checkpoint',
    'trail/tile/{[0-9],entries}/**',
    'trail/tile/bundle/*',
    'trail/tile/body/*',
  ),
  '**/trail/policy-chain',
  'trail-*/{checkpoint,policy-chain}',
  'trail-*/tile/**',
  '**/signed-head.interim',
  'wal/*.wal',
  'identity.json',
]
/** This life leaves none of these, or only for a moment. marker-damage.test.ts damages them. */
const rare = ['**/{trail-from,trail-held,archived.json}', 'followed', 'ceremonies/*']
/** These are empty, or hold LevelDB's messages. */
const unread = ['**/{LOCK,LOG,LOG.old}', 'groups/*/tidy']

describe.each([
  { nodes: 1, kinds: repairable },
  { nodes: 3, kinds: [...repairable, ...others] },
])(`$nodes nodes, seed ${seed}`, ({ nodes, kinds }) => {
  let folder: string
  const at = (...path: string[]): string => join(folder, ...path)
  const inData = (file = ''): string => at('cluster/nodes/1/data', file)
  const open = (options = {}) => Cipherlog.open(at('cluster'), { passphrase, memory: inMemory(), ...options })
  let files: string[]
  const filesOf = (kind: string): string[] =>
    files.filter((file) => matchesGlob(file, kind) && fs.statSync(inData(file)).size > 0)

  async function attempt(...words: string[]) {
    const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase, XDG_CACHE_HOME: at('cluster/cache') })
    return { code: await run(['--dir', at('cluster'), '--json', ...words], io), text: io.err(), out: io.out() }
  }
  async function cipherlog(...words: string[]): Promise<void> {
    const { code, text } = await attempt(...words)
    expect(code, `${words[0]}: ${text}`).toBe(0)
  }
  async function write(...written: string[]): Promise<void> {
    const log = await open()
    for (const name of written) await (await log.kv('seats').put(name, `of ${name}`)).receipt({ published: true })
    await log.close()
  }

  const groups = (...words: string[]) => cipherlog('cluster', 'groups', ...words)
  async function serving(): Promise<string[]> {
    const log = await open()
    const all = await listGroups(log).finally(() => log.close())
    return all.filter(({ successors = [] }) => successors.length === 0).map(({ group }) => group)
  }
  /** A node leaves an ended group after a minute, which is longer than `eventually` waits. */
  async function untilLeft(group: string): Promise<void> {
    while (!fs.existsSync(inData(`groups/${group}/left`))) await setTimeout(500)
  }
  /** Rot leaves the time of a file as it is. */
  function flip(file: string, offset: number, bit: number): void {
    const [bytes, { atime, mtime }] = [fs.readFileSync(inData(file)), fs.statSync(inData(file))]
    bytes[offset]! ^= 1 << bit
    fs.writeFileSync(inData(file), bytes)
    fs.utimesSync(inData(file), atime, mtime)
  }

  beforeAll(async () => {
    folder = fs.mkdtempSync(join(tmpdir(), 'cipherlog-flipped-'))
    await createCluster(at('cluster'), { name: 'example.test/bits', nodes, passphrase, logN: 14 })
    await cipherlog('up', '--detach')
    await cipherlog('namespaces', 'create', 'seats', '--machine', 'kv', '--ordered')
    await write('bo', 'uma')
    await cipherlog('backup', at('first'))
    await cipherlog('down')
    await cipherlog('restore', at('first'), '--nodes', String(nodes))
    await cipherlog('up', '--detach')
    await cipherlog('namespaces', 'create', 'visits', '--machine', 'kv', '--keep', '30d')
    await groups('on', '--yes', '--members-min', '1')
    await groups('pause')
    await write('cy', 'ned')
    await groups('split', (await serving())[0]!)
    await groups('merge', (await serving())[0]!)
    const [merged] = await serving()
    await groups('split', merged!)
    await groups('split', (await serving())[1]!, '--at', 'visits')
    // The index and the progress of retention cover only full packs.
    const log = await open()
    for (let i = 0; i < 520; i++) await log.kv('visits').put('count', i)
    await log.close()
    if (nodes > 1) {
      const [returning, gone] = await serving()
      for (const group of [returning!, gone!]) await groups('move', group, '--from', '1')
      await untilLeft(returning!)
      await groups('move', returning!, '--to', '1')
    }
    await cipherlog('put', 'visits', 'mistake', '1')
    await cipherlog('cluster', 'delete-former', '--yes')
    await cipherlog('erase', 'visits', 'mistake', '--yes')
    await cipherlog('backup', at('regular'), '--keep', '2')
    await untilLeft(merged!)
    // A start moves LevelDB's logs into tables.
    await cipherlog('down')
    await cipherlog('up', '--detach')
    await cipherlog('namespaces', 'create', 'later', '--machine', 'kv')
    await write('ada', 'zoe')
    // A receipt that does not wait for its publication takes an interim checkpoint.
    const late = await open()
    for (let i = 0; i < 5; i++) await (await late.kv('visits').put('count', i)).receipt()
    await late.close()
    await cipherlog('down')
    fs.cpSync(at('cluster'), at('whole'), { recursive: true, preserveTimestamps: true })
    files = fs
      .globSync('**', { cwd: inData() })
      .filter((file) => fs.statSync(inData(file)).isFile())
      .sort()
  }, 600_000)
  afterEach(async () => {
    await cipherlog('down')
    fs.rmSync(at('cluster'), { recursive: true })
    fs.cpSync(at('whole'), at('cluster'), { recursive: true, preserveTimestamps: true })
  })
  afterAll(async () => {
    await attempt('down')
    fs.rmSync(folder, { recursive: true })
  })

  test('every file is of a known kind, and each kind has a file', () => {
    const known = [...repairable, ...others, ...rare, ...unread]
    expect({
      unknown: files.filter((file) => !known.some((kind) => matchesGlob(file, kind))),
      absent: kinds.filter((kind) => filesOf(kind).length === 0),
    }).toEqual({ unknown: [], absent: [] })
  })

  test(
    'damage to all markers and the index at once is reported, and one start repairs it',
    { timeout: 180_000 },
    async () => {
      const damaged = markers.flatMap(filesOf)
      for (const file of [...damaged, ...filesOf('index/*.ldb')]) flip(file, 0, 7)
      const { code, out } = await attempt('node', 'fsck', '1')
      const { problems } = JSON.parse(out) as { problems: { store: string; path: string }[] }
      const reported = problems.map(({ store, path }) => (store === 'marker' ? path : store))
      expect([code, reported.sort()]).toEqual([1, [...damaged, 'index'].sort()])
      await cipherlog('up', '--detach')
      await expect
        .poll(async () => (await attempt('cluster', 'status')).out, { timeout: 60_000, interval: 500 })
        .toContain(`${damaged.length + 1} damaged records`)
      await write(...names)
      await cipherlog('backup', at('cluster/backup'))
      await cipherlog('down')
      await cipherlog('node', 'fsck', '1')
    },
  )

  if (nodes > 1) {
    test('a backup finds the one replica whose trail is intact', { timeout: 180_000 }, async () => {
      await cipherlog('up', '--detach')
      await write('ada')
      // A backup asks the leader last.
      const replicas = await Promise.all([1, 2, 3].map((n) => replicaOf(at(`cluster/nodes/${n}/node.toml`))))
      for (const [i, replica] of replicas.entries()) {
        const { peerId, leaderId } = await replica!.status().finally(() => replica!.close())
        if (peerId === leaderId) continue
        const file = at(`cluster/nodes/${i + 1}/data/trail/tile/bundle/000`)
        const bytes = fs.readFileSync(file)
        bytes[bytes.lastIndexOf('visits')]! ^= 1
        fs.writeFileSync(file, bytes, { flag: 'r+' })
      }
      await cipherlog('backup', at('cluster/backup'))
    })
  }

  test.each(kinds)('a flipped bit in %s causes no wrong answer', { timeout: 180_000 }, async (kind) => {
    const random = new Prng(seed + kinds.indexOf(kind))
    const file = random.pick(filesOf(kind))
    const bytes = fs.readFileSync(inData(file))
    // Some files consist mostly of zeros that nothing reads.
    const filled: number[] = []
    bytes.forEach((byte, index) => byte !== 0 && filled.push(index))
    const offset = random.pick(filled)
    flip(file, offset, random.between(0, 7))

    const expectNamed = (text = ''): void => {
      expect(others, `${file} at ${offset}: ${text}`).toContain(kind)
      expect(text).toMatch(/ERR_/)
    }
    const failed = (error: unknown) => void expectNamed(errorCode(error))
    const started = await attempt('up', '--detach')
    if (started.code !== 0) expectNamed(started.text)
    const { endpoints } = await readProfile(at('cluster'))
    const log = started.code === 0 ? await open({ endpoints: endpoints.slice(0, 1) }).catch(failed) : undefined
    if (log !== undefined) {
      const seats = log.kv('seats')
      const timeoutMs = others.includes(kind) ? 5000 : 30_000
      const check = async (name: string): Promise<void> => {
        await seats.get(name, { timeoutMs }).then((found) => expect(found?.value).toBe(`of ${name}`), failed)
        await expect(seats.put(name, 'taken', { ifAbsent: true, timeoutMs })).rejects.toHaveProperty('code')
      }
      await Promise.all(names.map(check)).finally(() => log.close())
    }
    await cipherlog('backup', at('cluster/backup'))
    if (!file.startsWith('groups/')) return
    // The node still runs, and so holds its lock.
    expect((await attempt('node', 'fsck', '1')).text, `${file} at ${offset}`).toContain('ERR_DATA_DIR_LOCKED')
  })
})
