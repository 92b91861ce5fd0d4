/** Self-contained exports while a real cluster changes. Each is checked when it is made, and again after every later change. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFile, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { Cipherlog } from '@cipherlog/client'
import { listGroups } from '@cipherlog/operator'
import { otherHistory } from '@cipherlog/verify/export/export-text'
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { freePorts } from '../../../packages/server/src/host/net/listen.ts'
import { eventually } from '../../../packages/testkit/src/eventually.ts'
import { quickenKeyring } from '../../support/quick-keyring.ts'

const passphrase = 'only for this test'
/** The ids of partitions are random, so some of these land on each side of a split. */
const tenants = ['acme', ...Array.from({ length: 23 }, (_, i) => `tenant-${i}`)]

interface Made {
  /** The file, and the id of its partition. */
  readonly words: readonly string[]
  readonly records: number
}

let folder: string
/** The number of events that each tenant has. */
let rounds: number

const at = (name: string) => join(folder, name)
const open = () => Cipherlog.open(at('cluster'), { passphrase })

async function attempt(...words: string[]) {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase, CIPHERLOG_NEW_PASSPHRASE: passphrase })
  return { code: await run(['--dir', at('cluster'), ...words], io), out: io.out(), err: io.err() }
}

async function cipherlog(...words: string[]): Promise<string> {
  const { code, out, err } = await attempt(...words)
  expect(code, `${words.join(' ')}: ${err}`).toBe(0)
  return out
}

async function appendToAll(): Promise<void> {
  await using log = await open()
  await Promise.all(tenants.map((partition) => log.log('activity', { partition }).append({ round: rounds })))
  rounds++
}

/** Gives each tenant an event, and exports one partition and all of them. */
async function exportBoth(name: string): Promise<Made[]> {
  await appendToAll()
  const [one, all] = [at(`${name}-acme.jsonl`), at(`${name}-all.jsonl`)]
  const result = await cipherlog(
    '--json',
    'export',
    'activity',
    '--self-contained',
    '--partition',
    'acme',
    '--out',
    one,
  )
  await cipherlog('export', 'activity', '--self-contained', '--out', all)
  return [
    { words: [one, '--partition-id', (JSON.parse(result) as { partitionId: string }).partitionId], records: rounds },
    { words: [all], records: rounds * tenants.length },
  ]
}

/** @param step - a trail, or `--events-only`. */
async function expectAll(exports: readonly Made[], ...step: string[]): Promise<void> {
  for (const { words, records } of exports)
    expect(JSON.parse(await cipherlog('--json', 'audit', 'export', ...words, ...step)), words[0]).toMatchObject({
      records,
    })
}

async function backUp(name: string): Promise<string> {
  await cipherlog('backup', at(name))
  return at(name)
}

async function splitTenants(): Promise<void> {
  await cipherlog('cluster', 'groups', 'on', '--members-min', '1', '--yes')
  await using log = await open()
  await eventually(async () => {
    const { group } = (await listGroups(log)).at(-1)!
    await cipherlog('cluster', 'groups', 'split', group, '--at', 'activity', '--partition-id', '80')
  })
}

beforeEach(async () => {
  ;[folder, rounds] = [await mkdtemp(join(tmpdir(), 'cipherlog-lasting-')), 0]
  await cipherlog('up', '--detach', '--nodes', '1', '--base-port', '0')
  await quickenKeyring(at('cluster'), passphrase)
  await cipherlog('namespaces', 'create', 'activity', '--machine', 'log')
})
afterEach(async () => {
  await attempt('down')
  await rm(folder, { recursive: true })
})

test(
  'exports verify across new keys, a split, a transaction, a change of cosigners and a restore',
  { timeout: 240_000 },
  async () => {
    const made = await exportBoth('first')
    await cipherlog('keys', 'rotate-names')
    await cipherlog('clients', 'change-key')
    await splitTenants()
    {
      await using log = await open()
      const done = await log.transaction((tx) => {
        for (const partition of tenants) tx.append(log.log('activity', { partition }), 'in a transaction')
      })
      const logs = new Set((await done.writes()).map(({ position }) => position.split('#')[0]))
      expect(logs.size).toBe(2)
      rounds++
    }
    made.push(...(await exportBoth('split')))
    await expectAll(made, await backUp('after-split'))

    await cipherlog('cluster', 'add')
    made.push(...(await exportBoth('added')))
    const backup = await backUp('kept')
    await expectAll(made, backup)
    const lost = await exportBoth('lost')
    await cipherlog('down')
    await expectAll([...made, ...lost], '--events-only')

    await cipherlog('restore', backup, '--nodes', '1')
    await cipherlog('up', '--detach')
    await cipherlog('cluster', 'status', '--wait')
    rounds--
    const restored = await exportBoth('restored')
    const trail = await backUp('after-restore')
    await cipherlog('down')
    await expectAll([...made, ...restored], trail)
    await expectAll([...made, ...restored], '--events-only', '--policy-chain', join(trail, 'trail/policy-chain'))
    const offline = await cipherlog('audit', 'export', ...restored[0]!.words, '--events-only')
    expect([offline.match(/^restore /gm)?.length, offline.match(/^writer /gm)?.length]).toEqual([1, 2])
    for (const { words } of lost) {
      expect(await attempt('audit', 'export', ...words, trail)).toMatchObject({
        code: 1,
        err: expect.stringContaining('a restore from a backup has given up that part') as string,
      })
    }
  },
)

test(
  'exports from one log and from groups verify under a trust policy that requires a witness',
  { timeout: 120_000 },
  async () => {
    const address = `127.0.0.1:${(await freePorts(1))[0]}`
    await writeFile(
      at('w1.txt'),
      await cipherlog('witness', 'init', at('w1'), '--name', 'w.example/1', '--url', `http://${address}`),
    )
    await appendFile(at('w1/logs'), await cipherlog('audit', 'policy'))
    const command = join(import.meta.dirname, '../../../packages/cli/bin/cipherlog.js')
    const witness = spawn(process.execPath, [command, 'witness', 'run', at('w1'), '--listen', address])
    onTestFinished(() => void witness.kill())
    await once(witness.stdout, 'data')
    const before = await readFile(at('cluster/trust-policy.cbor'))
    await cipherlog('witness', 'ask', at('w1.txt'))
    expect(await readFile(at('cluster/trust-policy.cbor'))).not.toEqual(before)

    const made = await exportBoth('one-log')
    await splitTenants()
    made.push(...(await exportBoth('groups')))
    const endpoint = await open().then(async (log) => {
      await log.close()
      return log.replicas.preferred
    })
    await expectAll(made, endpoint)
    expect(await cipherlog('audit', 'export', ...made[0]!.words, endpoint)).not.toContain(otherHistory)
    await cipherlog('down')
    await expectAll(made, '--events-only')
    expect(await cipherlog('audit', 'export', ...made[0]!.words, '--events-only')).not.toContain(otherHistory)
  },
)
