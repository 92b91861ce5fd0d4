/** `clients replace --stolen` against thieves who act first. The model test kills it, and runs it with groups. */
import { cpSync, existsSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { Cipherlog, Keyring } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { equalBytes, errorCode, systemRandom, toHex } from '@cipherlog/core'
import { generateReaderKey, readerKeyId } from '@cipherlog/crypto/seal'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { quickenKeyring } from '../../support/quick-keyring.ts'

const folder = await mkdtemp(join(tmpdir(), 'cipherlog-stolen-'))
const at = (name: string) => join(folder, name)
const passphrases: Record<string, string> = {}
const first = 'only for this test'

/** `~name` is a file of this test. */
async function attempt(line: string, person = 'olga', env: Record<string, string> = {}) {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrases[person] ?? first, CIPHERLOG_KIT_PASSPHRASE: first, ...env })
  const words = line.split(' ').map((word) => (word.startsWith('~') ? at(word.slice(1)) : word))
  return { code: await run(['--dir', at(person), ...words], io), out: io.out().trim(), err: io.err() }
}

async function cipherlog(...args: Parameters<typeof attempt>) {
  const { code, out, err } = await attempt(...args)
  expect(code, `${args[0]}: ${err}`).toBe(0)
  return out
}

let count = 0
/** Whether each secret opens a value that is written now. */
async function open(...secrets: string[]) {
  const name = `order-${count++}`
  await cipherlog(`put orders ${name} {"customer":"${name}"}`)
  const opens = async (secret: string) => {
    const log = await Cipherlog.fromSecret(secret, { onWarning: () => undefined })
    // A thief who lacks the name key still finds the entry by its position.
    const { entries } = await log.read({ namespace: 'orders', backwards: true, limit: 1 }).finally(() => log.close())
    return (entries[0]!.value as { customer: string } | undefined)?.customer === name
  }
  return Promise.all(secrets.map(opens))
}

const secretIn = (name: string) => readFileSync(at(name), 'utf8')
const addReader = (name: string, person = 'olga') =>
  cipherlog(`clients add ${name} --read --grant orders --secret`, person)
const labels = async () =>
  (JSON.parse(await cipherlog('clients list --json')) as { clients: { label: string; revoked?: unknown }[] }).clients
    .filter(({ revoked }) => revoked === undefined)
    .map(({ label }) => label)

function steal(name: string): string {
  cpSync(at('olga'), at(name), { recursive: true, filter: (path) => !path.endsWith('/nodes') })
  passphrases[name] = passphrases['olga'] ?? first
  return new Date().toISOString()
}

beforeAll(async () => {
  await cipherlog('init --nodes 1 --base-port 0')
  await quickenKeyring(at('olga'), first)
  await cipherlog('up --detach')
  for (const name of ['orders', 'stock']) await cipherlog(`namespaces create ${name} --machine kv`)
  await cipherlog('indexes create orders customer --field customer')
  await cipherlog('put orders old {"customer":"ada"}')
})
afterAll(async () => {
  await attempt('down')
  await rm(folder, { recursive: true, force: true })
})

test('the successor of a stolen secret has its keys and no others, and a second theft is answered too', async () => {
  const stolen = await addReader('shop')
  await cipherlog('clients grant shop --add --grant stock:read')
  await cipherlog('put stock pens 3')
  expect((await attempt('clients replace shop')).code).toBe(2)
  const done = JSON.parse(await cipherlog('clients replace shop --stolen --out ~shop.secret --json')) as object
  expect(done).toMatchObject({ rotated: [{ keyEpoch: 2 }], indexes: [{ namespace: 'orders', index: 'customer' }] })
  const second = secretIn('shop.secret')
  expect([await open(stolen, second), statSync(at('shop.secret')).mode & 0o777]).toEqual([[false, true], 0o600])
  const log = await Cipherlog.fromSecret(second)
  expect((await log.kv('orders').get('old'))?.value).toEqual({ customer: 'ada' })
  expect(await log.kv('stock').get('pens').catch(errorCode)).toBe('ERR_KEY_MISSING')
  await log.close()
  await cipherlog('clients replace shop --stolen --out ~shop.secret')
  expect(await open(stolen, second, secretIn('shop.secret'))).toEqual([false, false, true])
  expect(await labels()).toEqual(['me', 'shop'])
})

test('a file that cannot take the secret does not delay the revocation, and is left as it is', async () => {
  const stolen = await addReader('till')
  writeFileSync(at('notes.txt'), 'notes')
  expect(await attempt('clients replace till --stolen --out ~notes.txt')).toMatchObject({ code: 78 })
  expect([await open(stolen), secretIn('notes.txt')]).toEqual([[false], 'notes'])
  for (const [out, problem] of [
    ['olga/me.keyring', 'has other content'],
    ['nowhere/till.secret', 'cannot be written'],
  ]) {
    expect(await attempt(`clients replace till --stolen --out ~${out}`)).toMatchObject({
      code: 78,
      err: expect.stringMatching(`${problem}.* is revoked, but has no new secret.* another --out`),
    })
  }
  await cipherlog('clients replace till --stolen --out ~till.secret')
  expect(await open(stolen, secretIn('till.secret'))).toEqual([false, true])
})

test("after the theft of the operator's keyring, what the thief has added goes only with consent", async () => {
  await cipherlog('kit create ~olga.kit')
  const since = steal('laptop')
  const mole = await addReader('mole', 'laptop')
  const [operator, recovery] = [await cipherlog('operators key', 'laptop'), await cipherlog('operators key', 'laptop')]
  await cipherlog(`operators change --add ${operator} --recovery-key ${recovery} --recovery-delay 1h`, 'laptop')
  await cipherlog('keys rotate stock', 'laptop')
  const mine = await addReader('mine')
  const replace = (more: string) =>
    attempt(`clients replace me --stolen ${more}`.trim(), 'olga', { CIPHERLOG_NEW_PASSPHRASE: 'new one' })

  expect(await replace('--yes')).toMatchObject({ code: 1, err: expect.stringContaining('Give --since') })
  expect((await attempt('get orders old')).err).toContain('ERR_PASSPHRASE')
  const unasked = await replace(`--since ${since}`)
  expect(unasked).toMatchObject({ code: 1, err: expect.stringMatching(/the operator .*the recovery key .*mole.*mine/) })
  expect(unasked.err).toContain('Adds the client “mole”')
  expect(await replace(`--since ${since} --keep mien --yes`)).toMatchObject({ code: 1 })
  passphrases['olga'] = 'new one'
  expect(await labels()).toEqual(expect.arrayContaining(['mole', 'mine']))
  expect(await replace(`--since ${since} --keep mine --yes`)).toMatchObject({ code: 0 })

  expect(await open(mole, mine, secretIn('shop.secret'))).toEqual([false, true, true])
  await cipherlog('put stock ink 5')
  for (const namespace of ['orders', 'stock']) {
    const { out } = await attempt(`log --namespace ${namespace} --json`, 'laptop')
    expect(JSON.parse(out.split('\n').at(-1)!)).not.toHaveProperty('value')
  }
  for (const line of ['put stock ink 6', 'clients revoke mine --reason x', `operators recover --threshold 1`])
    expect([line, (await attempt(line, 'laptop')).code]).not.toEqual([line, 0])
  expect([await cipherlog('get orders old'), existsSync(at('olga/stolen-keys.json'))]).toEqual([
    '{"customer":"ada"}',
    false,
  ])
  await cipherlog('kit create ~olga.kit')
})

test('a thief hides neither behind the signing key of a reader, nor behind an old client or its label', async () => {
  const since = steal('phone')
  const log = await Cipherlog.open(at('phone'), { passphrase: 'new one' })
  onTestFinished(() => log.close())
  const { keyring, cluster, view } = log
  const thief = new Operator(log, { signers: keyring.operators(cluster), onWarning: () => undefined })
  const readerOf = (name: string) => view.current.registry.clients().findLast(({ label }) => label === name)!.reader!
  const [shop, till] = [readerOf('shop'), readerOf('till')]
  const forged = { ...shop, kemKey: (await generateReaderKey(systemRandom)).publicKey }
  const rotate = (name: string, members: (staying: readonly (typeof shop)[]) => (typeof shop)[]) =>
    thief.rotateKey({ keyset: view.current.registry.namespace(name)!.keyset, readers: [keyring], members, graceMs: 0 })
  await rotate('orders', (all) => all.map((each) => (equalBytes(each.signingKey, shop.signingKey) ? forged : each)))
  await rotate('stock', (all) => [...all, till])
  await cipherlog('clients revoke mine --reason x --keep-keys', 'phone')
  await cipherlog('clients add mine --grant orders:put --secret', 'phone')
  const replace = (more: string) =>
    attempt(`clients replace me --stolen --since ${since} ${more}`, 'olga', { CIPHERLOG_NEW_PASSPHRASE: 'new one' })

  const refused = await replace('--keep mine --yes')
  expect(refused).toMatchObject({ code: 1, err: expect.stringMatching(/mine does not name.*the client till/) })
  expect(await replace('--yes')).toMatchObject({ code: 0 })
  const readers = (await view.refresh()).registry.keysets().flatMap((keyset) => [...keyset.readers.values()])
  expect(readers.some(({ kemKey }) => equalBytes(kemKey, forged.kemKey))).toBe(false)
  expect(await open(secretIn('shop.secret'))).toEqual([true])
  expect(await labels()).not.toContain('till')
})

test('a keyset that only the thief reads takes no write, and brings no name key', async () => {
  const since = steal('watch')
  await using log = await Cipherlog.open(at('watch'), { passphrase: 'new one' })
  const thief = new Operator(log, { signers: log.keyring.operators(log.cluster), onWarning: () => undefined })
  const hidden = new Keyring()
  const { keyset } = await thief.createKeyset({ suite: 1, readers: [hidden] })
  await thief.createNamespace({ name: 'payroll', machine: 'kv', suite: 1, keyset })
  const { code, err } = await attempt(`clients replace me --stolen --since ${since} --yes`, 'olga', {
    CIPHERLOG_NEW_PASSPHRASE: 'new one',
  })
  expect([code, err]).toEqual([0, expect.stringContaining('Revoked the key of payroll')])
  expect((await attempt('put payroll ada 1')).code).not.toBe(0)
  const { registry } = await log.view.refresh()
  const sealed = registry.nameKeys.at(-1)!.shares.map(({ reader }) => toHex(reader))
  const idOf = ({ kemKey }: { kemKey: Uint8Array }) => toHex(readerKeyId(kemKey))
  expect(sealed).toContain(idOf(registry.clients().findLast(({ label }) => label === 'shop')!.reader!))
  expect(sealed).not.toContain(idOf(registry.keyset(keyset)!.members[0]!))
})

test('with several operators, each run writes the next request until the thief is out', async () => {
  const address = /https:\/\/[\d.:]+/.exec(await cipherlog('status'))![0]
  const request = await cipherlog(`join ${address}`, 'otto')
  await cipherlog((await cipherlog(`clients add otto --grant stock:put ${request}`)).replace('cipherlog ', ''), 'otto')
  expect(await attempt('clients replace otto --stolen', 'otto')).toMatchObject({
    code: 78,
    err: expect.stringContaining('have an operator'),
  })
  await cipherlog(`operators change --add ${await cipherlog('operators key', 'otto')} --threshold 2`)
  async function withRequests(line: string): Promise<number> {
    for (let round = 0; ; round++) {
      const file = `request-${count++}`
      await cipherlog(`${line} --request ~${file}`, 'olga', { CIPHERLOG_NEW_PASSPHRASE: 'new one' })
      if (!existsSync(at(file))) return round
      for (const person of ['olga', 'otto']) await cipherlog(`operators sign ~${file} --yes`, person)
      await cipherlog(`operators submit ~${file}`)
    }
  }
  const stolen = secretIn('shop.secret')
  expect(await withRequests('clients replace shop --stolen --out ~shop-3.secret')).toBeGreaterThan(2)
  expect(await open(stolen, secretIn('shop-3.secret'))).toEqual([false, true])
  const since = steal('tablet')
  expect(await withRequests(`clients replace me --stolen --since ${since}`)).toBeGreaterThan(1)
  expect(await open(secretIn('shop-3.secret'))).toEqual([true])
  const { out } = await attempt('log --namespace orders --json', 'tablet')
  expect(JSON.parse(out.split('\n').at(-1)!)).not.toHaveProperty('value')
})

test('a directory from a kit shuts out the keyring that has made the kit', async () => {
  await cipherlog('init --nodes 1 --base-port 0', 'kim')
  await quickenKeyring(at('kim'), first)
  await cipherlog('up --detach', 'kim')
  onTestFinished(async () => void (await attempt('down', 'kim')))
  await cipherlog('namespaces create orders --machine kv', 'kim')
  await cipherlog('put orders old 1', 'kim')
  await cipherlog('kit create ~kim.kit', 'kim')
  const since = new Date().toISOString()
  await cipherlog('kit recover ~kim.kit', 'spare')
  await cipherlog(`clients replace me --stolen --since ${since}`, 'spare', { CIPHERLOG_NEW_PASSPHRASE: first })
  for (const line of ['clients add mole --grant orders --secret', 'put orders old 2'])
    expect([line, (await attempt(line, 'kim')).code]).not.toEqual([line, 0])
  await cipherlog('put orders new 3', 'spare')
  const { out } = await attempt('log --namespace orders --json', 'kim')
  expect(JSON.parse(out.split('\n').at(-1)!)).not.toHaveProperty('value')
  expect(await cipherlog('get orders old', 'spare')).toBe('1')
  // This directory has no node, so the replicas know it only by the new operator key.
  await cipherlog('backup ~after-theft', 'spare')
})

test('a thief who has replaced the operator first is named, and the keyring stays as it is', async () => {
  const keyring = readFileSync(at('tablet/me.keyring'))
  const refused = await attempt('clients replace me --stolen --since 1h', 'tablet', { CIPHERLOG_NEW_PASSPHRASE: 'x' })
  expect(refused.code).not.toBe(0)
  expect(readFileSync(at('tablet/me.keyring'))).toEqual(keyring)
})
