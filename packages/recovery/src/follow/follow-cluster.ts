/** The loop of `cipherlog backup --follow` (docs/operating/backup.md "Back up continuously"). */
import { join } from 'node:path'
import { createFolder } from '@cipherlog/common/files'
import { BoundedCache, CipherlogError, equalBytes, errorCode, sleep, systemClock } from '@cipherlog/core'
import { withLock } from '@cipherlog/core/lock'
import { rootFromTiles } from '@cipherlog/merkle/tree'
import { requireNamedFiles } from '../backup/named-files.ts'
import { ClusterViewer, titleOf, type ClusterView } from './cluster-view.ts'
import { FollowedFolder, lockName } from './followed-folder.ts'
import { Nodes, type FollowedNode } from './nodes.ts'
import { Rounds } from './rounds.ts'
import { Upkeep } from './upkeep/upkeep.ts'

const roundMs = 1_000
/** Busy groups take turns to publish, up to ten seconds apart. The follower asks all of them in every second round. */
const publishEveryMs = 1_500
const retryMs = 100
const lagMsMax = 10_000
/** A single run gives up if it gets no further for this long. */
const stallMsMax = 30_000
const repeatWarningMs = 600_000

export interface FollowOptions {
  /** The id that the user trusts. */
  readonly cluster: Uint8Array
  /** Makes new connections to all nodes that answer. */
  readonly connect: () => Promise<readonly FollowedNode[]>
  readonly historyMs?: number | undefined
  /** Ends once the folder has every write and erasure from before the call. */
  readonly once: boolean
  readonly signal: AbortSignal
  /** Called when the folder has caught up, at first and after each time that it has fallen behind. */
  readonly onCurrent: (state: Followed) => void
  readonly warn: (sentence: string) => void
}

export interface Followed {
  /** The folder has every write that was acknowledged before this time, in milliseconds. */
  readonly completeUntil: number
  readonly keptSince: number
  readonly leaves: number
}

/** @throws CipherlogError `ERR_LOCKED`; with `once` also `ERR_UNAVAILABLE`, `ERR_BACKUP_TRAIL`. Errors of the disk end it too. */
export async function followCluster(path: string, options: FollowOptions): Promise<void> {
  const warnedAt = new BoundedCache<string, number>(256)
  const warn = (sentence: string): void => {
    if (performance.now() - (warnedAt.get(sentence) ?? -Infinity) < repeatWarningMs) return
    warnedAt.set(sentence, performance.now())
    options.warn(sentence)
  }
  const nodes = new Nodes(options.connect, warn)
  const interrupt = (): void => void nodes.close()
  options.signal.addEventListener('abort', interrupt)
  try {
    await nodes.connect().catch((error: unknown) => {
      // A service may start before the nodes.
      if (options.once || !['ERR_UNAVAILABLE', 'ERR_TIMEOUT'].includes(errorCode(error) ?? '')) throw error
      warn((error as Error).message)
    })
    await createFolder(path, 0o700)
    await withLock(join(path, lockName), async (requireLock) => {
      const folder = await FollowedFolder.open(path, options.cluster, options.historyMs, requireLock, nodes)
      try {
        for (;;) {
          const end = await followUntilRestore(folder, nodes, options, warn)
          if (end === 'ended') break
          const aside = await folder.setAside(end.restoredAt)
          if (aside !== undefined)
            warn(
              `After a restore, everything is copied again. The earlier backup stays in ${aside} for the period of --history, and no erasure reaches it.`,
            )
        }
      } finally {
        await folder.close()
      }
    })
  } catch (error) {
    throw errorCode(error) === 'ERR_STORAGE_FAILED' ? failureOfFolder(path, error as CipherlogError) : error
  } finally {
    options.signal.removeEventListener('abort', interrupt)
    await nodes.close()
  }
}

/** The stores word their errors for a node, whose operator would look at the wrong disk. */
function failureOfFolder(path: string, cause: CipherlogError): CipherlogError {
  const advice = cause.message.replace('this node', 'the backup')
  return new CipherlogError(cause.code, `The backup in ${path} cannot be written. ${advice}`, {
    cause,
    details: { ...cause.details, path },
  })
}

/** The time of this host, within the minute after the newest signatures. It decides when a backup that is set aside is deleted. */
function timeNear({ rootNote }: ClusterView): number {
  const signedAt = rootNote.cosignedAtSeconds * 1000
  return Math.min(Math.max(Date.now(), signedAt), signedAt + 60_000)
}

async function followUntilRestore(
  folder: FollowedFolder,
  nodes: Nodes,
  options: FollowOptions,
  warn: FollowOptions['warn'],
): Promise<{ readonly restoredAt: number } | 'ended'> {
  const { cluster, once, signal, onCurrent } = options
  const viewer = new ClusterViewer(cluster, nodes)
  const rounds = new Rounds({ folder, nodes, viewer, warn })
  const upkeep = await Upkeep.open({ folder, nodes, once, signal, warn })
  const startedAt = Date.now()
  let state: 'starting' | 'current' | 'behind' = 'starting'
  let waitedMs = 0
  let publishAt = 0
  try {
    for (let round = 1; !signal.aborted; round++) {
      const [time, start] = [Date.now(), performance.now()]
      const found = await viewer.look()
      const isOlder = found !== undefined && found.policy.generation < (folder.manifest.followed.generation ?? 0)
      if (isOlder) warn('The nodes that answer are from before a restore that the backup has, so they are ignored.')
      const view = isOlder || (found && isStale(folder, found)) ? undefined : found
      if (view === undefined || lacksNode(view, nodes)) nodes.reconnect()
      if (view !== undefined && isRestored(folder, view)) return { restoredAt: timeNear(view) }
      if (view !== undefined && view.logs.at(-1) !== view.root && start >= publishAt) {
        publishAt = start + publishEveryMs
        for (const node of nodes.all) void nodes.request(node, '/follow/publish', { method: 'POST' })
      }
      const isSettled = view === undefined || ((await upkeep.unlessDamaged(rounds.run(view, { round, time }))) ?? true)
      const lagMs = Math.max(0, Date.now() - (folder.manifest.time || startedAt))
      const isTidy = view !== undefined && isSettled && (await upkeep.run(view, round, rounds.complete?.round))
      // Neither a first copy that is restarted again and again, nor a damaged folder, may look like a backup.
      const ageMs = Math.max(0, Date.now() - folder.manifest.time)
      const told = upkeep.isWhole
        ? nodes.all.map((node) => nodes.request(node, `/follow/lag/${ageMs}`, { method: 'POST' }))
        : []
      if (once && isTidy && upkeep.damage !== undefined) throw new CipherlogError('ERR_BACKUP_TRAIL', upkeep.damage)
      if (upkeep.isWhole && (once ? isTidy : lagMs <= lagMsMax && state !== 'current')) {
        if (once) await Promise.all(told)
        if (once) requireNamedFiles(folder.path, rounds.usersWithoutFile)
        state = 'current'
        const { time: completeUntil, followed, logs } = folder.manifest
        onCurrent({
          completeUntil,
          keptSince: followed.keptSince,
          leaves: logs.reduce((sum, { size }) => sum + size, 0),
        })
        if (once) return 'ended'
      }
      const cause =
        view === undefined || rounds.slowest === undefined
          ? 'no node gives a valid answer'
          : `it waits for ${titleOf(rounds.slowest)}`
      const advice =
        upkeep.damage ??
        (found && !isOlder && !view ? await whyShorter(folder, found) : `${cause}. Check \`cipherlog status\`.`)
      if (once && waitedMs > stallMsMax)
        throw new CipherlogError('ERR_UNAVAILABLE', `The backup is not complete: ${advice}`)
      if (state !== 'behind' && Math.min(lagMs, Date.now() - startedAt) > lagMsMax && !once && !signal.aborted) {
        state = 'behind'
        options.warn(`The backup is more than ${lagMsMax / 1000} seconds behind: ${advice}`)
      }
      await sleep(systemClock, Math.max(retryMs, isSettled ? start + roundMs - performance.now() : 0))
      waitedMs += Math.min(roundMs, performance.now() - start)
    }
    if (once)
      throw new CipherlogError('ERR_UNAVAILABLE', 'The backup was interrupted; run the command again to continue it.')
    return 'ended'
  } finally {
    await upkeep.close()
  }
}

const lacksNode = ({ logs }: ClusterView, { all }: Nodes): boolean =>
  logs.some(
    ({ end, members }) =>
      !end && members.members.some(({ tlsKey }) => !all.some((node) => equalBytes(node.tlsKey, tlsKey))),
  )

/** The view of a node that lags may lack logs that the folder has. */
const isStale = ({ manifest: { followed } }: FollowedFolder, { policy, root, rootNote }: ClusterView): boolean =>
  policy.generation === followed.generation && rootNote.size < (followed.copied[root.folder]?.size ?? 0)

async function whyShorter(
  folder: FollowedFolder,
  { root, rootNote: { size, rootHash } }: ClusterView,
): Promise<string> {
  const { trail } = await folder.copyOf(root)
  const own = await rootFromTiles(size, (level, index, width) => trail.readTile(level, index, width))
  const cause = equalBytes(own, rootHash)
    ? `the nodes that answer have only ${size} of its ${trail.size} leaves, so they lag, or the log was set back`
    : 'the nodes have signed other leaves than it has, so the log has forked'
  return `${cause}. Keep the folder. If the loss is accepted, begin a new series in a new folder.`
}

/** Whether operators have restored the cluster, or have ended a group before the end of its copy. */
function isRestored(folder: FollowedFolder, { policy, logs }: ClusterView): boolean {
  const { generation = policy.generation, copied } = folder.manifest.followed
  return (
    generation !== policy.generation ||
    logs.some((log) => (copied[log.folder]?.size ?? 0) > (log.end?.treeSize ?? Infinity))
  )
}
