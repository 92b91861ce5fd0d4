/**
 * Checks a data directory while no node runs on it, and changes nothing in it. It reads the log with its refs files and
 * every payload, and for each group the whole state store, the trail's files, the snapshots and the signed head. It also reads
 * the trail index, the marker files and the trails from before a restore.
 */
import { cp, mkdtemp, readdir, readFile, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { CipherlogError, errorCode } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { decodeInterimHead, decodeSignedHead, interimHeadFile } from '@cipherlog/format/signed-head'
import { groupFolders, lockDataDirectory, readIdentity } from '../data-directory.ts'
import { createFileDisk } from '../disk/file-disk.ts'
import { StateDamagedError } from '../errors.ts'
import { LevelDamage, verifyLevel } from '../level/open-level.ts'
import { checkSnapshots } from '../snapshots/file-snapshots.ts'
import { createLevelStateStore } from '../state-store/level-state-store.ts'
import { readLog } from '../wal/recover.ts'
import { recoveryOf } from '../wal/group-log.ts'
import { segmentNames } from '../wal/segment.ts'
import type { WalIdentity } from '../wal/wal.ts'
import { archivedDisk } from '../archive/open-archive.ts'
import { checkTrail } from './check-trail.ts'
import {
  type FsckFolder,
  type FsckGroup,
  type FsckOptions,
  type FsckProblem,
  type FsckReport,
  problemsMax,
} from './report.ts'

/**
 * Checks the data directory of a replica. The state store is copied first, because opening it writes.
 * @throws `ERR_DATA_DIR_LOCKED` while a node runs on it, `ERR_DATA_DIR_FORMAT` if it has no owner.
 */
export async function fsck(directory: string, options: FsckOptions = {}): Promise<FsckReport> {
  const identity = await readIdentity(directory)
  const lock = await lockDataDirectory(directory)
  const problems: FsckProblem[] = []
  const report = (problem: FsckProblem) => {
    if (problems.length < problemsMax) problems.push(problem)
  }
  try {
    const walFolder = path.join(directory, 'wal')
    const wal = (await exists(walFolder)) ? await checkWal(walFolder, identity, options, report) : undefined
    const ofRoot = await checkFolder(directory, options, report)
    const folders = groupFolders(path.join(directory, 'groups'))
    const groups: FsckReport['groups'][number][] = []
    for (const group of await folders.groups()) {
      const found = await checkFolder(folders.groupFolder(group), options, (problem) => report({ ...problem, group }))
      groups.push({ group, ...found })
    }
    for (const log of wal?.groups ?? []) {
      const { group } = log
      if (isRoot(group)) await checkAgainstLog(directory, log, report)
      else await checkAgainstLog(folders.groupFolder(group), log, (problem) => report({ ...problem, group }))
    }
    for (const name of (await readdir(directory)).filter((each) => /^trail-\d+$/.test(each))) {
      await checkTrailFiles(path.join(directory, name), options, (problem) =>
        report({ ...problem, path: `../${name}/${problem.path}` }),
      )
    }
    await checkIndex(path.join(directory, 'index'), report)
    for (const file of (await options.findDamagedMarkers?.(directory)) ?? []) {
      report({ store: 'marker', path: file, offset: undefined, problem: 'is damaged', remedy: 'start' })
    }
    return { identity, problems, wal, ...ofRoot, groups }
  } finally {
    await lock.close()
  }
}

type Report = (problem: FsckProblem) => void

const isRoot = (group: string): boolean => /^0+$/.test(group)

async function checkIndex(folder: string, report: Report): Promise<void> {
  try {
    await verifyLevel(folder, 'all', true)
  } catch (error) {
    if (!(error instanceof LevelDamage)) throw error
    const { file, reason: problem } = error
    report({ store: 'index', path: path.relative(folder, file), offset: undefined, problem, remedy: 'start' })
  }
}

async function checkFolder(directory: string, options: FsckOptions, report: Report): Promise<FsckFolder> {
  const [state, trail] = ['state', 'trail'].map((name) => path.join(directory, name)) as [string, string]
  return {
    state: (await exists(state)) ? await checkState(state, options, report) : undefined,
    trail: (await exists(trail)) ? await checkTrailFiles(trail, options, report) : undefined,
  }
}

/** Checks the files that a replica with this log must have, even if their folder is gone. */
async function checkAgainstLog(folder: string, log: FsckGroup, report: Report): Promise<void> {
  const { group, firstIndex, lastIndex } = log
  // A crash can leave the first entry of a group without its folder.
  if (lastIndex <= 1) return
  const problem = await signedHeadProblem(folder)
  if (problem !== undefined) report({ store: 'signed-head', path: '', offset: undefined, problem, remedy: 'replace' })
  if (!(await exists(path.join(folder, 'trail')))) {
    report({ store: 'trail', path: '', offset: undefined, problem: 'is missing', remedy: 'peers' })
  }
  const snapshots = await checkSnapshots(createFileDisk(path.join(folder, 'snapshots')))
  // Only a compacted log needs a snapshot to start. The log of a group always begins after entry 1.
  const indexes = [...snapshots.values()].map((found) => found?.snapshot.manifest.index ?? 0)
  const isNeeded = firstIndex > (isRoot(group) ? 1 : 2) && !indexes.some((index) => index >= firstIndex - 1)
  const remedy = isNeeded ? 'replace' : 'none'
  for (const [name, found] of snapshots) {
    const place = { store: 'snapshots', path: name, offset: undefined } as const
    if (found === undefined) report({ ...place, problem: 'has a wrong hash', remedy })
    else if (found.damagedFile) report({ ...place, problem: `has a damaged ${found.damagedFile}`, remedy: 'start' })
  }
  if (!isNeeded || [...snapshots.values()].includes(undefined)) return
  // An earlier start may have removed the damaged snapshot. A group without a state fetches both from its peers.
  if (isRoot(group) || (await unlessMissing(stat(path.join(folder, 'state', 'generation')))) !== undefined)
    report({ store: 'snapshots', path: '', offset: undefined, problem: 'lacks the one that the log needs', remedy })
}

async function signedHeadProblem(folder: string): Promise<string | undefined> {
  const bytes = await unlessMissing(readFile(path.join(folder, 'signed-head')))
  if (bytes === undefined) return 'is missing, although this replica has taken part in the log'
  if (decodeSignedHead(bytes) === undefined) return 'has a wrong checksum'
  const interim = await unlessMissing(readFile(path.join(folder, interimHeadFile.name)))
  return interim === undefined || decodeInterimHead(interim)
    ? undefined
    : `has no whole record in ${interimHeadFile.name}`
}

async function checkWal(
  directory: string,
  identity: WalIdentity,
  { onProgress }: FsckOptions,
  report: Report,
): Promise<FsckReport['wal']> {
  try {
    const plan = await readLog(createFileDisk(directory), identity, true, (done, of) =>
      onProgress?.({ store: 'wal', done, of }),
    )
    const remedies = { mended: 'start', cut: 'start', hole: 'peers', doubt: 'peers', unneeded: 'none' } as const
    for (const { segment, offset, reason, outcome } of plan.damage) {
      report({ store: 'wal', path: segment, offset, problem: reason, remedy: remedies[outcome] })
    }
    for (const { segment, scanned } of plan.segments) {
      if (scanned.refsPatch === undefined && scanned.refsCut === 0) continue
      const { refs } = segmentNames(segment.firstSequence)
      const offset = scanned.refsPatch?.position ?? scanned.refsBytes
      report({ store: 'wal', path: refs, offset, problem: 'is not what its segment says', remedy: 'start' })
    }
    const groups = [...plan.replay.groups.values()].map(({ hex, log }): FsckGroup => {
      const { baseIndex, lastIndex, hardState, damaged } = log
      const holes = damaged.map(({ ref }) => ref.index)
      const term = hardState?.term ?? 0
      return { group: hex, firstIndex: baseIndex + 1, lastIndex, term, holes, doubt: recoveryOf(log) }
    })
    return { segments: plan.segments.length, groups }
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
    const { segment, offset, reason } = (error.details ?? {}) as Record<string, unknown>
    report({
      store: 'wal',
      path: typeof segment === 'string' ? segment : '',
      offset: typeof offset === 'number' ? offset : undefined,
      problem: typeof reason === 'string' ? reason : error.message,
      remedy: 'replace',
    })
    return undefined
  }
}

/** Opens a copy, because LevelDB writes when it is opened. */
async function checkState(
  directory: string,
  { scratch = tmpdir(), onProgress }: FsckOptions,
  report: Report,
): Promise<FsckReport['state']> {
  const copy = await mkdtemp(path.join(scratch, 'cipherlog-fsck-'))
  let pairs = 0
  try {
    await cp(directory, copy, { recursive: true })
    const store = await createLevelStateStore(copy)
    try {
      for await (const _ of store.iterate(new Uint8Array(0))) pairs++
    } finally {
      await store.close()
    }
    onProgress?.({ store: 'state', done: pairs, of: pairs })
    return { pairs }
  } catch (error) {
    if (error instanceof StateDamagedError) {
      const { file, reason: problem } = error.details
      report({ store: 'state', path: path.relative(copy, file), offset: undefined, problem, remedy: 'start' })
      return undefined
    }
    const cause = error instanceof CipherlogError && error.cause instanceof Error ? error.cause : error
    const problem = `cannot be opened and read: ${cause instanceof Error ? cause.message : String(cause)}`
    report({ store: 'state', path: '', offset: undefined, problem, remedy: 'remake' })
    return undefined
  } finally {
    await rm(copy, { recursive: true })
  }
}

async function checkTrailFiles(
  directory: string,
  { onProgress }: FsckOptions,
  report: Report,
): Promise<FsckReport['trail']> {
  const problem = (file: string, what: string) => {
    report({ store: 'trail', path: file, offset: undefined, problem: what, remedy: 'peers' })
  }
  try {
    return await checkTrail(await archivedDisk(directory), problem, (done, of) =>
      onProgress?.({ store: 'trail', done, of }),
    )
  } catch (error) {
    if (errorCode(error) !== 'ERR_TRAIL_DAMAGED') throw error
    problem(String((error as CipherlogError).details['path']), 'is damaged')
    return undefined
  }
}

async function exists(directory: string): Promise<boolean> {
  return (await unlessMissing(stat(directory)))?.isDirectory() === true
}
