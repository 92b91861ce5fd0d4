/**
 * The backups and former nodes that `storage.seed` names, as sources of leaves that no replica has intact. Their bytes are verified
 * like a peer's, so a trail is found by the name of its folder alone, and no damaged file can hide it.
 */
import { join } from 'node:path'
import { toHex } from '@cipherlog/core'
import { isThere } from '@cipherlog/core/files'
import { group0, splitOrigin } from '@cipherlog/format'
import { diskSource, isMissingInArchive, type Disk, type TrailSource } from '@cipherlog/storage'
import {
  diskOfTrail,
  foldersWithTrails,
  groupTrailName,
  olderTrailName,
  rootTrailName,
} from '@cipherlog/storage/backup-folder'

export class TrailSeed {
  readonly path: string
  /** The number of folders at the last listing. */
  #count = 0

  constructor(path: string) {
    this.path = path
  }

  /** The path is listed at each use, because it may be mounted later, and a follower moves its files after a restore. */
  async folders(): Promise<string[]> {
    const folders = await foldersWithTrails(this.path)
    this.#count = folders.length
    return folders
  }

  /** Whether one of its trails has a checkpoint of this log. */
  async has(origin: string): Promise<boolean> {
    if (!(await isThere(this.path))) return false
    for (const folder of await this.folders()) {
      const note = await (await diskOfTrail(await trailIn(folder, origin)))?.readFile('checkpoint')
      if (note !== undefined && Buffer.from(note).toString().startsWith(`${origin}\n`)) return true
    }
    return false
  }

  /** One source for each folder, and one for a folder that has appeared since the last listing. */
  sourcesOf(origin: string): TrailSource[] {
    let folders: Promise<string[]> | undefined
    return Array.from({ length: this.#count + 1 }, (_, at) => {
      let opened: Promise<Disk | undefined> | undefined
      const open = async (): Promise<Disk | undefined> => {
        const folder = (await (folders ??= this.folders()))[at]
        return folder === undefined ? undefined : diskOfTrail(await trailIn(folder, origin))
      }
      return { file: (path) => (opened ??= open()).then((disk) => disk && fileOn(disk, path)) }
    })
  }
}

async function trailIn(folder: string, origin: string): Promise<string> {
  const { group, generation } = splitOrigin(origin)
  if (group !== toHex(group0)) return join(folder, groupTrailName(group))
  const older = join(folder, olderTrailName(generation))
  return (await isThere(older)) ? older : join(folder, rootTrailName)
}

/** A trail that ends within a tile still has its first records, as it has the first parts of its packs. */
async function fileOn(disk: Disk, path: string): ReturnType<TrailSource['file']> {
  const source = diskSource(disk)
  const file = await source.file(path).catch((error: unknown) => {
    if (!isMissingInArchive(error)) throw error
    return undefined
  })
  if (file !== undefined || !path.startsWith('tile/entries/')) return file
  const width = (await disk.list(`${path}.p`)).reduce((widest, { name }) => Math.max(widest, Number(name) || 0), 0)
  return width === 0 ? undefined : source.file(`${path}.p/${width}`)
}
