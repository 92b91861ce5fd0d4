/**
 * The keys on which a disclosure rests (docs/reference/protocol.md "Disclosures").
 *
 * Operators alone sign a restore, which names new cosigners, and they alone register the key of a writer. So any operators
 * that a cluster has ever had can forge a whole file. Only a fact from another source excludes that: the writer's key, or a
 * policy chain.
 */
import { equalBytes, PolicyError, toHex } from '@cipherlog/core'
import type { PolicyView } from '@cipherlog/registry'
import type { BundleSigner } from '@cipherlog/registry/client-key-proof'

export interface DisclosedRestore {
  /** The generation that it begins. */
  readonly generation: number
  /** In milliseconds since 1970, as its operators claim. */
  readonly startedAt: number
}

export interface DisclosedOperators {
  /** The number of the key event that has set them. */
  readonly event: number
  readonly threshold: number
  /** 32 bytes each. */
  readonly keys: readonly Uint8Array[]
}

const changesIn = ({ cosignerSets }: PolicyView): BundleSigner['operatorChanges'] =>
  cosignerSets.flatMap(({ digest, operators }) => (operators === undefined ? [] : [{ digest, operators }]))

export const restoresOf = ({ groupStarts }: PolicyView): DisclosedRestore[] =>
  groupStarts.map(({ start: { generation, startedAt } }) => ({ generation, startedAt }))

/** The changes in the policy chain, and then those that only the proof of the writer's key has. */
export function operatorChangesOf(
  chain: PolicyView,
  signer: Pick<BundleSigner, 'operatorChanges'> | undefined,
): DisclosedOperators[] {
  const changes = [...changesIn(chain), ...(signer?.operatorChanges ?? [])]
  const byDigest = new Map(changes.map(({ digest, operators }) => [toHex(digest), operators]))
  return [...byDigest.values()].map(({ version, quorum: { threshold, keys } }) => ({ event: version, threshold, keys }))
}

/** @throws PolicyError `ERR_POLICY_CHAIN` unless the newer chain begins with all links and changes of operators of the file. */
export function checkAgreement(
  newer: PolicyView,
  own: PolicyView,
  signer: BundleSigner | undefined,
  file = 'disclosure',
): void {
  type Events = readonly { readonly digest: Uint8Array }[]
  const begins = (all: Events, first: Events): boolean =>
    first.every(({ digest }, i) => i < all.length && equalBytes(digest, all[i]!.digest))
  if (begins(newer.cosignerSets, own.cosignerSets) && begins(changesIn(newer), signer?.operatorChanges ?? [])) return
  throw new PolicyError(
    'ERR_POLICY_CHAIN',
    `The ${file} rests on a restore, or on a change of operators or replicas, that your policy chain lacks. If that chain is the newest, do not accept the file, and keep it as evidence.`,
  )
}

/** @throws PolicyError `ERR_POLICY_WRITER_KEY` unless one of the demanded keys has signed. */
export function checkWriterKey(demanded: readonly Uint8Array[], { key }: BundleSigner): void {
  if (demanded.some((each) => equalBytes(each, key))) return
  throw new PolicyError(
    'ERR_POLICY_WRITER_KEY',
    `The record is signed with the key ${toHex(key)}, and not with ${demanded.map((each) => toHex(each)).join(' or ')}. Do not accept it, unless its writer confirms that key.`,
    { details: { writerKey: key } },
  )
}
