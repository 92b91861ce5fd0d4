/** The trust policy that a trail or receipt suggests about itself. It is not authenticated, and the user is told so. */
import { CipherlogError, decode, toHex, unlessThrown } from '@cipherlog/core'
import { policyChain, type TrustPolicy } from '@cipherlog/format'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import { clusterOfSigned, policyOfCluster } from '@cipherlog/registry'

export const unknownCluster = ({ cluster }: Pick<TrustPolicy, 'cluster'>): string =>
  `It names the cluster ${toHex(cluster)}. Anyone can create a cluster, so add your own file under “You trust”, or compare this hash with that of your cluster.`

/** @param chain - an encoded policy chain. If it cannot be read, the policy fits no cluster. */
export function trustIn(chain: Uint8Array | undefined): TrustPolicy {
  // The audit reports what is wrong with the chain.
  const named =
    chain && unlessThrown(CipherlogError, () => clusterOfSigned(decode(policyChain, chain, policyChainBytesMax)[0]))
  return policyOfCluster(named ?? new Uint8Array(32))
}
