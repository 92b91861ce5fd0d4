/** The signed statement of a replica about its erasures (docs/reference/formats/erasure-statement.md). */
import { encode } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { erasureStatement, formatVersion, signedErasureStatement, type NodeKeys } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import type { ErasuresAnswer } from '../../node-api.ts'
import { signAnswer } from '../sign-answer.ts'
import type { ErasingProgress } from './eraser.ts'

/** @param by.now - the replica's time, in milliseconds. */
export function erasuresAnswer(
  { done, step, leaves }: ErasingProgress,
  by: {
    readonly ledger: Pick<Ledger, 'registry' | 'group' | 'generation'>
    readonly keys: Pick<NodeKeys, 'peerId' | 'answer'>
    readonly now: number
  },
): ErasuresAnswer {
  if (done === undefined) return { statement: undefined, step, leaves }
  const { ledger, keys, now } = by
  const { registry, group, generation } = ledger
  const bytes = encode(erasureStatement, {
    version: formatVersion,
    cluster: registry.cluster,
    group,
    generation,
    replica: keys.peerId,
    leaf: done,
    time: now,
  })
  const signature = signAnswer(keys.answer, labels.statement, bytes)
  return { statement: encode(signedErasureStatement, [bytes, signature]), step, leaves }
}
