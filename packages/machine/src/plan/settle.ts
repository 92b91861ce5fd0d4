/**
 * Plans a `settle` leaf, with which a rescue does what a lost quorum can no longer do (docs/reference/protocol.md "Rescue").
 * Nobody signs the leaf itself. Operators sign the end of the tail that holds it.
 */
import { decode, RefusedError, toHex } from '@cipherlog/core'
import { unsignedLeaf } from '@cipherlog/format'
import { settleLeaf } from '@cipherlog/format/rescue'
import type { Proposal } from '../state/entry.ts'
import { eraseSettled } from '../state/erasures.ts'
import { positionOf } from '../state/positions.ts'
import { abortedLeaves } from '../transactions/locks.ts'
import { acceptUnsigned, checkNoBody, type PlanContext, type Planned } from './context.ts'

export function planSettle(context: PlanContext, proposal: Proposal): Planned {
  const { log, locks, state, registry, erasures } = context
  checkNoBody(proposal)
  const leaf = decode(settleLeaf, decode(unsignedLeaf, proposal.signed)[0])
  const { generation, committed, entries, names = [], subjects = [], partitions = [] } = leaf
  const first = entries?.[0]!.number ?? 0
  const fitsDirectory =
    entries === undefined ||
    (first > 0 && first <= (log.directory?.presentSize ?? 0) && entries.every(({ number }, i) => number === first + i))
  if (generation !== context.generation || !fitsDirectory) {
    throw new RefusedError('ERR_OTHER_GROUP', 'The leaf of the rescue belongs to another log.')
  }
  const ids = new Set(committed?.map(toHex))
  const { finished = [], ended = [] } = Object.groupBy(committed === undefined ? [] : locks.all, ({ id }) =>
    ids.has(toHex(id)) ? 'finished' : 'ended',
  )
  const change = (leafIndex: number): void => {
    for (const lock of finished) locks.update({ ...lock, committed: true })
    for (const lock of ended) locks.abort(lock, generation)
    if (entries !== undefined) log.directory!.replaceFrom(entries, state)
    if (names.length + subjects.length + partitions.length === 0) return
    eraseSettled(state, leaf, positionOf(context, leafIndex), registry)
    erasures.applied(subjects.map(([keyset, subject]) => ({ keyset, subject })))
  }
  return acceptUnsigned(context, proposal, change, abortedLeaves(ended))
}
