/** Backs up the disks of stopped nodes. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { StoreOptions } from '@cipherlog/auditor/kept-store'
import { listNodes } from '@cipherlog/cluster/layout'
import { runningPid } from '@cipherlog/cluster/processes/pid-file'
import { whileStopped } from '@cipherlog/cluster/processes/while-stopped'
import { shown } from '@cipherlog/common/shown-path'
import { errorCode } from '@cipherlog/core'
import { addToBackup, backUp, readNamedFile } from '@cipherlog/server'
import { loggedChanges } from '@cipherlog/storage'
import { requireAllGroups, completeBackup } from '../checked-backup.ts'
import { makeBackup } from '../kept-backups.ts'
import { dataOf } from '../replicas.ts'
import { backUpSurvivors } from './survivors.ts'
import type { BackupSession, ChosenNode, TakeOptions, TakenBackup } from './session.ts'

/** A node has only some of the groups. If a single local one is not enough, the other local nodes supply the rest. */
export async function rescue(
  session: BackupSession,
  folder: string,
  nodes: readonly ChosenNode[],
  { older = [], force = false, store }: Pick<TakeOptions, 'older' | 'force' | 'store'>,
): Promise<TakenBackup> {
  if (store !== undefined) session.output.warn('--store has no effect, because a rescue replays every leaf.')
  try {
    return { folder, ...(await backUpSurvivors(session, folder, { nodes, older, force })) }
  } catch (error) {
    const [first, second] = nodes
    if (errorCode(error) !== 'ERR_BACKUP_GAPS' || second !== undefined || first?.files === undefined) throw error
    const local = (await listNodes(session.directory)).filter((each) =>
      existsSync(join(each.dataDirectory, 'identity.json')),
    )
    const isAnyRunning = (await Promise.all(local.map(runningPid))).some((pid) => pid !== undefined)
    if (
      local.length < 2 ||
      (isAnyRunning && (older.length > 0 || !existsSync(join(first.files.dataDirectory, 'groups'))))
    )
      throw error
    session.output.note(`Node ${first.files.number} lacks some data, so the other local nodes are read too.`)
    const all = local.map((files) => ({ name: String(files.number), configFile: files.configFile, files }))
    return isAnyRunning ? copyStopped(session, folder, first, undefined) : rescue(session, folder, all, { older })
  }
}

export const howToComplete = (folder: string): string =>
  `The rest is in ${shown(folder)}. Start a node that has the group, and make another backup. Or run this command on its host before the next backup, and put the folders below \`groups\` and \`envelopes\` together.`

/**
 * Copies the disk of a stopped node. A node has only some of the groups, so other nodes may have to be stopped briefly.
 */
export async function copyStopped(
  session: BackupSession,
  folder: string,
  node: ChosenNode,
  store: StoreOptions | undefined,
): Promise<TakenBackup> {
  const data = await dataOf(node.configFile)
  session.output.progress('Copying …')
  const made = await makeBackup(folder, async (to) => {
    let contents = await backUp({ ...data, to })
    for (const other of node.files === undefined ? [] : await listNodes(session.directory)) {
      if (other.number === node.files?.number || (contents.groups?.missing.length ?? 0) === 0) continue
      const options = { ...(await dataOf(other.configFile)), to }
      contents = await whileStopped(other, () => addToBackup(options, contents))
    }
    const files = [(path: string) => readNamedFile(data, path)]
    const onProgress = session.showSteps()
    return { ...contents, ...(await completeBackup(to, contents, { cluster: data.cluster, files, store, onProgress })) }
  })
  requireAllGroups(made, howToComplete(folder))
  if (made.groups === undefined) return { folder, ...made }
  const { logTime: asOf } = await loggedChanges(join(folder, 'trail'), made.treeSize, { erasures: false })
  session.output.warn(
    `This backup lacks everything that was written after ${new Date(asOf).toISOString()}. A stopped node with many logs is copied as of the last backup of the running cluster. If you can start a quorum, back up the running cluster instead. Otherwise stop all nodes, and leave out --published.`,
  )
  return { folder, ...made, asOf }
}
