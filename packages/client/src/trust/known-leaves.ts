/**
 * Links a leaf that an answer has left out to the leaf that the client has verified before. A page has hundreds of them, and a
 * WeakMap would cost the garbage collector much more than a field. The field is private, so a copy of the leaf does not have it.
 */
import type { ProvenLeaf } from '@cipherlog/api'
import type { VerifiedLeaf } from './leaf-verifier.ts'

/** Its subclasses add their fields to the given object. */
class OnObject {
  constructor(object: object) {
    return object
  }
}

class Known extends OnObject {
  #verified: VerifiedLeaf | undefined

  static of(leaf: ProvenLeaf): VerifiedLeaf | undefined {
    return #verified in leaf ? leaf.#verified : undefined
  }

  static mark(leaf: ProvenLeaf, verified: VerifiedLeaf): void {
    const known: Known = #verified in leaf ? leaf : new Known(leaf)
    known.#verified = verified
  }
}

export const knownLeafOf = (leaf: ProvenLeaf): VerifiedLeaf | undefined => Known.of(leaf)
export const markKnown = (leaf: ProvenLeaf, verified: VerifiedLeaf): void => Known.mark(leaf, verified)
