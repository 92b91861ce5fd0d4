/**
 * The leaves of one log that a handle has accepted from a quorum, until it has compared them with a checkpoint.
 *
 * Invariants: an accepted leaf is forgotten only after that comparison. While a comparison fails, no further leaf is accepted,
 * so a majority that withholds its checkpoint gains nothing.
 */
import { equalBytes, VerificationError } from '@cipherlog/core'
import { leafHash } from '@cipherlog/merkle/verify'
import { publishingMs } from '../../transport/replicas.ts'
import type { OpenLog } from '../logs.ts'
import { LeafQuorum, type HashedLeaf } from './leaf-quorum.ts'
import { provePublishedHashes } from './published-hashes.ts'

/** A log publishes about once a second without being asked, so a comparison after this time rarely adds a checkpoint. */
const compareAfterMs = 1_000
/** With this many uncompared leaves, reads wait for checkpoints. */
const uncomparedMax = 8192

interface AcceptedLeaf extends HashedLeaf {
  readonly confirmations: readonly Uint8Array[]
}

export class EarlyLeaves {
  readonly #log: OpenLog
  readonly #onFork: (evidence: Error) => void
  readonly #quorum: LeafQuorum
  /** A set, because a faulty quorum may sign two hashes for one leaf. */
  readonly #uncompared = new Set<AcceptedLeaf>()
  #comparing: Promise<void> | undefined
  #hasFailed = false
  #cancelTimer: (() => void) | undefined

  constructor(log: OpenLog, onFork: (evidence: Error) => void) {
    this.#log = log
    this.#onFork = onFork
    this.#quorum = new LeafQuorum(log)
    log.replicas.closed.addEventListener('abort', () => this.#cancelTimer?.())
  }

  get hasUncompared(): boolean {
    return this.#uncompared.size > 0
  }

  /** @returns the leaf once a quorum has signed it; undefined if the read must wait for a checkpoint. */
  async accept(leaf: number, record: Uint8Array): Promise<HashedLeaf | undefined> {
    if (this.#hasFailed || this.#uncompared.size >= uncomparedMax) return void this.#schedule()
    const hash = leafHash(record)
    const confirmations = await this.#quorum.confirm({ leaf, hash })
    if (confirmations === undefined) return undefined
    const accepted = { leaf, hash, confirmations }
    this.#uncompared.add(accepted)
    this.#schedule()
    return accepted
  }

  /** Resolves once a checkpoint has every leaf that was accepted before the call. @throws as any read. */
  async compare(): Promise<void> {
    const newest = [...this.#uncompared].at(-1)
    while (newest !== undefined && this.#uncompared.has(newest)) {
      await (this.#comparing ??= this.#compareAll().finally(() => (this.#comparing = undefined)))
    }
  }

  #schedule(): void {
    const { clock, closed } = this.#log.replicas
    if (closed.aborted) return
    this.#cancelTimer ??= clock.after(compareAfterMs, () => {
      this.#cancelTimer = undefined
      // A fork has gone to `onFork`. After any other fault the leaves stay, and the next early read starts another attempt.
      this.compare().catch(() => undefined)
    })
  }

  async #compareAll(): Promise<void> {
    const { view, replicas } = this.#log
    const accepted = [...this.#uncompared]
    const leaves = accepted.map(({ leaf }) => leaf)
    try {
      const { note, hashes } = await replicas.read((connection) => provePublishedHashes(connection, view, leaves), {
        worksMs: publishingMs,
      })
      for (const [i, each] of accepted.entries()) {
        if (equalBytes(each.hash, hashes[i]!)) {
          this.#uncompared.delete(each)
          continue
        }
        const evidence = contradiction(view.trusted.origin, each, hashes[i]!, note)
        this.#onFork(evidence)
        throw evidence
      }
      this.#hasFailed = false
    } catch (error) {
      this.#hasFailed = true
      throw error
    }
  }
}

function contradiction(origin: string, { leaf, confirmations }: AcceptedLeaf, publishedHash: Uint8Array, note: string) {
  return new VerificationError(
    'ERR_VERIFY_SPLIT_VIEW',
    `A quorum has signed ${origin}#${leaf} for an early read, but the checkpoint has another leaf there. Do not trust what this handle has read early. Keep the details as evidence, and tell the operators.`,
    { details: { origin, leaf, confirmations, publishedHash, note } },
  )
}
