/** Several programs share one keyring file. No secret that one of them has made may get lost. */
import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type Cipherlog } from '../cipherlog.ts'
import { expect, onTestFinished, test } from 'vitest'
import { createKeyringFile, openKeyringFile } from '../node/keyring-file.ts'
import { testWorld } from '../fixtures/test-world.fixture.ts'
import { Operator } from './operator.ts'

async function sharedFile() {
  const { keyring, keyset, connect, testLog } = await testWorld()
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-shared-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const [path, options] = [join(folder, 'me.keyring'), { passphrase: 'shared', logN: 14 }]
  const file = await createKeyringFile(path, options)
  for (const entry of keyring.entries) file.add(entry)
  await file.save()
  return {
    folder,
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

test('programs that rotate at the same time leave the secrets of all versions', async () => {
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

test('programs that save at the same time keep what each has added, and leave no other file', async () => {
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
