import { mkdir, mkdtemp, readdir, rename, rm, writeFile } from 'node:fs/promises'
import { createServer, type AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { errorCode, InvariantViolation, majorityOf, silentLogger, systemRandom, toHex } from '@cipherlog/core'
import { generateSigningKey } from '@cipherlog/crypto/signature'
import { entryKinds, group0, modes, roles, type Genesis, type NodeKeys } from '@cipherlog/format'
import { origin, parseCheckpoint, parseNote } from '@cipherlog/merkle/verify'
import type { Proposal } from '@cipherlog/machine'
import { buildKeyEvent, clusterOf, defaultLimits, possessionOf, signGenesis, signKeyEvent } from '@cipherlog/registry'
import { openDataDirectory } from '@cipherlog/storage'
import { eventually, until } from '@cipherlog/testkit/eventually'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { signLines } from '../../../../packages/server/src/pipeline/publish/cosignatures.ts'
import { appliedOf, opaque } from '../../../../packages/server/src/pipeline/fixtures/cluster.fixture.ts'
import type { NodeConfig } from '../../../../packages/server/src/host/config/config.ts'
import { cosignerMemberOf, generateNodeKeys, writeNodeKeys } from '../../../../packages/server/src/host/config/keys.ts'
import { createLogger } from '../../../../packages/server/src/host/telemetry/logging.ts'
import { startNode, type NodeOptions, type RunningNode } from '../../../../packages/server/src/host/node.ts'
import { createPeerTransport } from '../../../../packages/server/src/host/peers/peers.ts'
import { openSignedHead } from '../../../../packages/server/src/host/data/signed-head.ts'
import { openKeysUsedMarker } from '../../../../packages/server/src/host/data/keys-used-marker.ts'

const logger = createLogger({ level: 'silent', pretty: false })
const operator = generateSigningKey(systemRandom)
const anyPort = { host: '127.0.0.1', port: 0 }

describe('startNode()', () => {
  let folder: string
  let keys: NodeKeys[]
  let genesis: Genesis
  const running: { stop(): Promise<void> }[] = []
  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'cipherlog-node-'))
  })
  afterEach(async () => {
    for (const each of running.splice(0)) await each.stop()
    await rm(folder, { recursive: true })
  })

  async function cluster(replicas: number): Promise<void> {
    keys = Array.from({ length: replicas }, () => generateNodeKeys())
    genesis = {
      version: 1,
      createdAt: Date.now(),
      mode: modes.development,
      name: 'test.example',
      rulesVersion: 1,
      limits: defaultLimits,
      operators: { threshold: 1, keys: [operator.publicKey] },
      cosigners: { members: keys.map(cosignerMemberOf), quorum: majorityOf(replicas) },
      circuits: [],
    }
    await writeFile(
      join(folder, 'genesis'),
      signGenesis(genesis, [operator.secretKey, ...keys.map(({ answer }) => answer)]),
    )
    await writeNodeKeys(join(folder, 'keys'), keys[0]!)
  }
  /** The first key event. */
  async function addClient(node: RunningNode): Promise<Proposal> {
    const { size: treeSize, rootHash } = parseCheckpoint(parseNote((await node.replica.checkpoint()).checkpoint).text)
    const id = clusterOf(genesis)
    const client = generateSigningKey(systemRandom)
    const bytes = buildKeyEvent({
      after: { cluster: id, operatorSetVersion: 0, head: { number: 0, digest: id } },
      seen: { treeSize, rootHash },
      notAfter: Date.now() + 60_000,
      operation: {
        type: 'addClient',
        client: systemRandom.bytes(16),
        publicKey: client.publicKey,
        possession: possessionOf(client.secretKey, roles.client, id),
        grants: [],
      },
    })
    const signed = signKeyEvent(bytes, [{ index: 0, secretKey: operator.secretKey }])
    return { kind: entryKinds.keyEvent, signed, body: new Uint8Array(0) }
  }
  const config = (changes: Partial<NodeConfig> = {}): NodeConfig => ({
    dataDir: join(folder, 'data'),
    keysFile: join(folder, 'keys'),
    genesisFile: join(folder, 'genesis'),
    listen: { api: anyPort, peers: anyPort },
    join: false,
    tls: undefined,
    storage: {
      onDamage: 'truncateToLastGood',
      logEntriesMax: 100_000,
      logBytesMax: 268_435_456,
      snapshotBytesPerSecond: 67_108_864,
      scrubBytesPerSecond: 1_048_576,
    },
    peers: [],
    log: { level: 'silent', pretty: false },
    tuning: {
      tickMs: 10,
      heartbeatTicks: 1,
      electionTicks: 10,
      priority: 0,
      leaseMs: 0,
      quiesceTicks: 0,
      idleMarkMs: 100,
      proofThreads: 1,
      unappliedCostMsMax: 200,
    },
    ...changes,
  })
  async function start(changes: Partial<NodeConfig> = {}, options: NodeOptions = {}): Promise<RunningNode> {
    const node = await startNode(config(changes), { logger, ...options })
    running.push(node)
    return node
  }
  const failure = (changes: Partial<NodeConfig> = {}): Promise<string | undefined> =>
    start(changes).then(
      () => undefined,
      (error: unknown) => errorCode(error) ?? String(error),
    )

  it('publishes its genesis alone, stops, and continues where it was', async () => {
    await cluster(1)
    const node = await start()
    await until(() => node.replica.status().publishedSize === 2, 'the genesis is published')
    const before = await node.replica.checkpoint()
    await node.stop()
    const again = await start()
    expect(again.replica.status()).toMatchObject({ treeSize: 2, publishedSize: 2 })
    const after = await again.replica.checkpoint()
    const rootOf = (note: string): string => toHex(parseCheckpoint(parseNote(note).text).rootHash)
    expect(rootOf(after.checkpoint)).toBe(rootOf(before.checkpoint))
    // One change of leader, however many of role led to it.
    await until(() => again.replica.status().role === 'leader', 'it leads')
    expect((await again.metrics.leaderChangesSeen.get()).values[0]!.value).toBe(1)
    expect((await again.metrics.publishedSize.get()).values[0]!.value).toBe(2)
    const { commitIndex } = again.replica.status()
    const gauges = async () =>
      [await again.metrics.commitIndex.get(), await again.metrics.appliedIndex.get()].map(
        ({ values }) => values[0]!.value,
      )
    await eventually(async () => expect(await gauges()).toEqual([commitIndex, commitIndex]))
  })

  it('signs its last checkpoint again during startup, before it has connections', async () => {
    await cluster(2)
    const nowhere = { host: '127.0.0.1', port: 1 }
    const peers = [{ id: toHex(keys[1]!.peerId), address: nowhere, api: 'https://127.0.0.1:1' }]
    // It signs its genesis at the latest before it stops.
    await (await start({ peers })).stop()
    const faults: unknown[] = []
    const again = await start({ peers }, { onFatal: (error) => faults.push(error) })
    expect(again.replica.status()).toMatchObject({ treeSize: 2 })
    expect(faults).toEqual([])
  })

  it('closes everything that it has opened if a later step fails', async () => {
    await cluster(1)
    const taken = createServer()
    running.push({ stop: () => new Promise((resolve) => taken.close(() => resolve())) })
    await new Promise<void>((resolve) => taken.listen(0, '127.0.0.1', resolve))
    const api = { host: '127.0.0.1', port: (taken.address() as AddressInfo).port }
    // The last step of a start. The second time needs the lock of the data directory again.
    const listen = { api, peers: anyPort }
    const code = 'ERR_LISTEN_ADDRESS_IN_USE'
    expect([await failure({ listen }), await failure({ listen })]).toEqual([code, code])
    expect(await failure()).toBeUndefined()
  })

  it('refuses keys that the genesis does not list, wherever they differ', async () => {
    await cluster(1)
    for (const change of [
      { peerId: generateNodeKeys().peerId },
      { cosigner: opaque('x', 32) },
      { tls: opaque('x', 32) },
    ]) {
      const file = join(folder, `keys ${Object.keys(change)[0]}`)
      await writeNodeKeys(file, { ...keys[0]!, ...change })
      expect(await failure({ keysFile: file })).toBe('ERR_NOT_A_MEMBER')
    }
    expect(await readdir(folder)).not.toContain('data')
  })

  it('stops signing if it lost its record of signatures, and stops voting if it lost its log', async () => {
    await cluster(1)
    const node = await start()
    await until(() => node.replica.status().role === 'leader' && node.replica.status().publishedSize === 2, 'it is up')
    const { leaf } = appliedOf(await node.replica.propose({ ...(await addClient(node)), receipt: true }))
    await node.replica.receipt(leaf, 5000)
    await node.stop()
    const data = join(folder, 'data')
    await rename(join(data, 'signed-head'), join(folder, 'kept'))
    expect(await failure()).toBe('ERR_SIGNED_HEAD')
    await rename(join(folder, 'kept'), join(data, 'signed-head'))
    await rm(join(data, 'wal'), { recursive: true })
    await mkdir(join(data, 'wal'))
    expect(await failure()).toBe('ERR_WAL_LOST')
  })

  it('does not start again without its data directory, whether that is missing or empty', async () => {
    await cluster(1)
    await (await start()).stop()
    const data = join(folder, 'data')
    await rename(data, join(folder, 'kept'))
    expect(await failure()).toBe('ERR_WAL_LOST')
    await mkdir(data)
    expect(await failure()).toBe('ERR_WAL_LOST')
    // A start that refuses leaves nothing for the next one to take for data.
    expect(await readdir(data)).toEqual([])
    expect(await failure()).toBe('ERR_WAL_LOST')
    await rename(join(folder, 'kept'), data)
    expect(await failure()).toBeUndefined()
  })

  it('retries a first start that failed before the node could vote, with or without leftover files', async () => {
    await cluster(1)
    const mark = join(folder, `${toHex(keys[0]!.peerId)}.used`)
    // In the way of the mark, as a read-only folder would be.
    await mkdir(`${mark}.tmp`)
    expect(await failure()).toBe('ERR_KEYS_FILE')
    expect(await readdir(join(folder, 'data'))).toContain('identity.json')
    await rm(join(folder, 'data'), { recursive: true })
    expect(await failure()).toBe('ERR_KEYS_FILE')
    await rm(`${mark}.tmp`, { recursive: true })
    expect(await failure()).toBeUndefined()
  })

  it('starts with a marker file and an empty data directory', async () => {
    await cluster(1)
    const directory = await openDataDirectory(join(folder, 'data'), {
      cluster: clusterOf(genesis),
      peerId: keys[0]!.peerId,
    })
    await directory.close()
    await openSignedHead(join(folder, 'data', 'signed-head'), { isNew: true })
    await openKeysUsedMarker(config(), keys[0]!.peerId).set()
    expect(await failure()).toBeUndefined()
  })

  it('adds the marker file for data that predates marker files', async () => {
    await cluster(1)
    await (await start()).stop()
    const mark = join(folder, `${toHex(keys[0]!.peerId)}.used`)
    await rm(mark)
    await (await start()).stop()
    await rm(join(folder, 'data'), { recursive: true })
    expect(await failure()).toBe('ERR_WAL_LOST')
  })

  it('recognises used keys under another file name, and accepts new keys under the old name', async () => {
    await cluster(1)
    await (await start()).stop()
    await rename(join(folder, 'keys'), join(folder, 'keys.0'))
    await rename(join(folder, 'data'), join(folder, 'data.0'))
    await writeNodeKeys(join(folder, 'keys'), generateNodeKeys(undefined, { replaces: keys[0]!.peerId }))
    expect(await failure({ join: true })).toBeUndefined()
    expect(await failure({ keysFile: join(folder, 'keys.0'), dataDir: join(folder, 'new') })).toBe('ERR_WAL_LOST')
  })

  it('halts and says what it needs if a restore began the log elsewhere', async () => {
    await cluster(2)
    const faults: unknown[] = []
    const peers = [{ id: toHex(keys[1]!.peerId), address: anyPort, api: 'https://127.0.0.1:1' }]
    const node = await start({ peers }, { onFatal: (error) => faults.push(error) })
    const entry = { term: 1, index: 1, kind: 33, time: 1, bytes: 0, digest: opaque('entry', 32) }
    const append = { type: 'append', group: group0, term: 1, prevLogTerm: 0, leaderCommit: 0 } as const
    const leader = createPeerTransport({
      self: { peerId: toHex(keys[1]!.peerId), tlsSeed: keys[1]!.tls },
      cluster: clusterOf(genesis),
      listen: anyPort,
      logger: silentLogger,
    })
    running.push({ stop: () => leader.close() })
    await leader.start({
      introduction: () => ({ type: 'introduction', generation: 1, commitIndex: 1 }),
      members: () => [{ peerId: node.peerId, tlsKey: cosignerMemberOf(keys[0]!).tlsKey, address: node.peersAddress }],
      onFrame: () => {},
      onStateChange: (peer, connected) => {
        if (!connected) return
        // One that it lacks, which makes the leader look further back, or for a snapshot; then the first.
        leader.send(peer, { ...append, prevLogIndex: 9, prevLogTerm: 1, entries: [] })
        leader.send(peer, { ...append, prevLogIndex: 0, entries: [entry] })
      },
    })
    await until(() => faults.length > 0, 'it halts')
    expect(faults).toMatchObject([{ code: 'ERR_PEER_GENERATION', details: { generation: 0, theirs: 1 } }])
    expect(node.member.replicator.status().lastIndex).toBe(0)
  })

  it('halts when peers prove that a quorum signed another tree, says why, and closes', async () => {
    await cluster(3)
    const faults: unknown[] = []
    const node = await start(
      {
        peers: keys.slice(1).map(({ peerId }) => ({ id: toHex(peerId), address: anyPort, api: 'https://127.0.0.1:1' })),
      },
      { onFatal: (error) => faults.push(error) },
    )
    const names = {
      origin: origin({ name: genesis.name, cluster: clusterOf(genesis), group: group0, generation: 0 }),
      clusterName: genesis.name,
    }
    await until(() => node.replica.status().treeSize === 2, 'it has the genesis')
    const address = node.peersAddress
    for (const own of keys.slice(1)) {
      const liar = createPeerTransport({
        self: { peerId: toHex(own.peerId), tlsSeed: own.tls },
        cluster: clusterOf(genesis),
        listen: anyPort,
        logger: silentLogger,
      })
      running.push({ stop: () => liar.close() })
      await liar.start({
        introduction: () => ({ type: 'introduction', generation: 0, commitIndex: 0 }),
        members: () => [{ peerId: toHex(keys[0]!.peerId), tlsKey: cosignerMemberOf(keys[0]!).tlsKey, address }],
        onFrame: () => {},
        onStateChange: (peer, connected) => {
          if (!connected) return
          const self = { peerId: own.peerId, logKey: own.log, cosignerKey: own.cosigner }
          const lines = signLines(names, self, { size: 2, rootHash: opaque('another tree', 32) }, 1)
          liar.send(peer, { type: 'cosignatures', group: group0, ...lines })
        },
      })
    }
    await until(() => faults.length > 0, 'it halts')
    expect(faults).toHaveLength(1)
    expect(faults[0]).toBeInstanceOf(InvariantViolation)
    expect((faults[0] as InvariantViolation).details['notes']).toHaveLength(2)
    expect(node.replica.ready()).toMatchObject({ ok: false })
    await node.stop()
    await expect(fetch(node.apiUrl)).rejects.toThrow()
  })
})
