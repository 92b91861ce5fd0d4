/**
 * Opens the stores on a disk, and finds out which of them belong together after a crash. A snapshot is installed in
 * steps: state, trail, log. Each step is durable before the next, and the next start repeats the missing ones.
 */
import { CipherlogError, equalBytes, errorCode, toHex, VerificationError, type Logger } from '@cipherlog/core'
import {
  fromStoredConfState,
  group0,
  isSnapshotEdge,
  trailFromOf,
  type SnapshotManifest,
  type SnapshotPair,
} from '@cipherlog/format'
import type { SignedBase } from '@cipherlog/format/base'
import { Ledger, openSnapshot, type LedgerOptions } from '@cipherlog/machine'
import { rootFromTiles } from '@cipherlog/merkle/tree'
import {
  readTrailEdge,
  StorageFailedError,
  TrailShortError,
  type SnapshotStore,
  type StateStore,
  type StoredSnapshot,
  type TrailStore,
  type Wal,
  type WalGroupContents,
} from '@cipherlog/storage'
import { confStateOf, type ConfState, type SnapshotMeta } from '@cipherlog/raft'
import type { ErasureMarker } from '../erase/eraser.ts'
import type { Marker } from '../marker.ts'
import type { OlderTrails } from '../repair/older-trails.ts'
import type { InterimHead } from '../interim/interim-signer.ts'
import type { SignedHead } from '../publish/publisher.ts'
import { dropDamagedCheckpoint } from '../publish/stored-notes.ts'
import type { RaftState } from '../consensus/raft-state.ts'

/** The stores on the disk of a replica. */
export interface MemberStores {
  readonly wal: Wal
  /** The contents of the WAL for this group. */
  readonly contents: WalGroupContents
  /** The WAL is damaged and was opened for reading only. */
  readonly readOnly?: boolean
  readonly state: StateStore
  readonly snapshots: SnapshotStore
  readonly trail: {
    /** Its folder was gone when the node started. */
    readonly isLost?: boolean
    /** Whether a folder in `storage.seed` has this log. */
    readonly isInSeed?: (origin: string) => Promise<boolean>
    open(treeSize: number): Promise<TrailStore>
    /** Replaces the closed trail by one that begins with this snapshot. */
    install(manifest: SnapshotManifest, pairs: AsyncIterable<SnapshotPair>, isInPlace?: boolean): Promise<void>
  }
  readonly olderTrails?: OlderTrails
  readonly signedHead: SignedHead
  readonly interimHead: InterimHead
  /** Notes of transition sizes that were published before this replica joined. Durable when `write` resolves. */
  readonly joinNotes: { read(): readonly string[]; write(notes: readonly string[]): Promise<void> }
  /** Default: in memory only. */
  readonly erasureMarker?: ErasureMarker
  /** The signed digests of the newest snapshots. Default: in memory only. */
  readonly baseStatements?: Marker<SignedBase[]>
}

/** The first configuration that the Raft core knows. */
export interface CoreStart {
  readonly confState: ConfState
  readonly confIndex: number
  readonly snapshot: SnapshotMeta | undefined
}

/** The newest snapshot within the log. A snapshot that was fetched but never installed does not count. */
function newestWithin(snapshots: SnapshotStore, { baseIndex }: WalGroupContents, applied: number) {
  return snapshots.list().find(({ manifest: { index } }) => index <= applied && index >= baseIndex)
}

/**
 * The configuration at the beginning of the log: that of the newest snapshot in it, or of the genesis.
 * @throws CipherlogError `ERR_SNAPSHOT_LOST`
 */
export function coreStart({ snapshots }: MemberStores, contents: WalGroupContents, ledger: Ledger): CoreStart {
  const newest = newestWithin(snapshots, contents, ledger.appliedIndex)
  if (newest !== undefined) {
    const confState = fromStoredConfState(newest.manifest.confState)
    return { confState, confIndex: newest.manifest.index, snapshot: { ...metaOf(newest), confState } }
  }
  const confIndex = firstIndexOf(ledger)
  if (contents.baseIndex > confIndex) throw snapshotLost(contents)
  const { members } = ledger.signers.sets[0]!.set
  return { confState: confStateOf(members.map(({ peerId }) => toHex(peerId))), confIndex, snapshot: undefined }
}

/** The index after which a log begins. For a group it is 1, so that a replica without its state is sent a snapshot. */
const firstIndexOf = ({ group }: Pick<Ledger, 'group'>): number => (equalBytes(group, group0) ? 0 : 1)

export function snapshotLost({ baseIndex }: WalGroupContents): CipherlogError {
  return new CipherlogError(
    'ERR_SNAPSHOT_LOST',
    'The log continues from a state that is not on this disk any more; replace this replica by one with new keys.',
    { details: { baseIndex } },
  )
}

const metaOf = ({ manifest: { index, term, time }, digest }: StoredSnapshot) => ({ index, term, time, digest })

/**
 * Finishes an installation that a crash interrupted between the state and the log: the log then begins after the
 * snapshot of the state.
 * @throws CipherlogError `ERR_WAL_LOST` if the log lacks entries that the state contains, and no snapshot explains it.
 */
async function finishInstallation(stores: MemberStores, ledger: Ledger): Promise<WalGroupContents> {
  const { wal, contents, snapshots } = stores
  const { appliedIndex } = ledger
  const snapshot = snapshots.list().find(({ manifest }) => manifest.index === appliedIndex)
  const last = contents.baseIndex + contents.refs.length
  const ref = contents.refs[appliedIndex - contents.baseIndex - 1]
  const term = appliedIndex === contents.baseIndex ? contents.baseTerm : ref?.term
  if (appliedIndex <= last && (snapshot === undefined || term === snapshot.manifest.term)) return contents
  if (snapshot === undefined) {
    throw new CipherlogError(
      'ERR_WAL_LOST',
      `The state holds entries up to ${appliedIndex}, but the log ends at ${last}; replace this replica by one with new keys.`,
      { details: { appliedIndex, last } },
    )
  }
  const { index, term: baseTerm, time } = snapshot.manifest
  await stores.trail.install(snapshot.manifest, snapshots.pairs(snapshot.digest))
  const hardState = contents.hardState ?? { term: baseTerm, votedFor: undefined, commit: 0 }
  const fencingTerm = Math.max(hardState.term, baseTerm)
  const base = { index, term: baseTerm, time }
  await wal.append({ group: ledger.group, snapshot: base, hardState, entries: [], fencingTerm })
  return { ...contents, hardState, baseIndex: index, baseTerm, baseTime: time, refs: [], holes: [] }
}

interface OpenedState {
  readonly state: StateStore
  readonly ledger: Ledger
  /** Set if the ledger was created from the genesis. */
  readonly created: Awaited<ReturnType<typeof Ledger.create>> | undefined
}

/** State, trail and log that belong together. */
export interface OpenedStores extends OpenedState {
  readonly trail: TrailStore
  readonly contents: WalGroupContents
  /** Whether the log contains every vote and entry that this replica has acknowledged. */
  readonly isCertain: boolean
}

export interface LedgerSource {
  readonly signedGenesis: Uint8Array
  readonly ledgerOptions: LedgerOptions
  readonly logger: Logger
}

/**
 * Opens the stores on the disk, and recreates missing ones where possible.
 * @throws CipherlogError `ERR_WAL_LOST`, `ERR_SNAPSHOT_LOST`, `ERR_RULES_UNKNOWN`, `ERR_TRAIL_*`.
 */
export async function openStores(stores: MemberStores, source: LedgerSource): Promise<OpenedStores> {
  const { state, ledger, created } = await openState(stores, source)
  const isCertain = stores.contents.recovery === undefined && stores.readOnly !== true
  const contents = isCertain ? await finishInstallation(stores, ledger) : stores.contents
  const opened =
    created === undefined
      ? await openTrail({ ...stores, state }, contents, ledger, source)
      : { state, ledger, created, trail: await stores.trail.open(0) }
  await dropDamagedCheckpoint(opened, source.logger)
  return { ...opened, contents, isCertain }
}

/**
 * Opens the ledger in the state store. If the store is empty, the ledger begins where the log does: with the genesis,
 * or with the newest snapshot.
 * @throws as `Ledger.open`; CipherlogError `ERR_SNAPSHOT_LOST` if the log begins at neither.
 */
async function openState(
  { state, snapshots, contents, olderTrails }: MemberStores,
  { signedGenesis, ledgerOptions, logger }: LedgerSource,
): Promise<OpenedState> {
  const found = await Ledger.open(state, ledgerOptions)
  if (found !== undefined) return { state, ledger: found, created: undefined }
  // After a restore the log continues from the state in the backup.
  const isRestored =
    [...(olderTrails?.keys() ?? [])].length > 0 || snapshots.list().some(({ manifest }) => manifest.generation > 0)
  if (contents.baseIndex === 0 && !isRestored) {
    const created = await Ledger.create(state, signedGenesis, ledgerOptions)
    return { state, ledger: created.ledger, created }
  }
  const snapshot = await newestGood(snapshots, (index) => index >= contents.baseIndex)
  if (snapshot === undefined) throw snapshotLost(contents)
  logger.warn({ from: snapshot.manifest.index }, 'the state is gone: it is being rebuilt')
  return { ...(await stateOf(snapshot, state, snapshots, ledgerOptions)), created: undefined }
}

/** Replaces `state` by the state of a snapshot. */
async function stateOf(
  snapshot: StoredSnapshot,
  state: StateStore,
  snapshots: SnapshotStore,
  ledgerOptions: LedgerOptions,
): Promise<Pick<OpenedState, 'state' | 'ledger'>> {
  const replacement = await state.prepareReplacement(statePairs(snapshots.pairs(snapshot.digest)))
  const ledger = await openSnapshot(replacement.store, snapshot, ledgerOptions)
  await replacement.commit()
  return { state: replacement.store, ledger }
}

/**
 * Opens the trail that belongs to `ledger`. Its newest files may be missing or wrong, by damage or by a crash during an
 * installation. State and trail are then recreated from the newest snapshot in the log, or else from the genesis. The
 * log is applied from there. The earlier leaves come from this disk, or from peers.
 * @throws as `stores.trail.open`; `ERR_TRAIL_SHORT` if the log reaches back to neither.
 */
async function openTrail(
  stores: MemberStores,
  { baseIndex }: WalGroupContents,
  ledger: Ledger,
  { signedGenesis, ledgerOptions, logger }: LedgerSource,
): Promise<OpenedState & Pick<OpenedStores, 'trail'>> {
  const { state, snapshots, trail } = stores
  try {
    // Opening would create the folder, and so get in the way of an operator who puts it back.
    if (trail.isLost === true) throw new TrailShortError('The trail', ledger.treeSize, 'is gone')
    const opened = await openEnd(trail, ledger.treeSize, (record) => ledger.newestBatch(record).rootHash)
    return { state, ledger, trail: opened, created: undefined }
  } catch (error) {
    const { appliedIndex } = ledger
    if (!(error instanceof TrailShortError) && !isDamagedMarker(error)) throw error
    // After a restore a log does not continue from the genesis.
    const fromGenesis = baseIndex === 0 && ledger.generation === 0
    // No other replica has the leaves before a snapshot.
    const isAlone = ledger.signers.sets.at(-1)!.set.members.length === 1
    const snapshot =
      isAlone && fromGenesis
        ? undefined
        : await newestGood(
            snapshots,
            (index) => index <= appliedIndex && (index >= baseIndex || index === appliedIndex),
            isAlone,
          )
    if (snapshot === undefined && !fromGenesis) {
      const reason = 'is damaged or gone, and so is every snapshot that it could begin with'
      const remedy = 'replace this replica by one with new keys (`cipherlog cluster replace`)'
      throw new TrailShortError('The trail', ledger.treeSize, reason, remedy)
    }
    const lacksLeaves = trail.isLost === true && snapshot !== undefined && trailFromOf(snapshot.manifest.treeSize) > 0
    if (isAlone && lacksLeaves && (await trail.isInSeed?.(ledger.origin)) !== true) {
      const remedy =
        'put its folder back, or name an unencrypted backup of this log in `storage.seed`, and start this node again'
      throw new TrailShortError('The trail', ledger.treeSize, 'is gone, and no other replica has its leaves', remedy)
    }
    logger.warn({ err: error, from: snapshot?.manifest.index ?? 0 }, 'the trail is damaged: it is being rebuilt')
    if (snapshot === undefined) {
      const replacement = await state.prepareReplacement(noPairs())
      const created = await Ledger.create(replacement.store, signedGenesis, ledgerOptions)
      await replacement.commit()
      return { state: replacement.store, ledger: created.ledger, trail: await trail.open(0), created }
    }
    const restored = await stateOf(snapshot, state, snapshots, ledgerOptions)
    return { ...restored, trail: await trailOfSnapshot(stores, snapshot), created: undefined }
  }
}

/** Begins the closed trail with a snapshot. Files that the disk damages at once are written a second time. */
export async function trailOfSnapshot(
  { trail, snapshots }: Pick<MemberStores, 'trail' | 'snapshots'>,
  { manifest, digest }: StoredSnapshot,
): Promise<TrailStore> {
  const begin = async (): Promise<TrailStore> => {
    try {
      await trail.install(manifest, snapshots.pairs(digest))
    } catch (error) {
      if (!(error instanceof StorageFailedError && error.problem === 'full')) throw error
      // Only a node that runs can free space.
      await trail.install(manifest, snapshots.pairs(digest), true)
    }
    return openEnd(trail, manifest.treeSize, () => manifest.rootHash)
  }
  return begin().catch((error: unknown) => {
    if (error instanceof TrailShortError || isDamagedMarker(error)) return begin()
    throw error
  })
}

/**
 * Opens the trail, and verifies its newest tiles, on which all others rest.
 * @param rootAfter - gets the last leaf, and returns the root that the tree must have.
 * @throws `ERR_TRAIL_SHORT` if the tiles are damaged.
 */
async function openEnd(
  files: MemberStores['trail'],
  treeSize: number,
  rootAfter: (record: Uint8Array) => Uint8Array,
): Promise<TrailStore> {
  const trail = await files.open(treeSize)
  try {
    const root = await rootFromTiles(treeSize, (level, index, width) => trail.readTile(level, index, width))
    if (equalBytes(root, rootAfter(await trail.readEntry(treeSize - 1)))) return trail
  } catch (error) {
    if (errorCode(error) !== 'ERR_UNAVAILABLE') throw error
  }
  await trail.close()
  throw new TrailShortError('The trail', treeSize, 'has damaged tiles at its end')
}

/** A snapshot writes this file again. */
const isDamagedMarker = (error: unknown): boolean =>
  errorCode(error) === 'ERR_TRAIL_DAMAGED' && (error as CipherlogError).details['path'] === 'trail-from'

/**
 * The newest snapshot with which a trail can begin. Damaged snapshots are removed.
 * @param oldest - look for the oldest instead.
 */
export async function newestGood(
  snapshots: SnapshotStore,
  isWanted: (index: number) => boolean,
  oldest = false,
): Promise<StoredSnapshot | undefined> {
  const wanted = snapshots.list().filter(({ manifest }) => isWanted(manifest.index))
  for (const snapshot of oldest ? wanted.reverse() : wanted) {
    try {
      await readTrailEdge(snapshot.manifest, snapshots.pairs(snapshot.digest))
      return snapshot
    } catch (error) {
      const isDamaged = error instanceof VerificationError || errorCode(error) === 'ERR_SNAPSHOT_DAMAGED'
      if (!isDamaged) throw error
      await snapshots.remove(snapshot.digest)
    }
  }
  return undefined
}

/** The pairs of a snapshot that belong to the state, without those of the trail. */
export async function* statePairs(pairs: AsyncIterable<SnapshotPair>): AsyncGenerator<SnapshotPair> {
  for await (const pair of pairs) if (!isSnapshotEdge(pair[0])) yield pair
}

async function* noPairs(): AsyncGenerator<SnapshotPair> {}

/** The initial state of a Raft core that takes no part in the group, and gets no input. */
export function emptyRaftState(ledger: Ledger, confState: ConfState): RaftState {
  const { appliedIndex: index, logTime: time } = ledger
  return {
    persisted: {
      hardState: { term: 1, votedFor: undefined, commit: index },
      ...(index === 0 ? {} : { base: { index, term: 1, time } }),
      refs: [],
      applied: index,
      confState,
      confIndex: index,
    },
    addresses: new Map(),
  }
}
