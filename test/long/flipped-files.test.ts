/**
 * One bit flips in each kind of file of a stopped node. Every answer after its start is right or a named error, and the next
 * backup passes. `CIPHERLOG_SEED` chooses the files and bits; their contents differ from run to run.
 */
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join, matchesGlob } from 'node:path'
import { run } from '@cipherlog/cli'
import { createCluster, readProfile } from '@cipherlog/cli/cluster'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { listGroups } from '@cipherlog/client/operator'
import { errorCode } from '@cipherlog/core'
import { seed } from '@cipherlog/testkit/seed'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { replicaOf } from '../../packages/cli/src/admin/backup/replicas.ts'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { Prng } from '../../packages/testkit/src/prng.ts'

const passphrase = 'of the tests'
const names = ['ada', 'bo', 'cy', 'ned', 'uma', 'zoe']

const ofEachLog = (...patterns: string[]): string[] => patterns.flatMap((each) => [each, `groups/*/${each}`])
/** A node needs neither a peer nor an operator after damage to these. */
const repairable = [
  ...ofEachLog('state/*/*.ldb', 'state/*/*.log', 'state/*/{MANIFEST-*,CURRENT}'),
  '**/state/generation',
  '**/{apply-note,scrub-note,erasure-note}',
  '**/trail-open',
  '**/snapshots/*/manifest',
  '**/snapshots/*/stream',
  '{lock,index}/{MANIFEST-*,CURRENT,*.log,*.ldb}',
  'index/CLOSED',
  '**/base-statements',
  'wal/!(*.wal)',
]
const others = [
  ...ofEachLog(
    'signed-head',
    'trail/checkpoint',
    'trail/tile/{0,entries}/**',
    'trail/tile/bundle/*',
    'trail/tile/body/*',
  ),
  '**/trail/policy-chain',
  'wal/*.wal',
  'identity.json',
]

describe.each([
  { nodes: 1, kinds: repairable },
  { nodes: 3, kinds: [...repairable, ...others] },
])(`$nodes nodes, seed ${seed}`, ({ nodes, kinds }) => {
  let folder: string
  const at = (...path: string[]): string => join(folder, ...path)
  const inData = (file = ''): string => at('cluster/nodes/1/data', file)
  const open = (options = {}) => Cipherlog.open(at('cluster'), { passphrase, memory: inMemory(), ...options })
  let files: string[]

  async function attempt(...words: string[]) {
    const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase, XDG_CACHE_HOME: at('cluster/cache') })
    return { code: await run(['--dir', at('cluster'), '--json', ...words], io), text: io.err() }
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

  beforeAll(async () => {
    folder = fs.mkdtempSync(join(tmpdir(), 'cipherlog-flipped-'))
    await createCluster(at('cluster'), { name: 'example.test/bits', nodes, passphrase, logN: 14 })
    await cipherlog('up', '--detach')
    await cipherlog('namespaces', 'create', 'seats', '--machine', 'kv', '--ordered')
    await write('bo', 'uma')
    await cipherlog('cluster', 'groups', 'on', '--yes')
    await cipherlog('cluster', 'groups', 'pause')
    await write('cy', 'ned')
    const log = await open()
    const groups = await listGroups(log).finally(() => log.close())
    await cipherlog('cluster', 'groups', 'split', groups.at(-1)!.group)
    // A start moves LevelDB's logs into tables.
    await cipherlog('down')
    await cipherlog('up', '--detach')
    await cipherlog('namespaces', 'create', 'later', '--machine', 'kv')
    await write('ada', 'zoe')
    await cipherlog('down')
    fs.cpSync(at('cluster'), at('whole'), { recursive: true })
    const hasBytes = (stats: fs.Stats): boolean => stats.isFile() && stats.size > 0
    files = fs
      .globSync('**', { cwd: inData() })
      .filter((file) => hasBytes(fs.statSync(inData(file))))
      .sort()
  }, 180_000)
  afterEach(async () => {
    await cipherlog('down')
    fs.rmSync(at('cluster'), { recursive: true })
    fs.cpSync(at('whole'), at('cluster'), { recursive: true })
  })
  afterAll(async () => {
    await attempt('down')
    fs.rmSync(folder, { recursive: true })
  })

  test('every file is of a known kind', () => {
    // Nothing reads LevelDB's messages.
    const known = [...repairable, ...others, '**/LOG{,.old}']
    expect(files.filter((file) => !known.some((kind) => matchesGlob(file, kind)))).toEqual([])
  })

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
        bytes[bytes.lastIndexOf('seats')]! ^= 1
        fs.writeFileSync(file, bytes, { flag: 'r+' })
      }
      await cipherlog('backup', at('cluster/backup'))
    })
  }

  test.each(kinds)('a flipped bit in %s causes no wrong answer', { timeout: 180_000 }, async (kind) => {
    const random = new Prng(seed + kinds.indexOf(kind))
    const file = random.pick(files.filter((each) => matchesGlob(each, kind)))
    const bytes = fs.readFileSync(inData(file))
    // Some files consist mostly of zeros that nothing reads.
    const filled: number[] = []
    bytes.forEach((byte, index) => byte !== 0 && filled.push(index))
    const offset = random.pick(filled)
    bytes[offset]! ^= 1 << random.between(0, 7)
    fs.writeFileSync(inData(file), bytes)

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
