/**
 * A valid policy chain has bytes that no signature covers, such as the order of the genesis' proofs of possession. An audit demands
 * those of the leaves, so one faulty node could make a backup useless with a chain that verifies.
 */
import { decode, encode } from '@cipherlog/core'
import { policyChain, type TrustPolicy } from '@cipherlog/format'
import { openPolicyChain, policyChainBytesMax } from '@cipherlog/registry'
import { unlessInvalid } from './trail-copy.ts'

/**
 * Replaces the genesis and the events in a valid chain by the bytes of their leaves.
 * @param signedAt - undefined if the leaf is not at hand.
 * @returns undefined if the chain names other leaves than those of its events.
 */
export async function chainAsLogged(
  bytes: Uint8Array,
  trustPolicy: TrustPolicy,
  signedAt: (origin: string, leaf: number) => Promise<Uint8Array | undefined>,
): Promise<Uint8Array | undefined> {
  const [genesis, links] = decode(policyChain, bytes, policyChainBytesMax)
  const first = (await signedAt(openPolicyChain(bytes, trustPolicy).originOf(0), 0)) ?? genesis
  for (const [i, link] of links.entries())
    links[i] = { ...link, event: (await signedAt(link.origin, link.leafIndex)) ?? link.event }
  try {
    const logged = encode(policyChain, [first, links])
    return unlessInvalid(() => openPolicyChain(logged, trustPolicy)) && logged
  } catch (error) {
    // The leaf is too long or too short for an event.
    if (error instanceof RangeError) return undefined
    throw error
  }
}
