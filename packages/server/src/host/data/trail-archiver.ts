/**
 * Moves old files of the trails on this node to an archive, one after the other, also those of ended logs. Each node has its own
 * folder there, with a subfolder for each log, so no node overwrites another one's files.
 */
import { mkdir } from 'node:fs/promises'
import { isAbsolute, join } from 'node:path'
import { CipherlogError, errorCode, toHex, type Clock, type Logger } from '@cipherlog/core'
import type { TrailStore } from '@cipherlog/storage'
import { splitOrigin } from '@cipherlog/format'
import type { NodeGroups } from '../../pipeline/groups/node-groups.ts'
import type { Problem } from '../../problem.ts'
import type { NodeContext } from '../node-context.ts'
import { FormerArchives, formerNodes } from './former-archives.ts'

/** The pause after all old files have moved, or after an error. */
const pauseMs = 60_000
const lookMs = 1_000
/**
 * A failed read or removal is reported for this long. It needs a time limit, because no later request may come to show
 * that the archive works again.
 */
const failureShownMs = 120_000

interface ArchivedTrail {
  /** The name of its subfolder in the archive. */
  readonly folder: string
  readonly trail: Pick<TrailStore, 'moveOldest' | 'takeArchiveFailures'>
  /** For an ended log, the leaves of a successor. They count among the newest ones, which stay on the disk. */
  readonly laterLeaves: number
}

export interface TrailArchiverOptions {
  /** The absolute path of a folder, or the URL of a bucket. */
  readonly location: string
  readonly keepLeaves: number
  /** Peer id of this node, in hex. */
  readonly selfId: string
  readonly trails: () => readonly ArchivedTrail[]
  /** Peer ids of the nodes that have left the cluster, in hex. */
  readonly former?: () => readonly string[]
  readonly clock: Pick<Clock, 'monotonic'>
  readonly logger: Logger
  /** Counts operations on the archive that have failed. */
  readonly onFailures: (count: number) => void
  readonly onFatal: (error: unknown) => void
}

/** Undefined if the settings name no archive. */
export function trailArchiver(
  { config, selfId, clock, logger, metrics, findings }: NodeContext,
  groups: Pick<NodeGroups, 'root' | 'members' | 'localTrails'>,
  onFatal: (error: unknown) => void,
): TrailArchiver | undefined {
  if (config.archive === undefined) return undefined
  const { place: location, keepLeaves } = config.archive
  const trails = () => archivedTrails(groups)
  const former = (): string[] => {
    const { registry, directory } = groups.root.ledger
    // A node that has retired still runs its groups until they have moved.
    const members = (directory?.entries ?? [])
      .slice(1)
      .flatMap((entry) => (entry.successors ? [] : entry.members.members))
    return formerNodes(registry).filter((id) => id !== selfId && !members.some(({ peerId }) => toHex(peerId) === id))
  }
  const onFailures = (count: number): void => metrics.archiveFailures.inc(count)
  const archiver = new TrailArchiver({
    location,
    keepLeaves,
    selfId,
    trails,
    former,
    clock,
    logger,
    onFailures,
    onFatal,
  })
  findings.add(() => archiver.problems())
  return archiver
}

export function archivedTrails({
  root,
  members,
  localTrails,
}: Pick<NodeGroups, 'root' | 'members' | 'localTrails'>): ArchivedTrail[] {
  const serving = members.filter(({ ledger }) => !ledger.hasEnded)
  const growing = new Set([root, ...serving].map(({ ledger }) => ledger.origin))
  const rootGroup = splitOrigin(root.ledger.origin).group
  return localTrails.map(({ origin, store: trail }) => {
    const { group, generation } = splitOrigin(origin)
    if (growing.has(origin)) return { folder: group, trail, laterLeaves: 0 }
    const successors = serving.filter(({ olderTrails }) => olderTrails.get(generation) !== undefined)
    const laterLeaves = Math.max(0, ...successors.map(({ ledger }) => ledger.treeSize))
    // A group keeps its folder when it ends. All generations of the root log have the same group id.
    return { folder: group === rootGroup ? `${group}-${generation}` : group, trail, laterLeaves }
  })
}

/** The location of one log of a node. @param name - the subfolder of the log. */
export const locationInArchive = (archive: string, selfId: string, name: string): string =>
  isAbsolute(archive) ? join(archive, selfId, name) : `${archive.replace(/\/+$/, '')}/${selfId}/${name}`

export class TrailArchiver {
  readonly #options: TrailArchiverOptions
  readonly #made = new Set<string>()
  readonly #former: FormerArchives
  readonly #stopping = new AbortController()
  #nextMoveAt = 0
  #nextLookAt = 0
  #working: Promise<void> | undefined
  /** The error of the last move, if it failed. */
  #moveError: Error | undefined
  /** The last read or removal that has failed. */
  #failure: { readonly error: Error; readonly at: number } | undefined

  constructor(options: TrailArchiverOptions) {
    this.#options = options
    this.#former = new FormerArchives(options.location)
  }

  /** Call this often. It moves files in the background when that is due. */
  tick(): void {
    const { clock, logger, onFailures, onFatal } = this.#options
    this.#takeFailures()
    if (this.#working !== undefined || this.#stopping.signal.aborted || clock.monotonic() < this.#nextMoveAt) return
    this.#working = this.#move()
      .then(() => {
        if (this.#moveError !== undefined) logger.info({}, 'the archive accepts old files of the trail again')
        this.#moveError = undefined
      })
      .catch((error: unknown) => {
        if (errorCode(error) !== 'ERR_UNAVAILABLE') return onFatal(error)
        if (this.#moveError === undefined)
          logger.warn({ err: error }, 'cannot move old files of the trail to the archive: they stay on this disk')
        this.#moveError = error as Error
        onFailures(1)
      })
      .finally(() => {
        this.#working = undefined
        this.#nextMoveAt = clock.monotonic() + pauseMs
      })
  }

  #takeFailures(): void {
    const { clock, trails, onFailures } = this.#options
    // A node can have hundreds of trails.
    if (clock.monotonic() < this.#nextLookAt) return
    this.#nextLookAt = clock.monotonic() + lookMs
    for (const { trail } of trails()) {
      const failures = trail.takeArchiveFailures()
      if (failures === undefined) continue
      onFailures(failures.count)
      this.#failure = { error: failures.last, at: clock.monotonic() }
    }
  }

  problems(): readonly Problem[] {
    const { clock, selfId } = this.#options
    const isRecent = this.#failure !== undefined && clock.monotonic() - this.#failure.at < failureShownMs
    const error = this.#moveError ?? (isRecent ? this.#failure?.error : undefined)
    if (error === undefined) return this.#former.problems()
    const reason = (error.cause instanceof Error ? error.cause : error).message.replace(/\.$/, '')
    return [
      ...this.#former.problems(),
      {
        code: 'archive-fails',
        severity: 'warning',
        subject: `replica ${selfId}`,
        says: `the archive of this replica fails (${reason}), so old files stay on its disk, and erasures wait`,
        action: 'check archive.location, the credentials and their permissions',
      },
    ]
  }

  async #move(): Promise<void> {
    const { trails, keepLeaves, former, logger } = this.#options
    // The credentials of a node may reach only its own folder, so this is no failure of the archive.
    const err = await this.#former.look(
      former?.() ?? [],
      trails().map(({ folder }) => folder),
      this.#stopping.signal,
    )
    if (err !== undefined) logger.debug({ err }, 'cannot look for the folders of former nodes in the archive')
    for (const { folder, trail, laterLeaves } of trails()) {
      const location = await this.#locationOf(folder)
      while (!this.#stopping.signal.aborted && (await trail.moveOldest(location, keepLeaves - laterLeaves))) continue
    }
  }

  async #locationOf(name: string): Promise<string> {
    const { location, selfId } = this.#options
    const folder = locationInArchive(location, selfId, name)
    if (!isAbsolute(location)) return folder
    // The top folder is never created, because it can be on a disk that is not mounted.
    for (const each of [join(location, selfId), folder]) if (!this.#made.has(each)) await makeFolder(each)
    this.#made.add(folder)
    return folder
  }

  /** Resolves when no file is being moved. */
  async idle(): Promise<void> {
    await this.#working
  }

  /**
   * Moves no further files. A move that is under way ends when its trail is closed, which does not wait for a silent
   * bucket.
   */
  stop(): Promise<void> {
    this.#stopping.abort()
    return Promise.resolve()
  }
}

async function makeFolder(folder: string): Promise<void> {
  try {
    await mkdir(folder)
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException
    if (code === 'EEXIST') return
    throw new CipherlogError(
      'ERR_UNAVAILABLE',
      `${folder} cannot be made (${code}); mount its disk, or correct archive.location.`,
      { cause },
    )
  }
}
