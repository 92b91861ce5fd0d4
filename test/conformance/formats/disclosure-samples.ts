/** A sample of the layout of a disclosure. Its ciphertext and key are placeholders. */
import { encode, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import * as format from '@cipherlog/format'
import { disclosure } from '@cipherlog/format/disclosure'
import { sample, type Sample } from './sample.ts'
import * as world from './world.ts'

const receipt = encode(format.receipt, {
  version: 1,
  leafRecord: encode(format.leafRecord, world.bundleLeaf),
  tlogProof: world.bundleTlogProof,
  policyChain: encode(format.policyChain, [world.signedGenesisBytes, []]),
})

export const disclosureSamples: readonly Sample[] = [
  sample(disclosure, {
    version: 1,
    receipt,
    bundle: encode(format.signedCommandBundle, world.signedBundleValue),
    command: 1,
    ciphertext: sha256(utf8('ciphertext')),
    messageKey: sha256(utf8('message key')),
    receiptSha256: sha256(receipt),
  }),
]
