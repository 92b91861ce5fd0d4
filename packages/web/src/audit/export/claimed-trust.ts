/** The cluster that a self-contained export names, for a user without a trust policy. It is not authenticated, and the user is told so. */
import { CipherlogError, fromBase64, unlessThrown } from '@cipherlog/core'
import type { TrustPolicy } from '@cipherlog/format'
import { receiptBytesMax } from '@cipherlog/registry'
import { bytesIn } from '@cipherlog/verify/evidence'
import { partsOf } from '../receipt-steps.ts'
import { trustIn } from '../trust-in.ts'

/** The first receipt follows the header, or the line of a writer. The check reports a file without one. */
export async function claimedTrust(file: Blob): Promise<TrustPolicy> {
  const start = new TextDecoder().decode(await bytesIn(file.slice(0, 4 * receiptBytesMax)))
  const receipt = /\n\{"(?:tree|end)":"([^"]*)"/.exec(start)?.[1]
  return trustIn(
    receipt === undefined ? undefined : unlessThrown(CipherlogError, () => partsOf(fromBase64(receipt)).policyChain),
  )
}
