/**
 * The note of the newest erasure whose records are gone from the disk of a log, in a file of its own. A damaged note counts as
 * no note: the replica then looks at all of them again.
 */
import { decode, DecodeError, encode, type Logger } from '@cipherlog/core'
import { storedErasure } from '@cipherlog/format'
import { type ErasureMarker } from '../../pipeline/erase/eraser.ts'
import { readIfThere, replaceFile } from './replace-file.ts'

/** Opens the note in `file`, which may be missing. */
export async function openErasureNotes(file: string, logger: Logger): Promise<ErasureMarker> {
  const bytes = await readIfThere(file)
  let current: ReturnType<ErasureMarker['read']>
  try {
    current = bytes && decode(storedErasure, bytes)
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error
    logger.warn({ file, err: error }, 'the note of what was erased here is damaged and counts as none')
  }
  return {
    read: () => current,
    async write(done) {
      await replaceFile(file, encode(storedErasure, done))
      current = done
    },
  }
}
