/** Restores from copies of the nodes' disks that have lost bodies and leaves with erasures. The workload's record judges the result. */
import { rescueLogs } from '@cipherlog/audit/rescue'
import { memoryTables } from '@cipherlog/audit/store'
import { invariant } from '@cipherlog/core'
import { bundlePath, tileWidthMax } from '@cipherlog/merkle/verify'
import {
  createMemoryDisk,
  loggedChanges,
  openMemoryTrail,
  readSlot,
  unreadInAll,
  type MemoryDisk,
} from '@cipherlog/storage'
import type { OperatorWorld } from '../actors/workload.ts'
import { diskOf } from '../checkers/backup-check.ts'
import { filesOf } from '../checkers/final-checks.ts'
import { imageOf, sourceOf } from '../checkers/rescue-check.ts'
import { oracleVerifier } from '../world/oracle-verifier.ts'
import type { SimulatedReplica } from '../world/simulated-replica.ts'
import { detailsOf, zeroIn } from './body-checker.ts'
import { trailsOn, type BodyRecord, type Trails } from './body-record.ts'

export async function copyTrails(replica: SimulatedReplica): Promise<Trails> {
  return new Map(
    await Promise.all(
      Array.from(trailsOn(replica), async ([group, files]) => [group, await diskOf(await filesOf(files))] as const),
    ),
  )
}

/** A restore that names no gap has every required body, and none has an erased one. */
export async function checkRestoredBodies(
  { fleet, prng, blueprint, counts }: OperatorWorld,
  record: BodyRecord,
): Promise<void> {
  const required = record.stored.filter(({ body }) => record.isRequired(body))
  const victims = prng.shuffle(required).slice(0, 3)
  const sources = []
  // Any three nodes of five have every group.
  for (const replica of prng.shuffle([...fleet.living]).slice(0, Math.max(2, fleet.living.length - 2))) {
    const [image, trails] = [imageOf(replica), await copyTrails(replica)]
    for (const victim of victims) if (prng.chance(0.4)) zeroIn(trails, victim)
    const folders = image.folders.map((folder) => ({ ...folder, trail: filesOf(trails.get(folder.group)!) }))
    sources.push(await sourceOf(blueprint.cluster, { ...image, folders }, () => true))
  }
  const restored = new Map<string, MemoryDisk>()
  const { gaps, lostValues } = await rescueLogs({
    sources,
    trustPolicy: blueprint.trustPolicy,
    tables: memoryTables,
    tools: { machines: [], verifier: oracleVerifier },
    createTrail: ({ group }) => openMemoryTrail(0, restored.set(group, createMemoryDisk()).get(group)),
    onWraps: () => Promise.resolve(),
  })
  const [intact, isWhole] = [await record.intactIn(restored), gaps.length + lostValues.length === 0]
  counts.add(isWhole ? 'restore whole' : 'restore named a loss')
  for (const each of isWhole ? required : [])
    invariant(intact.has(each), 'A restore lacks a required body without a word.', detailsOf(each.body))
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
