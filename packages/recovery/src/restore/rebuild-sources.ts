/** Computes the state with which a restore begins: by an audit of one backup, or by a rescue from any mix of sources. */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import {
  findShortfall,
  gapsOfHoles,
  gapsOfValues,
  NoValidBase,
  type RescueOptions,
  type RescuePlan,
} from '../rescued-logs/index.ts'
import type { Tables } from '@cipherlog/audit/store'
import type { Profile } from '@cipherlog/client/profile'
import { clusterFiles } from '@cipherlog/cluster/layout'
import { readTrustPolicy } from '@cipherlog/common/files'
import { CipherlogError, equalBytes, errorCode, fromHex, plainBytes } from '@cipherlog/core'
import { Ledger } from '@cipherlog/machine'
import { openBackup, type Backup } from '@cipherlog/server'
import { backupFiles, readManifest, rootTrailName, type Manifest } from '@cipherlog/storage/backup-folder'
import { basesIn, type BaseFile } from '../backup/bases/base-files.ts'
import { rebuildCompleted } from '../backup/completed-backup.ts'
import { UnusableBackupError, type RebuiltBackup } from '../backup/rebuild-backup.ts'
import { endsTogether, type SourceFolder } from '../rescue/sources.ts'
import { writeRescued } from '../rescue/write-rescued.ts'
import { ledgerOptions } from '../ledger-options.ts'
import type { RestoreOptions } from './restore-cluster.ts'
import { RestoreProgress } from './restore-progress.ts'

/** A replay takes about this long for a leaf (docs/reference/performance.md "A year of writes"). */
const replayMsPerLeaf = 0.4
const worthMentioningMs = 3 * 60_000

export interface Rebuilt extends Omit<RebuiltBackup, 'report'> {
  readonly rootHash: Uint8Array
  /** The trails that the new nodes get. */
  readonly backup: Backup
  /** Set if a rescue has written them, into this folder. */
  readonly rescued?: { readonly folder: string; readonly plan: RescuePlan }
  /** The positions of the values that those trails lack. */
  readonly holes: readonly string[]
  /** The backup from which the new nodes must fetch the leaves before the bases. */
  readonly seed?: string | undefined
  /** The time up to which the sources were copied, in milliseconds. */
  readonly copiedAt: number
}

export interface Work extends Pick<RescueOptions, 'findRepeats'> {
  readonly profile: Profile
  readonly options: RestoreOptions
  readonly scratch: string
  readonly tables: Tables
  /** Further folders, which may have the trail of an ended group. */
  readonly others: readonly string[]
  /** The logs of a single backup must be finished too, because erasures need `settle` leaves. */
  readonly needsRescue?: boolean
}

/** @throws CipherlogError `ERR_BACKUP_*`, `ERR_AUDIT_INVALID` */
export async function rebuildSources(work: Work): Promise<Rebuilt> {
  const { sources, otherHistories = [], until, fast = false, onDamage, warn, note } = work.options
  const backups = sources.filter(({ isNode }) => !isNode)
  const isTest = work.options.onBatch !== undefined
  const without = (sentence: string): void => warn(`${sentence} The restore goes on without that file.`)
  const manifests = await Promise.all(backups.map(({ folder }) => readManifest(folder, isTest ? undefined : without)))
  const genesis = await genesisOf(work.profile)
  for (const { folder } of backups) {
    const path = join(folder, backupFiles.genesis)
    if (!isTest && !existsSync(path) && existsSync(join(folder, rootTrailName))) without(`${path} is missing.`)
    else if (!equalBytes((await openBackup(folder)).signedGenesis, genesis))
      without(`${path} is damaged, or of another cluster.`)
  }
  const newest = manifests.toSorted((a, b) => (b?.time ?? 0) - (a?.time ?? 0))[0]
  if (newest?.mayLag === true && until === undefined && sources.length === backups.length)
    warn(
      `No quorum confirmed that the backup's replica was up to date, so it may lack writes from before ${new Date(newest.time).toISOString()}. A restore can take them from the other nodes, or from a later backup.`,
    )
  const bases = await newestBases(backups, until)
  if (fast && bases === undefined) warn('No source has a base for this restore, so it replays everything.')
  const savedMs = replayMsPerLeaf * (bases?.leaves ?? 0)
  if (!fast && !isTest && savedMs > worthMentioningMs)
    note(
      `This restore replays the whole history. With --fast it would begin at a signed base, and save about ${Math.round(savedMs / 60_000)} minutes.`,
    )
  const copiedAt = newest?.time ?? 0
  const isOrdinary =
    work.needsRescue !== true &&
    sources.length + otherHistories.length === 1 &&
    backups.length === 1 &&
    existsSync(join(backups[0]!.folder, backupFiles.genesis)) &&
    (await endsTogether(backups[0]!.folder, manifests[0]))
  const rescue = (withBases: boolean) =>
    rescueSources(work, { manifests, isOrdinary, bases: withBases ? bases : undefined })
  if (!isOrdinary || until !== undefined) return { ...(await rescue(fast))!, copiedAt }
  const quick = fast && bases !== undefined ? await rescue(true) : undefined
  if (quick !== undefined) return { ...quick, copiedAt }
  try {
    const audited = await audit(work, backups[0]!.folder, await RestoreProgress.of(work.options, 'audit'))
    await requireCurrent(audited, backups[0]!.name, manifests[0])
    return { ...audited, copiedAt }
  } catch (error) {
    if (isTest || !isDamage(error)) throw error
    if (onDamage === undefined) {
      error.message +=
        ' Name further sources, or see with --dry-run --force what a restore around the damage would lose.'
      throw error
    }
    onDamage(error.message)
    return { ...(await rescueSources(work, { manifests, isOrdinary: false, bases: undefined }))!, copiedAt }
  }
}

/**
 * Whether a backup has every write up to its time. The backup point of many logs can be older than the copy, and so can the end
 * of a node that is stopped or has no quorum. Only the backups of running nodes record `checked`.
 */
const isCurrent = ({ followed, checked, mayLag, logs }: Manifest): boolean =>
  followed !== undefined ||
  (checked !== undefined && mayLag !== true && logs.every((log) => !log.folder.startsWith('groups/')))

const genesisOf = async ({ directory }: Profile): Promise<Uint8Array> =>
  plainBytes(await readFile(join(directory, clusterFiles.genesis)))

export function isDamage(error: unknown): error is CipherlogError {
  if (error instanceof UnusableBackupError) return !error.needsMachine
  return ['ERR_BACKUP_GAPS', 'ERR_BACKUP_WRAPS', 'ERR_AUDIT_SOURCE'].includes(errorCode(error) ?? '')
}

/** @throws CipherlogError `ERR_BACKUP_GAPS` if a log of an audited backup is from an older one. */
async function requireCurrent(
  { state, groups, machines }: Omit<Rebuilt, 'copiedAt'>,
  name: string,
  manifest: Manifest | undefined,
): Promise<void> {
  const logs = []
  for (const each of [{ state }, ...groups]) {
    const { origin, treeSize } = (await Ledger.open(each.state, ledgerOptions(machines)))!
    logs.push({ origin, size: treeSize, state: each.state })
  }
  const root = logs[0]!
  const gaps = logs.flatMap((log) => {
    const reason = findShortfall(log, root, { name, listed: manifest?.logs ?? [], rootSize: root.size })
    return reason === undefined
      ? []
      : `Everything in ${log.origin} from leaf ${log.size} on is lost, because ${reason}.`
  })
  if (gaps.length > 0) throw new CipherlogError('ERR_BACKUP_GAPS', gaps.join(' '), { details: { gaps } })
}

interface Bases {
  readonly source: SourceFolder
  readonly files: readonly BaseFile[]
  /** The number of leaves that they spare. */
  readonly leaves: number
}

/** All bases come from one backup, so that one `backup test` checks them. */
async function newestBases(backups: readonly SourceFolder[], until = Infinity): Promise<Bases | undefined> {
  const found: (Bases & { readonly time: number })[] = []
  for (const source of backups) {
    const files = (await basesIn(source.folder)).filter(({ claimed }) => (claimed?.time ?? 0) <= until)
    const sizes = new Map(files.toReversed().map(({ claimed }) => [claimed?.origin, claimed?.treeSize ?? 0]))
    const leaves = [...sizes.values()].reduce((sum, size) => sum + size, 0)
    if (files.length > 0) found.push({ source, files, leaves, time: files[0]!.claimed?.time ?? 0 })
  }
  return found.sort((a, b) => b.time - a.time)[0]
}

async function audit(
  { profile, options, scratch, tables, others }: Work,
  folder: string,
  progress: RestoreProgress,
  plan?: RescuePlan,
): Promise<Omit<Rebuilt, 'copiedAt'>> {
  const backup = { ...(await openBackup(folder)), signedGenesis: await genesisOf(profile) }
  const { report, ...rebuilt } = await rebuildCompleted(backup, {
    rescue: plan?.rescue,
    acceptedLosses: plan?.holes.map(({ position }) => position) ?? options.acceptedLosses,
    name: options.sources.map((source) => source.name).join(', '),
    onProgress: progress.of('audit'),
    onBatch: options.onBatch,
    scratch,
    tables,
    // Witnesses sign later than replicas, and a restore takes everything that the backup has.
    trustPolicy: { ...(await readTrustPolicy(profile.trustPolicyFile)), witnessesRequired: 0 },
    sources: others,
  })
  return {
    ...rebuilt,
    holes: report.lostValues ?? [],
    rootHash: fromHex(report.rootHash!),
    ...(plan && { rescued: { folder, plan } }),
  }
}

/** @returns undefined if an ordinary backup must be audited after all. */
async function rescueSources(
  work: Work,
  {
    manifests,
    isOrdinary,
    bases,
  }: { manifests: readonly (Manifest | undefined)[]; isOrdinary: boolean; bases: Bases | undefined },
): Promise<Omit<Rebuilt, 'copiedAt'> | undefined> {
  const { profile, options, scratch, tables } = work
  const { sources, until, onPlan, onBatch, warn } = options
  const keptSince = Math.min(...manifests.map((each) => each?.followed?.keptSince ?? 0))
  if (until !== undefined && manifests.length > 0 && until < keptSince)
    warn(
      `The backup has replaced values and wraps only since ${new Date(keptSince).toISOString()}. If the restore needs older ones, it names the gap.`,
    )
  const progress = await RestoreProgress.of(options, bases === undefined ? 'rescue and audit' : 'unknown')
  const folder = join(scratch, 'finished')
  const written = await writeRescued(folder, {
    sources: [...sources, ...(options.otherHistories ?? [])],
    signedGenesis: await genesisOf(profile),
    until,
    completeUntil: Math.max(0, ...manifests.map((each) => (each && isCurrent(each) ? each.time : 0))),
    bases: bases?.files,
    isOrdinary,
    expectedLosses: manifests.flatMap((each) => each?.lostValues ?? []),
    findRepeats: work.findRepeats,
    tables,
    onBatch,
    onProgress: progress.of('rescue'),
    warn,
  }).catch((error: unknown) => {
    if (!(error instanceof NoValidBase)) throw error
  })
  const needsNoRescue = isOrdinary && until === undefined
  const { rebuilt, rescue, gaps = [], holes = [] } = written?.plan ?? {}
  const ofHoles = gapsOfHoles(holes)
  if (bases !== undefined && rebuilt === undefined) warn('No base can be used, so the restore replays everything.')
  if (
    written === undefined ||
    (needsNoRescue && (rebuilt === undefined || rescue !== undefined || gaps.length > ofHoles.length))
  )
    return undefined
  const { plan, machines } = written
  // An operator who has accepted gaps is not asked again, although they may now be described in other words.
  const [only] = sources.length === 1 ? manifests : []
  const isHeld = ({ origin, held }: RescuePlan['logs'][number]) =>
    only!.logs.some((log) => log.origin === origin && log.rescued?.held === held)
  const named = new Set(options.acceptedLosses)
  const areNamed = [...holes, ...plan.lostValues].every(({ position }) => named.has(position))
  const ofValues = [...ofHoles, ...gapsOfValues(plan.lostValues)]
  const recorded = only?.rescued?.gaps.length && plan.logs.every(isHeld) ? only.rescued.gaps : []
  // A value that was lost since then shortens no log, so the record must name its position.
  const isRecorded = (gap: string): boolean => recorded.some((each) => each.split(', so ')[0] === gap.split(', so ')[0])
  onPlan(
    plan,
    plan.gaps.filter((gap) => (ofValues.includes(gap) ? areNamed || isRecorded(gap) : recorded.length > 0)),
  )
  if (rebuilt === undefined) return audit(work, folder, progress, plan)
  const { state, policyChain, groups, rootHash } = rebuilt
  const states = {
    state: state!,
    policyChain: policyChain!,
    groups,
    rootHash,
    machines,
    holes: holes.map(({ position }) => position),
  }
  return { ...states, backup: await openBackup(folder), rescued: { folder, plan }, seed: bases!.source.folder }
}
