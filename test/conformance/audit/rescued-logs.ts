/** Makes sources of the logs that a real ledger has written, rescues them, and audits the result. */
import { Readable } from 'node:stream'
import { auditTrail, trailFiles } from '@cipherlog/audit'
import { rescueLogs, type RescueSource } from '@cipherlog/recovery/rescued-logs'
import { memoryTables, rebuildInto, ReplayStore } from '@cipherlog/audit/store'
import { encode, fromHex, toHex } from '@cipherlog/core'
import { group0, logEntry, mark, markReasons, type GroupStart, type TrustPolicy } from '@cipherlog/format'
import { Ledger, storedEnvelopes } from '@cipherlog/machine'
import { rangeContains, routingKeyOf } from '@cipherlog/registry'
import { createMemoryDisk, openMemoryTrail, type MemoryDisk } from '@cipherlog/storage'
import type { FixtureCluster } from '@cipherlog/testkit/paper-cluster'
import { idOf, seedOf } from '@cipherlog/testkit/paper-keys'
import { expect } from 'vitest'
import { noteOf } from '../../../packages/machine/src/fixtures/groups.fixture.ts'
import { ledgerOptions, type LedgerDriver } from '../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { endOf, newReplicas } from '../../../packages/machine/src/fixtures/restored.fixture.ts'
import { storedKeyOf } from '../../../packages/machine/src/fixtures/transactions.fixture.ts'
import { noteOf as signedNote, plainLeaf, storeTrail } from './rich-trail.ts'

export const verifier = { verify: async (checks: readonly unknown[]) => checks.map(() => true), close: async () => {} }
export const policyOf = ({ id }: FixtureCluster): TrustPolicy => ({
  version: 1,
  cluster: id,
  group: group0,
  generation: 0,
  witnesses: [],
  witnessesRequired: 0,
})

export const all = <T>(items: AsyncIterable<T>): Promise<T[]> => Readable.from(items).toArray()
export const nodeKeysOf = (name: string) => ({ peerId: idOf(name), answer: seedOf(`${name} answer`) })

/** A log as a disk has it now: a trail up to its last batch record, and all entries. */
export async function copyOf(driver: LedgerDriver) {
  const { treeSize: size } = endOf(driver)
  const policyChain = driver.ledger.registry.policyChain(() => undefined)
  const files = await storeTrail(driver.leaves.slice(0, size).map(plainLeaf), [
    { checkpoint: noteOf(driver), size, policyChain },
  ])
  const wraps = []
  for await (const each of storedEnvelopes(driver.state)) wraps.push(each.wraps)
  return { group: toHex(driver.ledger.group), files, entries: [...driver.entries], wraps }
}
type Copy = Awaited<ReturnType<typeof copyOf>>

export async function survivor(...logs: (Copy | LedgerDriver)[]): Promise<RescueSource> {
  const copies = await Promise.all(logs.map(async (log) => ('files' in log ? log : copyOf(log))))
  const held = ({ entries }: Copy) => ({
    baseIndex: 0,
    refs: entries.map(({ kind, logTime }, i) => ({ index: i + 1, term: 1, kind, time: logTime })),
    async payload(index: number) {
      const { proposal } = entries[index - 1]!
      return proposal
        ? encode(logEntry, [proposal.signed, proposal.body])
        : encode(mark, { reason: markReasons.interval })
    },
  })
  return {
    name: 'the disk',
    trails: copies.map(({ group, files }) => ({ group, files: trailFiles(files) })),
    entries: new Map(copies.map((copy) => [copy.group, held(copy)])),
    async *wraps() {
      yield* copies.flatMap(({ wraps }) => wraps)
    },
  }
}
export const backup = async (...logs: (Copy | LedgerDriver)[]): Promise<RescueSource> => ({
  ...(await survivor(...logs)),
  entries: undefined,
})

/** Rescues, begins the next generation, and audits that with the rescued trails. */
export async function rescue(
  cluster: FixtureCluster,
  sources: RescueSource[],
  until?: number,
  change = (own: GroupStart['rescue']) => own,
  acceptedLosses: readonly string[] = [],
) {
  const trustPolicy = policyOf(cluster)
  const [disks, wraps] = [new Map<string, MemoryDisk>(), new Map<string, Uint8Array>()]
  const plan = await rescueLogs({
    sources,
    trustPolicy,
    until,
    tables: memoryTables,
    tools: { machines: [], verifier },
    createTrail: ({ origin }) => openMemoryTrail(0, disks.set(origin, createMemoryDisk()).get(origin)),
    onWraps: async (id, bytes) => void wraps.set(toHex(id), bytes),
  })
  const filesOf = async (disk: MemoryDisk) =>
    new Map(await Promise.all(disk.paths().map(async (path) => [path, (await disk.readFile(path))!] as const)))
  const files = await Promise.all(plan.logs.map(({ origin }) => filesOf(disks.get(origin)!)))
  const [root, ...groups] = files.map(trailFiles)
  const rebuilt = await rebuildInto(new ReplayStore(memoryTables), root!, {
    trustPolicy,
    verifier,
    groups,
    wrapsOf: async (id) => wraps.get(toHex(id)),
    rescue: plan.rescue,
    acceptedLosses,
  })
  expect(rebuilt.report).toMatchObject({ problems: [], complete: true })
  const old = (await Ledger.open(rebuilt.state!, ledgerOptions))!
  const end = { treeSize: old.treeSize, rootHash: fromHex(rebuilt.report.rootHash!) }
  const start = cluster.groupStart(old, end, newReplicas, {
    groups: rebuilt.groups.map(({ group, end }) => ({ group, end })),
    rescue: change(plan.rescue),
  })
  const { ledger, leaf, closed } = await Ledger.startGeneration(
    rebuilt.state!,
    start,
    rebuilt.policyChain!,
    ledgerOptions,
  )
  const policyChain = ledger.registry.policyChain(() => undefined)
  const checkpoint = signedNote(ledger.origin, { treeSize: 2, rootHash: closed.rootHash }, { cosigners: newReplicas })
  const next = trailFiles(await storeTrail([leaf, closed.leaf].map(plainLeaf), [{ checkpoint, size: 2, policyChain }]))
  // The groups of the new generation have no trails here.
  const audit = (more = {}, run = auditTrail) =>
    run(next, { trustPolicy, verifier, olderGenerations: [root!], groups, allowMissingGroups: true, ...more })
  const report = await audit({ acceptedLosses })
  if (change(plan.rescue) === plan.rescue) expect(report.problems).toEqual([])
  const serving = await Promise.all(rebuilt.groups.map(async ({ state }) => (await Ledger.open(state, ledgerOptions))!))
  const has = (name: string): boolean =>
    serving.some(
      ({ reads, role }) =>
        rangeContains(role.kept!, routingKeyOf('orders', storedKeyOf(name))) &&
        reads.value('orders', storedKeyOf(name)) !== undefined,
    )
  return { plan, ledger, serving, has, wraps, files, disks, policyChain, report, audit }
}
