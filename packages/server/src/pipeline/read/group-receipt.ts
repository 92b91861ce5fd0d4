/**
 * Receipts of commands in groups (docs/reference/formats/receipt.md): the group's checkpoint, with the root log's
 * attestation of its signers.
 */
import { CipherlogError, decode, encode, equalBytes } from '@cipherlog/core'
import { cosignerSet, groupEntry, groupReceipt, type CosignerSet } from '@cipherlog/format'
import { checkpointIn, parseTlogProof } from '@cipherlog/merkle/verify'
import type { RootLog } from '../root/root-log.ts'

export interface ProvenRecord {
  readonly leafRecord: Uint8Array
  /** The inclusion proof under a checkpoint of the group. */
  readonly tlogProof: string
}

/**
 * @param setsFor - the cosigner sets that sign a size. The directory must name one of them. Omitted for an ended group,
 *   whose signers no longer change.
 * @throws CipherlogError `ERR_NOT_PUBLISHED` while the root log names other members, during a move.
 */
export async function groupReceiptOf(
  root: Pick<RootLog, 'attestation'>,
  group: Uint8Array,
  { leafRecord, tlogProof }: ProvenRecord,
  setsFor?: (size: number) => readonly CosignerSet[],
): Promise<Uint8Array> {
  const { entry, batchRecord: rootBatchRecord, tlogProof: rootTlogProof, policyChain } = await root.attestation(group)
  if (entry === undefined) throw notYet('The root log does not name the group yet; ask again.')
  const { size } = checkpointIn(parseTlogProof(tlogProof).checkpoint)
  const named = encode(cosignerSet, decode(groupEntry, entry.entry).members)
  if (setsFor?.(size).some((set) => equalBytes(encode(cosignerSet, set), named)) === false) {
    throw notYet('The group is moving, and the root log names other members than those who have signed; ask again.')
  }
  return encode(groupReceipt, {
    version: 2,
    leafRecord,
    tlogProof,
    entry,
    rootBatchRecord,
    rootTlogProof,
    policyChain,
  })
}

const notYet = (message: string): CipherlogError => new CipherlogError('ERR_NOT_PUBLISHED', message)
