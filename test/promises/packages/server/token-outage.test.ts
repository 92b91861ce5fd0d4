import { CipherlogError } from '@cipherlog/core'
import { publicKeyOf, sign, useExternalKey } from '@cipherlog/crypto/signature'
import { rm } from 'node:fs/promises'
import { until } from '@cipherlog/testkit/eventually'
import { expect, onTestFinished, test } from 'vitest'
import { NodeCluster } from '../../../../packages/server/src/host/cluster.fixture.ts'
import { writeNodeKeys } from '../../../../packages/server/src/host/config/keys.ts'

test('a leader whose token is unavailable gives up leadership, and the cluster keeps publishing', async () => {
  const cluster = await NodeCluster.create(3)
  onTestFinished(() => cluster.stop())
  let awayAt: string | undefined
  for (const place of cluster.places) {
    const inToken = (seed: Uint8Array): Uint8Array =>
      useExternalKey({
        publicKey: publicKeyOf(seed),
        sign(message) {
          if (awayAt === place.id) throw new CipherlogError('ERR_TOKEN', 'The token t is not there.')
          return sign(seed, message)
        },
      })
    const { keys } = place
    const { keysFile } = cluster.config(place)
    await rm(keysFile)
    await writeNodeKeys(keysFile, {
      ...keys,
      log: inToken(keys.log),
      cosigner: inToken(keys.cosigner),
      answer: inToken(keys.answer),
    })
  }
  await cluster.startAll()
  await cluster.addClient(true)
  const first = await cluster.ready()
  awayAt = first.peerId
  const leaf = await cluster.addClient(true)
  expect((await cluster.ready()).peerId).not.toBe(first.peerId)
  await until(() => first.replica.status().publishedSize > leaf, 'it publishes what the others have signed')
  const hasFinding = (): boolean => first.replica.problems().some(({ code }) => code === 'token-fails')
  expect(hasFinding()).toBe(true)
  awayAt = undefined
  await until(() => !hasFinding(), 'it signs again')
  expect(cluster.faults).toEqual([])
})
