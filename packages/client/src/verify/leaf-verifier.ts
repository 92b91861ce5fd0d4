/**
 * Verifies the leaves in answers: the record must be in the tree, and its bundle must be signed by its client.
 *
 * Values from the same leaf share one object, which is verified once for all of them. A checkpoint that proves many
 * leaves is also verified once. Recently used leaves are cached so that replicas need not send them again: a bundle
 * holds up to 256 commands, and can only be verified as a whole.
 */
import { DecodeError, decode } from '@cipherlog/core'
import { knownLeavesMax, type ProvenCommand, type ProvenLeaf } from '@cipherlog/api'
import { signedCommandBundle, type LeafRecord } from '@cipherlog/format'
import { parseTlogProof } from '@cipherlog/merkle/verify'
import { type VerifiedCheckpoint } from '@cipherlog/registry'
import { BundleHeads } from './bundle-heads.ts'
import { type Connection } from '../transport/connection.ts'
import { isSameLog, type LogView } from './log-view.ts'
import { openBundle, proofIn, verifyRecord } from './stored-command.ts'

/** Time to wait until a leaf is published. */
const publishedMsMax = 5_000
/** The limit on the heads in all cached leaves. One command takes about 180 bytes. */
const keptBytesMax = 32 * 1024 * 1024
/** A leaf with this many commands is likely to be needed again for another key. */
const sharedCommandsMin = 4
/** The number of such leaves that a request lists for a key whose leaf is unknown. Each takes about three bytes. */
const sharedLeavesMax = 1024

/** A leaf with a bundle. */
export interface VerifiedLeaf {
  readonly record: LeafRecord
  readonly heads: BundleHeads
  /** The client that signed the bundle. */
  readonly client: Uint8Array
  readonly checkpoint: VerifiedCheckpoint
}

interface ListedLeaves {
  readonly byNumber: ReadonlyMap<number, VerifiedLeaf>
  readonly numbers: readonly number[]
}

const noLeaves: ListedLeaves = { byNumber: new Map(), numbers: [] }

export class LeafVerifier {
  readonly #view: LogView
  /** A result is undefined if the leaf holds no bundle. */
  readonly #verified = new WeakMap<ProvenLeaf, Promise<VerifiedLeaf | undefined>>()
  /** Cached leaves of this log by number, least recently used first. */
  readonly #kept = new Map<number, VerifiedLeaf>()
  #keptBytes = 0
  /** The most recently verified leaves with several commands, oldest first. All of them are cached. */
  readonly #shared = new Map<number, VerifiedLeaf>()
  /** A copy of `#shared` for requests, which must not change while they are in flight. */
  #sharedCopy: ListedLeaves | undefined
  /** The last checkpoint that was opened. Under load it comes with many answers. */
  #last: { readonly note: string; readonly opened: Promise<VerifiedCheckpoint> } | undefined

  constructor(view: LogView) {
    this.#view = view
  }

  /**
   * Requests values, and tells the replica which leaves it can omit.
   * @param leaves - the leaf that each value is expected in; default: any. For a value whose leaf is undefined, the
   *   request lists the leaves with several commands, since the client may have verified it for another key.
   */
  async ask<Answer extends { readonly values: readonly (ProvenCommand | undefined)[] }>(
    ask: (knownLeaves: number[]) => Promise<Answer>,
    leaves?: Iterable<number | undefined>,
  ): Promise<Answer> {
    const known = new Map<number, VerifiedLeaf>()
    let shared = noLeaves
    if (leaves === undefined) for (const [leaf, kept] of this.#kept) known.set(leaf, kept)
    else {
      for (const leaf of leaves) {
        if (leaf === undefined) {
          shared = this.#sharedCopy ??= { byNumber: new Map(this.#shared), numbers: [...this.#shared.keys()] }
        } else if (!known.has(leaf)) {
          const kept = this.#use(leaf)
          if (kept !== undefined) known.set(leaf, kept)
        }
      }
    }
    const answer = await ask(shared.numbers.concat([...known.keys()]).slice(-knownLeavesMax))
    for (const value of answer.values) {
      if (value === undefined || value.leaf.record.length > 0) continue
      const { leaf, generation } = value.leaf
      const kept = known.get(leaf) ?? shared.byNumber.get(leaf)
      if (kept === undefined || generation !== this.#view.generation) {
        throw new DecodeError('ERR_DECODE_VALUE', `The replica leaves out leaf ${leaf}; ask another one.`)
      }
      if (!known.has(leaf)) this.#use(leaf)
      this.#verified.set(value.leaf, Promise.resolve(kept))
    }
    return answer
  }

  /**
   * @returns undefined if the leaf holds no bundle.
   * @throws VerificationError `ERR_VERIFY_*`; CipherlogError `ERR_NOT_PUBLISHED`
   */
  verify(connection: Connection, leaf: ProvenLeaf): Promise<VerifiedLeaf | undefined> {
    let verifying = this.#verified.get(leaf)
    if (verifying === undefined) {
      verifying = this.#verify(connection, leaf)
      this.#verified.set(leaf, verifying)
    }
    return verifying
  }

  async #verify(connection: Connection, leaf: ProvenLeaf): Promise<VerifiedLeaf | undefined> {
    const { signed } = leaf
    const { record, proof } = leaf.proof === undefined ? await published(connection, leaf) : leaf
    const checkpoint = await this.#open(connection, proof!.checkpoint)
    verifyRecord(checkpoint, leaf.leaf, record, proof!.hashes)
    const log = this.#view.logAt(checkpoint.origin)!
    const stored = await openBundle(this.#view, { record, signed }, log)
    if (stored === undefined) return undefined
    const heads = new BundleHeads(decode(signedCommandBundle, signed)[0])
    const verified = { record: stored.record, heads, client: stored.bundle.client.slice(), checkpoint }
    if (isSameLog(log, this.#view)) this.#keep(leaf.leaf, verified)
    return verified
  }

  #use(leaf: number): VerifiedLeaf | undefined {
    const kept = this.#kept.get(leaf)
    if (kept === undefined) return undefined
    this.#kept.delete(leaf)
    this.#kept.set(leaf, kept)
    return kept
  }

  #keep(leaf: number, verified: VerifiedLeaf): void {
    if (this.#kept.has(leaf) || leaf > 0xffff_ffff) return
    this.#kept.set(leaf, verified)
    this.#keptBytes += verified.heads.bytes
    for (const [oldest, { heads }] of this.#kept) {
      if (this.#keptBytes <= keptBytesMax) break
      this.#kept.delete(oldest)
      this.#keptBytes -= heads.bytes
      if (this.#shared.delete(oldest)) this.#sharedCopy = undefined
    }
    if (verified.record.verdicts!.length < sharedCommandsMin) return
    this.#shared.set(leaf, verified)
    if (this.#shared.size > sharedLeavesMax) this.#shared.delete(this.#shared.keys().next().value!)
    this.#sharedCopy = undefined
  }

  #open(connection: Connection, note: string): Promise<VerifiedCheckpoint> {
    if (this.#last?.note !== note) this.#last = { note, opened: this.#view.open(connection, note) }
    const { opened } = this.#last
    // The next answer may come from a replica that is able to prove this checkpoint.
    opened.catch(() => {
      if (this.#last?.opened === opened) this.#last = undefined
    })
    return opened
  }
}

/** Waits until a leaf is published, and returns its record and proof. */
async function published(connection: Connection, { leaf }: ProvenLeaf) {
  const answer = await connection.receipt(leaf, publishedMsMax)
  const { leafRecord: record, tlogProof } = proofIn(answer)
  const { proof: hashes, checkpoint } = parseTlogProof(tlogProof)
  return { record, proof: { hashes, checkpoint } }
}
