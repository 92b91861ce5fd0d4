/** Backs up everything that any of several stopped nodes holds (docs/operating/restore.md). */
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { ReplayStore } from '@cipherlog/audit/store'
import { clusterFiles } from '@cipherlog/cluster/layout'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readBytes } from '@cipherlog/common/files'
import { shown } from '@cipherlog/common/shown-path'
import { clusterOfSigned, policyOfCluster } from '@cipherlog/registry'
import { openBackup } from '@cipherlog/server'
import { syncFolder, withScratchTables } from '@cipherlog/storage'
import { readManifest } from '@cipherlog/storage/backup-folder'
import { openedBackupAt } from '../decrypted-backup.ts'
import { makeBackup } from '../kept-backups.ts'
import { rebuildBackup } from '../rebuild-backup.ts'
import { reviewPlan, planSummary } from '../../rescue/review-plan.ts'
import { nodeSource, type NamedNode } from '../../rescue/source-paths.ts'
import { writeRescued } from '../../rescue/write-rescued.ts'
import type { BackupSession } from './session.ts'

export interface SurvivorOptions {
  readonly nodes: readonly NamedNode[]
  readonly older: readonly string[]
  readonly force: boolean
}

export async function backUpSurvivors(
  session: BackupSession,
  folder: string,
  { nodes, older, force }: SurvivorOptions,
) {
  const { output, directory } = session
  const found = await Promise.all(nodes.map(nodeSource))
  if (new Set(found.map((each) => each.folder)).size < found.length)
    throw new UsageError('Two options --node name the same data directory; name each node once.')
  const backups = await Promise.all(older.map((path) => openedBackupAt(resolve(path))))
  for (const backup of backups) {
    await openBackup(backup)
    await readManifest(backup, (text) => output.warn(text))
  }
  const sources = [...found, ...backups.map((path) => ({ name: shown(path), folder: path, isNode: false }))]
  const signedGenesis = await readBytes(
    found.find(({ genesisFile }) => genesisFile !== undefined && existsSync(genesisFile))?.genesisFile ??
      join(directory, clusterFiles.genesis),
  )
  const onProgress = session.showSteps()
  const { plan, envelopes, filesLacking } = await makeBackup(folder, async (to) => {
    try {
      const written = await writeRescued(to, { sources, signedGenesis, onProgress, warn: (text) => output.warn(text) })
      reviewPlan(session, written.plan, force ? 'all' : [])
      const check = {
        name: folder,
        trustPolicy: policyOfCluster(clusterOfSigned(signedGenesis)),
        checksOnly: true,
        rescue: written.plan.rescue,
        acceptedLosses: written.plan.holes.map(({ position }) => position),
        onProgress,
      }
      await withScratchTables(async (tables) => rebuildBackup(new ReplayStore(tables), await openBackup(to), check))
      await syncFolder(to)
      return written
    } catch (error) {
      await rm(to, { recursive: true, force: true })
      throw error
    }
  })
  const roots = plan.logs.filter(({ group }) => group === plan.logs[0]!.group)
  const copied = plan.logs.filter((log) => !roots.includes(log)).map(({ group }) => group)
  return {
    treeSize: roots.at(-1)!.size,
    envelopes,
    olderGenerations: roots.slice(0, -1).map(({ generation }) => generation),
    ...(copied.length > 0 && { groups: { event: 0, copied, missing: [] }, asOf: plan.covers.to }),
    checked: 'restore' as const,
    filesLacking,
    plan: planSummary(plan),
  }
}
