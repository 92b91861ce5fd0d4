/** Several programs share one keyring file. No secret that one of them has made may get lost. */
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { decode } from '@cipherlog/core'
import { keyringContent, suites } from '@cipherlog/format'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import { expect, onTestFinished, test } from 'vitest'
import {
  changeKeyringPassphrase,
  createKeyringFile,
  openKeyringFile,
} from '../../../../packages/client/src/node/keyring-file.ts'
import { testWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { Keyring } from '../../../../packages/client/src/keys/keyring.ts'
import { secretOfVersion } from '../../../../packages/client/src/keys/key-shares.ts'
import { requestToOperate } from '../../../../packages/operator/src/operators.ts'
import { signRequest } from '../../../../packages/operator/src/signing-requests.ts'
import { Operator } from '../../../../packages/operator/src/operator.ts'

/** The keyset is destroyable, so that no share on the log replaces a secret that the file has lost. */
async function sharedFile() {
  const { keyring, keyset, connect, testLog } = await testWorld(undefined, { recoverable: false })
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-shared-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const [path, options] = [join(folder, 'me.keyring'), { passphrase: 'shared', logN: 14 }]
  const file = await createKeyringFile(path, options)
  for (const entry of keyring.entries) file.add(entry)
  await file.save()
  return {
    folder,
    path,
    options,
    keyset,
    operatorOf: (log: Cipherlog) => new Operator(log, { signers: [testLog.genesis.operator] }),
    operatorKey: testLog.genesis.operator,
    open: async () => connect({ keyring: await openKeyringFile(path, options) }),
    rotate: (log: Cipherlog) =>
      new Operator(log, { signers: [testLog.genesis.operator] }).rotateKey({
        keyset,
        readers: [log.keyring],
        graceMs: 0,
      }),
  }
}

test('a program that has not seen the last rotation keeps its secret', async () => {
  const { open, rotate } = await sharedFile()
  const [first, second] = [await open(), await open()]
  await rotate(first)
  await first.kv('orders').put('a', 'under version 2')
  expect((await rotate(second)).keyEpoch).toBe(3)
  expect((await (await open()).kv('orders').get('a'))?.value).toBe('under version 2')
})

test('concurrent rotations by several programs keep the secrets of all versions', async () => {
  const { open, rotate } = await sharedFile()
  const logs = [await open(), await open()]
  const made = await Promise.all(logs.map(rotate))
  expect(made.map(({ keyEpoch }) => keyEpoch).sort()).toEqual([2, 3])
  const { keyring, cluster } = await open()
  const stored = keyring.of('keyVersion', cluster)
  for (const [i, { keyEpoch }] of made.entries()) {
    expect(stored).toContainEqual(logs[i]!.keyring.of('keyVersion', cluster).find((each) => each.keyEpoch === keyEpoch))
  }
})

test('concurrent saves keep the additions of each program, and leave no temporary file', async () => {
  const { open, folder } = await sharedFile()
  const logs = [await open(), await open(), await open()]
  const { cluster } = logs[0]!
  for (const [index, { keyring }] of logs.entries()) {
    keyring.add({ type: 'operator', cluster, index, secretKey: new Uint8Array(32).fill(index) })
  }
  await Promise.all(logs.map(({ keyring }) => keyring.save()))
  expect((await open()).keyring.operators(cluster)).toHaveLength(3)
  expect(await readdir(folder)).toEqual(['me.keyring'])
})

test.each(['hpkeXwing', 'elgamalBjj', 'bfv2048'] as const)(
  'the second of three drafts for the same key version can be submitted: %s',
  async (name) => {
    const { open, operatorOf, operatorKey } = await sharedFile()
    const log = await open()
    const { cluster } = log
    const { keyset } = await operatorOf(log).createKeyset({
      suite: suites[name],
      readers: [log.keyring],
      recoverable: false,
    })
    const drafts = []
    for (const each of [log, await open(), log]) {
      const readers = [each.keyring]
      const request = await operatorOf(each).draft((draft) => draft.rotateKey({ keyset, readers, graceMs: 0 }))
      drafts.push({ request, secret: each.keyring.keyVersion(cluster, keyset, 2) })
    }
    const signer = new Keyring([{ type: 'operator', cluster, ...operatorKey }])
    await operatorOf(log).submitSigned([signRequest(drafts[1]!.request, signer)])
    const { keyring, view } = await open()
    expect(keyring.keyVersions(cluster, keyset, 2)).toHaveLength(3)
    expect(await secretOfVersion(keyring, view.current.registry, keyset, 2)).toEqual(drafts[1]!.secret)
    // Earlier releases keep one secret for each number that they find in the file.
    const stored = decode(keyringContent, keyring.toBytes()).entries.filter((entry) => entry.type === 'keyVersion')
    expect(new Set(stored.map((entry) => `${entry.keyset.join()} ${entry.keyEpoch}`)).size).toBe(stored.length)
    expect(stored.find(({ keyEpoch }) => keyEpoch === 2)?.secret).toEqual(drafts[1]!.secret)
  },
)

test('a destroyed secret is never saved again by any program, and another secret of its epoch is kept', async () => {
  const { open, operatorOf } = await sharedFile()
  const log = await open()
  const { cluster, keyring } = log
  const { keyset } = await operatorOf(log).createKeyset({
    suite: suites.elgamalBjj,
    readers: [keyring],
    recoverable: false,
  })
  const other = new Uint8Array(32).fill(1)
  keyring.add({ type: 'keyVersion', cluster, keyset, keyEpoch: 1, suite: suites.elgamalBjj, secret: other })
  await operatorOf(log).rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  const running = await open()
  await operatorOf(log).retireKeyVersion(keyset, 1)
  const version = { keyset, keyEpoch: 1, readers: [keyring] }
  const secrets = async () => (await open()).keyring.keyVersions(cluster, keyset, 1).map(({ secret }) => secret)
  await operatorOf(log).draft((draft) => draft.destroyKeyVersion(version))
  expect(await secrets()).toHaveLength(2)
  await running.keyring.save()
  await operatorOf(log).destroyKeyVersion(version)
  expect(await secrets()).toEqual([other])
  for (const each of [running, log, running]) await each.keyring.save()
  expect(await secrets()).toEqual([other])
})

test('a running program restores the secrets that an older copy of the file lacks', async () => {
  const { open, rotate, path } = await sharedFile()
  const older = await readFile(path)
  const log = await open()
  await rotate(log)
  await log.kv('orders').put('a', 1, { subject: 'ada' })
  await writeFile(path, older)
  await log.keyring.save()
  expect((await (await open()).kv('orders').get('a'))?.value).toBe(1)
})

test('operator keys that two programs put into the same slot are both kept', async () => {
  const { open } = await sharedFile()
  const logs = [await open(), await open()]
  const { cluster } = logs[0]!
  for (const { keyring } of logs) requestToOperate(keyring, cluster)
  await Promise.all(logs.map(({ keyring }) => keyring.save()))
  expect((await open()).keyring.operators(cluster)).toHaveLength(2)
})

test('a program that knows only the former passphrase never overwrites the file', async () => {
  const { open, path, options } = await sharedFile()
  const { keyring } = await open()
  await changeKeyringPassphrase(path, { ...options, newPassphrase: 'another' })
  for (let attempt = 0; attempt < 2; attempt++)
    await expect(keyring.save()).rejects.toMatchObject({ code: 'ERR_PASSPHRASE' })
  expect((await openKeyringFile(path, { passphrase: 'another' })).entries).toEqual(keyring.entries)
})

test('a full keyring can write, refuses a key that only it would hold, and rotates a key whose shares are in the log', async () => {
  const { open, rotate, operatorOf, keyset } = await sharedFile()
  const log = await open()
  const { cluster, keyring } = log
  const readers = [keyring, new Keyring()]
  const { keyset: sums } = await operatorOf(log).createKeyset({ suite: suites.elgamalBjj, readers })
  const full = await open()
  const filler = {
    type: 'keyVersion',
    cluster,
    keyset: new Uint8Array(16),
    suite: 1,
    secret: new Uint8Array(32),
  } as const
  for (let n = full.keyring.entries.length; n < 4096; n++) full.keyring.add({ ...filler, keyEpoch: n })
  await full.kv('orders').put('a', 1)
  // The secret of the sums gives way.
  await rotate(full)
  await expect(rotate(full)).rejects.toThrow(/full.*cipherlog keys destroy/)
  await operatorOf(full).rotateKey({ keyset: sums, readers: [full.keyring], graceMs: 0 })
  const again = await open()
  expect(again.keyring.keyVersions(cluster, keyset, 2)).toHaveLength(1)
  for (const keyEpoch of [1, 2]) await secretOfVersion(again.keyring, again.view.current.registry, sums, keyEpoch)
  await again.keyring.save()
  expect((await again.kv('orders').get('a'))?.value).toBe(1)
})
