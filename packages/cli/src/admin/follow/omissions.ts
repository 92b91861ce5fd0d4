/**
 * The bodies and wraps that the cluster had removed before one log was copied. A restore needs the leaf that says why. That leaf is
 * among those of a later round, but a log with steady erasures has omissions in every round, so erasures are matched one by one.
 */
import { BoundedCache, decode, toHex } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import { commandArguments, keyEnvelope, suites, verdicts, type CommandHead } from '@cipherlog/format'
import { envelopeOperation, eraseOperation, rewrapIn } from '@cipherlog/machine'
import { verdictsOfLeaf } from '@cipherlog/storage'
import { unlessRejected } from './nodes.ts'
import type { Run } from './fetch-run.ts'

/** More omissions than this are joined into one that no erasure explains. */
const countMax = 4096

interface Omission {
  readonly leaf: number
  readonly round: number
  /** The name and the subject whose erasure would explain it. */
  readonly causes: readonly (string | undefined)[]
}

const nameIn = ({ namespace, key }: CommandHead): string | undefined => key && `name ${namespace} ${toHex(key)}`
const subjectIn = ({ keyset }: CommandHead, subject: Uint8Array | undefined): string | undefined =>
  subject && `subject ${toHex(keyset)} ${toHex(subject)}`

export class Omissions {
  #open: Omission[]
  /** By envelope. */
  readonly #subjects = new BoundedCache<string, string>(countMax)

  /** @param unknownFrom - the first leaf that an earlier run has copied and not committed. */
  constructor(unknownFrom: number | undefined) {
    this.#open = unknownFrom === undefined ? [] : [{ leaf: unknownFrom, round: 0, causes: [] }]
  }

  see(run: Run, firstLeaf: number, round: number): void {
    const copied = new Set(run.envelopes.map(({ id }) => toHex(id)))
    /** By cause: the number of omissions before its last erasure. */
    const erased = new Map<string | undefined, number>()
    for (const [i, { entry, bundle, zeroed }] of run.leaves.entries()) {
      if (bundle === undefined) continue
      const [decided, isZeroed] = [verdictsOfLeaf(entry), new Set(zeroed)]
      const omit = (...causes: Omission['causes']): void => void this.#open.push({ leaf: firstLeaf + i, round, causes })
      for (const [command, head] of bundle.heads.entries()) {
        const { op, args, envelope } = head
        if (isZeroed.has(command)) omit(nameIn(head), envelope && this.#subjects.get(toHex(envelope)))
        if (decided[command] !== verdicts.applied) continue
        if (op === eraseOperation && head.suite === suites.hpkeXwing) {
          // An application's own machine can have an operation of this name, with other arguments.
          const subject = args && unlessRejected(() => decode(commandArguments, args).subject)
          erased.set(nameIn(head) ?? subjectIn(head, subject), this.#open.length)
        } else if (args && head.wraps) {
          const id = toHex(labelledHash(labels.envelopeId, args))
          const isOwn = op === envelopeOperation && rewrapIn(head) === undefined
          const subject = isOwn ? subjectIn(head, decode(keyEnvelope, args).subject) : undefined
          if (subject !== undefined) this.#subjects.set(id, subject)
          if (!copied.has(id)) omit(subject)
        }
      }
    }
    erased.delete(undefined)
    this.#open = this.#open.filter(({ causes }, i) => !causes.some((cause) => i < (erased.get(cause) ?? 0)))
    if (this.#open.length > countMax) this.#open = [{ leaf: this.#open[0]!.leaf, round, causes: [] }]
  }

  /** The last round with an omission in the first `size` leaves that no copied erasure explains. */
  roundBelow(size: number): number | undefined {
    return this.#open.findLast(({ leaf }) => leaf < size)?.round
  }

  committed(size: number): void {
    this.#open = this.#open.filter(({ leaf }) => leaf >= size)
  }
}
