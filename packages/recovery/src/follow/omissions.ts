/**
 * The bodies and wraps that the nodes lacked when one log was copied. A restore needs the leaf that says why. That leaf is
 * among those of a later round, but a log with steady erasures has omissions in every round, so erasures are matched one by one.
 * So are aborts, and the rules that explain a rejected body.
 *
 * This only delays commits, and excuses nothing: the judge decides about each missing body once its leaf is committed.
 */
import { BoundedCache, decode, toHex } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import {
  batchRecord,
  erasuresOf,
  keyEnvelope,
  leafKinds,
  partitionOfKey,
  verdicts,
  type CommandHead,
} from '@cipherlog/format'
import { abortedIn } from '@cipherlog/format/decisions'
import { envelopeOperation, rewrapIn } from '@cipherlog/machine'
import { isDiscarded, rejectedBodiesSince } from '@cipherlog/registry'
import type { Run } from './fetch-run.ts'

/** More omissions than this are joined into one that no erasure explains. */
const countMax = 4096

interface Omission {
  readonly leaf: number
  readonly round: number
  /** The name, the partition and the subject whose erasure would explain it, and the abort or the rules that would. */
  readonly causes: readonly (string | undefined)[]
}

const nameIn = ({ namespace, key }: Pick<CommandHead, 'namespace' | 'key'>): string | undefined =>
  key && `name ${namespace} ${toHex(key)}`
function partitionIn({ namespace, key }: Pick<CommandHead, 'namespace' | 'key'>): string | undefined {
  const id = partitionOfKey(key)
  return id && `partition ${namespace} ${toHex(id)}`
}
const subjectIn = (keyset: Uint8Array, subject: Uint8Array | undefined): string | undefined =>
  subject && `subject ${toHex(keyset)} ${toHex(subject)}`

const abortOf = (prepare: number): string => `abort ${prepare}`
const discardingRules = 'rules'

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
    for (const [i, leaf] of run.leaves.entries()) {
      const { kind, entry, bundle, decided, bodies } = leaf
      for (const prepare of abortedIn(entry)) erased.set(abortOf(prepare), this.#open.length)
      const rulesVersion = kind === leafKinds.batchRecord ? decode(batchRecord, entry).rulesVersion : 0
      if (rulesVersion >= rejectedBodiesSince) erased.set(discardingRules, this.#open.length)
      if (bundle === undefined) continue
      const { names, subjects, partitions } = erasuresOf(leaf)
      const erasures = new Map([
        ...names.map((name) => [name.command, nameIn(name)] as const),
        ...partitions.map((partition) => [partition.command, partitionIn(partition)] as const),
        ...subjects.map(({ command, keyset, subject }) => [command, subjectIn(keyset!, subject)] as const),
      ])
      const omit = (...causes: Omission['causes']): void => void this.#open.push({ leaf: firstLeaf + i, round, causes })
      for (const [command, head] of bundle.heads.entries()) {
        const { op, args, envelope } = head
        if (bodies[command] !== 'intact') {
          const ofVerdict = isDiscarded(decided[command], Infinity) ? discardingRules : abortOf(firstLeaf + i)
          omit(nameIn(head), partitionIn(head), envelope && this.#subjects.get(toHex(envelope)), ofVerdict)
        }
        if (decided[command] !== verdicts.applied) continue
        if (erasures.has(command)) erased.set(erasures.get(command), this.#open.length)
        else if (args && head.wraps) {
          const id = toHex(labelledHash(labels.envelopeId, args))
          const isOwn = op === envelopeOperation && rewrapIn(head) === undefined
          const subject = isOwn ? subjectIn(head.keyset, decode(keyEnvelope, args).subject) : undefined
          if (subject !== undefined) this.#subjects.set(id, subject)
          if (!copied.has(id)) omit(subject)
        }
      }
    }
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
