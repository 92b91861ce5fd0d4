/**
 * Finds and copies the files that a log names by their SHA-256, and that no trail holds: those of ceremonies and circuits, and the
 * modules of applications' state machines. Backups and nodes have them as `ceremonies/HASH`, and as `machines/HASH.mts` or `.mjs`.
 */
import { hash as digestOf } from 'node:crypto'
import { readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { toHex, errorCode } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import type { Circuit, KeyOperation, NamespaceDefinition } from '@cipherlog/format'
import { namedFileBytesMax, type ClusterClient } from '@cipherlog/server'
import { BackupFolder } from '@cipherlog/storage/backup-folder'
import { setUnlessSet } from './node-files.ts'

export interface NamedFile {
  readonly kind: 'ceremonies' | 'machines'
  /** In hex. */
  readonly hash: string
  /** The user of the file, such as `the circuit limit`. */
  readonly user: string
}

export interface FoundFile {
  /** Relative to a backup. */
  readonly path: string
  readonly bytes: Uint8Array
}

/** Returns what it has under a path of a backup. The content is not trusted. */
export type FileSource = (path: string) => Promise<Uint8Array | undefined>

export function filesOf(operation: KeyOperation): NamedFile[] {
  if (operation.type === 'setRules') return (operation.circuits ?? []).flatMap(filesOfCircuit)
  return operation.type === 'createNamespace' ? filesOfNamespace(operation) : []
}

export function filesOfNamespace({
  machine,
  application,
}: Pick<NamespaceDefinition, 'machine' | 'application'>): NamedFile[] {
  return application ? [{ kind: 'machines', hash: toHex(application.code), user: `the state machine ${machine}` }] : []
}

export function filesOfCircuit({ id, ceremony, rule }: Circuit): NamedFile[] {
  return [ceremony, rule?.file].flatMap((hash): NamedFile[] =>
    hash === undefined ? [] : [{ kind: 'ceremonies', hash: toHex(hash), user: `the circuit ${id}` }],
  )
}

/** A backup, or the data directory of a node. */
export const folderSource =
  (folder: string): FileSource =>
  async (path) => {
    const size = await stat(join(folder, path)).then(
      (found) => (found.isFile() ? found.size : Infinity),
      (error: NodeJS.ErrnoException) => {
        if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return Infinity
        throw error
      },
    )
    return size > namedFileBytesMax ? undefined : unlessMissing(readFile(join(folder, path)))
  }

/** The paths that a file can have in a backup. */
export const pathsOf = ({ kind, hash }: NamedFile): string[] =>
  kind === 'machines' ? [`${kind}/${hash}.mts`, `${kind}/${hash}.mjs`] : [`${kind}/${hash}`]

/** The first copy that has the right hash. */
async function findFile(file: NamedFile, sources: readonly FileSource[]): Promise<FoundFile | undefined> {
  for (const source of sources) {
    for (const path of pathsOf(file)) {
      const bytes = await source(path)
      if (bytes !== undefined && digestOf('sha256', bytes) === file.hash) return { path, bytes }
    }
  }
  return undefined
}

/** Searches for each file. @returns also the users of those that no source has. */
export async function findFiles(
  files: readonly NamedFile[],
  sources: readonly FileSource[],
): Promise<{ readonly found: FoundFile[]; readonly lacking: string[] }> {
  const found: FoundFile[] = []
  const lacking = new Set<string>()
  for (const file of files) {
    const copy = await findFile(file, sources)
    if (copy === undefined) lacking.add(file.user)
    else found.push(copy)
  }
  return { found, lacking: [...lacking] }
}

/** Writes files below the folder of a backup or a node. */
export async function writeFiles(folder: string, files: readonly FoundFile[]): Promise<void> {
  const writer = new BackupFolder(folder)
  for (const { path, bytes } of files) await writer.write(path, [bytes])
  await writer.end()
}

/** Puts modules beside the settings of a new node, which then starts without `CIPHERLOG_MACHINES_DIR`. */
export async function giveModules(nodeFolder: string, modules: readonly FoundFile[]): Promise<void> {
  if (modules.length === 0) return
  await writeFiles(nodeFolder, modules)
  await setUnlessSet(join(nodeFolder, 'node.toml'), { machines_dir: 'machines' })
}

/** A file that the log names, from the first replica that has it. */
export const replicaSource =
  (replicas: () => Promise<readonly Pick<ClusterClient, 'backup'>[]>): FileSource =>
  async (path) => {
    for (const replica of await replicas()) {
      const pieces: Uint8Array[] = []
      let bytes = 0
      try {
        const { status, body } = await replica.backup(`/${path}`)
        for await (const piece of body) {
          if ((bytes += piece.length) > namedFileBytesMax) break
          pieces.push(piece)
        }
        if (status === 200 && bytes <= namedFileBytesMax) return Buffer.concat(pieces)
      } catch (error) {
        // The backup reports a file that no replica has given.
        if (errorCode(error) !== 'ERR_UNAVAILABLE') throw error
      }
    }
    return undefined
  }
