import { readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DecodeError } from '@cipherlog/core'
import { entryKinds } from '@cipherlog/format'
import {
  readWalRecordHeader,
  walRecordBytes,
  type WalRecordHeader,
  walRecordHeaderBytes,
  walRecordKinds,
  walSegmentHeaderBytes,
} from '@cipherlog/format/wal-record'
import { until } from '@cipherlog/testkit/eventually'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import type { NodeConfig } from '../../packages/server/src/host/config/config.ts'
import { NodeCluster, type NodePlace } from '../../packages/server/src/host/cluster.fixture.ts'

interface Record {
  readonly offset: number
  readonly header: WalRecordHeader
}

/** The last segment of a stopped node's log. */
class LastSegment {
  readonly #wal: string
  readonly #refs: string
  readonly #bytes: Buffer
  readonly #copies: Buffer
  readonly records: readonly Record[]

  private constructor(wal: string, refs: string, bytes: Buffer, copies: Buffer) {
    this.#wal = wal
    this.#refs = refs
    this.#bytes = bytes
    this.#copies = copies
    const records: Record[] = []
    const view = new Uint8Array(bytes)
    // What was set ahead reads as zeros.
    for (let offset = walSegmentHeaderBytes; bytes.readUInt32BE(offset) !== 0 || bytes[offset + 4] !== 0;) {
      const header = headerAt(view, offset)
      if (header !== undefined) records.push({ offset, header })
      // Behind a lost one the next is searched for.
      offset += header === undefined ? 1 : walRecordBytes(header.bytes)
    }
    this.records = records
  }

  static async of(place: NodePlace): Promise<LastSegment> {
    const folder = join(place.folder, 'data', 'wal')
    const name = (await readdir(folder))
      .filter((each) => each.endsWith('.wal'))
      .sort()
      .at(-1)!
    const [wal, refs] = [join(folder, name), join(folder, name.replace('.wal', '.refs'))]
    return new LastSegment(wal, refs, await readFile(wal), await readFile(refs))
  }

  /** Record `at` and its copy are unreadable from now on. */
  lose(at: number): void {
    this.#bytes.fill(0xee, this.records[at]!.offset, this.records[at]!.offset + walRecordHeaderBytes)
    const place = this.records[at]!.header.sequence - this.records[0]!.header.sequence
    const copy = walSegmentHeaderBytes + place * walRecordHeaderBytes
    this.#copies.fill(0xee, copy, copy + walRecordHeaderBytes)
  }

  damagePayload(at: number): void {
    const { offset } = this.records[at]!
    this.#bytes[offset + walRecordHeaderBytes]! ^= 1
  }

  async write(): Promise<void> {
    await writeFile(this.#wal, this.#bytes)
    await writeFile(this.#refs, this.#copies)
  }
}

function headerAt(bytes: Uint8Array, offset: number): WalRecordHeader | undefined {
  try {
    return readWalRecordHeader(bytes, offset)
  } catch (error) {
    if (error instanceof DecodeError) return undefined
    throw error
  }
}

/** One cluster, whose replicas are damaged in turn. */
describe('a replica whose disk lost what it may have promised', () => {
  let cluster: NodeCluster
  let changes: Partial<NodeConfig>

  beforeAll(async () => {
    cluster = await NodeCluster.create(3)
    // Nothing is compacted, so that every record has a place in the first segment.
    changes = { storage: { ...cluster.config(cluster.places[0]!).storage, logEntriesMax: 100_000 } }
    await cluster.startAll(changes)
  })
  afterAll(async () => {
    await cluster.stop()
  })

  async function stop({ id }: NodePlace): Promise<void> {
    await cluster.running.get(id)!.stop()
    cluster.running.delete(id)
  }

  async function follower(except?: NodePlace): Promise<NodePlace> {
    const { peerId } = await cluster.ready()
    return cluster.places.find((place) => place.id !== peerId && place !== except && cluster.running.has(place.id))!
  }

  /** A follower that has everything stops; its disk is damaged. */
  async function damageFollower(damage: (segment: LastSegment) => void): Promise<NodePlace> {
    const leader = await cluster.ready()
    await cluster.addLeaves(3)
    const place = await follower()
    const goal = leader.replica.status().treeSize
    await until(() => cluster.running.get(place.id)!.replica.status().treeSize >= goal, 'it has everything')
    await stop(place)
    const segment = await LastSegment.of(place)
    damage(segment)
    await segment.write()
    return place
  }

  /** It is certain again, and as good as any: with the third replica away it is one of two. */
  async function expectService(place: NodePlace): Promise<void> {
    const node = await cluster.start(place, changes)
    await until(() => !node.replica.status().inDoubt, 'it is certain again')
    const third = await follower(place)
    await stop(third)
    await cluster.addLeaves(1)
    const goal = (await cluster.ready()).replica.status().treeSize
    await until(() => node.replica.status().treeSize >= goal, 'it applies')
    await cluster.start(third, changes)
    expect(cluster.faults).toEqual([])
  }

  it('asks the others about the end of its log, and continues', async () => {
    const place = await damageFollower((segment) => {
      for (let back = 1; back <= 4; back++) segment.lose(segment.records.length - back)
    })
    await expectService(place)
    await stop(place)
    const again = await cluster.start(place, changes)
    expect(again.replica.status().inDoubt).toBe(false)
  })

  it('asks the others about the middle of its log, and keeps the entries that match', async () => {
    const place = await damageFollower((segment) => {
      const entries = segment.records.flatMap(({ header }, at) => (header.kind === walRecordKinds.entry ? [at] : []))
      const middle = entries[entries.length >> 1]!
      for (let at = middle; at < middle + 3; at++) segment.lose(at)
    })
    await expectService(place)
  })

  it('waits for all others as long as one of them may hold its vote', async () => {
    const place = await damageFollower((segment) => segment.lose(segment.records.length - 1))
    const third = await follower()
    await stop(third)
    const node = await cluster.start(place, changes)
    await new Promise((resolve) => setTimeout(resolve, 1000))
    expect(node.replica.status().inDoubt).toBe(true)
    await cluster.start(third, changes)
    await until(() => !node.replica.status().inDoubt, 'it is certain again')
    await cluster.addLeaves(1)
    expect(cluster.faults).toEqual([])
  })

  it('with alertAndContinue serves its own data, and does not take part in consensus', async () => {
    const place = await damageFollower((segment) => segment.lose(segment.records.length - 1))
    const storage = { ...changes.storage!, onDamage: 'alertAndContinue' as const }
    const { replica } = await cluster.start(place, { ...changes, storage })
    const { treeSize } = replica.status()
    await cluster.addLeaves(1)
    const leader = await cluster.ready()
    expect(await replica.leaf(treeSize - 1)).toEqual(await leader.replica.leaf(treeSize - 1))
    expect(replica.status()).toMatchObject({ treeSize, inDoubt: true })
    await stop(place)
    await expectService(place)
  })

  it('fetches the payload of a membership change before it takes part', async () => {
    const newcomer = await cluster.newPlace()
    await cluster.start(newcomer, { ...changes, join: true })
    await cluster.setCosigners(cluster.places)
    const { replicator } = (await cluster.ready()).member
    const alive = () => Object.values(replicator.status().members).filter((member) => member.alive).length
    await until(() => alive() >= 2, 'the leader hears the others')
    const client = await cluster.leaderClient()
    const addresses = [cluster.addressOf(newcomer)]
    await client.changeMembership({ changes: [{ type: 'addLearner', peer: newcomer.id }], addresses })
    client.close()
    const place = await damageFollower((segment) => {
      segment.damagePayload(segment.records.findIndex(({ header }) => header.entryKind === entryKinds.membership))
    })
    const node = await cluster.start(place, changes)
    await until(() => !node.replica.status().inDoubt, 'it knows its members')
    expect(node.replica.status().configuration.learners).toEqual([newcomer.id])
    expect(node.replica.status().damagedEntries).toBe(0)
    expect(cluster.faults).toEqual([])
  })

  it('rebuilds a lost trail from the log and from peers, and publishes', async () => {
    const leader = await cluster.ready()
    await cluster.addLeaves(1)
    const place = await follower()
    const goal = leader.replica.status().treeSize
    await until(() => cluster.running.get(place.id)!.replica.status().treeSize >= goal, 'it has everything')
    await stop(place)
    const trail = join(place.folder, 'data', 'trail')
    const bundles = join(trail, 'tile', 'bundle', '000')
    const before = await readFile(bundles)
    await rm(trail, { recursive: true })
    const node = await cluster.start(place, changes)
    await until(
      () => node.replica.status().publishedSize >= goal && node.replica.status().trailFrom === 0,
      'it is whole',
    )
    await node.stop()
    cluster.running.delete(place.id)
    expect((await readFile(bundles)).subarray(0, before.length).equals(before)).toBe(true)
    await cluster.start(place, changes)
    expect(cluster.faults).toEqual([])
  })
})
