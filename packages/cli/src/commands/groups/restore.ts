/**
 * `cipherlog cluster groups restore`: restarts a group that has permanently lost its majority, from the published trail
 * of a surviving node or from a backup.
 */
import { resolve } from 'node:path'
import { toHex } from '@cipherlog/core'
import type { Erasure } from '../../restore/erasure-list.ts'
import { readProfile } from '@cipherlog/client/profile'
import { confirm } from '../../terminal/confirm.ts'
import type { CliCommand } from '../../context.ts'
import { UsageError } from '../../exit-codes.ts'
import { readTrustPolicy } from '../../files.ts'
import { withOperator, withReadOnlyLog } from '../../session.ts'
import { dataOf, whileStopped } from '../cluster/backup.ts'
import { groupNamed, listGroups, nodeHere } from '../../arguments/lookups.ts'

interface RestoreOptions {
  readonly from?: string
  readonly backup?: string
  readonly to?: string
  readonly yes?: boolean
}

export function addGroupsRestore(groups: CliCommand): void {
  groups
    .command('restore')
    .description('restore a group that has lost its majority onto one node; the newest writes are lost')
    .argument('<group>', "the group's id, or a prefix of it")
    .option('--from <node>', 'the number of a local node that still has the group')
    .option('--backup <folder>', 'take the data from a backup instead')
    .option('--to <node>', 'with --backup: the number of the local node that gets the group')
    .option('--yes', 'do not ask for confirmation')
    .handle(async (context, name: string, { from, backup, to, yes = false }: RestoreOptions) => {
      const chosen = from ?? to
      if (chosen === undefined || (from === undefined) !== (backup !== undefined)) {
        throw new UsageError('Name the source of the data: --from NODE, or --backup FOLDER with --to NODE.')
      }
      const node = await nodeHere(context, chosen)
      const { lost, entries } = await withReadOnlyLog(context, async (log) => {
        const { group, leaderId } = groupNamed(name, await listGroups(log))
        if (leaderId !== undefined) {
          throw new UsageError(`Group ${group} has a leader. \`cipherlog cluster groups move\` exchanges a lost node.`)
        }
        const { entries } = await log.view.logs.renew()
        return { entries, lost: entries.find((entry) => toHex(entry.group) === group)! }
      })
      const { addRestoredGroups, copyOnNode, openBackup } = await import('@cipherlog/server')
      const { openedBackupAt } = await import('../../backup/decrypted-backup.ts')
      const { rebuildGroup } = await import('../../restore/restore-group.ts')
      const { erasedByGroup } = await import('../../restore/erased-since.ts')
      const trustPolicy = await readTrustPolicy((await readProfile(context.directory)).trustPolicyFile)
      const data = await dataOf(node.configFile)
      const { operations, group, treeSize } = await whileStopped(node, async () => {
        context.output.progress('Rebuilding the group …')
        const copy =
          backup === undefined
            ? await copyOnNode(data.dataDir, toHex(lost.group))
            : await openBackup(await openedBackupAt(resolve(backup)))
        const erasedFrom = (origin: string, leaf: number): Promise<Erasure[]> =>
          erasedByGroup(context.directory, origin, leaf)
        const rebuilt = await rebuildGroup(lost, entries, { copy, trustPolicy, peerId: data.peerId, erasedFrom })
        const time = new Date(rebuilt.logTime).toISOString()
        const recorded = lost.recorded?.treeSize ?? 0
        context.output.note(
          `The copy has ${rebuilt.treeSize} leaves, up to ${time}; the root log knows of ${recorded}. Later writes of the group will be lost permanently.`,
        )
        if (!yes && !(await confirm(context, 'Restore the group from this copy?'))) {
          throw new UsageError('Nothing was changed. To restore the group without a question, add --yes.')
        }
        await addRestoredGroups(data.dataDir, data, [rebuilt.group], rebuilt.trails)
        return rebuilt
      })
      await withOperator(context, async (operator) => {
        for (const [i, operation] of operations.entries()) {
          await operator.submit(operation, { inGroups: i === operations.length - 1 })
        }
      })
      const next = toHex(group.started.ledger.group)
      context.output.result(
        { group: next, treeSize },
        `Group ${next} is restored on node ${node.number} alone; \`cipherlog cluster groups move ${next.slice(0, 8)} --to NODE\` adds others.`,
      )
    })
}
