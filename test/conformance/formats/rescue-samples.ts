/** Samples of the formats of a rescue. */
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

export const rescueSamples: readonly Sample[] = [
  sample(rescuedLog, tail),
  sample(rescue, { rules: 6, logs: [tail] }),
  sample(settleLeaf, { generation: 3, committed: [derived('id of a transaction', 16)] }),
]
