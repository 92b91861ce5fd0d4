/** The lines of outside witnesses in the note of a checkpoint. */
import { CipherlogError } from '@cipherlog/core'
import {
  formatNote,
  keyId,
  parseNote,
  verifyNoteSignature,
  type NoteSignature,
  type VerifierKey,
} from '@cipherlog/merkle/verify'

/** A verified cosignature. */
export interface WitnessLine {
  readonly line: NoteSignature
  /** Seconds since the Unix epoch, as the witness claims. */
  readonly timeSeconds: number
}

/** By the name of the witness. */
export type WitnessLines = ReadonlyMap<string, WitnessLine>

/**
 * The valid line of a key among `lines`. Lines of other keys are skipped: a witness may sign with several.
 * @throws CipherlogError `ERR_VERIFY_NOTE_SIGNATURE` if its line is bad; undefined if there is none.
 */
export function lineOf(text: string, lines: readonly NoteSignature[], key: VerifierKey): WitnessLine | undefined {
  const line = lines.find((each) => each.name === key.name && each.keyId === keyId(key))
  return line && { line, timeSeconds: verifyNoteSignature(text, line, key).timeSeconds! }
}

/** The valid lines of witnesses in a note. */
export function linesIn(note: string, witnesses: readonly { readonly key: VerifierKey }[]): WitnessLines {
  const { text, signatures } = parseNote(note)
  const found = new Map<string, WitnessLine>()
  for (const { key } of witnesses) {
    try {
      const line = lineOf(text, signatures, key)
      if (line !== undefined) found.set(key.name, line)
    } catch (error) {
      // The witness is asked again.
      if (!(error instanceof CipherlogError)) throw error
    }
  }
  return found
}

/** Adds lines of witnesses to a note that replicas have signed. */
export function withLines(note: string, lines: WitnessLines): string {
  const { text, signatures } = parseNote(note)
  return formatNote(text, [...signatures, ...[...lines.values()].map(({ line }) => line)])
}
