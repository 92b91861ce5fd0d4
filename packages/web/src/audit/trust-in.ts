/** The trust policy that a trail or receipt suggests about itself. It is not authenticated, and the user is told so. */
import { decode } from '@cipherlog/core'
import { group0, policyChain, type TrustPolicy } from '@cipherlog/format'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import { clusterOfSigned } from '@cipherlog/registry'
import { unlessInvalid } from '../shell/unless-invalid.ts'

/** @param chain - an encoded policy chain. If it cannot be read, the policy fits no cluster. */
export function trustIn(chain: Uint8Array | undefined): TrustPolicy {
  // The audit reports what is wrong with the chain.
  const named = chain && unlessInvalid(() => clusterOfSigned(decode(policyChain, chain, policyChainBytesMax)[0]))
  const cluster = named ?? new Uint8Array(32)
  return { version: 1, cluster, group: group0, generation: 0, witnesses: [], witnessesRequired: 0 }
}
