/** Offline verification under Node: the whole main entry, trails in folders, and a verifier on threads. */
import { constants, type Dirent, type Stats } from 'node:fs'
import { lstat, open, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { CipherlogError, refuseUnknownOptions, sleep, systemClock } from '@cipherlog/core'
import { TileRuns } from './listing/tile-runs.ts'
import { packTableBytes, tableUpTo } from './packs.ts'
import { awaitPendingLeaves } from './running-node/pending-leaves.ts'
import { sourceError, type TrailFile, type TrailSource } from './trail-source.ts'

/** The limit for files that are neither full tiles nor packs, of which a node's trail has only a few. */
const otherFilesMax = 2_000_000
/** A running node writes only to the newest files of a row, so their sizes are fixed by the listing. */
const growingFilesMax = 2

/**
 * Links are not followed, and a pipe or device in the place of a file does not block the audit. Windows has neither
 * flag.
 */
// In the types these are numbers; on Windows they are undefined.
const openFlags =
  constants.O_RDONLY |
  ((constants.O_NOFOLLOW as number | undefined) ?? 0) |
  ((constants.O_NONBLOCK as number | undefined) ?? 0)

/** A running node replaces these files with each checkpoint. The tiles that it writes later cover the notes too. */
const notes = ['checkpoint.witnessed', 'checkpoint', 'policy-chain']
const isPartialTile = (path: string): boolean => /\.p\/\d+$/.test(path)
const isPack = (path: string): boolean => /^tile\/(?:bundle|body)\//.test(path)
/** Further files are read when the audit needs them. */
const heldBytesMax = 16 * 1024 * 1024
const listingsMax = 8
/** A file grows by whole pages of 4,096 bytes while it is written. A full tile of hashes has two. */
const mayGrow = (path: string, bytes: number): boolean =>
  bytes % 4096 === 0 && (path.startsWith('tile/entries/') || (/^tile\/\d/.test(path) && bytes < 8192))
/** How long a busy node may take from creating a tile to its first page, and from one page to the next. */
const firstPageMs = 2000
const nextPageMs = 100

/**
 * A trail in `directory`. A node may go on writing to it: the files that it replaces are read with the listing, and a pack that
 * grows is shown as it was listed. The listing waits up to five seconds for leaves that the node has signed and not yet published.
 */
export function trailDirectory(directory: string): TrailSource {
  const folder = filesIn(directory)
  let held = new Map<string, Uint8Array>()
  const packBytes = new Map<string, number>()
  return {
    reopen: () => Promise.resolve(trailDirectory(directory)),
    async list(options = {}) {
      refuseUnknownOptions('list', options, { runs: true })
      const { runs = false } = options
      await awaitPendingLeaves(directory)
      for (let listings = 1; ; listings++) {
        held = new Map()
        let room = heldBytesMax
        const hold = async (path: string, bytes: number | undefined): Promise<boolean> => {
          if (bytes === undefined || bytes > room) return bytes !== undefined
          room -= bytes
          try {
            held.set(path, await folder.read(path, 0, bytes))
          } catch (error) {
            // The audit reports a file that stays unreadable.
            if (!(error instanceof CipherlogError)) throw error
          }
          return held.has(path)
        }
        let isWhole = true
        for (const path of notes) {
          const bytes = await sizeOf(join(directory, path))
          if (bytes === undefined) continue
          isWhole &&= (await hold(path, bytes)) && bytes === (await sizeOf(join(directory, path)))
        }
        const { others, full } = await folder.list(async ({ path, bytes }) => {
          if (path.endsWith('.p') || isPartialTile(path)) isWhole = (await hold(path, bytes)) && isWhole
        })
        if (!isWhole && listings < listingsMax) continue
        const tiles = await full.listing(runs ? growingFilesMax : Infinity)
        for (const { path, bytes } of tiles) if (isPack(path) && bytes !== undefined) packBytes.set(path, bytes)
        return [...others.map(({ path, bytes }) => ({ path, bytes: held.get(path)?.length ?? bytes })), ...tiles]
      }
    },
    async read(path, start, length) {
      const bytes = held.get(path)?.slice(start, start + length) ?? (await folder.read(path, start, length))
      const listed = start === 0 && length === packTableBytes ? packBytes.get(path) : undefined
      const hasGrown = listed !== undefined && ((await sizeOf(join(directory, path))) ?? 0) > listed
      return hasGrown ? tableUpTo(bytes, listed) : bytes
    },
  }
}

function filesIn(directory: string) {
  const locate = (path: string): string => join(directory, ...path.split('/'))
  const sizeIn = (path: string): Promise<number | undefined> => sizeOnceWritten(path, locate(path))
  return {
    /** @param onOther - gets each file that is neither a full tile nor a pack, as soon as it is found. */
    async list(onOther: (file: TrailFile) => Promise<void>): Promise<{ others: TrailFile[]; full: TileRuns }> {
      const others: TrailFile[] = []
      const full = new TileRuns()
      const pending = ['']
      for (let folder = pending.pop(); folder !== undefined; folder = pending.pop()) {
        const names = await namesIn(locate(folder), folder)
        if (names === undefined) {
          others.push({ path: folder, bytes: undefined })
          await onOther(others.at(-1)!)
          continue
        }
        for (const entry of names) {
          const path = folder === '' ? entry.name : `${folder}/${entry.name}`
          if (entry.isDirectory()) pending.push(path)
          else if (!entry.isFile() || !full.add(path, 1, sizeIn)) {
            others.push({ path, bytes: entry.isFile() ? await sizeIn(path) : undefined })
            await onOther(others.at(-1)!)
          }
          if (others.length > otherFilesMax)
            throw sourceError(
              directory,
              `holds more than ${otherFilesMax} files besides full tiles and packs, so it is not a trail`,
            )
        }
      }
      return { others, full }
    },
    async read(path: string, start: number, length: number): Promise<Uint8Array> {
      try {
        const file = await open(locate(path), openFlags)
        try {
          if (!(await file.stat()).isFile()) throw sourceError(path, 'is no longer a regular file')
          const bytes = new Uint8Array(length)
          let at = 0
          while (at < length) {
            const { bytesRead } = await file.read(bytes, at, length - at, start + at)
            if (bytesRead === 0) throw sourceError(path, 'became shorter while it was read')
            at += bytesRead
          }
          return bytes
        } finally {
          await file.close()
        }
      } catch (error) {
        throw unreadable(path, error)
      }
    },
  }
}

/** Names in a folder, in the order that keeps tiles in runs; undefined if a folder below the trail's root cannot be listed. */
async function namesIn(location: string, folder: string): Promise<Dirent[] | undefined> {
  try {
    return (await readdir(location, { withFileTypes: true })).sort((a, b) => (a.name < b.name ? -1 : 1))
  } catch (error) {
    // Without its root there is no trail. Any other folder that cannot be listed is reported.
    if (folder === '') throw unreadable(location, error)
    if (systemCode(error) === undefined) throw error
    return undefined
  }
}

/** A node writes a tile under its final name, so this waits while a new tile may still be empty or half written. */
async function sizeOnceWritten(path: string, location: string): Promise<number | undefined> {
  const deadline = systemClock.now() + firstPageMs
  for (;;) {
    const now = systemClock.now()
    const stats = await statsOf(location)
    if (stats === undefined || !mayGrow(path, stats.size) || now > deadline) return stats?.size
    // Unlike the time of modification, this one cannot be set by the archive that a trail came in.
    if (Math.abs(now - stats.ctimeMs) > (stats.size === 0 ? firstPageMs : nextPageMs)) return stats.size
    await sleep(systemClock, 5)
  }
}

const sizeOf = async (location: string): Promise<number | undefined> => (await statsOf(location))?.size

/** Undefined unless it is a regular file. */
async function statsOf(location: string): Promise<Stats | undefined> {
  try {
    const stats = await lstat(location)
    return stats.isFile() ? stats : undefined
  } catch (error) {
    if (systemCode(error) === undefined) throw error
    return undefined
  }
}

function unreadable(path: string, error: unknown): unknown {
  const code = systemCode(error)
  return error instanceof CipherlogError || code === undefined
    ? error
    : sourceError(path, `cannot be read (${code})`, error)
}

/** The operating system's code, such as `ENOENT`. */
function systemCode(error: unknown): string | undefined {
  return error instanceof Error && 'syscall' in error && 'code' in error ? String(error.code) : undefined
}

export { createWorkerVerifier } from '@cipherlog/proof/worker'
export {
  auditTrail,
  rebuildState,
  trailFiles,
  type AcceptedGaps,
  type AuditedGroup,
  type AuditedLeaf,
  type AuditGap,
  type AuditOptions,
  type AuditProgress,
  type AuditRemark,
  type AuditReport,
  type AuditWatchers,
  type ErasureEntry,
  type FindingCode,
  type KeyEventEntry,
  type LossEntry,
  type QuarantineEntry,
  type RebuiltState,
  type RestoreEntry,
  type RevocationEntry,
  type TimelineClient,
  type TimelineEntry,
  type TimelineFacts,
  type TrailFile,
  type TrailSource,
} from './index.ts'
