/**
 * Verifies the leaves in answers: the record must be in the tree, and its bundle must be signed by its client.
 *
 * Values from the same leaf share one object, which is verified once for all of them. A checkpoint that proves many
 * leaves is also verified once. Recently used leaves are cached so that replicas need not send them again: a bundle
 * holds up to 256 commands, and can only be verified as a whole. Once that cache is full, only the roots of further
 * large bundles are kept, and replicas send excerpts of them.
 *
 * Invariant: a request lists only leaves that were read for its namespace, and in ascending order, because the list
 * tells the replica about earlier reads (docs/reference/threat-model.md, "Metadata"). With a store, the replica chooses
 * the leaves of which it learns this.
 */
import { BoundedCache, CipherlogError, DecodeError, decode, encode, equalBytes, type Random } from '@cipherlog/core'
import { knownLeavesMax, type ConfirmedRange, type ProvenCommand, type ProvenLeaf } from '@cipherlog/api'
import type { ValuesQuery } from '@cipherlog/api'
import { leafRecord, signedCommandBundle, type LeafRecord } from '@cipherlog/format'
import type { VerifiedCheckpoint } from '@cipherlog/registry'
import { BundleHeads } from './bundle-heads.ts'
import type { Connection } from '../transport/connection.ts'
import type { EarlyLeaves } from './early/early-leaves.ts'
import { BundleRoots } from './excerpts/bundle-roots.ts'
import { knownLeafOf, markKnown } from './known-leaves.ts'
import { isSameLog, type LogId, type LogView } from './log-view.ts'
import { NewLeaves, type ProvenRecord } from './interim/new-leaves.ts'
import type { Extension } from './interim/tip.ts'
import { openBundle, verifyRecord } from './stored-command.ts'
import { loadLeaf, locate, storeLeaf, type BundleStore, type LeafOfLog } from './stored-leaves.ts'

/** The cached leaves that were read before their checkpoint. A busy log writes about as many between two checkpoints. */
const earlyLeavesMax = 512
/** The default limit on the memory of all cached leaves. The head of one command takes about 180 bytes. */
const keptBytesMaxDefault = 32 * 1024 * 1024
/** The memory of a cached leaf apart from its heads: its record, and the objects around both. */
const leafOverheadBytes = 2000
/** A leaf with this many commands is likely to be needed again for another key. */
const sharedCommandsMin = 4
/** The number of such leaves that a request lists for a key whose leaf is unknown. Each takes about three bytes. It grows with the cache. */
const sharedLeavesMaxDefault = 1024
/** The requests of one read that allow excerpts. Each answer can have new leaves, so a last request allows none. */
const excerptRequestsMax = 3

const openedMax = 8

/** A request names a leaf in 32 bits. In the cache, the higher bits of a number tell the generations apart. */
const leavesMax = 2 ** 32
const generationsMax = 2 ** 20

/** Sends a request that names these leaves. Those of earlier generations are pairs of generation and leaf. */
type Ask<Answer> = (
  knownLeaves: number[],
  knownEarlierLeaves: number[],
  excerpts?: Pick<ValuesQuery, 'excerpts' | 'bareHeads' | 'wholeLeaves'>,
) => Promise<Answer>

interface WithValues {
  readonly values: readonly (ProvenCommand | undefined)[]
}

/** A leaf with a bundle. */
export interface VerifiedLeaf {
  readonly record: LeafRecord
  readonly heads: Pick<BundleHeads, 'bytes' | 'get' | 'encoded'>
  /** The client that signed the bundle. */
  readonly client: Uint8Array
  /** The size is 0 if a quorum has signed the leaf instead. */
  readonly checkpoint: Pick<VerifiedCheckpoint, 'origin' | 'size'>
}

interface EarlyLeaf {
  readonly record: Uint8Array
  readonly verifying: Promise<VerifiedLeaf | undefined>
  verified?: VerifiedLeaf | undefined
}

interface ListedLeaves {
  readonly byNumber: ReadonlyMap<number, VerifiedLeaf>
  readonly numbers: readonly number[]
}

/** The cached leaves that were read for one namespace. */
interface LeavesOfNamespace {
  readonly all: Set<number>
  /** The leaves with the most commands, oldest first. */
  readonly shared: Map<number, VerifiedLeaf>
  /** A copy of `shared` for requests, which must not change while they are in flight. */
  listed: ListedLeaves | undefined
  /** Likewise a copy of the most recently used of `all`, for lists and histories. */
  listedAll?: ListedLeaves | undefined
}

const noLeaves: ListedLeaves = { byNumber: new Map(), numbers: [] }

export class LeafVerifier {
  readonly #view: LogView
  readonly #random: Random
  readonly #store: BundleStore | undefined
  /** A result is undefined if the leaf holds no bundle. */
  readonly #verified = new WeakMap<ProvenLeaf, Promise<VerifiedLeaf | undefined>>()
  /** Cached leaves of this log and its predecessors by number, least recently used first. */
  readonly #kept = new Map<number, VerifiedLeaf>()
  #keptBytes = 0
  /** The origin of the last checkpoint. Cached leaves share it, because each parsed copy keeps its whole note in memory. */
  #origin = ''
  /** Apart from the other leaves, so that a read that needs a checkpoint never gets one of these without it. */
  readonly #early = new BoundedCache<number, EarlyLeaf>(earlyLeavesMax)
  /** The option `bundleCacheBytesMax`, or its default. */
  readonly keptBytesMax: number
  readonly #sharedLeavesMax: number
  /** Undefined while all heads fit into the cache, which is faster than proving each head again. */
  #roots: BundleRoots | undefined
  /** The leaves that were requested whole for the sake of their roots. */
  readonly #forRoot = new WeakSet<ProvenLeaf>()
  readonly #newLeaves: NewLeaves
  readonly #ofNamespace = new Map<string, LeavesOfNamespace>()
  /** The last checkpoints that were opened, by note. Under load a published one comes with many answers, between interim ones. */
  readonly #opened = new BoundedCache<string, Promise<VerifiedCheckpoint>>(openedMax)

  constructor(
    {
      view,
      random,
      bundleStore,
    }: { readonly view: LogView; readonly random: Random; readonly bundleStore?: BundleStore | undefined },
    keptBytesMax = keptBytesMaxDefault,
    sharedLeavesMax = sharedLeavesMaxDefault * Math.max(1, keptBytesMax / keptBytesMaxDefault),
  ) {
    this.keptBytesMax = keptBytesMax
    this.#sharedLeavesMax = Math.min(knownLeavesMax, sharedLeavesMax)
    this.#view = view
    this.#random = random
    this.#newLeaves = new NewLeaves(view, (...offered) => this.#open(...offered))
    this.#store = bundleStore
  }

  /** Whether the cache has overflowed, so that replicas send excerpts. */
  get usesExcerpts(): boolean {
    return this.#roots !== undefined
  }

  /**
   * Requests values, and tells the replica which leaves it can omit.
   * @param leaves - the leaf that each value is expected in; default: any. For a value whose leaf is undefined, the
   *   request lists the leaves with several commands, since the client may have verified it for another key.
   */
  ask<Answer extends WithValues>(
    namespace: string,
    ask: Ask<Answer>,
    leaves?: readonly (number | undefined)[],
  ): Promise<Answer> {
    return this.#roots === undefined
      ? this.#askUncached(namespace, ask, leaves)
      : this.#askExcerpts(this.#roots, namespace, ask, leaves)
  }

  /** Allows excerpts. If the roots of some are not known, it repeats the request and asks for those bundles whole. */
  async #askExcerpts<Answer extends WithValues>(
    roots: BundleRoots,
    namespace: string,
    ask: Ask<Answer>,
    leaves: readonly (number | undefined)[] | undefined,
  ): Promise<Answer> {
    const lacking = new Set<number | undefined>()
    const whole: number[] = []
    for (let request = 1; ; request++) {
      const allowed = { excerpts: request <= excerptRequestsMax, bareHeads: roots.hasOnlyTags, wholeLeaves: [...whole] }
      const answer = await this.#askUncached(
        namespace,
        (known, earlier) => ask(known, earlier, allowed),
        leaves,
        allowed.excerpts,
      )
      let isComplete = true
      for (const leaf of new Set(answer.values.map((value) => value?.leaf))) {
        if (leaf === undefined || knownLeafOf(leaf) !== undefined) continue
        const number = this.#numberOf(leaf)
        if (leaf.record.length === 0) {
          const verified =
            number === undefined ? undefined : roots.verify(namespace, number, leaf.excerpt!, allowed.bareHeads)
          if (verified !== undefined) {
            markKnown(leaf, verified)
            continue
          }
          isComplete = false
          lacking.add(number)
        } else if (lacking.has(number)) this.#forRoot.add(leaf)
        // A leaf that came whole is named too, because it may be published before the next request.
        if (number !== undefined) whole.push(leaf.generation, leaf.leaf)
      }
      if (isComplete) return answer
    }
  }

  /** Names the cached leaves that the answer may need. */
  #askUncached<Answer extends WithValues>(
    namespace: string,
    ask: Ask<Answer>,
    leaves: readonly (number | undefined)[] | undefined,
    allowsExcerpts = false,
  ): Promise<Answer> {
    const known = new Map<number, VerifiedLeaf>()
    let shared = noLeaves
    const own = this.#ofNamespace.get(namespace)
    if (own !== undefined && leaves === undefined) {
      shared = own.listedAll ??= listOf([...this.#kept].filter(([leaf]) => own.all.has(leaf)).slice(-knownLeavesMax))
    } else if (own !== undefined && leaves !== undefined) {
      for (const leaf of leaves) {
        if (leaf === undefined) {
          shared = own.listed ??= listOf(own.shared)
        } else if (!known.has(leaf) && own.all.has(leaf)) {
          const kept = this.#use(leaf)
          if (kept !== undefined) known.set(leaf, kept)
        }
      }
    }
    const others = [...known.keys()].filter((leaf) => !shared.byNumber.has(leaf))
    const numbers = shared.numbers.concat(others).slice(-knownLeavesMax)
    const find = (number: number) => {
      if (!known.has(number)) this.#use(number)
      return known.get(number) ?? shared.byNumber.get(number)
    }
    return this.#askWithout(others.length === 0 ? numbers : ascending(numbers), ask, find, allowsExcerpts)
  }

  /** As {@link LeafVerifier.ask}, for the newest values in a range. The replica can also omit the leaves in the store. */
  askNewest<Answer extends WithValues>(
    connection: Connection,
    range: ConfirmedRange,
    ask: Ask<Answer>,
    leaves?: readonly (number | undefined)[],
  ): Promise<Answer> {
    const store = this.#store
    if (store === undefined) return this.ask(range.namespace, ask, leaves)
    return locate(connection, range).then((located) => {
      if (located === undefined) return this.ask(range.namespace, ask, leaves)
      const known = new Map<number, VerifiedLeaf>()
      for (const at of located) {
        const number = this.#numberOf(at)
        if (number === undefined || known.has(number)) continue
        const stored = this.#kept.get(number) ?? loadLeaf(store, at)
        // All groups share the store, and each may only refer to its own predecessors.
        if (stored !== undefined && this.#view.logAt(stored.checkpoint.origin) !== undefined) known.set(number, stored)
      }
      return this.#askWithout(ascending([...known.keys()]), ask, (number) => known.get(number))
    })
  }

  /** @param numbers - the leaves that `find` returns, ascending. */
  async #askWithout<Answer extends WithValues>(
    numbers: number[],
    ask: Ask<Answer>,
    find: (number: number) => VerifiedLeaf | undefined,
    allowsExcerpts = false,
  ): Promise<Answer> {
    const earlier: number[] = []
    for (const number of numbers.splice(numbers.findLastIndex((each) => each < leavesMax) + 1)) {
      earlier.push(Math.floor(number / leavesMax) - 1, number % leavesMax)
    }
    const answer = await ask(numbers, earlier)
    for (const value of answer.values) {
      if (value === undefined || value.leaf.record.length > 0) continue
      if (allowsExcerpts && value.leaf.excerpt !== undefined) continue
      const number = this.#numberOf(value.leaf)
      const kept = number === undefined ? undefined : find(number)
      if (kept === undefined) {
        throw new DecodeError('ERR_DECODE_VALUE', `The replica leaves out leaf ${value.leaf.leaf}; ask another one.`)
      }
      markKnown(value.leaf, kept)
    }
    return answer
  }

  /**
   * @param namespace - the namespace that the leaf was read for.
   * @returns undefined if the leaf holds no bundle.
   * @throws VerificationError `ERR_VERIFY_*`; CipherlogError `ERR_NOT_PUBLISHED`
   */
  verify(connection: Connection, namespace: string, leaf: ProvenLeaf): Promise<VerifiedLeaf | undefined> {
    const known = knownLeafOf(leaf)
    if (known !== undefined) return Promise.resolve(known)
    let verifying = this.#verified.get(leaf)
    if (verifying === undefined) {
      verifying = this.#verify(connection, namespace, leaf)
      this.#verified.set(leaf, verifying)
    }
    return verifying
  }

  /** As {@link LeafVerifier.verify}, but a leaf that no checkpoint covers yet is accepted if a quorum signs it. */
  async verifyEarly(
    connection: Connection,
    namespace: string,
    leaf: ProvenLeaf,
    early: EarlyLeaves,
  ): Promise<VerifiedLeaf | undefined> {
    let known = this.#early.get(leaf.leaf)
    if (known === undefined || !equalBytes(known.record, leaf.record)) {
      known = { record: leaf.record.slice(), verifying: this.#verifyEarly(leaf, early) }
      this.#early.set(leaf.leaf, known)
    }
    known.verified = await known.verifying
    return known.verified ?? this.verify(connection, namespace, leaf)
  }

  /** Undefined if the leaf must wait for its checkpoint. */
  async #verifyEarly(leaf: ProvenLeaf, early: EarlyLeaves): Promise<VerifiedLeaf | undefined> {
    const view = this.#view
    try {
      const [accepted, bundle] = await Promise.all([early.accept(leaf.leaf, leaf.record), this.#openBundle(leaf, view)])
      return accepted && bundle && { ...bundle, checkpoint: { origin: view.trusted.origin, size: 0 } }
    } catch (error) {
      // The key of the writer may not be published yet either. Any other fault appears again under the checkpoint.
      if (error instanceof CipherlogError) return undefined
      throw error
    }
  }

  async #openBundle(
    leaf: Pick<ProvenLeaf, 'record' | 'signed'>,
    log: LogId,
  ): Promise<Omit<VerifiedLeaf, 'checkpoint'> | undefined> {
    // The decoded record is cached, and a view would keep the whole answer with its values in memory.
    const stored = await openBundle(this.#view, { record: new Uint8Array(leaf.record), signed: leaf.signed }, log)
    if (stored === undefined) return undefined
    const heads = new BundleHeads(decode(signedCommandBundle, leaf.signed)[0])
    return { record: stored.record, heads, client: stored.bundle.client.slice() }
  }

  async #verify(connection: Connection, namespace: string, leaf: ProvenLeaf): Promise<VerifiedLeaf | undefined> {
    const { signed } = leaf
    let proven: ProvenRecord
    if (leaf.proof === undefined) proven = await this.#newLeaves.prove(connection, leaf)
    else {
      const opened = await this.#open(connection, leaf.proof.checkpoint)
      verifyRecord(opened, leaf.leaf, leaf.record, leaf.proof.hashes)
      proven = { record: leaf.record, checkpoint: opened }
    }
    const { record, checkpoint } = proven
    const log = this.#view.logAt(checkpoint.origin)!
    const checked = isSameLog(log, this.#view) ? this.#verifiedBefore(leaf.leaf, record) : undefined
    const bundle = checked ?? (await this.#openBundle({ record, signed }, log))
    if (bundle === undefined) return undefined
    const { heads, client } = bundle
    if (this.#origin !== checkpoint.origin) this.#origin = checkpoint.origin
    // Under a light load each leaf has its own checkpoint, whose signatures the cache must not keep.
    const verified = {
      record: bundle.record,
      heads,
      client,
      checkpoint: { origin: this.#origin, size: checkpoint.size },
    }
    const at = { generation: log.generation, leaf: leaf.leaf }
    const number = this.#numberOf(at)
    // A restored root log counts its own generations, so it can have the number of this group.
    if (number === undefined || (number < leavesMax && !isSameLog(log, this.#view))) return verified
    const isFull = this.#keptBytes + weightOf(verified) > this.keptBytesMax
    // A store keeps whole bundles, and needs no roots.
    if (isFull && this.keptBytesMax > 0 && this.#store === undefined)
      this.#roots ??= new BundleRoots(this.keptBytesMax, this.#random)
    if (this.#forRoot.has(leaf)) this.#roots!.add(namespace, number, verified)
    else if (weightOf(verified) <= this.keptBytesMax) this.#note(namespace, number, this.#keep(number, verified))
    if (this.#store !== undefined) await storeLeaf(this.#store, at, verified)
    return verified
  }

  /** The number of a leaf in the cache; undefined if no request could name the leaf. */
  #numberOf({ generation, leaf }: LeafOfLog): number | undefined {
    if (leaf >= leavesMax) return undefined
    if (generation === this.#view.generation) return leaf
    return generation < generationsMax ? (generation + 1) * leavesMax + leaf : undefined
  }

  /** The bundle of a proven record of this log, if it was verified before. The record has the digest of its bundle. */
  #verifiedBefore(leaf: number, record: Uint8Array): VerifiedLeaf | undefined {
    const early = this.#early.get(leaf)
    if (early?.verified !== undefined && equalBytes(early.record, record)) return early.verified
    const kept = this.#kept.get(leaf)
    return kept !== undefined && equalBytes(encode(leafRecord, kept.record), record) ? kept : undefined
  }

  #use(leaf: number): VerifiedLeaf | undefined {
    const kept = this.#kept.get(leaf)
    if (kept === undefined) return undefined
    this.#kept.delete(leaf)
    this.#kept.set(leaf, kept)
    return kept
  }

  /** @returns the cached leaf, which is an earlier copy if there is one. */
  #keep(leaf: number, verified: VerifiedLeaf): VerifiedLeaf {
    const earlier = this.#kept.get(leaf)
    if (earlier !== undefined) return earlier
    this.#kept.set(leaf, verified)
    this.#keptBytes += weightOf(verified)
    for (const [oldest, dropped] of this.#kept) {
      if (this.#keptBytes <= this.keptBytesMax) break
      this.#kept.delete(oldest)
      this.#keptBytes -= weightOf(dropped)
      for (const own of this.#ofNamespace.values()) {
        if (own.all.delete(oldest)) own.listedAll = undefined
        if (own.shared.delete(oldest)) own.listed = undefined
      }
    }
    return verified
  }

  /** Lets requests for a namespace list a cached leaf. */
  #note(namespace: string, leaf: number, kept: VerifiedLeaf): void {
    const own: LeavesOfNamespace = this.#ofNamespace.get(namespace) ?? {
      all: new Set(),
      shared: new Map(),
      listed: undefined,
    }
    this.#ofNamespace.set(namespace, own)
    if (!own.all.has(leaf)) own.listedAll = undefined
    own.all.add(leaf)
    if (own.shared.has(leaf) || kept.record.verdicts!.length < sharedCommandsMin) return
    own.shared.set(leaf, kept)
    // The small bundles of a busy log must not displace the large ones of an import, which cost most to send again.
    if (own.shared.size > this.#sharedLeavesMax) own.shared.delete(smallestOf(own.shared))
    if (own.shared.has(leaf)) own.listed = undefined
  }

  #open(connection: Connection, note: string, extension?: Extension): Promise<VerifiedCheckpoint> {
    const view = this.#view
    let opened = this.#opened.get(note)
    if (opened === undefined) {
      opened = extension ? view.accept(connection, note, extension) : view.open(connection, note)
      this.#opened.set(note, opened)
      // The next answer may come from a replica that is able to prove this checkpoint.
      opened.catch(() => this.#opened.delete(note))
    }
    return opened
  }
}

const weightOf = ({ heads }: VerifiedLeaf): number => leafOverheadBytes + heads.bytes

const ascending = (numbers: number[]): number[] => numbers.sort((a, b) => a - b)

function listOf(leaves: Iterable<readonly [number, VerifiedLeaf]>): ListedLeaves {
  const byNumber = new Map(leaves)
  return { byNumber, numbers: ascending([...byNumber.keys()]) }
}

/** The number of the first leaf with the fewest commands. */
function smallestOf(leaves: ReadonlyMap<number, VerifiedLeaf>): number {
  let [smallest, fewest] = [0, Infinity]
  for (const [leaf, { record }] of leaves) {
    if (record.verdicts!.length < fewest) [smallest, fewest] = [leaf, record.verdicts!.length]
  }
  return smallest
}
