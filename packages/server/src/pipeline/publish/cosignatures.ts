/**
 * The replicas' signatures of checkpoints. They are made and checked here, and kept until their size, or a larger one,
 * is published.
 *
 * Invariants:
 * - Every kept line was verified under a key that a cosigner set lists for its sender.
 * - The number of lines kept for a peer is bounded, even if it lies.
 */
import { CipherlogError, equalBytes, toHex } from '@cipherlog/core'
import type { CosignerMember, CosignerSet } from '@cipherlog/format'
import {
  cosignatureKeyType,
  cosignerName,
  ed25519KeyType,
  formatCheckpoint,
  keyId,
  parseSignatureLine,
  verifyNoteSignature,
  type VerifierKey,
} from '@cipherlog/merkle/verify'
import { assembleNote, cosignCheckpoint, signCheckpoint } from '@cipherlog/merkle/tree'
import type { Problem } from '../../problem.ts'

/** One replica's signatures of a size, in the form in which peers exchange them. */
export interface SignatureLines {
  readonly size: number
  readonly rootHash: Uint8Array
  /** Note lines: the log's, then the cosigner's. */
  readonly logLine: string
  readonly cosignerLine: string
}

/** Verified lines, with the keys under which they were verified. */
export interface Cosignature {
  /** Lowercase hex. */
  readonly peerId: string
  readonly lines: SignatureLines
  readonly member: CosignerMember
  /** Seconds since the Unix epoch, as the peer claims. */
  readonly timeSeconds: number
}

/** The names in the keys of one log's signatures. */
export interface CosigningNames {
  readonly origin: string
  readonly clusterName: string
}

/**
 * The number of sizes kept for each peer, the newest ones. A replica that is further behind signs only the newest size
 * as well. Pinned sizes are kept in addition, since no larger size may be published before them.
 */
export const sizesPerPeerMax = 256
/** Roots kept for one peer and size. The second proves that the peer lies, and a third would prove no more. */
const rootsPerSizeMax = 2
/**
 * Clients refuse a signature whose time is further ahead than this. Such a signature is therefore replaced by the next one,
 * even if that has an earlier time.
 */
export const aheadSecondsMax = 60

export class Cosignatures {
  readonly #names: CosigningNames
  readonly #setsFor: (size: number) => readonly CosignerSet[]
  readonly #byPeer = new Map<string, Map<number, Cosignature[]>>()
  /** The first proof against each peer that signed another root. */
  readonly #otherRoots = new Map<string, { readonly size: number; readonly notes: readonly string[] }>()

  constructor(names: CosigningNames, setsFor: (size: number) => readonly CosignerSet[]) {
    this.#names = names
    this.#setsFor = setsFor
  }

  /** The entries for a peer in the sets that govern this size. Empty if its signature does not count. */
  members(peerId: Uint8Array, size: number): readonly CosignerMember[] {
    return this.#setsFor(size).flatMap((set) => set.members.filter((member) => equalBytes(member.peerId, peerId)))
  }

  /** Whether exactly these lines are already kept. */
  has(peerId: string, { size, rootHash, logLine, cosignerLine }: SignatureLines): boolean {
    return this.#of(peerId, size).some(
      ({ lines }) =>
        lines.cosignerLine === cosignerLine && lines.logLine === logLine && equalBytes(lines.rootHash, rootHash),
    )
  }

  /**
   * Checks a peer's lines.
   * @throws CipherlogError `ERR_POLICY_COSIGNER` if the peer is in no cosigner set of this size; `ERR_DECODE_*`,
   *   `ERR_VERIFY_*`.
   */
  verify(peerId: Uint8Array, lines: SignatureLines): Cosignature {
    const text = formatCheckpoint({ origin: this.#names.origin, size: lines.size, rootHash: lines.rootHash })
    // Each line is verified by itself. A note with both lines would also verify if they were exchanged.
    const [logLine, cosignerLine] = [parseSignatureLine(lines.logLine), parseSignatureLine(lines.cosignerLine)]
    const members = this.members(peerId, lines.size)
    const member =
      members.find((candidate) => keyId(cosignerKeyOf(this.#names, candidate)) === cosignerLine.keyId) ?? members[0]
    if (member === undefined) {
      throw new CipherlogError('ERR_POLICY_COSIGNER', 'The sender is in no cosigner set of this size.', {
        details: { peer: toHex(peerId), size: lines.size },
      })
    }
    verifyNoteSignature(text, logLine, this.#logKey(member))
    const { timeSeconds } = verifyNoteSignature(text, cosignerLine, cosignerKeyOf(this.#names, member))
    return { peerId: toHex(peerId), lines, member, timeSeconds: timeSeconds! }
  }

  #logKey({ logKey }: CosignerMember): VerifierKey {
    return { name: this.#names.origin, type: ed25519KeyType, publicKey: logKey }
  }

  /**
   * Keeps a verified cosignature. A newer one replaces the older.
   * @param pinned - whether a size must be kept.
   * @returns other lines of the same peer for the same size under another root, if there are any: they prove that it
   *   lies.
   */
  add(cosignature: Cosignature, pinned: (size: number) => boolean, nowSeconds: number): Cosignature | undefined {
    const { peerId, lines } = cosignature
    const sizes = this.#byPeer.get(peerId) ?? new Map<number, Cosignature[]>()
    this.#byPeer.set(peerId, sizes)
    const kept = sizes.get(lines.size) ?? []
    sizes.set(lines.size, kept)
    const at = kept.findIndex((other) => equalBytes(other.lines.rootHash, lines.rootHash))
    if (at !== -1) {
      const before = kept[at]!.timeSeconds
      if (before <= cosignature.timeSeconds || before > nowSeconds + aheadSecondsMax) kept[at] = cosignature
    } else if (kept.length < rootsPerSizeMax) {
      kept.push(cosignature)
    }
    const others = [...sizes.keys()].filter((size) => !pinned(size)).sort((a, b) => a - b)
    for (const size of others.slice(0, Math.max(0, others.length - sizesPerPeerMax))) sizes.delete(size)
    return kept.find((other) => !equalBytes(other.lines.rootHash, lines.rootHash))
  }

  #of(peerId: string, size: number): readonly Cosignature[] {
    return this.#byPeer.get(peerId)?.get(size) ?? []
  }

  /** The signatures for `size` by members of `set`, under the keys in this very set. */
  by(set: CosignerSet, size: number): Cosignature[] {
    return set.members.flatMap((member) =>
      this.#of(toHex(member.peerId), size).filter(
        (cosignature) =>
          equalBytes(cosignature.member.logKey, member.logKey) &&
          equalBytes(cosignature.member.cosignerKey, member.cosignerKey),
      ),
    )
  }

  /**
   * Records that a peer has signed another root than this replica, or two roots.
   * @param notes - evidence that anyone can verify.
   */
  accuse(peerId: string, size: number, notes: readonly string[]): void {
    if (!this.#otherRoots.has(peerId)) this.#otherRoots.set(peerId, { size, notes })
  }

  /** The peers that signed another root, until they are no longer cosigners. */
  problems(): readonly Problem[] {
    const cosigners = new Set(
      this.#setsFor(Infinity).flatMap(({ members }) => members.map((each) => toHex(each.peerId))),
    )
    return [...this.#otherRoots]
      .filter(([peerId]) => cosigners.has(peerId))
      .map(([peerId, { size, notes }]) => ({
        code: 'other-root',
        severity: 'critical',
        subject: `replica ${peerId}`,
        says: `replica ${peerId} signed another root than this one for the tree of ${size} leaves`,
        action: 'keep the signed notes and the disks of both as evidence, and replace the replica that is wrong',
        evidence: notes,
      }))
  }

  /** Forgets all sizes below `size`. */
  forgetBelow(size: number): void {
    for (const sizes of this.#byPeer.values()) for (const old of sizes.keys()) if (old < size) sizes.delete(old)
  }
}

/**
 * A replica's own signatures of a size. The caller must have made sure that the replica never signed another root for
 * it.
 */
export function signLines(
  names: CosigningNames,
  self: { readonly peerId: Uint8Array; readonly logKey: Uint8Array; readonly cosignerKey: Uint8Array },
  { size, rootHash }: { readonly size: number; readonly rootHash: Uint8Array },
  timeSeconds: number,
): SignatureLines {
  const text = formatCheckpoint({ origin: names.origin, size, rootHash })
  const cosigner = cosignerName(names.clusterName, toHex(self.peerId))
  return {
    size,
    rootHash,
    logLine: signCheckpoint(text, { name: names.origin, secretKey: self.logKey }),
    cosignerLine: cosignCheckpoint(text, { name: cosigner, secretKey: self.cosignerKey, timeSeconds }),
  }
}

/** The times of the cosignatures of one set in a note, in seconds. */
export interface SetTimes {
  readonly quorum: number
  readonly seconds: readonly number[]
}

/** The q-th newest time up to a limit; of two sets, the older one. 0 if a set has too few such times. */
export function quorumTimeOf(sets: readonly SetTimes[], secondsMax = Infinity): number {
  const times = sets.map(
    ({ quorum, seconds }) => seconds.filter((time) => time <= secondsMax).sort((a, b) => b - a)[quorum - 1] ?? 0,
  )
  return times.length === 0 ? 0 : Math.min(...times)
}

/** The key under which a replica's cosignatures verify. */
export function cosignerKeyOf({ clusterName }: CosigningNames, { peerId, cosignerKey }: CosignerMember): VerifierKey {
  return { name: cosignerName(clusterName, toHex(peerId)), type: cosignatureKeyType, publicKey: cosignerKey }
}

/** The lines as a note of their own: evidence that anyone can verify. */
export function noteOf({ origin }: CosigningNames, lines: SignatureLines): string {
  const text = formatCheckpoint({ origin, size: lines.size, rootHash: lines.rootHash })
  return assembleNote(text, [lines.logLine, lines.cosignerLine])
}
