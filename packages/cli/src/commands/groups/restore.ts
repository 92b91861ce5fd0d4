/**
 * `cipherlog cluster groups restore`: restarts a group that has permanently lost its majority, from the published trail
 * of a surviving node or from a backup.
 */
import { access } from 'node:fs/promises'
import { resolve } from 'node:path'
import type { Tables } from '@cipherlog/audit/store'
import { CipherlogError, errorCode, pollUntil, systemClock, toHex } from '@cipherlog/core'
import { readProfile } from '@cipherlog/client/profile'
import { confirm } from '../../terminal/confirm.ts'
import type { CliCommand } from '../../context.ts'
import { UsageError } from '../../exit-codes.ts'
import { readTrustPolicy } from '../../files.ts'
import { withAnonymousAdmin, showProgress } from '../../admin/cluster/members/admin-session.ts'
import { withOperator, withReadOnlyLog } from '../../session.ts'
import { dataOf, whileStopped } from '../cluster/backup.ts'
import { groupNamed, listGroups, nodeHere } from '../../arguments/lookups.ts'

const listedMsMax = 30_000

interface RestoreOptions {
  readonly from?: string
  readonly backup?: string
  readonly to?: string
  readonly erasures?: readonly string[]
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
    .option(
      '--erasures <path...>',
      'keep later erasures: a list from `cipherlog erase --export`, a newer backup, or the folder of a node',
    )
    .option('--yes', 'do not ask for confirmation')
    .handle(async (context, name: string, { from, backup, to, erasures = [], yes = false }: RestoreOptions) => {
      const chosen = from ?? to
      if (chosen === undefined || (from === undefined) !== (backup !== undefined)) {
        throw new UsageError('Name the source of the data: --from NODE, or --backup FOLDER with --to NODE.')
      }
      for (const path of erasures) await access(path)
      const node = await nodeHere(context, chosen)
      const { lost, entries } = await withReadOnlyLog(context, async (log) => {
        const { group, leaderId } = groupNamed(name, await listGroups(log))
        if (leaderId !== undefined) {
          throw new UsageError(
            `Group ${group} has a leader, so it needs no restore. To replace a lost node, use \`cipherlog cluster groups move\`.`,
          )
        }
        const { entries } = await log.view.logs.renew()
        return { entries, lost: entries.find((entry) => toHex(entry.group) === group)! }
      })
      const { addRestoredGroups, copyOnNode, openBackup } = await import('@cipherlog/server')
      const { withScratchTables } = await import('@cipherlog/storage')
      const { openedBackupAt } = await import('../../admin/backup/decrypted-backup.ts')
      const { rebuildGroup } = await import('../../admin/restore/restore-group.ts')
      const { erasuresOfGroup } = await import('../../admin/restore/group-erasures.ts')
      const { withSources } = await import('../../admin/restore/opened-sources.ts')
      const chosenBackup = backup === undefined ? undefined : await openedBackupAt(resolve(backup))
      const trustPolicy = await readTrustPolicy((await readProfile(context.directory)).trustPolicyFile)
      const data = await dataOf(node.configFile)
      const rebuild = async (tables: Tables) => {
        context.output.progress('Rebuilding the group …')
        const copy =
          chosenBackup === undefined
            ? await copyOnNode(data.dataDir, toHex(lost.group))
            : await openBackup(chosenBackup)
        const rebuilt = await rebuildGroup(lost, entries, {
          copy,
          tables,
          trustPolicy,
          peerId: data.peerId,
          isBackup: chosenBackup !== undefined,
          erasedAfter: (found) =>
            withSources(chosenBackup, erasures, { identity: undefined, scratch: context.directory }, (sources) =>
              erasuresOfGroup(context.directory, sources, found),
            ),
        })
        const time = new Date(rebuilt.logTime).toISOString()
        const recorded = lost.recorded?.treeSize ?? 0
        context.output.note(
          `The copy has ${rebuilt.treeSize} leaves, up to ${time}; the root log knows of ${recorded}. Later writes of the group will be lost permanently.`,
        )
        context.output.note(unknownErasures(rebuilt.logTime))
        const { partlyErasedWarning } = await import('../../admin/restore/erasure-scope.ts')
        for (const subject of rebuilt.partlyErased) context.output.warn(partlyErasedWarning(subject))
        if (!yes && !(await confirm(context, 'Restore the group from this copy?'))) {
          throw new UsageError('Nothing was changed. To restore the group without a question, add --yes.')
        }
        await addRestoredGroups(data.dataDir, data, [rebuilt.group], rebuilt.trails)
        return rebuilt
      }
      const { operations, group, treeSize, erased, logTime } = await whileStopped(node, () =>
        withScratchTables(rebuild),
      )
      await withOperator(context, async (operator, { view }) => {
        const { number } = view.current.registry.head
        for (const [i, operation] of operations.entries()) {
          await operator.submit(operation, { inGroups: i === operations.length - 1 })
        }
        const { registry } = view.current
        for (const { name } of registry.namespaces()) {
          const indexes = registry.indexesOf(name)
          if (indexes?.namespace !== name || indexes.definitions === undefined || indexes.restoredBy <= number) continue
          context.output.warn(`Lookups in ${name} fail until you run \`cipherlog indexes check ${name} --repair\`.`)
        }
      })
      const next = toHex(group.started.ledger.group)
      const { settleGroups } = await import('../../admin/cluster/members/group-safety.ts')
      const warnings = await withAnonymousAdmin(context, async (admin, log) => {
        // The replica that answers may not have published the new directory yet.
        await pollUntil(systemClock, { msMax: listedMsMax, pollMs: 100 }, async () =>
          (await log.view.logs.servingGroups()).some((entry) => toHex(entry.group) === next),
        )
        return settleGroups({ log, admin, progress: showProgress(context) }, { group: next })
      }).catch((cause: unknown) => {
        if (errorCode(cause) !== 'ERR_TIMEOUT') throw cause
        const message = `Group ${next} is restored on node ${node.number}, but lacks members. Add them with \`cipherlog cluster groups move ${next.slice(0, 8)} --to NODE\`.`
        throw new CipherlogError('ERR_TIMEOUT', message, { cause })
      })
      context.output.result(
        {
          group: next,
          treeSize,
          erased,
          mayHaveReturned: ['erasures'],
          warnings: [unknownErasures(logTime), ...warnings],
        },
        `Group ${next} is restored on node ${node.number}. ${erased} names and subjects that were erased after the copy stay erased.`,
      )
      for (const warning of warnings) context.output.note(warning)
    })
}

/** The group has lost its majority, so no search can be sure to have its last erasures. */
const unknownErasures = (logTime: number): string =>
  `Data that was erased after ${new Date(logTime).toISOString()} may have returned, unless a log on these nodes, a newer backup or a source in --erasures has the erasure. Erase it again.`
