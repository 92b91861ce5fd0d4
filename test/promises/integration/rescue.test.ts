/**
 * All nodes of a cluster with three groups are killed under puts and transfers, and one disk survives (docs/operating/restore.md).
 * The tests then look at the restored cluster as clients, auditors and a forger do.
 */
import { cp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { AuditReport } from '@cipherlog/audit'
import { run } from '@cipherlog/cli'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { listGroups } from '@cipherlog/operator'
import { verifyDisclosure } from '@cipherlog/verify'
import { parseCheckpoint, parseNote } from '@cipherlog/merkle/verify'
import { rescuedNote } from '@cipherlog/registry'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../../integration/processes.ts'

const namespaces = ['east', 'north', 'west']
let cluster: ProcessCluster
const at = (...path: string[]): string => join(cluster.directory, '..', ...path)
const acknowledged: [namespace: string, name: string][] = []
/** The last receipt of a namespace. */
const receipts = new Map<string, Uint8Array>()
let transfers = 0
/** The trusted state of a client, up to the interim checkpoints of the last moment. */
const memory = inMemory()
let cursor: string

async function command(...args: string[]) {
  const io = testIo({ CIPHERLOG_DIR: cluster.directory, CIPHERLOG_PASSPHRASE: passphrase })
  return { code: await run(args, io), out: io.out(), text: io.err() + io.out() }
}

async function ok(...args: string[]): Promise<string> {
  const { code, text } = await command(...args)
  expect(code, text).toBe(0)
  return text
}

async function open(remembered = inMemory()): Promise<Cipherlog> {
  const log = await Cipherlog.open(cluster.directory, { passphrase, memory: remembered })
  onTestFinished(() => log.close())
  return log
}

const serving = async (log: Cipherlog) => (await listGroups(log)).filter(({ successors }) => successors.length === 0)
const audit = async (trail: string, ...more: string[]) =>
  JSON.parse((await command('audit', 'verify', trail, '--json', ...more)).out) as AuditReport

beforeAll(async () => {
  cluster = await startProcesses()
  for (const name of namespaces) await createKv(cluster, name)
  await cluster.operator.enableGroups()
  for (const name of namespaces.slice(1))
    await ok('cluster', 'groups', 'split', (await serving(cluster.log)).at(-1)!.group, '--at', name)
})

afterAll(async () => {
  await command('down')
  await cluster.close()
})

test('a single survivor brings back every write, erasure and revocation, and whole transfers, without a backup', async () => {
  const early = await open(memory)
  for (const name of namespaces) await (await early.kv(name).put('balance', 1000)).receipt()
  await early.kv('east').put('secret', 'gone', { subject: 'ada' })
  await early.close()
  await ok('clients', 'add', 'intern', '--secret', '--grant', 'east:put')
  await cluster.stop(2)
  await cp(cluster.nodes[1]!.directory, at('stale'), { recursive: true })
  await cluster.start(2)
  await ok('clients', 'revoke', 'intern', '--reason', 'left', '--yes')
  await ok('erase', '--subject', 'ada', '--yes')
  // From here on no write is acknowledged without the survivor.
  await cluster.kill(3)
  const log = await open(memory)
  let isKilled = false
  const repeat = async (work: (i: number) => Promise<unknown>) => {
    try {
      for (let i = 0; ; i++) await work(i)
    } catch (error) {
      if (!isKilled) throw error
    }
  }
  const load = Promise.all([
    ...namespaces.map((name) =>
      repeat(async (i) => {
        const done = await log.kv(name).put(`put ${i}`, i)
        acknowledged.push([name, `put ${i}`])
        if (name === 'west' && i === 0) cursor = done.position
        if (name !== 'north') receipts.set(name, (await done.receipt()).bytes)
      }),
    ),
    repeat(async (i) => {
      const [from, to] = [log.kv(namespaces[i % 3]!), log.kv(namespaces[(i + 1) % 3]!)]
      await log.transaction(async (tx) => {
        tx.put(from, 'balance', Number((await tx.get(from, 'balance'))!.value) - i)
        tx.put(to, 'balance', Number((await tx.get(to, 'balance'))!.value) + i)
        tx.put(to, `transfer ${i}`, i)
      })
      acknowledged.push([namespaces[(i + 1) % 3]!, `transfer ${transfers++}`])
    }),
  ])
  const moreTransfers = (before = transfers) =>
    Promise.race([load, expect.poll(() => transfers, { timeout: 90_000 }).toBeGreaterThan(before + 5)])
  await moreTransfers()
  // The last test has only the trails, and needs a transfer between each pair of groups in them.
  for (const name of namespaces) await (await log.kv(name).put('flushed', 1)).receipt({ published: true })
  await moreTransfers()
  isKilled = true
  await Promise.all([cluster.kill(1), cluster.kill(2)])
  await log.close()
  await load
  await cp(cluster.nodes[1]!.dataDirectory, at('disk'), { recursive: true })
  await rm(join(cluster.directory, 'nodes'), { recursive: true })

  expect(await ok('backup', at('saved'), '--node', at('disk'))).toMatch(/root log .*disk[^]*follows rules 8/)
  await ok('restore', at('saved'), '--nodes', '1', '--yes')
  await ok('up', '--detach')
  const restored = await open(memory)
  const found = await Promise.all(acknowledged.map(([namespace, name]) => restored.kv(namespace).get(name)))
  expect(acknowledged.filter((_, i) => found[i] === undefined)).toEqual([])
  const balances = await Promise.all(namespaces.map((name) => restored.kv(name).get('balance')))
  expect(balances.reduce((sum, each) => sum + Number(each!.value), 0)).toBe(3000)
  expect(await restored.kv('east').get('secret')).toBeUndefined()
  expect(await ok('clients', 'list')).toMatch(/intern.*revoked/)
  expect([restored.view.current.registry.rulesVersion, (await serving(restored)).length]).toEqual([8, 3])
  await restored.kv('west').put('later', 1)
  const { entries } = await restored.read({ namespace: 'west', after: cursor, limit: 10_000 })
  expect(entries.map(({ name }) => name)).toEqual(expect.arrayContaining(['put 1', 'later']))
})

test('disclosures, the audit and the monitor accept the tails, and say who has signed them', async () => {
  const log = await open()
  const { trustPolicy } = log.view.current.policy
  const signed = await Promise.all(
    namespaces.map(async (name) =>
      verifyDisclosure({ disclosure: await log.disclose((await log.kv(name).get('put 0'))!.position), trustPolicy }),
    ),
  )
  expect(signed.map(({ checkpoint }) => checkpoint.rescued)).toContain(true)
  await ok('audit', 'watch', '--once')
  await ok('backup', at('next'))
  for (const [name, bytes] of receipts) await writeFile(at(name), bytes)
  const report = await audit(at('next'), '--earlier', at('east'), '--earlier', at('west'))
  expect(report).toMatchObject({ valid: true, complete: true })
  expect(report.findings.map(({ code }) => code)).toContain('rescued')
})

test('an audit accepts no end that operators have not signed', async () => {
  const { code, text } = await command('audit', 'verify', at('saved/trail'))
  expect([code, text]).toEqual([2, expect.stringMatching(/rescued backup.*needs signed ends.*backup test/)])
  const { group } = (await serving(await open()))[0]!
  for (const path of ['trail/checkpoint', `groups/${group}/trail/checkpoint`]) {
    const note = await readFile(at('next', path), 'utf8')
    const { origin, size, rootHash } = parseCheckpoint(parseNote(note).text)
    await writeFile(at('next', path), rescuedNote({ origin, end: { treeSize: size, rootHash } }))
    expect((await audit(at('next'))).valid).toBe(false)
    await writeFile(at('next', path), note)
  }
})

test('a rescue refuses a running node, and reads a cluster that was rescued before', async () => {
  expect((await command('backup', at('again'), '--node', '1', '--force')).text).toContain('ERR_DATA_DIR_LOCKED')
  await ok('down')
  await ok('backup', at('again'), '--node', '1', '--older', at('saved'))
})

test('a survivor without one group needs a further source or --force', async () => {
  const { logs } = JSON.parse(await readFile(at('saved/backup.json'), 'utf8')) as { logs: { folder: string }[] }
  await rm(at('disk/wal'), { recursive: true })
  await rm(at('disk', logs.at(-1)!.folder, '..'), { recursive: true })
  const { code, text } = await command('backup', at('part'), '--node', at('disk'))
  expect([code, text]).toEqual([
    1,
    expect.stringMatching(`No source has group ${logs.at(-1)!.folder.split('/')[1]}.*--force`),
  ])
  expect((await readdir(at())).filter((name) => name.startsWith('part'))).toEqual([])
  expect(await ok('backup', at('part'), '--node', at('disk'), '--node', at('stale'), '--force')).toContain(
    'lacks its part',
  )
  await rm(join(cluster.directory, 'nodes'), { recursive: true })
  expect(await ok('restore', at('part'), '--nodes', '1', '--yes')).toContain('application.memory and me.memory')
  await ok('up', '--detach')
  await ok('backup', at('last'))
  await expect(open(memory)).rejects.toMatchObject({ code: 'ERR_POLICY_RESTORED' })
})
