/** The backup that `storage.seed` names, as a source of leaves that no replica has intact. Its bytes are verified like a peer's. */
import { join } from 'node:path'
import { createFileDisk, diskSource, type TrailSource } from '@cipherlog/storage'
import { olderTrailName } from './older-trails.ts'

/** @returns a function that gives the trail with an origin. The folder is read at each use, so it may be mounted later. */
export function trailSeed(backup: string): (origin: string) => TrailSource {
  return (origin) => {
    const [group, generation] = origin.split('/').slice(-2)
    const folders = ['trail', olderTrailName(Number(generation)), join('groups', group!, 'trail')]
    let found: Promise<TrailSource | undefined> | undefined
    async function find(): Promise<TrailSource | undefined> {
      for (const disk of folders.map((folder) => createFileDisk(join(backup, folder)))) {
        const note = await disk.readFile('checkpoint')
        if (note !== undefined && Buffer.from(note).toString().startsWith(`${origin}\n`)) return diskSource(disk)
      }
      return undefined
    }
    return { file: async (path) => (await (found ??= find()))?.file(path) }
  }
}
