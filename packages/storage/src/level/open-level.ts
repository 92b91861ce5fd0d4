/**
 * The only place that opens LevelDB. The binding cannot make LevelDB verify its checksums
 * (https://github.com/Level/leveldown/issues/172). LevelDB then returns wrong pairs from a damaged table, and skips the damaged
 * batches of a log. A compaction gives the damage a fresh checksum, or ends the process with an assertion.
 *
 * Invariant: files are verified before LevelDB opens them, because opening can start a compaction.
 */
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { emptyBytes } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { ClassicLevel, type DatabaseOptions } from 'classic-level'
import { replaceFile } from '../disk/disk.ts'
import { createFileDisk } from '../disk/file-disk.ts'
import { readManifest, readRecords, verifyTable } from './level-formats.ts'

export type Level<Key = Uint8Array> = ClassicLevel<Key, Uint8Array>

/** `logs` leaves out the tables, and so takes no time per pair. `all` needs a database without compression. */
export type LevelCheck = 'all' | 'logs' | 'nothing'

/** A marker file. It keeps a finding of {@link scrubLevel}, whose table a compaction may replace before the next start. */
const damagedName = 'DAMAGED'

export class LevelDamage extends Error {
  readonly file: string
  readonly reason: string
  constructor(file: string, reason: string) {
    super(`${file} is damaged: ${reason}`)
    this.file = file
    this.reason = reason
  }
}

/** Opens or creates a database. @throws {@link LevelDamage}, and the errors of LevelDB and of the disk. */
export async function openLevel<Key = Uint8Array>(
  folder: string,
  check: LevelCheck,
  settings: DatabaseOptions<Key, Uint8Array> = {},
  signal?: AbortSignal,
): Promise<Level<Key>> {
  if (check !== 'nothing') await verifyLevel(folder, check, settings.createIfMissing !== false, signal)
  const level = new ClassicLevel<Key, Uint8Array>(folder, { keyEncoding: 'view', valueEncoding: 'view', ...settings })
  try {
    await level.open()
  } catch (error) {
    const cause = (error as Error).cause as NodeJS.ErrnoException | undefined
    throw check !== 'nothing' && cause?.code === 'LEVEL_CORRUPTION' ? new LevelDamage(folder, cause.message) : error
  }
  return level
}

/** Verifies the files of a closed database, and changes none. @throws {@link LevelDamage} */
export async function verifyLevel(
  folder: string,
  check: 'all' | 'logs',
  mayBeNew: boolean,
  signal?: AbortSignal,
): Promise<void> {
  const tables = await verifyLogs(folder, mayBeNew)
  for (const [number, size] of check === 'all' ? tables : []) {
    signal?.throwIfAborted()
    await verifyTableFile(folder, number, size)
  }
}

/**
 * Verifies the tables of an open database, and yields the size of each. It ends early if the database is closed.
 * @throws {@link LevelDamage}; the database then never opens again.
 */
export async function* scrubLevel(level: Level): AsyncGenerator<number> {
  const isOpen = (): boolean => level.status === 'open'
  for (const [number, size] of isOpen() ? tablesInUse(level) : []) {
    try {
      await verifyTableFile(level.location, number, size)
    } catch (error) {
      if (!isOpen()) return
      if (!(error instanceof LevelDamage)) throw error
      // A compaction has replaced the table.
      if (error.reason === missing && !tablesInUse(level).has(number)) continue
      await replaceFile(createFileDisk(level.location), damagedName, emptyBytes)
      throw error
    }
    if (!isOpen()) return
    yield size
  }
}

/** The sizes of the tables by number. LevelDB lists them in lines such as ` 17:123['a' .. 'd']`, and escapes line feeds in keys. */
export function tablesInUse(level: Pick<Level, 'getProperty'>): Map<number, number> {
  const lines = level.getProperty('leveldb.sstables').matchAll(/^ (\d+):(\d+)\[/gm)
  return new Map(Array.from(lines, ([, number, size]) => [Number(number), Number(size)]))
}

/**
 * The tables whose first and last keys both start with `prefix`: those two keys, by number. Keys are in their string form.
 * LevelDB does not escape a backslash, so a key that looks like an escape is misread, and the prefix is misread alike.
 */
export function tablesWithin(
  level: Pick<Level, 'getProperty'>,
  prefix: string,
): Map<number, readonly [string, string]> {
  const unescaped = (key: string): string =>
    key.replaceAll(/\\x([\da-f]{2})/g, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)))
  const lines = level
    .getProperty('leveldb.sstables')
    .matchAll(/^ (\d+):\d+\['(.*)' @ \d+ : \d \.\. '(.*)' @ \d+ : \d\]$/gm)
  const tables = lines.map(
    ([, number, first, last]) => [Number(number), [unescaped(first!), unescaped(last!)]] as const,
  )
  const start = unescaped(prefix)
  return new Map(tables.filter(([, keys]) => keys.every((key) => key.startsWith(start))))
}

/** Verifies the manifest and the logs, and returns the tables in use. A crash may have left other, unfinished tables. */
async function verifyLogs(folder: string, mayBeNew: boolean): Promise<Map<number, number>> {
  const names = (await unlessMissing(readdir(folder))) ?? []
  if (names.includes(damagedName)) throw new LevelDamage(folder, 'an earlier check found a damaged table')
  if (mayBeNew && !names.some((name) => /^(CURRENT|\d+\.(log|ldb))$/.test(name))) return new Map()
  const manifest = await parseFile(join(folder, 'CURRENT'), (bytes) => {
    if (!/^MANIFEST-\d+\n$/.test(bytes.toString())) throw new RangeError('it names no manifest')
    return bytes.toString().trim()
  })
  const { logNumber, tables } = await parseFile(join(folder, manifest), readManifest)
  const logs = names.filter((name) => /^\d+\.log$/.test(name) && Number.parseInt(name, 10) > logNumber)
  if (logNumber > 0) logs.push(nameOf(logNumber, 'log'))
  for (const name of logs) await parseFile(join(folder, name), readRecords)
  return tables
}

function verifyTableFile(folder: string, number: number, size: number): Promise<void> {
  return parseFile(join(folder, nameOf(number, 'ldb')), (table) => {
    if (table.length !== size) throw new RangeError(`it has ${table.length} bytes instead of ${size}`)
    verifyTable(table)
  })
}

const missing = 'the file is missing'

async function parseFile<T>(file: string, parse: (bytes: Buffer) => T): Promise<T> {
  try {
    return parse(await readFile(file))
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    if (code === 'ENOENT') throw new LevelDamage(file, missing)
    // A file system with checksums reports damage as EIO.
    throw error instanceof RangeError || code === 'EIO' ? new LevelDamage(file, message) : error
  }
}

const nameOf = (number: number, ending: string): string => `${String(number).padStart(6, '0')}.${ending}`
