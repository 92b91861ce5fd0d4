/** Audits a backup and computes its state: the first step of a restore, and the check of each new backup. */
import type { AuditProgress, AuditRemark, AuditReport, RebuiltGroup } from '@cipherlog/audit'
import { trailDirectory } from '@cipherlog/audit/node'
import { rebuildInto, type ReplayStore } from '@cipherlog/audit/store'
import { CipherlogError, equalBytes, fromHex } from '@cipherlog/core'
import { costOfCut, parsePosition, type TrustPolicy } from '@cipherlog/format'
import type { Rescue } from '@cipherlog/format/rescue'
import type { State, StateMachine } from '@cipherlog/machine'
import { createLazyVerifier } from '@cipherlog/proof/worker'
import { clusterOfSigned, policyOfCluster } from '@cipherlog/registry'
import type { Backup } from '@cipherlog/server'
import { indexWraps } from './wraps-index.ts'
import { machinesOf } from './named-files.ts'
import { ownMachines } from './own-machines.ts'

export interface RebuiltBackup {
  readonly report: AuditReport
  readonly state: State
  readonly policyChain: Uint8Array
  readonly groups: readonly RebuiltGroup[]
  /** Those with which it was replayed. */
  readonly machines: readonly StateMachine[]
}

export interface RebuildOptions {
  /** Folder of the backup, for messages. */
  readonly name: string
  /** Default: the cluster that the backup itself names. Its modules are then not run, because anybody may have made it. */
  readonly trustPolicy?: TrustPolicy
  /** The states stay without their wrapped keys. */
  readonly checksOnly?: boolean
  /** The ends of a rescue that this command has just made. */
  readonly rescue?: Rescue | undefined
  /** The positions of lost values that the user has accepted. */
  readonly acceptedLosses?: readonly string[] | undefined
  /** The caller judges the report's `lostValues` itself. */
  readonly passesLosses?: boolean | undefined
  readonly onProgress?: ((progress: AuditProgress) => void) | undefined
  readonly onBatch?: Parameters<typeof rebuildInto>[2]['onBatch']
}

/** The remark that best explains why an audit gave no state. */
export const firstObstacle = ({
  problems,
  findings,
}: Pick<AuditReport, 'problems' | 'findings'>): AuditRemark | undefined =>
  problems[0] ??
  findings.find(({ code }) => !['replayed before', 'group ended before quarantine', 'restored'].includes(code))

/** `ERR_AUDIT_INVALID`: a restore cannot use the backup. */
export class UnusableBackupError extends CipherlogError {
  /** Groups whose trails the backup lacks, in hex. */
  readonly missingGroups: readonly string[]
  /** The files are intact, but the verdicts need a state machine of an application. */
  readonly needsMachine: boolean
  /** Set if only bodies are damaged or missing: the leaves that the report names. */
  readonly lostBodies: readonly string[] | undefined
  /** The positions of the sealed values that are zeros without a reason. */
  readonly lostValues: readonly string[]
  /** The first leaf that lacks a body on which the state depends. */
  readonly cutAt: string | undefined

  constructor(
    name: string,
    { problems, findings, lostValues = [] }: Pick<AuditReport, 'problems' | 'findings' | 'lostValues'>,
  ) {
    const missingGroups = findings.flatMap(({ code, where }) =>
      code === 'group not at hand' ? (/[0-9a-f]{32}$/.exec(where)?.[0] ?? []) : [],
    )
    const first = firstObstacle({ problems, findings })
    const why =
      missingGroups.length > 0 && problems.length === 0
        ? `it lacks the trail of group ${missingGroups.join(', ')}. If that group had ended, copy groups/${missingGroups[0]}/trail from the data of a node or from another backup into this one.`
        : first === undefined
          ? 'it is not complete'
          : `${first.where}: ${first.message}`
    super('ERR_AUDIT_INVALID', `The backup in ${name} cannot be restored: ${why}`)
    this.missingGroups = missingGroups
    this.needsMachine = problems.length > 0 && problems.every(({ code }) => code === 'ERR_MACHINE_UNKNOWN')
    const damage = problems.filter(({ code }) => code !== 'ERR_MACHINE_UNKNOWN' && code !== 'more remarks')
    const leaves = new Set(lostValues.map((position) => parsePosition(position).leaf))
    // The replay stops at a lost body of an application's own machine.
    const stops = damage.filter(
      ({ code, where }) => code !== 'ERR_AUDIT_BODY' && leaves.has(Number(/leaf (\d+)$/.exec(where)?.[1])),
    )
    const isInBodies =
      damage.length > 0 && damage.every((each) => each.code === 'ERR_AUDIT_BODY' || stops.includes(each))
    this.lostValues = lostValues
    this.cutAt = (damage.find(({ message }) => message.includes(costOfCut)) ?? stops[0])?.where
    this.lostBodies = isInBodies ? [...new Set(damage.map(({ where }) => where))] : undefined
  }
}

/** @throws UnusableBackupError; CipherlogError `ERR_BACKUP_WRAPS`, `ERR_AUDIT_INVALID` if it belongs to another cluster. */
export async function rebuildBackup(
  store: ReplayStore,
  backup: Backup,
  options: RebuildOptions,
): Promise<RebuiltBackup> {
  const { name, onProgress, checksOnly, trustPolicy = policyOfCluster(clusterOfSigned(backup.signedGenesis)) } = options
  const machines = await (options.trustPolicy ? machinesOf(backup, trustPolicy.cluster) : ownMachines())
  const { report, state, policyChain, groups } = await replayBackup(store, backup, {
    checksOnly,
    trustPolicy,
    onProgress,
    machines,
    rescue: options.rescue,
    acceptedLosses: options.acceptedLosses,
    passesLosses: options.passesLosses,
    onBatch: options.onBatch,
  })
  if (state === undefined || policyChain === undefined) throw new UnusableBackupError(name, report)
  if (report.cluster !== undefined && !equalBytes(fromHex(report.cluster), trustPolicy.cluster)) {
    throw new CipherlogError('ERR_AUDIT_INVALID', `The backup in ${name} belongs to another cluster.`)
  }
  return { report, state, policyChain, groups, machines }
}

/** Calls `rebuildInto` with the trails and wrapped keys of a backup. */
export async function replayBackup(
  store: ReplayStore,
  backup: Backup,
  checks: Omit<Parameters<typeof rebuildInto>[2], 'verifier' | 'wrapsOf' | 'olderGenerations' | 'groups' | 'now'>,
): ReturnType<typeof rebuildInto> {
  const verifier = createLazyVerifier({ threads: 2 })
  try {
    return await rebuildInto(store, trailDirectory(backup.trail), {
      ...checks,
      verifier,
      wrapsOf: await indexWraps(backup, store.scratch),
      olderGenerations: backup.olderTrails.map(({ path }) => trailDirectory(path)),
      groups: backup.groupTrails.map(({ path }) => trailDirectory(path)),
      now: Date.now,
    })
  } finally {
    await verifier.close()
  }
}
