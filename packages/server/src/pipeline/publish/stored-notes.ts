/** Tells the notes in a replica's own trail from those that its disk has damaged. The replicas sign or send those again. */
import { CipherlogError, VerificationError, type Logger } from '@cipherlog/core'
import type { Ledger } from '@cipherlog/machine'
import { checkpointIn } from '@cipherlog/merkle/verify'
import { verifyCheckpoint } from '@cipherlog/registry'
import type { AppliedState } from '../applied-state.ts'

export function isIntactNote(note: string, { origin, signers, registry, treeSize }: Ledger): boolean {
  let size = 0
  try {
    size = checkpointIn(note).size
    verifyCheckpoint(note, {
      origin,
      clusterName: registry.genesis.name,
      sets: signers.setsFor(size),
      witnesses: [],
      witnessesRequired: 0,
    })
    return true
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
    // A ledger that is being rebuilt may not know the signers of a later size yet, but knows a wrong signature of its own.
    return size > treeSize && !(error instanceof VerificationError)
  }
}

/** Call it whenever a replica begins with a trail that was read from the disk: at its start, and after a snapshot. */
export async function dropDamagedCheckpoint(
  { trail, ledger }: Pick<AppliedState, 'trail' | 'ledger'>,
  logger: Logger,
): Promise<void> {
  const note = trail.checkpoint()
  if (note === undefined || isIntactNote(note, ledger)) return
  logger.warn({}, 'the checkpoint in the trail is damaged: the replicas sign another')
  await trail.unpublish()
}
