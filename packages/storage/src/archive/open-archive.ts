/** Opens an archive by its name: the path of a folder, or the URL of a bucket. */
import { createFileDisk } from '../disk/file-disk.ts'
import { type Archive, folderArchive } from './archive.ts'
import { readCredentials } from './s3/credentials.ts'
import { s3Archive } from './s3/s3-archive.ts'
import { withoutZeros } from './without-zeros.ts'

/**
 * @param place - an absolute path, or `https://host/bucket/prefix`. Nothing is asked yet.
 * @param signal - ends the requests to a bucket.
 */
export function openArchive(place: string, signal?: AbortSignal): Archive {
  if (!isBucket(place)) return folderArchive(createFileDisk(place), place)
  return withoutZeros(s3Archive({ url: place, credentials: readCredentials, signal }), place)
}

export const isBucket = (place: string): boolean => /^https?:\/\//.test(place)
