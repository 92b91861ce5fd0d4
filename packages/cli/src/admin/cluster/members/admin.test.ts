import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { cosignerMemberOf, generateNodeKeys, loadConfig, readNodeKeys } from '@cipherlog/server'
import { expect, test } from 'vitest'
import { ClusterAdmin } from './admin.ts'
import { createCluster } from '../create-cluster.ts'
import { listNodes } from '../layout.ts'
import { peersAddress } from '../node-files.ts'
import { startNodes, stopNodes } from '../processes/run-nodes.ts'

test('ClusterAdmin tries its next key if a key is no longer listed', async () => {
  await using scope = new AsyncDisposableStack()
  const directory = await mkdtemp(join(tmpdir(), 'cipherlog-admin-'))
  scope.defer(() => rm(directory, { recursive: true, force: true }))
  await createCluster(directory, { name: 'admin.example', nodes: 1, passphrase: 'correct horse', logN: 14 })
  const nodes = await listNodes(directory)
  const running = await startNodes(nodes)
  scope.defer(() => stopNodes(running))
  const keys = await readNodeKeys(nodes[0]!.keysFile)
  const { config } = await loadConfig({ file: nodes[0]!.configFile, env: {}, flags: {} })
  const admin = new ClusterAdmin({
    keys: [generateNodeKeys()],
    addresses: [peersAddress(config.listen.peers.port)],
    accept: () => [cosignerMemberOf(keys).tlsKey],
  })
  scope.defer(() => admin.close())
  await expect(admin.status()).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
  admin.addKeys(keys)
  expect(await admin.status()).toMatchObject({ role: 'leader' })
})
