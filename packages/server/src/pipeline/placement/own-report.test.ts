import { CipherlogError, silentLogger, toHex } from '@cipherlog/core'
import type { SplitPoint } from '@cipherlog/machine'
import { expect, test } from 'vitest'
import type { GroupMember } from '../group-member.ts'
import { limitsOf } from './limits.ts'
import { NodeLoad } from './node-load.ts'
import { OwnReport } from './own-report.ts'

const limits = limitsOf({ membersMin: 3, zonesMin: 1, registryAgeMsMax: 60_000 })
const group = new Uint8Array(16).fill(7)

/** A node with one group, whose keys take a second to read. */
class Node {
  now = 0
  cpuMs = 0
  readonly member = {
    ledger: {
      group,
      successors: [] as unknown[],
      splitPoint: (): Promise<SplitPoint | undefined> => {
        this.looked++
        this.now += 1000
        return this.middle instanceof Error ? Promise.reject(this.middle) : Promise.resolve(this.middle)
      },
    },
    replicator: { leadingSince: (): number | undefined => 5, status: () => ({ term: 3 }) },
    stateBytes: 1e6,
  }
  middle: SplitPoint | Error | undefined = { at: Uint8Array.of(9), bytes: 2.5e9 }
  looked = 0
  readonly load = new NodeLoad({ clock: { monotonic: () => this.now }, cpuMs: () => this.cpuMs })
  readonly #report = new OwnReport({
    members: () => [{} as GroupMember, this.member as unknown as GroupMember],
    load: this.load,
    disk: { freeBytes: 5e9, ofGroup: (name) => (name === toHex(group) ? 4e9 : 0) },
    clock: { monotonic: () => this.now },
    logger: silentLogger,
  })

  async report() {
    const report = this.#report.make(limits)
    await new Promise((resolve) => setImmediate(resolve))
    return report
  }
}

test('a node reports its disk, its load, and the cost of each group', async () => {
  const node = new Node()
  node.now = 10_000
  node.cpuMs = 5000
  for (let i = 0; i < 100; i++) node.load.applied(toHex(group), 1, 0)
  const { freeBytes, load, groups } = await node.report()
  expect([freeBytes, load]).toEqual([5e9, 500])
  expect(groups).toMatchObject([{ group, stateBytes: 1e6, diskBytes: 4e9, leads: 3 }])
  expect(groups[0]!.load).toBeGreaterThan(50)
  expect(node.looked).toBe(0)
  node.member.replicator.leadingSince = () => undefined
  expect((await node.report()).groups[0]).not.toHaveProperty('leads')
  node.member.ledger.successors.push({})
  expect((await node.report()).groups).toEqual([])
})

test('a leader looks for the split point when a split is near, and rarely repeats the search', async () => {
  const node = new Node()
  node.member.stateBytes = 3e9
  expect((await node.report()).groups[0]).not.toHaveProperty('splitAt')
  // Sessions and the like take 0.5 GB, and both halves would have them.
  for (let i = 0; i < 50; i++) {
    expect((await node.report()).groups).toMatchObject([{ splitAt: Uint8Array.of(9), stateBytes: 2.5e9 }])
    node.now += 2000
  }
  expect(node.looked).toBe(1)
  node.middle = new CipherlogError('ERR_GROUP_ENDED', 'The log has ended.')
  node.now += 2000
  for (let i = 0; i < 2; i++) await node.report()
  expect(node.looked).toBeGreaterThan(1)
  expect((await node.report()).groups[0]).toHaveProperty('splitAt')
})

test('a leader offers to part records from their index entries only once the group is too large', async () => {
  const node = new Node()
  node.middle = { at: Uint8Array.of(9), bytes: 2.5e9, dividesIndex: true }
  node.member.stateBytes = limits.stateBytesMax
  await node.report()
  expect((await node.report()).groups[0]).not.toHaveProperty('splitAt')
  node.member.stateBytes++
  expect((await node.report()).groups[0]).toHaveProperty('splitAt')
})
