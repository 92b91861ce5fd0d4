/** Restores from copies of the nodes' disks that have lost bodies and leaves with erasures. The workload's record judges the result. */
import { memoryTables } from '@cipherlog/audit/store'
import { invariant } from '@cipherlog/core'
import { bundlePath, tileWidthMax } from '@cipherlog/merkle/verify'
import { rescueLogs } from '@cipherlog/recovery/rescued-logs'
import {
  createMemoryDisk,
  loggedChanges,
  openMemoryTrail,
  readSlot,
  unreadInAll,
  type MemoryDisk,
} from '@cipherlog/storage'
import type { OperatorWorld } from '../actors/workload.ts'
import { diskOf, filesOf } from '../checkers/disk-copies.ts'
import { imageOf, sourceOf } from '../checkers/rescue-check.ts'
import { oracleVerifier } from '../world/oracle-verifier.ts'
import type { SimulatedReplica } from '../world/simulated-replica.ts'
import { detailsOf, zeroIn } from './body-checker.ts'
import {
  trailsOn,
  placeOf,
  type BodyRecord,
  type Place,
  type RecordedBody,
  type StoredBody,
  type Trails,
} from './body-record.ts'

const idOf = ({ group, generation, leaf, command }: Place): string => `${group}/${generation}#${leaf}.${command}`

const isSameName = (a: RecordedBody, b: RecordedBody): boolean =>
  a.namespace === b.namespace && a.partition === b.partition && a.name === b.name

export async function copyTrails(replica: SimulatedReplica): Promise<Trails> {
  return new Map(
    await Promise.all(
      Array.from(trailsOn(replica), async ([group, files]) => [group, await diskOf(await filesOf(files))] as const),
    ),
  )
}

/** A restore loses exactly the required bodies that no source has, and names each. It has no erased body. */
export async function checkRestoredBodies(
  { fleet, prng, blueprint, counts }: OperatorWorld,
  record: BodyRecord,
): Promise<void> {
  const required = record.stored.filter(({ body }) => record.isRequired(body))
  const victims = prng.shuffle(required).slice(0, 3)
  const sources = []
  const inSources = new Set<StoredBody>()
  // Any three nodes of five have every group.
  for (const replica of prng.shuffle([...fleet.living]).slice(0, Math.max(2, fleet.living.length - 2))) {
    const [image, trails] = [imageOf(replica), await copyTrails(replica)]
    for (const victim of victims) if (prng.chance(0.4)) zeroIn(trails, victim)
    for (const each of await record.intactIn(trails)) inSources.add(each)
    const folders = image.folders.map((folder) => ({ ...folder, trail: filesOf(trails.get(folder.group)!) }))
    sources.push(await sourceOf(blueprint.cluster, { ...image, folders }, () => true))
  }
  const restored = new Map<string, MemoryDisk>()
  const { gaps, holes, lostValues } = await rescueLogs({
    sources,
    trustPolicy: blueprint.trustPolicy,
    tables: memoryTables,
    tools: { machines: [], verifier: oracleVerifier },
    createTrail: ({ group }) => openMemoryTrail(0, restored.set(group, createMemoryDisk()).get(group)),
    onWraps: () => Promise.resolve(),
  })
  const intact = await record.intactIn(restored)
  const named = new Set([...holes, ...lostValues].map(({ position }) => idOf(placeOf(position))))
  const missing = required.filter((each) => !inSources.has(each)).map(({ body }) => body)
  // The manual says that a missing live value costs its name, with all versions. Any other missing body costs only itself.
  const live = missing.filter(({ name, endedAt }) => name !== undefined && endedAt === Infinity)
  counts.add(missing.length === 0 ? 'restore whole' : 'restore named a loss')
  invariant(missing.length > 0 || gaps.length === 0, 'A restore reports a gap in whole sources.', { gaps })
  for (const body of missing)
    invariant(named.has(idOf(body)), 'A restore does not name a body that no source has.', detailsOf(body))
  for (const each of required.filter((stored) => inSources.has(stored))) {
    const isKept = intact.has(each) || live.some((last) => isSameName(last, each.body))
    invariant(isKept, 'A restore lacks a required body that a source has.', detailsOf(each.body))
  }
  for (const { body } of intact)
    invariant(body.erasure !== 'confirmed', 'A restore has an erased body.', detailsOf(body))
}

/** A restore of an older backup finds each later erasure in the former nodes, or knows that it has not read its leaf. */
export async function checkLaterErasures({ fleet, prng, counts }: OperatorWorld, record: BodyRecord): Promise<void> {
  const copies = await Promise.all(fleet.living.map(copyTrails))
  for (const [group, erasures] of Map.groupBy(record.erasures, (each) => each.group)) {
    const holders = prng
      .shuffle(copies.flatMap((trails) => trails.get(group) ?? []).filter((files) => files.paths().length > 0))
      .slice(0, 2)
    for (const { leaf } of erasures) {
      const path = bundlePath(Math.floor(leaf / tileWidthMax))
      for (const files of holders.filter((each) => each.paths().includes(path) && prng.chance(0.5))) {
        files.damage(path, (bytes) => {
          const { offset, length } = readSlot(bytes, leaf % tileWidthMax)
          const at = offset + prng.between(0, Math.max(0, length - 1))
          return prng.chance(0.5) ? bytes.fill(0, offset, offset + length) : bytes.with(at, bytes[at]! ^ 1)
        })
      }
    }
    const read = await Promise.all(
      holders.map((files) => loggedChanges(files, Math.min(...erasures.map(({ leaf }) => leaf)))),
    )
    for (const { leaf } of erasures) {
      const isFound = read.some((changes) => changes.erasures.some((each) => each.leaf === leaf))
      const isNamed = unreadInAll(read).some(({ from, to }) => from <= leaf && leaf < to)
      invariant(isFound || isNamed, 'A restore would miss a later erasure without a word.', { group, leaf })
      counts.add(isFound ? 'later erasure found' : 'damaged erasure leaf reported')
    }
  }
}
