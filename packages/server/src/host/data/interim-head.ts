/**
 * The newest tree that this replica has signed for an interim checkpoint. A caller waits for each one, so it takes a single
 * synced write in place. It has a file of its own, because the stored signed head must be a batch record.
 */
import { join } from 'node:path'
import { concatBytes } from '@cipherlog/core'
import { decodeInterimHead, encodeInterimArea, interimHeadFile, type SignedTree } from '@cipherlog/format/signed-head'
import { createFileDisk, StorageFailedError, type DiskFile } from '@cipherlog/storage'
import type { InterimHead } from '../../pipeline/interim/interim-signer.ts'
import { readIfThere, replaceFile } from '../replace-file.ts'
import { unknownHead } from './signed-head.ts'

/** @throws CipherlogError `ERR_SIGNED_HEAD` if the file is damaged: the replica must not sign any more. */
export async function openInterimHead(folder: string): Promise<InterimHead> {
  const path = join(folder, interimHeadFile.name)
  const bytes = await readIfThere(path)
  let stored = bytes && decodeInterimHead(bytes)
  if (bytes !== undefined && stored === undefined) throw unknownHead(path, 'is damaged')
  let file: DiskFile | undefined
  const overwrite = async (head: SignedTree, area: number): Promise<void> => {
    try {
      file ??= await createFileDisk(folder).open(interimHeadFile.name, { durable: true })
      await file.write(encodeInterimArea(head), area * interimHeadFile.areaBytes)
    } catch (cause) {
      throw new StorageFailedError(path, cause)
    }
  }
  return {
    read: () => stored?.head,
    async write(size, rootHash) {
      const head = { size, rootHash: new Uint8Array(rootHash) }
      const area = stored?.area === 0 ? 1 : 0
      if (stored === undefined) await replaceFile(path, concatBytes(encodeInterimArea(head), encodeInterimArea(head)))
      else await overwrite(head, area)
      stored = { head, area }
    },
    async release() {
      const open = file
      file = undefined
      await open?.close()
    },
  }
}
