/** The backup that `storage.seed` names, as a source of leaves that no replica has intact. Its bytes are verified like a peer's. */
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { createFileDisk, diskSource, type TrailSource } from '@cipherlog/storage'
import { asidePattern, groupTrailName, olderTrailName, rootTrailName } from '../backup/folder/layout.ts'

/** @returns a function that gives the trail with an origin. The folder is read at each use, so it may be mounted later. */
export function trailSeed(backup: string): (origin: string) => TrailSource {
  return (origin) => {
    const [group, generation] = origin.split('/').slice(-2)
    const names = [rootTrailName, olderTrailName(Number(generation)), groupTrailName(group!)]
    let found: Promise<TrailSource | undefined> | undefined
    async function find(): Promise<TrailSource | undefined> {
      // A follower that is started again after a restore moves its files there.
      const aside = (await readdir(backup)).filter((name) => asidePattern.test(name))
      for (const folder of ['', ...aside.sort().reverse()]) {
        for (const disk of names.map((name) => createFileDisk(join(backup, folder, name)))) {
          const note = await disk.readFile('checkpoint')
          if (note !== undefined && Buffer.from(note).toString().startsWith(`${origin}\n`)) return diskSource(disk)
        }
      }
      return undefined
    }
    return { file: async (path) => (await (found ??= find()))?.file(path) }
  }
}
