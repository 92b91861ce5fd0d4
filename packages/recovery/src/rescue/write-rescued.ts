/** Runs a rescue, and writes its logs into a folder with the layout of a backup. */
import { mkdir, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { AuditProgress } from '@cipherlog/audit'
import {
  gapsOfHoles,
  rescueLogs,
  type LogName,
  type RescueOptions,
  type RescuePlan,
  type TrailEnd,
} from '../rescued-logs/index.ts'
import type { Tables } from '@cipherlog/audit/store'
import { toBase64, toHex } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import type { StateMachine } from '@cipherlog/machine'
import { openBackup } from '@cipherlog/server'
import { installFileTrail, openFileTrail, trailEdge, withScratchTables } from '@cipherlog/storage'
import {
  BackupFolder,
  backupFiles,
  EnvelopeFiles,
  groupTrailName,
  olderTrailName,
  rootTrailName,
  trailsIn,
  type Manifest,
} from '@cipherlog/storage/backup-folder'
import { addNamedFiles } from '../backup/named-files.ts'
import { withRescueTools, type ToolOptions } from './rescue-tools.ts'

export interface WriteOptions
  extends
    ToolOptions,
    Pick<RescueOptions, 'until' | 'completeUntil' | 'isOrdinary' | 'expectedLosses' | 'findRepeats'> {
  /** With bases, they hold the states of the plan. */
  readonly tables?: Tables
  readonly onProgress: (progress: AuditProgress) => void
}

export interface Written {
  readonly plan: RescuePlan
  readonly envelopes: number
  readonly filesLacking: readonly string[]
  readonly machines: readonly StateMachine[]
}

/** The caller syncs the folder if it is to last. @param to - a new folder. @throws as `rescueLogs`. */
export async function writeRescued(to: string, options: WriteOptions): Promise<Written> {
  const { signedGenesis, until, completeUntil, isOrdinary, bases, onProgress, warn } = options
  await rm(to, { recursive: true, force: true })
  await mkdir(to, { recursive: true, mode: 0o700 })
  const folder = new BackupFolder(to)
  return withRescueTools(to, options, (opened, scratch, files) =>
    withScratchTables(async (own) => {
      const wrapFiles = new EnvelopeFiles(folder, own)
      const plan = await rescueLogs({
        ...opened,
        until,
        completeUntil,
        isOrdinary,
        expectedLosses: options.expectedLosses,
        findRepeats: options.findRepeats,
        now: Date.now(),
        bases: bases && { stored: bases, onRejected: warn },
        tables: (bases && options.tables) ?? own,
        createTrail: (log, end) => createTrail(join(to, folderOf(log)), end),
        onWraps: (id, wraps) => wrapFiles.add({ id, wraps }),
        onProgress: (log, done, total) => onProgress({ step: 'replay', done, total, log }),
      })
      // An attempt that was given up may have begun further logs.
      for (const { name, generation } of (await trailsIn(to)).slice(1)) {
        if (!plan.logs.some((log) => folderOf(log) === name))
          await rm(join(to, generation === undefined ? dirname(name) : name), { recursive: true })
      }
      const envelopes = await wrapFiles.end()
      await folder.write(backupFiles.genesis, [signedGenesis])
      await folder.writeManifest(manifestOf(plan))
      const { trustPolicy, tools } = opened
      const filesLacking = plan.rebuilt ? [] : await addNamedFiles(await openBackup(to), trustPolicy.cluster, files)
      return { plan, envelopes, filesLacking, machines: tools.machines }
    }, scratch),
  )
}

async function createTrail(path: string, end: TrailEnd | undefined) {
  await rm(path, { recursive: true, force: true })
  if (end === undefined) return openFileTrail(path, 0)
  const { treeSize, rootHash } = end
  await installFileTrail(
    path,
    { treeSize, rootHash, batchRecord: await end.readEntry(treeSize - 1) },
    trailEdge(end, treeSize),
  )
  return openFileTrail(path, treeSize)
}

function folderOf({ group, generation, isOlder }: LogName): string {
  if (group !== toHex(group0)) return groupTrailName(group)
  return isOlder ? olderTrailName(generation) : rootTrailName
}

function manifestOf({ logs, gaps, laterEvents, rescue, holes }: RescuePlan): Manifest {
  // A restore finds the holes again, unless a further source fills them.
  const ofHoles = gapsOfHoles(holes)
  return {
    version: 1,
    time: Date.now(),
    encryptedTo: [],
    logs: logs.map((log) => {
      const { origin, size, held, checkpoint } = log
      return { folder: folderOf(log), origin, size, ...(rescue && { rescued: { held, checkpoint } }) }
    }),
    ...(holes.length > 0 && { lostValues: holes.map(({ position }) => position) }),
    ...(rescue && {
      rescued: { gaps: gaps.filter((gap) => !ofHoles.includes(gap)), laterEvents: laterEvents.map(toBase64) },
    }),
  }
}
