/** Samples of the formats of a rescue, and of bases. */
import { encode } from '@cipherlog/core'
import { baseStatement, baseStatements, signedBase } from '@cipherlog/format/base'
import { rescue, rescuedLog, settleLeaf } from '@cipherlog/format/rescue'
import { sample, type Sample } from './sample.ts'
import { derived } from './world.ts'

const tail = {
  origin: `example.org/log/${'5e'.repeat(8)}/${'00'.repeat(16)}/0`,
  end: { treeSize: 48, rootHash: derived('root of a rescued log', 32) },
  cosigned: 40,
  held: 45,
  checkpoints: [{ treeSize: 43, rootHash: derived('root in a tail', 32) }],
  partsFrom: 46,
}

const statement = {
  version: 1,
  cluster: derived('cluster of a base', 32),
  origin: tail.origin,
  ...tail.end,
  time: 1_790_000_000_000,
  digest: derived('digest of a base', 32),
}
const signed = {
  statement: encode(baseStatement, statement),
  signatures: [{ peerId: derived('signer of a base', 16), signature: derived('signature of a base', 64) }],
}

export const rescueSamples: readonly Sample[] = [
  sample(baseStatement, statement),
  sample(signedBase, signed),
  sample(baseStatements, [signed]),
  sample(rescuedLog, tail),
  sample(rescue, { rules: 6, logs: [tail] }),
  sample(settleLeaf, { generation: 3, committed: [derived('id of a transaction', 16)] }),
]
