/** Opens an archive by its location: the path of a folder, or the URL of a bucket. */
import { createFileDisk } from '../disk/file-disk.ts'
import { type Archive, folderArchive } from './archive.ts'
import { readCredentials } from './s3/credentials.ts'
import { s3Archive } from './s3/s3-archive.ts'
import { withoutZeros } from './without-zeros.ts'

/**
 * @param location - an absolute path, or `https://host/bucket/prefix`. No request is made yet.
 * @param signal - ends the requests to a bucket.
 */
export function openArchive(location: string, signal?: AbortSignal): Archive {
  if (!isBucket(location)) return folderArchive(createFileDisk(location), location)
  return withoutZeros(s3Archive({ url: location, credentials: readCredentials, signal }), location)
}

const isBucket = (location: string): boolean => /^https?:\/\//.test(location)
