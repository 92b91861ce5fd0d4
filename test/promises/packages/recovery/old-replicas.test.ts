import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createServer, type AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Profile } from '@cipherlog/client/profile'
import { encodeTrustPolicy, policyOfCluster } from '@cipherlog/registry'
import { startTestCluster } from '@cipherlog/testkit/cluster'
import { expect, onTestFinished, test } from 'vitest'
import { findAnswering } from '../../../../packages/recovery/src/restore/old-replicas.ts'

test('a running node is found beside a silent host, unless it serves another cluster', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'cipherlog-old-'))
  const cluster = await startTestCluster({ nodes: 1 })
  const silent = createServer((socket) => socket.resume()).listen(0, '127.0.0.1')
  onTestFinished(async () => {
    silent.close()
    await cluster.stop()
    await rm(directory, { recursive: true })
  })
  await once(silent, 'listening')
  const find = async (id: Uint8Array, endpoints: readonly string[]) => {
    const trustPolicyFile = join(directory, 'trust-policy.cbor')
    await writeFile(trustPolicyFile, encodeTrustPolicy(policyOfCluster(id)))
    return findAnswering({ directory, endpoints, trustPolicyFile } as Profile)
  }
  const lost = `https://127.0.0.1:${(silent.address() as AddressInfo).port}`
  expect(await find(new Uint8Array(32), cluster.endpoints)).toEqual([])
  expect(await find(cluster.trustPolicy.cluster, [lost, ...cluster.endpoints])).toEqual(cluster.endpoints)
})
