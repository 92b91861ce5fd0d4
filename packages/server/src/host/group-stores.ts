/**
 * The stores of groups in the data directory of a node. The files of the root log are in the directory itself. Each
 * group has files with the same names in a folder of its own.
 */
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { CipherlogError, equalBytes, fromHex, InvariantViolation, toHex } from '@cipherlog/core'
import { rename } from '@cipherlog/core/rename'
import {
  archivedDisk,
  beginFileTrail,
  createLevelStateStore,
  joinLevelStates,
  openFileSnapshots,
  openFileTrail,
  StateDamagedError,
  type SnapshotStore,
  type WalGroupContents,
} from '@cipherlog/storage'
import { group0 } from '@cipherlog/format'
import { valueKeys } from '@cipherlog/machine'
import { JoiningMember } from '../pipeline/groups/joining-member.ts'
import { beginGroup, isUnused } from '../pipeline/groups/begin-log.ts'
import type { GroupStores, GroupToJoin, KeptTrailFiles, LeftGroup } from '../pipeline/groups/group-stores.ts'
import { emptyLog, skipRecovery, noLaterOrder } from '../pipeline/groups/left-log.ts'
import type { GroupMember } from '../pipeline/group-member.ts'
import type { OpenMember } from '../pipeline/node.ts'
import type { OlderTrails } from '../pipeline/repair/older-trails.ts'
import { newestGood, snapshotLost } from '../pipeline/snapshots/installation.ts'
import { groupDamageOf } from './data/group-damage.ts'
import { readLeft, removeLeft, writeLeft } from './data/left-marker.ts'
import { damagedStateName, removeDamagedState } from './data/open-state.ts'
import { beginRecovery, canRecover } from './data/set-back.ts'
import type { NodeContext } from './node-context.ts'
import { notify } from './telemetry/listeners.ts'
import { groupLeadershipObserver, metricsOfGroup } from './telemetry/observers.ts'
import { openOlderTrail } from './data/older-trails.ts'
import { openFolder, type NodeData, type NodeDisk } from './data/open-data.ts'
import { groupRaftSettings, memberOptions, type MemberSource } from './open-member.ts'
import type { Disposables } from './disposables.ts'
import { readIfThere, readMarker, replaceFile } from './replace-file.ts'
import { openSignedHead } from './data/signed-head.ts'

/** The files that a replica deletes when it has left its group. The signed head and the trail stay. */
const ownFiles = ['state', damagedStateName, 'snapshots', 'join-notes', 'apply-note', 'tidy']

/** @param opened - receives the files that must be closed after the members have stopped. */
export function fileGroupStores(
  context: NodeContext,
  disk: NodeDisk,
  source: MemberSource,
  openMember: OpenMember,
  opened: Disposables,
): GroupStores {
  const { directory, wal } = disk
  const { peerId: self } = context.keys
  const folderOf = (group: Uint8Array): string => directory.groupFolder(toHex(group))
  const cleanupMarkerOf = (group: Uint8Array): string => join(folderOf(group), 'tidy')
  const logOf = (group: Uint8Array) => disk.contents.group(group)
  const halted = new Set<string>()
  const justBegun = new Set<string>()
  const dataOf = (group: Uint8Array, olderTrails?: OlderTrails): Promise<NodeData> => {
    const isFreshCopy = justBegun.delete(toHex(group))
    return openFolder(context, disk, opened, {
      folder: folderOf(group),
      group,
      olderTrails,
      isFreshCopy,
      isNew: () => false,
    })
  }

  /** @param snapshots - if they are given, their contents are verified too. */
  async function isWhole(group: Uint8Array, snapshots?: SnapshotStore): Promise<boolean> {
    const folder = folderOf(group)
    // A state store that holds a state was replaced at least once. Otherwise the replica is still waiting for its
    // state.
    if ((await readIfThere(join(folder, 'state', 'generation'))) !== undefined) return true
    // A state that was damaged or removed is rebuilt from a snapshot.
    const { baseIndex } = logOf(group)
    if (baseIndex === 0) return false
    if (snapshots === undefined) return hasSnapshot(join(folder, 'snapshots'))
    return (await newestGood(snapshots, (index) => index >= baseIndex)) !== undefined
  }

  async function clear(group: Uint8Array): Promise<void> {
    await removeOwnFiles(folderOf(group))
    await emptyLog(wal, group, logOf(group))
  }

  const stores: GroupStores = {
    readOnly: disk.contents.readOnly,
    trails: keptTrailFiles(folderOf),
    cleanupMarkers: {
      has: async (group) => (await readIfThere(cleanupMarkerOf(group))) !== undefined,
      // The root log has no such folder, and has so few keys that each run can scan them.
      async add(group) {
        if (!equalBytes(group, group0)) await replaceFile(cleanupMarkerOf(group), new Uint8Array(0))
      },
    },
    async known() {
      const known = { whole: [] as Uint8Array[], lacking: [] as Uint8Array[], left: [] as LeftGroup[] }
      for (const name of await directory.groups()) {
        const group = fromHex(name)
        const marker = await readLeft(folderOf(group))
        if (marker !== undefined && disk.contents.readOnly) {
          known.left.push({ group, order: marker.order })
        } else if (marker !== undefined) {
          const isRecovering = logOf(group).recovery !== undefined
          if (isRecovering) await stores.leave(group, noLaterOrder)
          await skipRecovery(wal, { group, self }, logOf(group))
          await clear(group)
          known.left.push({ group, order: isRecovering ? noLaterOrder : marker.order })
        } else known[(await isWhole(group)) ? 'whole' : 'lacking'].push(group)
      }
      return known
    },
    async begin(successor, [from, right]) {
      const { group } = successor
      const contents = logOf(group)
      if ((await directory.groups()).includes(toHex(group))) throw comesFromOthers(group)
      await directory.createGroup(toHex(group), async (folder) => {
        const statePath = join(folder, 'state')
        const rightPath = join(folder, 'right')
        const copies = [from!.copyStateTo(statePath), right?.copyStateTo(rightPath) ?? Promise.resolve()]
        // If one copy fails, the other must not keep writing to a folder that is being removed.
        await Promise.allSettled(copies)
        await Promise.all(copies)
        // The successor begins before the values of the right group are copied, however many there are.
        if (right !== undefined) {
          await joinLevelStates(statePath, valueKeys(right.state, from!.state), (target) => rename(rightPath, target))
        }
        const state = await createLevelStateStore(statePath, { isFreshCopy: true })
        const trail = await openFileTrail(join(folder, 'trail'), 0)
        try {
          await openSignedHead(join(folder, 'signed-head'), { isNew: isUnused(contents) })
          const joined = right && { state: right.state, isJoined: true }
          await beginGroup({ state, trail, wal, contents, self }, successor, source.ledgerOptions, joined)
        } finally {
          await trail.close()
          await state.close()
        }
      })
      justBegun.add(toHex(group))
      context.logger.info({ group: toHex(group), after: from!.ledger.origin }, 'a group begins')
    },
    async join(toJoin) {
      const { group } = toJoin
      const name = toHex(group)
      if (!(await directory.groups()).includes(name)) {
        // A node takes part in a group only once the group has a folder.
        await skipRecovery(wal, { group, self }, logOf(group))
        const isNew = isUnused(logOf(group))
        await directory.createGroup(name, async (folder) => {
          await openSignedHead(join(folder, 'signed-head'), { isNew })
        })
      }
      await removeLeft(folderOf(group))
      context.logger.info({ group: name }, 'this replica joins a group and fetches its data from the members')
      const files = await dataOf(group)
      const data = { ...files, stores: { ...files.stores, contents: await logToJoinWith(disk, toJoin, self) } }
      const raft = groupRaftSettings(context.config.tuning)
      return JoiningMember.open(memberOptions(context, source, { data, raft, member: neverAsked }), toJoin)
    },
    async open(group, olderTrails, onDamage) {
      const metrics = metricsOfGroup(context.metrics)
      if (halted.delete(toHex(group))) await awaitAppends(disk, group)
      const data = await dataOf(group, olderTrails)
      if (!(await isWhole(group, data.stores.snapshots))) {
        await data.stores.state.close()
        throw comesFromOthers(group)
      }
      const onFatal = (error: unknown): void => {
        const damage = error instanceof StateDamagedError ? error : groupDamageOf(error, folderOf(group))
        if (damage === undefined) return source.onFatal(error)
        halted.add(toHex(group))
        onDamage(damage)
      }
      const raft = groupRaftSettings(context.config.tuning)
      const options = memberOptions(context, { ...source, onFatal }, { data, raft, metrics, member: () => member })
      const member: GroupMember = await openMember(options)
      await removeDamagedState(folderOf(group))
      member.replicator.onLeadershipChange(groupLeadershipObserver(context.logger, toHex(group)))
      member.replicator.onLeadershipChange((now) =>
        notify(context.listeners?.onLeadership, () => ({ ...now, group: toHex(group) })),
      )
      return member
    },
    leave: (group, order) => writeLeft(folderOf(group), order),
    clear,
    discardJoin: (group) => discardJoin(folderOf(group), logOf(group)),
  }
  return namingDamage(stores, folderOf)
}

async function removeOwnFiles(folder: string): Promise<void> {
  for (const name of ownFiles) await rm(join(folder, name), { recursive: true, force: true })
}

/** A replica whose log has not begun has acknowledged nothing, so no other replica counts on its files. */
async function discardJoin(folder: string, { baseIndex, refs, recovery }: WalGroupContents): Promise<void> {
  if (baseIndex === 0 && refs.length === 0 && recovery === undefined) await removeOwnFiles(folder)
}

function namingDamage(stores: GroupStores, folderOf: (group: Uint8Array) => string): GroupStores {
  const named = (group: Uint8Array) => (error: unknown) =>
    Promise.reject(groupDamageOf(error, folderOf(group), true) ?? error)
  return {
    ...stores,
    begin: (successor, before) => stores.begin(successor, before).catch(named(successor.group)),
    join: (toJoin) => stores.join(toJoin).catch(named(toJoin.group)),
    open: (group, olderTrails, onDamage) => stores.open(group, olderTrails, onDamage).catch(named(group)),
  }
}

/**
 * A leader sends no snapshot to a replica that has lost its state but kept its log. A recovering replica asks for one.
 * @throws CipherlogError `ERR_SNAPSHOT_LOST` if there is nobody to ask.
 */
async function logToJoinWith(disk: NodeDisk, { group, root }: GroupToJoin, self: Uint8Array) {
  const log = disk.contents.group(group)
  if (isUnused(log) || log.baseIndex === 0) return log
  const entry = root.directory?.entries.find((each) => equalBytes(each.group, group))
  if (entry === undefined || !canRecover(entry, self)) throw snapshotLost(log)
  await beginRecovery(disk, group)
  return disk.contents.group(group)
}

/** A new member takes its whole log for durable, so the last appends of the member before it must have ended. */
async function awaitAppends({ wal, contents }: NodeDisk, group: Uint8Array): Promise<void> {
  const { hardState, recovery } = contents.group(group)
  if (contents.readOnly || recovery !== undefined || hardState === undefined) return
  await wal.append({ group, hardState, entries: [], fencingTerm: hardState.term })
}

/** @param folderOf - the folder of a group. */
function keptTrailFiles(folderOf: (group: Uint8Array) => string): KeptTrailFiles {
  const trailOf = (group: Uint8Array): string => join(folderOf(group), 'trail')
  const goneOf = (group: Uint8Array): string => join(folderOf(group), 'trail.gone')
  const restoredEndOf = (group: Uint8Array): string => join(folderOf(group), 'restored-end')
  return {
    async open(group) {
      await rm(goneOf(group), { recursive: true, force: true })
      return openOlderTrail(trailOf(group))
    },
    has: (group) => existsSync(join(trailOf(group), 'tile')),
    begin: (group, tree, source) => beginFileTrail(trailOf(group), tree, source),
    restoredEnds: {
      read: (group) => readMarker(restoredEndOf(group)),
      write: (group, checkpoint) => replaceFile(restoredEndOf(group), checkpoint),
    },
    async remove(group, signal) {
      const disk = await archivedDisk(trailOf(group))
      const close = (): void => disk.close()
      if (signal.aborted) close()
      signal.addEventListener('abort', close)
      await disk.removeArchived().finally(() => signal.removeEventListener('abort', close))
      // A partly deleted trail must not look complete.
      await rename(trailOf(group), goneOf(group))
      await rm(goneOf(group), { recursive: true, force: true })
    },
  }
}

/**
 * The error for a group that already has a folder: this node has fetched its trail, or has begun to fetch its state.
 */
function comesFromOthers(group: Uint8Array): CipherlogError {
  return new CipherlogError(
    'ERR_GROUP_STATE',
    `The data of group ${toHex(group)} must be fetched from its other members.`,
  )
}

/** A joining member has no state, so it answers no requests. */
function neverAsked(): never {
  throw new InvariantViolation('A joining replica without state was asked for its members.')
}

async function hasSnapshot(folder: string): Promise<boolean> {
  const snapshots = await openFileSnapshots(folder)
  try {
    return snapshots.list().length > 0
  } finally {
    await snapshots.close()
  }
}
