/**
 * Reads the newest bundles of all logs, and finds their rejected commands. Verdicts are stored in the leaves, and every
 * leaf that is read is proven against a checkpoint that this browser has verified.
 */
import { CipherlogError, concatBytes, decode, equalBytes, toHex, VerificationError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import {
  batchRecord,
  commandBundle,
  leafKinds,
  leafRecord,
  signedCommandBundle,
  verdicts,
  type LeafRecord,
} from '@cipherlog/format'
import { inclusionProof } from '@cipherlog/merkle/tree'
import {
  emptyRoot,
  entriesPath,
  leafHash,
  parseEntryBundle,
  tilePath,
  tileWidthMax,
  verifyInclusion,
} from '@cipherlog/merkle/verify'
import type { VerifiedCheckpoint } from '@cipherlog/registry'
import type { NodeClient } from './node-client.ts'

/** Files of 256 leaves that are read from each log. */
const filesMax = 2
const newestMax = 8
const rejectingMax = 50

/** A verified tree, and the node from which its tiles are read. */
interface TreeSource {
  readonly node: Pick<NodeClient, 'trailFile'>
  readonly checkpoint: Pick<VerifiedCheckpoint, 'size' | 'rootHash'>
  /** Default: the root log. */
  readonly group?: string | undefined
}

/** The node from which a log is read. */
export interface LogSource extends TreeSource {
  readonly node: Pick<NodeClient, 'trailFile' | 'leaf'>
  readonly checkpoint: VerifiedCheckpoint
}

export interface ShownBundle {
  /** `origin#leaf`; the SDK and the auditor name a command `origin#leaf.command`. */
  readonly position: string
  /** 32 hex digits. */
  readonly client: string
  /** Milliseconds. */
  readonly logTime: number
  readonly commands: readonly ShownCommand[]
}

export interface ShownCommand {
  readonly namespace: string
  readonly operation: string
  readonly verdict: number
}

/** Each list begins with the newest. */
export interface LogEnds {
  readonly newest: readonly ShownBundle[]
  /** The bundles with a rejected command. */
  readonly rejecting: readonly ShownBundle[]
  /** How many leaves were read. */
  readonly leaves: number
  /** Why the data of a node failed verification. */
  readonly problem?: string
}

export class LogEndReader {
  /** Bundles that are already verified, by position. */
  #opened = new Map<string, ShownBundle>()

  /** @throws any error of fetching. The caller retries later. */
  async read(sources: readonly LogSource[]): Promise<LogEnds> {
    const opened = new Map<string, ShownBundle>()
    const ends: LogEnds[] = []
    try {
      for (const source of sources) ends.push(await this.#readLog(source, opened))
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      return { ...joined(ends), problem: error.message }
    }
    this.#opened = opened
    return joined(ends)
  }

  async #readLog(source: LogSource, opened: Map<string, ShownBundle>): Promise<LogEnds> {
    const { size, origin } = source.checkpoint
    const [newest, rejecting]: [ShownBundle[], ShownBundle[]] = [[], []]
    const last = Math.floor((size - 1) / tileWidthMax)
    let first = size
    for (let file = last; file > last - filesMax && file >= 0; file--) {
      first = file * tileWidthMax
      const records = await provenRecords(source, file)
      for (const [i, bytes] of [...records.entries()].toReversed()) {
        // Batch records have a format of their own, which begins with the same kind.
        if (kindOf(bytes) !== leafKinds.commandBundle) continue
        const record = decode(leafRecord, bytes)
        const isRejecting = record.verdicts!.some((verdict) => verdict !== verdicts.applied)
        const isWanted = newest.length < newestMax || (isRejecting && rejecting.length < rejectingMax)
        if (!isWanted) continue
        const leaf = first + i
        const position = `${origin}#${leaf}`
        const bundle = this.#opened.get(position) ?? (await openBundle(source, { leaf, record, position }))
        opened.set(position, bundle)
        if (newest.length < newestMax) newest.push(bundle)
        if (isRejecting && rejecting.length < rejectingMax) rejecting.push(bundle)
      }
    }
    return { newest, rejecting, leaves: size - first }
  }
}

function joined(ends: readonly LogEnds[]): LogEnds {
  const newestFirst = (a: ShownBundle, b: ShownBundle): number => b.logTime - a.logTime
  return {
    newest: ends
      .flatMap(({ newest }) => newest)
      .toSorted(newestFirst)
      .slice(0, newestMax),
    rejecting: ends.flatMap(({ rejecting }) => rejecting).toSorted(newestFirst),
    leaves: ends.reduce((sum, { leaves }) => sum + leaves, 0),
  }
}

/** Both formats are maps whose first key, 1, has the kind, a number below 24. */
export const kindOf = (bytes: Uint8Array): number | undefined => (bytes[1] === 1 ? bytes[2] : undefined)

/** The log time of a leaf of any kind. @throws DecodeError */
export function timeOfRecord(bytes: Uint8Array): number {
  return (kindOf(bytes) === leafKinds.batchRecord ? decode(batchRecord, bytes) : decode(leafRecord, bytes)).logTime
}

/**
 * Reads and verifies all records of a tile, including those that are not shown, so that a node cannot hide a rejected
 * command.
 * @throws VerificationError if these are not the records of the checkpoint.
 */
export async function provenRecords(source: TreeSource, tile: number): Promise<Uint8Array[]> {
  const { size: treeSize, rootHash } = source.checkpoint
  const first = tile * tileWidthMax
  const count = Math.min(tileWidthMax, treeSize - first)
  const records = parseEntryBundle(await fileOf(source, (w) => entriesPath(tile, w), count)).slice(0, count)
  const hashes = records.map(leafHash)
  // The proof of one leaf holds the hashes of all others in its tile, which are taken from the records here.
  const proof = await inclusionProof(first, treeSize, (level, index, width) =>
    level === 0 && index === tile ? concatBytes(...hashes) : fileOf(source, (w) => tilePath(level, index, w), width),
  )
  verifyInclusion({ leafIndex: first, treeSize, rootHash, leafHash: hashes[0] ?? emptyRoot, proof })
  return records
}

interface FoundLeaf {
  readonly leaf: number
  readonly record: LeafRecord
  readonly position: string
}

/** @throws VerificationError if the node returns a bundle that does not match the log. */
async function openBundle({ node, group }: LogSource, { leaf, record, position }: FoundLeaf): Promise<ShownBundle> {
  const signed = await node.leaf(leaf, group)
  const { client, logTime, digest, verdicts: all } = record
  if (!equalBytes(sha256(signed), digest)) {
    throw new VerificationError(
      'ERR_VERIFY_INCLUSION',
      `A node returned a bundle for ${position} that does not match the log.`,
    )
  }
  const { heads } = decode(commandBundle, decode(signedCommandBundle, signed)[0])
  const commands = heads.map(({ namespace, op: operation }, i) => ({ namespace, operation, verdict: all![i]! }))
  return { position, client: toHex(client!), logTime, commands }
}

/** A file that was partial may be full now. */
async function fileOf(
  { node, group }: TreeSource,
  pathOf: (width: number) => string,
  width: number,
): Promise<Uint8Array> {
  const file = (await node.trailFile(pathOf(width), group)) ?? (await node.trailFile(pathOf(tileWidthMax), group))
  if (file === undefined) throw new Error(`The node lacks the file ${pathOf(width)}.`)
  return file
}
