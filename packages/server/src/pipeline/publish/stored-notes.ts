/** Tells the notes in a replica's own trail from those that its disk has damaged. The replicas sign or send those again. */
import { CipherlogError, VerificationError } from '@cipherlog/core'
import type { Ledger } from '@cipherlog/machine'
import { verifyCheckpoint } from '@cipherlog/registry'
import { checkpointIn } from './notes.ts'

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
