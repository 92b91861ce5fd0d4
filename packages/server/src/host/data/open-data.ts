/** Opens the stores in the data directory of a replica. */
import { join } from 'node:path'
import { CipherlogError } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import { Ledger } from '@cipherlog/machine'
import {
  createFileDisk,
  createFileWal,
  installFileTrail,
  openDataDirectory,
  openFileSnapshots,
  openFileTrail,
  type DataDirectory,
  type StateStore,
  type Wal,
  type WalContents,
} from '@cipherlog/storage'
import type { ApplyMarker } from '../../pipeline/apply/apply-guard.ts'
import type { OlderTrails } from '../../pipeline/repair/older-trails.ts'
import type { MemberStores } from '../../pipeline/snapshots/installation.ts'
import { openApplyMarker, openBaseStatements, openErasureMarker, openJoinNotes } from './marker-files.ts'
import type { NodeContext } from '../node-context.ts'
import { openOlderTrails } from './older-trails.ts'
import { openState } from './open-state.ts'
import type { Disposables } from '../disposables.ts'
import { openInterimHead } from './interim-head.ts'
import { splitPaths } from '../config/path-list.ts'
import { TrailSeed } from './trail-seed.ts'
import { openSignedHead } from './signed-head.ts'
import type { KeysUsedMarker } from './keys-used-marker.ts'

/** Bounds of one file of the write-ahead log. */
const [segmentBytesMin, segmentBytesMax] = [1024 * 1024, 64 * 1024 * 1024]

/** Leaf 0 and its batch record. No other leaf is signed before the log has an entry. */
const genesisTreeSize = 2

export interface NodeData {
  readonly stores: MemberStores & Required<Pick<MemberStores, 'readOnly'>>
  readonly applyMarker: ApplyMarker
}

/** The stores that all groups of a node share. */
export interface NodeDisk {
  readonly directory: DataDirectory
  readonly wal: Wal
  readonly contents: WalContents
}

/**
 * @param opened - collects the stores, so that the caller can close them.
 * @throws CipherlogError `ERR_DATA_DIR_*`, `ERR_WAL_*`
 */
export async function openDisk(
  { config, cluster, keys: { peerId }, clock, logger, diskTimes, diskDamage }: NodeContext,
  opened: Disposables,
): Promise<NodeDisk> {
  const { dataDir } = config
  const directory = opened.add(await openDataDirectory(dataDir, { cluster, peerId }))
  const { onDamage, logBytesMax } = config.storage
  // Only whole segments are removed, so each is a small part of the log.
  const segmentBytes = Math.min(Math.max(Math.ceil(logBytesMax / 4), segmentBytesMin), segmentBytesMax)
  const wal = opened.add(
    await createFileWal(directory.wal, { identity: { cluster, peerId }, onDamage, segmentBytes, clock }),
  )
  wal.append = diskTimes.timed('log', wal.append.bind(wal))
  const contents = await wal.open()
  for (const damage of contents.damage) logger.warn({ ...damage }, 'the write-ahead log is damaged or has a torn tail')
  // Other outcomes can result from a crash, so they do not count against the disk.
  diskDamage.found(contents.damage.filter(({ outcome }) => outcome === 'hole' || outcome === 'doubt').length)
  return { directory, wal, contents }
}

/**
 * Opens the stores of the root log, which are at the top of the data directory.
 * @param opened - collects the stores, so that the caller can close them.
 * @throws CipherlogError `ERR_TRAIL_*`, `ERR_SIGNED_HEAD`, `ERR_WAL_LOST`
 */
export async function openData(
  context: NodeContext,
  disk: NodeDisk,
  keysUsed: KeysUsedMarker,
  opened: Disposables,
): Promise<NodeData> {
  const { dataDir } = context.config
  const olderTrails = await openOlderTrails(dataDir)
  opened.defer(() => olderTrails.close())
  const { hardState, refs, baseIndex, recovery } = disk.contents.group(group0)
  const isEmpty = hardState === undefined && refs.length === 0 && baseIndex === 0 && recovery === undefined
  const data = await openFolder(context, disk, opened, {
    folder: dataDir,
    group: group0,
    olderTrails,
    isNew: (state) => !keysUsed.isSet && isEmpty && Ledger.isNew(state),
  })
  checkWal(isEmpty, data.stores.signedHead.read()?.size ?? 0)
  return data
}

/** Opens the stores in the folder of a group. Their names are the same for every group. */
export async function openFolder(
  { config, logger, diskTimes, diskDamage }: NodeContext,
  { wal, contents }: NodeDisk,
  opened: Disposables,
  parts: {
    readonly folder: string
    readonly group: Uint8Array
    readonly olderTrails?: OlderTrails | undefined
    /** The state was just copied from one that is open. */
    readonly isFreshCopy?: boolean
    /** Whether the replica has never signed anything for this group. */
    readonly isNew: (state: StateStore) => boolean
  },
): Promise<NodeData> {
  const { folder, group, olderTrails, isFreshCopy, isNew } = parts
  const at = (name: string): string => join(folder, name)
  const snapshots = opened.add(await openFileSnapshots(at('snapshots')))
  for (const digest of snapshots.damaged) logger.warn({ digest }, 'removed a damaged snapshot')
  for (const digest of snapshots.mended) logger.warn({ digest }, 'repaired a manifest of a snapshot')
  const state = opened.add(await openState({ logger, diskDamage }, folder, contents.group(group), isFreshCopy))
  state.persist = diskTimes.timed('state', state.persist.bind(state))
  return {
    stores: {
      wal,
      contents: contents.group(group),
      readOnly: contents.readOnly,
      state,
      snapshots,
      trail: {
        isLost: (await createFileDisk(at('trail')).list('tile')).length === 0,
        async isInSeed(origin) {
          const { seed } = config.storage
          for (const path of seed === undefined ? [] : splitPaths(seed))
            if (await new TrailSeed(path).has(origin)) return true
          return false
        },
        async open(treeSize) {
          const trail = await openFileTrail(at('trail'), treeSize)
          trail.flush = diskTimes.timed('trail', trail.flush.bind(trail))
          return trail
        },
        install: (manifest, pairs, isInPlace) => installFileTrail(at('trail'), manifest, pairs, isInPlace),
      },
      signedHead: await openSignedHead(at('signed-head'), { isNew: isNew(state) }),
      interimHead: await openInterimHead(folder),
      ...(olderTrails === undefined ? {} : { olderTrails }),
      joinNotes: await openJoinNotes(at('join-notes'), logger),
      erasureMarker: await openErasureMarker(at('erasure-note'), logger),
      baseStatements: await openBaseStatements(at('base-statements'), logger),
    },
    applyMarker: await openApplyMarker(at('apply-note'), logger),
  }
}

/**
 * A voter that lost its log could vote twice in a term, and has forgotten the entries that it acknowledged. Its peer id
 * must not be used again.
 * @throws CipherlogError `ERR_WAL_LOST`
 */
function checkWal(isEmpty: boolean, signedSize: number): void {
  if (!isEmpty || signedSize <= genesisTreeSize) return
  throw new CipherlogError(
    'ERR_WAL_LOST',
    `This replica signed a tree of ${signedSize} leaves, but its log is empty; replace it by one with new keys (\`cipherlog cluster replace\`).`,
    { details: { signedSize } },
  )
}
