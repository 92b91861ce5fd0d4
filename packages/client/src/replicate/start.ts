/** Starts an instance of a machine. It loads the newest snapshot, replays the rest, and compares its state before it answers. */
import { errorCode, toHex } from '@cipherlog/core'
import { partitionedAppendsSince } from '@cipherlog/registry'
import { withDeadline } from '../model/deadline.ts'
import { retryTransient } from '../transport/read-retries.ts'
import type { AppendLog, AppendLogContext } from '../values/append-log.ts'
import { findNamespace, requireRules } from '../verify/namespaces.ts'
import { checkArguments, type AnyMachine, type ReplicateOptions } from './definition.ts'
import { Instance, type InstanceContext } from './instance.ts'
import { MachineState, machineStopped } from './machine-state.ts'
import { isReport, tagsOfKind } from './records.ts'
import { superseded } from './replay.ts'
import { Replicated } from './replicated.ts'
import { cannotReplay, listSnapshots, readSnapshot, type StoredSnapshot } from './snapshots.ts'
import { Upkeep } from './upkeep.ts'

export function startMachine(
  records: AppendLog<unknown>,
  { log, writer, files }: AppendLogContext,
  machine: AnyMachine,
  options: ReplicateOptions,
): Promise<Replicated<object, unknown, unknown>> {
  checkArguments(machine, options)
  const { namespace } = records
  return withDeadline(log.clock, options, async (deadline) => {
    const { signal } = deadline ?? new AbortController()
    const { retention } = await retryTransient(log.replicas, { timeoutMs: options.timeoutMs, signal }, async () => {
      await log.view.refresh()
      await requireRules(log.view, partitionedAppendsSince, 'replicated machines')
      await findNamespace(log.view, namespace, 'log')
      return log.view.current.registry.namespace(namespace)!
    })
    const mayReplay = retention?.keepMs === undefined
    if (!mayReplay && options.snapshots === undefined) throw cannotReplay(namespace, 'pass the option snapshots')
    const partition = `replicate/${namespace}/${toHex(writer.names.selectionOf(records, undefined).partition)}`
    const snapshots = options.snapshots === undefined ? undefined : files(options.snapshots, partition)
    const context = { log, writer, records, machine, snapshots, every: options.every ?? 10_000 }
    // After a restore of one group, a snapshot in another group can include commands that are lost.
    for (const lost: string[] = []; ;) {
      const { name, held } = await loadNewest(context, lost, signal)
      if (!mayReplay && name !== undefined && held === undefined) {
        throw cannotReplay(namespace, 'give the machine a load that takes the snapshot of the older version')
      }
      try {
        return await run(context, held ?? new MachineState(machine), lost, signal)
      } catch (error) {
        if (errorCode(error) !== 'ERR_POLICY_RESTORED' || held === undefined) throw error
        lost.push(name!)
      }
    }
  })
}

/** Begins again if another instance deletes the snapshot meanwhile, which it does after storing a newer one. */
function loadNewest(context: InstanceContext, lost: readonly string[], signal: AbortSignal) {
  const { log, snapshots } = context
  const attempt = async () => {
    const newest = snapshots && (await listSnapshots(snapshots, signal)).find(({ file }) => !lost.includes(file.name))
    return { name: newest?.file.name, held: newest && (await load(context, newest, signal)) }
  }
  return retryTransient(log.replicas, { signal }, attempt, (error) => errorCode(error) === 'ERR_FILE_GONE')
}

async function load({ machine, snapshots }: InstanceContext, snapshot: StoredSnapshot, signal: AbortSignal) {
  const { version, file } = snapshot
  if (version > machine.version) throw superseded(file.position, version)
  if (version < machine.version && machine.load === undefined) return undefined
  const lines = await readSnapshot(snapshot, signal)
  try {
    return MachineState.load(machine, lines)
  } catch (cause) {
    const advice = `Correct load. If the log still has all commands, you can instead delete the file ${file.name} in the partition ${snapshots!.partition} of ${snapshots!.namespace}.`
    throw machineStopped(file.position, 'its snapshot cannot be loaded', advice, { cause })
  }
}

async function run(context: InstanceContext, held: MachineState, lost: readonly string[], signal: AbortSignal) {
  const { records, machine, snapshots } = context
  const [last] = (await records.read({ tags: tagsOfKind.report, backwards: true, limit: 1, signal })).entries
  const report = last === undefined || machine.skip?.includes(last.position) === true ? undefined : last.value
  signal.throwIfAborted()
  const instance = new Instance(context, held, isReport(report) ? report[3] : 0)
  const upkeep = new Upkeep(context, instance)
  signal.addEventListener('abort', () => instance.follower.stop())
  try {
    await instance.follower.barrier()
    instance.replay.comparesFrom = 0
    const unused = machine.skip?.find((position) => !held.skipped.has(position))
    if (unused !== undefined) {
      throw new RangeError(`${unused} is no record of this machine, or a snapshot includes it; remove it from skip`)
    }
    for (const name of lost) await snapshots!.delete(name, { signal })
    await upkeep.start()
  } catch (error) {
    instance.follower.stop(error)
    throw error
  }
  return new Replicated<object, unknown, unknown>(context, instance, upkeep)
}
