/**
 * Asks the members of a log for its verdicts on bodies, and answers such questions.
 *
 * Invariant: one member's answer is a claim. A verdict needs a quorum.
 */
import { bodyVerdicts, isBodyGone, type BodyVerdict } from '@cipherlog/format'
import { askedBodiesMax, type AskedBody, type PeerHeader } from '@cipherlog/format/peer-frame'
import { tickOfWaiting, type IsReceiving } from '../waiting-ticks.ts'
import { unavailable } from '../unavailable.ts'
import { noVerdict, type LogVerdict } from './log-verdicts.ts'

export type BodyFrame = Extract<PeerHeader, { readonly type: 'bodyQuestion' | 'bodyAnswer' }>
export type BodyQuestion = Extract<BodyFrame, { readonly type: 'bodyQuestion' }>

/** Ticks of waiting for a peer that has answered before, for a new one, and for one that stayed silent. */
const answerTicks = { answers: 100, unasked: 20, silent: 1 }
const barrierTicks = 30
/** Further questions get an empty answer. */
const answersAtOnceMax = 64
/** Is added to the number of a verdict. */
const concernsAllFlag = 4

/** The voters of a log, by peer id. */
export interface Voters {
  readonly members: readonly string[]
  readonly quorum: number
}

export interface BodyQuestionsOptions {
  readonly selfId: string
  /** Part of each id, so that an answer to a question from before a restart fits no new one. */
  readonly startedAt: number
  /** @returns false if the frame was dropped. */
  readonly send: (to: string, header: BodyFrame) => boolean
  readonly isReceiving?: IsReceiving
  /** Empty if the log does not serve here. */
  readonly answer: (question: BodyQuestion) => Promise<readonly LogVerdict[]>
  readonly onFatal: (error: unknown) => void
}

interface Waiting {
  readonly peer?: string
  ticks: number
  readonly end: (verdicts: Uint8Array | undefined) => void
}

export class BodyQuestions {
  readonly #options: BodyQuestionsOptions
  readonly #waiting = new Map<number, Waiting>()
  readonly #peers = new Map<string, 'answers' | 'silent'>()
  #nextId: number
  #answering = 0
  #stopped = false

  constructor(options: BodyQuestionsOptions) {
    this.#options = options
    this.#nextId = Math.max(0, Math.floor(options.startedAt) % 2 ** 42) * 1024
  }

  async ask(of: Uint8Array, voters: Voters, generation: number, bodies: readonly AskedBody[]): Promise<LogVerdict[]> {
    const verdicts: LogVerdict[] = []
    for (let at = 0; at < bodies.length; at += askedBodiesMax) {
      const part = bodies
        .slice(at, at + askedBodiesMax)
        .map((body) => ({ ...body, head: { ...body.head, args: undefined } }))
      verdicts.push(...(await this.#askQuorum(voters, { of, generation, bodies: part })))
    }
    return verdicts
  }

  #askQuorum({ members, quorum }: Voters, question: Omit<BodyQuestion, 'type' | 'id'>): Promise<LogVerdict[]> {
    const peers = members.filter((peer) => peer !== this.#options.selfId)
    const answers: Uint8Array[] = []
    let left = peers.length
    return new Promise((resolve) => {
      if (left < quorum) return resolve(question.bodies.map(() => noVerdict))
      for (const peer of peers) {
        this.#send(peer, question, (answer) => {
          if (answer?.length === question.bodies.length) answers.push(answer)
          const agreed = question.bodies.map((_, at) =>
            agreedOn(
              answers.map((each) => each[at]!),
              quorum,
            ),
          )
          const isHopeless = --left === 0 || answers.length + left < quorum
          if (isHopeless || agreed.every(({ verdict }) => verdict !== 'unknown')) resolve(agreed)
        })
      }
    })
  }

  #send(peer: string, question: Omit<BodyQuestion, 'type' | 'id'>, end: Waiting['end']): void {
    const id = this.#nextId++
    this.#waiting.set(id, { peer, ticks: answerTicks[this.#peers.get(peer) ?? 'unasked'], end })
    if (this.#stopped || !this.#options.send(peer, { type: 'bodyQuestion', id, ...question })) this.#end(id)
  }

  #end(id: number, verdicts?: Uint8Array): void {
    const waiting = this.#waiting.get(id)
    this.#waiting.delete(id)
    waiting?.end(verdicts)
  }

  /** Limits the wait for a read barrier, because erasures queue behind the repair that waits. */
  bounded(barrier: Promise<void>): Promise<void> {
    const id = this.#nextId++
    return new Promise<void>((resolve, reject) => {
      this.#waiting.set(id, {
        ticks: barrierTicks,
        end: () => reject(unavailable('The log has not caught up on this replica; ask another one.')),
      })
      barrier.then(resolve, reject)
      if (this.#stopped) this.#end(id)
    }).finally(() => this.#waiting.delete(id))
  }

  receive(from: string, frame: BodyFrame): void {
    this.#peers.set(from, 'answers')
    if (frame.type === 'bodyQuestion') this.#answer(from, frame).catch(this.#options.onFatal)
    else if (this.#waiting.get(frame.id)?.peer === from) this.#end(frame.id, frame.verdicts)
  }

  async #answer(to: string, question: BodyQuestion): Promise<void> {
    const isRefused = this.#answering++ >= answersAtOnceMax || this.#stopped
    const judged = isRefused ? [] : await this.#options.answer(question)
    this.#answering--
    const verdicts = Uint8Array.from(
      judged,
      (each) => bodyVerdicts.indexOf(each.verdict) + (each.concernsAll ? concernsAllFlag : 0),
    )
    if (!this.#stopped) this.#options.send(to, { type: 'bodyAnswer', id: question.id, verdicts })
  }

  tick(): void {
    for (const [id, waiting] of this.#waiting) {
      const { peer } = waiting
      const isExpected = peer !== undefined && this.#peers.get(peer) === 'answers'
      if ((waiting.ticks -= isExpected ? tickOfWaiting(peer, this.#options.isReceiving) : 1) >= 0) continue
      if (peer !== undefined) this.#peers.set(peer, 'silent')
      this.#end(id)
    }
  }

  /** Ends all waits, also later ones, because a trail closes only after its repairs. */
  stop(): void {
    this.#stopped = true
    for (const id of this.#waiting.keys()) this.#end(id)
  }
}

/** Members answer at different moments, so they may differ about a body that is just going. */
function agreedOn(answers: readonly number[], quorum: number): LogVerdict {
  const claimed = answers.map((answer) => bodyVerdicts[answer % concernsAllFlag]!)
  const isAgreed = (holds: (verdict: BodyVerdict) => boolean): boolean => claimed.filter(holds).length >= quorum
  const concernsAll = answers.some((answer) => answer >= concernsAllFlag)
  if (isAgreed((verdict) => verdict === 'erased')) return { verdict: 'erased', concernsAll }
  if (isAgreed(isBodyGone)) return { verdict: 'expired', concernsAll }
  return isAgreed((verdict) => verdict === 'required') ? { verdict: 'required', concernsAll } : noVerdict
}
