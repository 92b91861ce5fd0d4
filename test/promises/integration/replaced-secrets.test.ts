/** A service gets a new secret. It never stops, and nothing that it repeats counts twice. */
import { readFileSync, writeFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { Cipherlog } from '@cipherlog/client'
import { errorCode } from '@cipherlog/core'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { quickenKeyring } from '../../support/quick-keyring.ts'

const folder = await mkdtemp(join(tmpdir(), 'cipherlog-replaced-'))
const at = (name: string) => join(folder, name)
const passphrase = 'only for this test'
const repeated = { code: 'ERR_REJECTED_REPEATED', details: { byOtherSecret: true } }

/** `~name` is a file of this test. */
async function attempt(line: string, directory = 'owner') {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase, CIPHERLOG_NEW_PASSPHRASE: passphrase })
  const words = line.split(' ').map((word) => (word.startsWith('~') ? at(word.slice(1)) : word))
  return { code: await run(['--dir', at(directory), ...words], io), out: io.out().trim(), err: io.err() }
}

async function cipherlog(...args: Parameters<typeof attempt>) {
  const { code, out, err } = await attempt(...args)
  expect(code, `${args[0]}: ${err}`).toBe(0)
  return out
}

async function connect(file: string) {
  const log = await Cipherlog.fromSecret(readFileSync(at(file), 'utf8'), { onWarning: () => undefined })
  onTestFinished(() => log.close())
  return log
}

function declare(more: readonly string[] = []): string {
  const names = ['orders', 'doses', ...more]
  const clients = Object.fromEntries(['shop', 'till'].map((name) => [name, { read: names, write: names }]))
  const namespaces = {
    orders: { machine: 'kv', indexes: { customer: { fields: ['customer'] } } },
    notes: { machine: 'log' },
    doses: { machine: 'counter' },
  }
  writeFileSync(at(`schema-${more.length}.mjs`), `export default ${JSON.stringify({ namespaces, clients })}`)
  return `~schema-${more.length}.mjs`
}

const active = async (label: string) =>
  (
    JSON.parse(await cipherlog('clients list --json')) as { clients: { label: string; revoked?: unknown }[] }
  ).clients.filter((each) => each.label === label && each.revoked === undefined).length
const doses = () => cipherlog('read doses')

beforeAll(async () => {
  await cipherlog('init --nodes 1 --base-port 0')
  await quickenKeyring(at('owner'), passphrase)
  await cipherlog('up --detach')
  for (const name of ['shop', 'till']) await cipherlog(`apply ${declare()} --secret ${name} --out ~${name}-1`)
})
afterAll(async () => {
  await attempt('down')
  await rm(folder, { recursive: true, force: true })
})

test('both secrets work until --finish, and share their idempotency keys', async () => {
  const old = (await connect('shop-1')).kv('orders')
  await old.put('a', { customer: 'ada' }, { idempotencyKey: 'a' })
  expect((await attempt('clients replace shop --finish')).err).toContain('no active successor')
  await cipherlog('clients replace shop --out ~shop-2')
  await cipherlog('clients replace shop --out ~shop-2')
  expect((await attempt('clients replace shop --out ~shop-3')).err).toContain('is not finished')
  expect(await active('shop')).toBe(2)
  expect((await attempt('doctor --json')).out).toContain('replacement-unfinished')

  const log = await connect('shop-2')
  const renewed = log.kv('orders')
  await expect(renewed.put('a', { customer: 'ada' }, { idempotencyKey: 'a' })).rejects.toMatchObject(repeated)
  await renewed.put('b', { customer: 'bob' }, { idempotencyKey: 'b' })
  await expect(old.put('b', { customer: 'bob' }, { idempotencyKey: 'b' })).rejects.toMatchObject(repeated)
  expect([(await old.get('b'))?.value, (await renewed.get('a'))?.value]).toEqual([
    { customer: 'bob' },
    { customer: 'ada' },
  ])

  await cipherlog(`apply ${declare(['notes'])}`)
  for (const file of ['shop-1', 'shop-2']) await (await connect(file)).log('notes').append(1)

  let isFinished = false
  const finished = cipherlog('clients replace shop --finish').finally(() => (isFinished = true))
  for (let i = 0; !isFinished; i++) await renewed.put(`during ${i}`, { customer: 'eve' })
  await finished
  await cipherlog('clients replace shop --finish')
  expect(await old.put('c', { customer: 'cy' }).catch(errorCode)).toMatch(/REVOKED|CLIENT|KEY_MISSING/)
  expect(await active('shop')).toBe(1)
  expect((await attempt('doctor --json')).out).not.toMatch(/replacement-unfinished|revoked-client-reads|index-exposed/)
})

test('a theft during a replacement revokes both secrets, and the third has the keys of the first', async () => {
  const put = async (file: string, idempotencyKey: string) =>
    (await connect(file)).kv('orders').put('t', {}, { idempotencyKey })
  await put('till-1', 't')
  await cipherlog('clients replace till --out ~till-2')
  await cipherlog('clients replace till --stolen --out ~till-3')
  expect(await active('till')).toBe(1)
  expect((await attempt('doctor --json')).out).not.toContain('revoked-client-reads')
  await expect(put('till-3', 't')).rejects.toMatchObject(repeated)
  await put('till-3', 'u')

  await cipherlog('clients revoke till --reason new-secret --yes')
  await cipherlog(`apply ${declare(['notes'])} --secret till --out ~till-4`)
  for (const key of 'tu') await expect(put('till-4', key)).rejects.toMatchObject(repeated)
})

test("a counter's file counts once after a change of key, and a successor does not guess", async () => {
  const importing = (file: string) => `import doses ~${file}.csv --amount-field amount`
  for (const amount of [1, 20, 300]) writeFileSync(at(`${amount}.csv`), `amount\n${amount}\n`)
  await cipherlog(importing('1'))
  await cipherlog('clients change-key')
  expect((await attempt(importing('1'))).err).toContain('ERR_REJECTED_REPEATED')
  await cipherlog(importing('20'))

  await cipherlog('clients add site --grant doses --out ~site-1')
  await cipherlog(importing('300'), 'site-1')
  await cipherlog('clients revoke site --reason new-secret --yes')
  await cipherlog('clients add site --replaces site --grant doses --out ~site-2')
  expect((await attempt(importing('300'), 'site-2')).err).toContain('ERR_POLICY_OTHER_SECRET')
  expect(await doses()).toBe('321')
  await cipherlog(`${importing('300')} --idempotency-key second`, 'site-2')
  expect(await doses()).toBe('621')
})
