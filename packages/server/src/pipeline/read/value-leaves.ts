/**
 * Leaves with values, as they are read for clients. Those that were read last stay in memory: values that were written
 * together are mostly read together, and files cost more than all the rest of a read.
 *
 * Invariant: a ciphertext that is returned has the digest in its head, and its bundle has the digest in the leaf
 * record.
 */
import { type ProvenLeaf } from '@cipherlog/api'
import { DecodeError, emptyBytes, equalBytes, type Semaphore } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { splitBodies } from '@cipherlog/format'
import { type Ledger } from '@cipherlog/machine'
import { type Checkpoint } from '@cipherlog/merkle/verify'
import { bundleOfLeaf, type TrailStore } from '@cipherlog/storage'
import { type Publisher } from '../publish/publisher.ts'
import { type EndedLogs } from './ended-logs.ts'
import { proveLeaf, readLeaf, unlessArchived, unlessErased } from './trail-leaves.ts'
import { checkpointIn } from '../publish/notes.ts'

/** The size limit of all cached leaves. */
const bytesMax = 64 * 1024 * 1024
/** A larger leaf is not kept: its values are large, and reading them costs more than finding them. */
const leafBytesMax = 1024 * 1024
const digestBytes = 32

/** Holds no decoded heads, which take several times as much memory. */
export class ValueLeaf {
  readonly index: number
  readonly record: Uint8Array
  readonly signed: Uint8Array
  /** The ciphertext of each command; undefined for a command without one. */
  readonly #ciphertexts: readonly (Uint8Array | undefined)[]
  /** The digests of the ciphertexts, one after the other. */
  readonly #digests: Uint8Array
  readonly #isChecked: boolean[] = []

  private constructor(
    index: number,
    { record, signed }: Pick<ValueLeaf, 'record' | 'signed'>,
    ciphertexts: readonly (Uint8Array | undefined)[],
    digests: Uint8Array,
  ) {
    this.index = index
    this.record = record
    this.signed = signed
    this.#ciphertexts = ciphertexts
    this.#digests = digests
  }

  static async read(trail: TrailStore, index: number): Promise<ValueLeaf> {
    const { record, signed, bundle } = await readLeaf(trail, index)
    const heads = bundle?.heads ?? []
    const body = bundle === undefined ? emptyBytes : await trail.readBody(index)
    const ciphertexts = splitBodies(heads, body, ['ciphertext', 'proof']).map(({ ciphertext }) => ciphertext)
    const digests = new Uint8Array(heads.length * digestBytes)
    for (const [command, { ciphertext }] of heads.entries()) {
      if (ciphertext !== undefined) digests.set(ciphertext.sha256, command * digestBytes)
    }
    return new ValueLeaf(index, { record, signed }, ciphertexts, digests)
  }

  /** @throws DecodeError if the disk has changed it, or if the command has none. */
  ciphertext(command: number): Uint8Array {
    const ciphertext = this.#ciphertexts[command]
    if (ciphertext === undefined) {
      throw new DecodeError('ERR_DECODE_BODY', `Leaf ${this.index} holds no value in command ${command}.`)
    }
    if (this.#isChecked[command] !== true) {
      const digest = this.#digests.subarray(command * digestBytes, (command + 1) * digestBytes)
      if (!equalBytes(sha256(ciphertext), digest)) {
        throw new DecodeError('ERR_DECODE_BODY', `Leaf ${this.index} has another body than its heads name.`)
      }
      this.#isChecked[command] = true
    }
    return ciphertext
  }

  /** Whether the ciphertext is all zeros: the command was erased, or has expired. */
  isGone(command: number): boolean {
    return this.#ciphertexts[command]?.every((byte) => byte === 0) === true
  }

  get bytes(): number {
    const bodies = this.#ciphertexts.reduce((sum, ciphertext) => sum + (ciphertext?.length ?? 0), 0)
    return this.record.length + this.signed.length + bodies
  }
}

/** The tree under which leaves of one generation are proven. */
export interface ProvingTree {
  readonly trail: TrailStore
  readonly generation: number
  /** Undefined: no leaf can be proven yet. */
  readonly published: { readonly note: string; readonly checkpoint: Checkpoint } | undefined
}

export interface ValueLeavesOptions {
  readonly ledger: Pick<Ledger, 'generation' | 'erasures' | 'retention' | 'hasEnded'>
  readonly trail: TrailStore
  readonly publisher: Pick<Publisher, 'publishedSize'>
  readonly note: () => string | undefined
  readonly ended: EndedLogs
  readonly semaphore: Semaphore
}

interface KeptLeaf {
  readonly leaf: Promise<ValueLeaf>
  /** Undefined while it is being read. */
  ready: ValueLeaf | undefined
  /** 0 while it is being read. */
  bytes: number
}

/** A leaf as it is sent to a client that already has it. */
export function knownLeaf(generation: number, leaf: number): ProvenLeaf {
  return { generation, leaf, record: emptyBytes, signed: emptyBytes, proof: undefined }
}

export class ValueLeaves {
  readonly #options: ValueLeavesOptions
  /** The cached leaves, the most recently read one last. */
  readonly #kept = new Map<string, KeptLeaf>()
  #bytes = 0
  /** The checkpoint that was parsed last. Many reads use the same one. */
  #published: ProvingTree['published']

  constructor(options: ValueLeavesOptions) {
    this.#options = options
  }

  /** A command's ciphertext. @throws as {@link ValueLeaf.ciphertext}; CipherlogError `ERR_UNAVAILABLE` if it was erased. */
  ciphertext(leaf: ValueLeaf, command: number): Uint8Array {
    try {
      return unlessArchived(this.#options.trail, leaf.index, () => leaf.ciphertext(command))
    } catch (error) {
      const bundle = bundleOfLeaf({ entry: leaf.record, signed: leaf.signed })
      if (bundle === undefined) throw error
      const isZeroed = (): boolean => leaf.isGone(command)
      return unlessErased(this.#options.ledger, { leaf: leaf.index, command, bundle, isZeroed }, () => {
        throw error
      })
    }
  }

  /** The newest published tree of a generation. @throws CipherlogError `ERR_TRAIL_NOT_HERE` */
  tree(generation: number): ProvingTree {
    const { ledger, trail, publisher, note: noteNow, ended } = this.#options
    if (generation !== ledger.generation) {
      const { note, checkpoint, ...log } = ended.of(generation)
      return { ...log, published: { note, checkpoint } }
    }
    const note = publisher.publishedSize <= trail.size ? noteNow() : undefined
    if (note === undefined) return { trail, generation, published: undefined }
    if (this.#published?.note !== note) this.#published = { note, checkpoint: checkpointIn(note) }
    return { trail, generation, published: this.#published }
  }

  /** A leaf as it is sent to a client that does not have it. */
  async prove({ trail, generation, published }: ProvingTree, leaf: ValueLeaf): Promise<ProvenLeaf> {
    const { index, record, signed } = leaf
    const isCovered = published !== undefined && index < published.checkpoint.size
    const proof = isCovered
      ? { hashes: await proveLeaf(trail, index, record, published.checkpoint), checkpoint: published.note }
      : undefined
    return { generation, leaf: index, record, signed, proof }
  }

  /** A leaf that is in memory; undefined if it has to be read. */
  cached({ generation }: ProvingTree, index: number): ValueLeaf | undefined {
    return this.#use(`${generation}/${index}`)?.ready
  }

  #use(name: string): KeptLeaf | undefined {
    const kept = this.#kept.get(name)
    if (kept !== undefined) {
      this.#kept.delete(name)
      this.#kept.set(name, kept)
    }
    return kept
  }

  read({ trail, generation }: ProvingTree, index: number): Promise<ValueLeaf> {
    const name = `${generation}/${index}`
    const kept = this.#use(name)
    if (kept !== undefined) return kept.leaf
    const leaf = this.#options.semaphore.take(() => ValueLeaf.read(trail, index))
    const entry = { leaf, ready: undefined, bytes: 0 }
    this.#kept.set(name, entry)
    leaf.then(
      (ready) => this.#count(name, entry, ready),
      // The current readers get the error, and the next one tries again.
      () => this.#kept.delete(name),
    )
    return leaf
  }

  #count(name: string, entry: KeptLeaf, ready: ValueLeaf): void {
    if (this.#kept.get(name) !== entry) return
    const { bytes } = ready
    if (bytes > leafBytesMax) {
      this.#kept.delete(name)
      return
    }
    entry.ready = ready
    entry.bytes = bytes
    this.#bytes += bytes
    for (const [oldest, { bytes: freed }] of this.#kept) {
      if (this.#bytes <= bytesMax) break
      this.#kept.delete(oldest)
      this.#bytes -= freed
    }
  }
}
