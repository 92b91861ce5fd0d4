/** Finds what was erased after a backup: in the trails of old nodes and newer backups, and in exported lists. */
import { existsSync } from 'node:fs'
import { readdir, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { errorCode } from '@cipherlog/core'
import { groupsIn } from '@cipherlog/machine'
import { parseCheckpoint, parseNote } from '@cipherlog/merkle/verify'
import { originOfGroup, type Registry } from '@cipherlog/registry'
import { createLevelStateStore, loggedErasures } from '@cipherlog/storage'
import { readText } from '../files.ts'
import { parseErasures, type Erasure } from './erasure-list.ts'
import { listNodes } from '../cluster/layout.ts'
import { hasGroups } from '../backup/mark-backup.ts'

/** Returns the number of leaves that a backup has of a log. Later leaves were written after the backup. */
export type EndOf = (origin: string) => number

/** The erasures that were found in one log. */
interface ErasedInLog {
  readonly origin: string
  readonly erasures: readonly Erasure[]
}

/** The erasures that were found on the local nodes. */
export interface ErasedByNodes {
  readonly erasures: readonly Erasure[]
  /** False: there is no node here whose trail can be read. */
  readonly isKnown: boolean
  /** Origins of groups whose trails no node here has. */
  readonly unknown: readonly string[]
}

/**
 * Finds the erasures since a backup on the stopped nodes of a cluster.
 * @param log - the log that was backed up.
 */
export async function erasedByNodes(
  clusterDirectory: string,
  endOf: EndOf,
  log: Pick<Registry, 'cluster' | 'genesis'>,
): Promise<ErasedByNodes> {
  const known = new Map<string, Erasure[]>()
  const wanted = new Set<string>()
  let isKnown = false
  for (const { dataDirectory } of await listNodes(clusterDirectory)) {
    if (!existsSync(dataDirectory)) continue
    for (const origin of await groupsOf(dataDirectory, log)) if (endOf(origin) < Infinity) wanted.add(origin)
    const root = await erasedIn(join(dataDirectory, 'trail'), endOf)
    isKnown ||= root !== undefined
    for (const { origin, erasures } of [...(root ?? []), ...(await erasedBeside(dataDirectory, endOf))]) {
      known.set(origin, [...(known.get(origin) ?? []), ...erasures])
    }
  }
  const unknown = [...wanted].filter((origin) => !known.has(origin))
  return { erasures: [...known.values()].flat(), isKnown, unknown }
}

/** Finds a group's erasures from a leaf on in the trails of the local nodes, which may be running. */
export async function erasedByGroup(clusterDirectory: string, origin: string, leaf: number): Promise<Erasure[]> {
  const endOf: EndOf = (each) => (each === origin ? leaf : Infinity)
  const found = await Promise.all(
    (await listNodes(clusterDirectory)).map(({ dataDirectory }) => erasedBeside(dataDirectory, endOf)),
  )
  return found.flat(2).flatMap(({ erasures }) => erasures)
}

/**
 * Finds the erasures since a backup in a list, or in the folder of a newer backup or a node.
 * @returns undefined if the folder has no trail that can be read.
 * @throws UsageError if the file is not a list; CipherlogError `ERR_FILE`.
 */
export async function erasedBySource(source: string, endOf: EndOf): Promise<Erasure[] | undefined> {
  if (!(await stat(source)).isDirectory()) {
    const listed = parseErasures(await readText(source))
    return listed.filter(({ position }) => position === undefined || position.leaf >= endOf(position.origin))
  }
  const folder = existsSync(join(source, 'trail')) ? source : join(source, 'data')
  const root = await erasedIn(join(folder, 'trail'), endOf)
  return root && [...root, ...(await erasedBeside(folder, endOf))].flatMap(({ erasures }) => erasures)
}

/** Searches the older generations and the groups beside a trail, skipping unreadable ones. */
async function erasedBeside(folder: string, endOf: EndOf): Promise<ErasedInLog[]> {
  const older = (await readdir(folder)).filter((name) => /^trail-\d+$/.test(name)).map((name) => join(folder, name))
  const groups = hasGroups(folder) ? await readdir(join(folder, 'groups')) : []
  const trails = [...older, ...groups.map((group) => join(folder, 'groups', group, 'trail'))]
  return (await Promise.all(trails.map((trail) => erasedIn(trail, endOf)))).flatMap((found) => found ?? [])
}

/** The log of a trail, as its checkpoint says. */
export async function originOfTrail(trail: string): Promise<string> {
  return parseCheckpoint(parseNote(await readFile(join(trail, 'checkpoint'), 'utf8')).text).origin
}

/** Undefined if the trail is damaged or incomplete, like that of a node that has just joined. */
async function erasedIn(trail: string, endOf: EndOf): Promise<ErasedInLog[] | undefined> {
  try {
    const origin = await originOfTrail(trail)
    const end = endOf(origin)
    const logged = end === Infinity ? [] : await loggedErasures(trail, end)
    if (logged === undefined) return undefined
    const erasures = logged.flatMap(({ leaf, names, subjects }): Erasure[] => [
      ...names.map(([namespace, key]) => ({ name: { namespace, key }, position: { origin, leaf } })),
      ...subjects.map((subject) => ({ subject, position: { origin, leaf } })),
    ])
    return [{ origin, erasures }]
  } catch (error) {
    // The disk may be damaged, which is why there is a restore.
    if (errorCode(error) === undefined && (error as NodeJS.ErrnoException).syscall === undefined) throw error
    return undefined
  }
}

/** Origins of the groups that a stopped node knows. */
async function groupsOf(dataDirectory: string, log: Pick<Registry, 'cluster' | 'genesis'>): Promise<string[]> {
  if (!hasGroups(dataDirectory) || !existsSync(join(dataDirectory, 'state'))) return []
  try {
    const state = await createLevelStateStore(join(dataDirectory, 'state'))
    try {
      return (await groupsIn(state)).map((entry) => originOfGroup(log, entry))
    } finally {
      await state.close()
    }
  } catch (error) {
    if (errorCode(error) === undefined) throw error
    // No trail has this origin, so it counts as unknown.
    return [`the groups in ${dataDirectory}`]
  }
}
