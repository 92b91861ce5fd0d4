/**
 * Finds the erasures and key events that came after a backup: in the trails of old nodes and newer backups, and in
 * exported lists. It also says how far the search reaches.
 */
import { existsSync } from 'node:fs'
import { readdir, readFile, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { clusterFiles } from '@cipherlog/cluster/layout'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readBytes, readText } from '@cipherlog/common/files'
import { decode, errorCode, majorityOf, plainBytes } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { leafKinds, policyChain, splitOrigin } from '@cipherlog/format'
import { groupsIn } from '@cipherlog/machine'
import { checkpointIn, type Checkpoint } from '@cipherlog/merkle/verify'
import {
  clusterOfSigned,
  openPolicyChain,
  originOfGroup,
  policyChainBytesMax,
  policyOfCluster,
  Registry,
} from '@cipherlog/registry'
import {
  copyFolderWithHoles,
  createScratch,
  createLevelStateStore,
  loggedChanges,
  unreadInAll,
} from '@cipherlog/storage'
import { trailsIn } from '@cipherlog/storage/backup-folder'
import { erasuresInList, type Erasure } from '../rescued-logs/index.ts'
import { hasGroups } from '../backup/backup-barrier.ts'
import { joinChanges, parseChanges, type Changes } from './erasure-list.ts'

/** Returns the number of leaves that a backup has of a log. A search of a trail begins there. */
export type EndOf = (origin: string) => number

/** The changes that were found on the local nodes. */
export interface ChangesOnNodes extends Changes {
  /** False: there is no node here whose trail can be read. */
  readonly isKnown: boolean
  /** Origins of groups whose trails no node here has. */
  readonly unknown: readonly string[]
  /** Whether so many nodes were read that one of them has every key event that was ever published. */
  readonly hasAllEvents: boolean
  readonly hasAllErasures: boolean
}

/**
 * Searches the stopped nodes of a cluster, and those that earlier restores have set aside.
 * @param log - the log that was backed up.
 */
export async function changesOnNodes(
  clusterDirectory: string,
  endOf: EndOf,
  log: Pick<Registry, 'cluster' | 'genesis' | 'generation' | 'cosignerSets'>,
): Promise<ChangesOnNodes> {
  const cosigners = log.cosignerSets.at(-1)!.set.members.length
  // An earlier restore has dealt with the generations before the backup's, and their erased names may be in use again.
  const aside = (await readdir(clusterDirectory)).filter(
    (name) => /^nodes\.\d+$/.test(name) && Number(name.slice('nodes.'.length)) >= log.generation,
  )
  const found: Changes[] = []
  const wanted = new Set<string>()
  const folders: { generation: number; total: number; missing: number; partial: number }[] = []
  for (const folder of [...aside, 'nodes']) {
    const nodes = await dataDirectoriesIn(join(clusterDirectory, folder))
    const generations: number[] = []
    let isOlder = false
    /** The number of nodes that have the root log, and another trail that cannot be read. */
    let partial = 0
    for (const dataDirectory of nodes.filter((each) => existsSync(each))) {
      const root = await changesIn(join(dataDirectory, 'trail'), endOf)
      const [end] = root?.ends ?? []
      if (end !== undefined && splitOrigin(end.origin).generation < log.generation) {
        isOlder = true
        continue
      }
      for (const origin of await groupsBeyond(endOf, dataDirectory, log)) wanted.add(origin)
      const beside = await changesBeside(dataDirectory, endOf)
      found.push(...(root === undefined ? [] : [root]), ...beside)
      if (end === undefined || end.size < endOf(end.origin)) continue
      generations.push(splitOrigin(end.origin).generation)
      if (1 + beside.length < (await trailsIn(dataDirectory)).length) partial++
    }
    if (isOlder && folder !== 'nodes') continue
    const generation = generations[0] ?? -1
    const total = Math.max(nodes.length, generation === log.generation ? cosigners : 1)
    folders.push({ generation, total, missing: total - generations.length, partial })
  }
  const changes = joinChanges(found)
  const unknown = [...wanted].filter((origin) => !changes.ends.some((end) => end.origin === origin))
  const hasAllEvents =
    folders.some(({ generation }) => generation === log.generation) &&
    folders.every(({ total, missing }) => missing < majorityOf(Math.min(total, cosigners)))
  // Two missing nodes may have been the majority of a group.
  const hasAllGroups =
    wanted.size === 0 || (unknown.length === 0 && folders.every(({ missing, partial }) => missing + partial < 2))
  const isKnown = folders.some(({ generation }) => generation >= 0)
  return { ...changes, isKnown, unknown, hasAllEvents, hasAllErasures: hasAllEvents && hasAllGroups }
}

/**
 * The logs of which no node of the cluster directory can say what was erased or revoked after these backups. It reads only the
 * backups' checkpoints, so that a restore can ask before its replay.
 * @returns their origins; undefined if there are none; an empty list if nothing is known at all.
 */
export async function findUnknownLogs(
  clusterDirectory: string,
  backups: readonly string[],
): Promise<readonly string[] | undefined> {
  const first = Registry.fromGenesis(await readBytes(join(clusterDirectory, clusterFiles.genesis)))
  const { prefix, group } = splitOrigin(first.origin)
  const isRoot = (origin: string): boolean => origin.startsWith(`${prefix}/${group}/`)
  const held = await sizesIn(backups)
  const generation = Math.max(0, ...[...held.keys()].filter(isRoot).map((each) => splitOrigin(each).generation))
  const { cluster, genesis, cosignerSets } = first
  const log = { cluster, genesis, cosignerSets, generation }
  const endOf: EndOf = (origin) => (splitOrigin(origin).prefix === prefix ? (held.get(origin) ?? 0) : Infinity)
  const local = await changesOnNodes(clusterDirectory, endOf, log)
  // A crash can tear the leaves after the checkpoint, which is worth a warning and no question.
  const unknown = [...local.unknown, ...findUnverified(local).flatMap((each) => (each.isPublished ? each.origin : []))]
  if (!local.isKnown || unknown.some(isRoot)) return []
  return unknown.length === 0 ? undefined : unknown
}

/** By origin: the size of the newest checkpoint in these folders. The replay reports those that are damaged. */
async function sizesIn(folders: readonly string[]): Promise<Map<string, number>> {
  const sizes = new Map<string, number>()
  for (const folder of folders.filter((each) => existsSync(each))) {
    for (const { name } of await trailsIn(folder)) {
      try {
        const { origin, size } = await checkpointOfTrail(join(folder, name))
        sizes.set(origin, Math.max(size, sizes.get(origin) ?? 0))
      } catch (error) {
        if (!isDamage(error)) throw error
      }
    }
  }
  return sizes
}

export async function dataDirectoriesIn(folder: string): Promise<string[]> {
  const names = (await unlessMissing(readdir(folder))) ?? []
  return names.filter((name) => /^[1-9]\d?$/.test(name)).map((name) => join(folder, name, 'data'))
}

/** Searches the groups in `dataDir` and on the local nodes, which may be running or may have lost their disks. */
export async function changesInLogs(clusterDirectory: string, dataDir: string, endOf: EndOf): Promise<Changes> {
  const found: Changes[] = []
  for (const dataDirectory of new Set([dataDir, ...(await dataDirectoriesIn(join(clusterDirectory, 'nodes')))])) {
    if (existsSync(dataDirectory)) found.push(...(await changesBeside(dataDirectory, endOf)))
  }
  return joinChanges(found)
}

/**
 * Searches a list, or the folder of a newer backup or a node.
 * @returns undefined if the folder has no trail that can be read.
 * @throws UsageError if the file is not a list; CipherlogError `ERR_FILE`.
 */
export async function changesInSource(source: string, endOf: EndOf): Promise<Changes | undefined> {
  if (!(await stat(source)).isDirectory()) return withTimeLimits(await readList(source))
  const folder = dataIn(source)
  const root = await changesIn(join(folder, 'trail'), endOf)
  return root && joinChanges([root, ...(await changesBeside(folder, endOf))])
}

/** @throws UsageError if the file is not a list. A copy that has failed leaves an empty file, which would pass for a list of nothing. */
export async function readList(file: string): Promise<Changes> {
  const text = await readText(file)
  if (text.trim() === '') throw new UsageError(`${file} is empty. Export or copy the list of erasures again.`)
  return parseChanges(text)
}

/** An erasure is not younger than the earliest search that has passed it. */
export function withTimeLimits({ erasures, events, ends }: Changes): Changes {
  const byLog = Map.groupBy(
    ends.filter(({ logTime }) => logTime > 0).toSorted((a, b) => a.logTime - b.logTime),
    ({ origin }) => origin,
  )
  const limitOf = ({ position }: Erasure) =>
    position && byLog.get(position.origin)?.find(({ size }) => size > position.leaf)?.logTime
  return { erasures: erasures.map((each) => ({ ...each, logTimeMax: limitOf(each) })), events, ends }
}

export const dataIn = (source: string): string => (existsSync(join(source, 'trail')) ? source : join(source, 'data'))

/** The names of the published trails that a search skips in all of these folders, because their checkpoints are damaged. */
export async function findUnreadTrails(sources: readonly string[]): Promise<string[]> {
  const isRead = new Map<string, boolean>()
  for (const folder of sources.map(dataIn).filter((each) => existsSync(each))) {
    for (const { name } of await trailsIn(folder)) {
      if (isRead.get(name) || !existsSync(join(folder, name, 'checkpoint'))) continue
      isRead.set(name, (await changesIn(join(folder, name), () => Infinity)) !== undefined)
    }
  }
  return [...isRead.keys()].filter((name) => !isRead.get(name))
}

/** Searches the older generations and the groups beside a trail, skipping unreadable ones. */
async function changesBeside(folder: string, endOf: EndOf): Promise<Changes[]> {
  const trails = (await trailsIn(folder)).slice(1).map(({ name }) => join(folder, name))
  return changesInTrails(join(folder, 'trail'), trails, endOf)
}

/**
 * The position of a `settle` leaf also names the lost leaf that its rescue has left out. So its erasures get the position of
 * that rescue's group start.
 * @param root - the trail of the newest root log, whose policy chain names the rescues.
 */
export async function changesInTrails(root: string, trails: readonly string[], endOf: EndOf): Promise<Changes[]> {
  const found = (await Promise.all(trails.map((trail) => changesIn(trail, endOf)))).flatMap((each) => each ?? [])
  const isSettled = ({ carrier }: Erasure): boolean => carrier === 'settle'
  if (!found.some(({ erasures }) => erasures.some(isSettled))) return found
  const rescues = await rescuesOf(root)
  const located = (erasure: Erasure): Erasure => {
    const origin = isSettled(erasure) ? rescues.get(erasure.position!.origin) : undefined
    return origin === undefined ? erasure : { ...erasure, position: { origin, leaf: 0 } }
  }
  return found.map((each) => ({ ...each, erasures: each.erasures.map(located) }))
}

/** By the origin of each log with a tail: the root log that its rescue has begun. It is empty if the chain cannot be read. */
async function rescuesOf(root: string): Promise<Map<string, string>> {
  try {
    const chain = plainBytes(await readFile(join(root, 'policy-chain')))
    const policy = openPolicyChain(
      chain,
      policyOfCluster(clusterOfSigned(decode(policyChain, chain, policyChainBytesMax)[0])),
    )
    return new Map(
      policy.groupStarts.flatMap(({ start: { rescue, generation } }) =>
        (rescue?.logs ?? []).map(({ origin }) => [origin, policy.originOf(generation)] as const),
      ),
    )
  } catch (error) {
    if (!isDamage(error)) throw error
    return new Map()
  }
}

/** The disk may be damaged, which is why there is a restore. */
const isDamage = (error: unknown): boolean =>
  errorCode(error) !== undefined || (error as NodeJS.ErrnoException).syscall !== undefined

/** The log of a trail, as its checkpoint says. */
export const originOfTrail = async (trail: string): Promise<string> => (await checkpointOfTrail(trail)).origin

export async function checkpointOfTrail(trail: string): Promise<Checkpoint> {
  return checkpointIn(await readFile(join(trail, 'checkpoint'), 'utf8'))
}

/** The first leaf of each log that no searched trail has intact. It may be an erasure or a revocation. */
export function findUnverified({
  ends,
}: Pick<Changes, 'ends'>): { origin: string; leaf: number; isPublished: boolean }[] {
  const trails = ends.flatMap(({ origin, size, trail }) => (trail ? { origin, size, ...trail } : []))
  return [...Map.groupBy(trails, ({ origin }) => origin)].flatMap(([origin, copies]) => {
    const leaf = unreadInAll(copies)[0]?.from
    return leaf === undefined ? [] : { origin, leaf, isPublished: copies.some((each) => leaf < each.publishedSize) }
  })
}

/** Undefined if the trail does not say which log it has. {@link findUnverified} finds what else it lacks. */
async function changesIn(trail: string, endOf: EndOf): Promise<Changes | undefined> {
  try {
    const origin = await originOfTrail(trail)
    const end = endOf(origin)
    if (end === Infinity) return { erasures: [], events: [], ends: [{ origin, size: 0, logTime: 0 }] }
    const logged = await loggedChanges(trail, end)
    const { size, logIndex, appends, unread, publishedSize, log = '' } = logged
    // Under a damaged origin, erasures from before the backup would look new, and remove later values.
    if (!origin.endsWith(log)) return undefined
    const erasures = logged.erasures.flatMap(({ leaf, logTime, kind, scopes, ...erased }): Erasure[] => {
      const carrier = scopes === undefined ? 'list' : kind === leafKinds.settle ? 'settle' : undefined
      const found = { position: { origin, leaf }, logTime, carrier } as const
      return [
        ...erasuresInList({ ...erased, subjects: [] }).map((each) => ({ ...each, ...found })),
        ...erased.subjects.map((subject, i) => ({ subject, scope: scopes?.[i], ...found })),
      ]
    })
    const events = logged.keyEvents.map(({ leaf, signed }) => ({ signed, position: { origin, leaf } }))
    // A restore may have given up groups of an older generation.
    const groups = basename(trail) === 'trail' && logged.groups.size > 0 && { groups: logged.groups }
    return {
      erasures,
      events,
      ends: [{ origin, size, logTime: logged.logTime, logIndex, appends, trail: { unread, publishedSize }, ...groups }],
    }
  } catch (error) {
    if (!isDamage(error)) throw error
    return undefined
  }
}

/** Origins of the groups that a stopped node knows, except those that have ended and that the backup has whole. */
async function groupsBeyond(
  endOf: EndOf,
  dataDirectory: string,
  log: Pick<Registry, 'cluster' | 'genesis'>,
): Promise<string[]> {
  if (!hasGroups(dataDirectory) || !existsSync(join(dataDirectory, 'state'))) return []
  // Opening a store repairs it, and a restore changes nothing in the old nodes.
  const copy = await createScratch(tmpdir(), 'cipherlog-state')
  try {
    await copyFolderWithHoles(join(dataDirectory, 'state'), copy, { durable: false })
    const state = await createLevelStateStore(copy)
    try {
      return (await groupsIn(state)).flatMap((entry) => {
        const origin = originOfGroup(log, entry)
        const size = (entry.successors && entry.recorded?.treeSize) ?? Infinity
        return endOf(origin) < size ? origin : []
      })
    } finally {
      await state.close()
    }
  } catch (error) {
    if (!isDamage(error)) throw error
    // No trail has this origin, so it counts as unknown.
    return [`the groups in ${dataDirectory}`]
  } finally {
    await rm(copy, { recursive: true, force: true })
  }
}
