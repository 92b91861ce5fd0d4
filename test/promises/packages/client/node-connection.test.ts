import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { createServer, type Server } from 'node:net'
import { fromHex, systemClock, systemRandom } from '@cipherlog/core'
import { auditTrail } from '@cipherlog/audit'
import { trailDirectory } from '@cipherlog/audit/node'
import { readPolicies } from '@cipherlog/format'
import { startTestCluster, type TestCluster } from '@cipherlog/testkit/cluster'
import { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import type { Dial } from '../../../../packages/client/src/transport/connection.ts'
import { Keyring } from '../../../../packages/client/src/keys/keyring.ts'
import { Operator } from '../../../../packages/operator/src/operator.ts'
import { Replicas } from '../../../../packages/client/src/transport/replicas.ts'
import { everything } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { nodeDial } from '../../../../packages/client/src/node/node-connection.ts'

let cluster: TestCluster
beforeAll(async () => {
  cluster = await startTestCluster()
})
afterAll(() => cluster.stop())

const dialled = (dial = nodeDial({ kind: 'pinned' }), endpoints = cluster.endpoints) =>
  new Replicas({ endpoints, dial, clock: systemClock, random: systemRandom, readMsMax: 300 })

describe('a replica over HTTP/2', () => {
  test('is identified by the key in its certificate, which the cosigner set lists', async () => {
    const replicas = dialled()
    const status = await replicas.connection().status()
    expect(status).toMatchObject({ role: 'leader', peerId: expect.stringMatching(/^[0-9a-f]{32}$/) })
    expect(replicas.connection().peerKey).toHaveLength(32)
    replicas.close()
  })

  test('is refused if its key is not listed', async () => {
    const replicas = dialled()
    await replicas.connection().status()
    replicas.pin([new Uint8Array(32).fill(7)])
    await expect(replicas.connection().status()).rejects.toMatchObject({ code: 'ERR_POLICY_ENDPOINT' })
    await expect(
      replicas.connection().propose({ kind: 1, signed: new Uint8Array(1), body: new Uint8Array(0), receipt: false }),
    ).rejects.toMatchObject({ code: 'ERR_POLICY_ENDPOINT' })
    replicas.close()
  })

  test('gets a new connection if it stops answering pings', async () => {
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
    const replicas = dialled()
    try {
      await replicas.connection().status()
      // A ping without an answer, and more time, before the connection could close.
      vi.advanceTimersByTime(60_000)
      expect(await replicas.connection().status()).toMatchObject({ role: 'leader' })
    } finally {
      replicas.close()
      vi.useRealTimers()
    }
  })

  test('is refused without a CA certificate if the client requires one', async () => {
    const replicas = dialled(nodeDial({ kind: 'ca' }))
    await expect(replicas.connection().status()).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
    replicas.close()
  })

  test('returns its error codes to the client, and undefined for a missing tile', async () => {
    const replicas = dialled()
    const connection = replicas.connection()
    await expect(connection.leaf(999)).rejects.toMatchObject({ code: 'ERR_NOT_FOUND' })
    await expect(connection.session(fromHex('00'))).rejects.toMatchObject({ code: 'ERR_REQUEST_INVALID' })
    expect(await connection.tile('tile/0/x001/000')).toBeUndefined()
    expect(await connection.tile('tile/0/000.p/2')).toHaveLength(64)
    replicas.close()
  })

  test('is unavailable if its port is closed, or if it closes the connection without an answer', async () => {
    const silent: Server = createServer()
    await new Promise<void>((resolve) => silent.listen(0, '127.0.0.1', resolve))
    const { port } = silent.address() as { port: number }
    silent.on('connection', (socket) => socket.end())
    const replicas = dialled(undefined, ['https://127.0.0.1:1', `https://127.0.0.1:${port}`])
    for (const address of replicas.addresses) {
      await expect(replicas.connection(address).status()).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
      const proposal = { kind: 1, signed: new Uint8Array(1), body: new Uint8Array(0), receipt: false } as const
      await expect(replicas.connection(address).propose(proposal)).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
    }
    replicas.close()
    silent.close()
  })
})

test('serves proposals, a watch and reads on one connection, and the watch continues on a new one after a disconnect', async () => {
  const keyring = new Keyring()
  const { endpoints, trustPolicy } = cluster
  keyring.addNameKey(trustPolicy.cluster, systemRandom)
  const admin = await Cipherlog.connect({ endpoints, trustPolicy, keyring })
  const operator = new Operator(admin, { signers: [cluster.operator] })
  const { keyset } = await operator.createKeyset({ suite: 1, readers: [keyring] })
  await operator.createNamespace({ name: 'orders', machine: 'kv', suite: 1, keyset })
  await operator.addClient({ grants: [everything], keyring })
  const log = await Cipherlog.connect({ endpoints, trustPolicy, keyring })
  const watched: unknown[] = []
  const watching = (async () => {
    for await (const { name } of log.watch({ namespace: 'orders' })) if (watched.push(name) === 4) break
  })()
  await Promise.all(['a', 'b', 'c'].map((name, i) => log.kv('orders').put(name, i)))
  expect(await log.kv('orders').get('c')).toMatchObject({ value: 2 })
  // The entries wait for their proof, and a closed log delivers none.
  await expect.poll(() => watched.length, { timeout: 30_000 }).toBe(3)
  await admin.close()
  await log.close()
  const again = await Cipherlog.connect({ endpoints, trustPolicy, keyring })
  await again.kv('orders').put('d', 3)
  await again.close()
  await watching
  expect(watched.slice(0, 3)).toEqual(['a', 'b', 'c'])
})

test('lets a reader rewrap a keyset whose namespace requires a read grant', async () => {
  const keyring = new Keyring()
  const { endpoints, trustPolicy } = cluster
  keyring.addNameKey(trustPolicy.cluster, systemRandom)
  const admin = await Cipherlog.connect({ endpoints, trustPolicy, keyring })
  const operator = new Operator(admin, { signers: [cluster.operator] })
  const { keyset } = await operator.createKeyset({ suite: 1, readers: [keyring] })
  await operator.createNamespace({ name: 'secrets', machine: 'kv', suite: 1, keyset, readPolicy: readPolicies.granted })
  await operator.addClient({ grants: [{ namespaces: '*', operations: ['put', 'envelope', 'read'] }], keyring })
  const log = await Cipherlog.connect({ endpoints, trustPolicy, keyring })
  await log.kv('secrets').put('a', 1)
  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  expect(await log.envelopesUnder(keyset)).toEqual(new Map([[1, 1]]))
  expect(await log.rewrap(keyset)).toMatchObject({ keyEpoch: 2, done: 1, unconfirmed: 0 })
  expect(await log.envelopesUnder(keyset)).toEqual(new Map([[2, 1]]))
  await expect(admin.envelopesUnder(keyset)).rejects.toMatchObject({ code: 'ERR_POLICY_READ' })
  // The audit ends at the newest checkpoint.
  await (await log.kv('secrets').put('b', 2)).receipt()
  const trail = trailDirectory(cluster.replicas[0]!.trailDirectory)
  expect(await auditTrail(trail, { trustPolicy })).toMatchObject({ valid: true, problems: [] })
  await log.close()
  await admin.close()
})

test('reports in each answer about a group which key event the group has synced', async () => {
  const keyring = new Keyring()
  const { endpoints, trustPolicy } = cluster
  keyring.addNameKey(trustPolicy.cluster, systemRandom)
  const heard: number[] = []
  const dial: Dial = (address, checkPeerKey) =>
    nodeDial({ kind: 'pinned' })(address, checkPeerKey, (event) => heard.push(event))
  const log = await Cipherlog.connect({ endpoints, trustPolicy, keyring, dial })
  const operator = new Operator(log, { signers: [cluster.operator] })
  const { keyset } = await operator.createKeyset({ suite: 1, readers: [keyring] })
  await operator.createNamespace({ name: 'bills', machine: 'kv', suite: 1, keyset })
  await operator.addClient({ grants: [everything], keyring })
  const writer = await Cipherlog.connect({ endpoints, trustPolicy, keyring, dial })
  expect(heard).toEqual([])
  const { number } = await operator.enableGroups()
  const bills = writer.kv('bills')
  await bills.put('a', 1)
  for (const ask of [
    () => bills.put('a', 2),
    () => bills.get('a'),
    () => writer.read({ namespace: 'bills', limit: 1 }),
  ]) {
    heard.length = 0
    await ask()
    expect(new Set(heard)).toEqual(new Set([number]))
  }
  await writer.close()
  await log.close()
})
