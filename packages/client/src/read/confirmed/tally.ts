/**
 * Compares the confirmations of a log's members with proven commands (docs/reference/protocol.md "Confirmed reads").
 *
 * Invariant: if an honest member supports an outcome, the key had that outcome at some moment after the read began.
 */
import { compareBytes, toHex } from '@cipherlog/core'
import type { Confirmation, ConfirmedKey } from '@cipherlog/format'
import type { LogView } from '../../trust/log-view.ts'
import type { ProvenPut } from '../proven-put.ts'

/** A stored key, and the same in hex. */
export interface NamedKey {
  readonly key: Uint8Array
  readonly name: string
}

/** A verified confirmation, with its keys indexed. */
export class Vote {
  readonly confirmation: Confirmation
  /** The last key that it covers. Undefined if it covers the whole request. */
  readonly reach: Uint8Array | undefined
  /** By key in hex. */
  readonly found: ReadonlyMap<string, ConfirmedKey>
  /** The values that the member has reported as lost and accepted, each as `generation#leaf.command`. */
  readonly acceptedLosses = new Set<string>()
  /** The generation of each log that a command came from. */
  readonly #generations = new Map<string, number>()

  constructor(confirmation: Confirmation) {
    const { found, more } = confirmation
    this.confirmation = confirmation
    this.reach = more ? found.at(-1)!.key : undefined
    this.found = new Map(found.map((entry) => [toHex(entry.key), entry]))
  }

  /** Whether the member has a command for the key. */
  names({ name }: NamedKey): boolean {
    return this.found.has(name)
  }

  /** Whether the command that the member names for the key is one of its accepted losses. */
  supportsLoss({ name }: NamedKey): boolean {
    const named = this.found.get(name)
    return named !== undefined && this.acceptedLosses.has(`${named.generation}#${named.leaf}.${named.command}`)
  }

  supportsAbsence(named: NamedKey): boolean {
    return !this.names(named) && isWithin(named.key, this.reach)
  }

  /**
   * The member supports the command that it names, and any command that this log applied after the member's read barrier.
   * So a key that is written all the time causes no retries.
   * @param name - the key of the command, in hex.
   */
  supports(put: ProvenPut, name: string, view: Pick<LogView, 'trusted' | 'logAt'>): boolean {
    const { head, origin, leaf, command, ciphertext } = put
    const gone = ciphertext.length === 0
    const named = this.found.get(name)
    if (!this.#generations.has(origin)) this.#generations.set(origin, view.logAt(origin)!.generation)
    if (named?.leaf === leaf && named.command === command && named.generation === this.#generations.get(origin)) {
      return named.gone === gone
    }
    // Nothing proves that a put without its ciphertext has expired or is erased.
    if (gone && head.op === 'put') return false
    // Each log numbers its leaves from 0, so a high leaf number of another log says nothing.
    return origin === view.trusted.origin && leaf >= this.confirmation.treeSize
  }
}

/** @param reach - the last key of a range; undefined if it has no end. */
function isWithin(key: Uint8Array, reach: Uint8Array | undefined): boolean {
  return reach === undefined || compareBytes(key, reach) <= 0
}

/** The last key that `needed` of these votes cover. Undefined if they cover the whole request. */
export function reachOf(votes: readonly Vote[], needed: number): Uint8Array | undefined {
  const ends = votes.flatMap(({ reach }) => (reach === undefined ? [] : [reach]))
  const unbounded = votes.length - ends.length
  return unbounded >= needed ? undefined : ends.sort((a, b) => compareBytes(b, a))[needed - unbounded - 1]
}

/** The keys up to `reach` that any vote names, in order. Every other key is absent for all votes that cover it. */
export function namedKeys(votes: readonly Vote[], reach: Uint8Array | undefined): NamedKey[] {
  const named: NamedKey[] = []
  for (const [i, { found }] of votes.entries()) {
    const earlier = votes.slice(0, i)
    for (const [name, { key }] of found)
      if (isWithin(key, reach) && !earlier.some((vote) => vote.found.has(name))) named.push({ key, name })
  }
  return named.sort((a, b) => compareBytes(a.key, b.key))
}
