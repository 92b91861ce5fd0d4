/**
 * A colleague gets the right to read, as two people do it with the `cipherlog` command on a cluster of real processes:
 * lines go to and fro, keys are rotated, and the colleague leaves.
 */
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { Cipherlog } from '@cipherlog/client'
import { errorCode } from '@cipherlog/core'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'

let folder: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-people-'))
  await me('up', '-n', '3', '--base-port', '0', '--detach')
  await me('namespaces', 'create', 'orders', '--machine', 'kv')
  await me('namespaces', 'create', 'revenue', '--machine', 'counter')
})
afterAll(async () => {
  await me('down')
  await rm(folder, { recursive: true, force: true })
})

const passphraseOf = (person: string): string => `of ${person}`

async function as(person: string, ...args: readonly string[]) {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphraseOf(person), CIPHERLOG_NEW_PASSPHRASE: passphraseOf('carol') })
  const code = await run(['--dir', join(folder, person), ...args], io)
  return { code, out: io.out().trimEnd(), err: io.err() }
}

/** A command of the operator that must succeed. */
async function me(...args: readonly string[]): Promise<string> {
  const { code, out, err } = await as('me', ...args)
  expect([args, code, err]).toEqual([args, 0, expect.anything()])
  return out
}

const open = (person: string): Promise<Cipherlog> =>
  Cipherlog.open(join(folder, person), { passphrase: passphraseOf(person) })

test('a colleague reads old and new records and sums across rotations, and nothing new after she is revoked', async () => {
  await me('put', 'orders', 'old', '1')
  await me('add', 'revenue', '1999')
  const { replicas } = JSON.parse(await me('status', '--json')) as { replicas: { endpoint: string }[] }
  const address = replicas[0]!.endpoint

  const request = await as('alice', 'join', address)
  expect(request).toMatchObject({ code: 0, out: expect.stringMatching(/^cipherlog-request:\S+$/) as string })
  expect((await as('alice', 'join', address)).out, 'asked again').toBe(request.out)
  const { out: invitation, err } = await as('me', 'clients', 'add', 'alice', '--read', request.out)
  expect(err).toContain('It can decrypt ALL namespaces.')
  expect(invitation).toMatch(/^cipherlog join cipherlog-invitation:\S+$/)
  expect(await as('alice', ...invitation.split(' ').slice(1))).toMatchObject({ code: 0 })

  const alice = await open('alice')
  const valueOf = async (name: string) => (await alice.kv('orders').get(name))?.value
  expect(await valueOf('old')).toBe(1)
  expect((await alice.counter('revenue').read())?.value).toBe(1999n)
  expect(await alice.kv('orders').put('mine', 1).catch(errorCode)).toBe('ERR_POLICY_GRANT')

  const { keysets } = JSON.parse(await me('keys', 'list', '--json')) as { keysets: { keyset: string }[] }
  for (const { keyset } of keysets) await me('keys', 'rotate', keyset, '--grace', '0s')
  await me('put', 'orders', 'new', '2')
  await me('add', 'revenue', '1')
  expect(await valueOf('new')).toBe(2)
  expect((await alice.counter('revenue').read())?.value).toBe(2000n)
  await me('namespaces', 'create', 'later', '--machine', 'kv')
  await me('put', 'later', 'a', '3')
  expect((await alice.kv('later').get('a'))?.value).toBe(3)
  expect(JSON.parse(await me('clients', 'list', '--json'))).toMatchObject({
    clients: ['me', 'alice'].map((label) => ({ label, opens: ['orders', 'revenue', 'later'] })),
  })

  const writer = await open('me')
  await writer.kv('orders').put('open', 4)
  const left = JSON.parse(await me('clients', 'revoke', 'alice', '--reason', 'left', '--yes', '--json')) as object
  expect(left).toMatchObject({ opens: { length: 3 }, rotated: { length: 3 } })
  await writer.kv('orders').put('after', 5)
  await me('add', 'revenue', '1')
  expect(await valueOf('after').catch(errorCode)).toBe('ERR_KEY_MISSING')
  expect(await alice.counter('revenue').read().catch(errorCode)).toBe('ERR_KEY_MISSING')
  expect(await valueOf('new'), 'what she could read before').toBe(2)
  expect(await me('get', 'orders', 'after')).toBe('5')
  expect(await me('read', 'revenue')).toBe('2001')
  await writer.close()
  await alice.close()

  const trail = join(folder, 'me', 'nodes/1/data/trail')
  await me('audit', 'verify', trail, '--policy', join(folder, 'me', 'trust-policy.cbor'))
})

test('a service with a locally created folder reads and writes, and gets no new key once it is revoked', async () => {
  await me('clients', 'add', 'carol', '--read', '--grant', 'orders:put', '--out', join(folder, 'carol'))
  const carol = await open('carol')
  await carol.kv('orders').put('of carol', 'hello')
  expect(await me('get', 'orders', 'of carol')).toBe('hello')
  expect((await carol.kv('orders').get('old'))?.value).toBe(1)
  expect(await carol.kv('later').get('a').catch(errorCode), 'beyond her grants').toBe('ERR_KEY_MISSING')

  const revoked = JSON.parse(
    await me('clients', 'revoke', 'carol', '--reason', 'replaced', '--keep-keys', '--json'),
  ) as {
    opens: { keyset: string; namespaces: string[] }[]
  }
  expect(revoked).toMatchObject({ opens: [{ namespaces: ['orders'] }], rotated: [] })
  await me('put', 'orders', 'under her key', '6')
  expect((await carol.kv('orders').get('under her key'))?.value).toBe(6)
  await me('keys', 'rotate', revoked.opens[0]!.keyset, '--grace', '0s')
  await me('put', 'orders', 'under the next', '7')
  expect(await carol.kv('orders').get('under the next').catch(errorCode)).toBe('ERR_KEY_MISSING')
  await carol.close()
})

test('a joining client gets advice about an invalid line, and can save the line to a file', async () => {
  const { replicas } = JSON.parse(await me('status', '--json')) as { replicas: { endpoint: string }[] }
  const address = replicas[0]!.endpoint
  const refused = async (person: string, ...args: readonly string[]) => (await as(person, ...args)).err
  expect(await refused('dora', 'join')).toMatch(/^ERR_USAGE: Give the address of a replica/)
  expect(await refused('dora', 'join', 'cipherlog-invitation:AAAA')).toMatch(/^ERR_USAGE: .* has made no request/)
  expect(await refused('dora', 'join', join(folder, 'none'))).toMatch(/^ERR_FILE/)
  const request = (await as('dora', 'join', address.replace('https://', ''))).out
  expect(await refused('dora', 'join', 'cipherlog-invitation:AAAA')).toMatch(/^ERR_INVITATION: .* incomplete/)
  expect(await refused('dora', 'join', request)).toMatch(/^ERR_USAGE: This is a request/)
  expect(await refused('me', 'clients', 'add', 'dora')).toMatch(/^ERR_USAGE: Have the client run `cipherlog join/)
  expect(await refused('me', 'clients', 'add', 'dora', '--read', request.slice(0, -30))).toMatch(/^ERR_INVITATION/)

  const file = join(folder, 'invitation.txt')
  await writeFile(file, `${await me('clients', 'add', 'dora', request)}\n`)
  expect(await as('dora', 'join', file)).toMatchObject({ code: 0 })
  await as('dora', 'put', 'orders', 'of dora', '8')
  expect(await me('get', 'orders', 'of dora')).toBe('8')
  expect(await refused('dora', 'get', 'orders', 'old'), 'without --read').toMatch(/^ERR_KEY_MISSING/)
  // The same folder asks again, and gets what it lacks.
  expect((await as('dora', 'join')).out).toBe(request)
  const more = await me('clients', 'add', '--read', '--grant', 'orders', request)
  expect(await as('dora', ...more.split(' ').slice(1))).toMatchObject({ code: 0 })
  expect(await as('dora', 'get', 'orders', 'old')).toMatchObject({ code: 0, out: '1' })
})

test('an invitation with the large keys of vectors comes as a file', async () => {
  const limits = ['--length', '3', '--max-abs', '100', '--max-count', '100']
  await me('namespaces', 'create', 'latency', '--machine', 'vector', ...limits)
  await me('add', 'latency', '[1,2,3]')
  const { replicas } = JSON.parse(await me('status', '--json')) as { replicas: { endpoint: string }[] }
  const request = (await as('erin', 'join', replicas[0]!.endpoint)).out
  const file = await me('clients', 'add', 'erin', '--read', request)
  try {
    expect(file).toMatch(/^[0-9a-f]{32}\.invitation$/)
    expect(await as('erin', 'join', file)).toMatchObject({ code: 0 })
  } finally {
    await rm(file)
  }
  expect((await as('erin', 'read', 'latency')).out).toBe(await me('read', 'latency'))
})
