/**
 * The trails of this replica, by log: the current one, and those of generations before a restore. A log is named by the
 * end of its origin: `<cluster>/<group>/<generation>`, or the generation alone.
 */
import { Semaphore } from '@cipherlog/core'
import { splitOrigin } from '@cipherlog/format'
import { checkpointIn } from '@cipherlog/merkle/verify'
import type { TrailReader } from '@cipherlog/storage'
import type { NodeApi } from '../../node-api.ts'
import type { NodeGroups } from '../../pipeline/groups/node-groups.ts'
import type { GroupMember } from '../../pipeline/group-member.ts'

/** Reads of older trails at one time, over all clients. Each may hold a piece of a file in memory. */
const readsAtOnceMax = 4

export type TrailFiles = Pick<NodeApi, 'trailFile'>

/** Returns the files of a log; undefined if this replica does not have it. */
export type TrailOfLog = (log: string) => TrailFiles | undefined

/** The files of a group's log, also if this node has no replica of it. */
export function trailOfGroup(groups: Pick<NodeGroups, 'trailOf'>, log: string): TrailFiles | undefined {
  const trail = groups.trailOf(splitOrigin(log).group)
  const note = trail?.checkpoint()
  if (trail === undefined || note === undefined) return undefined
  const { origin } = checkpointIn(note)
  return origin.endsWith(`/${log}`) ? { trailFile: (path) => trail.file(path) } : undefined
}

/** @param olderTrails - by generation. More may be added later. */
export function trailOfLog(
  member: { readonly ledger: Pick<GroupMember['ledger'], 'origin' | 'generation'>; readonly replica: TrailFiles },
  olderTrails: { get(generation: number): Pick<TrailReader, 'file'> | undefined },
): TrailOfLog {
  const semaphore = new Semaphore(readsAtOnceMax)
  return (log) => {
    const { origin, generation } = member.ledger
    const asked = splitOrigin(log).generation
    // The log of another cluster or group.
    if (!origin.replace(/[^/]*$/, String(asked)).endsWith(`/${log}`)) return undefined
    if (asked === generation) return member.replica
    const trail = olderTrails.get(asked)
    if (trail === undefined) return undefined
    return {
      async trailFile(path) {
        const file = await semaphore.take(() => trail.file(path))
        return file && { ...file, read: (start, length) => semaphore.take(() => file.read(start, length)) }
      },
    }
  }
}
