/** Samples of the command arguments of rules 5: claims, tags, and conditions on values under earlier name keys. */
import { utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import * as format from '@cipherlog/format'
import { sample, type Sample } from './sample.ts'
import { createdAt } from './world.ts'

export const claimSamples: readonly Sample[] = [
  sample(
    format.commandArguments,
    { condition: { unwrittenUntil: createdAt, unerased: { subject: utf8('customer-7'), nameKeyVersion: 1 } } },
    'earlier value',
  ),
  sample(
    format.commandArguments,
    { idempotencyKey: { key: sha256(utf8('turn')), content: sha256(utf8('turn')) }, claimed: utf8('order-7') },
    'claim',
  ),
  sample(
    format.commandArguments,
    { idempotencyKey: { key: sha256(utf8('job')), content: sha256(utf8('put')) }, unlessUsed: sha256(utf8('closed')) },
    'claimed write',
  ),
  sample(format.commandArguments, { tags: [sha256(utf8('tag')).slice(0, 16)] }, 'append with a tag'),
  sample(format.idempotencyTurnInput, [sha256(utf8('job')), 0, false]),
]
