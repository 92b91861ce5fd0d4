/**
 * The trail of a log that has no replica here: a predecessor of a group that this node has joined, or a group that this
 * node has left. It fetches missing files from other nodes, and serves its own files to them.
 */
import { equalBytes, errorCode, toHex, type Logger } from '@cipherlog/core'
import { findCheckpoint, type KnownTree, type NoteCheck, type TrailSource, type TrailStore } from '@cipherlog/storage'
import { erasable, type ErasableTrail } from '../erase/erasable-trail.ts'
import type { KeptTrailFiles } from './group-stores.ts'
import type { GroupAnswer } from './group-questions.ts'
import type { GroupEndpoint, GroupHeader } from './group-router.ts'
import { fetchedTrail } from '../read/fetched-trail.ts'
import type { TrailHolders } from '../repair/trail-holders.ts'
import { TrailExchange, type TrailExchangeOptions } from '../repair/trail-exchange.ts'
import { Backfill } from '../repair/backfill.ts'

/** The errors after which another peer is asked. */
const faultsOfSource = ['ERR_TRAIL_BACKFILL', 'ERR_SNAPSHOT_TRAIL', 'ERR_UNAVAILABLE']

const fileOf = (bytes: Uint8Array): ReturnType<TrailSource['file']> =>
  Promise.resolve({
    size: bytes.length,
    read: (start, length) => Promise.resolve(bytes.subarray(start, start + length)),
  })

export interface KeptTrailOptions extends Pick<TrailHolders, 'judge' | 'isQuorum' | 'seed' | 'claimRoom'> {
  readonly group: Uint8Array
  readonly files: KeptTrailFiles
  /** The answers of other nodes about this log, by peer id. */
  readonly answers: () => ReadonlyMap<string, GroupAnswer>
  readonly oldestFirst?: boolean | undefined
  readonly send: TrailExchangeOptions['send']
  readonly isReceiving?: TrailExchangeOptions['isReceiving']
  /** Called with the leaves that came from a peer. `to` is exclusive. */
  readonly onFetched: (from: number, to: number) => void
  readonly logger: Logger
  readonly onFatal: (error: unknown) => void
}

export class KeptTrail implements GroupEndpoint {
  readonly #options: KeptTrailOptions
  readonly #exchange: TrailExchange
  readonly #backfill: Backfill
  #store: TrailStore | undefined
  /** The shorter trail that is being replaced. Those who still hold {@link trail} find it closed, and try again later. */
  #closed: TrailStore | undefined
  #beginning: Promise<void> | undefined
  /** The checkpoint that peers get, if it is not that of the trail. */
  #restoredEnd: Uint8Array | undefined
  #hadFiles = false
  #stopped = false
  /** Missing leaves are fetched as they are read. */
  readonly trail: ErasableTrail
  readonly holders: TrailHolders

  constructor(options: KeptTrailOptions) {
    this.#options = options
    const { group, answers, judge, oldestFirst, send, logger, onFatal } = options
    this.#exchange = new TrailExchange({
      group,
      send,
      isReceiving: options.isReceiving,
      logger,
      trail: (older) => {
        const store = older === undefined ? this.#store : undefined
        return (
          store && {
            storedFile: (path) =>
              path === 'checkpoint' && this.#restoredEnd ? fileOf(this.#restoredEnd) : store.storedFile(path),
          }
        )
      },
    })
    const holders = (this.holders = {
      peers: () => [...answers().keys()],
      trailFromOf: (peer) => answers().get(peer)?.trailFrom,
      source: (peer) => this.#exchange.source(peer),
      judge,
      seed: options.seed,
      isQuorum: options.isQuorum,
      claimRoom: options.claimRoom,
    })
    const store = (): TrailStore => this.#store ?? this.#closed!
    this.trail = erasable(fetchedTrail(store, holders), store)
    this.#backfill = new Backfill({
      ...holders,
      trail: store,
      oldestFirst,
      olderTrails: undefined,
      olderTrees: () => [],
      logger,
      onFilled: () => {},
      onFetched: options.onFetched,
      onFatal,
    })
  }

  /** The number of leaves; 0 if nothing can be read here yet. */
  get size(): number {
    return this.#store?.size ?? 0
  }

  /** Undefined until the trail has begun, and while a longer one replaces it. */
  get store(): TrailStore | undefined {
    return this.#store
  }

  /** As {@link Backfill.lacking}. */
  get lacking(): string | undefined {
    return this.#store && this.#backfill.lacking
  }

  get trailFrom(): number {
    return this.#store?.trailFrom ?? 0
  }

  /** Opens the files that are here. */
  async open(): Promise<void> {
    this.#store = await this.#options.files.open(this.#options.group)
    this.#hadFiles = this.#options.files.has(this.#options.group)
  }

  /** Whether there are files that cannot be opened, and that no erasure reaches. */
  get isUnusable(): boolean {
    return this.#hadFiles && this.#store === undefined && this.#beginning === undefined
  }

  /** Extends the trail to the end of the log, with the last leaves from a peer that has them. */
  reach(tree: KnownTree): void {
    if (this.size >= tree.treeSize || this.#stopped) return
    this.#beginning ??= this.#begin(tree)
      .catch(this.#options.onFatal)
      .finally(() => {
        this.#beginning = undefined
      })
  }

  async #begin(tree: KnownTree): Promise<void> {
    const { group, files, answers, logger } = this.#options
    for (const [peer, { treeSize }] of answers()) {
      if (treeSize < tree.treeSize || this.#stopped) continue
      // A shorter trail of this log uses the same files.
      const earlier = this.#store
      this.#closed = earlier ?? this.#closed
      this.#store = undefined
      await earlier?.close()
      try {
        this.#store = await files.begin(group, tree, this.#exchange.source(peer))
        this.#options.onFetched(this.#store.trailFrom, tree.treeSize)
        logger.info({ group: toHex(group), peer }, 'the trail of an earlier log begins here')
        return
      } catch (error) {
        if (!faultsOfSource.includes(errorCode(error) ?? '')) throw error
        logger.info({ err: error, group: toHex(group), peer }, 'a node could not give the trail of an earlier log')
      }
    }
  }

  /**
   * A restore can end a lost group before the end of the trail here. A peer that lacks the trail needs the checkpoint of exactly
   * that end, which may be only in the backup, or on a node that is replaced later. So every node with a longer trail keeps a copy.
   * @returns whether the trail still lacks it.
   */
  lacksRestoredEnd(treeSize: number, isIntactNote: NoteCheck): boolean {
    if (this.size <= treeSize || this.#restoredEnd !== undefined || this.#stopped) return false
    this.#beginning ??= this.#keepEnd(treeSize, isIntactNote)
      .catch(this.#options.onFatal)
      .finally(() => (this.#beginning = undefined))
    return true
  }

  async #keepEnd(treeSize: number, isIntactNote: NoteCheck): Promise<void> {
    const { group, files, answers, seed, logger } = this.#options
    const stored = await files.restoredEnds?.read(group)
    const own: TrailSource = { file: async () => stored && fileOf(stored) }
    const peers = [...answers().keys()].map((peer) => this.#exchange.source(peer))
    const found = (this.#restoredEnd = await findCheckpoint(
      [own, ...(seed?.() ?? []), ...peers],
      treeSize,
      isIntactNote,
    ))
    if (found === undefined || (stored !== undefined && equalBytes(found, stored))) return
    // A full disk must not stop the node, which tries again after its next start.
    await files.restoredEnds?.write(group, found).catch((error: unknown) => {
      logger.warn({ err: error, group: toHex(group) }, 'the checkpoint of a restored group could not be stored')
    })
  }

  tick(): void {
    this.#exchange.tick()
    if (this.#store !== undefined) this.#backfill.tick()
  }

  receive(from: string, header: GroupHeader, bodies: Uint8Array): void {
    if (header.type === 'trailRequest' || header.type === 'trailPiece') this.#exchange.receive(from, header, bodies)
  }

  peerStateChanged(): void {}

  /** Resolves when the files are closed. */
  async stop(): Promise<void> {
    this.#stopped = true
    this.#backfill.stop()
    this.#exchange.stop()
    await this.#beginning
    if (this.#store === undefined) return
    await this.#store.close()
    await this.#backfill.idle()
  }
}
