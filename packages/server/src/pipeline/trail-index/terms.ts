/**
 * The terms under which the trail index lists a command. A term is a hash of 32 bits, so two names may share one: a reader
 * checks each leaf that it is given.
 */
import { equalBytes, utf8 } from '@cipherlog/core'
import {
  blindedTagsOf,
  erasesPartition,
  partitionOfKey,
  type AppendSelection,
  type CommandHead,
} from '@cipherlog/format'
import { eraseOperation } from '@cipherlog/machine'
import type { Registry } from '@cipherlog/registry'

/**
 * Part of each table's name. Raise it whenever a command that older software could apply gets other terms, because older
 * tables would hide it.
 */
export const termsVersion = 2

export const namespaceTerm = (namespace: string): number => hashOf(1, utf8(namespace))
export const keyTerm = (key: Uint8Array): number => hashOf(2, key)
export const envelopeTerm = (id: Uint8Array): number => hashOf(3, id)
export const erasureTerm: number = hashOf(4, utf8(eraseOperation))
const tagTerm = (tag: Uint8Array): number => hashOf(5, tag)
const erasedPartitionTerm = (id: Uint8Array): number => hashOf(6, id)

/**
 * A leaf must have a term of each list to be of use to a reader. A blinded tag implies its namespace and its partition.
 * The reader of a `kv` namespace also needs the erasures in the other namespaces of its keyset.
 */
export function termsOfRead(registry: Registry, namespace: string, selection: AppendSelection | undefined): number[][] {
  const own = namespaceTerm(namespace)
  if (selection !== undefined) {
    if (selection.tags.length > 0)
      return selection.tags.map((tag) => [tagTerm(tag), erasedPartitionTerm(selection.partition)])
    return [[selection.partition.length === 0 ? own : keyTerm(selection.partition)]]
  }
  const definition = registry.namespace(namespace)
  if (definition?.machine !== 'kv') return [[own]]
  const sharing = registry.namespaces().filter(({ keyset }) => equalBytes(keyset, definition.keyset))
  return sharing.length > 1 ? [[own, erasureTerm], sharing.map(({ name }) => namespaceTerm(name))] : [[own]]
}

/** The terms of a bundle's commands, whatever their verdicts. A term may repeat. */
export function termsOf(heads: readonly CommandHead[]): Uint32Array {
  const terms: number[] = []
  let previous: CommandHead | undefined
  for (const head of heads) {
    const { namespace, op, key, envelope } = head
    if (namespace !== previous?.namespace) terms.push(namespaceTerm(namespace))
    if (key !== undefined) terms.push(keyTerm(key))
    // The key of an append is its partition id already.
    const partition = partitionOfKey(key)
    if (partition !== undefined && partition !== key) terms.push(keyTerm(partition))
    if (envelope !== undefined && (previous?.envelope === undefined || !equalBytes(envelope, previous.envelope))) {
      terms.push(envelopeTerm(envelope))
    }
    if (op === eraseOperation) terms.push(erasureTerm)
    if (erasesPartition(head)) terms.push(erasedPartitionTerm(key!))
    if (head.args !== undefined) for (const tag of blindedTagsOf(head)) terms.push(tagTerm(tag))
    previous = head
  }
  return new Uint32Array(terms)
}

/** FNV-1a of kind ‖ bytes. The last product spreads keys that differ only at their end over the first bits, which choose the bucket. */
function hashOf(kind: number, bytes: Uint8Array): number {
  const prime = 0x0100_0193
  let hash = Math.imul(0x811c_9dc5 ^ kind, prime)
  for (let at = 0; at < bytes.length; at++) hash = Math.imul(hash ^ bytes[at]!, prime)
  return Math.imul(hash, 0x9e37_79b1) >>> 0
}
