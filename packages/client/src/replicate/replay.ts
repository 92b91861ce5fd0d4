/**
 * Applies the proven records of a partition to a machine, and compares its state with those of the other instances.
 *
 * Comparisons travel in the log. After the leaf of a request, every instance hashes its state. The first report of that hash
 * decides, and an instance with another hash stops there. So an instance cannot miss a comparison, however far it lags.
 */
import { CipherlogError } from '@cipherlog/core'
import { appendOperation, erasesPartition, isSelected, type AppendSelection } from '@cipherlog/format'
import type { StoredEntry } from '../watch/log-entry.ts'
import type { FollowedLeaf } from '../watch/proven/follower.ts'
import { keyLifeMsDefault, type AnyMachine } from './definition.ts'
import { machineStopped, skipAdvice, type MachineState } from './machine-state.ts'
import { isReport, isRequest, keyLifeOf, partitionOfSnapshots, unpackProposal } from './records.ts'

/** A place at which the instances compare their states. */
export interface Cut {
  /** The number of commands before it. */
  readonly count: number
  /** The leaf after which it lies. */
  readonly position: string
}

export interface ReplayOptions {
  readonly machine: AnyMachine
  /** They select the requests and the reports. */
  readonly comparisons: readonly AppendSelection[]
  /** A record was applied. `result` gives what its sender gets. */
  readonly onRecord: (id: string, client: Uint8Array, result: () => unknown) => void
}

/** A reader downloads about this much for a command, apart from its value. */
export const headBytes = 200

export class Replay {
  readonly held: MachineState
  /** The newest cut of this version. */
  cut: Cut | undefined
  /** The hashes of this instance for which the log has no report yet, by the counts of their cuts. */
  readonly unreported = new Map<number, string>()
  /** Earlier cuts are not hashed. A start would otherwise take as long as all comparisons of the past together. */
  comparesFrom = 0
  /** The newest cut that was hashed. */
  hashed: (Cut & { readonly hash: string }) | undefined
  readonly #commands = { count: 0, bytes: 0 }
  readonly #options: ReplayOptions
  readonly #skip: ReadonlySet<string>

  constructor(held: MachineState, options: ReplayOptions) {
    this.held = held
    this.#options = options
    this.#skip = new Set(options.machine.skip)
    // The report of a snapshot's cut follows it in the log, and so checks the snapshot.
    if (held.start?.version !== options.machine.version) return
    this.#checkKeyLife(held.start.position)
    this.#cutAfter(held.start.position)
  }

  /** The average size of the commands that this instance has read. */
  get commandBytes(): number {
    return this.#commands.bytes / Math.max(1, this.#commands.count)
  }

  /** Takes the hash that has decided a comparison. @returns whether this instance was waiting for it. */
  confirm(position: string, count: number, hash: string): boolean {
    if (this.unreported.has(count) && this.unreported.get(count) !== hash) throw diverged(position, count)
    return this.unreported.delete(count)
  }

  /** @throws CipherlogError `ERR_MACHINE_STOPPED`, `ERR_DIVERGED`. The state is then of no use. */
  apply({ entries, position }: Pick<FollowedLeaf, 'entries' | 'position'>): void {
    const { comparisons } = this.#options
    let isRequested = false
    for (const entry of entries) {
      // An erasure before the first command takes nothing from the state, and not every instance reads it.
      if (this.held.count > 0 && erasesPartition(entry.stored.head))
        throw partitionErased(entry.position, partitionOfSnapshots(entry.namespace, entry.key!))
      if (entry.op !== appendOperation) continue
      const { head } = entry.stored
      const isCommand = head.args === undefined || !comparisons.some((each) => isSelected(head, each))
      if (isCommand) this.held.count++
      if (this.#skip.has(entry.position)) this.held.skipped.add(entry.position)
      else if (isCommand) this.#applyCommand(entry)
      else if (entry.problem !== 'ERR_ERASED' && this.#applyComparison(entry)) isRequested = true
    }
    if (isRequested) this.#cutAfter(position)
  }

  #applyCommand(entry: StoredEntry): void {
    const record = unpackProposal(valueOf(entry))
    if (record === undefined) throw foreignRecord(entry)
    this.#commands.count++
    this.#commands.bytes += headBytes + entry.stored.head.ciphertext!.bytes
    this.#options.onRecord(record[1], entry.client, this.held.apply(record, entry))
  }

  /** @returns whether the record asks for a new cut. */
  #applyComparison(entry: StoredEntry): boolean {
    const { machine, onRecord } = this.#options
    const record = valueOf(entry)
    if (!(isRequest(record) || isReport(record)) || record[3] > this.held.count) throw foreignRecord(entry)
    const [kind, id, version, count, hash] = record
    if (version > machine.version) throw superseded(entry.position, version)
    if (version > this.held.governing.version) this.held.governing = { version, keyLifeMs: keyLifeOf(record) }
    if (version < machine.version) return false
    this.#checkKeyLife(entry.position)
    const isFirstReport = kind === 'report' && this.confirm(entry.position, count, hash)
    onRecord(id, entry.client, () => isFirstReport)
    // Many instances ask at about the same time, and one cut serves them all.
    return kind === 'compare' && count > (this.cut?.count ?? -1)
  }

  /** The first record of a version fixes the life of its keys. */
  #checkKeyLife(position: string): void {
    const { keyLifeMs = keyLifeMsDefault } = this.#options.machine
    const { count, governing } = this.held
    if (keyLifeMs === governing.keyLifeMs) return
    const message = `Version ${governing.version} of the machine keeps its idempotency keys for ${governing.keyLifeMs} ms. Raise the version to change keyLifeMs.`
    throw new CipherlogError('ERR_DIVERGED', message, { details: { position, count } })
  }

  #cutAfter(position: string): void {
    const { count } = this.held
    this.cut = { count, position }
    if (count < this.comparesFrom) return
    this.hashed = { count, position, hash: this.held.hash(position) }
    this.unreported.set(count, this.hashed.hash)
  }
}

const adviceByProblem: Readonly<Record<string, string>> = {
  ERR_KEY_MISSING: 'Make this client a reader of the namespace. If no client has the key,',
  ERR_POLICY_READ: 'Ask an operator for the grant read. If no client can read the record,',
  ERR_ERASED: 'Start again, because a newer snapshot may include the record. If none does,',
}

function valueOf({ position, problem, subjectId, value }: StoredEntry): unknown {
  if (problem !== undefined) {
    const advice = `${adviceByProblem[problem] ?? 'To continue without it,'} ${skipAdvice}`
    throw machineStopped(position, `the record cannot be opened (${problem})`, advice, { problem })
  }
  if (subjectId === undefined) return value
  const reason = 'the record has a subject, and an erasure could not remove it from the state'
  throw machineStopped(position, reason, `To continue without it, ${skipAdvice}`)
}

function foreignRecord({ position }: StoredEntry): CipherlogError {
  const advice = `Append other records to another partition, and ${skipAdvice}`
  return machineStopped(position, 'the record does not come from propose', advice)
}

export function partitionErased(position: string, snapshotPartition: string): CipherlogError {
  const advice = `If the erasure left out the namespace of its snapshots, erase the partition ${snapshotPartition} there. A new machine needs another partition.`
  return machineStopped(position, 'its partition was erased', advice, { snapshotPartition })
}

export function superseded(position: string, version: number): CipherlogError {
  const advice = 'Run that version, or give this code a higher one.'
  return machineStopped(position, `version ${version} of it has started`, advice, { version })
}

function diverged(position: string, count: number): CipherlogError {
  return new CipherlogError(
    'ERR_DIVERGED',
    `The record at ${position} shows that another instance had another state after ${count} commands. Give all instances the same code and the same skip. If apply or hashVersion has changed, or apply was not deterministic, raise the version.`,
    { details: { position, count } },
  )
}
