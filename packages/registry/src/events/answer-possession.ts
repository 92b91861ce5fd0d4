/**
 * Finds the proof of possession of a replica's answer key on the log. The key signs cluster, role and key, which are
 * the same for every cosigner set. So a set that keeps a replica needs no new signature of it.
 */
import { decode, equalBytes } from '@cipherlog/core'
import { roles, signedGenesis } from '@cipherlog/format'
import type { CosignerSetEntry } from '../model/cosigner-sets.ts'
import { openGroupStart } from './group-start.ts'
import { decodeKeyEvent } from './key-event.ts'

/**
 * @param sets - cosigner sets of the present generation: a restore never keeps a replica.
 * @param signedOf - the bytes of the genesis, group start or key event that set one.
 * @returns 64 bytes, or undefined if no set has listed this key.
 */
export function findAnswerPossession(
  answerKey: Uint8Array,
  sets: readonly CosignerSetEntry[],
  signedOf: (entry: CosignerSetEntry) => Uint8Array,
): Uint8Array | undefined {
  for (const entry of sets) {
    const index = entry.set.members.findIndex((member) => equalBytes(member.answerKey, answerKey))
    if (index >= 0) return possessions(signedOf(entry), entry).get(index)
  }
  return undefined
}

/** The proofs in `signed` by number of the member. The bytes were checked when they were applied. */
function possessions(signed: Uint8Array, { first, generation }: CosignerSetEntry): ReadonlyMap<number, Uint8Array> {
  if (first && generation > 0) return new Map(openGroupStart(signed).start.possessions)
  if (first) {
    const [, all] = decode(signedGenesis, signed)
    return new Map(all.flatMap(([role, index, signature]) => (role === roles.answer ? [[index, signature]] : [])))
  }
  const { operation } = decodeKeyEvent(signed).event
  return new Map(operation.type === 'cosignerSet' ? operation.possessions : [])
}
