/** Samples of the statements with which replicas confirm reads and leaves. */
import { encode } from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import * as format from '@cipherlog/format'
import { sample, type Sample } from './sample.ts'
import * as world from './world.ts'

const confirmedKey = { key: Uint8Array.of(1, 2, 3), generation: 0, leaf: 9, command: 1, gone: false }
const askedToConfirm = { version: 1, nonce: new Uint8Array(16).fill(7), namespace: 'orders' } as const
const keysToConfirm = { ...askedToConfirm, keys: [confirmedKey.key, Uint8Array.of(1, 2, 4)] }
const confirmationValue: format.Confirmation = {
  version: 1,
  origin: world.origin,
  replica: world.replicas[0].peerId,
  request: sha256(encode(format.confirmationRequest, keysToConfirm)),
  treeSize: 12,
  nameKeyEvent: 0,
  found: [confirmedKey],
  more: false,
}
const leafConfirmationValue: format.LeafConfirmation = {
  version: 1,
  origin: confirmationValue.origin,
  replica: confirmationValue.replica,
  leaves: [[17, world.derived('a leaf hash', 32)]],
}
const leafConfirmationBytes = encode(format.leafConfirmation, leafConfirmationValue)
const confirmationBytes = encode(format.confirmation, confirmationValue)

export const confirmationSamples: readonly Sample[] = [
  sample(format.confirmationRequest, keysToConfirm),
  sample(
    format.confirmationRequest,
    { ...askedToConfirm, prefix: Uint8Array.of(1), after: new Uint8Array(0), max: 256 },
    'page',
  ),
  sample(format.confirmedKey, confirmedKey),
  sample(format.confirmation, confirmationValue),
  sample(format.signedConfirmation, [
    confirmationBytes,
    signLabelled(world.replicas[0].answer.secretKey, labels.confirmation, confirmationBytes),
  ]),
  sample(format.leafConfirmation, leafConfirmationValue),
  sample(format.signedLeafConfirmation, [
    leafConfirmationBytes,
    signLabelled(world.replicas[0].answer.secretKey, labels.leafConfirmation, leafConfirmationBytes),
  ]),
]
