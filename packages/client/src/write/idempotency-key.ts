/**
 * Idempotency keys of commands (docs/internals/design.md "Idempotency keys"): encodes the caller's key for the command's
 * head. Servers see two keyed hashes and no text.
 */
import { encode, utf8 } from '@cipherlog/core'
import { blindIdempotencyKey, privateContentHash } from '@cipherlog/crypto/seal'
import { commandArguments, idempotencyKeyBytesMax, type CommandArguments } from '@cipherlog/format'
import type { OptionKinds } from '@cipherlog/value/arguments'
import { callOptionKinds, type CallOptions } from '../model/deadline.ts'
import type { WriteTarget } from './write.ts'
import type { Writer } from './writer.ts'

/**
 * Options of every write. The `put`, `delete`, `append` and `atomic` calls of one connection are applied in the order of the calls, within
 * one log. With indexes or a circuit, that holds only for each name. A later write to another name, or a later append, can also overtake a
 * write that must be sent again: one that met a lock, a just erased subject, a just replaced key of another keyset, or a split or a
 * competing claim of its idempotency key. Sums, votes, updates, erasures, transactions, calls of machines, and the first write to a
 * namespace that is newer than the connection have no order.
 *
 * While a write waits for an answer that it needs, later writes wait too, so give independent work its own connection. With groups, a
 * new idempotency key costs a request to each group of the namespace, and a condition such as `ifAbsent` does not.
 */
export interface WriteOptions extends CallOptions {
  /**
   * A name that you choose for this command, such as the id of the event that it records: 1 to 1,024 bytes of UTF-8.
   * Only the first applied command with a key takes effect. If this client repeats the write in the same namespace, the
   * result is that first command, with `duplicate: true`. If it has replaced the client that made that command, it gets
   * `ERR_REJECTED_REPEATED` with `details.byOtherSecret`. A key is remembered for eight days. Servers do not see its
   * text, but other writers can test guesses, so do not derive it from secret content. Writes without a key are never
   * compared: two equal records are two records.
   */
  readonly idempotencyKey?: string | undefined
}

export const writeOptionKinds: OptionKinds<WriteOptions> = { ...callOptionKinds, idempotencyKey: ['string'] }

/** The content of a command under a key. Equal commands have equal bytes. */
export interface KeyedCommand extends Pick<WriteTarget, 'namespace' | 'op' | 'hides'> {
  readonly content: Uint8Array
}

export interface KeyedArguments {
  /** Encoded arguments of the command. */
  readonly args: Uint8Array
  /** Every content hash that an earlier, equal command may carry. Computed on demand, because most commands are new. */
  readonly contents: Iterable<Uint8Array>
}

/**
 * Builds the arguments of a command with an idempotency key. The key is always blinded with the namespace's first name
 * key, so that a repetition is still recognised after the name key has been replaced.
 * @param others - the other arguments. A command that differs only in these is still a repetition, because a job that
 *   runs again has read a newer value.
 * @throws TypeError, RangeError on an invalid key.
 * @throws CipherlogError `ERR_KEY_MISSING` without a name key.
 */
export async function argumentsWith(
  idempotencyKey: string,
  { namespace, op, hides, content }: KeyedCommand,
  { names, cluster, contentSecrets }: Pick<Writer, 'names' | 'cluster' | 'contentSecrets'>,
  others: CommandArguments = {},
): Promise<KeyedArguments> {
  checkKeyText(idempotencyKey)
  const { first, current } = names.versionsOf(namespace)
  const blinded = Array.from({ length: current - first + 1 }, (_, i) => {
    const nameKey = names.nameKey(first + i).key
    const key = hides && names.keyOf(namespace, hides.name, hides.partition, first + i)
    return blindIdempotencyKey({ nameKey, cluster, namespace, idempotencyKey, op, key, content })
  })
  const shown = {
    key: blinded[0]!.key,
    content: privateContentHash(contentSecrets.current(), idempotencyKey, blinded.at(-1)!.content),
  }
  function* contents(): Generator<Uint8Array> {
    yield shown.content
    const secrets = contentSecrets.all()
    for (const each of blinded) {
      // Stored commands of earlier releases carry this hash as it is.
      yield each.content
      for (const secret of secrets) yield privateContentHash(secret, idempotencyKey, each.content)
    }
  }
  return {
    args: encode(commandArguments, { ...others, idempotencyKey: shown }),
    contents: { [Symbol.iterator]: contents },
  }
}

export function checkKeyText(idempotencyKey: string): void {
  if (typeof idempotencyKey !== 'string' || !idempotencyKey.isWellFormed()) {
    throw new TypeError('an idempotency key must be well-formed text')
  }
  const { length } = utf8(idempotencyKey)
  if (length < 1 || length > idempotencyKeyBytesMax) {
    throw new RangeError(`an idempotency key must have 1 to ${idempotencyKeyBytesMax} bytes, not ${length}`)
  }
}
