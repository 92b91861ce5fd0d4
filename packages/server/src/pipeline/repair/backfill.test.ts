import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { encode, silentLogger, sleep } from '@cipherlog/core'
import { group0, groupStart, policyChain, signedGroupStart } from '@cipherlog/format'
import { parseCheckpoint, parseNote } from '@cipherlog/merkle/verify'
import { openMemoryTrail, type TrailStore } from '@cipherlog/storage'
import { eventually } from '@cipherlog/testkit/eventually'
import { clock, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { cosignerMemberOf } from '../../host/config/keys.ts'
import { openOlderTrails } from '../../host/data/older-trails.ts'
import { nodeKeysOf, TestCluster } from '../fixtures/cluster.fixture.ts'
import { olderTreesOf } from './older-trails.ts'
import { createReplicaDisk, startAlone } from '../replica.fixture.ts'
import { TrailExchange, type TrailExchangeOptions } from './trail-exchange.ts'
import { Backfill } from './backfill.ts'

useScheduler()

let folder: string
beforeAll(async () => (folder = await mkdtemp(join(tmpdir(), 'cipherlog-older-'))))
afterAll(() => rm(folder, { recursive: true }))

it('a fetch that tries the next peer after a stop fails instead of hanging', async () => {
  const exchange = new TrailExchange({ group: group0, trail: () => undefined, send: () => true, logger: silentLogger })
  const fetchFrom = (peer: string) => exchange.source(peer).file('tile/entries/000')
  const fetched = fetchFrom('first').catch(() => fetchFrom('second'))
  exchange.stop()
  await expect(fetched).rejects.toThrow('Replica second did not send')
})

describe('the trail of a generation before a restore', () => {
  it('is fetched from the first peer that has it, and is kept', async () => {
    const disk = createReplicaDisk()
    const bench = await startAlone(await TestCluster.build(['r1'], 'values'), { entries: [], term: 0 }, disk)
    await until(() => bench.replica.status().publishedSize >= 2, 'the genesis is published')
    await bench.stop()
    const old = await openMemoryTrail(bench.ledger.treeSize, disk.trail)
    const { size: treeSize, rootHash } = parseCheckpoint(parseNote(old.checkpoint()!).text)

    const asked: string[] = []
    const exchanges = new Map<string, TrailExchange>()
    const join = (name: string, trail: TrailExchangeOptions['trail']): TrailExchange => {
      const exchange = new TrailExchange({
        group: group0,
        trail,
        send(to, header, [body = new Uint8Array(0)]) {
          if (header.type === 'trailRequest') asked.push(`${to} ${header.path}`)
          setImmediate(() => exchanges.get(to)!.receive(name, header, body))
          return true
        },
        logger: silentLogger,
      })
      exchanges.set(name, exchange)
      return exchange
    }
    const own = join('own', () => undefined)
    join('without', () => undefined)
    join('with', (generation) => (generation === 3 ? old : undefined))
    const olderTrails = await openOlderTrails(folder)
    const filling = new Backfill({
      trail: () => old,
      olderTrails,
      olderTrees: () => [{ generation: 3, treeSize, rootHash }],
      peers: () => ['without', 'with'],
      trailFromOf: () => 0,
      source: (peer, generation) => own.source(peer, generation),
      onFetched: () => {},
      onFilled: () => {},
      onFatal: (error) => {
        throw error
      },
      logger: silentLogger,
    })
    filling.tick()
    // These files are real, and so is the time that they take.
    await eventually(() => expect((filling.tick(), olderTrails.get(3)?.trailFrom)).toBe(0))
    filling.stop()
    await filling.idle()
    expect(asked.slice(0, 2)).toEqual(['without older/3/checkpoint', 'with older/3/checkpoint'])
    expect(olderTrails.get(3)!.checkpoint()).toBe(old.checkpoint())
    await olderTrails.close()
    await old.close()
    expect(await readdir(folder)).toEqual(['trail-3'])
    const again = await openOlderTrails(folder)
    expect([...again.keys()]).toEqual([3])
    await again.close()
  })

  it('is named, with its size and root, by the group start that succeeds it', () => {
    const startOf = (generation: number, treeSize: number): Uint8Array => {
      const digest = new Uint8Array(32)
      const start = encode(groupStart, {
        version: 1,
        cluster: digest,
        group: group0,
        generation,
        oldOrigin: 'old',
        end: { treeSize, rootHash: digest.fill(treeSize) },
        registryHead: { number: 0, digest },
        operatorSetVersion: 0,
        cosigners: { members: [cosignerMemberOf(nodeKeysOf('r1'))], quorum: 1 },
        possessions: [],
        startedAt: 0,
      })
      return encode(signedGroupStart, [start, [[1, 0, new Uint8Array(64)]]])
    }
    const links = [
      { event: startOf(2, 40), origin: 'a', leafIndex: 0 },
      { event: Uint8Array.of(1), origin: 'b', leafIndex: 5, transitionCheckpoint: 'note' },
      { event: startOf(3, 7), origin: 'b', leafIndex: 0 },
    ]
    const trees = olderTreesOf({ policyChain: () => encode(policyChain, [Uint8Array.of(1), links]) })
    expect(trees.map(({ generation, treeSize, rootHash }) => [generation, treeSize, rootHash[0]])).toEqual([
      [0, 40, 40],
      [2, 7, 7],
    ])
  })
})

describe('the leaves before a snapshot', () => {
  it('are fetched until a newer snapshot replaces the trail, and then the leaves before that snapshot are fetched', async () => {
    const fetched: string[] = []
    const trailOf = (name: string): TrailStore => {
      const trail = {
        trailFrom: 1024,
        marks: { openLeaves: 0 } as TrailStore['marks'],
        async backfill() {
          await new Promise(setImmediate)
          fetched.push(name)
          trail.trailFrom -= 256
        },
      }
      return trail as Partial<TrailStore> as TrailStore
    }
    let present = trailOf('first')
    const filling = new Backfill({
      trail: () => present,
      olderTrails: undefined,
      olderTrees: () => [],
      peers: () => ['peer'],
      trailFromOf: () => 0,
      source: () => ({ file: () => Promise.resolve(undefined) }),
      onFetched: () => {},
      onFilled: () => {},
      onFatal: (error) => {
        throw error
      },
      logger: silentLogger,
    })
    filling.tick()
    await filling.idle()
    filling.tick()
    await sleep(clock, 20)
    expect(fetched).toEqual(['first'])

    present = trailOf('second')
    filling.tick()
    await until(() => present.trailFrom === 0, 'the second trail is whole')
    expect(fetched).toEqual(['first', ...Array<string>(4).fill('second')])
  })
})
