/**
 * Several writes that are applied together or not at all: one atomic bundle (docs/reference/protocol.md "Bundles").
 *
 * They share a namespace and a partition. A cluster with many logs keeps all names of a partition in one of them, so that
 * a single log decides about the bundle.
 */
import { commandsPerBundleMax, type CommandArguments } from '@cipherlog/format'
import { withDeadline } from '../model/deadline.ts'
import type { Done } from '../write/done.ts'
import type { WriteOptions } from '../write/idempotency-key.ts'
import type { WriteTarget } from '../write/write.ts'
import type { Writer } from '../write/writer.ts'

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
  checkTogether(writes)
  const { idempotencyKey } = options
  return withDeadline(writer.clock, options, (deadline) => writer.write([...writes], { deadline, idempotencyKey }))
}

function checkTogether(writes: readonly AtomicWrite[]): void {
  const [first] = writes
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
