/**
 * Encrypts a backup that has passed its check. Tiles that an earlier backup has unchanged become links to it. Nobody here can
 * open those, so each backup lists the digests of its tiles, before and after encryption.
 */
import { createHash } from 'node:crypto'
import { createReadStream, existsSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { filesBelow } from '@cipherlog/common/files'
import { fromHex, utf8, utf8ToString } from '@cipherlog/core'
import { withScratchTables, type LevelTables } from '@cipherlog/storage'
import { BackupFolder, backupFiles, readManifest } from '@cipherlog/storage/backup-folder'
import { encrypterTo } from './age-keys.ts'
import { readableManifest } from './kept-backups.ts'

interface EncryptedTile {
  /** SHA-256 of the encrypted file, in hex. */
  readonly digest: string
  /** Folder of the backup, and the tile's path in it. */
  readonly backup: string
  readonly path: string
}

/** Finds a tile by the digest of its content, in hex. */
type KnownTiles = (content: string) => EncryptedTile | undefined

interface EncryptOptions {
  /** New folder. */
  readonly to: string
  readonly earlier: readonly string[]
  readonly recipients: readonly string[]
}

/** @param recipients - the public keys of age to which each file is encrypted. */
export const encryptedFolder = (path: string, recipients: readonly string[]): BackupFolder =>
  new BackupFolder(path, async (content) =>
    (await encrypterTo(recipients)).encrypt(Readable.toWeb(Readable.from(content)) as ReadableStream<Uint8Array>),
  )

/** @returns the number of tiles that no earlier backup had. */
export async function encryptBackup(plain: string, { to, earlier, recipients }: EncryptOptions): Promise<number> {
  const folder = encryptedFolder(to, recipients)
  await folder.writeManifest({ ...(await readManifest(plain))!, encryptedTo: recipients })
  let newTiles = 0
  /** Encrypts all files, and yields the line of each tile. */
  async function* encryptFiles(known: KnownTiles): AsyncGenerator<Uint8Array> {
    for await (const path of filesBelow(plain)) {
      const source = join(plain, path)
      if (path === backupFiles.manifest) continue
      if (!path.includes('/tile/')) {
        await folder.write(path, createReadStream(source))
        continue
      }
      const content = await digestOf(source)
      const old = known(content)
      const isReused = old !== undefined && (await isIntact(old)) && (await folder.reuse(old.backup, old.path, path))
      if (!isReused) {
        await folder.write(path, createReadStream(source))
        newTiles++
      }
      yield utf8(`${content} ${isReused ? old.digest : await digestOf(join(to, `${path}.age`))} ${path}\n`)
    }
  }
  await withScratchTables(async (tables) =>
    folder.writePlain(backupFiles.digests, encryptFiles(await tilesOf(earlier, recipients, tables))),
  )
  await folder.end()
  return newTiles
}

/** The tiles of the first earlier backup for the same recipients. They are too many for memory if its trail is long. */
async function tilesOf(
  earlier: readonly string[],
  recipients: readonly string[],
  tables: LevelTables,
): Promise<KnownTiles> {
  for (const backup of earlier) {
    const list = join(backup, backupFiles.digests)
    if (!existsSync(list) || (await readableManifest(backup))?.encryptedTo.join() !== recipients.join()) continue
    const tiles = tables.create()
    for await (const line of (await open(list)).readLines()) {
      const [, content, tile] = /^([0-9a-f]{64}) ([0-9a-f]{64} \S+)$/.exec(line) ?? []
      if (content !== undefined) tiles.put(fromHex(content), utf8(tile!))
      await tables.settle()
    }
    return (content) => {
      const tile = tiles.get(fromHex(content))
      const [digest, path] = tile === undefined ? [] : utf8ToString(tile).split(' ')
      return digest === undefined ? undefined : { digest, backup, path: path! }
    }
  }
  return () => undefined
}

async function isIntact({ digest, backup, path }: EncryptedTile): Promise<boolean> {
  const file = join(backup, `${path}.age`)
  return existsSync(file) && (await digestOf(file)) === digest
}

async function digestOf(file: string): Promise<string> {
  const hash = createHash('sha256')
  for await (const piece of createReadStream(file)) hash.update(piece as Uint8Array)
  return hash.digest('hex')
}
