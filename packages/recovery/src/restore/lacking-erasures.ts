/** Decides which erasures of a list a running cluster lacks, by the rule of a restore (docs/internals/repeated-erasures.md). */
import { existsSync } from 'node:fs'
import { describeCopy, planRepeats, targetOf, type Erasure } from '@cipherlog/audit/rescue'
import type { Cipherlog } from '@cipherlog/client'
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

/** @param directory - the cluster directory. Its records and its nodes show which erasures were repeated before. */
export async function findLackingErasures(
  { view }: Cipherlog,
  directory: string,
  list: Changes,
): Promise<LackingErasures> {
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
  if (plan.doubts.length > 0) {
    found = [...listed, ...(await erasuresOnNodes(directory)).filter(isListed)]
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

/** This reads all leaves. An erasure that it misses only leaves its doubt. */
async function erasuresOnNodes(directory: string): Promise<Erasure[]> {
  const nodes = (await listNodes(directory)).filter(({ trailDirectory }) => existsSync(trailDirectory))
  await untilPublished(nodes.map(({ configFile }) => configFile))
  const found = await Promise.all(nodes.map(({ dataDirectory }) => changesInSource(dataDirectory, () => 0)))
  return found.flatMap((changes) => changes?.erasures ?? [])
}
