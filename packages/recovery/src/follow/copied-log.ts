/** The trail of one log in a followed folder. It gets only verified leaves, and notes what their checkpoint must fulfil. */
import { filesOf, type NamedFile } from '@cipherlog/cluster/named-files'
import {
  CipherlogError,
  decode,
  emptyBytes,
  encode,
  equalBytes,
  errorCode,
  fromBase64,
  toBase64,
  toHex,
} from '@cipherlog/core'
import {
  cosignerSet,
  groupEntry,
  leafKinds,
  orderAnswer,
  registryLeaf,
  unsignedLeaf,
  verifyLeaf,
  type CosignerSet,
  type Seen,
  type SnapshotLeaf,
  type VerifiedLeaf,
} from '@cipherlog/format'
import { CompactRange } from '@cipherlog/merkle/tree'
import { checkpointIn, leafHash, parseTlogProof } from '@cipherlog/merkle/verify'
import { changesPolicy, decodeKeyEvent, membersAfter, verifyGroupCheckpoint } from '@cipherlog/registry'
import { openFileTrail, openMendedTrail, type TileHash, type TrailSource, type TrailStore } from '@cipherlog/storage'
import { z } from 'zod'
import { unlessInvalid } from '../rescued-logs/trail-copy.ts'
import type { ClusterView, KnownLog, Note } from './cluster-view.ts'

/** What the leaves so far say. Bytes are in base64. */
interface Facts {
  /** A root log: the number of links that its policy chain must have, and the files that its events name. */
  policyChanges: number
  files: readonly NamedFile[]
  /** A group: the size of the root log whose key events it has synced, and its directory entry at that size. */
  rootSize: number
  entry?: string
  /** The old and the new members, while both must sign. */
  exchange?: readonly string[] | undefined
  hasHandedOver?: true
}

export interface CopyProgress {
  readonly size: number
  readonly peaks: readonly string[]
  readonly facts: Facts
}

/** Enough to open the trail. The root that the peaks give is then compared with its files. */
export function isCopyProgress(value: unknown): boolean {
  const { size, peaks } =
    z.object({ size: z.number().int().nonnegative(), peaks: z.array(z.base64().length(44)) }).safeParse(value).data ??
    {}
  return peaks?.length === (size?.toString(2).replaceAll('0', '').length ?? -1)
}

/** Both formats of records begin with a small map whose first value is the kind. */
export const kindOf = (entry: Uint8Array): number => entry[2]!

/** Undefined if a file is damaged, or if no node supplies an intact one. */
export function unlessDamaged<T>(work: Promise<T>): Promise<T | undefined> {
  return work.catch((error: unknown) => {
    if (!['ERR_UNAVAILABLE', 'ERR_TRAIL_BACKFILL'].includes(errorCode(error) ?? '')) throw error
    return undefined
  })
}

export class CopiedLog {
  readonly trail: TrailStore
  readonly tree: CompactRange
  readonly facts: Facts
  #syncedSize: number

  private constructor(trail: TrailStore, progress: CopyProgress | undefined) {
    this.trail = trail
    this.tree = CompactRange.fromPeaks(trail.size, progress?.peaks.map((peak) => fromBase64(peak)) ?? [])
    this.facts = { policyChanges: 0, files: [], rootSize: 0, ...progress?.facts }
    this.#syncedSize = trail.size
  }

  /**
   * Leaves beyond the saved progress are cut off.
   * @param sources - supply the last files if those are damaged.
   * @throws CipherlogError `ERR_UNAVAILABLE` if none does.
   */
  static async open(
    path: string,
    progress: CopyProgress | undefined,
    sources: () => readonly TrailSource[],
  ): Promise<CopiedLog> {
    if (progress === undefined || progress.size === 0) return new CopiedLog(await openFileTrail(path, 0), progress)
    const rootHash = CompactRange.fromPeaks(
      progress.size,
      progress.peaks.map((peak) => fromBase64(peak)),
    ).root()
    let isMended = false
    const trail = await openMendedTrail(
      path,
      { treeSize: progress.size, rootHash },
      () => ((isMended = true), sources()),
    )
    // The scrubber must judge what the source has supplied.
    if (isMended) trail?.damaged(progress.size - 1, new Error('The last files were written again.'))
    if (trail !== undefined) return new CopiedLog(trail, progress)
    throw new CipherlogError('ERR_UNAVAILABLE', `The last files of ${path} are damaged, and no node has supplied them.`)
  }

  endsAt({ treeSize, rootHash }: Seen): boolean {
    return this.tree.size === treeSize && equalBytes(this.tree.root(), rootHash)
  }

  /**
   * Bodies that cannot be read count as damaged, so that they hold up no erasure. The trail has noted the file for its repair.
   * @throws CipherlogError `ERR_UNAVAILABLE` if the record or the signed bytes are damaged.
   */
  async read(leaf: number): Promise<VerifiedLeaf> {
    const { trail } = this
    const [entry, signed] = [await trail.readEntry(leaf), await trail.readSigned(leaf)]
    const body = kindOf(entry) === leafKinds.commandBundle ? await unlessDamaged(trail.readBody(leaf)) : undefined
    // A caller may hold many leaves, and needs only the states of their bodies.
    return { ...verifyLeaf({ entry, signed, body: body ?? emptyBytes }, 'proven'), body: undefined }
  }

  async append(log: KnownLog, leaves: readonly SnapshotLeaf[]): Promise<void> {
    for (const { entry, signed, body } of leaves) {
      const tiles: TileHash[] = []
      this.tree.append(leafHash(entry), (level, index, hash) => {
        if (level % 8 === 0) tiles.push({ level: level / 8, index, hash })
      })
      // The trail keeps the records of its last tile, and a view would keep the whole answer.
      this.trail.append({ index: this.trail.size, entry: entry.slice(), signed, body, tiles })
      this.#see(log, kindOf(entry), signed)
    }
    await this.trail.flush({ sync: false })
  }

  /** Follows the signers as machine/src/logs/group-log.ts does. */
  #see({ group }: KnownLog, kind: number, signed: Uint8Array): void {
    const { facts } = this
    const textOf = (set: CosignerSet): string => toBase64(encode(cosignerSet, set))
    if (kind === leafKinds.keyEvent) {
      const { operation } = decodeKeyEvent(signed).event
      if (changesPolicy(operation)) facts.policyChanges++
      facts.files = [...facts.files, ...filesOf(operation)]
    } else if (kind === leafKinds.registry) {
      const { tlogProof, entries = [] } = decode(registryLeaf, decode(unsignedLeaf, signed)[0])
      facts.rootSize = checkpointIn(parseTlogProof(tlogProof).checkpoint).size
      for (const { entry } of entries) {
        const own = decode(groupEntry, entry)
        if (toHex(own.group) !== group) continue
        facts.entry = toBase64(entry)
        if (facts.exchange?.[1] === textOf(own.members)) facts.exchange = undefined
      }
    } else if ((kind === leafKinds.members || kind === leafKinds.handOver) && facts.entry !== undefined) {
      if (!decode(orderAnswer, decode(unsignedLeaf, signed)[0]).accepted) return
      const { members, order } = decode(groupEntry, fromBase64(facts.entry))
      if (kind === leafKinds.handOver) facts.hasHandedOver = true
      else facts.exchange = [members, membersAfter(members, order!)].map(textOf)
    }
  }

  /**
   * Whether a note has all signatures that a restore will demand at this size. During a change of members, a node could leave out
   * those of one set.
   */
  accepts({ policy, root }: ClusterView, log: KnownLog, note: Note): boolean {
    const { policyChanges, entry, exchange } = this.facts
    if (log === root)
      return (
        policy.cosignerSets.filter(({ generation }) => generation === policy.generation).length === policyChanges + 1
      )
    if (entry === undefined || note.rescued || note.size > this.tree.size) return true
    const sets = exchange?.map((set) => decode(cosignerSet, fromBase64(set)))
    const own = decode(groupEntry, fromBase64(entry))
    return unlessInvalid(() => verifyGroupCheckpoint(policy, own, note.text, sets)) !== undefined
  }

  /** Makes all leaves durable. */
  async sync(): Promise<CopyProgress> {
    // Further leaves may be appended during the flush.
    const [{ size, peaks }, facts] = [this.tree, { ...this.facts }]
    if (size > this.#syncedSize) await this.trail.flush({ sync: true })
    this.#syncedSize = size
    return { size, peaks: peaks.map((peak) => toBase64(peak)), facts }
  }
}
