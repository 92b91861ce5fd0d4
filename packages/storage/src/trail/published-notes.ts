/** The signed notes in the folder of a trail. Replicas and witnesses sign again, so a damaged note counts as missing. */
import { errorCode } from '@cipherlog/core'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import { checkpointIn } from '@cipherlog/merkle/verify'
import type { Disk } from '../disk/disk.ts'
import type { Copy } from './fill/copies.ts'
import type { NoteCheck } from './trail-store.ts'

export const checkpointPath = 'checkpoint'
export const witnessedPath = 'checkpoint.witnessed'
export const policyChainPath = 'policy-chain'

export const noteBytesMax = { [checkpointPath]: 65_536, [policyChainPath]: policyChainBytesMax } as const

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

/** The first intact copy of a note of the log that has ended with `size` leaves. */
export async function intactNote(
  path: keyof typeof noteBytesMax,
  size: number,
  copies: readonly Copy[],
  isIntact: NoteCheck,
): Promise<Uint8Array | undefined> {
  for (const copy of copies) {
    const bytes = await copy.whole(path, noteBytesMax[path])
    if (bytes === undefined || !isIntact(path, bytes)) continue
    if (path !== checkpointPath || sizeOf(Buffer.from(bytes).toString()) === size) return bytes
  }
  return undefined
}

/** The size that a note states, or undefined if it is not a checkpoint. */
export function sizeOf(note: string): number | undefined {
  try {
    return checkpointIn(note).size
  } catch (error) {
    if (errorCode(error)?.startsWith('ERR_DECODE_')) return undefined
    throw error
  }
}
