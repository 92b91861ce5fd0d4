/** Once the faults have ended, every trail must become whole without an operator. */
import { invariant, toHex } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import { checkTrail, type MemoryDisk } from '@cipherlog/storage'
import type { Fleet } from '../world/fleet.ts'
import type { SimulatedReplica } from '../world/simulated-replica.ts'
import type { Expectations } from './expectations.ts'

/** Several passes of the scrubber, and the longest pause between two attempts at a repair. */
const healingMsMax = 300_000

/** The trails that a replica uses, by the ids of their groups in hex. */
export function trailsOf({ disk, running }: SimulatedReplica): (readonly [group: string, files: MemoryDisk])[] {
  const folders = [[toHex(group0), disk] as const, ...disk.groups]
  return folders.flatMap(([group, { stores }]) =>
    running?.groups.trailOf(group) ? [[group, stores.trail] as const] : [],
  )
}

/** No erasure reaches the bodies of a trail that its node cannot open. */
export const hasUnusableTrail = ({ disk, running }: SimulatedReplica): boolean =>
  [...disk.groups].some(
    ([group, { stores }]) =>
      !running?.groups.trailOf(group) && stores.trail.paths().some((path) => path.startsWith('tile/body/')),
  )

/**
 * Waits until each replica says that its trails are whole, and then checks their files.
 * @param replicas - those whose trails may be damaged.
 */
export async function awaitHealing(
  fleet: Fleet,
  expectations: Expectations,
  replicas: readonly SimulatedReplica[],
): Promise<void> {
  if (replicas.length === 0) return
  // A restart begins a pass at once, which saves a minute of virtual time.
  for (const replica of replicas) {
    replica.kill()
    replica.start()
  }
  const isWhole = ({ running }: SimulatedReplica): boolean => {
    const { missingLeaves, damagedTiles, scrubbedAt } = running?.groups.trailHealth ?? {}
    const lacks = running?.groups
      .problems()
      .some(({ code }) => code === 'history-missing' || code === 'trail-unchecked')
    return missingLeaves === 0 && damagedTiles === 0 && scrubbedAt !== undefined && lacks === false
  }
  await expectations.expect(
    () => replicas.every(isWhole) && fleet.isPublished,
    'whole trail on every replica',
    healingMsMax,
  )
  for (const replica of replicas) {
    for (const [group, files] of trailsOf(replica)) {
      const report = (path: string, problem: string): void =>
        invariant(false, 'A trail stays damaged although the replica calls it whole.', {
          replica: replica.name,
          group,
          path,
          problem,
        })
      const { trailFrom } = await checkTrail(files, report, () => {})
      invariant(trailFrom === 0, 'A trail stays incomplete.', { replica: replica.name, group, trailFrom })
    }
  }
}
