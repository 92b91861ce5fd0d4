/** Damages the files of a backup, as a disk or an interrupted upload does. */
import { cpSync, existsSync, lstatSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Prng } from '@cipherlog/testkit'

const ways = ['zeros', 'zeroed body', 'bit', 'missing', 'short', 'stale', 'stale folder', 'missing folder'] as const
/** No restore reads these files of a node or a follower. */
const isUnread = /^(?:\.|lock)|index|LOG|LOCK|signed-head|tidy|left|scrub|statements/
const blockBytes = 4096

export function change(file: string, edit: (bytes: Buffer) => Uint8Array): void {
  writeFileSync(file, edit(readFileSync(file)))
}

/** The bytes of one leaf within a pack. */
export function partOf(pack: Buffer, slot: number): Buffer {
  if (pack.length < 2048) return pack.subarray(0, 0)
  const offset = pack.readUInt32BE(8 * slot)
  return pack.subarray(offset, offset + pack.readUInt32BE(8 * slot + 4))
}

/** Replaces a file or folder by that of an older backup, which may not have had it. */
export function makeStale(folder: string, older: string, name: string): void {
  rmSync(join(folder, name), { recursive: true })
  if (existsSync(join(older, name))) cpSync(join(older, name), join(folder, name), { recursive: true })
}

/**
 * @param older - an earlier backup of the same kind.
 * @param groups - in the order of the workload, because their ids differ from run to run.
 * @returns a description.
 */
export function damage(random: Prng, folder: string, older: string, groups: readonly string[]): string {
  const way = random.pick(ways)
  const stable = (name: string): string => groups.reduce((text, group, i) => text.replace(group, String(i)), name)
  const fits = (name: string): boolean => {
    if (way.endsWith('folder')) return /^(?:trail|envelopes|bases|groups\/\w+)$/.test(name)
    if (!lstatSync(join(folder, name)).isFile() || isUnread.test(name)) return false
    if (way === 'stale')
      return !existsSync(join(older, name)) || !readFileSync(join(older, name)).equals(readFileSync(join(folder, name)))
    return way !== 'zeroed body' || name.includes('tile/body/')
  }
  const names = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter(fits)
  names.sort((a, b) => stable(a).localeCompare(stable(b)))
  // Each sort of file is equally likely, so that the only manifest is hit as often as the many tiles.
  const sorts = Map.groupBy(names, (name) => name.replace(/^groups\/\w+\/|\.p\/|[\da-f]{32,}|\d+/g, ''))
  const name = random.pick(random.pick([...sorts.values()]))
  const [file, share, bit] = [join(folder, name), random.between(0, 999) / 1000, 1 << random.between(0, 7)]
  if (way.startsWith('missing')) rmSync(file, { recursive: true })
  else if (way.startsWith('stale')) makeStale(folder, older, name)
  else {
    change(file, (bytes) => {
      // A write-ahead log ends with zeros that hold nothing.
      const at = Math.floor(share * (bytes.findLastIndex((byte) => byte !== 0) + 1))
      if (way === 'short') return bytes.subarray(0, at)
      const parts = Array.from({ length: 256 }, (_, slot) => partOf(bytes, slot)).filter(({ length }) => length > 0)
      if (way === 'bit') bytes[at]! ^= bit
      else if (way === 'zeroed body' && parts.length > 0) parts[Math.floor(share * parts.length)]!.fill(0)
      else
        bytes
          .subarray(at - (at % blockBytes))
          .subarray(0, blockBytes)
          .fill(0)
      return bytes
    })
  }
  return `${way} at ${share} of ${stable(name)}`
}
