/**
 * The folder of `--store`, which keeps the result of a replay for the next audit or backup.
 *
 * ```
 * cipherlog-store-<cluster>   an empty marker file
 * kept/                       a LevelDB database, and `contents` with the logs in it and the SHA-256 of each file
 * work-<random>/              the copy that a run changes, and its scratch tables
 * ```
 *
 * Invariant: `kept/` is never opened as a database, and is replaced only after an audit whose result is restorable. LevelDB does not
 * verify checksums when it reads, so the hashes find damage, also that of a power loss. They do not stop a forger.
 */
import { createHash, hash } from 'node:crypto'
import { createReadStream, existsSync } from 'node:fs'
import { copyFile, link, mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { AuditReport } from '@cipherlog/audit'
import { ReplayStore, type KeptLog } from '@cipherlog/audit/store'
import { version } from '@cipherlog/common/version'
import { CipherlogError, toHex } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { withLock } from '@cipherlog/core/lock'
import { rename } from '@cipherlog/core/rename'
import { LevelTables, withScratchTables } from '@cipherlog/storage/reading'

export interface StoreOptions {
  readonly folder: string
  /** The id of the cluster, from a file that the user trusts. */
  readonly cluster: Uint8Array
  /** Every leaf is replayed again. */
  readonly replaysAll?: boolean
  /** Is told why the contents of the store cannot be used. */
  readonly warn: (message: string) => void
}

interface Contents {
  /** Other software may replay differently, so it does not use this store. */
  readonly version: string
  readonly generation: number
  readonly logs: readonly (readonly [string, KeptLog])[]
  readonly files: Readonly<Record<string, string>>
}

const markerPrefix = 'cipherlog-store-'

/**
 * Runs one audit with its tables on disk.
 * @param options - undefined: the tables are in the system's temporary folder, and are removed.
 * @throws CipherlogError `ERR_REPLAY_STORE`, `ERR_LOCKED`
 */
export async function withReplayStore(
  options: StoreOptions | undefined,
  audit: (store: ReplayStore) => Promise<AuditReport>,
): Promise<AuditReport> {
  if (options === undefined) return withScratchTables((scratch) => audit(new ReplayStore(scratch)))
  const { folder, replaysAll } = options
  await claimStore(options)
  return withLock(join(folder, 'lock'), async (requireHeld) => {
    for (const name of await readdir(folder)) if (/^work-\w{6}$/.test(name)) await remove(join(folder, name))
    const work = await mkdtemp(join(folder, 'work-'))
    const [kept, copy] = [join(folder, 'kept'), join(work, 'next')]
    const tables = new LevelTables(() => Promise.resolve(copy))
    try {
      const earlier = await copyKept(kept, copy, options)
      const logs = new Map(earlier?.logs)
      return await withScratchTables(async (scratch) => {
        await tables.flush()
        const store = new ReplayStore(scratch, { tables, logs, generation: earlier?.generation, replaysAll })
        const report = await audit(store)
        if (!store.isRestorable || store.isBehind) return report
        const used = idsOf(tablesOf(store.logs))
        for (const id of idsOf([...tablesOf(logs), ...store.opened])) if (!used.has(id)) await tables.drop(id)
        await tables.flush()
        await tables.close()
        await writeContents(copy, store)
        requireHeld()
        await unlessMissing(rename(kept, join(work, 'old')))
        await rename(copy, kept)
        return report
      }, work)
    } finally {
      await tables.close()
      await remove(work)
    }
  })
}

/** Creates the folder of a store, or checks that it is this cluster's. @throws CipherlogError `ERR_REPLAY_STORE` */
export async function claimStore({ folder, cluster }: StoreOptions): Promise<void> {
  const refusal = (problem: string) => new CipherlogError('ERR_REPLAY_STORE', `${folder} ${problem}.`)
  const found = await unlessMissing(stat(folder))
  if (found?.isDirectory() === false) throw refusal('is not a folder; name a new folder with --store')
  if (found !== undefined && process.platform !== 'win32' && (found.mode & 0o002) !== 0) {
    throw refusal('can be written by every user, who could forge a replay; name a private folder with --store')
  }
  await mkdir(folder, { recursive: true, mode: 0o700 })
  const marker = `${markerPrefix}${toHex(cluster)}`
  const names = (await readdir(folder)).filter((name) => name !== 'lost+found')
  if (names.includes(marker)) return
  if (names.some((name) => name.startsWith(markerPrefix))) {
    throw refusal('is the store of another cluster; give each cluster a folder of its own')
  }
  if (names.length > 0) throw refusal('holds other files; name a new or empty folder with --store')
  await writeFile(join(folder, marker), '')
}

/** @returns what the copy holds. There is no copy if the store cannot be used. */
async function copyKept(kept: string, copy: string, { folder, warn }: StoreOptions): Promise<Contents | undefined> {
  if (!existsSync(kept)) return undefined
  const unusable = async (why: string): Promise<undefined> => {
    warn(`The store in ${folder} ${why}, so every leaf is replayed again.`)
    await remove(copy)
  }
  const [digest, text = ''] = (await unlessMissing(readFile(join(kept, 'contents'), 'utf8')))?.split('\n') ?? []
  if (digest !== hash('sha256', text)) return unusable('is damaged')
  const contents = JSON.parse(text) as Contents
  if (contents.version !== version) return unusable('was written by another version')
  await mkdir(copy, { mode: 0o700 })
  const names = new Set(await readdir(kept))
  for (const [name, expected] of Object.entries(contents.files)) {
    if (!names.has(name)) return unusable('is damaged')
    const [from, to] = [join(kept, name), join(copy, name)]
    // LevelDB never changes a table file. Some file systems have no links.
    await (name.endsWith('.ldb') ? link(from, to).catch(() => copyFile(from, to)) : copyFile(from, to))
    if ((await hashFile(to)) !== expected) return unusable('is damaged')
  }
  return contents
}

async function writeContents(folder: string, { generation, logs }: ReplayStore): Promise<void> {
  const files: Record<string, string> = {}
  for (const name of await readdir(folder)) files[name] = await hashFile(join(folder, name))
  const text = JSON.stringify({ version, generation, logs: [...logs], files } satisfies Contents)
  await writeFile(join(folder, 'contents'), `${hash('sha256', text)}\n${text}`)
}

async function hashFile(path: string): Promise<string> {
  const sha256 = createHash('sha256')
  for await (const piece of createReadStream(path)) sha256.update(piece as Buffer)
  return sha256.digest('hex')
}

const tablesOf = (logs: ReadonlyMap<string, KeptLog>) => [...logs.values()].map(({ tables }) => tables)
const idsOf = (all: readonly KeptLog['tables'][]): Set<number> =>
  new Set(all.flatMap(({ state, roots, wrapDigests }) => [state, roots, wrapDigests]))

const remove = (path: string): Promise<void> => rm(path, { recursive: true, force: true })
