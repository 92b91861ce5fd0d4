import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { systemRandom, toHex } from '@cipherlog/core'
import { Operator } from '@cipherlog/operator'
import { encodeTrustPolicy } from '@cipherlog/registry'
import { startTestCluster, type TestCluster } from '@cipherlog/testkit/cluster'
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { Cipherlog, createKeyringFile, fileMemory, verifyReceipt } from '../index.ts'
import { positionsSuffix } from '../trust/trusted-state.ts'
import { openFolder } from './cluster-folder.ts'
import { formatProfile } from './profile.ts'

const passphrase = 'correct-horse'
let cluster: TestCluster
let folder: string

/** A folder as `cipherlog init` makes it, for a cluster in this process. */
beforeAll(async () => {
  cluster = await startTestCluster()
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-folder-'))
  const { endpoints, trustPolicy } = cluster
  const keyring = await createKeyringFile(join(folder, 'me.keyring'), { passphrase, logN: 14 })
  keyring.addNameKey(trustPolicy.cluster, systemRandom)
  const log = await Cipherlog.connect({ endpoints, trustPolicy })
  const operator = new Operator(log, { signers: [cluster.operator] })
  const { keyset } = await operator.createKeyset({ suite: 1, readers: [keyring] })
  await operator.createNamespace({ name: 'orders', machine: 'kv', suite: 1, keyset })
  const grants = [{ namespaces: '*', operations: ['put', 'envelope'] }]
  const { client } = await operator.addClient({ grants, keyring })
  await log.close()
  await keyring.save()
  await writeFile(join(folder, 'trust-policy.cbor'), encodeTrustPolicy(trustPolicy))
  await writeProfile(client)
})
afterAll(async () => {
  await cluster.stop()
  await rm(folder, { recursive: true })
})
afterEach(() => vi.unstubAllEnvs())

function writeProfile(client: Uint8Array, file = 'cipherlog.toml'): Promise<void> {
  const profile = formatProfile({
    directory: folder,
    name: 'test.example/cluster',
    endpoints: cluster.endpoints,
    trustPolicyFile: join(folder, 'trust-policy.cbor'),
    keyringFile: join(folder, 'me.keyring'),
    memoryFile: join(folder, 'me.memory'),
    client,
  })
  return writeFile(join(folder, file), profile)
}

test('Cipherlog.open() needs only a folder and a passphrase', async () => {
  const log = await Cipherlog.open(folder, { passphrase })
  const done = await log.kv('orders').put('order-42', { total: 1999 })
  const { bytes, bundle } = await done.receipt()
  const { trustPolicy } = cluster
  expect(verifyReceipt({ receipt: bytes, bundle, command: done.command, trustPolicy }).position).toBe(done.position)
  expect((await log.kv('orders').get('order-42'))?.value).toEqual({ total: 1999 })
  await log.close()
  // Only the commands write their own memory.
  expect((await readdir(folder)).filter((name) => name.includes('memory'))).toEqual(['application.memory'])
})

test("Cipherlog.open() reads folder and passphrase from the environment, and options override the folder's settings", async () => {
  vi.stubEnv('CIPHERLOG_DIR', folder)
  vi.stubEnv('CIPHERLOG_PASSPHRASE', passphrase)
  const log = await Cipherlog.open()
  expect(log.identity).toBeDefined()
  await log.close()
  await expect(Cipherlog.open(folder, { endpoints: ['http://127.0.0.1:1'] })).rejects.toThrow(/https:/)
})

test.each([
  ['no folder', 'nowhere', passphrase, 'ERR_DIRECTORY', /no cluster in \/.*nowhere; make one with `cipherlog init`/],
  ['no passphrase', '', undefined, 'ERR_PASSPHRASE', /set CIPHERLOG_PASSPHRASE, or give the option passphrase/],
  ['an empty passphrase', '', '', 'ERR_PASSPHRASE', /CIPHERLOG_PASSPHRASE/],
  ['a wrong passphrase', '', 'incorrect', 'ERR_PASSPHRASE', /wrong/],
])('Cipherlog.open() says what to do about %s', async (_what, name, given, code, message) => {
  vi.stubEnv('CIPHERLOG_PASSPHRASE', undefined)
  const options = given === undefined ? {} : { passphrase: given }
  const error = await Cipherlog.open(join(folder, name), options).catch((caught: unknown) => caught)
  expect(error).toMatchObject({ code, message: expect.stringMatching(message) as string })
})

test("a keyring that lacks the key of the profile's client is refused, and the error names the client id", async () => {
  const profile = await readFile(join(folder, 'cipherlog.toml'))
  const other = systemRandom.bytes(16)
  await writeProfile(other)
  const error = await Cipherlog.open(folder, { passphrase }).catch((caught: unknown) => caught)
  await writeFile(join(folder, 'cipherlog.toml'), profile)
  expect(error).toMatchObject({ code: 'ERR_KEY_MISSING', message: expect.stringContaining(toHex(other)) as string })
})

test('a missing or damaged trust policy is named in the error', async () => {
  const path = join(folder, 'trust-policy.cbor')
  const policy = await readFile(path)
  await writeFile(path, policy.subarray(1))
  const damaged = await Cipherlog.open(folder, { passphrase }).catch((caught: unknown) => caught)
  await rm(path)
  const gone = await Cipherlog.open(folder, { passphrase }).catch((caught: unknown) => caught)
  await writeFile(path, policy)
  for (const error of [damaged, gone]) {
    expect(error).toMatchObject({ code: 'ERR_FILE', message: expect.stringContaining(path) as string })
  }
})

test('an application starts from the trusted state of the CLI, and saves its own state to a separate file', async () => {
  const commands = fileMemory(join(folder, 'me.memory'))
  await commands.save('a.example/log', Uint8Array.of(1))
  const { memory } = await openFolder(folder, passphrase)
  expect(await memory.load('a.example/log')).toEqual(Uint8Array.of(1))
  await memory.save('a.example/log', Uint8Array.of(2))
  expect(await memory.load('a.example/log')).toEqual(Uint8Array.of(2))
  expect(await fileMemory(join(folder, 'me.memory')).load('a.example/log')).toEqual(Uint8Array.of(1))
})

test('an application keeps the positions that it has inherited, and does not read the memory of the CLI again', async () => {
  const [origin, path] = ['b.example/log', join(folder, 'me.memory')]
  onTestFinished(() => rm(path))
  const commands = fileMemory(path)
  await commands.save(origin + positionsSuffix, Uint8Array.of(7))
  await commands.save(origin, Uint8Array.of(1))
  await commands.save('c.example/log', Uint8Array.of(1))
  const start = async (name: string) => {
    const { memory } = await openFolder(folder, passphrase)
    const loaded = [await memory.load(name), await memory.load(name + positionsSuffix)]
    await memory.save(name, Uint8Array.of(2))
    return loaded
  }
  expect(await start(origin)).toEqual([Uint8Array.of(1), Uint8Array.of(7)])
  expect(await start('c.example/log')).toEqual([Uint8Array.of(1), undefined])
  await writeFile(path, 'damaged')
  expect(await start(origin)).toEqual([Uint8Array.of(2), Uint8Array.of(7)])
  expect(await start('c.example/log')).toEqual([Uint8Array.of(2), undefined])
})
