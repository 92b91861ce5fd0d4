/**
 * Searches server bytes for planted plaintext, names and keys. Each is searched for unchanged and in the encodings that
 * software often uses.
 */
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { unlessMissing } from '@cipherlog/core/files'
import { blockBytes, isZero } from '@cipherlog/storage'
import { ClassicLevel } from 'classic-level'

export interface Canary {
  /** Names the canary in the report: `content key`, `amount of row 7`. */
  readonly name: string
  readonly bytes: Uint8Array
}

export interface Sighting {
  readonly canary: string
  readonly encoding: string
  /** File, or database key in hex. */
  readonly where: string
  readonly offset: number
}

interface Needle {
  readonly canary: string
  readonly encoding: string
  readonly bytes: Buffer
}

/** A shorter canary would be found by chance. */
export const canaryBytesMin = 6

/** A text as a canary. */
export function textCanary(name: string, text: string): Canary {
  return { name, bytes: new TextEncoder().encode(text) }
}

function needlesOf({ name, bytes }: Canary): Needle[] {
  if (bytes.length < canaryBytesMin) throw new RangeError(`${name}: a canary has at least ${canaryBytesMin} bytes`)
  const raw = Buffer.from(bytes)
  const reversed = Buffer.from(raw).reverse()
  const needles: [string, Buffer][] = [
    ['as it is', raw],
    ['reversed', reversed],
    ['hex', Buffer.from(raw.toString('hex'))],
    ['upper-case hex', Buffer.from(raw.toString('hex').toUpperCase())],
  ]
  // Base64 has three alignments. Characters at the ends depend on their neighbours and are left out.
  for (const shift of [0, 1, 2]) {
    const text = Buffer.concat([Buffer.alloc(shift), raw])
      .toString('base64')
      .replace(/=+$/, '')
    const body = text.slice(shift === 0 ? 0 : 4, Math.floor((raw.length + shift) / 3) * 4)
    if (body.length < 6) continue
    needles.push([`base64+${shift}`, Buffer.from(body)])
    needles.push([`base64url+${shift}`, Buffer.from(body.replaceAll('+', '-').replaceAll('/', '_'))])
  }
  if (/^[\x20-\x7e]+$/.test(raw.toString('latin1')))
    needles.push(['UTF-16', Buffer.from(raw.toString('latin1'), 'utf16le')])
  return needles.map(([encoding, needle]) => ({ canary: name, encoding, bytes: needle }))
}

/** A search for the same canaries in many places. */
export function createSearch(canaries: readonly Canary[]): (haystack: Uint8Array, where: string) => Sighting[] {
  const needles = canaries.flatMap(needlesOf)
  const longest = Math.max(0, ...needles.map(({ bytes }) => bytes.length))
  return (haystack, where) => {
    // A write-ahead log ends with megabytes of zeros, and searching them for each canary would be slow.
    const length = Math.min(haystack.length, usedLength(haystack) + longest)
    const buffer = Buffer.from(haystack.buffer, haystack.byteOffset, length)
    return needles.flatMap(({ canary, encoding, bytes }) => {
      const offset = buffer.indexOf(bytes)
      return offset === -1 ? [] : [{ canary, encoding, where, offset }]
    })
  }
}

/** The length without whole blocks of zeros at the end. */
function usedLength(bytes: Uint8Array): number {
  let length = bytes.length
  while (length >= blockBytes && isZero(bytes.subarray(length - blockBytes, length))) length -= blockBytes
  return length
}

/** Searches bytes. */
export function searchBytes(haystack: Uint8Array, where: string, canaries: readonly Canary[]): Sighting[] {
  return createSearch(canaries)(haystack, where)
}

/** Searches every file below the folders. */
export async function searchFolders(
  folders: readonly string[],
  canaries: readonly Canary[],
): Promise<{ readonly sightings: Sighting[]; readonly files: number; readonly bytes: number }> {
  const search = createSearch(canaries)
  const sightings: Sighting[] = []
  let files = 0
  let bytes = 0
  for (const folder of folders) {
    for (const entry of await readdir(folder, { recursive: true, withFileTypes: true })) {
      if (!entry.isFile()) continue
      const path = join(entry.parentPath, entry.name)
      // A process may have removed the file since it was listed.
      const content = await unlessMissing(readFile(path))
      if (content === undefined) continue
      files++
      bytes += content.length
      sightings.push(...search(content, path))
    }
  }
  return { sightings, files, bytes }
}

/** Searches a stopped node's database record by record, because its files may hold records compressed or split. */
export async function searchDatabase(directory: string, canaries: readonly Canary[]): Promise<Sighting[]> {
  const database = new ClassicLevel<Uint8Array, Uint8Array>(directory, { keyEncoding: 'view', valueEncoding: 'view' })
  const search = createSearch(canaries)
  const sightings: Sighting[] = []
  await database.open({ createIfMissing: false })
  try {
    for await (const [key, value] of database.iterator()) {
      const where = `${directory}: ${Buffer.from(key).toString('hex')}`
      sightings.push(...search(key, where), ...search(value, where))
    }
  } finally {
    await database.close()
  }
  return sightings
}
