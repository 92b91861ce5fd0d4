/**
 * Decides which erasures of a list a running cluster lacks, by the rule of a restore (docs/internals/design.md
 * "Repeated erasures").
 */
import { existsSync } from 'node:fs'
import { describeCopy, planRepeats, targetOf, type Copy, type Erasure } from '../rescued-logs/index.ts'
import { Cipherlog } from '@cipherlog/client'
import { erasuresSince } from '@cipherlog/client/past-erasures'
import { listNodes } from '@cipherlog/cluster/layout'
import { originOfGroup } from '@cipherlog/registry'
import { changesInSource, withTimeLimits } from './changes-since.ts'
import type { Changes } from './erasure-list.ts'
import { readRepeated } from './repeated-erasures.ts'
import { untilPublished } from './running-sources.ts'

export interface LackingErasures {
  readonly lacking: readonly Erasure[]
  /** The number of names, subjects and partitions whose listed erasures the log has. */
  readonly skipped: number
  /** The number of those in `lacking` that may have been written again since their erasure. */
  readonly doubts: number
  /** For each serving log, the position of the newest listed erasure that it has. The replicas may still be at work on it. */
  readonly positions: readonly string[]
}

/** @param directory - the cluster directory. Its records, its nodes and the log show which erasures were repeated before. */
export async function findLackingErasures(log: Cipherlog, directory: string, list: Changes): Promise<LackingErasures> {
  const { view } = log
  const listed = withTimeLimits(list).erasures
  const { registry, policy } = await view.refresh()
  const entries = registry.groups === undefined ? [] : (await view.logs.renew()).entries
  const groups = entries.slice(1).flatMap((entry) => (entry.successors ? [] : originOfGroup(registry, entry)))
  const serving = groups.length === 0 ? [registry.origin] : groups
  // A log that still runs has every leaf that a list can name.
  const ends = new Map([registry.origin, ...groups].map((origin) => [origin, { held: Infinity, logTime: Date.now() }]))
  const copy = {
    ...describeCopy({ registry, directory: { entries } }, policy, { ends, serving, events: view.events.slice(1) }),
    isRunning: true,
  }
  const repeated = await readRepeated(directory, registry.origin)
  const targets = new Set(listed.map(targetOf))
  const isListed = (erasure: Erasure): boolean => targets.has(targetOf(erasure))
  let found = listed
  let plan = planRepeats(copy, { found, repeated })
  for (const search of [() => erasuresOnNodes(directory), () => erasuresSinceRestore(log, copy)]) {
    if (!plan.doubts.some(isListed)) break
    found = [...found, ...(await search()).filter(isListed)]
    plan = planRepeats(copy, { found, repeated })
  }
  const positions = serving.flatMap((origin) => {
    const leaf = found.reduce(
      (max, { position }) => (position?.origin === origin ? Math.max(max, position.leaf) : max),
      0,
    )
    return leaf === 0 ? [] : `${origin}#${leaf}.0`
  })
  const lacking = plan.repeats.map(({ erasure }) => erasure).filter(isListed)
  const skipped = targets.size - new Set(lacking.map(targetOf)).size
  return { lacking, skipped, positions, doubts: plan.doubts.filter(isListed).length }
}

/** The commands by which an earlier call has repeated what a restore had lost. Their nodes may be on other hosts. */
async function erasuresSinceRestore(log: Cipherlog, { logs }: Copy): Promise<Erasure[]> {
  const restores = logs.flatMap(({ restoredAt }) => restoredAt ?? [])
  if (restores.length === 0) return []
  const bundles = await erasuresSince(Cipherlog.contextOf(log), Math.min(...restores))
  return bundles.flatMap(({ names, partitions, subjects, client, position, logTime }) =>
    [
      ...names.map(({ namespace, key }) => ({ name: { namespace, key } })),
      ...partitions.map(({ namespace, key }) => ({ partition: { namespace, partition: key } })),
      ...subjects.map(({ subject, namespace, keyset }) => ({
        subject,
        scope: { namespace: namespace!, keyset: keyset!, client },
      })),
    ].map((target) => ({ ...target, position, logTime })),
  )
}

/** This reads all leaves, also those in which a restore has repeated erasures. An erasure that it misses only leaves its doubt. */
async function erasuresOnNodes(directory: string): Promise<Erasure[]> {
  const nodes = (await listNodes(directory)).filter(({ trailDirectory }) => existsSync(trailDirectory))
  await untilPublished(nodes.map(({ configFile }) => configFile))
  const found = await Promise.all(nodes.map(({ dataDirectory }) => changesInSource(dataDirectory, () => 0)))
  return found.flatMap((changes) => changes?.erasures ?? [])
}
