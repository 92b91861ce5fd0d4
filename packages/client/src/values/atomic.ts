/**
 * Several writes that are applied together or not at all: one atomic bundle (docs/reference/protocol.md "Bundles").
 *
 * They share a namespace and a partition. A cluster with many logs keeps all names of a partition in one of them, so that
 * a single log decides about the bundle.
 */
import { concatBytes, encode, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { commandArguments, commandsPerBundleMax, verdicts, type CommandArguments } from '@cipherlog/format'
import { hasRule, idempotencyKeysSince } from '@cipherlog/registry'
import type { Deadline } from '../model/deadline.ts'
import { RejectedError } from '../model/errors.ts'
import { findNamespace, requireRules } from '../verify/namespaces.ts'
import { doneOf, earlier, type Done, type FirstCommand } from '../write/done.ts'
import { knownCommand } from '../write/first-command.ts'
import { argumentsWith, type KeyedArguments, type WriteOptions } from '../write/idempotency-key.ts'
import type { WriteTarget } from '../write/seal-context.ts'
import type { Writer } from '../write/writer.ts'
import { provenAttemptsMax } from './proven-puts.ts'

/** A write for `log.atomic`, from a handle's `toPut` or `toDelete`. Nothing is sent until it is passed there. */
export interface AtomicWrite {
  readonly namespace: string
  readonly partition: string | undefined
  readonly name: string
  readonly place: WriteTarget
  readonly content: Uint8Array
  readonly args: CommandArguments | undefined
  /** Rebuilds the write under the current name key, with a condition that the log can check. */
  readonly now: () => AtomicWrite | Promise<AtomicWrite>
}

/**
 * Applies all writes, or none.
 * @returns one result for each write, in their order.
 * @throws TypeError, RangeError if the writes cannot go into one bundle; as `Kv.put`. A RejectedError names the write
 *   that failed in `details.write`.
 */
export async function writeAtomically(
  writer: Writer,
  writes: readonly AtomicWrite[],
  options: WriteOptions,
): Promise<Done[]> {
  const [first] = writes
  checkTogether(first, writes)
  return writer.within(options, first.place, ({ deadline }) =>
    writer.nameKeyBarrier.take(async () => {
      const now = writes.map((write) => write.now())
      const ready = now.some((write) => write instanceof Promise)
        ? await Promise.all(now.map((write) => Promise.resolve(write)))
        : (now as AtomicWrite[])
      return writer.idempotent.exclusively(first.place, options.idempotencyKey, () =>
        writeAll(writer, ready, deadline, options),
      )
    }),
  )
}

async function writeAll(
  writer: Writer,
  writes: readonly AtomicWrite[],
  deadline: Deadline | undefined,
  { idempotencyKey }: WriteOptions,
): Promise<Done[]> {
  const first = writes[0]!
  // Awaits only if necessary, so that writes keep the order of their calls.
  if (writer.view.current.registry.rulesVersion < idempotencyKeysSince) {
    await requireRules(writer.view, idempotencyKeysSince, 'partitions')
  }
  if (idempotencyKey === undefined) return sendAll(writer, writes, deadline)
  // The first command carries the key for all of them.
  const command = { namespace: first.namespace, op: 'atomic', content: digestsOf(writer, writes) }
  const keyed = await argumentsWith(idempotencyKey, command, writer, first.args)
  const target = { ...first.place, deadline }
  const repeat = ({ next }: FirstCommand): Done[] => writes.map((_, i) => next(i))
  // Under a rule, a repetition might not be provable from the values that the first call has left.
  if (writer.view.logs.areMany || hasRule(await findNamespace(writer.view, first.namespace, 'kv'))) {
    const known = await knownCommand(writer.done, { client: writer.client, target, keyed, askFirst: true })
    if (known !== undefined) return repeat(known)
  }
  const { claims } = writer.idempotent
  const send = (args: Uint8Array) => sendAll(writer, writes, deadline, { args, contents: keyed.contents })
  return claims.write({ target, keyed, needsClaim: await claims.areNeeded(target), send, repeat })
}

/** @param keyed - the arguments of the first command, if the call has an idempotency key. */
async function sendAll(
  writer: Writer,
  writes: readonly AtomicWrite[],
  deadline: Deadline | undefined,
  keyed?: KeyedArguments,
  attempt = 1,
): Promise<Done[]> {
  const encoded = writes.map(({ args }) => args && encode(commandArguments, args))
  if (keyed !== undefined) encoded[0] = keyed.args
  const outcomes = await writer.writeTogether(
    writes.map(({ place, content }, i) => ({ target: { ...place, deadline }, content, args: encoded[i] })),
  )
  const failed = outcomes.findIndex(({ verdict }) => verdict !== verdicts.applied && verdict !== verdicts.atomic)
  if (failed === -1) return outcomes.map((outcome, i) => doneOf(writer.done, writes[i]!.place, outcome))
  const { log, verdict, leaf, command } = outcomes[failed]!
  if (verdict === verdicts.repeated) {
    const head = { namespace: writes[0]!.namespace, ...keyed }
    const { next } = await earlier(writer.done, writer.client, head, outcomes[failed]!)
    return writes.map((_, i) => next(i))
  }
  const { name, place, args } = writes[failed]!
  // Without a condition, only a proven put is rejected so: another write has replaced the value that it was proven from.
  if (verdict === verdicts.changed && args?.condition === undefined && attempt < provenAttemptsMax) {
    return sendAll(writer, writes, deadline, keyed, attempt + 1)
  }
  const position = `${log.trusted.origin}#${leaf}.${command}`
  throw new RejectedError(verdict, position, undefined, { index: failed, op: place.op, name })
}

function checkTogether(first: AtomicWrite | undefined, writes: readonly AtomicWrite[]): asserts first is AtomicWrite {
  if (!writes.every((write: AtomicWrite | undefined) => typeof write?.now === 'function')) {
    throw new TypeError(
      'the writes of atomic() must come from toPut() and toDelete(); put() and delete() write at once',
    )
  }
  if (first === undefined) throw new RangeError('there is nothing to write')
  if (writes.length > commandsPerBundleMax) {
    throw new RangeError(
      `${writes.length} writes are too many for one atomic call, which takes ${commandsPerBundleMax}`,
    )
  }
  const names = new Set<string>()
  for (const { namespace, partition, name } of writes) {
    if (partition === undefined) {
      throw new TypeError(
        `${name} has no partition; names that are written together share one: log.kv('${namespace}', { partition: 'bank-1' })`,
      )
    }
    if (namespace !== first.namespace || partition !== first.partition) {
      throw new TypeError(
        `${name} is in partition ${partition} of ${namespace}, and ${first.name} in ${first.partition} of ${first.namespace}; only names of one partition are written together, as each partition has a log of its own in a large cluster`,
      )
    }
    // A condition refers to the value before the call.
    if (names.has(name)) throw new TypeError(`${name} is written twice; write each name once`)
    names.add(name)
  }
}

/** Returns equal bytes for equal writes, whatever the current name key is. */
function digestsOf({ names }: Writer, writes: readonly AtomicWrite[]): Uint8Array {
  const parts = writes.flatMap(({ namespace, partition, place: { op, hides }, content }) => {
    const { first } = names.versionsOf(namespace)
    return [utf8(op), names.keyOf(namespace, hides!.name, partition, first), content]
  })
  return concatBytes(...parts.map(sha256))
}
