/**
 * Polls the groups of a cluster with many logs. The groups, their ranges and their members are verified against a
 * checkpoint of the root log (docs/reference/formats/group-directory.md). The leader of a group is only a claim of its
 * members. Each member's checkpoint is verified, and all must belong to one history.
 */
import { CipherlogError, toHex } from '@cipherlog/core'
import type { GroupEntry } from '@cipherlog/format'
import {
  openDirectory,
  openLastBatch,
  originOfGroup,
  verifyCheckpointOrEnd,
  type PolicyView,
  type VerifiedCheckpoint,
} from '@cipherlog/registry'
import { leadersOf, type Said } from './leader.ts'
import type { NodeClient } from './node-client.ts'
import type { SeenTrees } from './seen-trees.ts'

export interface WatchedGroup {
  /** 32 hex digits. */
  readonly id: string
  readonly entry: GroupEntry
  /** Peer id, as most members say; undefined if none leads, and if no member answers. */
  readonly leaderId: string | undefined
  /** The largest verified checkpoint of any member. */
  readonly checkpoint: VerifiedCheckpoint | undefined
  /** Records that an earlier visit has verified; 0 if there was none. */
  readonly sizeBefore: number
  /** Members whose checkpoint failed verification, by peer id. */
  readonly problems: ReadonlyMap<string, CipherlogError>
  /** By peer id, the time in milliseconds since which a reachable member has not delivered the files for its checkpoint. */
  readonly uncheckedSince: ReadonlyMap<string, number>
}

export interface ReadGroups {
  /** All groups, including those that have ended. */
  readonly entries: readonly GroupEntry[]
  /** The groups that serve data, in order of their ranges. */
  readonly serving: readonly GroupEntry[]
  /** API addresses by peer id in hex. They are not verified. */
  readonly addresses: ReadonlyMap<string, string>
  /** The checkpoint of the root log that proves the list. */
  readonly checkpoint: VerifiedCheckpoint
  /** The signed note of that checkpoint. */
  readonly note: string
}

/** @throws VerificationError, PolicyError, DecodeError if the directory is not the one that the root log names. */
export async function readGroups(node: Pick<NodeClient, 'groups'>, policy: PolicyView): Promise<ReadGroups> {
  const witnessed = policy.trustPolicy.witnessesRequired > 0
  const answer = await node.groups(witnessed)
  const { checkpoint: note, nodes } = answer
  const checkpoint = policy.verifyCheckpoint(note)
  const entries = openDirectory(answer.entries, openLastBatch(checkpoint, answer))
  const serving = entries.filter(({ successors }) => successors === undefined)
  return {
    serving: serving.toSorted((a, b) => compareHex(a.from, b.from)),
    addresses: new Map(nodes.map(({ peerId, apiAddress }) => [peerId, apiAddress])),
    entries,
    checkpoint,
    note,
  }
}

/** The calls that are made to a member. */
export type GroupMember = Pick<NodeClient, 'status' | 'checkpoint' | 'trailFile'>

/** The state of a group before its first poll. */
export function unaskedGroup(entry: GroupEntry): WatchedGroup {
  const nothing = { leaderId: undefined, checkpoint: undefined, sizeBefore: 0 }
  return { id: toHex(entry.group), entry, ...nothing, problems: new Map(), uncheckedSince: new Map() }
}

export interface GroupQuestion {
  readonly entry: GroupEntry
  /** The reachable members, by peer id. */
  readonly members: ReadonlyMap<string, GroupMember>
  readonly policy: PolicyView
  /** The trees of all members are compared with each other, and with those from before. */
  readonly trees: SeenTrees
  /** The result of the previous poll. */
  readonly before?: WatchedGroup | undefined
  readonly now: number
}

/** Asks all members of a group, because each may show another history. */
export async function pollGroup({ entry, members, policy, trees, before, now }: GroupQuestion): Promise<WatchedGroup> {
  const id = toHex(entry.group)
  const sizeBefore = trees.sizeBefore(originOfGroup(policy, entry))
  const said: Said[] = []
  const checkpoints: VerifiedCheckpoint[] = []
  const problems = new Map<string, CipherlogError>()
  const uncheckedSince = new Map<string, number>()
  await Promise.all(
    [...members].map(async ([peerId, member]) => {
      try {
        said.push(await member.status(id))
      } catch {
        // The node is unreachable, or has left the group.
        return
      }
      try {
        const { checkpoint: note } = await member.checkpoint(id)
        const checkpoint = verifyCheckpointOrEnd(policy, entry, note)
        await trees.accept({ trailFile: (path) => member.trailFile(path, id) }, checkpoint, note)
        checkpoints.push(checkpoint)
      } catch (error) {
        if (error instanceof CipherlogError) problems.set(peerId, error)
        else uncheckedSince.set(peerId, before?.uncheckedSince.get(peerId) ?? now)
      }
    }),
  )
  const [leaderId, ...others] = leadersOf(said)
  const [checkpoint] = checkpoints.toSorted((a, b) => b.size - a.size)
  const leader = others.length === 0 ? leaderId : undefined
  return { id, entry, leaderId: leader, checkpoint, sizeBefore, problems, uncheckedSince }
}

const compareHex = (a: Uint8Array, b: Uint8Array): number => (toHex(a) < toHex(b) ? -1 : 1)
