/** A service gets a new secret. It never stops, and nothing that it repeats counts twice. */
import { readFileSync, writeFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { run } from '@cipherlog/cli'
import { Cipherlog } from '@cipherlog/client'
import { errorCode } from '@cipherlog/core'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { nextChain } from '../../../packages/cli/src/import/import-state.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { quickenKeyring } from '../../support/quick-keyring.ts'

const folder = await mkdtemp(join(tmpdir(), 'cipherlog-replaced-'))
const at = (name: string) => join(folder, name)
const passphrase = 'only for this test'
const repeated = { code: 'ERR_REJECTED_REPEATED', details: { byOtherSecret: true } }

/** `~name` is a file of this test. */
async function attempt(line: string, directory = 'owner', input = '') {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase, CIPHERLOG_NEW_PASSPHRASE: passphrase })
  const words = line.split(' ').map((word) => (word.startsWith('~') ? at(word.slice(1)) : word))
  return {
    code: await run(['--dir', at(directory), ...words], { ...io, stdin: Readable.from([input]) }),
    out: io.out().trim(),
    err: io.err(),
  }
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
    costs: { machine: 'counter' },
    events: { machine: 'log' },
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
  const { out } = await attempt('clients replace till --stolen --out ~till-3')
  expect(out).toContain('Revokes “till”: “stolen”. It had written 1 record in orders.')
  expect(await active('till')).toBe(1)
  expect((await attempt('doctor --json')).out).not.toContain('revoked-client-reads')
  await expect(put('till-3', 't')).rejects.toMatchObject(repeated)
  await put('till-3', 'u')

  await cipherlog('clients revoke till --reason new-secret --yes')
  await cipherlog(`apply ${declare(['notes'])} --secret till --out ~till-4`)
  for (const key of 'tu') await expect(put('till-4', key)).rejects.toMatchObject(repeated)
})

test('no successor opens the older values that were closed to its predecessor, or loses any other', async () => {
  await cipherlog('namespaces create wages --machine kv')
  const names: string[] = []
  const write = async (name: string) => names.push(name) && cipherlog(`put wages ${name} 1`)
  async function closedTo(file: string) {
    const wages = (await connect(file)).kv('wages')
    const codes = await Promise.all(names.map((name) => wages.get(name).then((read) => read!.value, errorCode)))
    return names.filter((_, i) => codes[i] === 'ERR_KEY_MISSING')
  }
  await write('before')
  writeFileSync(at('late-1'), await cipherlog('clients add late --read --grant orders --secret'))
  await cipherlog('clients grant late --add --grant wages:read --read')
  await write('granted')

  const routine = await attempt('clients replace late --out ~late-2')
  expect(routine).toMatchObject({ code: 0, err: expect.stringContaining('keys rewrap wages') as string })
  await write('both')
  expect([await closedTo('late-1'), await closedTo('late-2')]).toEqual([['before'], ['before']])
  await cipherlog('clients replace late --finish')
  await cipherlog('clients replace late --stolen')
  await write('between')
  await cipherlog('clients replace late --stolen --out ~late-3')
  await write('third')
  await cipherlog('clients replace late --out ~late-4')
  expect(await closedTo('late-4')).toEqual(['before'])
  await cipherlog('keys rewrap wages')
  expect(await closedTo('late-4')).toEqual([])
  await cipherlog('clients replace late --finish')

  // Without the grant, a successor gets no key, even if its predecessor has kept one.
  for (const [n, keeps] of [' --keep-keys', ''].entries()) {
    await cipherlog(`clients grant late --grant orders${keeps}`)
    await cipherlog(`clients replace late --out ~without-${n}`)
    await cipherlog('clients replace late --finish')
    expect((await attempt('clients grant late --add --grant wages:read --read')).err).toContain('keys rewrap wages')
    await cipherlog(`clients replace late --out ~granted-${n}`)
    expect(await closedTo(`granted-${n}`)).toEqual(names)
    await cipherlog('clients replace late --finish')
    await cipherlog('keys rewrap wages')
  }
})

test("the answer to a theft names the thief's erasures, and an undo does not guess whom the label means", async () => {
  await cipherlog('clients add kiosk --grant orders:put,erase,transact,read --read --secret').then((secret) =>
    writeFileSync(at('kiosk-1'), secret),
  )
  const orders = (await connect('kiosk-1')).kv('orders')
  await orders.put('k', {})
  await orders.erase('k')
  // The earlier thefts have rotated the name key of orders, and the erasure names the record under each of them.
  expect(await cipherlog('clients replace kiosk --stolen --out ~kiosk-2')).toMatch(
    /“kiosk” erased at most (\d) names of orders\. One name can count once for each of \1 name keys\./,
  )
  const { code, err } = await attempt(
    `undo orders --since 2026-01-01T00:00Z --until ${new Date().toISOString()} --client kiosk --dry-run`,
  )
  expect([code, err]).toEqual([2, expect.stringMatching(/2 clients have had the label kiosk.*revoked/)])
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

const file = (name: string, ...lines: string[]): string => {
  writeFileSync(at(name), `${lines.join('\n')}\n`)
  return `~${name}`
}

test("a counter's import refuses other content under its key, whichever secret runs it", async () => {
  const importing = (rows: string, options: string, directory?: string) =>
    attempt(`import costs ${file('costs.csv', 'id,n', ...rows.split(' '))} --amount-field n ${options}`, directory)
  const refused = { code: 3, err: expect.stringContaining('already used for other records') as string }
  const sums = async () => [await cipherlog('read costs --cell x'), await cipherlog('read costs --cell y')]
  const [summed, single] = ['--sum-by id --idempotency-key a', '--cell-field id --idempotency-key b']
  for (const options of [summed, single]) {
    for (let i = 0; i < 2; i++) expect(await importing('x,1 y,2', options)).toMatchObject({ code: 0 })
    for (const rows of ['x,1 y,3', 'y,2 x,1', 'x,1']) expect(await importing(rows, options)).toMatchObject(refused)
  }
  expect(await importing('x,1 y,3', `${single} --from-record 2`)).toMatchObject(refused)
  const piped = (text: string) => attempt(`import costs - --format csv --amount-field n ${single}`, 'owner', text)
  expect(await piped('id,n\nx,1\ny,3\n')).toMatchObject(refused)
  expect(await piped('id,n\nx,1\ny,2\n')).toMatchObject({ code: 0 })
  expect(await sums()).toEqual(['2', '4'])

  await cipherlog('clients add meter --grant costs:add --out ~meter-1')
  // The refund is refused, and the corrected file continues.
  const key = '--cell-field id --idempotency-key c'
  expect((await importing('x,10 y,-20', key, 'meter-1')).err).toContain('up to record 1')
  expect(await importing('x,10 y,20', key, 'meter-1')).toMatchObject({ code: 0 })
  expect(await importing('x,10 y,-20', key, 'meter-1')).toMatchObject(refused)
  await cipherlog('clients revoke meter --reason replaced --yes')
  await cipherlog('clients add meter --replaces meter --grant costs:add --out ~meter-2')
  expect(await importing('x,10 y,30', key, 'meter-2')).toMatchObject(refused)
  expect(await importing('x,10 y,20', key, 'meter-2')).toMatchObject({ code: 0 })
  expect(await sums()).toEqual(['12', '24'])

  // Release 0.6.0 has added the first record of an import under this key, and has claimed nothing.
  const plan = JSON.stringify([null, null, 'n', 'id', 0, false, null])
  const row = '{"id":"x","n":100}'
  const begun = file('begun.jsonl', JSON.stringify({ id: 'x', n: 100, key: `d ${[plan, row].reduce(nextChain, '')}` }))
  const options = '--amount-field n --cell-field id'
  await cipherlog(`import costs ${begun} ${options} --key-field key`)
  await cipherlog(`import costs ${file('whole.jsonl', row, '{"id":"y","n":200}')} ${options} --idempotency-key d`)
  expect(await sums()).toEqual(['112', '224'])
})

test('an import skips what another secret has written, and fails at its end if that was stolen', async () => {
  const rows = (count: number) => Array.from({ length: count }, (_, id) => JSON.stringify({ id }))
  const commands = (count: number) => [
    `import events ${file('a.jsonl', ...rows(count))} --key-field id --json`,
    `import events ~a.jsonl --idempotency-key all --json`,
    `append events --lines ${file('b.jsonl', ...rows(count).map((row) => row.replace(':', ':1000')))} --key-field id --json`,
  ]
  const renew = async (reason: string, next: string) => {
    await cipherlog(`clients revoke feed --reason ${reason} --yes`)
    await cipherlog(`clients add feed --replaces feed --grant events --out ~${next}`)
  }
  await cipherlog('clients add feed --grant events --out ~feed-1')
  for (const command of commands(2)) await cipherlog(command, 'feed-1')
  await renew('replaced', 'feed-2')
  for (const command of commands(3)) {
    const { code, out, err } = await attempt(command, 'feed-2')
    expect([code, JSON.parse(out)]).toMatchObject([0, { records: 1, duplicates: 2 }])
    expect(out + err).toContain('2 records that another secret')
  }
  await renew('stolen', 'feed-3')
  for (const command of commands(5)) {
    const { code, out, err } = await attempt(command, 'feed-3')
    expect(code).toBe(3)
    expect(out + err).toMatch(/keys of 1 record, .* at \d+\.\d+\. All other.*"records": ?2,\s*"positions"/s)
  }
})

test('an import that was refused before its first record leaves nothing to resume', async () => {
  const schema = { namespaces: { visits: { machine: 'kv', expiresIn: '1d' } } }
  const module = file('visits.mjs', `export default ${JSON.stringify(schema)}`)
  await cipherlog(`apply ${module}`)
  const command = `import visits ${file('visits.csv', 'id,n', 'a,b')} --name-field id`
  expect((await attempt(command)).err).toContain('ERR_POLICY_DECLARED')
  await cipherlog(`${command} --schema ${module}`)
})

test('after a restore from before a replacement, the warning names `apply`, which gives the successor its grants', async () => {
  const schema = { namespaces: { memos: { machine: 'kv' } }, clients: { desk: { read: ['memos'], write: ['memos'] } } }
  writeFileSync(at('desk.mjs'), `export default ${JSON.stringify(schema)}`)
  await cipherlog('apply ~desk.mjs --secret desk --out ~desk-1')
  await cipherlog('backup ~before')
  await cipherlog('clients replace desk --out ~desk-2')
  await cipherlog('clients replace desk --finish')
  await cipherlog('down')
  const { code, err } = await attempt('restore ~before --nodes 1')
  expect([code, err]).toEqual([0, expect.stringMatching(/desk.*give them again with `cipherlog apply`/)])
  await cipherlog('up --detach')
  await cipherlog('apply ~desk.mjs')
  const memos = (await connect('desk-2')).kv('memos')
  await memos.put('a', 1)
  expect([(await memos.get('a'))?.value, await active('desk')]).toEqual([1, 1])
})
