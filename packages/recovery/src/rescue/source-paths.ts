/** Finds out what the paths are that an operator has named as sources. */
import { existsSync } from 'node:fs'
import { readdir, realpath } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { nodeNumbered } from '@cipherlog/cluster/layout'
import { UsageError } from '@cipherlog/common/exit-codes'
import { shown } from '@cipherlog/common/shown-path'
import { loadConfig } from '@cipherlog/server'
import { dataDirectoryIn, isBackup, nodesIn } from '@cipherlog/storage/backup-folder'
import { backupAt, backupsAround } from '../backup/kept-backups.ts'
import type { SourceFolder } from './sources.ts'

export interface NamedNode {
  /** A data directory has none. */
  readonly configFile: string
  /** Undefined for a folder outside the cluster directory. */
  readonly files: { readonly number: number } | undefined
}

/** @throws UsageError if it has no data. */
export async function nodeSource({
  configFile,
  files,
}: NamedNode): Promise<SourceFolder & { readonly genesisFile: string | undefined }> {
  const place = dirname(resolve(configFile))
  const config = existsSync(configFile)
    ? (await loadConfig({ file: configFile, env: {}, flags: {} })).config
    : undefined
  // The paths in the settings of a disk that is mounted elsewhere may lead to another node of this machine.
  const [own, configured] = [await dataDirectoryIn(place), config && (await dataDirectoryIn(config.dataDir))]
  const folder = files === undefined ? (own ?? configured) : (configured ?? own)
  if (folder === undefined)
    throw new UsageError(
      `${shown(place)} holds no data of a node; name the folder with its node.toml, or its data directory.`,
    )
  const name = files === undefined ? shown(place) : `node ${files.number}`
  return {
    name,
    folder: await realpath(folder),
    isNode: true,
    machinesDir: config?.machinesDir,
    genesisFile: config?.genesisFile,
  }
}

const nodeAt = (folder: string): NamedNode => ({ configFile: join(folder, 'node.toml'), files: undefined })

/**
 * @param paths - backups, folders of backups, folders of nodes, a folder of such folders, and numbers of local nodes.
 * @param until - chooses among a folder of backups. Default: the newest.
 * @returns each source once. Backups may be encrypted.
 */
export async function sourcesAt(
  directory: string,
  paths: readonly string[],
  until: number | undefined,
): Promise<SourceFolder[]> {
  const found = new Map<string, SourceFolder>()
  for (const path of paths) {
    for (const source of await sourcesOf(directory, path, until)) {
      const real = existsSync(source.folder) ? await realpath(source.folder) : source.folder
      if (!found.has(real)) found.set(real, source)
    }
  }
  return [...found.values()]
}

/** A restore that was killed may have moved the nodes away already. Only the operator knows whether those are the newest. */
async function requireNotSetAside(directory: string, number: string): Promise<void> {
  if (existsSync(join(directory, 'nodes', number, 'node.toml'))) return
  const names = (await readdir(directory)).filter((name) => /^nodes\.\d+$/.test(name))
  const aside = (await Promise.all(names.map((name) => nodesIn(join(directory, name)))))
    .flat()
    .filter((node) => basename(node) === number)
  if (aside.length === 0) return
  throw new UsageError(
    `There is no node ${number}, but a restore has set one aside: ${aside.map((folder) => shown(folder)).join(', ')}. If that restore was interrupted, name the folder instead of the number.`,
  )
}

async function sourcesOf(directory: string, named: string, until: number | undefined): Promise<SourceFolder[]> {
  const path = resolve(named)
  if (/^[1-9]\d?$/.test(named) && !existsSync(path)) {
    await requireNotSetAside(directory, named)
    const files = await nodeNumbered(directory, Number(named))
    return [await nodeSource({ configFile: files.configFile, files })]
  }
  // The folder of a node on a host of its own has a genesis, like a backup.
  if ((await dataDirectoryIn(path)) !== undefined || existsSync(join(path, 'node.toml')))
    return [await nodeSource(nodeAt(path))]
  const nodes = isBackup(path) || !existsSync(path) ? [] : await nodesIn(path)
  if (nodes.length > 0) return Promise.all(nodes.map((folder) => nodeSource(nodeAt(folder))))
  const backups = until === undefined ? [await backupAt(path)] : await backupsAround(path, until)
  return backups.map((folder) => ({ name: shown(folder), folder, isNode: false }))
}
