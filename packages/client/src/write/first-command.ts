/**
 * Looks for the first command under an idempotency key before a new one is sent.
 *
 * A log rejects a key that it knows, so asking it first only saves work. But a key applies to a whole namespace, and a
 * group knows only the keys that were used in it or in its predecessors. So the other groups of the namespace must be
 * asked. A claim cannot replace that, because it may expire days before the key (docs/reference/protocol.md "Claims").
 * Under a rule the answer must also be known first, because a repetition may not be provable, and is then never sent.
 */
import { CipherlogError, decode } from '@cipherlog/core'
import { commandArguments } from '@cipherlog/format'
import { hasRule, idempotencyKeyMs, routingKeyOf } from '@cipherlog/registry'
import type { Deadline } from '../model/deadline.ts'
import { logEnded } from '../model/errors.ts'
import { retryTransient } from '../transport/read-retries.ts'
import type { OpenLog } from '../trust/logs.ts'
import { firstUnder, keyTaken, type DoneContext, type FirstCommand } from './done.ts'
import type { KeyedArguments } from './idempotency-key.ts'
import type { WriteTarget } from './write.ts'

export interface KeyedWrite {
  readonly client: Uint8Array
  readonly target: WriteTarget
  readonly keyed: KeyedArguments
  /** If false, no log is asked when the namespace is in a single log. */
  readonly askFirst: boolean
  /** The SDK has refused the command, so its log will not decide the key. */
  readonly isRefused: boolean
  readonly deadline: Deadline | undefined
}

/**
 * The proven command under the key, if it is the same. Undefined if the new command must be sent.
 * @throws RejectedError if another group has a different command under the key; CipherlogError `ERR_UNAVAILABLE` and others
 *   if such a group does not answer in time. Nothing was sent then.
 */
export function knownCommand(context: DoneContext, write: KeyedWrite): Promise<FirstCommand | undefined> {
  const { view, replicas, proposeMsMax } = context
  return retryTransient(replicas, { timeoutMs: proposeMsMax, signal: write.deadline?.signal }, () =>
    view.logs.unlessEnded(() => askLogs(context, write)),
  )
}

async function askLogs(context: DoneContext, write: KeyedWrite): Promise<FirstCommand | undefined> {
  const { logs, current } = context.view
  const { namespace, key } = write.target
  const own = await logs.find(() => routingKeyOf(namespace, key))
  // Commands without a stored key all go to one group. A claim finds the appends of partitions in other groups.
  const hasOthers = async () => key !== undefined && logs.areMany && (await logs.groupsOf(namespace)).length > 1
  if (!write.askFirst && !(await hasOthers())) return undefined
  const logDecides = !write.isRefused && !hasRule(current.registry.namespace(namespace))
  const asked = firstIn(own, context, write)
  const inOwn = await (logDecides ? asked.catch(unlessLogDecides) : asked)
  if (inOwn?.same === true) return inOwn
  const others = key === undefined ? [] : (await logs.newestOf(namespace)).filter((log) => log !== own)
  // A group that has not synced the newest name key may still accept the command of a client that lacks that key.
  const since = current.registry.nameKeys.at(-1)?.eventNumber
  const found = [inOwn, ...(await Promise.all(others.map((log) => firstIn(log, context, write, since))))]
  const same = found.find((first) => first?.same === true)
  if (same !== undefined || (logDecides && inOwn !== undefined)) return same
  const other = found.find((first) => first !== undefined)
  if (other !== undefined) throw keyTaken(other.done.position, other)
  return undefined
}

/** If a replica of the command's own log does not answer or answers wrongly, the command is sent, and that log decides. */
function unlessLogDecides(error: unknown): undefined {
  if (!(error instanceof CipherlogError) || error.code === 'ERR_CLOSED' || error.code === logEnded) throw error
  return undefined
}

async function firstIn(
  log: OpenLog,
  context: DoneContext,
  { client, target, keyed }: KeyedWrite,
  since?: number,
): Promise<FirstCommand | undefined> {
  const { key } = decode(commandArguments, keyed.args).idempotencyKey!
  const wanted = { key, contents: keyed.contents }
  const first = await firstUnder({ ...context, ...log }, client, target.namespace, wanted, { once: true, since })
  if (first === undefined) return undefined
  const { leafRecord, lostInRestore } = await first.done.receipt()
  // A replica may name a command whose key has expired. Accepting it would drop the new command. Log time stands still
  // while nobody writes, but the time of the signatures does not.
  const { batchRecord, checkpoint } = context.view.current
  const age = Math.max(batchRecord.logTime, checkpoint.cosignedAtSeconds * 1000) - leafRecord.logTime
  return lostInRestore === true || age >= idempotencyKeyMs ? undefined : first
}
