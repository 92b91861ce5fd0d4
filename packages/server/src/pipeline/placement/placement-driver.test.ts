import { CipherlogError, silentLogger, toHex } from '@cipherlog/core'
import type { GroupEntry, PlacementLimits } from '@cipherlog/format'
import type { Order, Transfer } from '@cipherlog/placement'
import { expect, test } from 'vitest'
import type { NodeReport } from './cluster-view.ts'
import { PlacementDriver, type PlacementDriverOptions } from './placement-driver.ts'

const idOf = (name: string): Uint8Array => new Uint8Array(16).fill(name.charCodeAt(0) * 7 + name.charCodeAt(1))
const memberOf = (name: string) => ({ peerId: idOf(name) }) as GroupEntry['members']['members'][number]
const terabyte = 2 ** 40

type Reported = NodeReport['groups'][number]

function entryOf(number: number, name: string, members: readonly string[], rest: Partial<GroupEntry> = {}): GroupEntry {
  return {
    number,
    group: idOf(name),
    generation: 1,
    height: 1,
    from: Uint8Array.of(number),
    members: { members: members.map(memberOf), quorum: 2 },
    ...rest,
  }
}

/** The leader of a root log with three replicas, whose clock a test sets. */
class Leader {
  now = 1_000_000
  leads = true
  readonly entries = [
    entryOf(0, 'root', ['n1', 'n2', 'n3'], { successors: [idOf('g1')] }),
    entryOf(1, 'g1', ['n1', 'n2', 'n3']),
    entryOf(2, 'g2', ['n1', 'n2', 'n3']),
  ]
  readonly groups = {
    membersMin: 3,
    zonesMin: 1,
    registryAgeMsMax: 60_000,
    placement: {} as PlacementLimits,
  }
  readonly orders: Order[] = []
  readonly transfers: (Transfer & { leader: string })[] = []
  readonly faults: unknown[] = []
  refusal: Error | undefined
  readonly driver: PlacementDriver

  constructor(replicas = ['n1', 'n2', 'n3']) {
    const root = {
      ledger: {
        directory: { entries: this.entries },
        registry: {
          groups: this.groups,
          nodes: () => [],
          presentCosignerSets: [{ set: { members: replicas.map(memberOf) } }],
        },
      },
      replicator: { leadingSince: () => (this.leads ? 1 : undefined) },
    }
    this.driver = new PlacementDriver({
      root: root as unknown as PlacementDriverOptions['root'],
      order: (order) => {
        this.orders.push(order)
        return this.refusal === undefined ? Promise.resolve() : Promise.reject(this.refusal)
      },
      transfer: (leader, transfer) => this.transfers.push({ leader, ...transfer }),
      clock: { monotonic: () => this.now },
      logger: silentLogger,
      observer: { planned() {}, ordered() {} },
      onFatal: (error) => this.faults.push(error),
    })
  }

  report(node: string, load: number, groups: readonly (Partial<Reported> & { readonly name: string })[]): void {
    this.driver.receive(toHex(idOf(node)), {
      type: 'nodeReport',
      freeBytes: terabyte,
      load,
      groups: groups.map(({ name, ...own }) => ({
        group: idOf(name),
        load: 0,
        stateBytes: 1e6,
        diskBytes: 1e7,
        ...own,
      })),
    })
  }

  /** Time passes, while nodes report every second. */
  async pass(ms: number, reports: () => void): Promise<void> {
    for (const end = this.now + ms; this.now < end; this.now += 1000) {
      reports()
      this.driver.tick()
      await new Promise((resolve) => setImmediate(resolve))
    }
  }
}

test('a node that leads all groups is told to hand one over, based on its own load', async () => {
  const leader = new Leader()
  await leader.pass(60_000, () => {
    leader.report('n1', 700, [
      { name: 'g1', load: 300, leads: 4 },
      { name: 'g2', load: 300, leads: 4 },
    ])
    for (const node of ['n2', 'n3']) {
      leader.report(node, 200, [
        { name: 'g1', load: 100 },
        // It led before, and does not know yet that it was deposed.
        { name: 'g2', load: 100, leads: 3 },
      ])
    }
  })
  expect(leader.transfers.length).toBeGreaterThan(0)
  expect(leader.transfers[0]!.leader).toBe(toHex(idOf('n1')))
  expect(leader.orders).toEqual([])
  expect(leader.faults).toEqual([])
})

test('a large group is split at the point that its leader reports, but not while placement is paused', async () => {
  const leader = new Leader()
  const large = { name: 'g1', leads: 1, stateBytes: 3e9, splitAt: Uint8Array.of(1, 9) }
  const report = (): void => {
    leader.report('n1', 100, [large])
    for (const node of ['n2', 'n3']) leader.report(node, 100, [{ name: 'g1' }])
  }
  leader.groups.placement = { paused: true }
  await leader.pass(60_000, report)
  expect(leader.orders).toEqual([])
  expect(leader.driver.placement).toMatchObject({ paused: true, plan: { reasons: [{ obstacle: 'paused' }] } })

  leader.groups.placement = { paused: false }
  leader.refusal = new CipherlogError('ERR_GROUP_ORDER', 'The group has an order.')
  await leader.pass(2000, report)
  expect(leader.orders).toMatchObject([{ kind: 'split', group: toHex(idOf('g1')), at: '0109' }])
  expect(leader.faults).toEqual([])
})

test('a node that never reports counts as lost ten minutes after the driver starts, and is then replaced', async () => {
  const leader = new Leader(['n1', 'n2', 'n3', 'n4'])
  const report = (): void => {
    for (const node of ['n1', 'n2', 'n4']) leader.report(node, 10, [])
  }
  await leader.pass(595_000, report)
  expect(leader.orders).toEqual([])
  await leader.pass(20_000, report)
  expect(new Set(leader.orders.map(({ group }) => group)).size).toBe(2)
  expect(leader.orders[0]).toMatchObject({ kind: 'move', comes: toHex(idOf('n4')), goes: toHex(idOf('n3')) })
})

test('a replica that loses leadership discards its driver state, and starts over when it leads again', async () => {
  const leader = new Leader()
  const report = (): void => leader.report('n1', 10, [])
  await leader.pass(500_000, report)
  expect(leader.driver.placement?.view.nodes).toHaveLength(3)
  leader.leads = false
  await leader.pass(1000, report)
  expect(leader.driver.placement).toBeUndefined()
  leader.leads = true
  await leader.pass(500_000, report)
  // n2 and n3 are silent, but not for ten minutes under this leader.
  expect(leader.orders).toEqual([])
  expect(leader.driver.placement?.plan.reasons.map(({ obstacle }) => obstacle)).toContain('away')
})
