/**
 * Makes a backup and proves that a restore can use it.
 *
 * The replicas serve while they are copied. An erasure, a rewrap or retention after the chosen checkpoint can remove what that
 * checkpoint still needs, so such a copy is extended. A file of an earlier backup can be damaged, so a copy that fails the check in
 * another way is made again without those files.
 */
import { hash } from 'node:crypto'
import { lstat, mkdir, mkdtemp, readdir, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { AuditProgress } from '@cipherlog/audit'
import { withReplayStore, type StoreOptions } from '@cipherlog/auditor/kept-store'
import { folderSource, type FileSource } from '@cipherlog/cluster/named-files'
import { shown } from '@cipherlog/common/shown-path'
import { CipherlogError, errorCode, plainBytes, toHex } from '@cipherlog/core'
import { rename } from '@cipherlog/core/rename'
import { costOfCut, lostBodyRemedy } from '@cipherlog/format'
import { Ledger } from '@cipherlog/machine'
import { openPolicyChain, originOfGroup, policyOfCluster } from '@cipherlog/registry'
import { openBackup, readNamedFile, type BackupContents, type ClusterClient } from '@cipherlog/server'
import { BackupFolder, readManifest, rootTrailName } from '@cipherlog/storage/backup-folder'
import { ledgerOptions } from '../ledger-options.ts'
import { unlessInvalid } from '../rescued-logs/trail-copy.ts'
import { SingleBases, type SingleBasesOptions } from './bases/single-bases.ts'
import { addNamedFiles } from './named-files.ts'
import { isEncrypted } from './decrypted-backup.ts'
import { encryptBackup } from './encrypted-backup.ts'
import type { FetchedBackup, FetchOptions } from './fetch-backup.ts'
import { readableManifest } from './kept-backups.ts'
import type { LogMembers } from './losses/accepted-losses.ts'
import { reviewLosses, UnsettledLoss, type Found, type Reviewed, type ReviewOptions } from './losses/review-losses.ts'
import { requireExtends } from './series.ts'
import { rebuildBackup, UnusableBackupError, type RebuildOptions, type RebuiltBackup } from './rebuild-backup.ts'

const retriesMax = 3

/**
 * `restore`: a restore can use the backup. `files`: its files are intact, and it lacks the module of an application's state machine,
 * without which the verdicts cannot be computed. `nothing`: it lacks groups.
 * `incremental`: as `restore`, but an earlier run has replayed some of its leaves. `gaps`: it lacks bodies that the log requires.
 */
export type Checked = 'restore' | 'incremental' | 'files' | 'gaps' | 'nothing'

export interface Completed extends Reviewed {
  readonly checked: Checked
  /** For `incremental`: the number of leaves, in all logs, that were not replayed again. */
  readonly leavesReplayedBefore?: number
  /** For `gaps`: the first leaves that lack a body. */
  readonly lostBodies?: readonly string[]
  /** For `gaps`: the first leaf past which no restore can continue. */
  readonly cutAt?: string | undefined
  /** The circuits and state machines whose files no source has. */
  readonly filesLacking: readonly string[]
}

export interface CheckedOptions extends Pick<ReviewOptions, 'acceptedOf'> {
  /** The folder that the user has named. The caller holds its lock. */
  readonly target: string
  /** New folder. */
  readonly to: string
  /** Folders of earlier backups, complete or not. */
  readonly earlier: readonly string[]
  /** The complete ones among them, the newest first. The new backup must extend the first. */
  readonly previous?: readonly string[]
  /** Connects to the replicas that have signed the digests of their states. Default: the backup gets no base. */
  readonly bases?: ((made: FetchedBackup) => Promise<SingleBasesOptions>) | undefined
  /** Recipients of age; none: nothing is encrypted. */
  readonly recipients: readonly string[]
  /** The id of the cluster, from a file that the user trusts. */
  readonly cluster: Uint8Array
  /** Where the files are that the log names. */
  readonly files?: readonly FileSource[]
  readonly store?: StoreOptions | undefined
  /** A copy that lacks bodies is returned too: see {@link requireAllBodies}. */
  readonly keepsGaps?: boolean | undefined
  /** Writes a backup that is not encrypted. */
  readonly fetch: (
    to: string,
    earlier: readonly string[],
    isEnough: Required<FetchOptions>['isEnough'],
  ) => Promise<FetchedBackup>
  readonly onProgress: (progress: AuditProgress) => void
}

/**
 * A backup that lacks groups is returned too: see {@link requireAllGroups}.
 * @throws as `fetch` and {@link checkBackup}.
 */
export async function checkedBackup(options: CheckedOptions): Promise<FetchedBackup & Completed> {
  const { target, to, earlier, recipients, ...checks } = options
  if (recipients.length === 0 && checks.previous?.[0] !== undefined && isEncrypted(checks.previous[0])) {
    const message = `The last backup in ${shown(target)} is encrypted, and this one would not be. Pass --encrypt-to, or name another folder.`
    throw new CipherlogError('ERR_USAGE', message)
  }
  if (recipients.length === 0) return fetchUntilUsable({ ...checks, to, earlier })
  // This command has no key that opens the backup, and its folder may be on storage that must not see plain files.
  const scratch = await scratchFor(target)
  try {
    const plain = join(scratch, 'plain')
    const made = await fetchUntilUsable({ ...checks, to: plain, earlier: [] })
    return { ...made, newFiles: await encryptBackup(plain, { to, earlier, recipients }) }
  } finally {
    await rm(scratch, { recursive: true, force: true })
  }
}

/**
 * Tries one replica after the other, so that a damaged trail on one of them does not end all backups. Nor may a value that all have
 * lost: the replica that lacks the fewest bodies is then copied with its gaps.
 */
export async function fromIntactReplica<Replica extends Pick<ClusterClient, 'status'>, T>(
  replicas: readonly Replica[],
  to: string,
  make: (replica: Replica, keepsGaps: boolean) => Promise<T>,
  warn: (sentence: string) => void,
): Promise<T> {
  let best: { readonly replica: Replica; readonly count: number } | undefined
  for (const [i, replica] of replicas.entries()) {
    try {
      return await make(replica, false)
    } catch (error) {
      const isDamage = /^ERR_(?:AUDIT_INVALID$|BACKUP_(?:TRAIL|WRAPS)$|DECODE|TRAIL)/.test(errorCode(error) ?? '')
      const lags = error instanceof CipherlogError && error.details['kind'] === 'lag'
      const count = lostBodiesOf(error)?.length ?? Infinity
      if (count < (best?.count ?? Infinity)) best = { replica, count }
      // A copy with gaps is better than none.
      const isDown = best !== undefined && errorCode(error) === 'ERR_UNAVAILABLE'
      const isLast = i === replicas.length - 1
      if ((isLast && best === undefined) || !(isDamage || lags || isDown)) throw error
      if (!isLast && !isDown) {
        const check = count === Infinity ? 'node fsck' : 'cluster losses'
        const { peerId } = await replica.status()
        warn(
          `The copy of replica ${peerId} is unusable, so another replica is tried. If that works, check this one with \`cipherlog ${check}\`. ${(error as Error).message}`,
        )
      }
      await rm(to, { recursive: true, force: true })
      await mkdir(to, { mode: 0o700 })
    }
  }
  return make(best!.replica, true)
}

const lostBodiesOf = (error: unknown) => (error instanceof UnusableBackupError ? error.lostBodies : undefined)

/** A new folder that only this user can read. It removes the plain copies that killed runs for the same target have left. */
async function scratchFor(target: string): Promise<string> {
  const prefix = `cipherlog-backup-${hash('sha256', `${process.getuid?.()} ${target}`).slice(0, 16)}-`
  for (const name of (await readdir(tmpdir())).filter((each) => each.startsWith(prefix))) {
    const left = join(tmpdir(), name)
    // Anybody can make a folder with such a name.
    if ((await lstat(left)).uid === (process.getuid?.() ?? 0)) await rm(left, { recursive: true, force: true })
  }
  return mkdtemp(join(tmpdir(), prefix))
}

async function fetchUntilUsable(options: Omit<CheckedOptions, 'target' | 'recipients'>) {
  const { to, earlier } = options
  const last = `${to}.last`
  try {
    for (let attempt = 0, reused = earlier; ; attempt++) {
      try {
        return await fetchChecked(options, reused)
      } catch (error) {
        // A transfer can break off, such as when the replica installs a snapshot.
        const isBroken = errorCode(error) === 'ERR_UNAVAILABLE' && (error as Error).cause !== undefined
        const mayBeReused = errorCode(error) === 'ERR_AUDIT_INVALID' && reused.length > 0
        if (attempt === retriesMax || !(isBroken || mayBeReused)) throw error
        await rm(last, { recursive: true, force: true })
        await mkdir(to, { recursive: true })
        await rename(to, last)
        reused = isBroken ? [last] : []
      }
    }
  } finally {
    await rm(last, { recursive: true, force: true })
  }
}

async function fetchChecked(options: Omit<CheckedOptions, 'target' | 'recipients'>, reused: readonly string[]) {
  const { to, earlier, previous = [], fetch, cluster, files = [], store, onProgress, keepsGaps, acceptedOf } = options
  const older = await Promise.all(previous.map(async (path) => ({ path, manifest: await readableManifest(path) })))
  let completed: Completed | undefined
  let lackingWraps: unknown
  const made = await fetch(to, reused, async (copy, wasReadEarlier) => {
    const bases = options.bases && (await basesOf(to, cluster, await options.bases(copy)))
    const check = {
      cluster,
      files: [...reused.map(folderSource), ...files],
      store,
      onProgress,
      onBatch: bases?.onBatch,
    }
    const review = (found: Found) => reviewLosses(to, found, { older, acceptedOf, wasReadEarlier })
    try {
      completed = await completeBackup(to, copy, { ...check, keepsGaps, review })
    } catch (error) {
      const envelope = errorCode(error) === 'ERR_BACKUP_WRAPS' && (error as CipherlogError).details['envelope']
      // A later checkpoint may have the erasure or the rewrap that has removed these wraps.
      if (!(error instanceof UnsettledLoss) && (envelope === false || envelope === lackingWraps)) throw error
      lackingWraps = envelope
      return false
    }
    await requireExtends(to, previous, copy.hasCaughtUp)
    await bases?.end(earlier.filter((each) => previous.slice(0, 1).includes(each)))
    return true
  })
  return { ...made, ...completed! }
}

/** Undefined if the policy chain is not valid, which the check then reports. */
async function basesOf(
  folder: string,
  cluster: Uint8Array,
  options: SingleBasesOptions,
): Promise<SingleBases | undefined> {
  const chain = plainBytes(await readFile(join(folder, rootTrailName, 'policy-chain')))
  const policy = unlessInvalid(() => openPolicyChain(chain, policyOfCluster(cluster)))
  return policy && SingleBases.open(folder, (await readManifest(folder))!, policy, options)
}

type CheckOptions = Pick<CheckedOptions, 'store' | 'onProgress'> &
  Partial<Pick<CheckedOptions, 'cluster'>> &
  Pick<RebuildOptions, 'onBatch'> & {
    /** Decides about the sealed values that are missing. Default: each makes the backup unusable. */
    readonly review?: ((found: Found) => Promise<Reviewed>) | undefined
  }

/** Adds the files that the log names to a copy, checks it, and records the result in its manifest. @throws as {@link checkBackup}. */
export async function completeBackup(
  folder: string,
  contents: Pick<BackupContents, 'groups'>,
  { files = [], keepsGaps = false, ...options }: CheckOptions & Pick<CheckedOptions, 'keepsGaps' | 'cluster' | 'files'>,
): Promise<Completed> {
  const ofHost: FileSource = (path) => readNamedFile({ machinesDir: process.env['CIPHERLOG_MACHINES_DIR'] }, path)
  const filesLacking = await addNamedFiles(await openBackup(folder), options.cluster, [...files, ofHost])
  const found = await checkBackup(folder, contents, options).catch(
    (error: unknown): Omit<Completed, 'filesLacking'> => {
      if (!keepsGaps || lostBodiesOf(error) === undefined) throw error
      const { lostBodies, lostValues, cutAt } = error as UnusableBackupError
      return { checked: 'gaps', lostBodies: lostBodies!, lostValues, cutAt }
    },
  )
  const manifest = await readManifest(folder)
  const { checked, lostValues = [] } = found
  if (manifest !== undefined)
    await new BackupFolder(folder).writeManifest({ ...manifest, checked, ...(lostValues.length > 0 && { lostValues }) })
  return { ...found, filesLacking }
}

/**
 * Runs the first step of a restore: audits all trails, and computes the state with its wrapped
 * keys.
 * @throws CipherlogError `ERR_AUDIT_INVALID`, `ERR_BACKUP_WRAPS`
 */
export async function checkBackup(
  folder: string,
  { groups }: Pick<BackupContents, 'groups'>,
  { onProgress, cluster, store: kept, onBatch, review }: CheckOptions,
): Promise<Omit<Completed, 'filesLacking'>> {
  if (groups !== undefined && groups.missing.length > 0) return { checked: 'nothing' }
  const trustPolicy = cluster && policyOfCluster(cluster)
  const options = {
    name: folder,
    onProgress,
    onBatch,
    trustPolicy,
    checksOnly: true,
    passesLosses: review !== undefined,
  }
  let result: Pick<Completed, 'checked' | 'leavesReplayedBefore'> = { checked: 'restore' }
  let found: Found = { lostValues: [], logs: [] }
  try {
    await withReplayStore(kept, async (store) => {
      const rebuilt = await rebuildBackup(store, await openBackup(folder), options)
      const { lostValues } = rebuilt.report
      if (store.leavesSkipped > 0) result = { checked: 'incremental', leavesReplayedBefore: store.leavesSkipped }
      if (lostValues !== undefined) found = { lostValues, logs: await membersOf(rebuilt) }
      return rebuilt.report
    })
  } catch (error) {
    if (!(error instanceof UnusableBackupError && error.needsMachine)) throw error
    result = { checked: 'files' }
    // Without a replay, nothing shows that the state is independent of these values, so no quorum can accept their loss.
    found = { lostValues: error.lostValues, logs: [] }
  }
  return found.lostValues.length === 0 ? result : { ...result, ...(await review!(found)) }
}

async function membersOf({ state, machines }: RebuiltBackup): Promise<LogMembers[]> {
  const { origin, registry, directory } = (await Ledger.open(state, ledgerOptions(machines)))!
  const entries = directory?.entries.slice(1) ?? []
  const inherited = new Map(entries.map(({ group }) => [toHex(group), new Set<string>()]))
  // The directory lists a group after its predecessors.
  for (const entry of entries) {
    const origins = [...inherited.get(toHex(entry.group))!, originOfGroup(registry, entry)]
    for (const next of entry.successors ?? []) for (const each of origins) inherited.get(toHex(next))?.add(each)
  }
  return [
    { origin, members: registry.cosignerSets.at(-1)!.set },
    ...entries
      .filter(({ successors }) => successors === undefined)
      .map((entry) => ({
        origin: originOfGroup(registry, entry),
        members: entry.members,
        inherited: [...inherited.get(toHex(entry.group))!],
      })),
  ]
}

/** @param advice - a sentence. @throws CipherlogError `ERR_BACKUP_TRAIL` if the backup lacks groups. */
export function requireAllGroups({ groups }: Pick<BackupContents, 'groups'>, advice: string): void {
  if (groups === undefined || groups.missing.length === 0) return
  const { missing } = groups
  throw new CipherlogError(
    'ERR_BACKUP_TRAIL',
    `The backup lacks group ${missing.join(', ')}, so it cannot be restored. ${advice}`,
    { details: { groups: missing } },
  )
}

/** @throws CipherlogError `ERR_BACKUP_GAPS` if the backup, which stays in its folder, lacks bodies that the log requires. */
export function requireAllBodies(folder: string, { lostBodies, lostValues, cutAt }: Completed): void {
  if (lostBodies === undefined) return
  const others = lostBodies.length > 1 ? ' and in further leaves' : ''
  const remedy =
    cutAt === undefined
      ? lostBodyRemedy
      : `The body in ${cutAt} ${costOfCut}. Repair it from another node or an older backup.`
  throw new CipherlogError(
    'ERR_BACKUP_GAPS',
    `The backup in ${shown(folder)} was written, but it is not whole: a value in ${lostBodies[0]}${others} is missing, and no erasure or retention explains that. No older backup was removed. ${remedy}`,
    { details: { folder, leaves: lostBodies, lostValues, cutAt } },
  )
}
