/** The first phase of a restore finds out all that can make it fail or lose data. It changes nothing outside its scratch folder. */
import { join } from 'node:path'
import { describeCopy, isApplicable, type FoundInRescue, type Repeat } from '../rescued-logs/index.ts'
import type { Tables } from '@cipherlog/audit/store'
import { openKeyringFile, type Keyring } from '@cipherlog/client'
import type { Profile } from '@cipherlog/client/profile'
import { listNodes } from '@cipherlog/cluster/layout'
import {
  filesOfCircuit,
  filesOfNamespace,
  findFiles,
  folderSource,
  type FileSource,
  type FoundFile,
} from '@cipherlog/cluster/named-files'
import { readTrustPolicy } from '@cipherlog/common/files'
import { CipherlogError, equalBytes, toHex } from '@cipherlog/core'
import type { KeyQuorum } from '@cipherlog/format'
import { baseStream, digestOfStream, Ledger } from '@cipherlog/machine'
import {
  openPolicyChain,
  originOfGroup,
  policyOfCluster,
  signersOf,
  rulesAfterStart,
  type OperatorSigner,
} from '@cipherlog/registry'
import { readNamedFile } from '@cipherlog/server'
import { readIdentity } from '@cipherlog/storage'
import { chooseCarrier, type Carriers } from './carriers.ts'
import { doubtWarnings, roomBeside } from './erasure-list.ts'
import { withinScope } from './erasure-scope.ts'
import { chooseGeneration } from './generation.ts'
import { ledgerOptions } from '../ledger-options.ts'
import { lostChanges, type LostChanges } from './lost-changes.ts'
import { rebuildSources, type Rebuilt, type Work } from './rebuild-sources.ts'
import { findUnpublishedErasure } from './unpublished-erasures.ts'
import { lostEvents, type LostEvent } from './revocations/lost-events.ts'
import { permanentLosses, type PermanentLoss } from './revocations/permanent-losses.ts'
import type { RestoreOptions } from './restore-cluster.ts'

/** The group start also names each tail, with its origin and its newest checkpoints. */
const tailBytesMax = 768

export interface PreparedRestore extends Rebuilt {
  /** The root log at its end. */
  readonly old: Ledger
  /** The number of leaves in all logs. */
  readonly leaves: number
  readonly keyring: Keyring
  readonly signers: readonly OperatorSigner[]
  readonly lost: LostChanges
  /** The later key events, also those that a rescue has left out. */
  readonly keyEvents: readonly LostEvent[]
  readonly permanentLosses: readonly PermanentLoss[]
  /** A folder that the user has named, whose write-ahead log has an erasure that the restore cannot repeat. */
  readonly unappliedIn: string | undefined
  readonly carriers: Carriers
  /** The rules version of the new generation. */
  readonly rules: number
  /** The generation under whose number the old files are set aside, and the new one. */
  readonly ended: number
  readonly generation: number
  readonly modules: readonly FoundFile[]
  readonly ceremonies: readonly FoundFile[]
  /** The circuits whose files were not found. */
  readonly filesLacking: readonly string[]
}

export async function prepareRestore(
  profile: Profile,
  options: RestoreOptions,
  scratch: string,
  tables: Tables,
): Promise<PreparedRestore> {
  const keyring = await openKeyringFile(profile.keyringFile, { passphrase: options.passphrase, token: profile.token })
  const others = [
    ...[...(options.erasures ?? []), ...(options.newerBackups ?? [])],
    ...(await listNodes(profile.directory)).map((node) => node.dataDirectory),
  ]
  const { rebuilt, found, carriers } = await rebuildWithErasures({ profile, options, scratch, tables, others })
  const old = await rootOf(rebuilt)
  const { registry } = old
  const signers = operatorsOfBackup(registry.operators, keyring.operators(registry.cluster))
  const { rescue } = rebuilt.rescued?.plan ?? {}
  for (const warning of doubtWarnings(found.doubts)) options.warn(warning)
  for (const position of found.unverified)
    options.warn(
      `No copy has the later leaf ${position} intact, so what it has erased or revoked may return. Name another node, a newer backup or a list with --erasures.`,
    )
  // A rescue has applied the entries of its nodes, unless it ends earlier.
  // The time 0 marks a log that was skipped, because it had ended before the base.
  const replayed = (rebuilt.rescued?.plan.logs ?? [])
    .filter(({ time }) => time > 0)
    .map(({ origin, time }) => ({ origin, logTime: time + 1 }))
  const given = [...(options.erasures ?? []), ...options.sources.map(({ folder }) => folder)]
  const unsearched = new Set<string>()
  const search = (folders: readonly string[]) =>
    findUnpublishedErasure(folders, [...found.ends, ...replayed], scratch, (why) => unsearched.add(why))
  const unappliedIn = await search(given)
  const crashed = unappliedIn ?? (await search(others))
  for (const why of unsearched) options.warn(why)
  if (crashed !== undefined)
    options.warn(
      `The write-ahead log in ${crashed} has an erasure that no trail has yet, so its data may return. Restore with that folder as a further source, or repeat the last erasures before clients connect.`,
    )
  // A group that no surviving node has can end long before the root log.
  const cutAt =
    rebuilt.rescued?.plan.logs.filter(({ serves, lost }) => serves && lost > 0).map(({ time }) => time) ?? []
  const searchedUntil = Math.min(found.searchedUntil, ...cutAt)
  const unknown = new Set(await unknownTo(options, rebuilt, old, found))
  if (crashed !== undefined || unsearched.size > 0) unknown.add('erasures')
  const lost = { ...found, searchedUntil, mayHaveReturned: [...unknown] }
  const position = { origin: old.origin, leaf: old.treeSize }
  const leftOut = (rebuilt.rescued?.plan.laterEvents ?? []).map((signed) => ({ signed, position }))
  const keyEvents = lostEvents(registry, [...lost.events, ...leftOut])
  const generations = await chooseGeneration(profile, { newestFound: lost.generation, wanted: options.generation })
  const own = options.sources.flatMap(({ folder, machinesDir }): FileSource[] => [
    folderSource(folder),
    (path) => readNamedFile({ machinesDir }, path),
  ])
  const { found: modules } = await findFiles(registry.namespaces().flatMap(filesOfNamespace), own)
  // Backups of earlier versions lack these files, and old nodes may still have them.
  const { found: ceremonies, lacking: filesLacking } = await findFiles(registry.circuits.flatMap(filesOfCircuit), [
    ...own,
    ...others.flatMap((source) => [source, join(source, 'data')]).map(folderSource),
  ])
  return {
    ...rebuilt,
    ...generations,
    old,
    leaves: countLeaves(old, rebuilt),
    keyring,
    signers,
    lost,
    keyEvents,
    permanentLosses: permanentLosses(registry, lost.cut, keyEvents),
    unappliedIn,
    carriers,
    rules: rulesAfterStart(registry.rulesVersion, { rescue, erasures: carriers.listed }),
    modules,
    ceremonies,
    filesLacking,
  }
}

async function rootOf({ state, machines }: Rebuilt): Promise<Ledger> {
  const root = await Ledger.open(state, ledgerOptions(machines))
  if (root === undefined) throw new CipherlogError('ERR_AUDIT_INVALID', 'The backup holds no log.')
  return root
}

/** A rescue plans the erasures before it finishes the logs. An ordinary restore that needs `settle` leaves continues as a rescue. */
async function rebuildWithErasures(work: Work): Promise<{ rebuilt: Rebuilt; found: LostChanges; carriers: Carriers }> {
  const { profile, options } = work
  const demandsWitnesses = (await readTrustPolicy(profile.trustPolicyFile)).witnessesRequired > 0
  let planned: { found: LostChanges; carriers: Carriers } | undefined
  async function findRepeats({ copy, leftOut, root, tails, chainBytes }: FoundInRescue): Promise<readonly Repeat[]> {
    const found = await lostChanges(profile.directory, copy, root, options, leftOut)
    const carriers = chooseCarrier(scoped(found.repeats, root), {
      rules: root.registry.rulesVersion,
      demandsWitnesses,
      acceptsTail: options.settle === true,
      room: roomBeside(chainBytes) - tailBytesMax * (copy.serving.length + 1),
      serving: copy.serving,
      tails,
    })
    planned = { found, carriers }
    return carriers.settled
  }
  let rebuilt = await rebuildSources({ ...work, findRepeats })
  if (planned === undefined && (await findRepeats(await describeOrdinary(rebuilt))).length > 0)
    rebuilt = await rebuildSources({ ...work, findRepeats, needsRescue: true })
  return { rebuilt, ...planned! }
}

async function describeOrdinary(rebuilt: Rebuilt): Promise<FoundInRescue> {
  const root = await rootOf(rebuilt)
  const { registry, directory, origin, treeSize, logTime } = root
  const groups = rebuilt.groups.map(
    ({ group, end, logTime: time }) =>
      [originOfGroup(registry, directory!.present(group)!), { held: end.treeSize, logTime: time }] as const,
  )
  const copy = describeCopy(root, openPolicyChain(rebuilt.policyChain, policyOfCluster(registry.cluster)), {
    ends: new Map([[origin, { held: treeSize, logTime }], ...groups]),
    serving: directory === undefined ? [origin] : groups.map(([each]) => each),
  })
  return { copy, leftOut: [], root, tails: new Set(), chainBytes: rebuilt.policyChain.length }
}

/** Leaves out what erases nothing, and takes the scope from each subject that a restore may erase in all keysets. */
function scoped(repeats: readonly Repeat[], { registry }: Ledger): Repeat[] {
  const erasures = repeats.map(({ erasure }) => erasure).filter((each) => isApplicable(each, registry))
  const { listed, partlyErased } = withinScope(erasures, registry)
  const [whole, partial] = [new Set(listed), new Set(partlyErased)]
  return repeats.flatMap(({ erasure, logs }) => {
    if (whole.has(erasure)) return { erasure: { ...erasure, scope: undefined }, logs }
    return erasure.scope !== undefined && partial.has(toHex(erasure.subject!)) ? { erasure, logs } : []
  })
}

/** A majority of the nodes has every acknowledged change, wherever their folders are. A group may have had other members. */
async function unknownTo(
  { sources }: RestoreOptions,
  { rescued }: Rebuilt,
  { registry, directory }: Ledger,
  lost: LostChanges,
) {
  if (rescued?.plan.gaps.length !== 0 || lost.unverified.length > 0) return lost.mayHaveReturned
  const { members, quorum } = registry.cosignerSets.at(-1)!.set
  const nodes = await Promise.all(sources.filter(({ isNode }) => isNode).map(({ folder }) => readIdentity(folder)))
  const read = members.filter(({ peerId }) => nodes.some((node) => equalBytes(node.peerId, peerId)))
  if (read.length < quorum) return lost.mayHaveReturned
  return lost.mayHaveReturned.filter((kind) => kind === 'erasures' && directory !== undefined)
}

function countLeaves({ treeSize, registry, directory }: Ledger, { groups, policyChain }: Rebuilt): number {
  const olderRoots = openPolicyChain(policyChain, policyOfCluster(registry.cluster)).groupStarts.map(
    ({ start }) => start.end,
  )
  const ended = directory?.entries.slice(1).map(({ successors, recorded }) => successors && recorded) ?? []
  return [...olderRoots, ...ended, ...groups.map(({ end }) => end)].reduce(
    (sum, end) => sum + (end?.treeSize ?? 0),
    treeSize,
  )
}

/** The operators who sign the restore. @throws CipherlogError `ERR_KEY_MISSING` if too few of their keys are here. */
export function operatorsOfBackup(operators: KeyQuorum, keys: readonly OperatorSigner[]): readonly OperatorSigner[] {
  const signers = signersOf(operators, keys)
  if (signers.length >= operators.threshold) return signers
  const message = `${operators.threshold} of those who were operators at the time of the backup must sign, and this keyring has the keys of ${signers.length}. Bring their keys together with \`cipherlog kit recover A.kit B.kit\`. If operators have changed since, restore a newer backup, or use the keyring from that time.`
  throw new CipherlogError('ERR_KEY_MISSING', message)
}

/** The end of a log that a restore continues. Two ways to restore the same sources give the same. Hashes are in hex. */
export interface LogEnd {
  readonly origin: string
  readonly size: number
  readonly root: string
  /** The digest of its state. */
  readonly state: string
}

export async function logEnds({ state, groups, rootHash, machines, copiedAt }: PreparedRestore): Promise<LogEnd[]> {
  const ends: LogEnd[] = []
  for (const { state: own, end } of [{ state, end: { rootHash } }, ...groups]) {
    const ledger = (await Ledger.open(own, ledgerOptions(machines)))!
    // A base may already lack what has expired while the backup was made.
    const digest = await digestOfStream(
      baseStream({ ledger, state: own }, Math.max(copiedAt, ledger.logTime) + 3_600_000),
    )
    ends.push({ origin: ledger.origin, size: ledger.treeSize, root: toHex(end.rootHash), state: toHex(digest) })
  }
  return ends
}
