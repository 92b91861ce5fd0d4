/**
 * Finds the nodes outside a group that may still have files of it (docs/internals/design.md "Which nodes an erasure
 * waits for"). A node that was down when its group moved away, or when its move was declined, keeps them, and learns of
 * no erasure. No state lists all such nodes, so a group that has had a move asks every other node.
 *
 * Invariant: a node counts as clear only by an answer to a question from after its last part in the group.
 */
import { toHex } from '@cipherlog/core'
import type { Problem } from '../../problem.ts'
import type { GroupMember } from '../group-member.ts'
import type { EarlierLogsOptions, ErasureFrame } from './earlier-logs.ts'
import type { SweepProgress } from '../retention/sweep-progress.ts'

/** No trail has this leaf. So a node of any release confirms it only when it has no trail, replica or entry of the log. */
export const wholeLog = Number.MAX_SAFE_INTEGER

/** The confirmation of a node from an earlier run. */
const storedAnswer = { index: 0, isClear: true }

interface Questions {
  /** The last order that the group has answered. Each move ends with one, so all nodes are then asked again. */
  order: number | undefined
  /** Whether this run has seen an order. Otherwise only a group with erasures asks, so that a start causes no work elsewhere. */
  hasSeenOrder: boolean
  /** By node: the entry as of which it is asked, and whether it has confirmed. */
  readonly nodes: Map<string, { readonly index: number; isClear: boolean }>
}

interface FormerMembersOptions extends Pick<EarlierLogsOptions, 'nodes' | 'send'> {
  readonly progress: Pick<SweepProgress, 'of' | 'save'>
}

export class FormerMembers {
  readonly #options: FormerMembersOptions
  readonly #questions = new WeakMap<GroupMember, Questions>()

  constructor(options: FormerMembersOptions) {
    this.#options = options
  }

  /** The nodes that are no members, and have not confirmed that they have nothing of the group. */
  holders(member: GroupMember): string[] {
    const { role, signers, hasEnded } = member.ledger
    const order = role.answeredOrder?.order
    const questions = this.#questions.get(member) ?? this.#restore(member, order)
    this.#questions.set(member, questions)
    if (questions.order !== order && !hasEnded) {
      Object.assign(questions, { order, hasSeenOrder: true })
      questions.nodes.clear()
    }
    const { configuration, commitIndex } = member.replicator.status()
    const staying = [...configuration.voters, ...configuration.learners]
    const taking = [...staying, ...configuration.votersOutgoing]
    const { members } = signers.sets.at(-1)!.set
    return this.#options
      .nodes()
      .filter((node) => questions.order !== undefined || taking.includes(node))
      .filter((node) => {
        const isMember = members.some(({ peerId }) => toHex(peerId) === node)
        // After a restart, the joint configuration in which a node left can apply again. Its stored answer is newer than that.
        const isLeaving = !isMember && taking.includes(node) && !staying.includes(node)
        if (isLeaving && questions.nodes.get(node) === storedAnswer) return true
        if (isMember || taking.includes(node)) questions.nodes.delete(node)
        else if (!questions.nodes.has(node)) questions.nodes.set(node, { index: commitIndex, isClear: false })
        return !isMember && questions.nodes.get(node)?.isClear !== true
      })
  }

  /** Otherwise a restart would make finished erasures wait for any node that is down. */
  #restore(member: GroupMember, order: number | undefined): Questions {
    const stored = this.#options.progress.of(member.ledger.origin).clearNodes
    // A state that is being rebuilt may be at that order although the group has moved since.
    const clear = stored !== undefined && stored.order === order && !member.isRebuilding ? stored.nodes : []
    return { order, hasSeenOrder: false, nodes: new Map(clear.map((node) => [node, storedAnswer])) }
  }

  problems(member: GroupMember): Problem[] {
    const holders = member.hasErasures && !member.ledger.hasEnded ? this.holders(member) : []
    if (holders.length === 0) return []
    const subject = `group ${toHex(member.ledger.group)}`
    const says = `the erasures of ${subject} are not confirmed, because node ${holders.join(', ')} may have a copy of it`
    const action = 'let a running move end; otherwise start or repair that node, or remove it and delete its files'
    return [{ code: 'erasure-waits', severity: 'warning', subject, says, action }]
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
    if (asked?.index !== answer.erasure || asked.isClear) return
    asked.isClear = true
    const { order, nodes } = this.#questions.get(member)!
    const log = this.#options.progress.of(member.ledger.origin)
    log.clearNodes = { order: order!, nodes: [...nodes].filter(([, { isClear }]) => isClear).map(([node]) => node) }
    log.changed()
    void this.#options.progress.save()
  }
}
