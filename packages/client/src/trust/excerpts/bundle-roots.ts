/**
 * Remembers verified bundles by the root of their heads, under which a replica then proves single heads
 * (docs/reference/formats/excerpt.md).
 *
 * While they fit, it keeps a tag of each head instead: 16 bytes of a hash with a secret salt. A head then needs no path, and
 * costs one hash instead of nine. The salt keeps a writer from preparing two heads with one tag.
 *
 * Invariants: a root is computed here, from a bundle whose leaf and signature are verified. It serves only the namespace for
 * which that bundle was read, because a replica can find out which roots a client has.
 */
import { BoundedCache, decode, equalBytes, VerificationError, type Random } from '@cipherlog/core'
import { sha256Of } from '@cipherlog/crypto/hash'
import { commandHead, verdicts } from '@cipherlog/format'
import { commandTree, readExcerpt, readExcerptHeads } from '@cipherlog/format/command-tree'
import type { VerifiedLeaf } from '../leaf-verifier.ts'

interface KnownRoot extends Omit<VerifiedLeaf, 'heads'> {
  readonly root: Uint8Array | undefined
  readonly tags: Uint8Array | undefined
}

/** The approximate memory of a root with its leaf record, that of a verdict, and that of a tag. */
const [rootBytes, verdictBytes, tagBytes] = [1024, 8, 16]

/** By their length, the verdicts that all bundles without a rejected command share. */
const allApplied: number[][] = []

export class BundleRoots {
  readonly #roots: BoundedCache<string | number, KnownRoot>
  readonly #salt: Uint8Array
  readonly #namespaces = new Map<string, number>()

  constructor(bytesMax: number, random: Random) {
    this.#salt = random.bytes(16)
    this.#roots = new BoundedCache(bytesMax)
  }

  /** Whether excerpts need no hashes. */
  get hasOnlyTags(): boolean {
    return !this.#roots.hasOverflowed
  }

  /** A number where that is exact, because a new string must be hashed for each lookup. */
  #keyOf(namespace: string, leaf: number): string | number {
    let number = this.#namespaces.get(namespace)
    if (number === undefined) this.#namespaces.set(namespace, (number = this.#namespaces.size))
    return number < 256 && leaf < 2 ** 44 ? leaf * 256 + number : `${leaf} ${namespace}`
  }

  #hasTag(tags: Uint8Array, command: number, head: Uint8Array): boolean {
    const hash = sha256Of(this.#salt, head)
    let difference = 0
    for (let i = 0; i < tagBytes; i++) difference |= hash[i]! ^ tags[command * tagBytes + i]!
    return difference === 0
  }

  /** @param leaf - a number that also tells the generations apart. */
  add(namespace: string, leaf: number, { record, heads, client, checkpoint: { origin, size } }: VerifiedLeaf): void {
    const own = record.verdicts!
    const encoded = own.map((_, command) => heads.encoded(command)!)
    const tags = this.hasOnlyTags ? new Uint8Array(own.length * tagBytes) : undefined
    if (tags) encoded.forEach((head, i) => tags.set(sha256Of(this.#salt, head).slice(0, tagBytes), i * tagBytes))
    const root = tags === undefined ? commandTree(encoded).at(-1)![0]! : undefined
    const shared = own.every((each) => each === verdicts.applied) ? (allApplied[own.length] ??= own) : undefined
    this.#roots.set(
      this.#keyOf(namespace, leaf),
      {
        record: { ...record, epochs: undefined, verdicts: shared ?? own },
        client,
        checkpoint: { origin, size },
        root,
        tags,
      },
      rootBytes + (tags?.length ?? 0) + (shared === undefined ? own.length * verdictBytes : 0),
    )
  }

  /**
   * @param mayBeBare - the request has allowed excerpts without hashes, which a root cannot prove.
   * @returns the leaf with only the heads of the excerpt; undefined if its root is not known.
   * @throws VerificationError `ERR_VERIFY_LEAF`; DecodeError
   */
  verify(namespace: string, leaf: number, excerpt: Uint8Array, mayBeBare = false): VerifiedLeaf | undefined {
    const known = this.#roots.get(this.#keyOf(namespace, leaf))
    if (known === undefined || (mayBeBare && known.tags === undefined)) return undefined
    const { record, client, checkpoint, root, tags } = known
    const { count, commands, heads } = readExcerptHeads(excerpt)
    const matches =
      tags === undefined
        ? equalBytes(readExcerpt(excerpt).root, root!)
        : commands.every((command, i) => this.#hasTag(tags, command, heads[i]!))
    // With another count, the same hashes could prove a head at another position.
    if (count !== record.verdicts!.length || !matches) {
      throw new VerificationError('ERR_VERIFY_LEAF', 'The excerpt does not match its bundle; ask another replica.')
    }
    const encoded = (command: number) => heads[commands.indexOf(command)]
    const get = (command: number) => {
      const head = encoded(command)
      return head && decode(commandHead, head)
    }
    return { record, client, checkpoint, heads: { bytes: 0, encoded, get } }
  }
}
