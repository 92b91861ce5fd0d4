/** Intersects two lists of grants, so that a restore takes away what was removed, and gives nothing that the backup lacks. */
import { encode, toHex } from '@cipherlog/core'
import { grant as grantCodec, type Grant } from '@cipherlog/format'
import { covers } from '@cipherlog/registry'

const limits = ['proofsPerMinute', 'bytesPerMinute', 'notAfter'] as const
const idOf = (grant: Grant): string => toHex(encode(grantCodec, grant))

/** The rights that both lists allow. Undefined if that is all of `held`. */
export function narrowedGrants(held: readonly Grant[], later: readonly Grant[]): Grant[] | undefined {
  const common = held.flatMap((grant) => {
    const parts = later.flatMap((other) => intersectionOf(grant, other) ?? [])
    return parts.some((part) => idOf(part) === idOf(grant)) ? [grant] : parts
  })
  if (common.length === held.length && common.every((grant, i) => grant === held[i])) return undefined
  return [...new Map(common.map((grant) => [idOf(grant), grant])).values()]
}

function intersectionOf(a: Grant, b: Grant): Grant | undefined {
  // Two patterns are either nested or disjoint, and the wider one covers the text of the other.
  const isInside = (inner: Grant, outer: Grant): boolean => covers(outer.namespaces, inner.namespaces)
  const namespaces = isInside(a, b) ? a.namespaces : isInside(b, a) ? b.namespaces : undefined
  const operations = a.operations.filter((operation) => b.operations.includes(operation))
  if (namespaces === undefined || operations.length === 0) return undefined
  const bounds = limits.map((name) => [name, Math.min(a[name] ?? Infinity, b[name] ?? Infinity)] as const)
  return { namespaces, operations, ...Object.fromEntries(bounds.filter(([, bound]) => bound < Infinity)) }
}
