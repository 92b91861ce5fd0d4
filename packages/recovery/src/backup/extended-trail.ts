/** Replaces the last files of a copied trail when the copy is extended to a later checkpoint. */
import { createReadStream } from 'node:fs'
import { rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { rename } from '@cipherlog/core/rename'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import { packTableBytes } from '@cipherlog/storage'
import type { BackupFolder } from '@cipherlog/storage/backup-folder'
import { filesOf, type LogFile } from './log-files.ts'

interface GrowingTrail {
  readonly folder: string
  /** The number of leaves before the extension, and after it. */
  readonly held: number
  readonly size: number
}

/** Runs `fetch`. A pack that grows keeps the bodies that it had, because the new checkpoint may not explain newer zeros. */
export async function keepingBodies<T>(
  backup: BackupFolder,
  { folder, held }: GrowingTrail,
  { path, isBody, fullFrom }: LogFile,
  fetch: () => Promise<T>,
): Promise<T> {
  if (!isBody || fullFrom - tileWidthMax >= held) return fetch()
  const pack = join(backup.path, folder, path)
  const shorter = `${pack}.shorter`
  await rename(pack, shorter)
  const fetched = await fetch()
  const { size } = await stat(shorter)
  async function* joined(): AsyncGenerator<Uint8Array> {
    yield* createReadStream(pack, { end: packTableBytes - 1 })
    yield* createReadStream(shorter, { start: packTableBytes })
    yield* createReadStream(pack, { start: size })
  }
  // It gets no tag, so that the next backup does not take it for the replica's version.
  await backup.write(`${folder}/${path}`, joined())
  await rm(shorter)
  return fetched
}

/** Removes the partial tiles that wider ones have replaced. @returns the number of files that were fetched twice. */
export async function removeOutgrown(backup: BackupFolder, { folder, held, size }: GrowingTrail): Promise<number> {
  if (held === size) return 0
  const lastOf = (leaves: number): string[] => {
    const paths = []
    for (const { path, fullFrom } of filesOf(leaves)) if (fullFrom > held) paths.push(path)
    return paths
  }
  const [before, now] = [lastOf(held), new Set(lastOf(size))]
  for (const path of before) if (!now.has(path)) await rm(join(backup.path, folder, path))
  return before.length
}
