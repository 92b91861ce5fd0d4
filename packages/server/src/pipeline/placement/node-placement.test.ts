import { CipherlogError, fromHex, silentLogger, toHex } from '@cipherlog/core'
import { expect, test } from 'vitest'
import type { GroupMember } from '../group-member.ts'
import { NodeLoad } from './node-load.ts'
import { NodePlacement, type NodePlacementOptions, type PlacementHeader } from './node-placement.ts'

const idOf = (digit: string): string => digit.repeat(32)
const [self, other, group, neighbour] = ['a', 'b', '1', '2'].map(idOf) as [string, string, string, string]

/** A node with a replica of the root log, and of two groups that have been cold for long. */
class Node {
  now = 0
  leader: string | undefined = other
  refusal: Error | undefined
  readonly sent: (readonly [string, PlacementHeader])[] = []
  readonly orders: unknown[] = []
  readonly led: string[] = []
  readonly faults: unknown[] = []
  readonly placement: NodePlacement

  constructor() {
    const cosigners = { members: [{ peerId: fromHex(self) }], quorum: 1 }
    const entries = [group, neighbour].map((id, i) => ({
      number: i + 1,
      group: fromHex(id),
      generation: 1,
      height: 1,
      members: cosigners,
      from: Uint8Array.of(i),
      ...(i === 0 ? { to: Uint8Array.of(1) } : {}),
    }))
    const root = {
      ledger: {
        registry: {
          groups: { membersMin: 1, zonesMin: 1, registryAgeMsMax: 60_000, placement: { coldMs: 60_000 } },
          nodes: () => [],
          presentCosignerSets: [{ set: cosigners }],
        },
        directory: {
          entries: [...entries, { ...entries[1]!, number: 3, group: fromHex(idOf('3')), from: Uint8Array.of(2) }],
        },
      },
      replicator: {
        status: () => ({ leaderId: this.leader }),
        leadingSince: () => (this.leader === self ? 1 : undefined),
      },
    } as unknown as GroupMember
    const member = {
      cluster: {
        transferLeadership: (to: string) => {
          this.led.push(to)
          return this.refusal === undefined ? Promise.resolve(to) : Promise.reject(this.refusal)
        },
      },
    } as unknown as GroupMember
    const clock = { monotonic: () => this.now }
    const order = (kind: string) => (id: Uint8Array, change?: unknown) => {
      this.orders.push([kind, toHex(id), change instanceof Uint8Array ? toHex(change) : change])
      return Promise.resolve(1)
    }
    const groups: NodePlacementOptions['groups'] = {
      root,
      members: [root],
      find: (id) => (id === group ? member : undefined),
      split: order('split'),
      move: order('move'),
      merge: order('merge'),
    }
    this.placement = new NodePlacement({
      selfId: self,
      groups,
      clock,
      logger: silentLogger,
      send: (to, header) => this.sent.push([to, header]),
      load: new NodeLoad({ clock, cpuMs: () => 0 }),
      disk: { freeBytes: 2 ** 40, ofGroup: () => 0 },
      observer: { planned() {}, ordered() {} },
      onFatal: (error) => this.faults.push(error),
    })
  }

  async pass(ms: number): Promise<void> {
    for (const end = this.now + ms; this.now < end; this.now += 1000) {
      this.placement.tick()
      await new Promise((resolve) => setImmediate(resolve))
    }
  }
}

test('a node reports to the leader of the root log every two seconds', async () => {
  const node = new Node()
  await node.pass(10_000)
  expect(node.sent).toHaveLength(5)
  expect(node.sent[0]).toMatchObject([other, { type: 'nodeReport', freeBytes: 2 ** 40 }])
  expect(node.placement.placement).toBeUndefined()
  node.leader = undefined
  await node.pass(10_000)
  expect(node.sent).toHaveLength(5)
})

test('the leader of the root log reports to itself, and merges groups that stay cold', async () => {
  const node = new Node()
  node.leader = self
  await node.pass(50_000)
  expect(node.placement.placement?.view.nodes).toMatchObject([{ id: self, freeBytes: 2 ** 40 }])
  expect(node.orders).toEqual([])
  await node.pass(20_000)
  expect(node.orders[0]).toEqual(['merge', group, neighbour])
  expect([node.sent, node.faults]).toEqual([[], []])
})

test('only the leader of the root log can transfer the leadership of a group', async () => {
  const node = new Node()
  const wish = { type: 'leadershipWish', group: fromHex(group), to: fromHex(other) } as const
  node.placement.receive(idOf('c'), wish)
  expect(node.led).toEqual([])
  node.refusal = new CipherlogError('ERR_TRANSFER_FAILED', 'It does not answer.')
  node.placement.receive(other, wish)
  node.placement.receive(other, { ...wish, group: fromHex(neighbour) })
  await new Promise((resolve) => setImmediate(resolve))
  expect([node.led, node.faults]).toEqual([[other], []])
})
