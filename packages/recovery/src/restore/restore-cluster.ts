/**
 * Restores a cluster as its next generation (docs/operating/restore.md), in two phases: {@link prepareRestore} changes nothing, and
 * {@link commitRestore} creates the new nodes.
 */
import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { erasuresInList, targetOf, type RescuePlan } from '../rescued-logs/index.ts'
import type { ReplayedBatch } from '@cipherlog/audit/store'
import type { Profile } from '@cipherlog/client/profile'
import { isRestoreScratch, listNodes } from '@cipherlog/cluster/layout'
import { stopRunning } from '@cipherlog/cluster/processes/pid-file'
import { partitionErasuresSince } from '@cipherlog/registry'
import { createScratch, withScratchTables } from '@cipherlog/storage'
import type { SourceFolder } from '../rescue/sources.ts'
import { receiptGrowthOf } from './carriers.ts'
import { commitRestore, type Committed } from './commit-restore.ts'
import type { LostChanges, SearchOptions } from './lost-changes.ts'
import { logEnds, prepareRestore, type LogEnd, type PreparedRestore } from './prepare-restore.ts'
import type { PermanentLoss } from './revocations/permanent-losses.ts'

/** The kind of the first phase's scratch folder. That phase changes nothing, so no other command heeds the folder. */
const replayScratch = 'replaying'

/** An old backup looks the same as a clock that is ahead, so a person decides beyond this age. */
const unquestionedAgeMsMax = 30 * 86_400_000

export interface RestoreOptions extends SearchOptions {
  /** Stopped nodes, and backups that are not encrypted. */
  readonly sources: readonly SourceFolder[]
  /** Backups of generations that were left out. They only supply leaves, because their erasures and bases do not apply. */
  readonly otherHistories?: readonly SourceFolder[]
  /** Replicas of the new generation. */
  readonly nodes: number
  /** Hosts of the replicas, one for each, if they are not to run here; as in `createCluster`. */
  readonly hosts?: readonly string[] | undefined
  readonly basePort?: number | undefined
  readonly passphrase: string
  readonly onProgress: (progress: { readonly step: string; readonly done: number; readonly total: number }) => void
  /** Default: as `chooseGeneration` decides. */
  readonly generation?: number | undefined
  /** Only names the lost revocations, and does not repeat them. */
  readonly skipRevocations?: boolean | undefined
  /** Accepts a tail and rules 6, so that `settle` leaves may carry the repeated erasures. */
  readonly settle?: boolean | undefined
  readonly onStep?: (step: string) => void
  /** Leaves out what was written after this time, in milliseconds. */
  readonly until?: number | undefined
  /** Begins at the newest valid bases. */
  readonly fast?: boolean | undefined
  /** If set, a single backup that fails its audit is restored as far as it is intact, and this gets the reason. */
  readonly onDamage?: ((sentence: string) => void) | undefined
  /** For a test of the backup: the positions of the lost values that the user has accepted. */
  readonly acceptedLosses?: readonly string[] | undefined
  /** For a test of the backup: gets the state at each batch record. */
  readonly onBatch?: ((batch: ReplayedBatch) => Promise<void> | undefined) | undefined
  /**
   * Gets the plan if the logs must be finished first. Nothing has changed yet, so it may throw.
   * @param accepted - the gaps that the backup was made with.
   */
  readonly onPlan: (plan: RescuePlan, accepted: readonly string[]) => void
  /** Called if the restore would take something from a permanent log. Nothing has changed yet, so it may throw. */
  readonly onPermanentLosses?: ((losses: readonly PermanentLoss[]) => Promise<void>) | undefined
  /** Called if this machine's clock is far ahead of the newest time in the sources. Nothing has changed yet, so it may throw. */
  readonly onLeap?: ((newest: number) => Promise<void>) | undefined
  readonly warn: (sentence: string) => void
  readonly note: (sentence: string) => void
}

/** The result of the first phase. */
export interface Planned
  extends
    Pick<LostChanges, 'mayHaveReturned' | 'searchedUntil' | 'laterLeavesHere'>,
    Pick<PreparedRestore, 'unappliedIn' | 'permanentLosses'> {
  readonly generation: number
  /** Number of leaves in the root log. */
  readonly treeSize: number
  /** Number of leaves in all logs, also those that have ended. */
  readonly leaves: number
  /** Number of names, subjects and partitions that were erased after the restored leaves, and stay erased. */
  readonly erased: number
  /** The bytes that the listed erasures add to every later receipt and disclosure. */
  readonly receiptGrowthBytes: number
  /** Whether a log gets a tail only to carry erasures. */
  readonly addsTail: boolean
  /** The number of erased partitions that only `settle` leaves carry, because the list has no room for them. */
  readonly unlistedPartitions: number
  /** The rules that the restored cluster follows. */
  readonly rulesVersion: number
  /** Set if repeating the erasure of a partition needs newer rules than the backup has. */
  readonly raisedRules: { readonly from: number; readonly to: number } | undefined
  /** The namespaces with indexes in which such an erasure is repeated. The deletions of their entries are lost. */
  readonly staleIndexes: readonly string[]
  /** The positions of the values that stay lost. The new nodes count them as accepted. */
  readonly holes: readonly string[]
  /** The circuits whose files were not found. */
  readonly filesLacking: readonly string[]
  /** The backup that must stay until the new nodes have copied the history from it. */
  readonly seed: string | undefined
}

export type Restored = Planned & Committed

export interface DryRun extends Planned {
  readonly logs: readonly LogEnd[]
  /** The log time of the newest restored leaf, in milliseconds. */
  readonly newestLeafAt: number
  /** The number of later key events, among which the restore would repeat the revocations and retentions. */
  readonly laterEvents: number
}

/**
 * Restores the cluster of a profile.
 * @throws CipherlogError `ERR_BACKUP_*`, `ERR_AUDIT_INVALID` if the backup does not verify, `ERR_KEY_MISSING` without
 * enough operator keys in the keyring, `ERR_PASSPHRASE`.
 */
export async function restoreCluster(profile: Profile, options: RestoreOptions): Promise<Restored> {
  // A restore that was killed may have left its nodes running.
  for (const name of await readdir(profile.directory)) {
    if (!isRestoreScratch(name) && !name.startsWith(`${replayScratch}-`)) continue
    for (const node of await listNodes(join(profile.directory, name))) await stopRunning(node)
    await rm(join(profile.directory, name), { recursive: true })
  }
  return whenPrepared(profile, options, async (prepared) => {
    if (prepared.permanentLosses.length > 0) await options.onPermanentLosses?.(prepared.permanentLosses)
    // A signal leaves this folder, because it marks a restore that may have moved some nodes already.
    const scratch = await mkdtemp(join(profile.directory, 'restoring-'))
    try {
      return { ...plannedOf(prepared), ...(await commitRestore(profile, options, prepared, scratch)) }
    } finally {
      await rm(scratch, { recursive: true, force: true })
    }
  })
}

/** Runs only the first phase. @throws as {@link restoreCluster} */
export function dryRun(profile: Profile, options: RestoreOptions): Promise<DryRun> {
  return whenPrepared(profile, options, async (prepared) => {
    const { old, groups, keyEvents } = prepared
    return {
      ...plannedOf(prepared),
      logs: await logEnds(prepared),
      newestLeafAt: Math.max(old.logTime, ...groups.map(({ logTime }) => logTime)),
      laterEvents: keyEvents.length,
    }
  })
}

async function whenPrepared<T>(
  profile: Profile,
  options: RestoreOptions,
  use: (prepared: PreparedRestore) => Promise<T>,
): Promise<T> {
  const scratch = await createScratch(profile.directory, replayScratch)
  try {
    return await withScratchTables(async (tables) => {
      const prepared = await prepareRestore(profile, options, scratch, tables)
      const { old, groups, copiedAt, lost } = prepared
      const newest = Math.max(copiedAt, lost.searchedUntil, old.logTime, ...groups.map(({ logTime }) => logTime))
      if (Date.now() - newest > unquestionedAgeMsMax) await options.onLeap?.(newest)
      return use(prepared)
    }, scratch)
  } finally {
    await rm(scratch, { recursive: true, force: true })
  }
}

function plannedOf({
  generation,
  old,
  leaves,
  lost,
  carriers: { listed, settled, addsTail, unlistedPartitions },
  filesLacking,
  seed,
  holes,
  unappliedIn,
  permanentLosses,
  rules,
  rescued,
}: PreparedRestore): Planned {
  const { mayHaveReturned, searchedUntil, laterLeavesHere } = lost
  const { registry } = old
  const isRaised = registry.rulesVersion < partitionErasuresSince && rules >= partitionErasuresSince
  const namespaces = new Set([
    ...(listed.partitions ?? []).map(([name]) => name),
    ...(rescued?.plan.partitionsErasedIn ?? []),
  ])
  return {
    generation,
    treeSize: old.treeSize,
    leaves,
    erased: new Set([...erasuresInList(listed), ...settled.map(({ erasure }) => erasure)].map(targetOf)).size,
    receiptGrowthBytes: receiptGrowthOf(listed),
    addsTail,
    unlistedPartitions,
    rulesVersion: isRaised ? rules : registry.rulesVersion,
    raisedRules: isRaised ? { from: registry.rulesVersion, to: rules } : undefined,
    staleIndexes: [...namespaces].filter((name) => registry.indexesOf(name)?.definitions !== undefined),
    filesLacking,
    seed,
    holes,
    unappliedIn,
    permanentLosses,
    mayHaveReturned,
    searchedUntil,
    laterLeavesHere,
  }
}
