/**
 * Encrypts a backup that has passed its check. Tiles that an earlier backup has unchanged become links to it. Nobody here can
 * open those, so each backup lists the digests of its tiles, before and after encryption.
 */
import { createHash } from 'node:crypto'
import { createReadStream, existsSync } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import { join, relative, sep } from 'node:path'
import { BackupFolder, manifestName, readManifest } from './backup-folder.ts'

/** Beside the manifest, and not encrypted either. A restore does not need it. */
const digestsName = 'digests.txt'

interface EncryptedTile {
  /** SHA-256 of the encrypted file, in hex. */
  readonly digest: string
  /** Folder of the backup, and the tile's path in it. */
  readonly backup: string
  readonly path: string
}

interface EncryptOptions {
  /** New folder. */
  readonly to: string
  readonly earlier: readonly string[]
  readonly recipients: readonly string[]
}

/** @returns the number of tiles that no earlier backup had. */
export async function encryptBackup(plain: string, { to, earlier, recipients }: EncryptOptions): Promise<number> {
  const folder = new BackupFolder(to, recipients)
  const manifest = { ...(await readManifest(plain))!, encryptedTo: recipients }
  await folder.writePlain(manifestName, `${JSON.stringify(manifest, undefined, 2)}\n`)
  const known = await tilesOf(earlier, recipients)
  const lines: string[] = []
  let newTiles = 0
  for (const file of await readdir(plain, { recursive: true, withFileTypes: true })) {
    const source = join(file.parentPath, file.name)
    const path = relative(plain, source).replaceAll(sep, '/')
    if (!file.isFile() || path === manifestName) continue
    if (!path.includes('/tile/')) {
      await folder.write(path, createReadStream(source))
      continue
    }
    const content = await digestOf(source)
    const old = known.get(content)
    const isReused = old !== undefined && (await isIntact(old)) && (await folder.reuse(old.backup, old.path, path))
    if (!isReused) {
      await folder.write(path, createReadStream(source))
      newTiles++
    }
    lines.push(`${content} ${isReused ? old.digest : await digestOf(join(to, `${path}.age`))} ${path}\n`)
  }
  await folder.writePlain(digestsName, lines.join(''))
  await folder.end()
  return newTiles
}

/** The tiles of the first earlier backup for the same recipients, by the digest of their contents. */
async function tilesOf(earlier: readonly string[], recipients: readonly string[]): Promise<Map<string, EncryptedTile>> {
  for (const backup of earlier) {
    const list = join(backup, digestsName)
    if (!existsSync(list) || (await readManifest(backup))?.encryptedTo.join() !== recipients.join()) continue
    const lines = (await readFile(list, 'utf8')).matchAll(/^([0-9a-f]{64}) ([0-9a-f]{64}) (\S+)$/gm)
    return new Map([...lines].map(([, content, digest, path]) => [content!, { digest: digest!, backup, path: path! }]))
  }
  return new Map()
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
