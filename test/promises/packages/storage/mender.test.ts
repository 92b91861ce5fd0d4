import { describe, expect, it } from 'vitest'
import { equalBytes } from '@cipherlog/core'
import type { BodyVerdict, SnapshotManifest } from '@cipherlog/format'
import { bodyPath, bundlePath, entriesPath, formatCheckpoint, formatNote, tilePath } from '@cipherlog/merkle/verify'
import { byForm } from '@cipherlog/testkit/long-form'
import { createMemoryDisk, type MemoryDisk } from '../../../../packages/storage/src/disk/memory-disk.ts'
import { seededRandom } from '../../../../packages/storage/src/random.fixture.ts'
import { codeOf } from '../../../../packages/storage/src/wal/compliance.fixture.ts'
import { judging, makeLeaves } from '../../../../packages/storage/src/trail/leaves.fixture.ts'
import { openMemoryTrail } from '../../../../packages/storage/src/trail/open-trail.ts'
import { readSlot } from '../../../../packages/storage/src/trail/pack.ts'
import { installMemoryTrail, trailEdge } from '../../../../packages/storage/src/trail/trail-edge.ts'
import type {
  BodyJudge,
  TrailCopies,
  TrailSource,
  TrailStore,
} from '../../../../packages/storage/src/trail/trail-store.ts'

// Leaves 0, 5, 10, … are bundles of one command, except each seventh from 1 on, which is a batch record.
const history = makeLeaves(1400, [600, 700, 1300, 1400], 3)
const { leaves } = history

interface Node {
  readonly disk: MemoryDisk
  readonly trail: TrailStore
}

async function nodeWith(size: number, { leaves: all, rootAt } = history): Promise<Node> {
  const disk = createMemoryDisk()
  const trail = await openMemoryTrail(0, disk)
  for (const leaf of all.slice(0, size)) trail.append(leaf)
  return published({ disk, trail }, rootAt(size))
}

async function published(node: Node, rootHash: Uint8Array): Promise<Node> {
  const { size } = node.trail
  const signature = { name: 'test', keyId: '00112233', signature: new Uint8Array(64) }
  await node.trail.publish({
    checkpoint: formatNote(formatCheckpoint({ origin: 'test/0', size, rootHash }), [signature]),
    size,
  })
  return node
}

/** @param asked - receives the paths that are requested. */
const sourceOf = ({ trail }: Node, asked: string[] = []): TrailSource => ({
  file: (path) => (asked.push(path), trail.storedFile(path)),
})

function flip({ disk }: Node, path: string, at: (bytes: Uint8Array) => number): void {
  disk.damage(path, (bytes) => bytes.with(at(bytes), bytes[at(bytes)]! ^ 16))
}
const inLeaf = (leaf: number) => (bytes: Uint8Array) => readSlot(bytes, leaf % 256).offset + 3

/** Scrubs every tile. @returns the damaged files by tile. */
async function scrubbed({ trail }: Node, judge?: BodyJudge): Promise<ReadonlyMap<number, string>> {
  for (let tile = 0; tile * 256 <= trail.size; tile++) await trail.scrub(tile, { judge, beforeRead: () => {} })
  return trail.takeDamage()
}

async function repaired({ trail }: Node, tile: number, copies: TrailCopies): Promise<string[]> {
  const files: string[] = []
  await trail.repair(tile, copies, (path) => files.push(path))
  return files
}

async function differences({ disk }: Node, other: Node): Promise<string[]> {
  const paths = [...new Set([...disk.paths(), ...other.disk.paths()])].filter((path) => path.startsWith('tile/'))
  const different: string[] = []
  for (const path of paths) {
    const [own, right] = [await disk.readFile(path), await other.disk.readFile(path)]
    if (own === undefined || right === undefined || !equalBytes(own, right)) different.push(path)
  }
  return different
}

const calling = (wanted: number, verdict: BodyVerdict) => judging((leaf) => (leaf === wanted ? [0] : []), verdict)

describe('a damaged trail', () => {
  it('finds any change in any of its files, and repairs it from the files of that tile alone', async () => {
    const [node, peer] = [await nodeWith(700), await nodeWith(700)]
    expect(await scrubbed(node)).toEqual(new Map())
    const random = seededRandom(61)
    for (const path of node.disk.paths()) {
      for (const how of [...byForm(['bit'], ['bit', 'bit', 'bit']), 'cut', 'file']) {
        const right = (await node.disk.readFile(path))!
        // The table of the growing pack has empty slots, which the next flush writes.
        const at = Math.floor(random() * (/(bundle|body)\/002/.test(path) ? 1500 : right.length))
        if (how === 'file') await node.disk.remove(path)
        else if (how === 'cut') node.disk.damage(path, (bytes) => bytes.slice(0, at))
        else flip(node, path, () => at)
        const [[tile] = [], ...others] = await scrubbed(node)
        expect([tile !== undefined, others], `${how} at ${at} of ${path}`).toEqual([true, []])
        const asked: string[] = []
        expect(await repaired(node, tile!, { sources: [sourceOf(peer, asked)] })).toContain(path)
        expect(asked.filter((each) => !each.endsWith(`/00${tile}`))).toEqual([])
        expect(await node.disk.readFile(path)).toEqual(right)
      }
    }
    expect(await differences(node, peer)).toEqual([])
  })

  it.each([
    [bodyPath(1), [inLeaf(300), inLeaf(305), inLeaf(310)]],
    [bundlePath(1), [inLeaf(300), inLeaf(301), () => 8 * 50 + 7]],
    // The first byte is the length of a record.
    [entriesPath(1), [() => 0, () => 3000, () => 9000]],
    [tilePath(0, 1), [() => 0, () => 3000, () => 8000]],
  ])('takes each leaf from an intact copy if %s is damaged on all nodes', async (path, places) => {
    const [right, ...nodes] = await Promise.all([700, 700, 700, 700].map((size) => nodeWith(size)))
    for (const [at, node] of nodes.entries()) flip(node, path, places[at]!)
    await repaired(nodes[0]!, 1, { sources: nodes.slice(1).map((node) => sourceOf(node)) })
    expect(await differences(nodes[0]!, right!)).toEqual([])
  })

  it('pairs leaf records with their hashes if both files are damaged on all nodes', async () => {
    const [right, ...nodes] = await Promise.all([700, 700, 700, 700].map((size) => nodeWith(size)))
    flip(nodes[0]!, entriesPath(1), () => 0)
    flip(nodes[0]!, tilePath(0, 1), () => 3000)
    nodes[1]!.disk.damage(entriesPath(1), (bytes) => bytes.slice(0, -5))
    flip(nodes[1]!, tilePath(0, 1), () => 5000)
    nodes[2]!.disk.damage(entriesPath(1), (bytes) => bytes.slice(0, 4000))
    nodes[2]!.disk.damage(tilePath(0, 1), (bytes) => bytes.slice(0, 4000))
    await repaired(nodes[0]!, 1, { sources: nodes.slice(1).map((node) => sourceOf(node)) })
    expect(await differences(nodes[0]!, right!)).toEqual([])
  })

  it('mends the other leaves of a pack if one has no intact copy, and keeps the bytes of that one', async () => {
    const [node, peer] = [await nodeWith(700), await nodeWith(700)]
    for (const each of [node, peer]) flip(each, bodyPath(1), inLeaf(300))
    flip(node, bodyPath(1), inLeaf(310))
    await expect(repaired(node, 1, { sources: [sourceOf(peer)] })).rejects.toThrow('no intact copy of leaf 300')
    expect(await differences(node, peer)).toEqual([])
  })

  it('repairs its growing pack while leaves are appended, also beyond the end of that pack', async () => {
    for (const size of [720, 800]) {
      const [node, peer] = [await nodeWith(700), await nodeWith(700)]
      flip(node, bodyPath(2), inLeaf(600))
      const grow = async ({ trail }: Node, to: number): Promise<void> => {
        while (trail.size < to) trail.append(leaves[trail.size]!)
        await trail.flush({ sync: true })
      }
      await repaired(node, 2, {
        sources: [{ file: async (path) => (await grow(node, size), peer.trail.storedFile(path)) }],
      })
      for (const each of [node, peer]) await grow(each, size + 10)
      expect(await differences(node, peer)).toEqual([])
    }
  })

  it('has its old pack or the repaired one after a power loss at any write', async () => {
    const peer = await nodeWith(700)
    for (let at = 1, isDone = false; !isDone; at++) {
      const node = await nodeWith(700)
      flip(node, bodyPath(2), inLeaf(600))
      let count = 0
      node.disk.fault = () => (++count === at ? 'crash' : undefined)
      isDone = (await codeOf(repaired(node, 2, { sources: [sourceOf(peer)] }))) === undefined
      node.disk.crash()
      node.disk.restart(seededRandom(at))
      node.disk.fault = () => undefined
      const again = { disk: node.disk, trail: await openMemoryTrail(700, node.disk) }
      if (!isDone) await repaired(again, 2, { sources: [sourceOf(peer)] })
      expect(await differences(again, peer)).toEqual([])
    }
  })

  it('waits with a repair while its disk is full, and stays writable', async () => {
    const [node, peer] = [await nodeWith(700), await nodeWith(700)]
    const sources = [sourceOf(peer)]
    for (const leaf of [100, 600]) {
      const tile = leaf >> 8
      flip(node, bodyPath(tile), inLeaf(leaf))
      expect(await codeOf(repaired(node, tile, { sources, claimRoom: () => false }))).toBe('ERR_UNAVAILABLE')
      node.disk.fault = ({ kind }) => (kind === 'write' ? 'full' : undefined)
      expect(await codeOf(repaired(node, tile, { sources }))).toBe('ERR_UNAVAILABLE')
      expect(await differences(node, peer)).toEqual([bodyPath(tile)])
      node.disk.fault = () => undefined
      await repaired(node, tile, { sources })
      expect(await differences(node, peer)).toEqual([])
    }
  })

  it('overwrites no body for an erasure while the table of its pack is damaged', async () => {
    const node = await nodeWith(700)
    for (const leaf of [100, 600]) {
      flip(node, bodyPath(leaf >> 8), () => 8 * (leaf % 256) + 3)
      const before = await node.disk.readFile(bodyPath(leaf >> 8))
      expect(await codeOf(node.trail.erase([{ leaf, commands: [0] }]))).toBe('ERR_UNAVAILABLE')
      expect(await node.disk.readFile(bodyPath(leaf >> 8))).toEqual(before)
    }
    expect([...node.trail.takeDamage().keys()]).toEqual([0, 2])
    await node.trail.flush({ sync: true })
  })

  it('computes a damaged tile above the leaves from those below it, without a peer', async () => {
    const long = makeLeaves(65_600, [65_600])
    const node = await nodeWith(65_600, long)
    const right = await node.disk.readFile(tilePath(1, 0))
    flip(node, tilePath(1, 0), () => 77)
    expect(await codeOf(node.trail.readEntry(40_000))).toBe('ERR_UNAVAILABLE')
    const [[tile] = []] = node.trail.takeDamage()
    expect(await repaired(node, tile!, { sources: [] })).toEqual([tilePath(1, 0)])
    expect(await node.disk.readFile(tilePath(1, 0))).toEqual(right)
    expect(await node.trail.readEntry(40_000)).toEqual(long.leaves[40_000]!.entry)
  })
})

describe('a repair brings no erased body back', () => {
  const isZeros = async ({ trail }: Node): Promise<boolean> => (await trail.readBody(300)).every((byte) => byte === 0)
  async function erasedNode(): Promise<Node> {
    const node = await nodeWith(700)
    await node.trail.erase([{ leaf: 300, commands: [0] }])
    return node
  }

  it('if the ledger names it, although the pack is lost and the peer still has the body', async () => {
    const node = await erasedNode()
    await node.disk.remove(bodyPath(1))
    await repaired(node, 1, { sources: [sourceOf(await nodeWith(700))], judge: calling(300, 'erased') })
    expect(await isZeros(node)).toBe(true)
  })

  it('nor an expired one, also when a bit of its zeros has flipped', async () => {
    for (const leaf of [310, 300]) {
      const node = await erasedNode()
      flip(node, bodyPath(1), inLeaf(leaf))
      await repaired(node, 1, { sources: [sourceOf(await nodeWith(700))], judge: calling(300, 'expired') })
      expect(await differences(node, await erasedNode())).toEqual([])
    }
  })

  it('if no log answers, unless a quorum shows the body intact', async () => {
    const [node, lagging, done] = [await erasedNode(), sourceOf(await nodeWith(700)), sourceOf(await erasedNode())]
    await node.disk.remove(bodyPath(1))
    const rules = { judge: calling(300, 'unknown'), isQuorum: (shownBy: readonly TrailSource[]) => shownBy.length >= 2 }
    expect(await codeOf(repaired(node, 1, { sources: [lagging, done, done], ...rules }))).toBe('ERR_TRAIL_BACKFILL')
    expect(await differences(node, await erasedNode())).toEqual([])
    await repaired(node, 1, { sources: [lagging, done, lagging], ...rules })
    expect(await isZeros(node)).toBe(false)
  })

  it('and replaces zeros that nothing explains', async () => {
    const node = await erasedNode()
    expect(await scrubbed(node, calling(300, 'expired'))).toEqual(new Map())
    expect(await scrubbed(node)).toEqual(new Map([[1, bodyPath(1)]]))
    await repaired(node, 1, { sources: [sourceOf(await nodeWith(700))] })
    expect(await isZeros(node)).toBe(false)
  })
})

describe('a trail that installs a snapshot', () => {
  async function withSnapshot(node: Node, peer: Node): Promise<Node> {
    const treeSize = peer.trail.size
    const manifest = { treeSize, rootHash: history.rootAt(treeSize), batchRecord: leaves[treeSize - 1]!.entry }
    await node.trail.close()
    await installMemoryTrail(node.disk, manifest as SnapshotManifest, trailEdge(peer.trail, treeSize))
    return published({ disk: node.disk, trail: await openMemoryTrail(treeSize, node.disk) }, manifest.rootHash)
  }

  it.each([false, true])(
    'keeps serving its old leaves, and fetches only the gap (oldest first: %s)',
    async (oldestFirst) => {
      const peer = await nodeWith(1300)
      const node = await withSnapshot(await nodeWith(600), peer)
      expect([node.trail.held, node.trail.trailFrom]).toEqual([512, 1280])
      expect(await node.trail.readBody(300)).toEqual(leaves[300]!.body)
      expect(await codeOf(node.trail.readEntry(512))).toBe('ERR_TRAIL_NOT_HERE')
      // A backfill that read this file would fetch it again.
      flip(node, bundlePath(0), inLeaf(100))
      const asked: string[] = []
      while (node.trail.trailFrom > 0) await node.trail.backfill({ sources: [sourceOf(peer, asked)] }, oldestFirst)
      const order = oldestFirst ? [2, 3, 4] : [4, 3, 2]
      expect(asked.filter((path) => path.includes('bundle'))).toEqual(order.map((tile) => bundlePath(tile)))
      expect(await differences(node, peer)).toEqual([bundlePath(0)])
      expect(node.disk.paths().filter((path) => path.startsWith('trail-'))).toEqual(['trail-open'])
    },
  )

  it('keeps them through a second snapshot, and gives a peer the files that it no longer counts', async () => {
    const [peer, later] = [await nodeWith(1300), await nodeWith(1400)]
    const first = await withSnapshot(await nodeWith(600), peer)
    await first.trail.backfill({ sources: [sourceOf(peer)] })
    const node = await withSnapshot(first, later)
    expect([node.trail.held, node.trail.trailFrom]).toEqual([512, 1280])
    expect(await node.trail.file(bundlePath(4))).toBeUndefined()
    expect(await node.trail.storedFile(bundlePath(4))).toBeDefined()
    await node.trail.backfill({ sources: [] })
    expect(node.trail.trailFrom).toBe(1024)
  })

  it('gives up only the last of them if its hashes are damaged', async () => {
    const peer = await nodeWith(1300)
    const node = await withSnapshot(await nodeWith(600), peer)
    flip(node, tilePath(0, 1), () => 5)
    await node.trail.backfill({ sources: [sourceOf(peer)] })
    expect(node.trail.held).toBe(256)
    while (node.trail.trailFrom > 0) await node.trail.backfill({ sources: [sourceOf(peer)] })
    expect(await differences(node, peer)).toEqual([])
  })

  async function withZerosAt(size: number, ...lost: number[]): Promise<Node> {
    const node = await nodeWith(size)
    await node.trail.erase(lost.map((leaf) => ({ leaf, commands: [0] })))
    return node
  }
  const reopened = async ({ disk, trail }: Node): Promise<Node> => ({
    disk,
    trail: await openMemoryTrail(trail.size, disk),
  })

  it('takes each required body from the one source that has it, whatever zeros the others show', async () => {
    const peers = [
      await withZerosAt(1300, 1000, 1005),
      await withZerosAt(1300, 1000, 1010),
      await withZerosAt(1300, 1005, 1010),
    ]
    const node = await withSnapshot(await nodeWith(600), peers[0]!)
    while (node.trail.trailFrom > 0) await node.trail.backfill({ sources: peers.map((peer) => sourceOf(peer)) })
    expect(await differences(node, await nodeWith(1300))).toEqual([])
  })

  it('keeps a body of its own for which the edge has zeros, and marks the edge', async () => {
    const node = await withSnapshot(await nodeWith(600), await withZerosAt(700, 550, 650))
    expect(await node.trail.readBody(550)).toEqual(leaves[550]!.body)
    expect(node.trail.marks.marked).toEqual(new Map([[2, 'open']]))
  })

  it('never has unexplained zeros in a tile without a mark, wherever the power fails', async () => {
    const peer = await withZerosAt(1300, 1105)
    for (let [at, isDone] = [1, false]; !isDone; at++) {
      const node = await withSnapshot(await nodeWith(600), peer)
      let count = 0
      node.disk.fault = () => (++count === at ? 'crash' : undefined)
      isDone = (await codeOf(node.trail.backfill({ sources: [sourceOf(peer)], marksTiles: true }))) === undefined
      node.disk.crash()
      node.disk.restart(seededRandom(at))
      node.disk.fault = () => undefined
      if (isDone || node.disk.paths().includes(bodyPath(4)))
        expect((await reopened(node)).trail.marks.marked.get(4)).toBe('open')
    }
  })

  it('adopts the acceptance of a loss only from a quorum, and withdraws it when a copy appears', async () => {
    const [peers, lost] = [
      [await withZerosAt(1300, 1105), await withZerosAt(1300, 1105)],
      [{ leaf: 1105, commands: [0] }],
    ]
    const node = await withSnapshot(await nodeWith(600), peers[0]!)
    const copies: TrailCopies = {
      sources: peers.map((peer) => sourceOf(peer)),
      marksTiles: true,
      isQuorum: ({ length }) => length >= 2,
    }
    await peers[0]!.trail.storeMarks(lost)
    await node.trail.backfill(copies)
    expect(node.trail.marks).toMatchObject({ openLeaves: 256, lost: new Map([[4, lost]]) })
    await peers[1]!.trail.storeMarks(lost)
    await repaired(node, 4, copies)
    expect((await reopened(node)).trail.marks).toMatchObject({ openLeaves: 0, accepted: new Map([[1105, [0]]]) })
    await repaired(node, 4, { ...copies, sources: [sourceOf(await nodeWith(1300))] })
    expect([node.trail.marks.accepted.size, await node.trail.readBody(1105)]).toEqual([0, leaves[1105]!.body])
  })

  it('counts as copied only if the others have each body that is intact here and not gone', async () => {
    const [node, lacking] = [await withZerosAt(700, 305), sourceOf(await withZerosAt(1300, 300, 305))]
    const copied = (copies: TrailCopies) => codeOf(node.trail.requireCopied(1, copies))
    for (const copies of [
      { sources: [] },
      { sources: [lacking, lacking] },
      { sources: [lacking], judge: calling(300, 'unknown') },
    ]) {
      expect(await copied(copies)).toBe('ERR_TRAIL_BACKFILL')
    }
    expect(await copied({ sources: [lacking], judge: calling(300, 'erased') })).toBeUndefined()
    expect(await copied({ sources: [lacking, sourceOf(await withZerosAt(700, 305, 310))] })).toBeUndefined()
  })

  it('leaves zeros without a verdict unjudged if a quorum has them too, and open while any copy may have the body', async () => {
    const [zeroed, whole] = [await withZerosAt(1300, 1105), await nodeWith(1300)]
    for (const [mark, ...peers] of [
      ['unjudged', zeroed, zeroed],
      ['open', zeroed],
      ['open', zeroed, zeroed, whole],
    ] as const) {
      const { trail } = await withSnapshot(await nodeWith(600), zeroed)
      await trail.backfill({
        sources: peers.map((peer) => sourceOf(peer)),
        judge: calling(1105, 'unknown'),
        marksTiles: true,
        isQuorum: ({ length }) => length >= 2,
      })
      expect(trail.marks.marked.get(4)).toBe(mark)
    }
  })

  describe('with zeros that no log can judge yet, and that one peer has not dropped', () => {
    const judgeWith =
      (verdict: BodyVerdict): BodyJudge =>
      async (asked) =>
        asked.map(({ leaf, commands }) => commands.map(() => (leaf === 300 ? verdict : 'unknown')))

    /** Opens the tile because of leaf 300. The unexplained zeros are in leaf 305. */
    async function opened(node: Node, verdict: BodyVerdict, peer: Node): Promise<TrailCopies> {
      const rules = { judge: judgeWith(verdict), marksTiles: true }
      await node.trail.scrub(1, { ...rules, isThorough: true, beforeRead: () => {} })
      expect(node.trail.marks.openLeaves).toBe(256)
      return { ...rules, sources: [sourceOf(peer)], isQuorum: ({ length }) => length >= 2 }
    }

    it.for([
      ['an erased body', 'erased', [305], undefined],
      ['a lost body', 'required', [300, 305], undefined],
      ['a damaged bundle', 'required', [305], bundlePath(1)],
    ] as const)('does not stay open after the repair of %s', async ([, verdict, zeros, damaged]) => {
      const node = await withZerosAt(700, ...zeros)
      if (damaged !== undefined) flip(node, damaged, inLeaf(300))
      await repaired(node, 1, await opened(node, verdict, await nodeWith(700)))
      expect((await reopened(node)).trail.marks.marked).toEqual(new Map([[1, 'unjudged']]))
    })

    it('does not stay open if it is repaired after a restart', async () => {
      const before = await withZerosAt(700, 300, 305)
      const copies = await opened(before, 'required', await nodeWith(700))
      const node = await reopened(before)
      await repaired(node, 1, copies)
      expect((await reopened(node)).trail.marks.marked).toEqual(new Map([[1, 'unjudged']]))
    })

    it('stays open if a body that was required loses its verdict, also after a restart', async () => {
      const node = await withZerosAt(700, 300, 305)
      const copies = { ...(await opened(node, 'required', await nodeWith(700))), judge: judgeWith('unknown') }
      expect(await codeOf(repaired(node, 1, copies))).toBe('ERR_TRAIL_BACKFILL')
      expect(await codeOf(repaired(await reopened(node), 1, copies))).toBe('ERR_TRAIL_BACKFILL')
    })
  })

  it('counts as unchecked if its marker file is damaged', async () => {
    const node = await nodeWith(700)
    await node.trail.storeMarks()
    expect((await reopened(node)).trail.marks.unchecked).toBe(0)
    flip(node, 'trail-open', ({ length }) => length - 1)
    expect((await reopened(node)).trail.marks.unchecked).toBe(3)
  })

  it('keeps the only copy of a body when the table of its pack is lost', async () => {
    const node = await nodeWith(700)
    node.disk.damage(bodyPath(1), (bytes) => bytes.slice().fill(0, 0, 2048))
    await repaired(node, 1, { sources: [sourceOf(await withZerosAt(700, 300))] })
    expect(await differences(node, await nodeWith(700))).toEqual([])
  })

  it('replaces old leaves that belong to another tree', async () => {
    const peer = await nodeWith(1300)
    const node = await withSnapshot(await nodeWith(600, makeLeaves(600, [600], 2)), peer)
    expect(await codeOf(node.trail.readEntry(300))).toBe('ERR_UNAVAILABLE')
    while (node.trail.trailFrom > 0) await node.trail.backfill({ sources: [sourceOf(peer)] })
    expect(await differences(node, peer)).toEqual([])
  })
})
