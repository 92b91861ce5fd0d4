/** The first phase of a restore finds out all that can make it fail or lose data. It changes nothing outside its scratch folder. */
import { join } from 'node:path'
import type { Tables } from '@cipherlog/audit/store'
import { openKeyringFile, type Keyring } from '@cipherlog/client'
import type { Profile } from '@cipherlog/client/profile'
import { CipherlogError, encode, equalBytes, toHex } from '@cipherlog/core'
import type { KeyQuorum } from '@cipherlog/format'
import { rescue as rescueCodec } from '@cipherlog/format/rescue'
import { baseStream, digestOfStream, Ledger } from '@cipherlog/machine'
import { openPolicyChain, signersOf, type OperatorSigner, rulesAfterStart } from '@cipherlog/registry'
import { readNamedFile } from '@cipherlog/server'
import { readIdentity } from '@cipherlog/storage'
import {
  filesOfCircuit,
  filesOfNamespace,
  findFiles,
  folderSource,
  type FileSource,
  type FoundFile,
} from '../backup/named-files.ts'
import { policyOf } from '../backup/rebuild-backup.ts'
import { listNodes } from '../cluster/layout.ts'
import { originOfTrail, type EndOf } from './changes-since.ts'
import { fitting, roomBeside } from './erasure-list.ts'
import { withoutAbsentPartitions } from './erasure-scope.ts'
import { chooseGeneration } from './generation.ts'
import { ledgerOptions } from './ledger-options.ts'
import { lostChanges, type LostChanges } from './lost-changes.ts'
import { rebuildSources, type Rebuilt } from './rebuild-sources.ts'
import { findUnpublishedErasure } from './unpublished-erasures.ts'
import type { RestoreOptions } from './restore-cluster.ts'

export interface PreparedRestore extends Rebuilt {
  /** The root log at its end. */
  readonly old: Ledger
  /** The number of leaves in all logs. */
  readonly leaves: number
  readonly keyring: Keyring
  readonly signers: readonly OperatorSigner[]
  readonly lost: LostChanges
  /** The lost erasures for which the group start has room, and the others. */
  readonly erasures: ReturnType<typeof fitting>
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
  const rebuilt = await rebuildSources({ profile, options, scratch, tables, others })
  const old = await Ledger.open(rebuilt.state, ledgerOptions(rebuilt.machines))
  if (old === undefined) throw new CipherlogError('ERR_AUDIT_INVALID', 'The backup holds no log.')
  const { registry } = old
  const signers = operatorsOfBackup(registry.operators, keyring.operators(registry.cluster))
  const { rescue } = rebuilt.rescued?.plan ?? {}
  const found = await lostChanges(
    profile.directory,
    await endsOf(rebuilt, old),
    old,
    options,
    rescue && rebuilt.rescued!.folder,
  )
  for (const position of found.unverified)
    options.warn(
      `No copy has the later leaf ${position} intact, so what it has erased or revoked may return. Name another node, a newer backup or a list with --erasures.`,
    )
  // A rescue has applied the entries of its nodes, unless it ends earlier.
  const replayed = rebuilt.rescued?.plan.logs.map(({ origin, time }) => ({ origin, logTime: time + 1 })) ?? []
  const folders = [...others, ...options.sources.map(({ folder }) => folder)]
  const unsearched: string[] = []
  const crashed = await findUnpublishedErasure(folders, [...found.ends, ...replayed], scratch, (why) =>
    unsearched.push(why),
  )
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
  if (crashed !== undefined || unsearched.length > 0) unknown.add('erasures')
  const lost = { ...found, searchedUntil, mayHaveReturned: [...unknown] }
  const room = roomBeside(rebuilt.policyChain) - (rescue ? encode(rescueCodec, rescue).length : 0)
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
  const erasures = fitting(withoutAbsentPartitions(lost.erasures, registry), room)
  return {
    ...rebuilt,
    ...generations,
    old,
    leaves: countLeaves(old, rebuilt),
    keyring,
    signers,
    lost,
    erasures,
    rules: rulesAfterStart(registry.rulesVersion, { rescue, erasures: erasures.first }),
    modules,
    ceremonies,
    filesLacking,
  }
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
  const olderRoots = openPolicyChain(policyChain, policyOf(registry.cluster)).groupStarts.map(({ start }) => start.end)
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

/** Logs that have ended before the backup have nothing newer. An earlier restore has listed what was lost at their ends. */
async function endsOf({ backup, groups, rescued }: Rebuilt, { origin, treeSize }: Ledger): Promise<EndOf> {
  const ends = new Map([[origin, treeSize]])
  const serving = new Map(groups.map(({ group, end }) => [toHex(group), end.treeSize]))
  for (const { group, path } of backup.groupTrails) {
    ends.set(await originOfTrail(path), serving.get(group) ?? Infinity)
  }
  for (const { path } of backup.olderTrails) ends.set(await originOfTrail(path), Infinity)
  for (const tail of rescued?.plan.rescue?.logs ?? [])
    if (ends.get(tail.origin) !== Infinity) ends.set(tail.origin, tail.held)
  return (each) => ends.get(each) ?? 0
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
