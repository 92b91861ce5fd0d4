/** Asks the directory and every node which groups they have, and says what each group lacks. */
import type { Cipherlog } from '@cipherlog/client'
import { fromHex, majorityOf, toHex } from '@cipherlog/core'
import { nodeNamed } from '@cipherlog/registry'
import { z } from 'zod'
import type { ClusterAdmin } from './admin.ts'
import { askNode } from './ask-node.ts'
import { readStatus } from './replica-rows.ts'

const heldSchema = z.object({
  serving: z.array(z.string()),
  whole: z.array(z.string()),
  voting: z.array(z.string()),
  leavesLacking: z.number(),
  leavesOpen: z.number(),
})

/** The groups on a node, by their ids in hex. */
export type Held = z.infer<typeof heldSchema>

export interface SurveyedGroup {
  readonly group: string
  /** Peer ids, as the directory has them. */
  readonly members: readonly string[]
  /** Whether the group has yet to answer an order. */
  readonly hasOrder: boolean
  /** The node that this order brings in. */
  readonly comes?: string | undefined
}

export interface SurveyedNode {
  /** Undefined if the node does not answer. */
  readonly held: Held | undefined
  /** Leaves of the root log that it has yet to fetch. */
  readonly trailFrom: number
  /** Tiles of its trails that it has not repaired yet. */
  readonly damagedTiles?: number | undefined
  /** Whether it may join groups. */
  readonly isActive: boolean
}

export interface Survey {
  readonly groups: readonly SurveyedGroup[]
  /** The replicas of the root log, by peer id. A member of a group that is not among them never comes back. */
  readonly nodes: ReadonlyMap<string, SurveyedNode>
  readonly membersMin: number
}

export async function surveyGroups({ view }: Cipherlog, admin: ClusterAdmin): Promise<Survey> {
  const { registry } = await view.refresh()
  const groups = (await view.logs.servingGroups()).map(({ group, members, order }) => ({
    group: toHex(group),
    members: members.members.map(({ peerId }) => toHex(peerId)),
    hasOrder: order !== undefined,
    comes: order?.member && toHex(order.member.peerId),
  }))
  const nodes = await Promise.all(
    (await readStatus(admin)).replicas.map(async ({ peerId, peers, own }): Promise<[string, SurveyedNode]> => {
      const held = own === undefined || own.inDoubt ? undefined : await heldAt(admin, peers)
      const isActive = nodeNamed(fromHex(peerId), registry) !== undefined
      return [peerId, { held, trailFrom: own?.trailFrom ?? 0, damagedTiles: own?.trails?.damagedTiles, isActive }]
    }),
  )
  return { groups, nodes: new Map(nodes), membersMin: registry.groups?.membersMin ?? 1 }
}

/** @returns undefined if the node does not answer. */
export async function heldAt(admin: ClusterAdmin, address: string): Promise<Held | undefined> {
  const answer = await askNode(admin, address, '/held')
  return answer?.status === 200 ? heldSchema.safeParse(JSON.parse(answer.body.toString())).data : undefined
}

export const answers = ({ nodes }: Survey, peerId: string): boolean => nodes.get(peerId)?.held !== undefined

export const isMajority = (some: readonly unknown[], all: readonly unknown[]): boolean =>
  some.length >= majorityOf(all.length)

/** Says what a member that answers still lacks of a group; undefined if it lacks nothing. */
export function lackOf({ nodes }: Survey, group: string, peerId: string): string | undefined {
  const { serving, whole, voting } = nodes.get(peerId)!.held!
  if (!serving.includes(group)) return `node ${peerId} lacks the state of group ${group}`
  if (!whole.includes(group)) return `node ${peerId} lacks the history of group ${group}`
  return voting.includes(group) ? undefined : `group ${group} has not finished its change of members on node ${peerId}`
}

/** The faults that remain after a change, and that the change cannot repair. */
export function warningsOf(survey: Survey): string[] {
  const { groups, nodes, membersMin } = survey
  const silent = [...nodes.keys()].filter((peerId) => !answers(survey, peerId))
  const lost = groups.filter(
    ({ members }) =>
      !isMajority(
        members.filter((peerId) => answers(survey, peerId)),
        members,
      ),
  )
  const small = groups.filter(({ members }) => members.length < Math.max(membersMin, Math.min(3, nodes.size)))
  const advice =
    membersMin < 3 ? 'raise the minimum with `cipherlog cluster groups on --members-min 3`' : 'add a node that runs'
  return [
    ...silent.map((peerId) => `Node ${peerId} does not answer, so the cluster bears one failure less.`),
    ...lost.map(({ group }) => `Group ${group} has no majority; start its nodes, or restore it.`),
    ...(small.length === 0
      ? []
      : [
          `${small.length} of ${groups.length} groups have too few members to bear the failures that the cluster does; ${advice}.`,
        ]),
  ]
}
