import { once } from 'node:events'
import { access, mkdtemp, rm } from 'node:fs/promises'
import { createServer, type AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Cipherlog } from '@cipherlog/client'
import { systemClock, toHex } from '@cipherlog/core'
import { generateNodeKeys } from '@cipherlog/server'
import { expect, onTestFinished, test, vi } from 'vitest'
import { listNodes } from '../layout.ts'
import { writeNodeFiles } from '../node-files.ts'
import type { ClusterAdmin } from './admin.ts'
import type { NewMember } from './change-members.ts'
import { addLocal, addRemote, removeReplica, replaceRemote } from './local-members.ts'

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
  const find = (select: (found: typeof view) => unknown) => Promise.resolve(select(view))
  const log = { view: { refresh: () => Promise.resolve(view), find, logs } } as unknown as Cipherlog
  const configuration = { voters: [toHex(first.peerId)], learners: [], votersOutgoing: [] }
  const admin = { status: () => Promise.resolve({ configuration, peers: [] }) } as unknown as ClusterAdmin
  const options = { force: false, progress: () => {} }
  const aside = await removeReplica(directory, log, admin, toHex(second.peerId), options)
  expect((await listNodes(directory)).map(({ number }) => number)).toEqual([1])
  await access(join(aside!, 'node.keys.pem'))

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

test('a replica on another host is not listed while it does not answer', async () => {
  await using server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1')
  await once(server, 'listening')
  let now = 0
  const monotonic = vi.spyOn(systemClock, 'monotonic').mockImplementation(() => (now += 400_000))
  onTestFinished(() => monotonic.mockRestore())
  const { peerId } = generateNodeKeys()
  const address = { peerId: toHex(peerId), peers: `127.0.0.1:${(server.address() as AddressInfo).port}` }
  const added = { member: { peerId, tlsKey: new Uint8Array(32) }, address } as NewMember
  const view = { registry: { cosignerSets: [{ set: { members: [] } }], nodes: () => [] }, laterEvents: {} }
  const log = { view: { refresh: () => Promise.resolve(view) } } as unknown as Cipherlog
  const admin = { status: () => Promise.resolve({ peers: [] }) } as unknown as ClusterAdmin
  const progress = vi.fn()
  const timeout = { code: 'ERR_TIMEOUT' }
  await expect(addRemote('nowhere', log, admin, added, progress)).rejects.toMatchObject(timeout)
  await expect(replaceRemote('nowhere', log, admin, '0b', added, progress, true)).rejects.toMatchObject(timeout)
  expect(progress).not.toHaveBeenCalled()
})
