/**
 * Starts an instance of a machine. It loads the newest snapshot, replays the rest, and compares its state before it answers.
 *
 * Invariant: everything that can refuse a new version is checked before its first record, which stops the older versions.
 */
import { CipherlogError, errorCode, PolicyError } from '@cipherlog/core'
import { parsePosition } from '@cipherlog/format'
import type { StoredFile } from '../files/files.ts'
import { withDeadline } from '../model/deadline.ts'
import { retryTransient } from '../transport/read-retries.ts'
import type { AppendLog, AppendLogContext } from '../values/append-log.ts'
import { findNamespace, requireRulesForWrites } from '../trust/namespaces.ts'
import { generationOfOrigin } from '../trust/positions.ts'
import { positionsOf } from '../watch/cursor.ts'
import { logOfPartition, timeOfErasure, timeOfListedErasure } from '../watch/partition-history.ts'
import { firstCursorOf } from '../watch/proven/first-cursor.ts'
import { LostCursorError } from '../watch/restored-cursor.ts'
import { checkArguments, type AnyMachine, type ReplicateOptions } from './definition.ts'
import { Instance, type Beginning, type InstanceContext } from './instance.ts'
import { MachineState, machineStopped } from './machine-state.ts'
import { isReport, partitionOfSnapshots, tagsOfKind } from './records.ts'
import { partitionErased, superseded } from './replay.ts'
import { Replicated } from './replicated.ts'
import { cannotReplay, order, readSnapshot, Snapshots, type Listing, type StoredSnapshot } from './snapshots.ts'
import { Upkeep } from './upkeep.ts'

interface Found extends Beginning {
  /** The snapshot or bookmark that names `after`. */
  readonly file?: StoredFile
  readonly problem: Listing['problem']
}

export function startMachine(
  records: AppendLog<unknown>,
  { log, writer, files }: AppendLogContext,
  machine: AnyMachine,
  options: ReplicateOptions,
): Promise<Replicated<object, unknown, unknown>> {
  checkArguments(machine, options)
  const { namespace } = records
  if (writer.safeguards.declarations.get(namespace)?.subject !== undefined) {
    const message = `The schema declares a subject for ${namespace}, but an erasure could not remove a command from the state of a machine. Replicate it in a namespace without a subject.`
    throw new PolicyError('ERR_POLICY_NAMESPACE', message, { details: { namespace } })
  }
  if (writer.safeguards.declarations.get(namespace)?.attributed === true) {
    const message = `The schema declares ${namespace} as attributed, but the records of a machine have no author. Name the person in the command, and leave out attributed.`
    throw new PolicyError('ERR_POLICY_NAMESPACE', message, { details: { namespace } })
  }
  const waitsFor = () => `the machine to load its snapshot and the commands of ${namespace}`
  return withDeadline(
    log.clock,
    { timeoutMs: options.timeoutMs, signal: options.signal, waitsFor },
    async (deadline) => {
      const { signal } = deadline ?? new AbortController()
      const { retention } = await retryTransient(log.replicas, { timeoutMs: options.timeoutMs, signal }, async () => {
        await log.view.refresh()
        await requireRulesForWrites(log.view, 'replicated machines')
        await findNamespace(log.view, namespace, 'log')
        return log.view.current.registry.namespace(namespace)!
      })
      const mayReplay = retention?.keepMs === undefined
      if (!mayReplay && options.snapshots === undefined) throw cannotReplay(namespace, 'pass the option snapshots')
      const scope = { namespaces: [namespace], selection: writer.names.selectionOf(records, undefined) }
      const partition = partitionOfSnapshots(namespace, scope.selection.partition)
      const snapshots =
        options.snapshots === undefined
          ? undefined
          : new Snapshots(files(options.snapshots, partition), log.view, namespace)
      const context = { log, writer, records, machine, scope, snapshots, every: options.every }
      for (;;) {
        const found = await findBeginning(context, mayReplay, signal)
        if (await isErasedByRestore(context, found.held, signal))
          throw partitionErased(found.held.start!.position, partition)
        try {
          return await run(context, found, options, signal)
        } catch (error) {
          if (error instanceof CipherlogError && error.details['problem'] === 'ERR_ERASED') {
            if ((await timeOfErasure(log, records, signal)) !== undefined)
              throw partitionErased(error.details['position'] as string, partition)
            // The snapshot that cannot be opened may include the command that is gone, so `skip` would be the wrong advice.
            throw found.problem ?? error
          }
          // After a restore of one group, a snapshot in another group can include commands that are lost.
          if (found.file === undefined || !provesLoss(error, found.after!)) throw error
          snapshots!.lost.push(found.file)
        }
      }
    },
  )
}

/** Whether a restore has erased the commands of a snapshot. The replay would not notice, because the log has no command for that. */
async function isErasedByRestore(
  { log, records }: InstanceContext,
  { start, count }: MachineState,
  signal: AbortSignal,
): Promise<boolean> {
  if (start === undefined || count === 0) return false
  const erasedAt = timeOfListedErasure(log, records)
  if (erasedAt === undefined) return false
  const { lineage } = (await logOfPartition(log, records, signal)).view
  const generation = generationOfOrigin(lineage, parsePosition(start.position).origin)
  if (generation === undefined) return false
  const end = await retryTransient(log.replicas, { signal }, () => lineage.endOf(generation))
  return end !== undefined && end.successor.startedAt <= erasedAt
}

/** A replica can send the code of this error, but not its class. */
const provesLoss = (error: unknown, cursor: string): boolean =>
  error instanceof LostCursorError && positionsOf(cursor).includes(error.details['position'] as string)

async function findBeginning(context: InstanceContext, mayReplay: boolean, signal: AbortSignal): Promise<Found> {
  const { log, machine, records, scope, snapshots } = context
  const attempt = async () => {
    const listing = await snapshots?.list(signal)
    // Where no replay is possible, a load that rejects the snapshots of a faulty version gets those from before it.
    for (const newest of listing?.snapshots.slice(0, mayReplay ? 1 : undefined) ?? []) {
      const held = await load(context, newest, signal)
      if (held !== undefined) return { listing, newest, held }
    }
    return { listing, newest: listing?.snapshots[0], held: undefined }
  }
  // Another instance deletes the snapshot after it has stored a newer one.
  const isReplaced = (error: unknown): boolean => errorCode(error) === 'ERR_FILE_GONE'
  const { listing, newest, held } = await retryTransient(log.replicas, { signal }, attempt, isReplaced)
  const problem = listing?.problem
  if (newest === undefined || held === undefined) {
    if (!mayReplay && newest !== undefined) {
      throw cannotReplay(records.namespace, 'give the machine a load that takes the snapshot of the older version')
    }
    // A replay needs every command, so it does not skip those that retention may have dropped.
    const after = await retryTransient(log.replicas, { signal }, () => firstCursorOf(log, scope, { signal }))
    return { held: new MachineState(machine), after, size: 0, problem }
  }
  // A bookmark would pass over a skipped request or report, whose position would then count as a mistake.
  const mayJump = machine.skip?.every((position) => held.skipped.has(position)) ?? true
  const bookmark = listing!.bookmarks.find((each) => mayJump && order(each, newest) === 0)
  const after = bookmark?.cursor ?? held.start!.position
  return { held, after, size: newest.file.size, bookmark, file: (bookmark ?? newest).file, problem }
}

async function load({ machine, snapshots }: InstanceContext, snapshot: StoredSnapshot, signal: AbortSignal) {
  const { version, file } = snapshot
  if (version > machine.version) throw superseded(file.position, version)
  if (version < machine.version && machine.load === undefined) return undefined
  const lines = await readSnapshot(snapshot, signal)
  try {
    return MachineState.load(machine, lines)
  } catch (cause) {
    const { namespace, partition } = snapshots!.files
    const advice = `Correct load. If the log still has all commands, you can instead delete the file ${file.name} in the partition ${partition} of ${namespace}.`
    throw machineStopped(file.position, 'its snapshot cannot be loaded', advice, { cause })
  }
}

async function run(context: InstanceContext, beginning: Beginning, options: ReplicateOptions, signal: AbortSignal) {
  const [{ records, machine }, { held, bookmark }] = [context, beginning]
  const [last] = (await records.read({ tags: tagsOfKind.report, backwards: true, limit: 1, signal })).entries
  const report = last === undefined || machine.skip?.includes(last.position) === true ? undefined : last.value
  signal.throwIfAborted()
  const instance = new Instance(context, beginning, isReport(report) ? report[3] : 0)
  const upkeep = new Upkeep(context, instance, beginning)
  signal.addEventListener('abort', () => instance.follower.stop())
  try {
    await instance.follower.barrier()
    instance.replay.comparesFrom = 0
    // The report that would check the snapshot lies before the bookmark.
    if (bookmark !== undefined) instance.replay.confirm(bookmark.cursor, bookmark.count, bookmark.hash)
    const unused = machine.skip?.find((position) => !held.skipped.has(position))
    if (unused !== undefined) {
      throw new RangeError(`${unused} is no record of this machine, or a snapshot includes it; remove it from skip`)
    }
    const isUnheeded = () =>
      options.appliesToOlderCommands !== true && held.older.count > 0 && !held.older.isVersionRead
    const replayed = `Version ${machine.version} of the machine in ${records.namespace} has replayed commands of an older version`
    const advice = 'Let each changed rule depend on facts.version, or pass appliesToOlderCommands: true.'
    // A correct rule need not reach its test of the version, so only a function without that parameter is refused.
    if (isUnheeded() && machine.apply.length < 3 && held.governing.version < machine.version) {
      const message = `${replayed}, and its apply takes no facts. A changed rule would change answers that callers have already received, so it has not started, and the older version keeps running. ${advice}`
      throw new PolicyError('ERR_POLICY_OLDER_COMMANDS', message, {
        details: { namespace: records.namespace, version: machine.version },
      })
    }
    await upkeep.start()
    // Older instances can propose until the first record of this version.
    if (isUnheeded()) {
      const message = `${replayed}, and its apply never read facts.version. A changed rule may have changed answers that callers have already received. ${advice}`
      context.writer.safeguards.warn({ code: 'answers-may-change', message })
    }
  } catch (error) {
    instance.follower.stop(error)
    throw error
  }
  return new Replicated<object, unknown, unknown>(context, instance, upkeep)
}
