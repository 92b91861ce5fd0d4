/** Opens an archive or a mirror by its location: the path of a folder, or the URL of a bucket. */
import { dirname } from 'node:path'
import { systemClock } from '@cipherlog/core'
import { createFileDisk } from '../disk/file-disk.ts'
import { type Archive, folderArchive } from './archive.ts'
import { ArchivedDisk } from './archived-disk.ts'
import { readCredentials } from './s3/credentials.ts'
import { s3Archive } from './s3/s3-archive.ts'
import { timedMount } from './timed-archive.ts'
import { TrailMirror } from './trail-mirror.ts'
import { withoutZeros } from './without-zeros.ts'

/** By parent folder, which the archives of all logs of a node share. */
const mounts = new Map<string, ReturnType<typeof timedMount>>()

/**
 * @param location - an absolute path, or `https://host/bucket/prefix`. No request is made yet.
 * @param signal - ends the requests to a bucket.
 */
export function openArchive(location: string, signal?: AbortSignal): Archive {
  if (isBucket(location))
    return withoutZeros(s3Archive({ url: location, credentials: readCredentials, signal }), location)
  const timed = mounts.get(dirname(location)) ?? timedMount(systemClock)
  mounts.set(dirname(location), timed)
  return timed(folderArchive(createFileDisk(location), location), location)
}

/** As {@link openArchive}, in a bucket. */
export function openMirror(url: string, signal: AbortSignal): TrailMirror {
  // Without this, a browser or a CDN may pair a new checkpoint with an old pack.
  return new TrailMirror(s3Archive({ url, credentials: readCredentials, signal, cacheControl: 'no-cache' }))
}

const isBucket = (location: string): boolean => /^https?:\/\//.test(location)

/** The disk of the trail in `directory`, also for old files in an archive. */
export function archivedDisk(directory: string): Promise<ArchivedDisk> {
  return ArchivedDisk.open(createFileDisk(directory), openArchive)
}
