import { beforeEach, describe, expect, it } from 'vitest'
import { silentLogger, encode, equalBytes, utf8, VerificationError } from '@cipherlog/core'
import { batchRecord, snapshotChunkBytes, type SnapshotPair } from '@cipherlog/format'
import { openMemorySnapshots, type SnapshotStore, type StoredSnapshot } from '@cipherlog/storage'
import type { Configuration, OfferedSnapshot } from '../../../../packages/server/src/replicator.ts'
import type { NewSnapshotRequest } from '../../../../packages/server/src/pipeline/snapshots/own-snapshots.ts'
import { DiskReserve } from '../../../../packages/server/src/pipeline/space/disk-reserve.ts'
import {
  SnapshotFetcher,
  type SnapshotProblem,
} from '../../../../packages/server/src/pipeline/snapshots/snapshot-fetcher.ts'
import {
  SnapshotServer,
  type SnapshotReply,
  type SnapshotRequest,
} from '../../../../packages/server/src/pipeline/snapshots/snapshot-server.ts'

const cluster = new Uint8Array(32).fill(1)
const group = new Uint8Array(16)
const peer = (fill: number): Uint8Array => new Uint8Array(16).fill(fill)
const configuration: Configuration = {
  voters: ['a', 'b', 'c'],
  learners: [],
  votersOutgoing: [],
  learnersNext: [],
  autoLeave: false,
}

/** A snapshot of three chunks, made here; `flavour` changes its content. */
async function snapshotIn(store: SnapshotStore, flavour = 0): Promise<StoredSnapshot> {
  const record = encode(batchRecord, {
    kind: 5,
    group,
    logIndex: 9,
    logTime: 1000,
    firstLeaf: 6,
    leafCount: 3,
    batchRoot: cluster,
    registryHead: { number: 0, digest: cluster },
    rulesVersion: 1,
  })
  async function* pairs(): AsyncGenerator<SnapshotPair> {
    for (const name of ['k1', 'k2', 'k3']) yield [utf8(name), new Uint8Array(snapshotChunkBytes - 100).fill(flavour)]
  }
  return store.write(
    {
      cluster,
      group,
      generation: 0,
      index: 9,
      term: 2,
      time: 1000,
      confState: { voters: [peer(1)], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false },
      treeSize: 10,
      rootHash: cluster,
      batchRecord: record,
    },
    pairs(),
  )
}

describe('SnapshotFetcher', () => {
  let store: SnapshotStore
  let problems: SnapshotProblem[]
  let asked: [to: string, request: SnapshotRequest | NewSnapshotRequest][]
  let servers: Map<string, SnapshotServer>
  let fetcher: SnapshotFetcher
  let listed: string[]
  let unreachable: string[]
  let check: (snapshot: StoredSnapshot) => Promise<boolean>
  /** Changes the messages of a peer on their way. */
  let spoil: (from: string, reply: SnapshotReply, body: Uint8Array) => Uint8Array | undefined
  const faults: unknown[] = []

  /** Peers with a snapshot each. */
  async function peers(flavours: Readonly<Record<string, number>>): Promise<Map<string, StoredSnapshot>> {
    const made = new Map<string, StoredSnapshot>()
    for (const [name, flavour] of Object.entries(flavours)) {
      const snapshots = await openMemorySnapshots()
      made.set(name, await snapshotIn(snapshots, flavour))
      servers.set(
        name,
        new SnapshotServer({
          group,
          snapshots,
          send: (_to, reply, body) => {
            const bytes = spoil(name, reply, body[0] ?? new Uint8Array(0))
            if (bytes !== undefined) setImmediate(() => fetcher.receive(name, reply, bytes))
          },
          logger: silentLogger,
          onDamaged: () => {},
          onFatal: (error) => faults.push(error),
        }),
      )
    }
    return made
  }
  const offerOf = ({ digest }: StoredSnapshot): OfferedSnapshot => ({ index: 9, digest, configuration })
  async function outcome(fetched: Promise<boolean>): Promise<boolean> {
    let done = false
    void fetched.finally(() => (done = true))
    for (let turn = 0; turn < 4000 && !done; turn++) {
      if (turn % 4 === 0) fetcher.tick()
      await new Promise((resolve) => setImmediate(resolve))
    }
    return fetched
  }

  beforeEach(async () => {
    store = await openMemorySnapshots()
    problems = []
    asked = []
    servers = new Map()
    check = () => Promise.resolve(true)
    spoil = (_from, _reply, body) => body
    faults.length = 0
    listed = []
    unreachable = []
    fetcher = new SnapshotFetcher({
      selfId: 'me',
      cluster,
      group,
      snapshots: store,
      reserve: new DiskReserve(),
      connected: (name) => servers.has(name),
      isUnreachable: (name) => unreachable.includes(name),
      listedWith: () => listed,
      send: (to, request) => {
        asked.push([to, request])
        const server = servers.get(to)
        if (request.type !== 'snapshotWish') setImmediate(() => server?.receive('me', request))
        return server !== undefined
      },
      check: (snapshot) => check(snapshot),
      bytesPerSecond: 1 << 30,
      tickMs: 100,
      logger: silentLogger,
      onProblem: (problem) => problems.push(problem),
      onChunk: () => {},
      onFatal: (error) => faults.push(error),
    })
  })

  it('fetches, chunk by chunk, the snapshot that a majority of the voters report', async () => {
    const made = await peers({ a: 0, b: 0 })
    expect(await outcome(fetcher.fetch(offerOf(made.get('a')!), 'a'))).toBe(true)
    expect(store.list().map(({ digest }) => digest)).toEqual([made.get('a')!.digest])
    const chunks = asked.flatMap(([, request]) => (request.type === 'chunkRequest' ? [request.chunk] : []))
    expect(chunks.filter((chunk) => chunk !== undefined).sort()).toEqual([0, 1, 2])
    expect([problems, faults]).toEqual([[], []])
  })

  it('does not trust a single voter out of three, and asks that voter for a new snapshot', async () => {
    const made = await peers({ a: 0 })
    expect(await outcome(fetcher.fetch(offerOf(made.get('a')!), 'a'))).toBe(false)
    expect(asked.filter(([, { type }]) => type !== 'snapshotQuery')).toEqual([['a', { type: 'snapshotWish', group }]])
    expect(store.list()).toEqual([])
  })

  describe('for a voter', () => {
    const offer = ({ digest }: StoredSnapshot, ...others: string[]): OfferedSnapshot => ({
      index: 9,
      digest,
      configuration: { ...configuration, voters: ['me', ...others] },
    })
    /** Ticks until the fetch ends. */
    async function ticksUntil(fetched: Promise<boolean>, isFetched = true): Promise<number> {
      let ticks = 0
      const tick = fetcher.tick.bind(fetcher)
      fetcher.tick = () => (ticks++, tick())
      expect(await outcome(fetched)).toBe(isFetched)
      return ticks
    }

    it('does not count itself: one of two replicas needs the other, and one of four needs two others', async () => {
      const made = await peers({ a: 0, b: 0 })
      expect(await ticksUntil(fetcher.fetch(offer(made.get('a')!, 'a'), 'a'))).toBeLessThan(50)
      await store.remove(made.get('a')!.digest)
      expect(await ticksUntil(fetcher.fetch(offer(made.get('a')!, 'a', 'b', 'c'), 'a'))).toBeLessThan(50)
      expect(asked.filter(([to]) => to === 'me')).toEqual([])
    })

    it.each([
      { others: ['a'], up: ['a'] },
      { others: ['a', 'b'], up: ['a', 'b'] },
      { others: ['a', 'b'], up: ['a'] },
    ])(
      'fetches the newer snapshot if $up of the peers $others have replaced the offered one',
      async ({ others, up }) => {
        const first = (await peers({ a: 0 })).get('a')!
        const again = await peers(Object.fromEntries(up.map((name) => [name, 1])))
        expect(await outcome(fetcher.fetch(offer(first, ...others), 'a'))).toBe(true)
        expect(store.list().map(({ digest }) => digest)).toEqual([again.get('a')!.digest])
      },
    )

    it.each(['manifest', 'chunks'])('soon gives up a snapshot whose %s its only source has removed', async (part) => {
      const made = await peers({ a: 0 })
      spoil = (_from, reply, body) =>
        reply.type === 'chunk' && (part === 'manifest' || reply.chunk !== undefined) ? new Uint8Array(0) : body
      expect(await ticksUntil(fetcher.fetch(offer(made.get('a')!, 'a', 'b'), 'a'), false)).toBeLessThan(150)
    })

    it('waits once for a redial of an unreachable voter, also if the first snapshot is removed', async () => {
      const made = await peers({ a: 0 })
      unreachable = ['b']
      const keep = spoil
      spoil = (_from, reply, body) => (reply.type === 'chunk' ? new Uint8Array(0) : body)
      const first = fetcher.fetch(offer(made.get('a')!, 'a', 'b'), 'a')
      for (let tick = 0; tick < 19; tick++) fetcher.tick()
      expect(asked.filter(([, { type }]) => type === 'chunkRequest')).toEqual([])
      expect(await ticksUntil(first, false)).toBeLessThan(20)
      spoil = keep
      expect(await ticksUntil(fetcher.fetch(offer(made.get('a')!, 'a', 'b'), 'a'))).toBeLessThan(20)
    })

    it('waits for a redial again if an offer comes long after a failed fetch', async () => {
      const made = await peers({ a: 0 })
      unreachable = ['b']
      check = () => Promise.resolve(false)
      for (let incident = 0; incident < 2; incident++) {
        expect(await ticksUntil(fetcher.fetch(offer(made.get('a')!, 'a', 'b'), 'a'), false)).toBeGreaterThan(19)
        for (let tick = 0; tick < 200; tick++) fetcher.tick()
      }
    })

    it.each(['connected', 'being dialled'])('gives a voter that is %s the whole time in each fetch', async (state) => {
      const made = await peers(state === 'connected' ? { a: 0, b: 1 } : { a: 0 })
      unreachable = ['c']
      spoil = (from, _reply, body) => (from === 'b' ? undefined : body)
      check = () => Promise.resolve(false)
      for (let round = 0; round < 2; round++)
        expect(await ticksUntil(fetcher.fetch(offer(made.get('a')!, 'a', 'b', 'c'), 'a'), false)).toBeGreaterThan(99)
    })

    it('takes no contradicted snapshot, and soon has asked often enough for the voters to repair theirs', async () => {
      const made = await peers({ a: 0, b: 1 })
      unreachable = ['c']
      expect(await ticksUntil(fetcher.fetch(offer(made.get('a')!, 'a', 'b', 'c'), 'a'), false)).toBeLessThan(100)
      expect(asked.filter(([to]) => to === 'b').length).toBeGreaterThanOrEqual(30)
      expect(asked.filter(([, { type }]) => type !== 'snapshotQuery')).toEqual([['a', { type: 'snapshotWish', group }]])
    })

    it.each(['before it is chosen', 'during the download'])('leaves a source that fails %s', async (when) => {
      const made = await peers({ a: 0 })
      spoil = (_from, reply, body) => {
        if (when === 'during the download' && (reply.type !== 'chunk' || reply.chunk === undefined)) return body
        servers.delete('a')
        unreachable = ['a']
        return undefined
      }
      const others = when === 'during the download' ? ['a'] : ['a', 'b']
      expect(await ticksUntil(fetcher.fetch(offer(made.get('a')!, ...others), 'a'), false)).toBeLessThan(40)
    })

    it('waits for a slow source, although another has removed the snapshot', async () => {
      const made = await peers({ a: 0, b: 0 })
      let lost = 0
      spoil = (from, reply, body) => {
        if (reply.type !== 'chunk') return body
        return from === 'a' ? new Uint8Array(0) : lost++ < 3 ? undefined : body
      }
      expect(await outcome(fetcher.fetch(offer(made.get('a')!, 'a', 'b'), 'a'))).toBe(true)
    })

    it('keeps its download while the last source reconnects', async () => {
      const made = await peers({ a: 0, b: 0 })
      const away = servers.get('b')!
      let refusals = 0
      spoil = (from, reply, body) => {
        if (from === 'b' || reply.type !== 'chunk' || reply.chunk === undefined) return body
        if (++refusals < 5) servers.delete('b')
        else servers.set('b', away)
        return new Uint8Array(0)
      }
      expect(await ticksUntil(fetcher.fetch(offer(made.get('a')!, 'a', 'b'), 'a'))).toBeGreaterThan(40)
    })

    it('accepts an unconfirmed snapshot that is taken again after the delay', async () => {
      const made = await peers({ a: 0 })
      let again: ReturnType<typeof peers> | undefined
      spoil = (_from, reply, body) => {
        if (reply.type !== 'chunk' || !equalBytes(reply.digest, made.get('a')!.digest)) return body
        again ??= peers({ a: 1 })
        return undefined
      }
      expect(await outcome(fetcher.fetch(offer(made.get('a')!, 'a', 'b'), 'a'))).toBe(true)
      expect(store.list()).toMatchObject([{ digest: (await again)!.get('a')!.digest }])
    })

    it('keeps the latest of several snapshots at the same log index', async () => {
      await snapshotIn(store, 0)
      const { digest } = await snapshotIn(store, 1)
      await store.prune(1)
      expect(store.list()).toMatchObject([{ digest }])
    })

    it('accepts, after a delay, a snapshot that too few replicas confirm and none contradicts', async () => {
      const made = await peers({ a: 0 })
      expect(await ticksUntil(fetcher.fetch(offer(made.get('a')!, 'a', 'b', 'c', 'd'), 'a'))).toBeGreaterThanOrEqual(
        100,
      )
      await store.remove(made.get('a')!.digest)
      await peers({ b: 1 })
      expect(await outcome(fetcher.fetch(offer(made.get('a')!, 'a', 'b', 'c', 'd'), 'a'))).toBe(false)
    })
  })

  it.each([
    ['takes the snapshot of the only voter that is still listed', ['a', 'me'], true],
    ['waits for a silent voter that is still listed', ['a', 'b', 'me'], false],
    ['ignores a listing from before it joined', ['a'], false],
  ])('%s', async (_, replicas, isFetched) => {
    const made = await peers({ a: 0 })
    listed = replicas
    expect(await outcome(fetcher.fetch(offerOf(made.get('a')!), 'a'))).toBe(isFetched)
  })

  it('needs a majority of both configurations while they are joint', async () => {
    const made = await peers({ a: 0, b: 0 })
    const joint = { ...configuration, votersOutgoing: ['c', 'd', 'e'] }
    expect(await outcome(fetcher.fetch({ ...offerOf(made.get('a')!), configuration: joint }, 'a'))).toBe(false)
    expect(store.list()).toEqual([])
  })

  it("fetches the majority's snapshot instead of a differing offered one, and reports the mismatch", async () => {
    const made = await peers({ a: 7, b: 0, c: 0 })
    expect(await outcome(fetcher.fetch(offerOf(made.get('a')!), 'a'))).toBe(true)
    expect(store.list().map(({ digest }) => digest)).toEqual([made.get('b')!.digest])
    expect(problems).toEqual(['digest'])
    expect(asked.some(([to, request]) => to === 'a' && request.type === 'chunkRequest')).toBe(false)
  })

  it('fetches a corrupt or missing chunk from another peer', async () => {
    const made = await peers({ a: 0, b: 0, c: 0 })
    let spoiled = 0
    spoil = (from, reply, body) => {
      if (from === 'c' || reply.type !== 'chunk' || reply.chunk === undefined) return body
      spoiled++
      return from === 'a' ? body.with(5, body[5]! ^ 1) : new Uint8Array(0)
    }
    expect(await outcome(fetcher.fetch(offerOf(made.get('a')!), 'a'))).toBe(true)
    expect(spoiled).toBeGreaterThan(0)
    expect(problems.every((problem) => problem === 'chunk')).toBe(true)
    await Array.fromAsync(store.pairs(made.get('a')!.digest))
  })

  it('accepts only the manifest that matches the digest', async () => {
    const made = await peers({ a: 0, b: 0 })
    spoil = (from, reply, body) =>
      from === 'a' && reply.type === 'chunk' && reply.chunk === undefined ? body.with(5, body[5]! ^ 1) : body
    expect(await outcome(fetcher.fetch(offerOf(made.get('a')!), 'a'))).toBe(true)
    expect(problems.filter((problem) => problem !== 'manifest')).toEqual([])
  })

  it('asks again for what is lost on the way', async () => {
    const made = await peers({ a: 0, b: 0 })
    let count = 0
    spoil = (_from, _reply, body) => (count++ % 2 === 0 ? undefined : body)
    expect(await outcome(fetcher.fetch(offerOf(made.get('a')!), 'a'))).toBe(true)
    expect(count).toBeGreaterThan(5)
  })

  it('discards a snapshot with invalid content, and keeps one that cannot be used yet', async () => {
    const made = await peers({ a: 0, b: 0 })
    check = () => Promise.reject(new VerificationError('ERR_SNAPSHOT_STATE', 'It has another cell root.'))
    expect(await outcome(fetcher.fetch(offerOf(made.get('a')!), 'a'))).toBe(false)
    expect([problems, store.list()]).toEqual([['content'], []])
    check = () => Promise.resolve(false)
    expect(await outcome(fetcher.fetch(offerOf(made.get('a')!), 'a'))).toBe(false)
    expect(store.list()).toHaveLength(1)
    const before = asked.length
    check = (snapshot) => Promise.resolve(equalBytes(snapshot.digest, made.get('a')!.digest))
    expect(await outcome(fetcher.fetch(offerOf(made.get('a')!), 'a'))).toBe(true)
    expect(asked.slice(before).filter(([, request]) => request.type === 'chunkRequest')).toEqual([])
  })

  it('stops at a fault of its own disk', async () => {
    const made = await peers({ a: 0, b: 0 })
    check = () => Promise.reject(new TypeError('a bug'))
    void fetcher.fetch(offerOf(made.get('a')!), 'a')
    for (let turn = 0; turn < 400 && faults.length === 0; turn++) await new Promise((resolve) => setImmediate(resolve))
    expect(faults).toHaveLength(1)
    fetcher.stop()
  })
})
