/**
 * Rescues the cluster from images of its disks, which are taken under faults and during splits and merges. The survivors are a
 * random set of nodes, which may have stopped at different moments. The run itself goes on, and so shows what was committed.
 */
import { trailFiles } from '@cipherlog/audit'
import { rebuildInto, memoryTables, ReplayStore } from '@cipherlog/audit/store'
import { decode, equalBytes, errorCode, invariant, toHex } from '@cipherlog/core'
import { bundleIn, entryKinds, group0, leafKinds, leafRecord, verdicts, splitOrigin } from '@cipherlog/format'
import { transactionId } from '@cipherlog/format/transaction'
import { followedEventsIn, storedEnvelopes } from '@cipherlog/machine'
import {
  heldEntries,
  rescueLogs,
  type RescuePlan,
  type RescueSource,
  type TrailEnd,
} from '@cipherlog/recovery/rescued-logs'
import {
  createMemoryDisk,
  createMemoryStateStore,
  createMemoryWal,
  installMemoryTrail,
  openMemoryTrail,
  trailEdge,
  type MemoryDisk,
  type StateMemory,
  type TrailStore,
} from '@cipherlog/storage'
import type { Prng } from '../../prng.ts'
import type { WorkloadWorld } from '../actors/workload.ts'
import { ledgerOptions } from '../world/blueprint.ts'
import { oracleVerifier } from '../world/oracle-verifier.ts'
import type { SimulatedReplica } from '../world/simulated-replica.ts'
import { restore } from './backup-check.ts'
import { BaseCheck, checkEqualRescues } from './base-check.ts'
import { checkDiscarded } from './discarded-check.ts'
import { diskOf, filesOf } from './disk-copies.ts'
import type { LogsChecker } from './logs-checker.ts'
import { AppendsChecker, leavesOf } from './appends-checker.ts'

type Files = Promise<Map<string, Uint8Array>>

interface DiskImage {
  readonly name: string
  readonly peerId: Uint8Array
  readonly isDamaged: boolean
  readonly wal: Files
  readonly folders: readonly { readonly group: string; readonly trail: Files; readonly state: StateMemory }[]
}

type Phase = 'split' | 'merge' | 'locks' | 'other'

export class RescueCheck {
  readonly #world: WorkloadWorld
  readonly #prng: Prng
  /** One moment of each phase, each as likely as any other. */
  readonly #moments = new Map<Phase, { seen: number; images: readonly DiskImage[] }>()
  #replicas: readonly SimulatedReplica[] = []

  constructor(world: WorkloadWorld, prng: Prng) {
    this.#world = world
    this.#prng = prng
  }

  /** Call it between the events of a run. It changes nothing in the run. */
  sample(replicas: readonly SimulatedReplica[]): void {
    this.#replicas = replicas
    if (!this.#prng.chance(0.05)) return
    const orders = replicas
      .flatMap(({ running }) => running?.member.ledger.directory?.entries ?? [])
      .flatMap(({ order, successors }) => (successors ? [] : [order?.change.type]))
    const phase =
      orders.find((type) => type === 'merge' || type === 'split') ?? (this.#world.hasLocks() ? 'locks' : 'other')
    const moment = this.#moments.get(phase) ?? { seen: 0, images: [] }
    if (this.#prng.chance(1 / ++moment.seen)) moment.images = replicas.map(imageOf)
    this.#moments.set(phase, moment)
  }

  /** @param final - the logs at the end of the run. */
  async check(final: LogsChecker): Promise<void> {
    const [prng, { cluster }] = [this.#prng, this.#world.blueprint]
    const moments = [...this.#moments.values()]
    for (const [phase, { images }] of this.#moments) {
      const first = prng.pick(images)
      const others = (prng.chance(0.3) ? prng.pick(moments).images : images).filter(
        ({ name }) => name !== first.name && prng.chance(0.4),
      )
      // One disk in five has a log of another moment, as if that replica had lagged far behind the node's others.
      const earlier = prng.chance(0.2) ? prng.pick(moments).images.find(({ name }) => name === first.name) : undefined
      const lagging = prng.chance(0.5) ? toHex(group0) : prng.pick(first.folders).group
      const sources = await Promise.all(
        earlier === undefined
          ? [first, ...others].map((image) => sourceOf(cluster, image, () => true))
          : [
              sourceOf(cluster, first, (group) => group !== lagging),
              sourceOf(cluster, earlier, (group) => group === lagging),
            ],
      )
      const isDamaged = [first, ...others, earlier].some((image) => image?.isDamaged)
      const plan = await this.#rescue(sources, final, isDamaged)
      if (plan !== undefined) this.#world.counts.add(`rescued (${phase})`)
      if (plan?.gaps.length !== 0 || phase !== 'locks') continue
      const { from, to } = plan.covers
      const cut = await this.#rescue(sources, final, isDamaged, Math.max(from, to - prng.between(0, 3000)))
      if (cut !== undefined) this.#world.counts.add('restored to a point in time')
    }
  }

  /** @returns undefined if the survivors are too empty or too damaged, and the rescue has said so. */
  async #rescue(
    sources: readonly RescueSource[],
    final: LogsChecker,
    isDamaged: boolean,
    until?: number,
  ): Promise<RescuePlan | undefined> {
    const { blueprint, counts } = this.#world
    const { trustPolicy } = blueprint
    const [disks, wraps] = [new Map<string, MemoryDisk>(), new Map<string, Uint8Array>()]
    const check = new BaseCheck(this.#replicas.flatMap(({ statements }) => statements))
    const common = {
      sources,
      trustPolicy,
      until,
      tables: memoryTables,
      tools: { machines: [], verifier: oracleVerifier },
    }
    let plan: RescuePlan
    try {
      plan = await rescueLogs({
        ...common,
        createTrail: ({ origin }) => openMemoryTrail(0, disks.set(origin, createMemoryDisk()).get(origin)),
        onWraps: async (id, bytes) => void wraps.set(toHex(id), bytes),
      })
    } catch (error) {
      const chains = await Promise.all(
        sources.map(async ({ trails: [root] }) =>
          (await root?.files.list())?.some(({ path }) => path === 'policy-chain'),
        ),
      )
      const isExplained =
        errorCode(error) === 'ERR_BACKUP_WRAPS' ||
        (errorCode(error) === 'ERR_BACKUP_TRAIL' && (isDamaged || !chains.includes(true)))
      if (!isExplained) throw error
      return void counts.add(`rescue refused (${errorCode(error)})`)
    }
    await checkLeaves(plan, disks, until === undefined ? sources : [], final)
    for (const { origin, size } of plan.logs)
      await checkDiscarded(await openMemoryTrail(size, disks.get(origin)), { rescued: origin }, counts)
    const [root, ...groups] = await Promise.all(
      plan.logs.map(async ({ origin }) => trailFiles(await filesOf(disks.get(origin)!))),
    )
    const wrapsOf = async (id: Uint8Array) => wraps.get(toHex(id))
    const rebuilt = await rebuildInto(new ReplayStore(memoryTables), root!, {
      trustPolicy,
      verifier: oracleVerifier,
      groups,
      wrapsOf,
      rescue: plan.rescue,
      acceptedLosses: plan.holes.map(({ position }) => position),
      onBatch: check.onBatch,
    })
    const { problems, findings } = rebuilt.report
    invariant(rebuilt.state !== undefined, 'A rescue cannot be restored.', {
      problems: problems.slice(0, 3),
      findings: findings.filter(({ code }) => code !== 'rescued').slice(0, 3),
      gaps: plan.gaps,
    })
    const bases = { stored: check.bases, onRejected: () => {} }
    const fast = await rescueLogs({ ...common, bases, createTrail: trailWithEnd, onWraps: () => Promise.resolve() })
    if (fast.rebuilt !== undefined) {
      await checkEqualRescues({ plan, states: rebuilt }, fast, ledgerOptions, plan.covers.to + 86_400_000)
      counts.add('rescued from bases')
    }
    const leaves = plan.logs.map(
      async ({ origin, size }) => [origin, await leavesOf(await openMemoryTrail(size, disks.get(origin)))] as const,
    )
    await restore(rebuilt, blueprint, new AppendsChecker(await Promise.all(leaves)), plan.rescue)
    counts.add(plan.gaps.length === 0 ? 'rescue whole' : 'rescue named a gap')
    counts.add('rescue finished a transaction', plan.added.transactions)
    counts.add('rescue took a key event from a group', plan.added.keyEvents)
    return plan
  }
}

async function trailWithEnd(_: unknown, end: TrailEnd | undefined): Promise<TrailStore> {
  if (end === undefined) return openMemoryTrail(0)
  const [disk, { treeSize, rootHash }] = [createMemoryDisk(), end]
  await installMemoryTrail(
    disk,
    { treeSize, rootHash, batchRecord: await end.readEntry(treeSize - 1) },
    trailEdge(end, treeSize),
  )
  return openMemoryTrail(treeSize, disk)
}

export async function sourceOf(
  cluster: Uint8Array,
  { name, peerId, wal: files, folders: all }: DiskImage,
  has: (group: string) => boolean,
): Promise<RescueSource> {
  const wal = createMemoryWal({ identity: { cluster, peerId } }, await diskOf(await files))
  const folders = all.filter(({ group }) => has(group))
  const states = folders.map(({ state }) => createMemoryStateStore(state))
  const events: Uint8Array[] = []
  for (const state of states) for await (const signed of followedEventsIn(state)) events.push(signed)
  return {
    name,
    trails: await Promise.all(folders.map(async ({ group, trail }) => ({ group, files: trailFiles(await trail) }))),
    entries: new Map([...heldEntries(wal, await wal.open())].filter(([group]) => has(group))),
    async *wraps() {
      for (const state of states) for await (const { wraps } of storedEnvelopes(state)) yield wraps
    },
    keyEvents: () => events,
  }
}

export function imageOf({ name, keys, damaged, disk }: SimulatedReplica): DiskImage {
  const folders = [[toHex(group0), disk] as const, ...disk.groups].map(([group, { stores, state }]) => ({
    group,
    trail: filesOf(stores.trail),
    state: new Map(state),
  }))
  return { name, peerId: keys.peerId, isDamaged: damaged, wal: filesOf(disk.stores.wal), folders }
}

/** Each committed leaf that a survivor's log holds is kept, and each transaction is whole. Otherwise the plan names the log. */
async function checkLeaves(
  { logs, gaps }: RescuePlan,
  disks: ReadonlyMap<string, MemoryDisk>,
  sources: readonly RescueSource[],
  final: LogsChecker,
): Promise<void> {
  const isNamed = (group: string): boolean =>
    gaps.some((gap) => gap.includes(group === toHex(group0) ? 'root log' : group))
  const kept = new Map<string, Uint8Array[]>()
  /** The groups that have not applied their part, by transaction. */
  const open = new Map<string, readonly string[]>()
  for (const { origin, group, size } of logs) {
    const trail = await openMemoryTrail(size, disks.get(origin))
    kept.set(origin, await Promise.all(Array.from({ length: size }, (_, leaf) => trail.readEntry(leaf))))
    for (const [leaf, record] of kept.get(origin)!.entries()) {
      if (record[2] !== leafKinds.commandBundle || decode(leafRecord, record).verdicts![0] !== verdicts.applied)
        continue
      const { cluster, client, transaction } = bundleIn(await trail.readSigned(leaf))
      if (transaction === undefined) continue
      const id = toHex(transactionId(cluster, client, transaction))
      open.set(
        id,
        (open.get(id) ?? transaction.groups.map(toHex)).filter((each) => each !== group),
      )
    }
  }
  for (const [id, groups] of open)
    invariant(groups.every(isNamed), 'A rescue has torn a transaction without a word.', { id, groups })
  for (const origin of final.origins) {
    const { group } = splitOrigin(origin)
    const wals = sources.map(({ entries }) => entries?.get(group)?.refs ?? [])
    // Raft, figure 8: a later leader had overwritten such an entry, so it was committed only after these images were taken.
    const wasOverwritten = (index: number, lastTerm: number): boolean =>
      wals.some((refs) => refs.some((other) => other.index <= index && other.term > lastTerm))
    const held = new Set(
      wals.flatMap((refs) =>
        refs
          .filter(({ index, kind }) => kind !== entryKinds.noOp && !wasOverwritten(index, refs.at(-1)!.term))
          .map(({ index, time }) => `${index} ${time}`),
      ),
    )
    for (const [leaf, record] of final.recordsOf(origin).entries()) {
      if (record[2] === leafKinds.batchRecord) continue
      const { logIndex, logTime, verdicts: decided } = decode(leafRecord, record)
      // The survivors may lack the quarantine, and nobody was told an outcome before it.
      if (decided?.includes(verdicts.quarantined) === true) break
      const found = kept.get(origin)?.[leaf]
      const isKept = !held.has(`${logIndex} ${logTime}`) || (found !== undefined && equalBytes(found, record))
      invariant(isKept || isNamed(group), 'A rescue has lost a leaf that a survivor held.', { origin, leaf, gaps })
    }
  }
}
