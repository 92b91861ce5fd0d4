/**
 * Keeps a conditional write from copying a value past the erasure of its subject (docs/reference/protocol.md "Erasures"). The body
 * of a rejected command stays in the write-ahead log for a while, and under rules 7 in the trail. An erasure reaches it only through an
 * envelope that came before the erasure.
 *
 * Invariant: a content is sealed under a subject's key only if the values that its call depends on were still there after the
 * envelope was applied. Otherwise the call gets a condition that never holds, and its contents a key that nobody keeps.
 */
import { decode, encode, equalBytes, errorCode } from '@cipherlog/core'
import { commandArguments, parsePosition, verdicts, type Condition } from '@cipherlog/format'
import type { ContentKey } from '../keys/envelopes.ts'
import type { Deadline } from '../model/deadline.ts'
import { logEnded } from '../model/errors.ts'
import type { OpenLog } from '../trust/logs.ts'
import type { CommandOutcome } from './bundler.ts'
import type { ResolvedWrite, Write } from './write.ts'

/** The position of the genesis, which no value has. The log thus rejects the write, wherever its keys are by then. */
export const neverHolds: Condition = { position: { generation: 0, leaf: 0, command: 0 } }

export const needsGuard = ({ basis, place }: Write): boolean => basis !== undefined && place.subject !== undefined

export interface ErasureGuardOptions {
  /** Undefined if the write needs no envelope. */
  readonly contentKeyOf: (
    write: ResolvedWrite,
    log: OpenLog | undefined,
    deadline: Deadline | undefined,
  ) => Promise<ContentKey | undefined>
  /** Sends the envelope of a key, unless that has happened, and resolves once the log has answered. */
  readonly sendEnvelope: (write: ResolvedWrite, key: ContentKey, deadline: Deadline | undefined) => Promise<void>
}

/** The state of the envelope of a subject on its log. */
interface Progress {
  /** Resolves to false if no log has answered its command. */
  readonly isAnswered: Promise<boolean>
  /** A leaf of its log that is not before the envelope. */
  leaf: number | undefined
  /** The positions of older values that were last seen to be there after the envelope. */
  held: ReadonlySet<string>
}

export class ErasureGuard {
  readonly #options: ErasureGuardOptions
  readonly #progress = new WeakMap<ContentKey, Progress>()

  constructor(options: ErasureGuardOptions) {
    this.#options = options
  }

  /** Notes that the envelope of a subject is sent. @returns takes its outcome, or undefined if there is none. */
  sending(key: ContentKey): (outcome: CommandOutcome | undefined) => void {
    const { promise, resolve } = Promise.withResolvers<boolean>()
    const progress: Progress = { isAnswered: promise, leaf: undefined, held: new Set() }
    this.#progress.set(key, progress)
    return (outcome) => {
      if (outcome?.verdict === verdicts.applied && outcome.log === key.log!.view) progress.leaf = outcome.leaf
      resolve(outcome !== undefined)
    }
  }

  /**
   * Pins the content keys of writes that are applied together, and voids them if a value that they depend on is gone.
   * @param logs - for each write, if the caller has chosen its log.
   * @throws CipherlogError `ERR_GROUP_ENDED` if one of `logs` has ended. No content was sent, whatever the error.
   */
  async guard(
    writes: readonly ResolvedWrite[],
    logs: readonly OpenLog[] | undefined,
    deadline: Deadline | undefined,
  ): Promise<readonly ResolvedWrite[]> {
    const based = writes.filter(({ write }) => needsGuard(write))
    if (based.length === 0) return writes
    const basesOf = ({ write: { place } }: ResolvedWrite) =>
      based.filter(({ write }) => place.subject !== undefined && equalBytes(write.place.subject!, place.subject))
    const keys = await Promise.all(
      writes.map(async (each, i) =>
        basesOf(each).length > 0 ? this.#settledKey(each, logs?.[i], deadline) : undefined,
      ),
    )
    const unsure = new Map<ContentKey, ResolvedWrite[]>()
    for (const [i, key] of keys.entries()) {
      if (key !== undefined && !unsure.has(key))
        unsure.set(
          key,
          basesOf(writes[i]!).filter((each) => !this.#follows(each, key)),
        )
    }
    const asked = [...new Set([...unsure.values()].flat())]
    const areGone = await Promise.all(asked.map(({ write }) => write.basis!.isGone(deadline)))
    const gone = asked.filter((_, i) => areGone[i])
    for (const [key, bases] of unsure) {
      if (gone.length === 0 && bases.length > 0)
        this.#progress.get(key)!.held = new Set(bases.map(({ write }) => write.basis!.position))
    }
    return writes.map((each, i) => ({
      ...each,
      args: gone.includes(each) ? withoutChance(each.args!) : each.args,
      pinnedKey: keys[i],
      isVoid: gone.length > 0,
    }))
  }

  /** The content key of a write, once the log has applied or rejected its envelope. Nobody can open a rejected one. */
  async #settledKey(
    write: ResolvedWrite,
    log: OpenLog | undefined,
    deadline: Deadline | undefined,
  ): Promise<ContentKey | undefined> {
    for (;;) {
      const key = await this.#options.contentKeyOf(write, log, deadline)
      if (key === undefined) return undefined
      try {
        await this.#options.sendEnvelope(write, key, deadline)
      } catch (error) {
        if (log !== undefined || errorCode(error) !== logEnded) throw error
      }
      // Another connection has sent it, and a checkpoint has proven that.
      if (!this.#progress.has(key))
        this.#progress.set(key, {
          isAnswered: Promise.resolve(true),
          leaf: key.log!.view.trusted.size,
          held: new Set(),
        })
      // An envelope without an answer is forgotten, so the next round makes another one.
      if (await this.#progress.get(key)!.isAnswered) return key
    }
  }

  /** Whether every erasure of the value that a write depends on also reaches the envelope of this key. */
  #follows({ write }: ResolvedWrite, key: ContentKey): boolean {
    const { position } = write.basis!
    const { leaf: envelopeLeaf = Infinity, held } = this.#progress.get(key)!
    const { origin, leaf } = parsePosition(position)
    return held.has(position) || (origin === key.log!.view.trusted.origin && envelopeLeaf <= leaf)
  }
}

function withoutChance(args: Uint8Array): Uint8Array {
  return encode(commandArguments, { ...decode(commandArguments, args), condition: neverHolds })
}
