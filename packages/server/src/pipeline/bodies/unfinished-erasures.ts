/**
 * Subjects that one group has erased, while a group on this node has not. The first has overwritten the subject's values in the
 * trails that both inherit, so the second must treat them as absent until the erasure is repeated.
 */
import { decode, encode, errorCode, toHex } from '@cipherlog/core'
import { commandHead, type CommandBundle, type CommandHead, type StoredValue } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import { rangeContains, routingKeyOf } from '@cipherlog/registry'
import type { Problem } from '../../problem.ts'

/** Beyond this the oldest is forgotten, and found again by its next reader. */
const envelopesMax = 4096

interface Overwritten {
  readonly head: CommandHead
  readonly position: Record<'generation' | 'leaf' | 'command', number>
}

export class UnfinishedErasures {
  readonly #ledgersOf: (generation: number) => readonly Ledger[]
  /** One body for each generation and envelope. */
  readonly #found = new Map<string, Overwritten>()

  constructor(ledgersOf: (generation: number) => readonly Ledger[]) {
    this.#ledgersOf = ledgersOf
  }

  /** @param commands - some successor has erased their bodies. */
  see(leaf: number, { generation, heads }: CommandBundle, commands: readonly number[]): void {
    for (const command of commands) {
      const body = { head: heads[command]!, position: { generation, leaf, command } }
      if (body.head.envelope === undefined || this.#lagging(body) === undefined) continue
      if (this.#found.size >= envelopesMax) this.#found.delete(this.#found.keys().next().value!)
      // The fields of a head are views, which would keep their whole bundle in memory.
      this.#found.set(nameOf(generation, body.head.envelope), {
        ...body,
        head: decode(commandHead, encode(commandHead, body.head)),
      })
    }
  }

  /** The owner of a body, if it runs here and has not erased it. */
  #lagging({ head, position }: Overwritten): Ledger | undefined {
    const key = routingKeyOf(head.namespace, head.key)
    const owner = this.#ledgersOf(position.generation).find(
      ({ range }) => range !== undefined && rangeContains(range, key),
    )
    try {
      return owner?.erasures.subjectOf(head) === undefined || owner.erasures.covers(head, position) ? undefined : owner
    } catch (error) {
      // A snapshot is replacing the state, or the node stops.
      if (errorCode(error) === 'ERR_STORAGE_CLOSED') return undefined
      throw error
    }
  }

  /** The value as a reader must see it. It stays as `removed` if an older value of its name must not reappear. */
  visible(value: StoredValue): StoredValue | undefined {
    const { generation = 0, envelope, removed } = value
    if (this.#found.size === 0 || envelope === undefined || !this.#found.has(nameOf(generation, envelope))) return value
    return removed === undefined ? undefined : { ...value, removed: true }
  }

  problems(): Problem[] {
    const problems = new Map<Ledger, Problem>()
    for (const [name, body] of this.#found) {
      const owner = this.#lagging(body)
      if (owner === undefined) this.#found.delete(name)
      if (owner === undefined || problems.has(owner)) continue
      const { generation, leaf, command } = body.position
      const subject = `group ${toHex(owner.group)}`
      problems.set(owner, {
        code: 'erasure-unfinished',
        severity: 'warning',
        subject,
        says: `the erasure of a subject in ${body.head.namespace} has not reached ${subject}; its blinded id is ${toHex(owner.erasures.subjectOf(body.head)!)}, and it had a value at #${leaf}.${command} of generation ${generation}`,
        action: 'repeat the `eraseSubject` or `cipherlog erase --subject` that failed',
      })
    }
    return [...problems.values()]
  }
}

const nameOf = (generation: number, envelope: Uint8Array): string => `${generation} ${toHex(envelope)}`
