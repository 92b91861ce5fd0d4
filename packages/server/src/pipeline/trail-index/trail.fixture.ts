/** Trails of bundles with chosen commands, and index records in memory. Both count the bytes that are read from them. */
import { concatBytes, emptyBytes, encode, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { commandBundle, leafKinds, leafRecord, signedCommandBundle } from '@cipherlog/format'
import { CompactRange } from '@cipherlog/merkle/tree'
import { leafHash } from '@cipherlog/merkle/verify'
import {
  createMemoryDisk,
  type IndexRecord,
  type IndexRecords,
  type MemoryDisk,
  type TileHash,
  type TrailStore,
} from '@cipherlog/storage'
import { TrailIndex } from './trail-index.ts'

export interface Put {
  readonly namespace: string
  readonly key: string
  readonly envelope?: Uint8Array
  readonly value?: Uint8Array
}

const id = new Uint8Array(16)

/** Appends the leaves that the trail lacks. A leaf without commands opens a session. */
export async function fill(trail: TrailStore, leaves: readonly (readonly Put[])[]): Promise<TrailStore> {
  const tree = new CompactRange()
  for (const [index, puts] of leaves.entries()) {
    const signed = puts.length === 0 ? utf8('opening') : bundleOf(puts)
    const kind = puts.length === 0 ? leafKinds.sessionOpening : leafKinds.commandBundle
    const verdicts = puts.length === 0 ? undefined : puts.map(() => 0)
    const entry = encode(leafRecord, {
      kind,
      group: id,
      logIndex: index,
      logTime: index,
      digest: sha256(signed),
      verdicts,
    })
    const tiles: TileHash[] = []
    tree.append(leafHash(entry), (level, at, hash) => {
      if (level % 8 === 0) tiles.push({ level: level / 8, index: at, hash })
    })
    const body = concatBytes(...puts.map(({ value }) => value ?? emptyBytes))
    if (index >= trail.size) trail.append({ index, entry, signed, body, tiles })
  }
  await trail.flush({ sync: true })
  return trail
}

function bundleOf(puts: readonly Put[]): Uint8Array {
  const heads = puts.map(({ namespace, key, envelope, value }) => ({
    namespace,
    op: 'put',
    keyset: id,
    keyEpoch: 1,
    suite: 1,
    commandId: id,
    key: utf8(key),
    envelope,
    ciphertext: value && { sha256: sha256(value), bytes: value.length },
  }))
  const session = { cluster: new Uint8Array(32), group: id, generation: 0, registry: 0, client: id, session: 1 }
  const bundle = encode(commandBundle, { version: 1, ...session, firstSequence: 1, auth: 1, heads })
  return encode(signedCommandBundle, [bundle, new Uint8Array(64)])
}

export function countingDisk(): MemoryDisk & { bytesRead: number } {
  const disk = Object.assign(createMemoryDisk(), { bytesRead: 0 })
  const [open, readFile] = [disk.open.bind(disk), disk.readFile.bind(disk)]
  const counted = <T extends Uint8Array | undefined>(bytes: T): T => ((disk.bytesRead += bytes?.length ?? 0), bytes)
  disk.readFile = (path) => readFile(path).then(counted)
  disk.open = async (path, options) => {
    const file = await open(path, options)
    const read = file.read.bind(file)
    file.read = (position, length) => read(position, length).then(counted)
    return file
  }
  return disk
}

export class MemoryRecords extends Map<string, Uint8Array> implements IndexRecords {
  bytesRead = 0
  readonly failures: Error[] = []

  read(keys: string[]): Promise<(Uint8Array | undefined)[]> {
    for (const key of keys) this.bytesRead += this.get(key)?.length ?? 0
    return Promise.resolve(keys.map((key) => this.get(key)))
  }

  write(records: readonly IndexRecord[]): Promise<void> {
    for (const [key, value] of records) this.set(key, value)
    return Promise.resolve()
  }

  close(): Promise<void> {
    return Promise.resolve()
  }

  /** The index as a node has it after a start. */
  openIndex(): TrailIndex {
    const index = new TrailIndex()
    index.attach(this, (error) => this.failures.push(error))
    return index
  }
}

/** All leaves that a search finds, in ascending order. */
export async function find(index: TrailIndex, trail: TrailStore, terms: number[], step: 1 | -1 = 1): Promise<number[]> {
  const search = index.search(terms)
  const found: number[] = []
  for (let leaf = step === 1 ? trail.trailFrom : trail.size - 1; leaf >= trail.trailFrom && leaf < trail.size;) {
    const gap = await search.gapAt(trail, leaf, step)
    if (gap === 0) found.push(leaf)
    leaf += step * Math.max(1, gap)
  }
  return step === 1 ? found : found.reverse()
}

/** Bundles of one command, of which those at `positions` are in the namespace `flags`. */
export function flagsAt(size: number, positions: readonly number[]): Put[][] {
  return Array.from({ length: size }, (_, leaf) => [
    { namespace: positions.includes(leaf) ? 'flags' : 'other', key: `key ${leaf}` },
  ])
}
