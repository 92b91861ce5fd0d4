/**
 * Signs trees whose files are not written yet, and joins the replicas' signatures to interim checkpoints
 * (docs/internals/design.md "Interim checkpoints"). The publisher never sees them, so none of them reaches a file or a
 * witness.
 *
 * Invariants:
 * - Size and root are durable before a signature exists, and the sizes never decrease.
 * - A replay that passes the signed size finds the signed root, or the replica stops.
 * - Every checkpoint of this replica has its own signature, so none is larger than its durable head.
 */
import { CipherlogError, equalBytes, errorCode, invariant, toHex } from '@cipherlog/core'
import type { CosignerMember } from '@cipherlog/format'
import type { SignedTree } from '@cipherlog/format/signed-head'
import { assembleNote, cosignCheckpoint, signCheckpoint } from '@cipherlog/merkle/tree'
import { cosignerName, formatCheckpoint, parseSignatureLine, verifyNoteSignature } from '@cipherlog/merkle/verify'
import { cosignerKeyOf } from '../publish/cosignatures.ts'
import type { PublisherOptions, SignedHead } from '../publish/publisher.ts'
import { WrongSignatures } from '../publish/wrong-signatures.ts'

export interface InterimHead extends SignedHead {
  /** Closes the file until the next write, because a node may have hundreds of sleeping groups. */
  release?(): Promise<void>
}

export interface InterimSignature extends SignedTree {
  readonly cosignerLine: string
}

export interface InterimCheckpoint extends SignedTree {
  readonly note: string
}

export interface InterimSignerOptions extends Pick<
  PublisherOptions,
  'origin' | 'clusterName' | 'self' | 'setsFor' | 'clock' | 'logger' | 'onFatal'
> {
  readonly head: InterimHead
}

/** The signatures that are kept of each replica. A slow one may answer after the next rounds have begun. */
const keptMax = 4

interface Kept extends InterimSignature {
  /** Undefined until a checkpoint needs the signature. */
  isValid?: boolean
}

export class InterimSigner {
  readonly #options: InterimSignerOptions
  readonly #selfId: string
  readonly #wrong: WrongSignatures
  /** By peer id, the newest first. */
  readonly #kept = new Map<string, Kept[]>()
  /** Only the newest request waits for the disk, because it serves the callers of the earlier ones too. */
  #next: { readonly tree: SignedTree; readonly onSigned: (signature: InterimSignature) => void } | undefined
  #working: Promise<void> | undefined
  #size: number
  #stopped = false

  constructor(options: InterimSignerOptions) {
    this.#options = options
    this.#selfId = toHex(options.self.peerId)
    this.#wrong = new WrongSignatures(options.clock)
    this.#size = options.head.read()?.size ?? 0
  }

  /** The largest size that this replica has signed, or is about to sign. */
  get size(): number {
    return this.#size
  }

  /** @throws InvariantViolation if the log, which has just reached this size, is not the one that was signed before. */
  checkReplay(size: number, root: () => Uint8Array): void {
    const head = this.#options.head.read()
    if (head?.size !== size) return
    invariant(
      equalBytes(root(), head.rootHash),
      'This replica signed another root for this size before. Keep its disk as evidence.',
      { size, signed: toHex(head.rootHash), computed: toHex(root()) },
    )
  }

  /** @param onSigned - is not called if a larger tree comes first, or if the hardware token fails. */
  sign(tree: SignedTree, onSigned: (signature: InterimSignature) => void): void {
    if (this.#stopped || tree.size < this.#size) return
    this.#size = tree.size
    this.#next = { tree, onSigned }
    this.#working ??= this.#work()
  }

  async #work(): Promise<void> {
    const { head, onFatal } = this.#options
    try {
      while (this.#next !== undefined) {
        const { tree, onSigned } = this.#next
        this.#next = undefined
        await (head.read()?.size === tree.size ? undefined : head.write(tree.size, tree.rootHash))
        const signature = this.#stopped ? undefined : this.#cosign(tree)
        if (signature !== undefined) onSigned(signature)
      }
    } catch (error) {
      this.stop()
      onFatal(error)
    }
    this.#working = undefined
  }

  #cosign({ size, rootHash }: SignedTree): InterimSignature | undefined {
    const { origin, clusterName, self, clock } = this.#options
    const [last] = this.#kept.get(this.#selfId) ?? []
    if (last?.size === size) return last
    const name = cosignerName(clusterName, this.#selfId)
    const signer = { name, secretKey: self.cosignerKey, timeSeconds: Math.floor(clock.now() / 1000) }
    const cosignerLine = unlessTokenFails(() => cosignCheckpoint(formatCheckpoint({ origin, size, rootHash }), signer))
    if (cosignerLine === undefined) return undefined
    this.#keep(this.#selfId, { size, rootHash, cosignerLine, isValid: true })
    return { size, rootHash, cosignerLine }
  }

  received(from: string, { size, rootHash, cosignerLine }: InterimSignature): void {
    // The root is a view of a frame, which may be large.
    if (from !== this.#selfId) this.#keep(from, { size, rootHash: new Uint8Array(rootHash), cosignerLine })
  }

  #keep(peer: string, signature: Kept): void {
    this.#kept.set(peer, [signature, ...(this.#kept.get(peer) ?? [])].slice(0, keptMax))
  }

  /** The largest checkpoint above a size that has its quorum. It has no further lines, because clients verify each one. */
  assemble(above: number): InterimCheckpoint | undefined {
    const { origin, self, setsFor } = this.#options
    for (const { size, rootHash, cosignerLine } of this.#kept.get(this.#selfId) ?? []) {
      if (size <= above) break
      const { members, quorum } = setsFor(size)[0]!
      const text = formatCheckpoint({ origin, size, rootHash })
      const lines = [cosignerLine]
      for (const member of members) {
        if (lines.length >= quorum || equalBytes(member.peerId, self.peerId)) continue
        const other = this.#kept.get(toHex(member.peerId))?.find((each) => each.size === size)
        // The batch record that follows shows a different root again, and the publisher then keeps the evidence.
        if (other === undefined || !equalBytes(other.rootHash, rootHash)) continue
        other.isValid ??= this.#verifies(text, other, member)
        if (other.isValid) lines.push(other.cosignerLine)
      }
      if (lines.length < quorum) continue
      const logLine = unlessTokenFails(() => signCheckpoint(text, { name: origin, secretKey: self.logKey }))
      return logLine === undefined ? undefined : { size, rootHash, note: assembleNote(text, [logLine, ...lines]) }
    }
    return undefined
  }

  #verifies(text: string, { size, cosignerLine }: InterimSignature, member: CosignerMember): boolean {
    const peer = toHex(member.peerId)
    if (this.#wrong.areTooMany(peer)) return false
    try {
      verifyNoteSignature(text, parseSignatureLine(cosignerLine), cosignerKeyOf(this.#options, member))
      return true
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      this.#wrong.count(peer)
      this.#options.logger.warn({ err: error, peer, size }, 'a peer sent signatures that do not verify')
      return false
    }
  }

  stop(): void {
    this.#stopped = true
    this.#next = undefined
    this.#kept.clear()
  }

  /** Resolves when no write is in progress, and the file is closed. */
  async idle(): Promise<void> {
    while (this.#working !== undefined) await this.#working
    await this.#options.head.release?.()
  }
}

/** A mark follows the failed round, and the publisher then reports the token. */
function unlessTokenFails(sign: () => string): string | undefined {
  try {
    return sign()
  } catch (error) {
    if (errorCode(error) !== 'ERR_TOKEN') throw error
    return undefined
  }
}
