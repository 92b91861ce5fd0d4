import { access, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Cipherlog } from '@cipherlog/client'
import { toHex } from '@cipherlog/core'
import { generateNodeKeys } from '@cipherlog/server'
import { expect, test } from 'vitest'
import type { ClusterAdmin } from './admin.ts'
import { listNodes } from '../layout.ts'
import { addLocal, removeReplica } from './local-members.ts'
import { writeNodeFiles } from '../node-files.ts'

test("removeReplica() moves the node's files aside so that commands ignore them, and refuses to remove the last replica", async () => {
  await using scope = new AsyncDisposableStack()
  const directory = await mkdtemp(join(tmpdir(), 'cipherlog-members-'))
  scope.defer(() => rm(directory, { recursive: true }))
  const [first, second] = [generateNodeKeys(), generateNodeKeys()]
  for (const [i, keys] of [first, second].entries()) {
    await writeNodeFiles(directory, i + 1, { keys, api: 1, peers: 2, others: [], join: false })
  }
  // The cluster has removed the replica already. Only the local files are left to do.
  const registry = { cosignerSets: [{ set: { members: [first] } }], nodes: () => [] }
  const view = { registry, batchRecord: {}, laterEvents: {} }
  const logs = { areMany: false, servingGroups: () => Promise.resolve([]) }
  const log = { view: { refresh: () => Promise.resolve(view), logs } } as unknown as Cipherlog
  const configuration = { voters: [toHex(first.peerId)], learners: [], votersOutgoing: [] }
  const admin = { status: () => Promise.resolve({ configuration, peers: [] }) } as unknown as ClusterAdmin
  const options = { force: false, progress: () => {} }
  const aside = await removeReplica(directory, log, admin, toHex(second.peerId), options)
  expect((await listNodes(directory)).map(({ number }) => number)).toEqual([1])
  await access(join(aside!, 'node.keys'))

  const last = removeReplica(directory, log, admin, toHex(first.peerId), options)
  await expect(last).rejects.toMatchObject({ code: 'ERR_MEMBERSHIP_INVALID' })
})

test('addLocal() refuses to create a local node that replicas on other hosts could not reach', async () => {
  const log = { view: { current: { policy: { generation: 0 } } } } as unknown as Cipherlog
  const peers = [
    { peerId: 'a', peers: '127.0.0.1:7544', voter: true },
    { peerId: 'b', peers: '[fd00::2]:7544', voter: true },
  ]
  const admin = { status: () => Promise.resolve({ configuration: { voters: ['a', 'b'] }, peers }) }
  await expect(
    addLocal(join(tmpdir(), 'cipherlog-none'), log, admin as unknown as ClusterAdmin, () => {}),
  ).rejects.toMatchObject({
    code: 'ERR_DIRECTORY',
    message: expect.stringContaining('b at [fd00::2]:7544') as string,
  })
})
