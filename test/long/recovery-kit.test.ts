/** Recovery kits, warnings and passphrases, as people meet them with the `cipherlog` command. */
import { copyFile, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { run } from '@cipherlog/cli'
import { Cipherlog } from '@cipherlog/client'
import { generateIdentity, identityToRecipient } from 'age-encryption'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { quickenKeyring } from '../support/quick-keyring.ts'

let folder: string
const file = (name: string): string => join(folder, name)
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-kit-'))
  await as('olga', 'up', '-n', '1', '--base-port', '0', '--detach')
  await quickenKeyring(file('olga'), 'of olga')
})
afterAll(async () => {
  for (const person of ['olga', 'both', 'early']) await asked(person, 'down')
  await rm(folder, { recursive: true, force: true })
})

async function asked(person: string, ...args: readonly string[]) {
  const io = testIo({ CIPHERLOG_PASSPHRASE: `of ${person}`, CIPHERLOG_KIT_PASSPHRASE: `kit of ${person}` })
  const code = await run(['--dir', file(person), ...args], io)
  return { code, out: io.out().trimEnd(), err: io.err() }
}

/** A command that must succeed. */
async function as(person: string, ...args: readonly string[]): Promise<string> {
  const { code, out, err } = await asked(person, ...args)
  expect([args, code, err]).toEqual([args, 0, expect.anything()])
  return out
}

async function kitFindings(): Promise<string[]> {
  const { findings } = JSON.parse((await asked('olga', 'doctor', '--json')).out) as {
    findings: { code: string; says: string }[]
  }
  return findings.filter(({ code }) => code.includes('kit')).map(({ code, says }) => `${code}: ${says}`)
}

test('without a kit, commands name the only copy of a destroyable secret, and an old keyring warns and fails the test of a backup', async () => {
  const keyring = join(file('olga'), 'me.keyring')
  const warns = async (...args: string[]) => {
    const result = JSON.parse(await as('olga', '--json', ...args)) as { keyset: string }
    expect(result).toMatchObject({ warnings: [expect.stringContaining('only copy')] })
    return result
  }
  const { keyset } = await warns('keys', 'create', '--suite', 'hpke-xwing', '--destroyable')
  await as('olga', 'namespaces', 'create', 'notes', '--machine', 'kv', '--keyset', keyset)
  await warns('keys', 'rotation-policy', 'notes', '--rotate-after', '30d')
  await warns('keys', 'rotate', 'notes', '--request', file('abandoned'))
  await copyFile(keyring, file('old'))
  await warns('keys', 'rotate', 'notes')
  await copyFile(keyring, file('new'))
  expect(await kitFindings()).toEqual([expect.stringMatching(/^no-recovery-kit.*the key of notes.*operate/)])

  await copyFile(file('old'), keyring)
  expect((await asked('olga', 'put', 'notes', 'a', '1', '--subject', 'ada')).err).toMatch(
    /lacks the secret of its active version 2/,
  )
  await as('olga', 'backup', file('first'))
  expect(await asked('olga', 'backup', 'test', file('first'))).toMatchObject({
    code: 78,
    out: expect.stringContaining('lacks version 2 of the key of notes'),
  })
  expect(await asked('olga', 'kit', 'create', file('olga.kit'))).toMatchObject({
    code: 1,
    out: expect.stringContaining('cannot open version 2'),
  })
  expect(await kitFindings()).toEqual([expect.stringMatching(/^kit-out-of-date.*notes/)])

  await copyFile(file('new'), keyring)
  await as('olga', 'kit', 'create', file('olga.kit'))
  expect(await kitFindings()).toEqual([])
  expect(JSON.parse(await as('olga', 'keys', 'rotate', 'notes', '--grace', '0s', '--json'))).not.toHaveProperty(
    'warnings',
  )
})

test('a kit confirms a rewrap, after which only a version from before the kit can be destroyed', async () => {
  const rewrap = async (person: string) => JSON.parse(await as(person, 'keys', 'rewrap', 'notes', '--json')) as object
  await as('olga', 'keys', 'rotate', 'notes', '--grace', '0s')
  expect(await rewrap('olga')).toMatchObject({ unconfirmed: 1 })
  await writeFile(file('olga.txt'), 'kit of olga\n')
  await as('spare', 'kit', 'recover', file('olga.kit'), '--kit-passphrase-file', file('olga.txt'))
  expect(await rewrap('spare')).toMatchObject({ done: 1, unconfirmed: 0 })
  for (const version of ['2', '3']) await as('olga', 'keys', 'retire', 'notes', version)
  await as('olga', 'keys', 'destroy', 'notes', '2', '--yes')
  expect((await asked('olga', 'keys', 'destroy', 'notes', '3', '--yes')).err).toMatch(
    /^ERR_REGISTRY_KEY_STATE.*on the log/,
  )
})

test('revocations can be run again, and then finish what an earlier call has left', async () => {
  await as('olga', 'clients', 'add', 'shop', '--secret', '--read', '--grant', 'notes')
  const revoke = async (...more: string[]) =>
    JSON.parse(await as('olga', 'clients', 'revoke', 'shop', '--reason', 'left', '--json', ...more)) as object
  expect(await revoke('--keep-keys')).toMatchObject({ rotated: [] })
  expect(await revoke()).toMatchObject({ rotated: [{ keyEpoch: 5 }] })
  expect(await revoke('--yes')).toMatchObject({ opens: [], rotated: [] })
  for (const _ of [1, 2])
    expect(await as('olga', 'keys', 'revoke', 'notes', '4', '--reason', 'leaked')).toContain('Version 5 stays active')
})

test('kit create overwrites no other file', async () => {
  await writeFile(file('letter'), 'Dear Otto')
  await copyFile(join(file('olga'), 'me.keyring'), file('copy'))
  await writeFile(file('own.txt'), 'of olga\n')
  for (const name of ['letter', 'copy']) {
    expect((await asked('olga', 'kit', 'create', file(name), '--kit-passphrase-file', file('own.txt'))).code).toBe(78)
  }
})

test('with a threshold of two, a restore takes the kits of two operators, and one kit decrypts the backup', async () => {
  const { replicas } = JSON.parse(await as('olga', 'status', '--json')) as { replicas: { endpoint: string }[] }
  const invitation = await as(
    'olga',
    'clients',
    'add',
    'otto',
    '--read',
    await as('otto', 'join', replicas[0]!.endpoint),
  )
  await as('otto', ...invitation.split(' ').slice(1))
  const identity = await generateIdentity()
  await writeFile(file('key.txt'), identity)
  await as('olga', 'kit', 'create', file('second.kit'), '--identity', file('key.txt'))
  await as('olga', 'operators', 'change', '--add', await as('otto', 'operators', 'key'), '--threshold', '2')
  expect(await kitFindings()).toEqual([expect.stringMatching(/^kit-out-of-date.*keys of 2 .* hold 1/)])
  await as('otto', 'kit', 'create', file('otto.kit'), '--request', file('kit.request'))
  expect((await asked('otto', 'kit', 'check', file('otto.kit'))).code).toBe(1)
  for (const person of ['olga', 'otto']) await as(person, 'operators', 'sign', file('kit.request'), '--yes')
  await as('otto', 'operators', 'submit', file('kit.request'))
  await as('otto', 'kit', 'check', file('otto.kit'))
  expect(await kitFindings()).toEqual([])
  await as('olga', 'backup', file('backup'), '--node', '1', '--encrypt-to', await identityToRecipient(identity))
  await as('olga', 'down')

  await writeFile(file('otto.txt'), 'kit of otto\n')
  const passphraseOf = (person: string) => ['--kit-passphrase-file', file(`${person}.txt`)]
  const restore = (person: string) =>
    asked(person, 'restore', file('backup'), '-n', '1', '--yes', '--identity', join(file(person), 'me.identity'))
  await as('alone', 'kit', 'recover', file('olga.kit'), file('second.kit'), ...passphraseOf('olga'))
  expect((await restore('alone')).err).toMatch(/ERR_KEY_MISSING: 2 of those/)
  await as(
    'both',
    'kit',
    'recover',
    file('otto.kit'),
    file('second.kit'),
    ...passphraseOf('otto'),
    ...passphraseOf('olga'),
  )
  expect(await restore('both')).toMatchObject({ code: 0 })
  await as('both', 'up', '--detach')
  await as('both', 'keys', 'rotate', 'notes')
  expect(await as('both', 'get', 'notes', 'a')).toBe('1')
  expect((await asked('both', 'kit', 'create', file('both.kit'))).err).toMatch(/has the keys of 2 operators/)
})

test('a kit can restore a backup that was made before the kit', async () => {
  await as('early', 'kit', 'recover', file('olga.kit'), '--kit-passphrase-file', file('olga.txt'))
  await mkdir(join(file('early'), 'restoring-killed'))
  expect((await asked('early', 'up', '--detach')).err).toMatch(/restore .* has not finished/)
  await as('early', 'restore', file('first'), '-n', '1', '--yes', '--allow-running')
  await as('early', 'up', '--detach')
  expect(await as('early', 'get', 'notes', 'a')).toBe('1')
})

test('after a change of passphrase only the new one opens the keyring, also from a file or a pipe', async () => {
  await writeFile(file('next.txt'), 'the next one\n')
  await as('both', 'keys', 'change-passphrase', '--new-passphrase-file', file('next.txt'))
  expect((await asked('both', 'get', 'notes', 'a')).err).toMatch(/^ERR_PASSPHRASE/)
  const io = { ...testIo(), stdin: Readable.from(['the next one\n']) }
  expect(await run(['--dir', file('both'), '--passphrase-file', '-', 'get', 'notes', 'a'], io)).toBe(0)
  await (await Cipherlog.open(file('both'), { passphraseFile: file('next.txt') })).close()
})
