/** The trail of a node for an auditor, with the old files that the node has moved to its archive. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { TrailFile, TrailSource } from '@cipherlog/audit'
import { archivedDisk, archiveMarkerPath, type Disk } from '@cipherlog/storage'

/** The node may run, and move more files meanwhile. @param here - the files in `directory`. */
export async function withArchive(here: TrailSource, directory: string): Promise<TrailSource> {
  let disk = await archivedDisk(directory)
  const moved = new Set<string>()
  return {
    async list() {
      const files = (await here.list()).filter(({ path }) => path !== archiveMarkerPath)
      const known = new Set(files.flatMap(({ path, bytes }) => (bytes === undefined ? [] : [path])))
      // A file is added to the archive before it is removed here, so one of the two lists has it.
      disk = await archivedDisk(directory)
      for (const path of await filesBelow(disk, 'tile')) if (!known.has(path)) moved.add(path)
      const sizes: TrailFile[] = []
      for (const path of moved) sizes.push({ path, bytes: await sizeOf(disk, path) })
      return [...files.filter(({ path }) => !moved.has(path)), ...sizes]
    },
    async read(path, start, length) {
      if (!moved.has(path)) {
        try {
          return await here.read(path, start, length)
        } catch (error) {
          if (!path.startsWith('tile/') || existsSync(join(directory, path))) throw error
          disk = await archivedDisk(directory)
          if (!(await hasFile(disk, path))) throw error
          moved.add(path)
        }
      }
      const file = await disk.open(path)
      return file.read(start, length).finally(() => file.close())
    },
  }
}

async function filesBelow(disk: Disk, directory: string): Promise<string[]> {
  const found: string[] = []
  for (const { name, isDirectory } of await disk.list(directory)) {
    const path = `${directory}/${name}`
    found.push(...(isDirectory ? await filesBelow(disk, path) : [path]))
  }
  return found
}

async function hasFile(disk: Disk, path: string): Promise<boolean> {
  const name = path.slice(path.lastIndexOf('/') + 1)
  return (await disk.list(path.slice(0, -name.length - 1))).some((entry) => entry.name === name)
}

async function sizeOf(disk: Disk, path: string): Promise<number> {
  const file = await disk.open(path)
  return file.size().finally(() => file.close())
}
