/** Reads and damages the packs of bodies in the trails of a node or a backup, without the product's help. */
import { existsSync, globSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'

export const slots: readonly number[] = Array.from({ length: 256 }, (_, slot) => slot)

/** The packs in a data directory or a backup. The trails of ended groups and of earlier generations are among them. */
export const packsIn = (cwd: string, kind = 'body'): string[] =>
  globSync(`{trail,trail-*,groups/*/trail}/tile/${kind}/[0-9][0-9][0-9]`, { cwd })

export const leafOf = (position: string): string => position.replace(/\.\d+$/, '')

/** The leaf in each slot of a pack, as {@link leafOf} names it. A log that has published nothing does not name its origin. */
export function leavesOf(path: string): string[] {
  const checkpoint = join(path, '../../../checkpoint')
  const origin = existsSync(checkpoint) ? readFileSync(checkpoint, 'utf8').split('\n')[0] : ''
  return slots.map((slot) => `${origin}#${256 * Number(basename(path)) + slot}`)
}

export const bodyIn = (pack: Buffer, slot: number): Buffer =>
  pack.subarray(pack.readUInt32BE(8 * slot)).subarray(0, pack.readUInt32BE(8 * slot + 4))

export const hasBody = (pack: Buffer, slot: number): boolean => bodyIn(pack, slot).some((byte) => byte !== 0)

/** Whether the leaf of a position is zeros in all these data directories or backups. A leaf that is only in a write-ahead log is not. */
export function isZeroedIn(folders: readonly string[], position: string): boolean {
  const bodies = folders
    .flatMap((folder) => slotsOf(folder, position))
    .map(({ path, slot }) => bodyIn(readFileSync(path), slot))
    .filter(({ length }) => length > 0)
  return bodies.length > 0 && bodies.every((body) => body.every((byte) => byte === 0))
}

export const hasBodyIn = (folders: readonly string[], position: string): boolean =>
  folders.flatMap((folder) => slotsOf(folder, position)).some(({ path, slot }) => hasBody(readFileSync(path), slot))

/** Zeroes the whole leaf of a position in a data directory or a backup. */
export function zeroBodyAt(folder: string, position: string): void {
  for (const { path, slot } of slotsOf(folder, position)) {
    const pack = readFileSync(path)
    bodyIn(pack, slot).fill(0)
    // Other backups may have links to the same file.
    rmSync(path)
    writeFileSync(path, pack)
  }
}

function slotsOf(folder: string, position: string): { readonly path: string; readonly slot: number }[] {
  return packsIn(folder)
    .map((name) => ({ path: join(folder, name), slot: leavesOf(join(folder, name)).indexOf(leafOf(position)) }))
    .filter(({ slot }) => slot !== -1)
}
