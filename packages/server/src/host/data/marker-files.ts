/**
 * The apply note, in a file of its own (docs/reference/formats/apply-note.md). Nothing that is signed depends on it. A damaged
 * note counts as no note, and costs two more stops at an entry.
 */
import { decode, DecodeError, encode, type Logger } from '@cipherlog/core'
import { applyNote, type ApplyNote } from '@cipherlog/format'
import { type ApplyMarker } from '../../pipeline/apply/apply-guard.ts'
import { readIfThere, replaceFile } from './replace-file.ts'

/** Opens the note in `file`, which may be missing. */
export async function openApplyNotes(file: string, logger: Logger): Promise<ApplyMarker> {
  const bytes = await readIfThere(file)
  let current = bytes === undefined ? undefined : parse(bytes, file, logger)
  return {
    read: () => current,
    async write(note) {
      await replaceFile(file, encode(applyNote, note))
      current = note
    },
  }
}

function parse(bytes: Uint8Array, file: string, logger: Logger): ApplyNote | undefined {
  try {
    return decode(applyNote, bytes)
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error
    logger.warn({ file, err: error }, 'the note of earlier stops is damaged and counts as none')
    return undefined
  }
}
