import { decode, encode } from '@cipherlog/core'
import { groupEntry, groupReceipt, type CosignerSet } from '@cipherlog/format'
import { formatCheckpoint, formatTlogProof } from '@cipherlog/merkle/verify'
import { expect, it } from 'vitest'
import { groupReceiptOf } from './group-receipt.ts'

const bytes = (length: number, fill: number): Uint8Array => new Uint8Array(length).fill(fill)

const setOf = (...members: number[]): CosignerSet => ({
  members: members.map((id) => ({
    peerId: bytes(16, id),
    logKey: bytes(32, id),
    cosignerKey: bytes(32, id),
    tlsKey: bytes(32, id),
    answerKey: bytes(32, id),
  })),
  quorum: Math.floor(members.length / 2) + 1,
})

const group = bytes(16, 7)
const [before, after] = [setOf(1, 2, 3), setOf(1, 2, 4)]

/** A receipt under a tree of 9 leaves, while the root log names these members. */
function receiptWith(named: CosignerSet, signing: readonly CosignerSet[]): Promise<Uint8Array> {
  const entry = encode(groupEntry, { number: 1, group, generation: 1, height: 1, from: bytes(0, 0), members: named })
  const text = formatCheckpoint({ origin: 'example/1', size: 9, rootHash: bytes(32, 9) })
  const note = `${text}\n— example ${Buffer.alloc(68, 1).toString('base64')}\n`
  const attestation = {
    batchRecord: bytes(3, 1),
    tlogProof: 'root',
    policyChain: bytes(3, 2),
    registryNumber: 4,
    cosignersNumber: 0,
    entry: { entry, entryCount: 2, path: [bytes(32, 3)] },
    neighbour: undefined,
  }
  const proven = { leafRecord: bytes(3, 4), tlogProof: formatTlogProof({ index: 4, proof: [], checkpoint: note }) }
  return groupReceiptOf({ attestation: () => Promise.resolve(attestation) }, group, proven, (size) =>
    size === 9 ? signing : [],
  )
}

it('a receipt names members who have signed its checkpoint, before, during and after a move', async () => {
  for (const [named, signing] of [
    [before, [before]],
    [before, [before, after]],
    [after, [before, after]],
    [after, [after]],
  ] as const) {
    const { entry } = decode(groupReceipt, await receiptWith(named, signing))
    expect(decode(groupEntry, entry.entry).members).toEqual(named)
  }
})

it('no receipt is issued while the root log names other members, because it could not be verified', async () => {
  await expect(receiptWith(after, [before])).rejects.toMatchObject({ code: 'ERR_NOT_PUBLISHED' })
  await expect(receiptWith(before, [after])).rejects.toMatchObject({ code: 'ERR_NOT_PUBLISHED' })
})
