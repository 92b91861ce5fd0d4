/** Offline verification under Node: the whole main entry, trails in folders, and a verifier on threads. */
import { constants, type Dirent } from 'node:fs'
import { lstat, open, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { CipherlogError } from '@cipherlog/core'
import { sourceError, type TrailFile, type TrailSource } from './trail-source.ts'

/** Largest number of files that are listed. A trail of 100 million leaves has fewer. */
const filesMax = 2_000_000

/**
 * Links are not followed, and a pipe or device in the place of a file does not block the audit. Windows has neither
 * flag.
 */
// In the types these are numbers; on Windows they are undefined.
const openFlags =
  constants.O_RDONLY |
  ((constants.O_NOFOLLOW as number | undefined) ?? 0) |
  ((constants.O_NONBLOCK as number | undefined) ?? 0)

/** A trail in `directory`. */
export function trailDirectory(directory: string): TrailSource {
  const locate = (path: string): string => join(directory, ...path.split('/'))
  return {
    async list() {
      const files: TrailFile[] = []
      const pending = ['']
      for (let folder = pending.pop(); folder !== undefined; folder = pending.pop()) {
        const names = await namesIn(locate(folder), folder)
        if (names === undefined) {
          files.push({ path: folder, bytes: undefined })
          continue
        }
        for (const entry of names) {
          const path = folder === '' ? entry.name : `${folder}/${entry.name}`
          if (entry.isDirectory()) pending.push(path)
          else files.push({ path, bytes: entry.isFile() ? await sizeOf(locate(path)) : undefined })
          if (files.length > filesMax)
            throw sourceError(directory, `holds more than ${filesMax} files, so it is not a trail`)
        }
      }
      return files
    },
    async read(path, start, length) {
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

/** Names in a folder; undefined if a folder below the trail's root cannot be listed. */
async function namesIn(location: string, folder: string): Promise<Dirent[] | undefined> {
  try {
    return await readdir(location, { withFileTypes: true })
  } catch (error) {
    // Without its root there is no trail. Any other folder that cannot be listed is reported.
    if (folder === '') throw unreadable(location, error)
    if (systemCode(error) === undefined) throw error
    return undefined
  }
}

async function sizeOf(location: string): Promise<number | undefined> {
  try {
    const stats = await lstat(location)
    return stats.isFile() ? stats.size : undefined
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
  type AuditedGroup,
  type AuditedLeaf,
  type AuditOptions,
  type AuditProgress,
  type AuditRemark,
  type AuditReport,
  type AuditWatchers,
  type FindingCode,
  type RebuiltState,
  type TrailFile,
  type TrailSource,
} from './index.ts'
