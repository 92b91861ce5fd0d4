/** Signs a checkpoint with the log and cosigner keys of a single replica, which is all that one host has. */
import { toHex } from '@cipherlog/core'
import { splitOrigin, type NodeKeys } from '@cipherlog/format'
import { assembleNote, cosignCheckpoint, signCheckpoint } from '@cipherlog/merkle/tree'
import { checkpointIn, cosignerName, formatCheckpoint } from '@cipherlog/merkle/verify'

/** @param note - its origin and size are kept, and its root is replaced. */
export function signOwnCheckpoint(note: string, rootHash: Uint8Array, keys: NodeKeys, timeSeconds: number): string {
  const { origin, size } = checkpointIn(note)
  const text = formatCheckpoint({ origin, size, rootHash })
  const clusterName = splitOrigin(origin).name
  return assembleNote(text, [
    signCheckpoint(text, { name: origin, secretKey: keys.log }),
    cosignCheckpoint(text, {
      name: cosignerName(clusterName, toHex(keys.peerId)),
      secretKey: keys.cosigner,
      timeSeconds,
    }),
  ])
}
