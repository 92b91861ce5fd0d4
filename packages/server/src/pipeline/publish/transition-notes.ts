/**
 * Fetches the notes of transition sizes that were published before this replica joined. Its policy chain needs them.
 * Any member can send them: they carry the signatures of both cosigner sets' quorums, so the sender need not be
 * trusted.
 */
import { CipherlogError, DecodeError, InvariantViolation, type Logger } from '@cipherlog/core'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import type { Ledger } from '@cipherlog/machine'
import { checkpointIn } from '@cipherlog/merkle/verify'
import { openPolicyChain, policyOfCluster } from '@cipherlog/registry'
import type { TrailSource, TrailReader } from '@cipherlog/storage'
import type { MemberStores } from '../snapshots/installation.ts'
import { resumedFrom, transitionNotesIn, type Resumed } from './publication.ts'
import { isIntactNote } from './stored-notes.ts'

/** The published state that a restart found, with the notes that this replica received when it joined. */
export async function resumedWith(trail: TrailReader, ledger: Ledger, notes: readonly string[]): Promise<Resumed> {
  const { checkpoint, transitions } = await resumedFrom(trail)
  // The policy chain also contains notes of older generations. Their sizes belong to other trees.
  const all = [...new Set([...notes, ...transitions])].filter(
    (note) => note.startsWith(`${ledger.origin}\n`) && isIntactNote(note, ledger),
  )
  return { checkpoint, transitions: all }
}

/** Fetches and keeps the notes that `ledger` needs and this replica lacks. False if no peer has them yet. */
export async function learnTransitions({
  ledger,
  known,
  joinNotes,
  sources,
  logger,
}: {
  readonly ledger: Ledger
  readonly known: Resumed
  readonly joinNotes: MemberStores['joinNotes']
  readonly sources: readonly { readonly peer: string; readonly trail: TrailSource }[]
  readonly logger: Logger
}): Promise<boolean> {
  const needed = ledger.signers.sets.flatMap(({ transitionSize: size }) => (size === undefined ? [] : [size]))
  if (needed.every((size) => known.transitions.some((note) => checkpointIn(note).size === size))) return true
  const { cluster } = ledger.registry
  const trustPolicy = { ...policyOfCluster(cluster), group: ledger.group, generation: ledger.generation }
  for (const { peer, trail } of sources) {
    try {
      const file = await trail.file('policy-chain')
      if (file === undefined || file.size > policyChainBytesMax) continue
      const bytes = await readWhole(file)
      const { cosignerSets } = openPolicyChain(bytes, trustPolicy)
      const present = cosignerSets.filter(({ generation }) => generation === ledger.generation)
      const sizes = new Set(present.map(({ transitionSize }) => transitionSize))
      if (!needed.every((size) => sizes.has(size))) continue
      await joinNotes.write(transitionNotesIn(bytes))
      return true
    } catch (error) {
      if (!(error instanceof CipherlogError) || error instanceof InvariantViolation) throw error
      logger.warn({ err: error, peer }, 'could not fetch the policy chain from this peer')
    }
  }
  return false
}

async function readWhole(file: { readonly size: number; read(start: number, length: number): Promise<Uint8Array> }) {
  const bytes = new Uint8Array(file.size)
  for (let at = 0; at < file.size;) {
    const piece = await file.read(at, file.size - at)
    if (piece.length === 0 || piece.length > file.size - at) {
      throw new DecodeError('ERR_DECODE_TRUNCATED', 'A file of the trail ends too early.')
    }
    bytes.set(piece, at)
    at += piece.length
  }
  return bytes
}
