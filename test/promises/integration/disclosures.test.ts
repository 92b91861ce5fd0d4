/** Disclosures and the receipts of reads, through the command and the SDK, against a real node. */
import { cp, readFile, stat, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { run } from '@cipherlog/cli'
import { Cipherlog } from '@cipherlog/client'
import { verifyDisclosure } from '@cipherlog/verify'
import { decode, encode } from '@cipherlog/core'
import { disclosure as codec } from '@cipherlog/format/disclosure'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { storedDisclosure } from '../../../packages/client/src/fixtures/older-files.fixture.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { eventually } from '../../../packages/testkit/src/eventually.ts'
import { passphrase, type ProcessCluster } from '../../integration/processes.ts'
import { startRules4 } from '../../support/rules-4.ts'

let cluster: ProcessCluster
let log: Cipherlog
let older: string
const file = (name: string) => join(dirname(cluster.directory), name)

async function attempt(words: readonly string[], isTTY = false) {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  Object.assign(io.stdout, { isTTY })
  return { code: await run(['--dir', cluster.directory, ...words], io), out: io.out(), err: io.err() }
}

async function cipherlog(...words: string[]): Promise<string> {
  const { code, out, err } = await attempt(words)
  expect(code, err).toBe(0)
  return out
}

beforeAll(async () => {
  cluster = await startRules4()
  older = (await cluster.log.kv('deeds').get('older'))!.position
  await cipherlog('cluster', 'rules', '5', '--yes')
  log = await Cipherlog.open(cluster.directory, { passphrase })
})
afterAll(async () => {
  await log?.close()
  await cluster.close()
})

test('receipt verify shows a disclosed record as text, and says what is not proven', async () => {
  const value = 'Ada\nvalid\u001b[2J\u009b\u202e'
  const { position } = await log.kv('deeds').put('plot-7', value)
  await cipherlog('disclose', position.replace(/.*#/, ''), '--out', file('plot'))
  expect((await stat(file('plot'))).mode & 0o077).toBe(0)
  const lines = (await cipherlog('receipt', 'verify', file('plot'))).trimEnd().split('\n')
  expect(lines).toContain('name      "plot-7"')
  expect(lines).toContain(String.raw`value     "Ada\nvalid\u001b[2J\u{9b}\u{202e}"`)
  expect(lines).toContain('It does not prove')
  expect(lines.filter((line) => line.startsWith('valid'))).toEqual(['valid'])
  const { out } = await attempt(['receipt', 'verify', file('plot'), '--json'], true)
  expect(out.trimEnd()).toMatch(/^[ -~]+$/)
  expect(JSON.parse(out)).toMatchObject({ position, operation: 'put', name: 'plot-7', value, binding: 'committed' })

  const bytes = await readFile(file('plot'))
  await writeFile(file('changed'), encode(codec, { ...decode(codec, bytes), receiptSha256: new Uint8Array(32) }))
  const failed = { code: 1, out: '', err: expect.stringContaining('ERR_DECODE_CHECKSUM') as string }
  expect(await attempt(['receipt', 'verify', file('changed')])).toEqual(failed)
  expect(await attempt(['disclose', 'plot-7', '--out', file('none')])).toMatchObject({ code: 2 })
})

test('receipt verify says what a file rests on, and accepts version 1 only with --trust-replicas', async () => {
  const put = await cipherlog('put', 'deeds', 'plot-8', 'Bob', '--receipt', file('receipt'), '--json')
  const { position } = JSON.parse(put) as { position: string }
  await cipherlog('disclose', position, '--out', file('v2'))
  await writeFile(file('v1'), storedDisclosure.version1)
  await writeFile(file('v1-policy'), storedDisclosure.trustPolicy)
  const v1 = [file('v1'), '--policy', file('v1-policy')]
  const shown = async (...words: string[]): Promise<unknown> =>
    JSON.parse(await cipherlog('receipt', 'verify', ...words, '--json'))
  expect(await shown(file('v2'), '--require-signature')).toMatchObject({ restsOn: 'signature' })
  expect(await shown(...v1, '--trust-replicas')).toMatchObject({ restsOn: 'quorum', value: 'Bob' })
  expect(await cipherlog('receipt', 'verify', ...v1, '--trust-replicas')).toMatch(
    /\nvalid, if no quorum of present or former replicas has forged it\n$/,
  )
  const refused = { code: 1, out: '', err: expect.stringContaining('ERR_POLICY_SIGNATURE') as string }
  expect(await attempt(['receipt', 'verify', file('receipt'), '--require-signature'])).toEqual(refused)
  const out = expect.stringMatching(/"Bob"[^]*\nNOT ACCEPTED: .*\n$/) as string
  expect(await attempt(['receipt', 'verify', ...v1, '--out', file('forged')])).toEqual({ ...refused, out })
  await expect(stat(file('forged'))).rejects.toThrow('ENOENT')
})

test('receipt verify shows the key and the operators, and takes the demands of a recipient', async () => {
  const { position } = await log.kv('deeds').put('plot-9', 'Cy')
  await writeFile(file('old-chain'), (await log.view.refresh()).policyChain!)
  await cipherlog('disclose', position, '--out', file('before'))
  await cipherlog('operators', 'change', '--add', (await cipherlog('operators', 'key')).trim())
  await cipherlog('disclose', position, '--out', file('after'))
  await writeFile(file('new-chain'), (await log.view.refresh()).policyChain!)
  const { clients } = JSON.parse(await cipherlog('clients', 'list', '--json')) as { clients: { publicKey: string }[] }
  const verify = (name: string, ...more: string[]) => attempt(['receipt', 'verify', file(name), ...more])
  const { out } = await verify('after')
  const key = /^its key +(\w+)$/m.exec(out)![1]!
  expect(clients.map(({ publicKey }) => publicKey)).toContain(key)
  expect(out).toMatch(/^operators from key event \d+: 1 of \w{64}, \w{64}$/m)
  for (const name of ['before', 'after'])
    expect((await verify(name, '--writer-key', key, '--policy-chain', file('new-chain'))).out).toMatch(/\nvalid\n$/)
  const refused = (code: number, words: string) => ({ code, out: '', err: expect.stringContaining(words) as string })
  expect(await verify('after', '--writer-key', '0'.repeat(64))).toEqual(refused(1, 'ERR_POLICY_WRITER_KEY'))
  expect(await verify('after', '--policy-chain', file('old-chain'))).toEqual(refused(1, 'ERR_POLICY_CHAIN'))
  expect(await verify('after', '--policy-chain', file('before'))).toEqual(refused(2, 'not a policy chain'))
  expect(await verify('receipt', '--writer-key', key)).toEqual(refused(1, 'ERR_POLICY_SIGNATURE'))
})

test('a value from before rules 5 is shown only with --trust-writer', async () => {
  expect((await attempt(['disclose', older, '--out', file('older')])).err).toContain('--trust-writer')
  const refused = { code: 1, out: '', err: expect.stringContaining('ERR_POLICY_BINDING') as string }
  expect(await attempt(['receipt', 'verify', file('older')])).toEqual(refused)
  expect(await cipherlog('receipt', 'verify', file('older'), '--trust-writer')).toMatch(/if its writer was honest\n$/)
})

test('a restricted namespace is disclosed only with a grant, and an erased value by nobody', async () => {
  const { trustPolicy } = log
  const { position } = await log.kv('private').put('ada', 'secret')
  const disclosure = await log.disclose(position)
  await using stranger = await Cipherlog.connect({ endpoints: cluster.profile.endpoints, trustPolicy })
  await expect(stranger.disclose(position)).rejects.toMatchObject({ code: 'ERR_POLICY_READ' })
  await log.kv('private').erase('ada')
  await expect(log.disclose(position)).rejects.toMatchObject({ code: 'ERR_ERASED' })
  expect(verifyDisclosure({ disclosure, trustPolicy }).value).toBe('secret')
  const misspelt = { disclosure, trustPolicy, writer_key: new Uint8Array(32) }
  expect(() => verifyDisclosure(misspelt)).toThrow('has no option writer_key')
})

test('every kind of read has the receipt of its own version', async () => {
  const kv = log.kv('deeds', { partition: 'reads' })
  const [first, second] = [await kv.put('a', 1), await kv.put('a', 2)].map(({ position }) => position)
  const versions = []
  for await (const version of kv.history('a')) versions.push(version)
  const reads = [
    await kv.get('a', { early: 'quorum' }),
    await kv.get('a', { confirmed: true }),
    ...(await kv.page()).entries,
    ...versions,
    await kv.get('a', { at: first }),
  ]
  const proven = await Promise.all(reads.map(async (read) => (await read!.receipt()).position))
  expect(proven).toEqual([second, second, second, second, first, first])
  for (const read of reads) expect(structuredClone(read)).toStrictEqual(read)

  const got = await cipherlog('get', 'deeds', 'a', '--partition', 'reads', '--receipt', file('got'), '--json')
  const { receipt, bundle, command } = JSON.parse(got) as { receipt: string; bundle: string; command: number }
  expect(await cipherlog('receipt', 'verify', receipt, '--bundle', bundle, '--command', `${command}`)).toContain(second)
})

test('audit verify --earlier ties a disclosure to the trail of its log, also of a group', async () => {
  const data = cluster.nodes[0]!.dataDirectory
  const copy = async (name: string) => {
    await cluster.stop(1)
    await cp(data, file(name), { recursive: true })
    await cluster.start(1)
    return join(file(name), 'trail')
  }
  const disclosed = async (name: string) => {
    await writeFile(file(name), await log.disclose((await log.kv('deeds').put(name, 1)).position))
    return file(name)
  }
  const audit = async (trail: string, earlier: string, ...flags: string[]) => {
    const { out } = await attempt(['audit', 'verify', trail, '--earlier', earlier, '--json', ...flags])
    return (JSON.parse(out) as { problems: { code: string }[] }).problems.map(({ code }) => code)
  }
  const ofRoot = await disclosed('of-root')
  await cipherlog('cluster', 'groups', 'on', '--members-min', '1', '--yes')
  const ofGroup = await eventually(() => disclosed('of-group'))
  const trail = await copy('copy')
  const later = await disclosed('later')
  expect(await audit(trail, ofRoot, '--earlier', ofGroup)).toEqual([])
  expect(await audit(trail, later)).toEqual(['ERR_AUDIT_ROLLED_BACK'])
  expect(await audit(trail, ofGroup, '--files-only')).toEqual([])
})
