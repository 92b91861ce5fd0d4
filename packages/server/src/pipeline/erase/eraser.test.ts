import { CipherlogError, decode, encode, every, silentLogger, sleep, toHex, utf8 } from '@cipherlog/core'
import { commandArguments, erasureStatement, group0, signedErasureStatement, suites } from '@cipherlog/format'
import type { Proposal } from '@cipherlog/machine'
import {
  createMemoryDisk,
  createMemoryWal,
  openMemorySnapshots,
  replaceFile,
  type MemoryDisk,
} from '@cipherlog/storage'
import { Writer } from '@cipherlog/testkit/paper-cluster'
import { opaque } from '@cipherlog/testkit/paper-keys'
import { clock, poll, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { expect, it, vi } from 'vitest'
import { idOf, TestCluster } from '../fixtures/cluster.fixture.ts'
import { createMemberDisk, openMemoryMember } from '../fixtures/member.fixture.ts'
import { inMemoryMarker } from '../marker.ts'
import { Eraser, type EraserOptions } from './eraser.ts'

useScheduler()

const head = { namespace: 'orders', op: 'erase', keyset: idOf('records'), suite: suites.hpkeXwing }

/** A replica alone in its cluster, on disks in memory that outlive it. */
class Disks {
  readonly log = createMemoryDisk()
  readonly member = createMemberDisk()
  readonly #cluster: TestCluster

  constructor(cluster: TestCluster) {
    this.#cluster = cluster
  }

  async start() {
    const wal = createMemoryWal({ identity: { cluster: this.#cluster.id, peerId: idOf('r1') } }, this.log)
    const contents = await wal.open()
    const options = { cluster: this.#cluster, group: group0, wal, contents, disk: this.member }
    const member = await openMemoryMember(options)
    const stopTicks = every(clock, 5, () => member.tick())
    member.start()
    await until(() => member.replicator.leadingSince() !== undefined, 'it leads')
    return {
      member,
      wal,
      propose: (proposal: Proposal) => member.replica.propose({ ...proposal, receipt: true }),
      async stop() {
        stopTicks()
        await member.stop()
        await wal.close()
      },
    }
  }

  /** The stores that hold these bytes anywhere. */
  async holding(wanted: Uint8Array): Promise<string[]> {
    const bytes = Buffer.from(wanted)
    const inFiles = async (disk: MemoryDisk): Promise<boolean> => {
      const files = await Promise.all(disk.paths().map((path) => disk.readFile(path)))
      return files.some((file) => file !== undefined && Buffer.from(file).includes(bytes))
    }
    const inState = [...this.member.state.values()].some((value) => Buffer.from(value).includes(bytes))
    const { snapshots, trail } = this.member
    const found = [await inFiles(this.log), await inFiles(snapshots), await inFiles(trail), inState]
    return ['log', 'snapshots', 'trail', 'state'].filter((_, i) => found[i])
  }
}

it("no byte of an erased body or wrap stays on a replica's disk, and everything else survives a restart", async () => {
  const cluster = await TestCluster.build(['r1'], 'values', 3, 8)
  const disks = new Disks(cluster)
  const first = await disks.start()
  for (const event of cluster.setup) await first.propose(event)
  await first.propose(cluster.event(cluster.addClient('dpo', [{ namespaces: '*', operations: ['erase'] }])))
  const [alice, dpo] = [new Writer(cluster.fixture), new Writer(cluster.fixture, 'dpo')]
  for (const writer of [alice, dpo]) await first.propose(writer.open())
  const [envelope, ofAda] = [alice.envelope(), alice.envelope({ subject: 'ada', count: 3 })]
  await first.propose(alice.bundle([envelope, ofAda]))
  const bodies = {
    old: opaque('old', 700),
    new: opaque('new', 90),
    ada: opaque('of ada', 300),
    kept: opaque('kept', 80),
  }
  const put = (name: string, body: Uint8Array, id = envelope.id) => alice.put(name, id, {}, body)
  await first.propose(alice.bundle([put('a', bodies.old), put('b', bodies.kept)]))
  await first.propose(alice.bundle([put('a', bodies.new), put('c', bodies.ada, ofAda.id)]))
  // Enough for a snapshot that has them too.
  for (let i = 0; i < 6; i++) await first.propose(alice.bundle([put(`${i}`, opaque(`${i}`, 80))]))
  const { ciphertext: wrap } = { ciphertext: opaque('wrap 2', 48) }
  while ((await disks.holding(wrap)).length < 3) await sleep(clock, 5)
  for (const body of Object.values(bodies)) {
    // The trail follows the log.
    while (!(await disks.holding(body)).includes('trail')) await sleep(clock, 5)
    expect(await disks.holding(body)).toContain('log')
  }

  const erase = dpo.command({ ...head, key: opaque('key a', 33) }, {})
  const forget = dpo.command({ ...head, args: encode(commandArguments, { subject: utf8('ada') }) }, {})
  await first.propose(dpo.bundle([erase, forget]))
  await until(() => first.member.erasures().statement !== undefined, 'it is done')
  for (const gone of [bodies.old, bodies.new, bodies.ada, wrap]) expect(await disks.holding(gone)).toEqual([])
  expect(await disks.holding(bodies.kept)).toContain('trail')
  const { treeSize } = first.member.ledger
  await first.stop()

  const second = await disks.start()
  expect(second.member.ledger.treeSize).toBeGreaterThanOrEqual(treeSize)
  const names = ['a', 'b', 'c'].map((name) => second.member.ledger.reads.value('orders', opaque(`key ${name}`, 33)))
  expect(names.map((value) => value !== undefined)).toEqual([false, true, false])
  await second.propose(alice.bundle([put('a', opaque('again', 80))]))
  for (const gone of [bodies.old, bodies.new, bodies.ada, wrap]) expect(await disks.holding(gone)).toEqual([])
  await second.stop()
})

/** A replica whose snapshot holds `body` under the name `a`. */
async function withSnapshotOf(body: Uint8Array) {
  const cluster = await TestCluster.build(['r1'], 'values', 3)
  const disks = new Disks(cluster)
  const running = await disks.start()
  const { member, propose } = running
  for (const event of cluster.setup) await propose(event)
  await propose(cluster.event(cluster.addClient('dpo', [{ namespaces: '*', operations: ['erase'] }])))
  const [alice, dpo] = [new Writer(cluster.fixture), new Writer(cluster.fixture, 'dpo')]
  for (const writer of [alice, dpo]) await propose(writer.open())
  const envelope = alice.envelope()
  await propose(alice.bundle([envelope]))
  await propose(alice.bundle([alice.put('a', envelope.id, {}, body)]))
  await member.ownSnapshots.request(true)
  await until(() => member.replicator.status().snapshotIndex > 0, 'it has a snapshot')
  await running.stop()
  const store = await openMemorySnapshots(disks.member.snapshots)
  return { disks, dpo, store, snapshot: store.list()[0]! }
}

it.each(['intact', 'damaged'])('an erasure reaches an abandoned download whose manifest is %s', async (manifest) => {
  const body = opaque('old', 700)
  const { disks, dpo, store, snapshot } = await withSnapshotOf(body)
  const download = await store.download(snapshot.digest, snapshot.manifestBytes)
  await download.put(0, await store.readChunk(snapshot.digest, 0))
  await store.close()
  if (manifest === 'damaged') disks.member.snapshots.damage('incoming/manifest', (bytes) => bytes.subarray(1))

  const running = await disks.start()
  await running.propose(dpo.bundle([dpo.command({ ...head, key: opaque('key a', 33) }, {})]))
  await until(() => running.member.erasures().statement !== undefined, 'it is done')
  expect(await disks.holding(body)).toEqual([])
  await running.stop()
})

it('a snapshot that proves damaged when a peer asks for it is taken again', async () => {
  const { disks, snapshot } = await withSnapshotOf(opaque('old', 700))
  const { digest } = snapshot
  const path = `${toHex(digest)}/stream`
  const intact = (await disks.member.snapshots.readFile(path))!.slice()
  const running = await disks.start()
  disks.member.snapshots.damage(path, (bytes) => bytes.with(9, bytes[9]! ^ 1))
  running.member.ownSnapshots.receive(toHex(idOf('r2')), { type: 'chunkRequest', group: group0, digest, chunk: 0 })
  // The log is idle, so the new snapshot equals the old one.
  await poll(() => disks.member.snapshots.readFile(path)).toEqual(intact)
  await running.stop()
})

it('a backfill that a lost leaf holds up still takes the older leaves, and an erasure reaches them', async () => {
  const cluster = await TestCluster.build(['r1'], 'values', 3)
  const disks = new Disks(cluster)
  const first = await disks.start()
  for (const event of cluster.setup) await first.propose(event)
  await first.propose(cluster.event(cluster.addClient('dpo', [{ namespaces: '*', operations: ['erase'] }])))
  const [alice, dpo] = [new Writer(cluster.fixture), new Writer(cluster.fixture, 'dpo')]
  for (const writer of [alice, dpo]) await first.propose(writer.open())
  const envelope = alice.envelope()
  await first.propose(alice.bundle([envelope]))
  const body = opaque('old', 700)
  await first.propose(alice.bundle([alice.put('a', envelope.id, {}, body)]))
  while (first.member.ledger.treeSize < 520)
    await first.member.replica.propose({ ...alice.bundle([alice.put('b', envelope.id)]), receipt: false })
  await first.propose(alice.bundle([alice.put('b', envelope.id)]))
  // A receipt comes before the state is written, and a gap must end below the state's size.
  await until(() => first.member.replica.status().publishedSize >= 520, 'the leaves are published')
  await first.stop()
  const { trail } = disks.member
  trail.damage('tile/bundle/001', (bytes) => bytes.with(5000, bytes[5000]! ^ 1))
  await replaceFile(trail, 'trail-from', utf8('512\n'))

  const second = await disks.start()
  await second.propose(dpo.bundle([dpo.command({ ...head, key: opaque('key a', 33) }, {})]))
  await poll(() => disks.holding(body)).not.toContain('trail')
  expect([second.member.trail.trailFrom, second.member.erasures().step]).toEqual([512, 'trail'])
  await second.stop()
})

it('a stream of erasures is carried out in rounds, which rest four times as long as they take', async () => {
  const cluster = await TestCluster.build(['r1'], 'values', 3)
  const disks = new Disks(cluster)
  const { member, wal, propose, stop } = await disks.start()
  for (const event of cluster.setup) await propose(event)
  await propose(cluster.event(cluster.addClient('dpo', [{ namespaces: '*', operations: ['erase'] }])))
  const dpo = new Writer(cluster.fixture, 'dpo')
  await propose(dpo.open())
  // Each round takes four seconds of simulated time.
  let rounds = 0
  const purge = wal.purge.bind(wal)
  wal.purge = async () => {
    rounds++
    await sleep(clock, 4000)
    return purge()
  }
  const signedLeaves = new Set<number>()
  for (const end = clock.monotonic() + 55_000; clock.monotonic() < end;) {
    await propose(dpo.bundle([dpo.command({ ...head, key: opaque('key a', 33) }, {})]))
    await sleep(clock, 500)
    const { statement } = member.erasures()
    if (statement !== undefined)
      signedLeaves.add(decode(erasureStatement, decode(signedErasureStatement, statement)[0]).leaf)
  }
  expect([rounds, signedLeaves.size]).toEqual([3, 3])
  await stop()
})

it('a round that has stalled for an hour holds up the next one for ten minutes, and no snapshot that frees space', async () => {
  const cluster = await TestCluster.build(['r1'], 'values', 3)
  const { member, propose, stop } = await new Disks(cluster).start()
  for (const event of cluster.setup) await propose(event)
  const { ownSnapshots } = member
  const restMs = ownSnapshots.restAfter(3_600_000) - clock.monotonic()
  const request = vi.spyOn(ownSnapshots, 'request')
  vi.spyOn(ownSnapshots, 'neededLogBytes', 'get').mockReturnValue(Infinity)
  expect(await ownSnapshots.requestIfRested()).toBe(false)
  await ownSnapshots.shrink()
  expect([Math.round(restMs / 60_000), request.mock.calls.length]).toEqual([10, 1])
  await stop()
})

it('a log that has handed its data over outlasts snapshots that come and go while it reads them', async () => {
  const snapshotAt = (treeSize: number) => ({ digest: Uint8Array.of(treeSize / 100), manifest: { treeSize } })
  const [pruned, clean, fetched] = [snapshotAt(300), snapshotAt(400), snapshotAt(500)]
  let listed = [clean, pruned]
  const eraser = new Eraser({
    applied: () => ({ state: { iterate: () => [], purge: async () => true } }),
    publishedSize: () => 500,
    snapshots: {
      list: () => listed,
      remove: async (digest: Uint8Array) => void (listed = listed.filter((each) => each.digest !== digest)),
      async *pairs(digest: Uint8Array) {
        if (listed.includes(pruned)) listed = [fetched, clean]
        if (digest === pruned.digest) throw new CipherlogError('ERR_SNAPSHOT_UNKNOWN', 'It was pruned.')
        yield [Uint8Array.of(1), Uint8Array.of(1)]
      },
    },
    dropFetched: async () => true,
    dropLog: async () => true,
    marker: inMemoryMarker(),
    logger: silentLogger,
  } as unknown as EraserOptions)
  expect([await eraser.forget(10), await eraser.forget(10)]).toEqual([false, true])
  expect(listed).toEqual([fetched, clean])
})

it('a log that has handed its data over replaces a damaged newest snapshot, because it may not start from an older one', async () => {
  const snapshotAt = (treeSize: number) => ({ digest: Uint8Array.of(treeSize / 100), manifest: { treeSize } })
  const [older, damaged, next] = [snapshotAt(300), snapshotAt(400), snapshotAt(500)]
  let listed = [damaged, older]
  const eraser = new Eraser({
    applied: () => ({ state: { iterate: () => [], purge: async () => true } }),
    publishedSize: () => 500,
    snapshots: {
      list: () => listed,
      remove: async (digest: Uint8Array) => void (listed = listed.filter((each) => each.digest !== digest)),
      async *pairs(digest: Uint8Array) {
        if (digest === damaged.digest) throw new CipherlogError('ERR_SNAPSHOT_UNKNOWN', 'It cannot be read.')
        yield [Uint8Array.of(1), Uint8Array.of(1)]
      },
    },
    wantSnapshot: async () => listed.unshift(next),
    dropFetched: async () => true,
    dropLog: async () => true,
    marker: inMemoryMarker(),
    logger: silentLogger,
  } as unknown as EraserOptions)
  expect([await eraser.forget(10), await eraser.forget(10)]).toEqual([false, true])
  expect(listed).toEqual([next, older])
})

it('a log that has handed its data over answers all peers that ask while it works for its own node', async () => {
  const listed = [{ digest: Uint8Array.of(4), manifest: { treeSize: 400 } }]
  let tries = 0
  const eraser = new Eraser({
    applied: () => ({ state: { iterate: () => [], purge: async () => true } }),
    publishedSize: () => 400,
    snapshots: { list: () => listed, pairs: () => [] },
    dropFetched: async () => true,
    dropLog: async () => ++tries > 1,
  } as unknown as EraserOptions)
  expect(await Promise.all([10, 10, 10, 10].map((leaf) => eraser.forget(leaf)))).toEqual([false, true, true, true])
})
