/** The signed notes in the folder of a trail. Replicas and witnesses sign again, so a damaged note counts as missing. */
import { errorCode } from '@cipherlog/core'
import { parseCheckpoint, parseNote } from '@cipherlog/merkle/verify'
import type { Disk } from '../disk/disk.ts'

export const checkpointPath = 'checkpoint'
export const witnessedPath = 'checkpoint.witnessed'
export const policyChainPath = 'policy-chain'

export interface Published {
  readonly note: string
  readonly size: number
}

export async function readPublished(
  disk: Pick<Disk, 'readFile'>,
  path = checkpointPath,
): Promise<Published | undefined> {
  const bytes = await disk.readFile(path)
  if (bytes === undefined) return undefined
  const note = Buffer.from(bytes).toString()
  const size = sizeOf(note)
  return size === undefined ? undefined : { note, size }
}

/** The size that a note states, or undefined if it is not a checkpoint. */
export function sizeOf(note: string): number | undefined {
  try {
    return parseCheckpoint(parseNote(note).text).size
  } catch (error) {
    if (errorCode(error)?.startsWith('ERR_DECODE_')) return undefined
    throw error
  }
}
