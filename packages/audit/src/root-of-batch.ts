/**
 * Computes batch roots by a compact range. Replicas compare it with merkletreejs, which needs Node's `Buffer`. An audit
 * also runs in browsers, and is an independent computation itself.
 */
import { CompactRange } from '@cipherlog/merkle/tree'

/** RFC 6962 root of leaf hashes as a tree of their own. */
export function rootOfBatch(leafHashes: readonly Uint8Array[]): Uint8Array {
  return CompactRange.of(leafHashes).root()
}
