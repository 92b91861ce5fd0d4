/**
 * Copies an open LevelDB database by hard links, so that a copy takes no time per value.
 *
 * LevelDB never changes a table once it is finished. The manifest, which lists the tables in use, and the log of the
 * newest changes grow, so they are copied (https://github.com/google/leveldb/blob/main/doc/impl.md).
 *
 * Invariant: the copy gets no table that its manifest does not know. Its LevelDB could give the number of that table to
 * a new file, and would write it into the file that both databases share.
 */
import { link, mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { type Level, LevelDamage, tablesInUse } from '../level/open-level.ts'

/** LevelDB may merge tables during a copy, which then begins again. Without writes it soon has none left to merge. */
const attemptsMax = 100

/** The errors of `link` on disks without hard links, and between two disks. */
const linkRefusals = new Set(['EPERM', 'ENOTSUP', 'EOPNOTSUPP', 'ENOSYS', 'EXDEV', 'EMLINK'])

/**
 * @param level - nothing may be written to it meanwhile.
 * @param target - the folder of the copy, which is replaced. Its name is not durable yet.
 * @param check - opens and closes the copy. LevelDB then looks for each table that the manifest lists.
 */
export async function copyLevel(
  level: Pick<Level, 'location' | 'getProperty'>,
  target: string,
  check: () => Promise<void>,
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    await rm(target, { recursive: true, force: true })
    await mkdir(target, { mode: 0o700 })
    try {
      await copyFiles(level, target)
      await check()
      return
    } catch (error) {
      if (!isOutdated(error) || attempt === attemptsMax) throw error
    }
  }
}

/** Whether LevelDB removed a file before it was copied, or its manifest lists a table that was finished later. */
function isOutdated(error: unknown): boolean {
  return codeOf(error) === 'ENOENT' || error instanceof LevelDamage
}

/**
 * The order matters. The manifest is read last, so it knows all these tables. The logs are read before it, because
 * LevelDB removes a log once the manifest lists a table with its changes.
 */
async function copyFiles(level: Pick<Level, 'location' | 'getProperty'>, target: string): Promise<void> {
  const { location } = level
  const copy = async (name: string): Promise<void> =>
    writeFile(path.join(target, name), await readFile(path.join(location, name)), { flush: true, mode: 0o600 })
  const tables = tablesInUse(level)
  const names = await readdir(location)
  for (const name of names.filter((each) => /^\d+\.(ldb|sst)$/.test(each) && tables.has(Number.parseInt(each, 10)))) {
    try {
      await link(path.join(location, name), path.join(target, name))
    } catch (error) {
      if (!linkRefusals.has(codeOf(error) ?? '')) throw error
      await copy(name)
    }
  }
  for (const name of names.filter((each) => each.endsWith('.log'))) await copy(name)
  await copy((await readFile(path.join(location, 'CURRENT'), 'utf8')).trim())
  await copy('CURRENT')
}

function codeOf(error: unknown): string | undefined {
  return (error as NodeJS.ErrnoException | undefined)?.code
}
