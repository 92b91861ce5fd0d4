/**
 * The state store on LevelDB, with one database for each generation of the state:
 *
 * ```
 * generation    number of the active database, in decimal, and a line feed; 0 if the file is missing
 * 0/ 1/ …       databases; inactive ones are removed at the next start
 * joined/       another state from which some ranges are read, until they are copied (joined-backend.ts)
 * ```
 *
 * A snapshot replaces the whole state, which may have gigabytes. So it gets a database of its own, which is written in
 * bounded batches and becomes active when one small file is replaced. A single batch that deletes and writes
 * everything would have to fit into memory, and the old state would stay on disk until LevelDB compacts it.
 *
 * Compression is off. With Snappy a test could not find planted plaintext in the files of a server.
 */
import path from 'node:path'
import { compareBytes, plainBytes, systemClock, utf8 } from '@cipherlog/core'
import { createDirectory, createFileDisk } from '../disk/file-disk.ts'
import { type Disk, removeFolder, replaceFile } from '../disk/disk.ts'
import { copyLevel } from './copy-level.ts'
import { StateDamagedError, StorageFailedError } from '../errors.ts'
import {
  type Level,
  type LevelCheck,
  LevelDamage,
  openLevel,
  scrubLevel,
  tablesInUse,
  tablesWithin,
} from '../level/open-level.ts'
import { JoinedBackend, joinedKey, takenAtOnce, wholeRanges } from './joined-backend.ts'
import { bytesOfKey, keyOfBytes, offHeap } from './keys.ts'
import { batchBytesMax, OpenIterators } from './open-iterators.ts'
import { OverlayStateStore, type StateBackend } from './overlay-state-store.ts'
import { ReplacedKeys } from './replaced-keys.ts'
import { type KeyRange, type StateStore, stateKeyBytesMax } from './state-store.ts'

const generationPath = 'generation'
const joinedPath = 'joined'
/** LevelDB's smallest tables, because an erasure rewrites whole ones. 2 GB of them may be open. */
const tableSettings = { maxFileSize: 1024 * 1024, maxOpenFiles: 2000 }
/** The compaction of one key also rewrites its neighbours: LevelDB lets a table overlap ten tables of the next level. */
const keyCompactionBytes = 10 * tableSettings.maxFileSize
/** After this many merges that have missed a table, a purge leaves it to the next call. */
const mergesMax = 3

/**
 * Verifies the checksums of the store in `directory` and opens it, or creates it.
 * @param options.isFreshCopy - skips the tables, which it shares with an open store. Writers wait for such a copy in a split.
 * @throws `ERR_STATE_DAMAGED`; `ERR_STORAGE_FAILED`, also if another process has it open.
 */
export async function createLevelStateStore(directory: string, { isFreshCopy = false } = {}): Promise<StateStore> {
  const check = isFreshCopy ? 'logs' : 'all'
  try {
    await createDirectory(directory)
    const disk = createFileDisk(directory)
    const generation = await readGeneration(directory)
    // The kernel's lock on this database keeps other processes from removing the databases beside it.
    const level = await openDatabase(directory, generation, check, generation === 0)
    for (const { name } of await disk.list('')) {
      if (/^\d+$/.test(name) && name !== String(generation)) await removeFolder(disk, name)
    }
    const own = levelBackend({ directory, disk, generation, level })
    const isJoined = own.get(joinedKey) !== undefined
    if (!isJoined) await removeFolder(disk, joinedPath)
    await disk.syncDirectory('')
    return new OverlayStateStore(isJoined ? await joinedBackend(own, disk, directory, check) : own)
  } catch (cause) {
    if (cause instanceof LevelDamage) throw new StateDamagedError(cause)
    throw new StorageFailedError(`the state store in ${directory}`, cause)
  }
}

async function joinedBackend(
  own: StateBackend,
  disk: Disk,
  directory: string,
  check: LevelCheck,
): Promise<StateBackend> {
  const other = await openBackend(path.join(directory, joinedPath), check).catch(async (error: unknown) => {
    await own.close()
    throw error
  })
  return new JoinedBackend(own, other, {
    remove: () => removeFolder(disk, joinedPath),
    async copyTo(location) {
      if (typeof location !== 'string') throw new TypeError('a state on disk can only be copied into a folder')
      await createDirectory(location)
      const names = (await createFileDisk(location).list('')).map(({ name }) => name)
      if (names.some((name) => name !== joinedPath)) return false
      await other.copyTo(path.join(location, joinedPath))
      return true
    },
  })
}

/** Opens a state that is not open. It may itself be joined with another one. */
async function openBackend(directory: string, check: LevelCheck): Promise<StateBackend> {
  const disk = createFileDisk(directory)
  const generation = await readGeneration(directory)
  const own = levelBackend({ directory, disk, generation, level: await openDatabase(directory, generation, check) })
  return own.get(joinedKey) === undefined ? own : joinedBackend(own, disk, directory, check)
}

/**
 * Joins two states that are not open: the one in `directory` gets the pairs of another one in some ranges, instead of
 * its own. It costs no time per pair, because those are copied later ({@link StateStore.takeOver}).
 * @param write - writes the other state, which no one may change, into the folder that it gets.
 */
export async function joinLevelStates(
  directory: string,
  ranges: readonly KeyRange[],
  write: (folder: string) => Promise<void>,
): Promise<void> {
  try {
    const disk = createFileDisk(directory)
    // A state can be joined with only one other, so an earlier join is finished first.
    if ((await disk.list('')).some(({ name }) => name === joinedPath)) {
      const joined = await openBackend(directory, 'logs')
      while ((await joined.takeOver?.(takenAtOnce)) === true);
      await joined.close()
      await removeFolder(disk, joinedPath)
    }
    await write(path.join(directory, joinedPath))
    const own = await openBackend(directory, 'logs')
    await own.write([[keyOfBytes(joinedKey), wholeRanges(ranges)]])
    await own.close()
  } catch (cause) {
    throw new StorageFailedError(`the state store in ${directory}`, cause)
  }
}

/** The folder of the active LevelDB database. */
export async function stateDatabase(directory: string): Promise<string> {
  return path.join(directory, String(await readGeneration(directory)))
}

async function readGeneration(directory: string): Promise<number> {
  const bytes = await createFileDisk(directory).readFile(generationPath)
  if (bytes === undefined) return 0
  const text = keyOfBytes(bytes)
  // The file is first written for generation 1.
  if (!/^[1-9]\d{0,14}\n$/.test(text))
    throw new LevelDamage(path.join(directory, generationPath), 'it names no database')
  return Number(text)
}

function openDatabase(
  directory: string,
  generation: number,
  check: LevelCheck,
  createIfMissing = false,
): Promise<Level> {
  return openLevel(path.join(directory, String(generation)), check, {
    compression: false,
    createIfMissing,
    ...tableSettings,
  })
}

interface LevelDatabase {
  readonly directory: string
  readonly disk: Disk
  readonly generation: number
  readonly level: Level
}

function levelBackend({ directory, disk, generation, level }: LevelDatabase): StateBackend {
  const iterators = new OpenIterators(systemClock)
  const replaced = new ReplacedKeys()
  let writing: Promise<void> | undefined
  return {
    get(key) {
      const value = level.getSync(offHeap(key))
      return value === undefined ? undefined : plainBytes(value)
    },
    iterate(prefix, after = new Uint8Array(0), expected) {
      const start = after.length > 0 && compareBytes(after, prefix) >= 0 ? { gt: after } : { gte: prefix }
      // An iterator reads the state at the time when it was made. So it is made here and not at the first step.
      const iterator = level.iterator({ ...start, ...upperBound(prefix), highWaterMarkBytes: batchBytesMax })
      return iterators.read(iterator, expected)
    },
    async *scrub() {
      try {
        yield* scrubLevel(level)
      } catch (cause) {
        throw cause instanceof LevelDamage
          ? new StateDamagedError(cause)
          : new StorageFailedError(`the state store in ${directory}`, cause)
      }
    },
    async purge(prefix) {
      const { ranges, done } = replaced.begin(keyOfBytes(prefix))
      if (ranges.length === 0) return true
      // A write that began before the first purge lists nothing. Its caller gets its error.
      await Promise.allSettled([writing])
      if (!(await iterators.haveEnded())) return false
      const isWholeCheaper =
        (ranges.length - 1) * keyCompactionBytes > (await level.approximateSize(prefix, endOf(prefix)))
      for (const range of isWholeCheaper ? [prefix] : ranges.map(bytesOfKey))
        if (!(await rewriteTables(level, range))) return false
      // Iterators that were opened meanwhile keep the old tables.
      if (!(await iterators.haveEnded())) return false
      // LevelDB deletes unused tables only after a compaction. No table has this key, so none is written.
      await level.compactRange(behindAllKeys, behindAllKeys)
      done()
      return true
    },
    async write(changes) {
      const batch = level.batch()
      const replacing: string[] = []
      for (const [key, value] of changes) {
        if (replaced.isListed(key) && level.getSync(keyBuffer.key(key)) !== undefined) replacing.push(key)
        if (value === undefined) batch.del(keyBuffer.key(key))
        else batch.put(keyBuffer.key(key), valueBuffer.value(value))
      }
      await (writing = batch.write({ sync: true }))
      for (const key of replacing) replaced.add(key)
    },
    async prepare() {
      const next = generation + 1
      await removeFolder(disk, String(next))
      const database = {
        directory,
        disk,
        generation: next,
        level: await openDatabase(directory, next, 'nothing', true),
      }
      return {
        ...levelBackend(database),
        async commit() {
          await disk.syncDirectory(String(next))
          await replaceFile(disk, generationPath, utf8(`${next}\n`))
          await removeFolder(disk, String(generation))
        },
        remove: () => removeFolder(disk, String(next)),
      }
    },
    async copyTo(location) {
      if (typeof location !== 'string') throw new TypeError('a state on disk can only be copied into a folder')
      await createDirectory(location)
      const target = createFileDisk(location)
      // Like a replacement: after a crash the old contents are active, or none, and the next start removes the rest.
      const next = (await readGeneration(location)) + 1
      await copyLevel(level, path.join(location, String(next)), async () => {
        await (await openDatabase(location, next, 'logs')).close()
      })
      await target.syncDirectory(String(next))
      await replaceFile(target, generationPath, utf8(`${next}\n`))
      await removeFolder(target, String(next - 1))
    },
    close: () => level.close(),
  }
}

/**
 * Lends bytes to a batch, which copies them at once. LevelDB's binding asks for an array's `buffer`. V8 keeps short
 * arrays without one, and making one for each key and value takes longer than everything else. Lent bytes are valid
 * until the next call.
 */
class ScratchBuffer {
  readonly #bytes = Buffer.alloc(stateKeyBytesMax)
  #view = new Uint8Array(0)

  key(key: string): Uint8Array {
    this.#bytes.write(key, 'latin1')
    return this.#first(key.length)
  }

  value(value: Uint8Array): Uint8Array {
    if (value.length > this.#bytes.length) return value
    this.#bytes.set(value)
    return this.#first(value.length)
  }

  /** Lengths rarely change from one record to the next. */
  #first(length: number): Uint8Array {
    if (this.#view.length !== length) this.#view = new Uint8Array(this.#bytes.buffer, this.#bytes.byteOffset, length)
    return this.#view
  }
}

const keyBuffer = new ScratchBuffer()
const valueBuffer = new ScratchBuffer()

/**
 * Rewrites all tables that have keys with a prefix, and the log file. A compaction rewrites a table of the deepest
 * level only if a table above it overlaps (https://github.com/google/leveldb/issues/454), and such a table can hold an
 * old value beside the new one. So the first round brings everything to that level, and the second one merges a table
 * into it that spans the range: it deletes two keys that are too long to be in use.
 *
 * A compaction may put those deletions into different tables, and the merge then misses the tables between them. So it is
 * repeated with a further deletion inside each of those.
 * @returns false if a table was still missed.
 */
async function rewriteTables(level: LevelDatabase['level'], prefix: Uint8Array): Promise<boolean> {
  const end = endOf(prefix)
  await level.compactRange(prefix, end)
  const start = keyOfBytes(prefix)
  const unusedAfter = (key: string, filler = '\0'): string => key.padEnd(start.length + stateKeyBytesMax + 1, filler)
  const bounds = [unusedAfter(start), unusedAfter(start, '\xff')]
  const inside = [...tablesWithin(level, start)].filter(([, [, last]]) => last > bounds[0]!)
  let missed: string[] = []
  for (let merges = 0; merges < mergesMax; merges++) {
    // Without it, a higher level drops a deletion that lies outside all deeper tables, and the merge never happens.
    await using _keepsDeletions = level.snapshot()
    await level.batch([...bounds, ...missed].map((key) => ({ type: 'del', key: bytesOfKey(key) })))
    await level.compactRange(prefix, end)
    const tables = tablesInUse(level)
    missed = inside.filter(([number]) => tables.has(number)).map(([, [first]]) => unusedAfter(first))
    if (missed.length === 0) return true
  }
  return false
}

const behindAllKeys = new Uint8Array(2 * stateKeyBytesMax + 2).fill(0xff)

const endOf = (prefix: Uint8Array): Uint8Array => upperBound(prefix).lt ?? behindAllKeys

/** The first key after all keys that start with `prefix`; no bound if there is none. */
function upperBound(prefix: Uint8Array): { lt?: Uint8Array } {
  let length = prefix.length
  while (length > 0 && prefix[length - 1] === 0xff) length--
  if (length === 0) return {}
  const lt = prefix.slice(0, length)
  lt[length - 1]! += 1
  return { lt }
}
