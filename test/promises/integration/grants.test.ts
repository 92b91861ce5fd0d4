/** The commands that change grants, on a running cluster. Each command that they print is run as printed. */
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { Cipherlog, inMemory, Keyring } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { errorCode } from '@cipherlog/core'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { quickenKeyring } from '../../support/quick-keyring.ts'

const folder = await mkdtemp(join(tmpdir(), 'cipherlog-grants-'))
const passphrase = 'only for this test'
const passphrases = { CIPHERLOG_PASSPHRASE: passphrase, CIPHERLOG_NEW_PASSPHRASE: passphrase }

async function attempt(line: string, person = 'olga', env: Record<string, string> = passphrases) {
  const io = testIo({ ...env, CIPHERLOG_DIR: join(folder, person) })
  const code = await run(line.split(' '), io)
  return { code, out: io.out().trim(), err: io.err() }
}

async function cipherlog(...args: Parameters<typeof attempt>) {
  const result = await attempt(...args)
  expect([args[0], result.code, result.err]).toEqual([args[0], 0, expect.anything()])
  return result
}

const commandsIn = (text: string): string[] =>
  [...text.matchAll(/`cipherlog ((?:keys|clients) [^`]+)`/g)].map(([, line]) => line!)

async function findings(): Promise<string[]> {
  const { findings } = JSON.parse((await attempt('doctor --json')).out) as { findings: { code: string }[] }
  return findings.map(({ code }) => code).filter((code) => /reader|revoked|keyset|grant/.test(code))
}

/** A service that runs from a secret until the test ends. It is revoked then, so that it leaves no difference. */
async function service(name: string, grants: string) {
  const { out: secret } = await cipherlog(`clients add ${name} --secret ${grants}`)
  const log = await Cipherlog.fromSecret(secret)
  onTestFinished(async () => {
    await log.close()
    await cipherlog(`clients revoke ${name} --reason over`)
  })
  const get = (namespace: string, key: string) =>
    log
      .kv(namespace)
      .get(key)
      .then((found) => found?.value, errorCode)
  return { secret, log, get }
}

beforeAll(async () => {
  await mkdir(join(folder, 'nobody'))
  await cipherlog('init --nodes 1 --base-port 0')
  await quickenKeyring(join(folder, 'olga'), passphrase)
  await cipherlog('up --detach')
  for (const name of ['stock', 'health', 'mail']) await cipherlog(`namespaces create ${name} --machine kv`)
  await cipherlog('indexes create mail to --field to')
})

afterAll(async () => {
  await cipherlog('down')
  await rm(folder, { recursive: true, force: true })
})

test('a client that keeps its grant to write opens no new value', async () => {
  const { get, log } = await service('kiosk', '--read --grant stock --grant health')
  const { out, err } = await cipherlog('clients grant kiosk --grant stock --grant health:put')
  expect([out, commandsIn(err)]).toEqual([expect.stringContaining('opens no new value of health'), []])
  for (const name of ['stock', 'health']) await cipherlog(`put ${name} a 1`)
  expect([await get('stock', 'a'), await get('health', 'a')]).toEqual([1, 'ERR_KEY_MISSING'])
  await log.kv('health').put('b', 2)
  expect((await cipherlog('get health b')).out).toBe('2')
})

test('with --keep-keys, every command names the key that a client has kept, until the printed command is run', async () => {
  const { get } = await service('scanner', '--read --grant stock --grant health')
  const [mend] = commandsIn((await cipherlog('clients grant scanner --grant health --keep-keys')).err)
  for (const line of [
    'keys rotate health',
    'keys create --suite hpke-xwing',
    'clients list',
    'clients add x --secret --grant stock',
  ]) {
    expect(commandsIn((await cipherlog(line)).err)).toContain(mend)
  }
  expect((await cipherlog('keys rotate stock --json')).out).toContain(mend)
  expect((await cipherlog('clients list')).out).toContain('stock (reader, no grant); health (reader)')
  expect([await findings(), (await attempt('doctor')).code]).toEqual([['reader-without-grant'], 1])

  await cipherlog(mend!)
  await cipherlog('put stock c 3')
  expect([await get('stock', 'c'), await findings()]).toEqual(['ERR_KEY_MISSING', []])
})

test('each index counts as exposed from the moment that a reader has left until it is rebuilt', async () => {
  await cipherlog('namespaces create cards --machine kv')
  for (const field of ['pin', 'iban']) await cipherlog(`indexes create cards ${field} --field ${field}`)
  await service('teller', '--read --grant cards')
  const exposed = async () => [
    (await attempt('doctor')).out.includes('indexes of cards'),
    ...[...(await cipherlog('indexes list cards')).out.matchAll(/^(\w+) .*exposed/gm)].map(([, name]) => name),
  ]
  expect(await exposed()).toEqual([false])
  expect((await cipherlog('clients grant teller --grant stock:put --yes')).err).toContain('indexes rebuild cards')
  expect(await exposed()).toEqual([true, 'pin', 'iban'])
  await cipherlog('indexes rebuild cards pin')
  expect(await exposed()).toEqual([true, 'iban'])
  await cipherlog('indexes rebuild cards iban')
  expect(await exposed()).toEqual([false])
})

test('a key that also opens a namespace without a grant is given only with --yes', async () => {
  const { keyset } = JSON.parse((await cipherlog('namespaces create pay --machine kv --json')).out) as {
    keyset: string
  }
  await cipherlog(`namespaces create menu --machine kv --keyset ${keyset}`)
  const { get } = await service('canteen', '--read --grant stock')
  const widen = 'clients grant canteen --add --grant menu --read'
  expect(await attempt(widen)).toMatchObject({ code: 2, err: expect.stringContaining('also opens pay') as string })
  expect((await attempt('clients add cook --secret --read --grant menu')).err).toContain('also opens pay')
  await cipherlog('put pay ada 1')
  expect(await get('pay', 'ada')).toBe('ERR_KEY_MISSING')
  expect((await cipherlog(`${widen} --yes`)).err).toContain('opens new values of pay without a grant')
})

test('a rotation with a grace period names the reader whom it has left out', async () => {
  await service('printer', '--read --grant stock')
  await cipherlog('clients grant printer --grant stock:put --keep-keys')
  const { err } = await cipherlog('keys rotate stock --without printer --grace 1m')
  expect(await findings()).toEqual(['reader-in-grace'])
  await cipherlog(commandsIn(err)[0]!)
  expect(await findings()).toEqual([])
})

test('a grant that returns without its key says how to give it, and how to suspend a client', async () => {
  const { get, secret } = await service('kiosk', '--read --grant stock')
  await cipherlog('clients grant kiosk --grant stock:put --yes')
  expect((await cipherlog('clients grant kiosk --grant stock')).err).toMatch(/read: true.*--read.*takeKeys: false/)
  await cipherlog('put stock meanwhile 1')
  await cipherlog('clients grant kiosk --grant stock --read')
  await cipherlog('put stock later 2')
  expect([await get('stock', 'meanwhile'), await get('stock', 'later')]).toEqual(['ERR_KEY_MISSING', 2])
  await cipherlog('keys rewrap stock')
  const confirmed = await cipherlog('keys rewrap stock --json', 'nobody', { CIPHERLOG_SECRET: secret })
  expect([confirmed.out, await get('stock', 'meanwhile')]).toEqual([expect.stringContaining('"unconfirmed":0'), 1])
})

test('a running service gets a key only with --read, and older values after a rewrap that it confirms', async () => {
  const { get, secret, log } = await service('mailer', '--read --grant stock')
  await cipherlog('put mail old {"to":"ada"}')
  const { err } = await cipherlog('clients grant mailer --add --grant mail')
  expect(err).toContain('cannot write to mail')
  await cipherlog('put mail early {"to":"bob"}')
  expect([await get('mail', 'early'), await findings()]).toEqual(['ERR_KEY_MISSING', ['grant-without-key']])

  const given = await cipherlog(commandsIn(err)[0]!)
  await cipherlog('put mail new {"to":"cy"}')
  expect([await get('mail', 'new'), await get('mail', 'old')]).toEqual([{ to: 'cy' }, 'ERR_KEY_MISSING'])
  expect(commandsIn(given.err)).toEqual(['keys rewrap mail'])
  await cipherlog('keys rewrap mail')
  await cipherlog('keys rewrap mail', 'nobody', { CIPHERLOG_SECRET: secret })
  await log.kv('mail').put('own', { to: 'ada' })
  expect((await log.kv('mail').findPage('to', 'ada')).entries.map(({ name }) => name).sort()).toEqual(['old', 'own'])
  await log.kv('stock').put('kept', 1)
  const again = await cipherlog('clients grant mailer --add --grant mail --read')
  expect([again.out, again.err]).toEqual([expect.stringContaining('No older value of mail'), ''])
})

test('a rewrap fails while a retired version keeps it from opening a key', async () => {
  await cipherlog('namespaces create drafts --machine kv')
  // Without a subject, the writer's keyring would keep the content key.
  await cipherlog('put drafts first 1 --subject ada')
  await cipherlog('keys rotate drafts --grace 0s')
  await cipherlog('keys retire drafts 1 --yes')
  const { code, out } = await attempt('keys rewrap drafts --json')
  expect([code, JSON.parse(out)]).toMatchObject([78, { lacking: 1 }])
  await cipherlog('keys retire drafts 1 --undo')
  await cipherlog('keys rewrap drafts')
})

test('a rekey fails if it leaves a sum under an older version', async () => {
  await cipherlog('namespaces create clicks --machine counter')
  // A real counter stays only if a writer wins a race in every round.
  const left = [{ namespace: 'clicks', cell: 'busy', keyEpoch: 1 }]
  const rekey = vi.spyOn(Cipherlog.prototype, 'rekey').mockResolvedValue({ keyEpoch: 2, moved: 3, left })
  onTestFinished(() => rekey.mockRestore())
  const { code, err } = await attempt('keys rekey clicks')
  expect([code, err]).toEqual([69, expect.stringContaining('busy')])
})

test('a new reader of a counter is told to rekey, and then reads the sum', async () => {
  const { log } = await service('chart', '--read --grant stock:read')
  await cipherlog('namespaces create visits --machine counter')
  await cipherlog('add visits 7')
  const { err } = await cipherlog('clients grant chart --grant visits:read --read --yes')
  expect(commandsIn(err)).toEqual(['keys rekey visits'])
  await cipherlog('keys rekey visits')
  expect((await log.counter('visits').read())?.value).toBe(7n)
})

test("--read changes nothing for a client without a reader's key, or for grants without read", async () => {
  await service('probe', '--grant stock:put')
  const before = (await cipherlog('clients list')).out
  const refused = await attempt('clients grant probe --grant health --read')
  expect([refused.code, refused.err]).toEqual([2, expect.stringContaining("has no reader's key")])
  expect((await attempt('clients grant me --grant health:put --read')).code).toBe(2)
  expect((await cipherlog('clients list')).out).toBe(before)
  expect((await cipherlog('clients grant probe --grant health')).err).toContain('probe gets no key')
})

test('a change of grants ends with 1 if this keyring cannot rotate the key without the client', async () => {
  const { code, err } = await attempt('clients grant me --grant *:put')
  expect([code, err]).toEqual([1, expect.stringContaining('has no other reader')])
  await cipherlog('clients grant me --grant * --grant *:erase')
})

test('a namespace on an existing keyset needs --yes for the readers that it gets without a grant', async () => {
  await service('picker', '--read --grant stock')
  const { namespaces } = JSON.parse((await cipherlog('namespaces list --json')).out) as {
    namespaces: { keyset: string }[]
  }
  const create = `namespaces create margins --machine kv --keyset ${namespaces[0]!.keyset}`
  expect(await attempt(create)).toMatchObject({ code: 2, err: expect.stringContaining('margins to picker') as string })
  const { err } = await cipherlog(`${create} --yes`)
  expect(err).toContain('picker opens new values of margins')
  const { access } = JSON.parse((await cipherlog('clients list --json')).out) as { access: object[] }
  expect(access.at(-1)).toMatchObject({
    namespace: 'margins',
    openers: [
      { label: 'me', why: 'reader', isGranted: true },
      { label: 'picker', why: 'shared-keyset', isGranted: false },
    ],
  })
  await cipherlog(commandsIn(err)[0]!)
  expect(await findings()).toEqual([])
})

test('an invitation that lacks a key is printed, and the command ends with 1', async () => {
  const result = {
    client: new Uint8Array(16),
    invitation: 'line',
    keysets: [],
    lacking: [{ keyset: new Uint8Array(16), why: 'notReader' }],
  }
  const invite = vi.spyOn(Operator.prototype, 'invite').mockResolvedValue(result as never)
  onTestFinished(() => invite.mockRestore())
  const { code, out, err } = await attempt('clients add ana --read cipherlog-request:')
  expect([code, out, err]).toEqual([1, 'cipherlog join line', expect.stringContaining('ERR_KEYS_NOT_GIVEN')])
})

test('the removal of an operator revokes their kit, unless it is kept, and ends with 1 if no kit is left', async () => {
  const replace = async (flags = '') => {
    const { operators } = JSON.parse((await cipherlog('operators list --json')).out) as {
      operators: { keys: string[] }
    }
    return attempt(
      `operators change --remove ${operators.keys[0]} --add ${(await cipherlog('operators key')).out} --json${flags}`,
    )
  }
  const createKit = () =>
    cipherlog(`kit create ${join(folder, 'olga.kit')}`, 'olga', {
      CIPHERLOG_PASSPHRASE: passphrase,
      CIPHERLOG_KIT_PASSPHRASE: 'in the safe',
    })
  await createKit()
  expect(await replace(' --keep-kit')).toMatchObject({
    code: 0,
    out: expect.stringContaining('"revokedKits":[]') as string,
  })
  await createKit()
  const { code, out, err } = await replace()
  expect([code, JSON.parse(out), err]).toMatchObject([
    1,
    { revokedKits: { length: 1 } },
    expect.stringContaining('kit create'),
  ])
  expect((await cipherlog('clients list')).out).not.toContain('(recovery kit')
})

test('a signing request carries the grants with both rotations, and changes nothing until it is submitted', async () => {
  const { get } = await service('clerk', '--read --grant health')
  const file = join(folder, 'request.txt')
  await cipherlog(`clients grant clerk --grant mail:read --read --yes --request ${file}`)
  await cipherlog('put health d 4')
  expect(await get('health', 'd')).toBe(4)
  await cipherlog(`operators sign ${file} --yes`)
  expect((await cipherlog(`operators submit ${file}`)).out).toContain('Done')
  expect((await cipherlog(`operators submit ${file}`)).out).toContain('Nothing was changed')
  for (const name of ['health', 'mail']) await cipherlog(`put ${name} e 5`)
  expect([await get('health', 'e'), await get('mail', 'e'), await findings()]).toEqual(['ERR_KEY_MISSING', 5, []])
})

test('a list of writers of an indexed namespace is warned of before it is sent', async () => {
  const list = join(folder, 'list.jsonl')
  await writeFile(list, '{"n":"sorter-1"}\n')
  // The file is no output of an earlier run, so the command ends before it sends a client.
  const { code, err } = await attempt(`clients import ${list} --label-field n --grant *:delete --out ${list}`)
  expect([code, err]).toEqual([2, expect.stringContaining('cannot write to mail')])
  expect(await readFile(list, 'utf8')).toBe('{"n":"sorter-1"}\n')
})

test('a scheduled rotation fails if it has to leave a due key to another reader', async () => {
  await cipherlog('keys rotate-due')
  await using log = await Cipherlog.open(join(folder, 'olga'), { passphrase, memory: inMemory() })
  const { keyset } = await new Operator(log, { onWarning() {} }).createKeyset({ suite: 1, readers: [new Keyring()] })
  const result = { rotated: [], left: [{ keyset }], warnings: [] }
  const rotate = vi.spyOn(Operator.prototype, 'rotateDueKeys').mockResolvedValue(result as never)
  onTestFinished(() => rotate.mockRestore())
  const { code, err } = await attempt('keys rotate-due')
  expect([code, err]).toEqual([78, expect.stringContaining('not one of its readers')])
})
