/**
 * Deletes the files of former nodes (docs/operating/erasure.md "Delete the files of former nodes").
 *
 * Invariants: nothing is deleted while the running nodes may lack a value. The erasures and revocations that a restore would find in
 * a folder are on disk in a list before that folder goes.
 */
import { lstat, readdir, readlink, rm } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import type { ClusterLosses } from '@cipherlog/cluster/losses'
import { findFormerFolders } from '@cipherlog/cluster/members/former-nodes'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readText, replaceContent } from '@cipherlog/common/files'
import { shown } from '@cipherlog/common/shown-path'
import { CipherlogError } from '@cipherlog/core'
import { exists, syncDirectory, unlessMissing } from '@cipherlog/core/files'
import { changesInSource, dataDirectoriesIn, withTimeLimits } from './changes-since.ts'
import { checkGroups, formatChanges, joinChanges, parseChanges, type Changes } from './erasure-list.ts'
import { mattersToRestore } from './revocations/lost-events.ts'

export interface DeletionSession {
  /** Waits for the checks of the running nodes. */
  readonly findLosses: () => Promise<ClusterLosses>
  readonly confirm: (folders: readonly string[]) => Promise<boolean>
}

const listPrefix = 'former-erasures.'

/**
 * @returns the deleted folders, and the lists that take their place.
 * @throws CipherlogError `ERR_UNAVAILABLE`, `ERR_TRAIL_DAMAGED`, `ERR_FILE`; UsageError without consent.
 */
export async function deleteFormerNodes(
  directory: string,
  session: DeletionSession,
): Promise<{ readonly deleted: readonly string[]; readonly lists: readonly string[] }> {
  const folders = await findFormerFolders(directory)
  if (folders.length === 0) return { deleted: [], lists: [] }
  for (const folder of folders) await requireNoLink(folder)
  requireNoLoss(await session.findLosses())
  if (!(await session.confirm(folders)))
    throw new UsageError('Nothing was deleted. To delete without a question, add --yes.')
  const lists: string[] = []
  for (const folder of folders) {
    const [, generation] = /^nodes\.(\d+)$/.exec(basename(folder)) ?? []
    if (generation !== undefined) lists.push(await saveChanges(folder, join(directory, listPrefix + generation)))
    await rm(folder, { recursive: true })
    await syncDirectory(dirname(folder))
  }
  return { deleted: folders, lists }
}

/** The lists that stand for the folders `nodes.N` of this generation and later ones. */
export async function readFormerChanges(directory: string, generation: number): Promise<Changes[]> {
  const names = (await readdir(directory)).filter(
    (name) => name.startsWith(listPrefix) && Number(name.slice(listPrefix.length)) >= generation,
  )
  return Promise.all(names.map((name) => readSaved(join(directory, name))))
}

async function readSaved(file: string): Promise<Changes> {
  try {
    // The list of nodes that had lost their disks is empty.
    return withTimeLimits(parseChanges(await readText(file)))
  } catch (cause) {
    if (!(cause instanceof UsageError)) throw cause
    throw new CipherlogError('ERR_FILE', `${file} is damaged; correct or remove the line. ${cause.message}`, { cause })
  }
}

async function saveChanges(nodes: string, file: string): Promise<string> {
  const found: Changes[] = []
  for (const data of await dataDirectoriesIn(nodes)) {
    const changes = (await exists(data)) ? await changesInSource(data, () => 0) : undefined
    if (changes !== undefined) found.push(changes)
  }
  // An interrupted run may have deleted some of the nodes already.
  const earlier = (await exists(file)) ? [await readSaved(file)] : []
  const all = joinChanges([checkGroups(joinChanges(found)).changes, ...earlier])
  await replaceContent(file, formatChanges({ ...all, events: all.events.filter(mattersToRestore) }))
  return file
}

function requireNoLoss({ losses, unchecked }: ClusterLosses): void {
  const kept = 'The former nodes may have the only copy, so nothing was deleted. Run `cipherlog cluster losses`.'
  if (losses.some(({ isAccepted }) => !isAccepted))
    throw new CipherlogError('ERR_TRAIL_DAMAGED', `Values are lost. ${kept}`)
  if (unchecked.length > 0)
    throw new CipherlogError('ERR_UNAVAILABLE', `Values may be lost, because ${unchecked[0]}. ${kept}`)
}

/** Removing a link would leave the data, and its target may be in use again. */
async function requireNoLink(folder: string): Promise<void> {
  const inner = (await dataDirectoriesIn(folder)).flatMap((data) => [dirname(data), data])
  for (const path of [folder, join(folder, 'data'), ...inner]) {
    if ((await unlessMissing(lstat(path)))?.isSymbolicLink() !== true) continue
    const message = `${shown(path)} is a link to ${await readlink(path)}, so nothing was deleted. Unless a node uses that folder, move it into the place of the link. Otherwise remove the link.`
    throw new CipherlogError('ERR_FILE', message, { details: { path } })
  }
}
