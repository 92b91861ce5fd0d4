/**
 * Makes a backup from the replicas' disks, as operators do: each trail ends at the newest key event `backup`. A new
 * generation must begin with it, and the cause of everything in it must be in it too.
 */
import { rebuildState, trailFiles, type TrailSource } from '@cipherlog/audit'
import { decode, encode, fromHex, invariant, majorityOf, toHex, utf8ToString } from '@cipherlog/core'
import { group0, policyChain, roles, type GroupStart } from '@cipherlog/format'
import { groupsAtBackupPoint, Ledger, storedEnvelopes, takeRootRegistry } from '@cipherlog/machine'
import { checkpointIn } from '@cipherlog/merkle/verify'
import { buildGroupStart, cosignerMemberOf, possessionOf, signGroupStart } from '@cipherlog/registry'
import { createMemoryDisk, createMemoryStateStore, openMemoryTrail, type MemoryDisk } from '@cipherlog/storage'
import { ledgerOptions, nodeKeysOf, type Blueprint } from '../world/blueprint.ts'
import { diskOf, filesOf } from './disk-copies.ts'
import type { AppendsChecker } from './appends-checker.ts'
import { checkRanges, type LogsChecker } from './logs-checker.ts'
import { oracleVerifier } from '../world/oracle-verifier.ts'
import type { SimulatedReplica } from '../world/simulated-replica.ts'
import type { WorkloadWorld } from '../actors/workload.ts'

interface CutTrail {
  readonly files: TrailSource
  readonly size: number
}

/**
 * @param replicas - the running replicas with undamaged disks.
 * @param checkCopy - checks the backup against the clients' histories, given whether it has the command at a position.
 */
export async function checkBackup(
  replicas: readonly SimulatedReplica[],
  { blueprint, counts }: WorkloadWorld,
  final: LogsChecker,
  checkCopy: (has: (position: string) => boolean) => void,
): Promise<void> {
  const [first] = replicas
  const { backupPoint, directory } = first?.running?.member.ledger ?? {}
  if (first === undefined || backupPoint === undefined) return
  const sizes = new Map<number, number>()
  const trails: TrailSource[] = []
  for (const { group, endedSize } of await groupsAtBackupPoint(createMemoryStateStore(first.disk.state))) {
    const trail =
      endedSize === undefined
        ? await cutTrail(replicas, group, backupPoint.event)
        : await endedTrail(replicas, group, endedSize)
    // Nodes still fetch the first leaves of a group that came to them.
    if (trail === undefined) return counts.add('backup not at hand')
    trails.push(trail.files)
    sizes.set(directory!.present(group)!.generation, trail.size)
  }
  const root = await cutTrail(replicas, group0, backupPoint.event)
  if (root === undefined) return counts.add('backup not at hand')
  sizes.set(0, root.size)
  checkCopy((position) => {
    const [, generation, leaf] = /\/(\d+)#(\d+)(?:\.\d+)?$/.exec(position)!
    return Number(leaf) < (sizes.get(Number(generation)) ?? 0)
  })

  const wraps = await wrapsOn(replicas)
  const rebuilt = await rebuildState(root.files, {
    trustPolicy: blueprint.trustPolicy,
    verifier: oracleVerifier,
    groups: trails,
    // These disks are copied long after the backup point, so an erasure since then has left zeros that the copy cannot explain.
    acceptedLosses: [...final.appends().erased.difference(final.appends(sizes).erased)],
    wrapsOf: (envelope) => Promise.resolve(wraps.get(toHex(envelope))),
  })
  const { report } = rebuilt
  // The backup point lies between an entry and its quarantine. `cipherlog backup` then sets a new one.
  const isTooEarly = report.findings.some(({ code }) => code === 'quarantine not covered yet')
  if (isTooEarly && report.valid && rebuilt.state === undefined) return counts.add('backup before a quarantine')
  // A node that has joined since lacks the checkpoint of the backup point, and gives its groups a later one. The same remedy applies.
  const hasLateNode = replicas.some(({ running }) => running!.member.replica.backupPointNote() === undefined)
  const isTooLate = report.problems.length > 0 && report.problems.every(({ code }) => code === 'ERR_AUDIT_ROLLED_BACK')
  if (hasLateNode && isTooLate) return counts.add('backup before a node joined')
  invariant(rebuilt.state !== undefined, 'A backup cannot be restored.', {
    problems: report.problems.slice(0, 3),
    findings: report.findings.slice(0, 3),
  })
  const partial = report.findings.find(({ code }) =>
    ['transactions not checked', 'transaction not whole'].includes(code),
  )
  invariant(partial === undefined, 'A backup has a commit without all its parts, or a part without its commit.', {
    partial,
  })
  await restore(rebuilt, blueprint, final.appends(sizes))
  counts.add('backup restored')
}

/** The trail of a log up to its backup point; undefined if no replica has all of it. */
async function cutTrail(
  replicas: readonly SimulatedReplica[],
  group: Uint8Array,
  event: number,
): Promise<CutTrail | undefined> {
  for (const { running, disk } of replicas) {
    const member = running?.groups.find(toHex(group))
    const note = member?.ledger.backupPoint?.event === event ? member.replica.backupPointNote() : undefined
    if (note === undefined || member!.trail.trailFrom > 0) continue
    return copyTrail((disk.groups.get(toHex(group)) ?? disk).stores.trail, note)
  }
  return undefined
}

async function copyTrail(from: MemoryDisk, note: string): Promise<CutTrail> {
  const { origin, size } = checkpointIn(note)
  // These cover more leaves than the copy keeps.
  const copy = await diskOf([...(await filesOf(from))].filter(([path]) => !path.startsWith('checkpoint')))
  const [signedGenesis, links] = decode(policyChain, (await copy.readFile('policy-chain'))!)
  const linksBefore = links.filter((link) => link.origin !== origin || link.leafIndex < size)
  const trail = await openMemoryTrail(size, copy)
  await trail.publish({ checkpoint: note, size, policyChain: encode(policyChain, [signedGenesis, linksBefore]) })
  await trail.close()
  return { files: trailFiles(await filesOf(copy)), size }
}

/** The whole trail of a group that had ended by the backup point. */
async function endedTrail(
  replicas: readonly SimulatedReplica[],
  group: Uint8Array,
  size: number,
): Promise<CutTrail | undefined> {
  for (const { disk } of replicas) {
    const files = await filesOf(disk.groups.get(toHex(group))?.stores.trail ?? createMemoryDisk())
    const note = files.get('checkpoint')
    if (note === undefined || files.has('trail-from')) continue
    if (checkpointIn(utf8ToString(note)).size >= size) return { files: trailFiles(files), size }
  }
  return undefined
}

/** Trails lack the wraps of envelopes. */
async function wrapsOn(replicas: readonly SimulatedReplica[]): Promise<ReadonlyMap<string, Uint8Array>> {
  const found = new Map<string, Uint8Array>()
  for (const { disk } of replicas) {
    for (const { state } of [disk, ...disk.groups.values()]) {
      for await (const { id, wraps } of storedEnvelopes(createMemoryStateStore(state))) found.set(toHex(id), wraps)
    }
  }
  return found
}

/** Begins the next generation of the root log, and the successors of the groups in the backup. */
export async function restore(
  { state, groups, report, policyChain: chain }: Awaited<ReturnType<typeof rebuildState>>,
  { operator }: Blueprint,
  appends: AppendsChecker,
  rescue?: GroupStart['rescue'],
): Promise<void> {
  const old = (await Ledger.open(state!, ledgerOptions))!
  const { registry, group, generation, origin, treeSize, logTime } = old
  const { cluster, operatorSetVersion, head: registryHead } = registry
  const keys = ['n1', 'n2', 'n3'].map((name) => nodeKeysOf(name))
  const start = buildGroupStart({
    log: { cluster, group, generation, origin, operatorSetVersion },
    end: { treeSize, rootHash: fromHex(report.rootHash!) },
    registryHead,
    cosigners: { members: keys.map(cosignerMemberOf), quorum: majorityOf(keys.length) },
    possessions: keys.map(({ answer }, i) => [i, possessionOf(answer, roles.answer, cluster)]),
    startedAt: Math.max(logTime, ...groups.map((each) => each.logTime)),
    groups,
    rescue,
  })
  const { ledger } = await Ledger.startGeneration(state!, signGroupStart(start, [operator]), chain!, ledgerOptions)
  const ranges = []
  for (const [i, successor] of ledger.successors.entries()) {
    const own = await takeRootRegistry(groups[i]!.state, state!, successor)
    ranges.push((await Ledger.startSuccessor(groups[i]!.state, own, ledgerOptions)).ledger.range!)
    appends.checkCounters(groups[i]!.state, ranges[i]!)
  }
  if (ledger.range !== undefined) appends.checkCounters(state!, ledger.range)
  checkRanges(ledger.range === undefined ? ranges : [ledger.range])
}
