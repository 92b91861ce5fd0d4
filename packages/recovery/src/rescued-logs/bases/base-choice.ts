/**
 * Chooses the bases at which the replays of a rescue begin (format/src/base.ts).
 *
 * Invariant: a restore uses a base only if a quorum of the last members of each log that rests on it has signed it. Keys that were
 * retired before the end of the backup can therefore not forge one.
 */
import { decode, equalBytes, toHex } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { verifyLabelled } from '@cipherlog/crypto/signature'
import type { CosignerSet, GroupEntry } from '@cipherlog/format'
import { baseStatement, type BaseStatement, type SignedBase } from '@cipherlog/format/base'
import { originOfGroup, type PolicyView } from '@cipherlog/registry'
import { Restart } from '../restart.ts'
import { unlessInvalid } from '../trail-copy.ts'

/** Nothing in it is verified. */
export interface StoredBase extends SignedBase {
  /** For messages. */
  readonly name: string
  /** It may end early if the file cannot be read. */
  readonly stream: () => AsyncIterable<Uint8Array>
}

export interface ChosenBase extends BaseStatement {
  readonly stored: StoredBase
  /** The peer ids of the last members that have signed it, in hex. */
  readonly signers: readonly string[]
  /** The error with which the rescue begins again without this base. */
  readonly rejected: (because: string) => Restart
}

export interface BaseOptions {
  readonly stored: readonly StoredBase[]
  /** Only the next base is computed from it, and the present members confirm that one. */
  readonly needsNoSignatures?: boolean | undefined
  readonly onRejected: (sentence: string) => void
}

/** The peer ids of the members whose signatures are valid, in hex. */
export function signersOfBase({ statement, signatures }: SignedBase, { members }: CosignerSet): string[] {
  return members.flatMap(({ peerId, answerKey }) => {
    const own = signatures.filter((each) => equalBytes(each.peerId, peerId))
    return own.some(({ signature }) => verifyLabelled(answerKey, labels.base, statement, signature))
      ? toHex(peerId)
      : []
  })
}

/** An ordinary backup needs no rescue, so one without a valid base is given back for an audit. */
export class NoValidBase extends Error {}

export class BaseChoice {
  readonly #options: BaseOptions
  readonly #policy: PolicyView
  /** The newest first. */
  #left: { readonly stored: StoredBase; readonly statement: BaseStatement }[]
  /** A later replay may end earlier, where the directory lists former members. */
  #lastDirectory: readonly GroupEntry[] | undefined

  /** @param until - no base is later than this log time. */
  constructor(options: BaseOptions, policy: PolicyView, until = Infinity) {
    this.#options = options
    this.#policy = policy
    this.#left = options.stored
      .flatMap((stored) => {
        const statement = unlessInvalid(() => decode(baseStatement, stored.statement))
        if (statement === undefined) options.onRejected(`${stored.name} is not used, because it is damaged.`)
        return statement && equalBytes(statement.cluster, policy.cluster) && statement.time <= until
          ? { stored, statement }
          : []
      })
      .sort((a, b) => b.statement.treeSize - a.statement.treeSize)
  }

  get isEmpty(): boolean {
    return this.#left.length === 0
  }

  ofRoot(sizeMax: number): ChosenBase | undefined {
    return this.#pick(this.#policy.origin, sizeMax, [this.#policy.cosignerSets.at(-1)!.set])
  }

  /** @param directory - as the root log has it at its end. */
  ofGroup(entry: GroupEntry, directory: readonly GroupEntry[], sizeMax: number): ChosenBase | undefined {
    const last = (this.#lastDirectory ??= directory)
    const later = new Set(last.filter(({ group }) => equalBytes(group, entry.group)))
    // A set's iterator also visits what is added meanwhile.
    for (const { successors = [] } of later)
      for (const next of last) if (successors.some((id) => equalBytes(id, next.group))) later.add(next)
    const sets = [...later].flatMap(({ successors, members }) => (successors === undefined ? members : []))
    return sets.length === 0 ? undefined : this.#pick(originOfGroup(this.#policy, entry), sizeMax, sets)
  }

  #pick(origin: string, sizeMax: number, sets: readonly CosignerSet[]): ChosenBase | undefined {
    for (const candidate of this.#left) {
      const { stored, statement } = candidate
      if (statement.origin !== origin || statement.treeSize > sizeMax) continue
      const rejected = (because: string): Restart => {
        this.#left = this.#left.filter((each) => each !== candidate)
        this.#options.onRejected(`${stored.name} is not used, because ${because}.`)
        return new Restart()
      }
      const signers = sets.map((set) => signersOfBase(stored, set))
      if (this.#options.needsNoSignatures === true || signers.every(({ length }, i) => length >= sets[i]!.quorum))
        return { ...statement, stored, signers: [...new Set(signers.flat())], rejected }
      rejected('no quorum of the last members has signed it')
    }
    return undefined
  }

  /** The error with which the rescue begins again at the first leaves. */
  allRejected(because: string): Restart {
    this.#left = []
    this.#options.onRejected(`No base is used, because ${because}.`)
    return new Restart()
  }
}
