/**
 * Keeps the open files of a calling script from a process that outlives it, and would hold the script's locks and pipes.
 *
 * On Linux, Node.js withholds only the low descriptors that it has inherited, and scripts often lock a high one, such as 200.
 * `spawn` cannot close a descriptor, but it can put another file in its place.
 */
import { readdir, readFile } from 'node:fs/promises'

const folder = '/proc/self/fdinfo'
const closeOnExec = 0o2000000
const standardStreams = 3

/** The entries of `stdio` after the standard streams, with `substitute` in the place of each descriptor that a child would inherit. */
export async function replacingInherited(substitute: number): Promise<(number | 'ignore')[]> {
  // Other runtimes have their own rules for further entries.
  if (process.platform !== 'linux' || 'bun' in process.versions || 'deno' in process.versions) return []
  const entries: number[] = []
  // A sandbox may hide the folder, and a descriptor may be closed meanwhile. Neither should prevent a start.
  for (const fd of await readdir(folder).catch(() => [])) {
    const info = await readFile(`${folder}/${fd}`, 'utf8').catch(() => '')
    const flags = /^flags:\s*(\d+)/m.exec(info)?.[1]
    if (flags !== undefined && (Number.parseInt(flags, 8) & closeOnExec) === 0) entries[Number(fd)] = substitute
  }
  return Array.from(entries.slice(standardStreams), (entry: number | undefined) => entry ?? 'ignore')
}
