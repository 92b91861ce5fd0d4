/** Samples of the layout of a disclosure, and of an exporter's claim. Their ciphertext and key are placeholders. */
import { encode, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import * as format from '@cipherlog/format'
import { clientKeyProof, disclosure, disclosureV1 } from '@cipherlog/format/disclosure'
import { exportClaim } from '@cipherlog/format/export'
import { sample, type Sample } from './sample.ts'
import * as world from './world.ts'

const receipt = encode(format.receipt, {
  version: 1,
  leafRecord: encode(format.leafRecord, world.bundleLeaf),
  tlogProof: world.bundleTlogProof,
  policyChain: encode(format.policyChain, [world.signedGenesisBytes, []]),
})

const record = {
  receipt,
  bundle: encode(format.signedCommandBundle, world.signedBundleValue),
  command: 1,
  ciphertext: sha256(utf8('ciphertext')),
  messageKey: sha256(utf8('message key')),
  receiptSha256: sha256(receipt),
}

const writerKey = {
  operatorChanges: [],
  addClient: encode(format.signedKeyEvent, world.addClient.signed),
  keyChanges: [],
}

export const disclosureSamples: readonly Sample[] = [
  sample(disclosureV1, { version: 1, ...record }),
  sample(disclosure, { version: 2, ...record, writerKey }),
  sample(clientKeyProof, writerKey),
  sample(exportClaim, [world.cluster, world.bundleLeaf.client!, sha256(utf8('lines')), 5, 2, 0]),
]
