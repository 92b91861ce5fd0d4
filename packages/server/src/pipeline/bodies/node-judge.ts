/**
 * Gets the verdicts on bodies for the reads, repairs and backfills of a node (docs/internals/design.md "The judge"). It
 * asks the ledgers here, and the members of the logs that run elsewhere.
 *
 * Invariant: a body is called required only by a ledger that has passed a read barrier since the question was asked.
 */
import { errorCode, Semaphore } from '@cipherlog/core'
import { isBodyGone, type BodyVerdict, type CommandBundle } from '@cipherlog/format'
import type { AskedBody } from '@cipherlog/format/peer-frame'
import type { Ledger } from '@cipherlog/machine'
import { isDiscarded, joinVerdicts, type KeyRange } from '@cipherlog/registry'
import { verdictsOfLeaf, type AskedBodies, type BodyJudge, type TrailReader } from '@cipherlog/storage'
import { transientCodes } from '../erase/earlier-logs.ts'
import { TrailIndex } from '../trail-index/trail-index.ts'
import { askedBodiesOf, judgeInLog, noVerdict, owns, type LocalLog, type LogVerdict } from './log-verdicts.ts'
import { UnfinishedErasures } from './unfinished-erasures.ts'
import { ValueEnds } from './value-ends.ts'

/** The questions of all readers of a node. More would make the members refuse those of repairs too. */
const readersQuestionsMax = 8

/** A serving log that has or inherits a trail. */
export interface Successor {
  readonly range: KeyRange
  readonly local?: LocalLog | undefined
  /** Asks a quorum of its members. */
  readonly ask?: ((bodies: readonly AskedBody[]) => Promise<LogVerdict[]>) | undefined
}

export interface NodeJudgeOptions {
  readonly successorsOf: (generation: number) => readonly Successor[]
  /** The ledgers on this node that have or inherit a trail, including those that have ended. */
  readonly ledgersOf: (generation: number) => readonly Ledger[]
  /** Any ledger. Its registry says which bodies can be erased. */
  readonly ledger: () => Ledger
  readonly isAccepted?: (generation: number, leaf: number, command: number) => boolean
  readonly isListed?: (group: Uint8Array) => boolean
  readonly isLeftOut?: (generation: number, leaf: number) => boolean
  /** Default: an index without records, whose searches read every leaf. */
  readonly index?: TrailIndex | undefined
}

interface Case {
  readonly body: AskedBody
  readonly canErase: boolean
  /** It is missing, and its command was rejected. No successor needs to be asked then. */
  readonly isDiscarded: boolean
  /** The answers of the successors, by their index. */
  readonly verdicts: BodyVerdict[]
  ofOwner: LogVerdict
}

export class NodeJudge {
  readonly #options: NodeJudgeOptions
  readonly #ends: ValueEnds
  readonly #readersQuestions = new Semaphore(readersQuestionsMax)
  readonly unfinished: UnfinishedErasures

  constructor(options: NodeJudgeOptions) {
    this.#options = options
    this.#ends = new ValueEnds(options.index ?? new TrailIndex())
    this.unfinished = new UnfinishedErasures(options.ledgersOf)
  }

  /** The judge of a replica that runs outside a node, and so knows no other log. */
  static ofLog(log: () => Pick<LocalLog, 'ledger' | 'caughtUp'> & { readonly trail: TrailReader }): () => NodeJudge {
    const successorsOf = (): Successor[] => {
      const { ledger, caughtUp, trail } = log()
      const local = { ledger, caughtUp, trails: () => new Map([[ledger.generation, trail]]) }
      return ledger.range === undefined ? [] : [{ range: ledger.range, local }]
    }
    const judge = new NodeJudge({ successorsOf, ledgersOf: () => [log().ledger], ledger: () => log().ledger })
    return () => judge
  }

  /**
   * All leaves must be of one trail. A former member of a restored group may have leaves that the restore has left out. No successor
   * knows their erasures, and no reader needs them, so a copy may lack their bodies.
   */
  readonly judge: BodyJudge = async (asked) => {
    const verdicts = await this.judgeForRetention(asked)
    return asked.map(({ leaf, bundle }, at) =>
      this.isLeftOut(bundle.generation, leaf)
        ? verdicts[at]!.map((verdict) => (verdict === 'required' ? 'expired' : verdict))
        : verdicts[at]!,
    )
  }

  /** Gives only the reasons that the log has, because auditors accept no other for a body that a node has dropped. */
  readonly judgeForRetention: BodyJudge = async (asked) => {
    if (asked.length === 0) return []
    const [{ generation }, ledger] = [asked[0]!.bundle, this.#options.ledger()]
    const successors = this.#options.successorsOf(generation)
    const byLeaf = asked.map((each) => {
      const discarded = new Set(this.discardedHere(each, each.commands)).difference(new Set(each.present))
      return askedBodiesOf(each, ledger).map((body): Case => ({
        body,
        canErase: ledger.erasures.canErase(body.head),
        isDiscarded: discarded.has(body.command),
        verdicts: [],
        ofOwner: noVerdict,
      }))
    })
    const verdictOf = ({ canErase, isDiscarded, verdicts, ofOwner }: Case): BodyVerdict =>
      joinVerdicts(
        canErase,
        isDiscarded ? ['expired'] : verdicts,
        ofOwner.concernsAll ? successors.map((_, at) => verdicts[at] ?? 'unknown') : [ofOwner.verdict],
      )
    let open = byLeaf.flat()
    const round = async (
      isAsked: (each: Case, log: Successor, at: number) => boolean,
      needsBarrier: boolean,
    ): Promise<void> => {
      open = open.filter((each) => verdictOf(each) === 'unknown')
      const hear = async (log: Successor, at: number): Promise<void> => {
        const cases = open.filter((each) => isAsked(each, log, at))
        if (cases.length === 0) return
        const bodies = cases.map(({ body }) => body)
        const judged = await (needsBarrier
          ? this.#askCurrent(log, generation, bodies)
          : this.#askLocal(log.local!, generation, bodies, false))
        for (const [number, each] of cases.entries()) {
          const { verdict } = judged[number]!
          if (!needsBarrier && !isBodyGone(verdict)) continue
          each.verdicts[at] = verdict
          if (each.ofOwner.verdict === 'unknown') each.ofOwner = judged[number]!
        }
      }
      await Promise.all(successors.map(hear))
    }
    const isOwner = ({ body }: Case, { range }: Successor): boolean => owns(range, body)
    // Gone is final, so most zeros are explained without a quorum, and without waking a group.
    await round(
      (each, log) => each.body.writtenAt !== undefined && log.local !== undefined && isOwner(each, log),
      false,
    )
    await round(isOwner, true)
    await round(({ ofOwner, verdicts }, _, at) => ofOwner.concernsAll && verdicts[at] === undefined, true)
    // Any ledger here knows its own erasures, even if it has ended or the owner is silent.
    return byLeaf.map((cases, at) => {
      const { leaf, bundle, commands } = asked[at]!
      const verdicts = cases.map(verdictOf)
      const erased = verdicts.includes('unknown') ? this.erasedHere(leaf, bundle, commands) : []
      for (const command of erased) verdicts[commands.indexOf(command)] = 'erased'
      // The owner may have erased a name, but any other successor can only have erased a subject.
      const ofOthers = cases.filter(
        ({ ofOwner }, number) => verdicts[number] === 'erased' && ofOwner.verdict === 'required',
      )
      this.unfinished.see(
        leaf,
        bundle,
        ofOthers.map(({ body }) => body.command),
      )
      return verdicts
    })
  }

  async judgeLeaf(asked: AskedBodies): Promise<BodyVerdict[]> {
    return (await this.judge([asked]))[0]!
  }

  /** The ledger here may lag, or lack the leaves that say when a value ended. The other members are asked then. */
  async #askCurrent(
    { local, ask }: Successor,
    generation: number,
    bodies: readonly AskedBody[],
  ): Promise<LogVerdict[]> {
    const judged = local === undefined ? bodies.map(() => noVerdict) : await this.answer(local, generation, bodies)
    const rest = [...judged.keys()].filter((at) => judged[at]!.verdict === 'unknown')
    if (rest.length === 0 || ask === undefined) return judged
    for (const [number, verdict] of (await ask(rest.map((at) => bodies[at]!))).entries())
      judged[rest[number]!] = verdict
    return judged
  }

  /** The current verdicts of one log. */
  answer(log: LocalLog, generation: number, bodies: readonly AskedBody[]): Promise<LogVerdict[]> {
    return this.#askLocal(log, generation, bodies, true)
  }

  async #askLocal(
    log: LocalLog,
    generation: number,
    bodies: readonly AskedBody[],
    needsBarrier: boolean,
  ): Promise<LogVerdict[]> {
    try {
      if (needsBarrier) await log.caughtUp()
      return await judgeInLog(log, generation, bodies, this.#ends)
    } catch (error) {
      if (![...transientCodes, 'ERR_BUSY'].includes(errorCode(error) ?? '')) {
        if (log.onFault === undefined) throw error
        log.onFault(error)
      }
      return bodies.map(() => noVerdict)
    }
  }

  /**
   * The commands that a ledger on this node has erased or aborted. Their bodies stay in the trail for a moment, and must not be served.
   * @param own - the ledger that answers a reader.
   */
  erasedHere(leaf: number, bundle: CommandBundle, among: readonly number[], own?: Ledger): number[] {
    const { generation, transaction, heads } = bundle
    const isOwn = own?.generation === generation && !own.hasEnded
    const ledgers = isOwn ? [own] : [...new Set([own ?? [], this.#options.ledgersOf(generation)].flat())]
    if (transaction !== undefined && ledgers.some(({ locks }) => locks.isAborted(generation, leaf)))
      return among.filter((command) => heads[command]!.ciphertext !== undefined)
    const erased = ledgers.flatMap(({ erasures }) => erasures.of(leaf, bundle, among))
    return [...new Set(erased)].sort((a, b) => a - b)
  }

  /** The rejected commands whose bodies are not served. Those from before the rules were raised are still in the trail. */
  discardedHere({ entry, bundle }: Pick<AskedBodies, 'entry' | 'bundle'>, among: readonly number[]): number[] {
    const decided = verdictsOfLeaf(entry)
    const rejected = among.filter((command) => isDiscarded(decided[command], Infinity))
    if (rejected.length === 0) return rejected
    // The root log may lag behind a group on this node.
    const { registry, erasures } = this.#options
      .ledgersOf(bundle.generation)
      .reduce((a, b) => (b.registry.head.number > a.registry.head.number ? b : a), this.#options.ledger())
    return rejected.filter(
      (command) => isDiscarded(decided[command], registry.rulesVersion) && erasures.canErase(bundle.heads[command]!),
    )
  }

  successorsOf(generation: number): readonly Successor[] {
    return this.#options.successorsOf(generation)
  }

  /** If not, the root log lags on this node, and {@link successorsOf} may lack some successors of that group. */
  isListed(group: Uint8Array): boolean {
    return this.#options.isListed?.(group) !== false
  }

  /** Asks the other members of a log on behalf of a reader. */
  async askForReader({ ask }: Pick<Successor, 'ask'>, bodies: readonly AskedBody[]): Promise<LogVerdict[]> {
    return ask === undefined ? bodies.map(() => noVerdict) : this.#readersQuestions.take(() => ask(bodies))
  }

  /** If not, this node learns of an erasure in that trail only when it is told to overwrite the bodies. */
  hasSuccessorHere(generation: number): boolean {
    return this.#options.ledgersOf(generation).some(({ hasEnded }) => !hasEnded)
  }

  /** Whether a leaf lies beyond the point from which its group was restored. */
  isLeftOut(generation: number, leaf: number): boolean {
    return this.#options.isLeftOut?.(generation, leaf) === true
  }

  /** Whether an operator has accepted the loss of a body. It stays required. */
  isAccepted(generation: number, leaf: number, command: number): boolean {
    return this.#options.isAccepted?.(generation, leaf, command) === true
  }
}
