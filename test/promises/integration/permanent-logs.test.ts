/** A permanent log through the schema and the command, on a local node. The tests build on each other. */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Cipherlog, Warning } from '@cipherlog/client'
import { decodeKeyEvent } from '@cipherlog/registry'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { defineSchema, open, type Schema } from '../../../packages/app/src/index.ts'
import { run } from '../../../packages/cli/src/program.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { secretOfVersion } from '../../../packages/client/src/keys/key-shares.ts'
import { parseChanges } from '../../../packages/recovery/src/restore/erasure-list.ts'

const folder = mkdtempSync(join(tmpdir(), 'cipherlog-permanent-'))
const local = join(folder, 'cluster')
const yearMs = 366 * 86_400_000
let owner: Cipherlog
let files = 0

const schemaWith = (permanent: string, more = {}): Schema => ({
  namespaces: { audit: { machine: 'log', partitioned: true, permanent, ...more } },
  clients: { api: { read: ['audit'], write: ['audit'] } },
})

async function command(...words: string[]) {
  const io = testIo()
  const code = await run(['--dir', local, ...words], io)
  return { code, out: io.out(), err: io.err() }
}

function apply(schema: Schema, ...flags: string[]) {
  const file = join(folder, `schema-${++files}.mjs`)
  writeFileSync(file, `export default ${JSON.stringify(schema)}`)
  return command('apply', file, ...flags)
}

const termOf = async (name: string) => (await owner.view.refresh()).registry.namespace(name)?.permanentMs

beforeAll(async () => {
  vi.stubEnv('CIPHERLOG_PASSPHRASE', undefined).stubEnv('CIPHERLOG_SECRET', '')
  owner = await open({ namespaces: {} }, { local, onWarning: () => undefined })
})
afterAll(async () => {
  vi.unstubAllEnvs()
  await owner.close()
  await command('down')
  rmSync(folder, { recursive: true })
})

test.each([
  ['250y', {}, 'at most 100y'],
  ['0d', {}, 'must be a duration'],
  ['6m', {}, 'minutes or months'],
  ['25y', { subject: () => 'ada' }, 'cannot be erased by a subject'],
  ['25y', { keep: '24y' }, 'at least 25y'],
  ['25y', { machine: 'kv' }, 'permanent'],
])('a schema with the term %s and %o is refused', (term, more, because) => {
  expect(() => defineSchema(schemaWith(term, more) as never)).toThrow(because)
})

test('a term needs consent by name, which --yes does not give', async () => {
  const schema = schemaWith('25y', { keep: '26y' })
  await expect(open(schema, { local })).rejects.toThrow('--permanent audit')
  const refused = await apply(schema, '--yes')
  const endYear = new Date(Date.now() + 25 * yearMs).getUTCFullYear()
  expect(refused.code).not.toBe(0)
  expect(refused.err).toMatch(new RegExp(`stays until ${endYear}-.*quota[^]*--permanent audit`))
  expect((await apply(schema, '--permanent', 'audti')).err).toContain('no permanent log audti')
  expect(await termOf('audit')).toBeUndefined()
  for (const done of ['Applied', 'Nothing was changed'])
    expect(await apply(schema, '--permanent', 'audit')).toMatchObject({
      code: 0,
      out: expect.stringContaining(done) as string,
    })
  expect(await termOf('audit')).toBe(25 * yearMs)
})

test('the command counts a partition, shows the number in a receipt, and cannot erase it', async () => {
  const acme = ['--partition', 'acme']
  for (const value of ['1', '2']) expect((await command('append', 'audit', value, ...acme)).code).toBe(0)
  const receipt = join(folder, 'count')
  expect((await command('count', 'audit', ...acme, '--receipt', receipt)).out).toBe('2\n')
  const verified = await command('receipt', 'verify', receipt, '--bundle', `${receipt}.bundle`, '--command', '0')
  expect(verified.out).toMatch(/count in audit: applied\npartition [0-9a-f]{32}\nnumber {4}2\n/)
  expect((await command('count', 'audit')).err, 'a count of no partition would say 0').toContain('partition')
  expect((await command('count', 'audit', '--without-partition')).out).toBe('0\n')
  const erase = (flag: string) => command('erase', '--whole-partition', 'acme', '--namespaces', 'audit', flag)
  const [dry, erased] = [await erase('--dry-run'), await erase('--yes')]
  for (const { err } of [dry, erased]) expect(err).toContain('until its newest event is 25 years old')
  expect(erased.err).toContain('Erase a partition once its newest event is that old')
  expect([erased.code, erased.err]).toEqual([3, expect.stringContaining('ERR_REJECTED_PERMANENT')])
  expect(erased.err).not.toContain('partly erased')
  expect((await command('namespaces', 'keep', 'audit', '24y', '--yes')).err).toContain('within their term of 25 years')
})

test('a schema extends the term after its retention, and the older schema still applies and starts', async () => {
  const { out: secret } = await apply(schemaWith('25y'), '--secret', 'api')
  const longer = schemaWith('30y', { keep: '30y' })
  await expect(open(longer, { secret: secret.trim() })).rejects.toMatchObject({ code: 'ERR_SCHEMA_MISSING' })
  expect((await apply(schemaWith('30y'), '--permanent', 'audit')).err).toContain('A retention of 26 years')
  expect((await apply(longer, '--before')).err).toContain('--before --permanent audit')
  expect((await apply(longer, '--before', '--permanent', 'audit')).code).toBe(0)
  expect(await apply(schemaWith('25y'))).toMatchObject({
    code: 0,
    err: expect.stringContaining('nobody can shorten') as string,
  })
  expect(await termOf('audit')).toBe(30 * yearMs)
  const warnings: string[] = []
  const onWarning = ({ code }: Warning) => void warnings.push(code)
  await (await open(schemaWith('25y'), { secret: secret.trim(), onWarning })).close()
  expect(warnings).toEqual(['schema-step-left'])

  // A writer keeps its own content keys, so only the event of another client closes.
  await using api = await open(longer, { secret: secret.trim(), onWarning })
  await api.log('audit', { partition: 'other' }).append(1)
})

test('the errors about a retired version say how to undo that', async () => {
  const exported = () => command('export', 'audit', '--partition', 'other')
  const { registry } = await owner.view.refresh()
  const { id, current } = registry.keyset(registry.namespace('audit')!.keyset)!
  const retire = (flag: string) => command('keys', 'retire', 'audit', String(current.keyEpoch), flag)
  await command('keys', 'rotate', 'audit', '--grace', '0s')
  await retire('--yes')
  expect((await exported()).err).toContain('`cipherlog keys retire` with --undo')
  const opening = secretOfVersion(owner.keyring, (await owner.view.refresh()).registry, id, current.keyEpoch)
  await expect(opening).rejects.toThrow('keys retire --undo')
  await retire('--undo')
  expect((await exported()).code).toBe(0)
})

test('the command asks before it sets or extends a term, and makes no keyset for a wrong one', async () => {
  const keysets = async () => (await owner.view.refresh()).registry.keysets().length
  const before = await keysets()
  const create = (...words: string[]) => command('namespaces', 'create', 'minutes', '--machine', ...words)
  expect((await create('log', '--permanent', '1y')).err).toContain('add --yes')
  for (const wrong of [
    ['kv', '--permanent', '1y'],
    ['log', '--permanent', '250y'],
    ['log', '--permanent', '1y', '--keep', '1d'],
  ])
    expect((await create(...wrong, '--yes')).code).not.toBe(0)
  expect(await keysets()).toBe(before)
  const created = await create('log', '--permanent', '1y', '--yes')
  expect([created.code, created.err]).toEqual([0, expect.not.stringContaining('no effect')])
  expect((await create('log', '--permanent', '1y', '--if-not-exists')).code).toBe(0)
  expect((await command('namespaces', 'extend', 'minutes', '2y')).err).toContain('add --yes')
  expect((await command('namespaces', 'extend', 'minutes', '2y', '--yes')).code).toBe(0)
  expect((await command('namespaces', 'list')).out).toMatch(/minutes .* granted +everything, permanent for 2y/)
})

test('a restore names what it takes from permanent logs, and asks first', async () => {
  const [backup, list] = [join(folder, 'b0'), join(folder, 'erasures.txt')]
  const done = async (...words: string[]) => {
    const result = await command(...words)
    expect(result.code, result.err).toBe(0)
    return result
  }
  await done('append', 'minutes', 'kept')
  await done('backup', backup)
  await done('namespaces', 'create', 'newer', '--machine', 'log', '--permanent', '25y', '--yes')
  await done('namespaces', 'create', 'plain', '--machine', 'log')
  for (const name of ['minutes', 'minutes', 'newer', 'plain']) await done('append', name, 'lost')
  await done('count', 'minutes')
  await done('erase', '--export', list)
  const events = parseChanges(readFileSync(list, 'utf8')).events.map(({ signed }) => decodeKeyEvent(signed).event)
  expect(events.flatMap(({ operation }) => ('name' in operation ? operation.name : []))).toEqual([
    'audit',
    'minutes',
    'newer',
  ])
  await owner.close()
  await done('down')

  const named = /removes the permanent log newer, .* 1 event\.[^]*at least 2 events of the permanent log minutes\./
  const dry = await done('restore', backup, '--dry-run', '--json')
  expect(JSON.parse(dry.out)).toMatchObject({
    permanentLosses: [
      { namespace: 'newer', isRemoved: true, events: 1 },
      { namespace: 'minutes', isRemoved: false, events: 2 },
    ],
  })
  const refused = await command('restore', backup)
  expect([refused.code, existsSync(join(local, 'nodes.0'))]).toEqual([2, false])
  expect(refused.err).toMatch(named)
  expect((await done('restore', backup, '--yes')).err).toMatch(named)

  const after = join(folder, 'b1')
  await done('backup', after)
  expect((await done('audit', 'verify', after)).out).toMatch(/finding +restored, generation \d+: [^]*\nvalid/)
  await done('down')
  const again = await done('restore', after, '--dry-run', '--json')
  expect(JSON.parse(again.out), 'those were lost by the earlier restore').toMatchObject({ permanentLosses: [] })
})

test('a temporary cluster needs no consent', async () => {
  await using app = await open(schemaWith('25y'), { temporary: true })
  expect((await app.log('audit', { partition: 'acme' }).count()).count).toBe(0)
})
