/** The stores of groups on the disk of a simulated replica. */
import { CipherlogError, fromHex, toHex } from '@cipherlog/core'
import {
  JoiningMember,
  beginGroup,
  emptyLog,
  skipRecovery,
  noLaterOrder,
  type GroupMember,
  type GroupMemberOptions,
  type GroupStores,
  type LeftGroup,
} from '@cipherlog/server/pipeline'
import {
  beginTrail,
  createMemoryStateStore,
  openEndedTrail,
  openMemoryTrail,
  type Wal,
  type WalContents,
} from '@cipherlog/storage'
import { ledgerOptions } from './blueprint.ts'
import type { Checkers } from '../checkers/checkers.ts'
import type { Counts } from './counts.ts'
import type { SimulatedProcess } from './scheduler.ts'
import type { SimulatedDisk } from './simulated-disk.ts'

export interface GroupStoresWorld {
  /** The name of the replica. */
  readonly name: string
  /** Its peer id. */
  readonly self: Uint8Array
  readonly process: SimulatedProcess
  readonly disk: SimulatedDisk
  readonly wal: Wal
  readonly contents: WalContents
  readonly checkers: Checkers
  readonly counts: Counts
  /** @param folder - the folder of the group. */
  readonly optionsOf: (
    group: Uint8Array,
    folder: SimulatedDisk,
    olderTrails?: GroupMemberOptions['stores']['olderTrails'],
  ) => Promise<GroupMemberOptions>
  readonly open: (...parts: Parameters<GroupStoresWorld['optionsOf']>) => Promise<GroupMember>
}

export function simulatedGroupStores(world: GroupStoresWorld): GroupStores {
  const { name, self, process, disk, wal, contents, checkers, counts } = world
  const folderOf = (group: Uint8Array): SimulatedDisk | undefined => disk.groups.get(toHex(group))
  const madeFolder = async (group: Uint8Array): Promise<SimulatedDisk> => {
    if (folderOf(group) === undefined) await disk.keepGroup(process, toHex(group), disk.createGroup())
    return folderOf(group)!
  }
  const clear = async (group: Uint8Array): Promise<void> => {
    await folderOf(group)!.clear(process)
    await emptyLog(wal, group, contents.group(group))
  }
  return {
    async known() {
      const known = { whole: [] as Uint8Array[], lacking: [] as Uint8Array[], left: [] as LeftGroup[] }
      for (const [name, folder] of disk.groups) {
        const group = fromHex(name)
        const order = folder.leftNote(process).read()
        if (order === undefined) {
          known[folder.state.size > 0 ? 'whole' : 'lacking'].push(group)
          continue
        }
        const isRecovering = contents.group(group).recovery !== undefined
        if (isRecovering) await folder.leftNote(process).write(noLaterOrder)
        await skipRecovery(wal, { group, self }, contents.group(group))
        await clear(group)
        known.left.push({ group, order: isRecovering ? noLaterOrder : order })
      }
      return known
    },
    async begin(successor, [from, right]) {
      const { group } = successor
      checkers.beginning(name, group)
      if (folderOf(group) !== undefined) {
        throw new CipherlogError(
          'ERR_GROUP_STATE',
          'The node has taken the trail of the group, or begun to take its state.',
        )
      }
      const { ledger } = checkers.begin(successor)
      const folder = disk.createGroup()
      await from!.copyStateTo(folder.state)
      const state = createMemoryStateStore(folder.state)
      const trail = await openMemoryTrail(0, folder.stores.trail)
      await beginGroup({ state, trail, wal, contents: contents.group(group), self }, successor, ledgerOptions, right)
      ledger.begun(name, [await trail.readEntry(0), await trail.readEntry(1)])
      await trail.close()
      await disk.keepGroup(process, toHex(group), folder)
      counts.add('group begun')
    },
    async join(toJoin) {
      const { group } = toJoin
      if (folderOf(group) === undefined) await skipRecovery(wal, { group, self }, contents.group(group))
      const folder = await madeFolder(group)
      await folder.leftNote(process).write(undefined)
      counts.add('group taken from others')
      return JoiningMember.open(await world.optionsOf(group, folder), toJoin)
    },
    open: (group, olderTrails) => world.open(group, folderOf(group)!, olderTrails),
    async leave(group, order) {
      await folderOf(group)!.leftNote(process).write(order)
      checkers.left(name, group)
      counts.add('group left')
    },
    clear,
    trails: {
      async open(group) {
        const files = folderOf(group)?.files(process, 'trail')
        return files && openEndedTrail(files)
      },
      has: (group) =>
        folderOf(group)
          ?.stores.trail.paths()
          .some((path) => path.startsWith('tile/')) === true,
      begin: async (group, tree, source) => beginTrail((await madeFolder(group)).files(process, 'trail'), tree, source),
      remove(group) {
        folderOf(group)!.removeTrail()
        counts.add('trail deleted')
        return Promise.resolve()
      },
    },
  }
}
