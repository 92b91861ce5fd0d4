/** Tables that last for one job, in a private folder that is removed afterwards. */
import { hash } from 'node:crypto'
import { existsSync, readdirSync } from 'node:fs'
import { lstat, mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CipherlogError } from '@cipherlog/core'
import { hasEnded, pidScope } from '@cipherlog/core/processes'
import { LevelTables } from './level-tables.ts'

/**
 * @param parent - the folder in which the tables get theirs, if they need one.
 * @throws CipherlogError `ERR_REPLAY_STORE` if the disk fails. Inside `use` such a failure is no CipherlogError, so that an
 *   audit does not take it for a fault of the trail.
 */
export async function withScratchTables<T>(use: (tables: LevelTables) => Promise<T>, parent = tmpdir()): Promise<T> {
  let folder: Promise<string> | undefined
  const tables = new LevelTables(() => (folder = createScratch(parent, 'cipherlog-tables')))
  try {
    return await use(tables)
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException
    const [created] = await Promise.allSettled([folder])
    if (created.status === 'fulfilled' && !String(code).startsWith('LEVEL_')) throw cause
    throw new CipherlogError(
      'ERR_REPLAY_STORE',
      `The working files in ${parent} failed (${message}). Free some space there, or choose another disk ${parent === tmpdir() ? 'with TMPDIR' : 'for them'}.`,
      { cause },
    )
  } finally {
    await tables.close()
    const [created] = await Promise.allSettled([folder])
    if (created.status === 'fulfilled' && created.value) await rm(created.value, { recursive: true, force: true })
  }
}

/** A process id means something only within its host and container. */
const scope = (): string => hash('sha256', pidScope()).slice(0, 8)

/** The folders that {@link createScratch} has made for this process, and that still exist. */
export function ownScratchIn(parent: string): string[] {
  const own = new RegExp(`-${scope()}-${process.pid}-\\w{6}$`)
  return (existsSync(parent) ? readdirSync(parent) : []).flatMap((name) => (own.test(name) ? join(parent, name) : []))
}

/** Makes a private folder. Also removes the folders of its kind that killed processes of this user, host and container have left. */
export async function createScratch(parent: string, kind: string): Promise<string> {
  const uid = process.getuid?.() ?? 0
  const prefix = `${kind}-${scope()}-`
  for (const name of await readdir(parent)) {
    if (!name.startsWith(prefix) || !hasEnded(parseInt(name.slice(prefix.length)))) continue
    // Anybody can make a folder with such a name, and another command may be removing it too.
    const left = await lstat(join(parent, name)).catch(() => undefined)
    if (left?.uid === uid) await rm(join(parent, name), { recursive: true, force: true })
  }
  return mkdtemp(join(parent, `${prefix}${process.pid}-`))
}
