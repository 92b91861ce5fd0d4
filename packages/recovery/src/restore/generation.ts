/**
 * Chooses the generation of a restore. Two logs with the same generation have the same origin, so their checkpoints would
 * prove a fork.
 *
 * A cluster directory cannot know of the restores in its copies, or in directories that `kit recover` has made. So each number comes
 * from the clock and from chance.
 */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Profile } from '@cipherlog/client/profile'
import { UsageError } from '@cipherlog/common/exit-codes'
import { replaceContent } from '@cipherlog/common/files'
import { CipherlogError, readU32, systemClock, systemRandom, type Clock, type Random } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'

/** `backup test` uses as many numbers again. Beyond those, the numbers of the orders of groups would not be safe integers. */
export const generationMax = 2 ** 20 - 1

/** The nodes of a new generation are all members of its root log. */
export const restoredNodesMax = 7

/** One step for each half hour lasts until 2085. */
const [epochMs, stepMs] = [Date.UTC(2026, 0, 1), 1_800_000]
/** Two restores get the same number with a probability of at most one in this many. */
const drawn = 4096

const fileIn = (directory: string): string => join(directory, 'generation')

/** Records the newest generation that a directory has begun. */
export const recordGeneration = (directory: string, generation: number): Promise<void> =>
  replaceContent(fileIn(directory), `${generation}\n`)

interface GenerationOptions {
  /** The newest generation in the backup and the other sources. */
  readonly newestFound: number
  /** The user's choice. */
  readonly wanted?: number | undefined
  readonly clock?: Pick<Clock, 'now'>
  readonly random?: Pick<Random, 'bytes'>
}

/**
 * @returns also the generation that ends, under whose number the old files are set aside.
 * @throws UsageError if the wanted one may have been used, or if no number is left; CipherlogError `ERR_FILE`.
 */
export async function chooseGeneration(
  { directory, memoryFile }: Pick<Profile, 'directory' | 'memoryFile'>,
  { newestFound, wanted, clock = systemClock, random = systemRandom }: GenerationOptions,
): Promise<{ readonly ended: number; readonly generation: number }> {
  const names = [join(directory, 'nodes'), memoryFile, join(directory, 'hosts')]
  let ended = Math.max(newestFound, await readGeneration(directory))
  // Earlier releases have left only these names.
  while (names.some((name) => existsSync(`${name}.${ended}`))) ended += 1
  if (wanted !== undefined && wanted <= ended) {
    throw new UsageError(`This cluster has reached generation ${ended}; give --generation a higher number.`)
  }
  if (wanted !== undefined) return { ended, generation: wanted }
  const lowest = Math.max(ended + 1, Math.floor((clock.now() - epochMs) / stepMs))
  if (lowest + drawn > generationMax) {
    throw new UsageError("No generation can be drawn at this time; correct this machine's clock, or give --generation.")
  }
  return { ended, generation: lowest + (readU32(random.bytes(4), 0) % drawn) }
}

async function readGeneration(directory: string): Promise<number> {
  const text = (await unlessMissing(readFile(fileIn(directory), 'utf8')))?.trim() ?? '0'
  // Earlier releases have written this word in `kit recover`.
  if (text === 'unknown') return 0
  if (/^\d{1,7}$/.test(text)) return Number(text)
  const message = `${fileIn(directory)} is damaged; write the highest generation of this cluster into it.`
  throw new CipherlogError('ERR_FILE', message)
}
