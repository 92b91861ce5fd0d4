/** Copies of a replica's files, for checkers. */
import { createMemoryDisk, openMemoryTrail, type MemoryDisk, type TrailReader } from '@cipherlog/storage'

/** Opening a trail truncates it and removes its temporary files, which a replica that still runs may be about to rename. */
export async function openCopyOfTrail(treeSize: number, disk: MemoryDisk): Promise<TrailReader> {
  return openMemoryTrail(treeSize, await diskOf(await filesOf(disk)))
}

export async function filesOf(disk: MemoryDisk): Promise<Map<string, Uint8Array>> {
  // All reads happen before the first wait, so the files are those of one moment.
  return new Map(await Promise.all(disk.paths().map(async (path) => [path, (await disk.readFile(path))!] as const)))
}

export async function diskOf(files: Iterable<readonly [string, Uint8Array]>): Promise<MemoryDisk> {
  const disk = createMemoryDisk()
  for (const [path, bytes] of files) {
    const folders = path.split('/').slice(0, -1)
    for (const i of folders.keys()) await disk.makeDirectory(folders.slice(0, i + 1).join('/'))
    const file = await disk.open(path)
    await file.write(bytes, 0)
    await file.close()
  }
  return disk
}
