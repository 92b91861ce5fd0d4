/** Describes the trails of a node in a few words. */
import type { TrailHealth } from '@cipherlog/server'

export function trailHealthText(health: TrailHealth): string {
  const { leaves, missingLeaves, scrubbedLeaves, scrubbedAt, repairedFiles, damagedTiles } = health
  const passed = scrubbedAt === undefined ? undefined : `${new Date(scrubbedAt).toISOString().slice(0, 16)}Z`
  return [
    missingLeaves > 0 && `${missingLeaves} leaves missing`,
    damagedTiles > 0 && `${damagedTiles} ${damagedTiles === 1 ? 'tile' : 'tiles'} damaged`,
    repairedFiles > 0 && `${repairedFiles} ${repairedFiles === 1 ? 'file' : 'files'} repaired`,
    scrubbedLeaves === 0 && passed !== undefined
      ? `scrubbed ${passed}`
      : `${Math.floor((100 * scrubbedLeaves) / Math.max(1, leaves))} % scrubbed`,
  ]
    .filter((part) => part !== false)
    .join(', ')
}
