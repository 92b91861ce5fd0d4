/**
 * Snapshots in a directory:
 *
 * ```
 * <digest, 64 hex>/   manifest stream    a whole snapshot
 * writing/            stream             a snapshot that is being made; removed at the next start
 * incoming/           manifest stream    a snapshot that is being fetched
 * ```
 *
 * A folder gets its final name after everything in it is durable, and loses that name before anything in it is removed.
 * So a crash leaves a snapshot whole or not at all. Fetched chunks are not synced one by one. After a crash their
 * hashes show which ones are complete. Erased bodies in a stream are holes, which take no space.
 *
 * Each manifest has a copy, because nothing else holds the members with which a compacted log begins. Without them a replica
 * cannot start, even if its state is intact.
 */
import { hash } from 'node:crypto'
import {
  batchesOf,
  compareBytes,
  DecodeError,
  emptyBytes,
  equalBytes,
  invariant,
  InvariantViolation,
  plainBytes,
  SerialQueue,
  toHex,
  unlessThrown,
  VerificationError,
} from '@cipherlog/core'
import {
  decodeSnapshotManifest,
  encodeSnapshotManifest,
  encodeSnapshotPair,
  snapshotChunkBytes,
  snapshotChunkLength,
  snapshotPairBytes,
  SnapshotPairReader,
  writeSnapshotPair,
  type OpenedSnapshotManifest,
  type SnapshotPair,
} from '@cipherlog/format'
import { createDirectory, createFileDisk } from '../disk/file-disk.ts'
import { removeFolder, replaceFile, withFile, type Disk, type DiskFile } from '../disk/disk.ts'
import { filledParts } from '../disk/holes.ts'
import { createMemoryDisk, type MemoryDisk } from '../disk/memory-disk.ts'
import {
  opening,
  SnapshotDamagedError,
  SnapshotUnknownError,
  StorageClosedError,
  StorageFailedError,
  storageProblemOf,
} from '../errors.ts'
import {
  snapshotsKept,
  type SnapshotDownload,
  type SnapshotHead,
  type SnapshotStore,
  type StoredSnapshot,
} from './snapshot-store.ts'

const writing = 'writing'
const incoming = 'incoming'
const manifestCopy = 'manifest.copy'
/** A stream is synced after this many chunks. One large sync at its end would hold up the syncs of the log. */
const chunksPerSync = 4
const wholeName = /^[0-9a-f]{64}$/

/** The snapshots in `directory`, created if it is missing. @throws `ERR_STORAGE_FAILED`. */
export async function openFileSnapshots(directory: string): Promise<SnapshotStore> {
  await opening(`the snapshots in ${directory}`, () => createDirectory(directory))
  return openSnapshots(createFileDisk(directory))
}

/** Snapshots on a disk in memory; hand the same disk to a second store to restart it. */
export function openMemorySnapshots(disk: MemoryDisk = createMemoryDisk()): Promise<SnapshotStore> {
  return openSnapshots(disk)
}

async function openSnapshots(disk: Disk): Promise<SnapshotStore> {
  const whole = new Map<string, StoredSnapshot>()
  const damaged: string[] = []
  const mended: string[] = []
  await guarded(async () => {
    for (const { name, isDirectory } of await disk.list('')) {
      if (!isDirectory || (name === incoming && (await readManifest(disk, name)) !== undefined)) continue
      if (wholeName.test(name)) {
        const found = await readWhole(disk, name)
        if (found !== undefined) {
          whole.set(name, found.snapshot)
          if (await mendManifest(disk, name, found)) mended.push(name)
          continue
        }
        damaged.push(name)
      }
      await removeFolder(disk, name)
    }
  })
  return new FileSnapshots(disk, whole, { damaged, mended })
}

interface WholeSnapshot {
  readonly snapshot: StoredSnapshot
  /** The manifest or its copy, if only the other one is intact. */
  readonly damagedFile: string | undefined
}

/** @returns whether a file was repaired. */
async function mendManifest(disk: Disk, name: string, { snapshot, damagedFile }: WholeSnapshot): Promise<boolean> {
  if (damagedFile === undefined) return false
  const usesCopy = damagedFile !== manifestCopy
  if (usesCopy) {
    // A rename also works on a full disk.
    await disk.rename(`${name}/${manifestCopy}`, `${name}/manifest`)
    await disk.syncDirectory(name)
  }
  try {
    await replaceFile(disk, `${name}/${manifestCopy}`, snapshot.manifestBytes)
    return true
  } catch (error) {
    // The snapshot is usable without a copy, so a full or read-only disk must not prevent its use.
    if (storageProblemOf(error) === undefined) throw error
    return usesCopy
  }
}

/** Reads all snapshots, and changes nothing. Returns each by its folder, or undefined if it is damaged. */
export async function checkSnapshots(disk: Disk): Promise<Map<string, WholeSnapshot | undefined>> {
  const checked = new Map<string, WholeSnapshot | undefined>()
  for (const { name } of await disk.list('')) {
    if (!wholeName.test(name)) continue
    checked.set(name, undefined)
    const hasStream = (await disk.list(name)).some((file) => file.name === 'stream')
    const found = hasStream ? await readNamed(disk, name) : undefined
    if (found === undefined) continue
    const store = new FileSnapshots(disk, new Map([[name, found.snapshot]]), { damaged: [], mended: [] })
    try {
      for await (const _ of batchesOf(store.pairs(found.snapshot.digest)));
      checked.set(name, found)
    } catch (error) {
      if (!(error instanceof SnapshotDamagedError)) throw error
    }
  }
  return checked
}

/** A snapshot if a manifest is intact and its stream has the right length. */
async function readWhole(disk: Disk, name: string): Promise<WholeSnapshot | undefined> {
  const found = await readNamed(disk, name)
  if (found === undefined) return undefined
  const bytes = await withFile(disk, `${name}/stream`, (file) => file.size())
  return bytes === found.snapshot.manifest.bytes ? found : undefined
}

/** The manifest whose hash is the name of its folder. */
async function readNamed(disk: Disk, name: string): Promise<WholeSnapshot | undefined> {
  // Versions before 0.6.0 wrote no copy.
  const hasCopy = (await disk.list(name)).some((file) => file.name === manifestCopy)
  let snapshot: StoredSnapshot | undefined
  let damagedFile: string | undefined
  let unreadable: Error | undefined
  for (const file of hasCopy ? ['manifest', manifestCopy] : ['manifest']) {
    const found = await readManifest(disk, name, file).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'EIO') throw error
      unreadable = error
    })
    if (found !== undefined && toHex(found.digest) === name) snapshot = found
    else damagedFile = file
  }
  // The error of the disk may pass, so the snapshot must not be removed as damaged.
  if (snapshot === undefined && unreadable !== undefined) throw unreadable
  return snapshot && { snapshot, damagedFile }
}

async function writeManifest(disk: Disk, folder: string, bytes: Uint8Array): Promise<void> {
  for (const file of [manifestCopy, 'manifest']) await replaceFile(disk, `${folder}/${file}`, bytes)
}

async function readManifest(disk: Disk, folder: string, file = 'manifest'): Promise<StoredSnapshot | undefined> {
  const manifestBytes = await disk.readFile(`${folder}/${file}`)
  if (manifestBytes === undefined) return undefined
  return unlessThrown(DecodeError, () => ({ ...decodeSnapshotManifest(manifestBytes), manifestBytes }))
}

class FileSnapshots implements SnapshotStore {
  readonly damaged: readonly string[]
  readonly mended: readonly string[]
  readonly #disk: Disk
  readonly #whole: Map<string, StoredSnapshot>
  /** Changes of the directory run one after the other. */
  readonly #working = new SerialQueue()
  /** The snapshot that is being made. */
  #taking: Promise<StoredSnapshot> | undefined
  #download: Download | undefined
  /** Downloads are opened one after the other. */
  readonly #opening = new SerialQueue()
  #closed = false

  constructor(disk: Disk, whole: Map<string, StoredSnapshot>, found: Pick<SnapshotStore, 'damaged' | 'mended'>) {
    this.#disk = disk
    this.#whole = whole
    this.damaged = found.damaged
    this.mended = found.mended
  }

  list(): readonly StoredSnapshot[] {
    // Of two snapshots at one index, the later one is kept longer, because peers are told its digest.
    return [...this.#whole.values()].reverse().sort((a, b) => b.manifest.index - a.manifest.index)
  }

  find(digest: Uint8Array): StoredSnapshot | undefined {
    return this.#whole.get(toHex(digest))
  }

  // Making a snapshot

  async write(head: SnapshotHead, pairs: AsyncIterable<SnapshotPair>): Promise<StoredSnapshot> {
    this.#checkOpen()
    invariant(this.#taking === undefined, 'Two snapshots were taken at once.')
    this.#taking = this.#take(head, pairs)
    try {
      return await this.#taking
    } finally {
      this.#taking = undefined
    }
  }

  async #take(head: SnapshotHead, pairs: AsyncIterable<SnapshotPair>): Promise<StoredSnapshot> {
    let manifestBytes: Uint8Array
    try {
      manifestBytes = await this.#writeFiles(head, pairs)
    } catch (error) {
      // The disk may be full.
      await guarded(() => removeFolder(this.#disk, writing))
      throw error
    }
    return this.#keep(writing, { ...decodeSnapshotManifest(manifestBytes), manifestBytes })
  }

  /** @returns the manifest. */
  async #writeFiles(head: SnapshotHead, pairs: AsyncIterable<SnapshotPair>): Promise<Uint8Array> {
    await guarded(() => prepareFolder(this.#disk, writing))
    const file = await guarded(() => this.#disk.open(`${writing}/stream`))
    let stream: { pairs: number; bytes: number; chunks: Uint8Array[] }
    try {
      stream = await writeStream(file, this.#whileOpen(pairs))
      await guarded(() => file.datasync())
    } finally {
      await file.close()
    }
    const manifestBytes = encodeSnapshotManifest({ version: 1, ...head, ...stream })
    await guarded(() => writeManifest(this.#disk, writing, manifestBytes))
    return manifestBytes
  }

  async *#whileOpen(pairs: AsyncIterable<SnapshotPair>): AsyncGenerator<readonly SnapshotPair[]> {
    for await (const batch of batchesOf(pairs)) {
      this.#checkOpen()
      yield batch
    }
  }

  /** Gives a folder whose files are durable its final name. */
  #keep(folder: string, snapshot: StoredSnapshot): Promise<StoredSnapshot> {
    const name = toHex(snapshot.digest)
    return this.#serially(async () => {
      const known = this.#whole.get(name)
      if (known !== undefined) {
        await removeFolder(this.#disk, folder)
        // It is now the later one at its index. An idle log makes no other, so an erasure would wait for it forever.
        this.#whole.delete(name)
        this.#whole.set(name, known)
        return known
      }
      await this.#disk.syncDirectory(folder)
      await this.#disk.rename(folder, name)
      await this.#disk.syncDirectory('')
      this.#whole.set(name, snapshot)
      return snapshot
    })
  }

  // Reading

  async readChunk(digest: Uint8Array, number: number): Promise<Uint8Array> {
    this.#checkOpen()
    const name = toHex(digest)
    const { manifest } = this.#whole.get(name) ?? unknown(digest)
    const expected = manifest.chunks[number]
    if (expected === undefined) throw new RangeError(`the snapshot has no chunk ${number}`)
    const length = snapshotChunkLength(manifest, number)
    let chunk: Uint8Array
    try {
      chunk = await withFile(this.#disk, `${name}/stream`, (file) => file.read(number * snapshotChunkBytes, length))
    } catch (cause) {
      // The snapshot may have been pruned meanwhile.
      if (!this.#whole.has(name)) return unknown(digest)
      throw new SnapshotDamagedError(digest, number, cause)
    }
    if (!equalBytes(sha256(chunk), expected)) throw new SnapshotDamagedError(digest, number)
    return chunk
  }

  async *pairs(digest: Uint8Array): AsyncGenerator<SnapshotPair> {
    const { manifest } = this.find(digest) ?? unknown(digest)
    const reader = new SnapshotPairReader()
    try {
      for (let number = 0; number < manifest.chunks.length; number++) {
        yield* reader.push(await this.readChunk(digest, number))
      }
      reader.end()
    } catch (error) {
      if (error instanceof DecodeError) throw badStream(digest, error.message)
      throw error
    }
    if (reader.pairs !== manifest.pairs) throw badStream(digest, `The snapshot has ${reader.pairs} pairs.`)
  }

  // Removing

  remove(digest: Uint8Array): Promise<void> {
    return this.#serially(() => this.#remove(toHex(digest)))
  }

  prune(keep: number = snapshotsKept): Promise<void> {
    if (keep < 1) throw new RangeError('at least one snapshot must be kept')
    return this.#serially(async () => {
      for (const { digest } of this.list().slice(keep)) await this.#remove(toHex(digest))
    })
  }

  async #remove(name: string): Promise<void> {
    if (!this.#whole.delete(name)) return
    await this.#disk.rename(name, `${name}.removed`)
    await this.#disk.syncDirectory('')
    await removeFolder(this.#disk, `${name}.removed`)
  }

  // Fetching

  resume(): Promise<SnapshotDownload | undefined> {
    return this.#openSerially(() => this.#resume())
  }

  async #resume(): Promise<Download | undefined> {
    if (this.#download !== undefined) return this.#download
    const known = await guarded(() => readManifest(this.#disk, incoming))
    if (known === undefined) return undefined
    this.#download = await this.#openDownload(known)
    return this.#download
  }

  async download(digest: Uint8Array, manifestBytes: Uint8Array): Promise<SnapshotDownload> {
    const own = manifestBytes.slice()
    if (!equalBytes(sha256(own), digest)) {
      throw new VerificationError(
        'ERR_SNAPSHOT_MANIFEST',
        `The manifest is not that of snapshot ${toHex(digest)}; fetch it from another replica.`,
        { details: { digest: toHex(digest) } },
      )
    }
    const snapshot = { ...decodeSnapshotManifest(own), manifestBytes: own }
    return this.#openSerially(() => this.#start(snapshot))
  }

  async #start(snapshot: StoredSnapshot): Promise<Download> {
    const present = await this.#resume()
    if (present !== undefined && equalBytes(present.digest, snapshot.digest)) return present
    await present?.discard()
    await this.#serially(async () => {
      await prepareFolder(this.#disk, incoming)
      await writeManifest(this.#disk, incoming, snapshot.manifestBytes)
      await this.#disk.syncDirectory('')
    })
    this.#download = await this.#openDownload(snapshot)
    return this.#download
  }

  #openSerially<T>(open: () => Promise<T>): Promise<T> {
    this.#checkOpen()
    return this.#opening.run(open)
  }

  async #openDownload(snapshot: StoredSnapshot): Promise<Download> {
    const file = await guarded(() => this.#disk.open(`${incoming}/stream`))
    const ended = (): void => {
      this.#download = undefined
    }
    const download = new Download(snapshot, file, {
      keep: () => this.#keep(incoming, snapshot).finally(ended),
      discard: () => this.#serially(() => removeFolder(this.#disk, incoming)).finally(ended),
    })
    await guarded(() => download.findMissing())
    return download
  }

  #serially<T>(work: () => Promise<T>): Promise<T> {
    this.#checkOpen()
    return this.#working.run(() => guarded(work))
  }

  #checkOpen(): void {
    if (this.#closed) throw new StorageClosedError('snapshot store')
  }

  async close(): Promise<void> {
    this.#closed = true
    await Promise.allSettled([this.#taking, this.#opening.idle])
    await this.#working.idle
    await this.#download?.close()
  }
}

class Download implements SnapshotDownload {
  readonly manifest: OpenedSnapshotManifest['manifest']
  readonly record: OpenedSnapshotManifest['record']
  readonly digest: Uint8Array
  readonly #file: DiskFile
  readonly #ends: { readonly keep: () => Promise<StoredSnapshot>; readonly discard: () => Promise<void> }
  readonly #missing = new Set<number>()
  /** The length of the file when it was opened. A missing chunk within it may have wrong bytes. */
  #foundBytes = 0
  #ended = false

  constructor(
    { manifest, record, digest }: StoredSnapshot,
    file: DiskFile,
    ends: { readonly keep: () => Promise<StoredSnapshot>; readonly discard: () => Promise<void> },
  ) {
    this.manifest = manifest
    this.record = record
    this.digest = digest
    this.#file = file
    this.#ends = ends
  }

  /** Hashes the chunks that are in the file, and records which ones are missing. */
  async findMissing(): Promise<void> {
    this.#foundBytes = await this.#file.size()
    for (let number = 0; number < this.manifest.chunks.length; number++) {
      const length = snapshotChunkLength(this.manifest, number)
      const chunk = await this.#file.read(number * snapshotChunkBytes, length)
      if (!equalBytes(sha256(chunk), this.manifest.chunks[number]!)) this.#missing.add(number)
    }
  }

  missing(): number[] {
    return [...this.#missing].sort((a, b) => a - b)
  }

  async put(number: number, chunk: Uint8Array): Promise<void> {
    this.#checkOpen()
    const expected = this.manifest.chunks[number]
    if (expected === undefined || !equalBytes(sha256(chunk), expected)) {
      throw new VerificationError(
        'ERR_SNAPSHOT_CHUNK',
        `Chunk ${number} is not the one that the manifest of the snapshot names; fetch it from another replica.`,
        { details: { digest: toHex(this.digest), chunk: number } },
      )
    }
    if (!this.#missing.has(number)) return
    const position = number * snapshotChunkBytes
    await guarded(() =>
      position < this.#foundBytes ? this.#file.write(chunk, position) : writeChunk(this.#file, chunk, number),
    )
    this.#missing.delete(number)
  }

  async complete(): Promise<StoredSnapshot> {
    this.#checkOpen()
    invariant(this.#missing.size === 0, 'A snapshot was completed without all of its chunks.')
    this.#ended = true
    await guarded(async () => {
      // A crash may have left the file longer than the bytes that were hashed.
      await this.#file.truncate(this.manifest.bytes)
      await this.#file.datasync()
      await this.#file.close()
    })
    return this.#ends.keep()
  }

  async discard(): Promise<void> {
    this.#checkOpen()
    await this.close()
    await this.#ends.discard()
  }

  async close(): Promise<void> {
    if (this.#ended) return
    this.#ended = true
    await this.#file.close()
  }

  #checkOpen(): void {
    if (this.#ended) throw new StorageClosedError('download')
  }
}

/** Writes the stream of the pairs in chunks. */
async function writeStream(
  file: DiskFile,
  batches: AsyncIterable<readonly SnapshotPair[]>,
): Promise<{ pairs: number; bytes: number; chunks: Uint8Array[] }> {
  const chunks: Uint8Array[] = []
  const chunk = new Uint8Array(snapshotChunkBytes)
  let used = 0
  let count = 0
  let last: Uint8Array = emptyBytes
  async function flush(): Promise<void> {
    const bytes = chunk.slice(0, used)
    await guarded(() => writeChunk(file, bytes, chunks.length))
    chunks.push(sha256(bytes))
    used = 0
    if (chunks.length % chunksPerSync === 0) await guarded(() => file.datasync())
  }
  async function writeAcrossChunks(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length;) {
      const part = bytes.subarray(at, at + snapshotChunkBytes - used)
      chunk.set(part, used)
      used += part.length
      at += part.length
      if (used === snapshotChunkBytes) await flush()
    }
  }
  for await (const batch of batches) {
    for (const pair of batch) {
      invariant(compareBytes(last, pair[0]) < 0, 'Pairs of a snapshot came out of order.')
      last = pair[0]
      const end = used + snapshotPairBytes(pair)
      if (end < snapshotChunkBytes) {
        writeSnapshotPair(chunk, used, pair)
        used = end
      } else {
        await writeAcrossChunks(encodeSnapshotPair(pair))
      }
    }
    count += batch.length
  }
  const bytes = chunks.length * snapshotChunkBytes + used
  if (used > 0) await flush()
  await guarded(() => file.truncate(bytes))
  return { pairs: count, bytes, chunks }
}

/** Writes a chunk where the file has no bytes yet. The caller sets the length of the file, which may end with a hole. */
async function writeChunk(file: DiskFile, chunk: Uint8Array, number: number): Promise<void> {
  for (const { bytes, position } of filledParts(chunk, number * snapshotChunkBytes)) await file.write(bytes, position)
}

/** Makes an empty folder of this name. */
async function prepareFolder(disk: Disk, folder: string): Promise<void> {
  await removeFolder(disk, folder)
  await disk.makeDirectory(folder)
}

/** Converts an error of `work` into `ERR_STORAGE_FAILED`. */
async function guarded<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (cause) {
    if (cause instanceof InvariantViolation || cause instanceof StorageFailedError) throw cause
    throw new StorageFailedError('a snapshot', cause)
  }
}

function sha256(bytes: Uint8Array): Uint8Array {
  return plainBytes(hash('sha256', bytes, 'buffer'))
}

function unknown(digest: Uint8Array): never {
  throw new SnapshotUnknownError(digest)
}

function badStream(digest: Uint8Array, reason: string): VerificationError {
  return new VerificationError('ERR_SNAPSHOT_STREAM', `${reason} Discard snapshot ${toHex(digest)}.`, {
    details: { digest: toHex(digest), reason },
  })
}
