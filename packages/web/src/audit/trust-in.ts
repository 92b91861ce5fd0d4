/** The trust policy that a trail or receipt suggests about itself. It is not authenticated, and the user is told so. */
import { CipherlogError, decode } from '@cipherlog/core'
import { group0, policyChain, type TrustPolicy } from '@cipherlog/format'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import { clusterOfSigned } from '@cipherlog/registry'

/** @param chain - an encoded policy chain. If it cannot be read, the policy fits no cluster. */
export function trustIn(chain: Uint8Array | undefined): TrustPolicy {
  return { version: 1, cluster: clusterIn(chain), group: group0, generation: 0, witnesses: [], witnessesRequired: 0 }
}

function clusterIn(chain: Uint8Array | undefined): Uint8Array {
  try {
    if (chain !== undefined) return clusterOfSigned(decode(policyChain, chain, policyChainBytesMax)[0])
  } catch (error) {
    // The audit reports what is wrong with the chain.
    if (!(error instanceof CipherlogError)) throw error
  }
  return new Uint8Array(32)
}
