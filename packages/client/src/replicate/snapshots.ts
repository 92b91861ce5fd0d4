/**
 * The snapshots and bookmarks of one machine, as files. Each has a name of its own, so a slow instance never replaces a newer one.
 *
 * A snapshot is the file `VERSION-COUNT` in the partition `replicate/NAMESPACE/PARTITION_ID`. It holds the state at a cut, the cut's
 * position, the idempotency keys with their life, and the skipped positions. A bookmark is an empty file `.bookmark-ID`, whose `meta`
 * has the version, count and hash of a snapshot and a later proven cursor.
 *
 * Invariants: a file counts only if its writer was granted to append the machine's commands. An older snapshot is deleted only
 * after a quorum has listed a newer one, and that one has been read back.
 */
import { CipherlogError, equalBytes, errorCode, PolicyError, toHex, utf8 } from '@cipherlog/core'
import { appendOperation } from '@cipherlog/format'
import { decodeKeyEvent, findGrant } from '@cipherlog/registry'
import type { UnreadableValue } from '@cipherlog/value/content'
import type { Files, StoredFile } from '../files/files.ts'
import type { LogView } from '../trust/log-view.ts'
import { noSubjectOrExpiry } from '../write/update-options.ts'
import { isCount } from './definition.ts'

interface SnapshotId {
  readonly version: number
  readonly count: number
}

export interface StoredSnapshot extends SnapshotId {
  readonly file: StoredFile
}

/** States that no command lies between a snapshot and a later cursor, so that a start need not read those leaves. */
export interface Bookmark extends SnapshotId {
  /** The hash that has decided the comparison of the snapshot's state. */
  readonly hash: string
  readonly cursor: string
}

export interface Listing {
  /** The newest comes first. */
  readonly snapshots: readonly StoredSnapshot[]
  readonly bookmarks: readonly (Bookmark & { readonly file: StoredFile })[]
  /** The positions of the other files, by their names. */
  readonly ignored: ReadonlyMap<string, string>
  /** The error of a file that may be a snapshot, and cannot be opened. */
  readonly problem: Error | undefined
}

interface StoreOptions {
  /** The number of older snapshots that stay. */
  readonly olderMax: number
  /** Decides whether to store the snapshot although the same version has this older one. */
  readonly isNeededAfter: (newest: StoredSnapshot) => boolean
  readonly signal: AbortSignal
}

/** The file of a trial ends by itself if its instance is killed. */
const trialMs = 3_600_000
const listsMax = 4

export const order = (a: SnapshotId, b: SnapshotId): number => a.version - b.version || a.count - b.count

export class Snapshots {
  readonly files: Files
  /** The files whose cursors a restore has removed, as the policy chain proves. */
  readonly lost: StoredFile[] = []
  readonly #view: LogView
  readonly #namespace: string

  /** @param namespace - that of the commands. */
  constructor(files: Files, view: LogView, namespace: string) {
    this.files = files
    this.#view = view
    this.#namespace = namespace
  }

  /** One replica must not hide the newest snapshot, because the log may no longer have its commands. */
  async list(signal: AbortSignal): Promise<Listing> {
    const [snapshots, unreadable] = [new Array<StoredSnapshot>(), new Array<UnreadableValue>()]
    const [bookmarks, ignored] = [new Array<Listing['bookmarks'][number]>(), new Map<string, string>()]
    const writers = new Map<string, boolean>()
    const isOfWriter = async ({ client }: { readonly client: Uint8Array }): Promise<boolean> => {
      if (!writers.has(toHex(client))) writers.set(toHex(client), await this.#wasGranted(client))
      return writers.get(toHex(client))!
    }
    for await (const file of this.files.list({ signal, confirmed: true, onProblem: (each) => unreadable.push(each) })) {
      const counts = !this.lost.some(({ position }) => position === file.position) && (await isOfWriter(file))
      const meta: unknown = file.meta
      const name = /^(\d+)-(\d+)$/.exec(file.name)
      if (counts && name !== null) snapshots.push({ version: Number(name[1]), count: Number(name[2]), file })
      else if (counts && isBookmark(meta)) bookmarks.push({ ...meta, file })
      else ignored.set(file.name, file.position)
    }
    let problem: Error | undefined
    for (const each of unreadable) if (await isOfWriter(each)) problem = each.error
    return { snapshots: snapshots.sort((a, b) => order(b, a)), bookmarks, ignored, problem }
  }

  /** Stores nothing if another instance has stored this snapshot or a newer one. @returns the newest snapshot. */
  async store(
    snapshot: SnapshotId & { readonly lines: readonly string[] },
    { olderMax, isNeededAfter, signal }: StoreOptions,
  ): Promise<StoredSnapshot> {
    const { snapshots: before, ignored } = await this.list(signal)
    const [other] = before
    if (other !== undefined && order(other, snapshot) >= 0) return other
    if (other?.version === snapshot.version && !isNeededAfter(other)) return other
    function* chunks(): Generator<Uint8Array> {
      for (const line of snapshot.lines) yield utf8(`${line}\n`)
    }
    const name = `${snapshot.version}-${snapshot.count}`
    await this.files
      .put(name, chunks(), { ...noSubjectOrExpiry, ifPosition: ignored.get(name), signal })
      .catch(unlessChanged)
    const { snapshots, bookmarks } = await this.#listWith(snapshot, signal)
    const newest = snapshots[0]!
    const outdated = [...snapshots.slice(1 + olderMax), ...bookmarks.filter((each) => order(each, newest) < 0)]
    if (outdated.length === 0) return newest
    try {
      for await (const _chunk of newest.file.stream({ signal }));
    } catch (error) {
      // An instance that has replaced this snapshot meanwhile also deletes the older ones.
      if (errorCode(error) === 'ERR_FILE_GONE') return newest
      throw error
    }
    for (const { file } of outdated) await this.#delete(file, signal)
    return newest
  }

  /**
   * A list with this snapshot or a newer one, because the answer to an upload is the claim of one leader. A list does not show
   * one moment, so it can lack both while another instance replaces the snapshot.
   */
  async #listWith(snapshot: SnapshotId, signal: AbortSignal): Promise<Listing> {
    for (let lists = 0; lists < listsMax; lists++) {
      const listing = await this.list(signal)
      if (listing.snapshots.some((each) => order(each, snapshot) >= 0)) return listing
    }
    throw notStored()
  }

  /** @param id - differs from that of every other call. */
  async storeBookmark(id: string, bookmark: Bookmark, signal: AbortSignal): Promise<void> {
    const { bookmarks } = await this.list(signal)
    await this.files.put(`.bookmark-${id}`, [], { ...noSubjectOrExpiry, meta: { ...bookmark }, signal })
    for (const each of bookmarks) if (order(each, bookmark) <= 0) await this.#delete(each.file, signal)
  }

  /** Stores and deletes a file. @throws the error with which a snapshot would fail, such as that of a missing grant. */
  async checkWritable(id: string, signal: AbortSignal): Promise<void> {
    // An iterable takes a lease, as a snapshot does.
    await this.files.put(`.trial-${id}`, [Uint8Array.of(0)], { subject: null, expiresIn: trialMs, signal })
    await this.files.delete(`.trial-${id}`, { signal })
  }

  async deleteLost(signal: AbortSignal): Promise<void> {
    for (const file of this.lost) await this.#delete(file, signal)
  }

  /** After a restore, another instance may have used the name again. */
  async #delete({ name, position }: StoredFile, signal: AbortSignal): Promise<void> {
    await this.files.delete(name, { ifPosition: position, signal }).catch(unlessChanged)
  }

  /** A former grant counts too, because a snapshot must outlast the client of an earlier deployment, as its commands do. */
  async #wasGranted(client: Uint8Array): Promise<boolean> {
    const found = await this.#view.find(({ registry }) => {
      const entry = registry.client(client)
      let grant = entry && findGrant(entry.grants, this.#namespace, appendOperation, 0)
      for (let i = entry?.eventNumber ?? Infinity; grant === undefined && i <= registry.head.number; i++) {
        const { operation } = decodeKeyEvent(registry.signedEvent(i)).event
        if ((operation.type === 'addClient' || operation.type === 'setGrants') && equalBytes(operation.client, client))
          grant = findGrant(operation.grants, this.#namespace, appendOperation, 0)
      }
      return grant
    })
    return found !== undefined
  }
}

export async function readSnapshot({ file }: StoredSnapshot, signal: AbortSignal): Promise<string[]> {
  const [decoder, lines] = [new TextDecoder(), ['']]
  for await (const chunk of file.stream({ signal })) {
    const [first, ...others] = decoder.decode(chunk, { stream: true }).split('\n')
    lines[lines.length - 1] += first!
    for (const line of others) lines.push(line)
  }
  return lines.slice(0, -1)
}

function isBookmark(meta: unknown): meta is Bookmark {
  const { version, count, hash, cursor } = (meta ?? {}) as Partial<Bookmark>
  return isCount(version, 1) && isCount(count) && typeof hash === 'string' && typeof cursor === 'string'
}

function unlessChanged(error: unknown): void {
  if (errorCode(error) !== 'ERR_REJECTED_CHANGED') throw error
}

export function notStored(): CipherlogError {
  const message = 'The replicas have not confirmed a snapshot of the machine. Start an instance, and close it again.'
  return new CipherlogError('ERR_UNAVAILABLE', message)
}

export function cannotReplay(namespace: string, advice: string): PolicyError {
  const message = `The namespace ${namespace} has a retention time, so a machine cannot replay all its commands; ${advice}.`
  return new PolicyError('ERR_POLICY_NAMESPACE', message, { details: { namespace } })
}
