/** Verifies a dropped disclosure, in the auditor's worker. */
import { CipherlogError, toHex } from '@cipherlog/core'
import type { TrustPolicy } from '@cipherlog/format'
import { decodeDisclosure } from '@cipherlog/format/disclosure'
import { verifyDisclosure } from '@cipherlog/verify'
import { disclosureText, type DisclosureText } from '@cipherlog/verify/disclosure/disclosure-text'
import { partsOf } from '../receipt-steps.ts'
import { trustIn, unknownCluster } from '../trust-in.ts'

export type DisclosureDemands = Omit<Parameters<typeof verifyDisclosure>[0], 'disclosure' | 'trustPolicy'>

export type CheckedDisclosure =
  | { readonly valid: false; readonly says: string; readonly needsTrustIn?: 'writer' | 'replicas' }
  | (DisclosureText & {
      readonly valid: true
      readonly headline: string
      readonly says: string
      /** Whether the result rests on the file's own claim about its cluster, on an honest writer, or on the replicas or the operators alone. */
      readonly hasCaveat: boolean
    })

const aboutVersion1 =
  "The file has version 1, which does not prove the writer's signature, so present or former replicas could have forged it. Ask for version 2."

/** @param policy - undefined: the cluster is taken from the disclosure itself. */
export function checkDisclosure(
  disclosure: Uint8Array,
  policy: TrustPolicy | undefined,
  demands: DisclosureDemands,
): CheckedDisclosure {
  try {
    const trustPolicy = policy ?? trustIn(partsOf(decodeDisclosure(disclosure).receipt).policyChain)
    const verified = verifyDisclosure({ ...demands, disclosure, trustPolicy })
    const cluster = toHex(trustPolicy.cluster)
    const signers = verified.checkpoint.rescued ? 'In a rescue, the operators' : 'The replicas'
    const signed =
      policy === undefined
        ? `${unknownCluster(trustPolicy)} ${signers} of that cluster have signed this record.`
        : `${signers} of the cluster that you trust, ${cluster.slice(0, 16)}…, have signed this record.`
    const says =
      verified.restsOn === 'signature' ? `${signed} Its writer has signed it too.` : `${signed} ${aboutVersion1}`
    const text = disclosureText(verified, demands)
    const ofRestore = text.mayBeOfOperators
      ? " It rests on a restore, which present or former operators alone could have forged, so enter the writer's own key or the cluster's file “policy-chain” under “Stricter checks”."
      : ''
    const hasCaveat =
      policy === undefined || verified.binding === 'writer' || verified.restsOn === 'quorum' || text.mayBeOfOperators
    const ofTrusted = hasCaveat ? 'This record is authentic, under a condition' : 'This record is authentic'
    const headline = policy === undefined ? 'An unknown cluster has signed this record' : ofTrusted
    return { valid: true, headline, says: says + ofRestore, hasCaveat, ...text }
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
    if (error.code === 'ERR_POLICY_BINDING') {
      const says =
        'This value does not commit to its key, so a dishonest writer could show somebody else another content.'
      return { valid: false, says, needsTrustIn: 'writer' }
    }
    if (error.code === 'ERR_POLICY_SIGNATURE' && demands.writerKey === undefined)
      return { valid: false, says: `${aboutVersion1} (${error.code})`, needsTrustIn: 'replicas' }
    return { valid: false, says: `${error.message} (${error.code})` }
  }
}
