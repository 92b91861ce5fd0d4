/**
 * Keeps the large bundles of recent pages of appends, so that replicas need not send them again. Tenants share bundles,
 * and a bundle can only be verified as a whole, so the next tenant's page mostly needs the same ones.
 *
 * Invariants: bodies are never kept, so only the replica's present answer decides what is erased or expired. A kept bundle
 * is used only with the very record that it was verified against. A request names only leaves that were read for its
 * namespace, in ascending order (docs/reference/threat-model.md, "Metadata").
 */
import { equalBytes, VerificationError } from '@cipherlog/core'
import { leafKinds } from '@cipherlog/format'
import type { ReadContext, Reader } from '../../read/reader.ts'
import type { Connection, RangeQuery } from '../../transport/connection.ts'
import { openBundle, type StoredBundle } from '../../trust/stored-command.ts'
import type { CheckedLeaf } from '../log-entry.ts'

/** A bundle with its decoded heads takes about this many times its signed bytes. */
const weightPerByte = 7
/** A smaller bundle costs little more than its record and bodies, which are sent anyway. */
const bundleBytesMin = 1024
/** The number of leaves that a request names, each in about three bytes. */
const namedLeavesMax = 1024
/** A request names a leaf in 32 bits. */
const leavesMax = 2 ** 32

interface KeptBundle {
  /** The generation and the namespace for which the leaf was read. */
  readonly scope: string
  readonly leaf: number
  readonly record: Uint8Array
  readonly signed: Uint8Array
  readonly stored: StoredBundle
}

class RecentBundles {
  /** The least recently used bundle comes first. */
  readonly #kept = new Map<string, KeptBundle>()
  readonly #bytesMax: number
  #bytes = 0

  constructor(memoryBytesMax: number) {
    this.#bytesMax = memoryBytesMax / weightPerByte
  }

  /** The bundles in a range, by leaf. The result stays whole while other pages change the cache. */
  within(scope: string, { fromLeaf, lastLeaf }: RangeQuery): Map<number, KeptBundle> {
    const [first, last] = [Math.min(fromLeaf, lastLeaf), Math.max(fromLeaf, lastLeaf)]
    const found = [...this.#kept.values()].filter(
      (each) => each.scope === scope && each.leaf >= first && each.leaf <= last,
    )
    return new Map(found.slice(-namedLeavesMax).map((each) => [each.leaf, each]))
  }

  accepts(leaf: number, { length }: Uint8Array): boolean {
    return leaf < leavesMax && length >= bundleBytesMin && length <= this.#bytesMax
  }

  keep(bundle: KeptBundle): void {
    const key = `${bundle.leaf} ${bundle.scope}`
    this.#drop(key)
    this.#kept.set(key, bundle)
    this.#bytes += bundle.signed.length
    while (this.#bytes > this.#bytesMax) this.#drop(this.#kept.keys().next().value!)
  }

  #drop(key: string): void {
    this.#bytes -= this.#kept.get(key)?.signed.length ?? 0
    this.#kept.delete(key)
  }
}

const ofReader = new WeakMap<Reader, RecentBundles>()

/**
 * The leaves of a range with their verified bundles, also those that the replica has left out because they are kept.
 * @param read - sends the request.
 * @throws VerificationError `ERR_VERIFY_LEAF`
 */
export async function* withRecentBundles(
  { view, reader }: ReadContext,
  connection: Connection,
  query: RangeQuery & { readonly generation: number },
  read: (query: RangeQuery) => AsyncIterable<CheckedLeaf>,
): AsyncGenerator<CheckedLeaf> {
  const recent = ofReader.get(reader) ?? new RecentBundles(reader.verifier.keptBytesMax)
  ofReader.set(reader, recent)
  const { generation, namespace } = query
  const scope = `${generation} ${namespace}`
  const known = recent.within(scope, query)
  for await (const sent of read({ ...query, knownLeaves: [...known.keys()].sort((a, b) => a - b) })) {
    const { leaf } = sent
    let kept = known.get(leaf)
    // The record has the digest of its bundle, so an equal one would pass the same checks again.
    if (kept === undefined || !equalBytes(kept.record, sent.record)) {
      // Every record begins with a small map whose first value is the kind of its leaf.
      const lacksBundle = sent.signed.length === 0 && sent.record[2] === leafKinds.commandBundle
      // The number of a leaf is only a claim, so the kept bundle may be another replica's lie. This replica may be honest.
      const { signed } = lacksBundle && kept ? await connection.leaf(leaf, generation, { commands: [] }) : sent
      if (lacksBundle && signed.length === 0) {
        throw new VerificationError('ERR_VERIFY_LEAF', 'The replica sent a leaf without its bundle; ask another one.')
      }
      if (!recent.accepts(leaf, signed)) {
        yield { ...sent, signed }
        continue
      }
      // The copies let go of the message, which also holds bodies.
      const copy = { record: new Uint8Array(sent.record), signed: new Uint8Array(signed) }
      const stored = await openBundle(view, copy, view.logAt(view.lineage.originOf(generation))!)
      if (stored === undefined) {
        yield sent
        continue
      }
      kept = { scope, leaf, ...copy, stored }
    }
    recent.keep(kept)
    yield { ...sent, signed: kept.signed, stored: kept.stored }
  }
}
