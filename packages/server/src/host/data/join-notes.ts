/**
 * Notes of transition sizes that were published before this replica joined. Its policy chain needs them, and the
 * replica cannot sign them itself. They are in a file of their own, a CBOR array of texts. They were verified before
 * they were written, and every reader of a policy chain verifies them again.
 */
import { array, decode, encode, text } from '@cipherlog/core'
import { readIfThere, replaceFile } from './replace-file.ts'

const notesCodec = array(text(65_536), 256)
const bytesMax = 17_000_000

/** @throws DecodeError if the file is damaged. Remove it, and let the replica fetch a snapshot again. */
export async function openJoinNotes(
  file: string,
): Promise<{ read(): readonly string[]; write(notes: readonly string[]): Promise<void> }> {
  const bytes = await readIfThere(file)
  let current: readonly string[] = bytes === undefined ? [] : decode(notesCodec, bytes, bytesMax)
  return {
    read: () => current,
    async write(notes) {
      await replaceFile(file, encode(notesCodec, [...notes]))
      current = notes
    },
  }
}
