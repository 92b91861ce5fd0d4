/**
 * Chooses the nodes for a key, across zones: by hash ring, jump hash, rendezvous hash, or a function of your own.
 * The hashes are FNV-1a and SplitMix64, so browsers and programs in other languages can choose the same nodes.
 */
export { chooser, type Choice, type Chooser, type ChosenNode } from './chooser.ts'
export { hashRing } from './hash-ring.ts'
export { jumpHash, jumpBucket } from './jump-hash.ts'
export { rendezvousHash } from './rendezvous-hash.ts'
