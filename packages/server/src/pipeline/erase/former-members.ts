/**
 * Finds the nodes outside a group that may still have files of it (docs/internals/erasure-holders.md). A node that was down
 * when its group moved away, or when its move was declined, keeps them, and learns of no erasure. No state lists all such nodes,
 * so a group that has had a move asks every other node.
 *
 * Invariant: a node counts as clear only by an answer to a question from after its last part in the group.
 */
import { toHex } from '@cipherlog/core'
import type { GroupMember } from '../group-member.ts'
import type { EarlierLogsOptions, ErasureFrame } from './earlier-logs.ts'

/** No trail has this leaf. So a node of any release confirms it only when it has no trail, replica or entry of the log. */
export const wholeLog = Number.MAX_SAFE_INTEGER

interface Questions {
  /** The last order that the group has answered. Each move ends with one, so all nodes are then asked again. */
  order: number | undefined
  /** Whether this run has seen an order. Otherwise only a group with erasures asks, so that a start causes no work elsewhere. */
  hasSeenOrder: boolean
  /** By node: the entry as of which it is asked, and whether it has confirmed. */
  readonly nodes: Map<string, { readonly index: number; isClear: boolean }>
}

export class FormerMembers {
  readonly #options: Pick<EarlierLogsOptions, 'nodes' | 'send'>
  readonly #questions = new WeakMap<GroupMember, Questions>()

  constructor(options: Pick<EarlierLogsOptions, 'nodes' | 'send'>) {
    this.#options = options
  }

  /** The nodes that are no members, and have not confirmed that they have nothing of the group. */
  holders(member: GroupMember): string[] {
    const { role, signers, hasEnded } = member.ledger
    const order = role.answeredOrder?.order
    const questions = this.#questions.get(member) ?? { order, hasSeenOrder: false, nodes: new Map() }
    this.#questions.set(member, questions)
    if (questions.order !== order && !hasEnded) {
      Object.assign(questions, { order, hasSeenOrder: true })
      questions.nodes.clear()
    }
    const { configuration, commitIndex } = member.replicator.status()
    const taking = [...configuration.voters, ...configuration.learners, ...configuration.votersOutgoing]
    const { members } = signers.sets.at(-1)!.set
    return this.#options
      .nodes()
      .filter((node) => questions.order !== undefined || taking.includes(node))
      .filter((node) => {
        const isMember = members.some(({ peerId }) => toHex(peerId) === node)
        if (isMember || taking.includes(node)) questions.nodes.delete(node)
        else if (!questions.nodes.has(node)) questions.nodes.set(node, { index: commitIndex, isClear: false })
        return !isMember && questions.nodes.get(node)?.isClear !== true
      })
  }

  /** Call it about once a second. */
  ask(member: GroupMember): void {
    const { group: by, generation, hasEnded } = member.ledger
    // Its successors name its erased bodies to every node.
    if (hasEnded) return
    for (const node of this.holders(member)) {
      const { hasSeenOrder, nodes } = this.#questions.get(member)!
      const erasure = nodes.get(node)?.index
      if (erasure === undefined || (!hasSeenOrder && !member.hasErasures)) continue
      this.#options.send(node, {
        type: 'erasedBodies',
        by,
        erasure,
        generation,
        bodies: [{ leaf: wholeLog, commands: [0] }],
      })
    }
  }

  receive(member: GroupMember, from: string, answer: Extract<ErasureFrame, { type: 'bodiesGone' }>): void {
    const asked = this.#questions.get(member)?.nodes.get(from)
    if (asked?.index === answer.erasure) asked.isClear = true
  }
}
