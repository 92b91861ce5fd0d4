/** Reads the leaves of a cluster's logs from a folder, and proves them (docs/reference/verification.md "Trails"). */
import { existsSync, globSync, readFileSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { decode, Reader } from './cbor.ts'
import { type Note, parseNote, verifyCosigned } from './checkpoint.ts'
import * as format from './formats.ts'
import { PolicyChain } from './policy-chain.ts'
import { type Check, checksOf, merkleRoot, sha256, type Tree } from './primitives.ts'
import { verifyRootCheckpoint } from './receipt.ts'

const check: Check = checksOf('trails')

export type Leaf = { origin: string; generation: number; index: number } & (
  | { batch: format.BatchRecord }
  | { record: format.LeafRecord; signed: Buffer }
)

export function readFile(path: string, bytesMax: number): Buffer {
  const status = statSync(path)
  if (!status.isFile() || status.size > bytesMax)
    throw new RangeError(`${path} is not a file of at most ${bytesMax} bytes.`)
  return readFileSync(path)
}

export class Trails {
  readonly chain: PolicyChain
  readonly trustPolicy: Buffer
  /** By origin: the number of leaves that were read and proven. */
  readonly #sizes = new Map<string, number>()
  /** By the origin that each checkpoint claims. */
  readonly #logs = new Map<string, { folder: string; note: Note }>()

  constructor(folder: string, trustPolicy: Buffer) {
    this.trustPolicy = trustPolicy
    this.chain = new PolicyChain(readFile(join(folder, 'trail/policy-chain'), 2 ** 22), trustPolicy)
    for (const path of globSync('{trail,trail-*,groups/*/trail}/checkpoint', { cwd: folder })) {
      const note = parseNote(readFile(join(folder, path), 65_536).toString())
      check(!this.#logs.has(note.origin), 'Two trails claim to be of one log.')
      this.#logs.set(note.origin, { folder: join(folder, dirname(path)), note })
    }
  }

  /** The leaves of all generations, oldest first, without those that a restore has lost. */
  *readRootLog(): Generator<Leaf> {
    const { chain } = this
    for (const [at, generation] of [0, ...chain.starts.map((start) => start.generation)].entries()) {
      const known = chain.stages.map((stage) => (stage.generation === generation ? stage.transition : undefined))
      if (generation === chain.trust.generation) known.push(chain.trust.start)
      const end = chain.starts[at]?.end
      if (end) yield* this.#read({ generation }, end, known)
      else yield* this.#readNewest(generation, known)
    }
  }

  has(entry: format.GroupEntry): boolean {
    return this.#logs.has(this.chain.originOf(entry))
  }

  /** The caller must have proven the entry. */
  readGroup(entry: format.GroupEntry): Generator<Leaf> {
    if (entry.successors && entry.recorded) return this.#read(entry, entry.recorded, [])
    const { note } = this.#logOf(entry)
    verifyCosigned(note, note.origin, this.chain.name, [entry.members])
    return this.#read(entry, note, [entry.recorded])
  }

  /** Call it after the logs were read. Leaves that a restore has lost extend nothing. */
  verifyExtends({ origin, treeSize, rootHash }: Note): void {
    const [log, size = 0] = [this.#logs.get(origin), this.#sizes.get(origin)]
    const records = log ? readRecords(log.folder, log.note.treeSize).slice(0, Math.min(size, treeSize)) : []
    check(merkleRoot(records).equals(rootHash), `The trail of ${origin} does not extend a checkpoint of the export.`)
  }

  #readNewest(generation: number, known: (Tree | undefined)[]): Generator<Leaf> {
    const { folder, note } = this.#logOf({ generation })
    const path = join(folder, 'checkpoint.witnessed')
    const witnessed = existsSync(path) ? parseNote(readFile(path, 65_536).toString()) : note
    verifyRootCheckpoint(this.chain, note, generation, 0)
    verifyRootCheckpoint(this.chain, witnessed, generation)
    return this.#read({ generation }, this.chain.trust.witnessesRequired > 0 ? witnessed : note, [
      ...known,
      note,
      witnessed,
    ])
  }

  #logOf(log: { group?: Buffer; generation: number }) {
    const found = this.#logs.get(this.chain.originOf(log))
    check(found, `The trail of ${this.chain.originOf(log)} is missing.`)
    return found
  }

  *#read(log: { group?: Buffer; generation: number }, end: Tree, known: (Tree | undefined)[]): Generator<Leaf> {
    const { folder, note } = this.#logOf(log)
    const records = readRecords(folder, note.treeSize)
    for (const tree of [end, ...known].filter((each) => each !== undefined)) {
      check(
        tree.treeSize <= records.length && merkleRoot(records.slice(0, tree.treeSize)).equals(tree.rootHash),
        `The leaves of ${note.origin} lead to another root.`,
      )
    }
    this.#sizes.set(note.origin, end.treeSize)
    let pack: Buffer = Buffer.alloc(0)
    for (const [index, bytes] of records.slice(0, end.treeSize).entries()) {
      if (index % 256 === 0) pack = readFile(join(folder, 'tile/bundle', tileName(index / 256)), 2 ** 29)
      const position = { origin: note.origin, generation: log.generation, index }
      // Both formats begin with the head of a map, the key 1 and the kind.
      if (bytes[2] === format.kinds.batchRecord) {
        yield { ...position, batch: decode(format.batchRecord, bytes) }
        continue
      }
      check(pack.length >= 2048, 'A pack lacks its table.')
      const [record, slot] = [decode(format.leafRecord, bytes), 8 * (index % 256)]
      const signed = pack.subarray(pack.readUInt32BE(slot)).subarray(0, pack.readUInt32BE(slot + 4))
      check(sha256(signed).equals(record.digest), `Leaf ${index} of ${note.origin} names other bytes.`)
      yield { ...position, record, signed }
    }
  }
}

/** 1234067 becomes x001/x234/067. */
function tileName(index: number, prefix = ''): string {
  const last = prefix + String(index % 1000).padStart(3, '0')
  return index < 1000 ? last : `${tileName(Math.floor(index / 1000), 'x')}/${last}`
}

function readRecords(folder: string, size: number): Buffer[] {
  const records: Buffer[] = []
  while (records.length < size) {
    const [full, width] = [
      join(folder, 'tile/entries', tileName(records.length / 256)),
      Math.min(256, size - records.length),
    ]
    const reader = new Reader(readFile(existsSync(full) ? full : `${full}.p/${width}`, 256 * 65_537))
    for (let left = width; left > 0; left--) records.push(reader.take(reader.take(2).readUInt16BE()))
  }
  return records
}
