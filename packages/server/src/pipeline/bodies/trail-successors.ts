/** Connects the judge of a node to the logs that inherit each trail: to their ledgers here, and to their members elsewhere. */
import { equalBytes, majorityOf, toHex, type Clock } from '@cipherlog/core'
import { group0, type GroupEntry } from '@cipherlog/format'
import type { KeyRange } from '@cipherlog/registry'
import type { TrailStore } from '@cipherlog/storage'
import type { GroupMember } from '../group-member.ts'
import { BodyQuestions, type BodyQuestionsOptions, type Voters } from './body-questions.ts'
import type { LocalLog } from './log-verdicts.ts'
import { NodeJudge, type Successor } from './node-judge.ts'

export interface TrailSuccessorsOptions extends Pick<
  BodyQuestionsOptions,
  'selfId' | 'send' | 'isReceiving' | 'onFatal'
> {
  /** The logs that run here, the root log first. */
  readonly running: () => readonly GroupMember[]
  readonly entries: () => readonly GroupEntry[]
  /** The predecessors of a group in the directory, by generation. */
  readonly lineageOf: (group: Uint8Array) => ReadonlyMap<number, unknown>
  readonly storeOf: (generation: number) => TrailStore | undefined
  readonly index: ConstructorParameters<typeof NodeJudge>[0]['index']
  readonly clock: Pick<Clock, 'now'>
}

type Log = Pick<GroupEntry, 'group' | 'generation'>

export class TrailSuccessors {
  readonly #options: TrailSuccessorsOptions
  readonly questions: BodyQuestions
  readonly judge: NodeJudge

  constructor(options: TrailSuccessorsOptions) {
    this.#options = options
    const { selfId, send, isReceiving, running, storeOf, index, clock, onFatal } = options
    this.judge = new NodeJudge({
      successorsOf: (generation) => this.successorsOf(generation),
      ledgersOf: (generation) => this.#membersOf(generation).map(({ ledger }) => ledger),
      ledger: () => running()[0]!.ledger,
      isAccepted: (generation, leaf, command) =>
        storeOf(generation)?.marks.accepted.get(leaf)?.includes(command) === true,
      isListed: (group) =>
        equalBytes(group, group0) || options.entries().some((entry) => equalBytes(entry.group, group)),
      isLeftOut: (generation, leaf) => {
        const { successors, recorded } =
          options
            .entries()
            .slice(1)
            .find((entry) => entry.generation === generation) ?? {}
        return successors !== undefined && leaf >= (recorded?.treeSize ?? Infinity)
      },
      index,
    })
    const answer: BodyQuestionsOptions['answer'] = async ({ of, generation, bodies }) => {
      const member = this.#membersOf(generation).find(({ ledger }) => equalBytes(ledger.group, of))
      return member === undefined ? [] : this.judge.answer(this.#localLog(member), generation, bodies)
    }
    this.questions = new BodyQuestions({ selfId, send, isReceiving, answer, startedAt: clock.now(), onFatal })
  }

  /** Whether these peers are a quorum of each successor of a trail, or all of its other members. */
  isQuorum(generation: number, peers: readonly string[]): boolean {
    const isEnough = ({ members, quorum }: Voters): boolean => {
      const others = members.filter((member) => member !== this.#options.selfId)
      return others.filter((member) => peers.includes(member)).length >= Math.max(1, Math.min(quorum, others.length))
    }
    const logs = this.#listed(generation)
    return logs.length > 0 && logs.every(isEnough)
  }

  /** All groups inherit the generations of the root log from before the first group. */
  #inheritors(generation: number): (log: Log) => boolean {
    const [first] = this.#options.entries()
    return (log) => {
      if (equalBytes(log.group, group0)) return first === undefined
      return (
        log.generation === generation ||
        generation < (first?.generation ?? 0) ||
        this.#options.lineageOf(log.group).has(generation)
      )
    }
  }

  #membersOf(generation: number): GroupMember[] {
    const inherits = this.#inheritors(generation)
    return this.#options.running().filter(({ ledger }) => inherits(ledger))
  }

  /** The successors that the root log names. One that has ended since gives no verdicts, so an old directory does no harm. */
  #listed(generation: number): (Voters & { readonly group: Uint8Array; readonly range: KeyRange })[] {
    const { ledger, replicator } = this.#options.running()[0]!
    if (ledger.range !== undefined) {
      const members = replicator.status().configuration.voters
      return [{ group: group0, range: ledger.range, members, quorum: majorityOf(members.length) }]
    }
    const inherits = this.#inheritors(generation)
    return this.#options
      .entries()
      .filter((entry) => entry.successors === undefined && inherits(entry))
      .map(({ group, from, to, members: { members, quorum } }) => ({
        group,
        range: { from, to },
        members: members.map(({ peerId }) => toHex(peerId)),
        quorum,
      }))
  }

  successorsOf(generation: number): Successor[] {
    const byGroup = new Map<string, Successor>()
    for (const log of this.#listed(generation)) {
      byGroup.set(toHex(log.group), {
        range: log.range,
        ask: (bodies) => this.questions.ask(log.group, log, generation, bodies),
      })
    }
    // A group enters the directory right after it has begun.
    for (const member of this.#membersOf(generation)) {
      const { group, range } = member.ledger
      if (range !== undefined)
        byGroup.set(toHex(group), { ...byGroup.get(toHex(group)), range, local: this.#localLog(member) })
    }
    return [...byGroup.values()]
  }

  #localLog(member: GroupMember): LocalLog {
    const { running, lineageOf, storeOf } = this.#options
    // A snapshot replaces all three together.
    const { ledger, replica, trail } = member
    const trails = () => {
      const { olderTrails, backfill } = running()[0]!
      const ofRoot = [...olderTrails.keys(), ...backfill.missingTrees.map(({ generation }) => generation)]
      const earlier = [
        ...ofRoot.filter((generation) => this.#inheritors(generation)(ledger)),
        ...lineageOf(ledger.group).keys(),
      ]
      return new Map(earlier.map((generation) => [generation, storeOf(generation)])).set(ledger.generation, trail)
    }
    return {
      ledger,
      caughtUp: () => this.questions.bounded(replica.caughtUp()),
      trails,
      onFault: (error) => member.fail(error),
    }
  }
}
