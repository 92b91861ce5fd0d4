/** Reads signed notes without verifying their signatures. */
import { parseCheckpoint, parseNote, type Checkpoint } from '@cipherlog/merkle/verify'

export function checkpointIn(note: string): Checkpoint {
  return parseCheckpoint(parseNote(note).text)
}
