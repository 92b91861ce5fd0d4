import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ProposalOutcomeUnknownError } from '@cipherlog/core'
import { cosignerMemberOf, generateNodeKeys, loadConfig, readNodeKeys } from '@cipherlog/server'
import { expect, test, vi } from 'vitest'
import { createCluster } from '../../../../packages/cluster/src/create-cluster.ts'
import { listNodes } from '../../../../packages/cluster/src/layout.ts'
import { peersAddress } from '../../../../packages/cluster/src/node-files.ts'
import { startNodes, stopNodes } from '../../../../packages/cluster/src/processes/run-nodes.ts'
import { ClusterAdmin } from '../../../../packages/cluster/src/members/admin.ts'

/** Starts one node, and an administration that has only a key which is not listed. */
async function start(scope: AsyncDisposableStack) {
  const directory = await mkdtemp(join(tmpdir(), 'cipherlog-admin-'))
  scope.defer(() => rm(directory, { recursive: true, force: true }))
  await createCluster(directory, { name: 'admin.example', nodes: 1, passphrase: 'correct horse', logN: 14 })
  const nodes = await listNodes(directory)
  const running = await startNodes(nodes)
  scope.defer(() => stopNodes(running))
  const keys = await readNodeKeys(nodes[0]!.keysFile)
  const { config } = await loadConfig({ file: nodes[0]!.configFile, env: {}, flags: {} })
  const address = peersAddress(config.listen.peers.port)
  const admin = new ClusterAdmin({
    keys: [generateNodeKeys()],
    addresses: [address],
    accept: () => [cosignerMemberOf(keys).tlsKey],
  })
  scope.defer(() => admin.close())
  return { admin, keys, address }
}

test('ClusterAdmin tries its next key if a key is no longer listed', async () => {
  await using scope = new AsyncDisposableStack()
  const { admin, keys } = await start(scope)
  await expect(admin.status()).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
  admin.addKeys(keys)
  expect(await admin.status()).toMatchObject({ role: 'leader' })
})

test('a node cannot pose as the leader of a group without being a member, or end a command by a malformed address', async () => {
  await using scope = new AsyncDisposableStack()
  const { admin, keys, address } = await start(scope)
  admin.addKeys(keys)
  await admin.status()
  const client = (await admin.replicaAt(address))!
  const group = new Uint8Array(16).fill(1)
  const [status, move] = [await client.status(), await client.getMove(group)]
  vi.spyOn(client, 'getMove').mockResolvedValue({ ...move, stage: 'switching', term: 99n })
  const peers = [{ ...status.peers[0]!, peerId: status.leaderId, peersAddress: 'no address' }]
  vi.spyOn(client, 'status').mockResolvedValue({ ...status, peers })
  const stageWith = async (member: typeof keys) =>
    (await admin.moveReports(group, [cosignerMemberOf(member)])).leader?.stage
  expect([await stageWith(keys), await stageWith(generateNodeKeys())]).toEqual(['switching', undefined])
  expect(await admin.status()).toMatchObject({ role: 'leader' })
})

test('an order without an answer is not sent again, and its error says how to learn the outcome', async () => {
  await using scope = new AsyncDisposableStack()
  const { admin, keys, address } = await start(scope)
  admin.addKeys(keys)
  await admin.status()
  const move = vi.spyOn((await admin.replicaAt(address))!, 'moveGroup')
  move.mockRejectedValue(new ProposalOutcomeUnknownError())
  await expect(admin.moveGroup(new Uint8Array(16), { goes: keys.peerId })).rejects.toMatchObject({
    code: 'ERR_OUTCOME_UNKNOWN',
    message: expect.stringContaining('`cipherlog cluster groups`') as string,
  })
  expect(move).toHaveBeenCalledOnce()
})
