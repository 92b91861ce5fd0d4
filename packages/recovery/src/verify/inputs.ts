/** Recognises the files, folders and addresses that `cipherlog verify` is given. */
import { openAsBlob } from 'node:fs'
import { access, constants, readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { UsageError } from '@cipherlog/common/exit-codes'
import { CipherlogError } from '@cipherlog/core'
import { backupManifestName, findBackups, findTrails, identifyFile, type KnownFile } from '@cipherlog/verify/evidence'

interface TrailInput {
  readonly is: 'trail' | 'backup'
  /** A folder or a URL. */
  readonly trail: string
  /** Empty if an audit finds them by itself. */
  readonly older: readonly string[]
  readonly group: readonly string[]
}

export type Input = { readonly name: string } & (Exclude<KnownFile, { is: 'unreadable' }> | TrailInput)

/** @throws UsageError for a folder without exactly one cluster's trails; CipherlogError `ERR_FILE` and errors of the file system. */
export async function recognise(name: string): Promise<Input> {
  if (/^https?:\/\//.test(name)) return { name, is: 'trail', trail: name, older: [], group: [] }
  const found = await stat(name)
  if (found.isDirectory()) return { name, ...(await trailsIn(name)) }
  if (!found.isFile())
    throw new CipherlogError('ERR_FILE', `${name} is a pipe or a device. Save its content as a file, and name that.`)
  const file = (await identifyFile(await blobAt(name))) ?? { is: 'other', bytes: new Uint8Array(0) }
  if (file.is === 'unreadable') throw new CipherlogError('ERR_FILE', `${name} changed while it was read. Try again.`)
  return { name, ...file }
}

/** `openAsBlob` does not say why it cannot open a file. */
async function blobAt(path: string): Promise<Blob> {
  await access(path, constants.R_OK)
  return openAsBlob(path)
}

/** The page audits one copy of a log and names the others. An exit code cannot do that, so no trail may be left over. */
async function trailsIn(folder: string): Promise<TrailInput> {
  const files = new Map<string, Blob>()
  for await (const [path, file] of landmarksIn(folder, '')) files.set(path, file)
  const backups = await findBackups(files)
  const blocked = backups.find(({ obstacle }) => obstacle !== undefined)
  if (blocked !== undefined) throw new UsageError(`${join(folder, blocked.folder, '.')} ${blocked.obstacle}`)
  const isBackup = files.has(backupManifestName)
  if (isBackup || files.has('checkpoint') || files.has('tile/'))
    return { is: isBackup ? 'backup' : 'trail', trail: folder, older: [], group: [] }
  const found = await findTrails(files)
  if (found === undefined)
    throw new UsageError(`${folder} holds neither a trail nor a backup. To verify other files in it, name each.`)
  const { trail, olderGenerations, groups } = found
  const audited = new Set([trail, ...olderGenerations, ...groups].map((each) => each.folder))
  const pathOf = (each: { readonly folder: string }): string => join(folder, each.folder, '.')
  const other = files
    .keys()
    .map((path) => /^(.*\/)(?:checkpoint|tile\/)$/s.exec(path)?.[1])
    .find((each) => each !== undefined && !audited.has(each))
  if (other !== undefined)
    throw new UsageError(
      `${folder} holds trails that no single audit covers, such as ${pathOf(trail)} and ${pathOf({ folder: other })}. Name each trail or backup.`,
    )
  const is = backups.length > 0 ? 'backup' : 'trail'
  return { is, trail: pathOf(trail), older: olderGenerations.map(pathOf), group: groups.map(pathOf) }
}

/** The checkpoints and manifests below a folder. An empty entry stands for each `tile/`, which can have millions of files. */
async function* landmarksIn(folder: string, below: string): AsyncGenerator<[path: string, file: Blob]> {
  for (const entry of await readdir(join(folder, below), { withFileTypes: true })) {
    const path = below + entry.name
    if (entry.name === 'tile') yield [`${path}/`, new Blob()]
    else if (entry.isDirectory()) yield* landmarksIn(folder, `${path}/`)
    else if (entry.isFile() && ['checkpoint', backupManifestName].includes(entry.name))
      yield [path, await blobAt(join(folder, path))]
  }
}
