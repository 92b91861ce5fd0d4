/**
 * From a stopped replica to a restored cluster: a backup without keys, an audit that rebuilds the state, a group start
 * signed by the operator, a fresh replica with keys of its own, and clients that go on.
 */
import { mkdtemp, readdir, rename, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { FoundValues } from '@cipherlog/api'
import { auditTrail, rebuildState } from '@cipherlog/audit'
import { trailDirectory } from '@cipherlog/audit/node'
import { Cipherlog, type WatchEntry, type WatchOptions } from '@cipherlog/client'
import { fromHex } from '@cipherlog/core'
import { roles, suites } from '@cipherlog/format'
import { Ledger, type LedgerOptions } from '@cipherlog/machine'
import { rootOfBatch } from '@cipherlog/merkle/batch'
import { buildGroupStart, possessionOf, signGroupStart } from '@cipherlog/registry'
import {
  backUp,
  cosignerMemberOf,
  createLogger,
  generateNodeKeys,
  openBackup,
  readNodeKeys,
  startNode,
  writeNodeKeys,
  writeRestoredData,
  type RunningNode,
} from '@cipherlog/server'
import { interceptedDial } from '../../support/intercept.ts'
import { createWorld, type World } from '../../support/world.ts'

const options: LedgerOptions = {
  evaluator: { add: () => Promise.reject(new Error('there are no vectors here')) },
  rootOfBatch,
}

const together = ['a', 'b', 'c', 'd', 'e']

describe('a cluster that is restored from a backup', () => {
  let world: World
  let folder: string
  let node: RunningNode
  const at = (name: string): string => join(folder, name)
  const start = (): Promise<RunningNode> =>
    startNode(
      {
        dataDir: at('data'),
        keysFile: at('node.keys'),
        genesisFile: at('backup/genesis.cbor'),
        listen: { api: { host: '127.0.0.1', port: 0 }, peers: { host: '127.0.0.1', port: 0 } },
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
          tickMs: 30,
          heartbeatTicks: 1,
          electionTicks: 10,
          priority: 0,
          leaseMs: 0,
          quiesceTicks: 0,
          idleMarkMs: 500,
          proofThreads: 1,
          unappliedCostMsMax: 2000,
        },
      },
      {
        logger: createLogger({ level: 'silent', pretty: false }),
        onFatal: (error) => {
          throw error
        },
      },
    )

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'cipherlog-restore-'))
    world = await createWorld({ nodes: 1 })
    // The restored log has to carry this out again, before it has an entry of its own.
    await world.log.kv('orders').erase('forgotten')
    await world.operator.createNamespace({
      name: 'parts',
      machine: 'kv',
      suite: suites.hpkeXwing,
      keyset: world.keysets.values,
    })
    await world.log.view.refresh()
    await world.log.transaction((tx) => together.forEach((name) => tx.put(world.log.kv('parts'), name, name)))
    await (await world.log.kv('orders').put('kept', { total: 1 })).receipt()
    const [replica] = world.cluster.replicas
    await replica!.stop()

    const { cluster } = world.cluster.trustPolicy
    const { peerId } = await readNodeKeys(join(world.cluster.directory, '1', 'node.keys'))
    const contents = await backUp({ dataDir: replica!.dataDirectory, cluster, peerId, to: at('backup') })
    expect(contents).toMatchObject({ envelopes: 1, olderGenerations: [] })
    await expect(backUp({ dataDir: replica!.dataDirectory, cluster, peerId, to: at('backup') })).rejects.toMatchObject({
      code: 'ERR_BACKUP_FOLDER',
    })

    const backup = await openBackup(at('backup'))
    const { trustPolicy } = world.cluster
    const rebuilt = await rebuildState(trailDirectory(backup.trail), { trustPolicy, wrapsOf: backup.wrapsOf })
    expect(rebuilt.report).toMatchObject({ valid: true, complete: true, treeSize: contents.treeSize })
    const state = rebuilt.state!
    const old = (await Ledger.open(state, options))!
    const keys = generateNodeKeys()
    const startBytes = buildGroupStart({
      log: { ...old, cluster, origin: old.origin, operatorSetVersion: 0 },
      end: { treeSize: old.treeSize, rootHash: fromHex(rebuilt.report.rootHash!) },
      registryHead: old.registry.head,
      cosigners: { members: [cosignerMemberOf(keys)], quorum: 1 },
      possessions: [[0, possessionOf(keys.answer, roles.answer, cluster)]],
      startedAt: Math.max(Date.now(), old.logTime),
    })
    const signed = signGroupStart(startBytes, [world.cluster.operator])
    const { leaf, closed } = await Ledger.startGeneration(state, signed, rebuilt.policyChain!, options)
    const olderTrails = [...backup.olderTrails, { generation: 0, path: backup.trail }]
    const parts = { cluster, peerId: keys.peerId, started: { state, leaf, closed }, olderTrails }
    await writeRestoredData({ dataDir: at('data'), ...parts })
    await expect(writeRestoredData({ dataDir: at('data'), ...parts })).rejects.toMatchObject({
      code: 'ERR_DATA_DIR_USED',
    })

    await writeNodeKeys(at('node.keys'), keys)
    node = await start()
  })
  afterAll(async () => {
    await node?.stop()
    await world?.close()
    await rm(folder, { recursive: true, force: true })
  })

  test('holds no key and no signed head in its backup', async () => {
    expect((await readdir(at('backup'))).sort()).toEqual(['envelopes', 'genesis.cbor', 'trail'])
    const files = await readdir(at('backup/trail'), { recursive: true })
    expect(files.filter((name) => /key|signed|wal|lock/.test(name))).toEqual([])
  })

  test('serves excerpts of older bundles to a client whose cache is full', async () => {
    let last: unknown
    const dial = interceptedDial(({ method }, send) => (method === 'values' ? (last = send()) : send()))
    const log = await world.connect({ endpoints: [node.apiUrl], dial, bundleCacheBytesMax: 1 })
    for (const name of together) expect((await log.kv('parts').get(name))?.value).toBe(name)
    expect(((await last) as FoundValues).values[0]!.leaf).toMatchObject({
      generation: 0,
      excerpt: expect.any(Uint8Array),
    })
    await log.close()
  })

  test('serves older values with proofs from the old tree, accepts new commands, and passes a full audit', async () => {
    const { trustPolicy } = world.cluster
    const log = await Cipherlog.connect({ endpoints: [node.apiUrl], trustPolicy, keyring: world.keyring })
    try {
      expect(log.origin.endsWith('/1')).toBe(true)
      const kept = await log.kv('orders').get('kept')
      expect(kept).toMatchObject({ value: { total: 1 } })
      expect(kept!.position).toMatch(/\/0#\d+\.\d+$/)
      const done = await log.kv('orders').put('kept', { total: 2 })
      await done.receipt()
      expect(await log.kv('orders').get('kept')).toMatchObject({ value: { total: 2 }, position: done.position })
    } finally {
      await log.close()
    }
    const report = await auditTrail(trailDirectory(at('data/trail')), {
      trustPolicy,
      olderGenerations: [trailDirectory(at('data/trail-0'))],
    })
    expect(report.problems).toEqual([])
    expect(report).toMatchObject({ valid: true, complete: true })
  })

  test('reads the old log and continues into the new one, also after any position', async () => {
    const { trustPolicy } = world.cluster
    const log = await Cipherlog.connect({ endpoints: [node.apiUrl], trustPolicy, keyring: world.keyring })
    const read = async (options: WatchOptions, count: number): Promise<WatchEntry[]> => {
      const entries: WatchEntry[] = []
      for await (const entry of log.watch({ namespace: 'orders', signal: AbortSignal.timeout(10_000), ...options })) {
        entries.push(entry)
        if (entries.length === count) break
      }
      return entries
    }
    try {
      const { position } = await log.kv('orders').put('kept', { total: 3 })
      const [erasure, ...entries] = await read({}, 4)
      expect(erasure!.value).toBeUndefined()
      expect(entries.map(({ value }) => value)).toEqual([{ total: 1 }, { total: 2 }, { total: 3 }])
      expect(entries.map((entry) => entry.position.split('#')[0]!.slice(-2))).toEqual(['/0', '/1', '/1'])
      expect(entries[2]!.position).toBe(position)
      for (const entry of entries) expect((await entry.receipt()).position).toBe(entry.position)
      const rest = await read({ after: entries[0]!.position }, 2)
      expect(rest.map((entry) => entry.position)).toEqual(entries.slice(1).map((entry) => entry.position))

      const { treeSize } = node.replica.status()
      const beyond = { code: 'ERR_NOT_FOUND', details: { treeSize: String(treeSize) } }
      await expect(read({ from: treeSize + 30 }, 1)).rejects.toMatchObject(beyond)
      const old = log.replicas.connection()
      const { leaf } = entries[0]!
      const { signed } = await old.leaf(leaf, 0)
      expect(signed).toEqual((await entries[0]!.receipt()).bundle)
      await expect(old.leaf(leaf, 7)).rejects.toMatchObject({ code: 'ERR_TRAIL_NOT_HERE' })
      // As clients ask that know of no generations: they mean the newest.
      for await (const first of old.watch({ fromLeaf: 0, namespace: undefined }, new AbortController().signal)) {
        expect(first.record).toEqual((await old.leaf(0, 1)).record)
        break
      }
    } finally {
      await log.close()
    }
  })

  test('resumes where it stopped after a restart', async () => {
    const { treeSize } = node.replica.status()
    expect(treeSize).toBeGreaterThan(2)
    await node.stop()
    node = await start()
    expect(node.replica.status()).toMatchObject({ generation: 1, treeSize })
  })

  test.each(['trail', 'state'])('recovers completely if its %s is lost', async (part) => {
    await expect.poll(() => readdir(at('data/snapshots'))).not.toEqual([])
    const { treeSize } = node.replica.status()
    await node.stop()
    await rm(at(`data/${part}`), { recursive: true })
    node = await start()
    expect(node.replica.status()).toMatchObject({ generation: 1, trailFrom: 0 })
    // The log is applied again from the snapshot on, and its trail written behind.
    const report = () =>
      auditTrail(trailDirectory(at('data/trail')), {
        trustPolicy: world.cluster.trustPolicy,
        olderGenerations: [trailDirectory(at('data/trail-0'))],
      })
    await expect.poll(report).toMatchObject({ problems: [], valid: true, complete: true })
    expect((await report()).treeSize).toBeGreaterThanOrEqual(treeSize)
  })

  test('does not begin with the genesis if its state and every snapshot are lost', async () => {
    await node.stop()
    for (const part of ['state', 'snapshots']) await rename(at(`data/${part}`), at(`${part}.aside`))
    await expect(start()).rejects.toMatchObject({ code: 'ERR_SNAPSHOT_LOST' })
    for (const part of ['state', 'snapshots']) {
      await rm(at(`data/${part}`), { recursive: true })
      await rename(at(`${part}.aside`), at(`data/${part}`))
    }
    node = await start()
    expect(node.replica.status()).toMatchObject({ generation: 1 })
  })

  test('runs without the old trail, and reports only older data as unavailable', async () => {
    await node.stop()
    await rename(at('data/trail-0'), at('trail-0.aside'))
    node = await start()
    const { trustPolicy } = world.cluster
    const log = await Cipherlog.connect({ endpoints: [node.apiUrl], trustPolicy, keyring: world.keyring })
    try {
      expect(await log.kv('orders').get('kept')).toMatchObject({ value: { total: 3 } })
      await expect(log.replicas.connection().leaf(0, 0)).rejects.toMatchObject({ code: 'ERR_TRAIL_NOT_HERE' })
    } finally {
      await log.close()
    }
  })
})
