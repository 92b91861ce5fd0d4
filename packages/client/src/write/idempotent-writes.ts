/** Resolves the idempotency key of a call: asks the logs for an earlier command, and claims the key if groups could race. */
import { concatBytes, emptyBytes, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { verdicts } from '@cipherlog/format'
import { hasRule } from '@cipherlog/registry'
import { NamedQueue } from '../model/named-queue.ts'
import type { FirstCommand } from './done.ts'
import { knownCommand } from './first-command.ts'
import { argumentsWith } from './idempotency-key.ts'
import { claimIfNeeded } from './key-claims.ts'
import { argumentsUnder } from './seal-context.ts'
import type { Call, ResolvedWrite } from './write.ts'
import type { Writer } from './writer.ts'

/**
 * After this many new keys in a row (three bundles), the writes are treated as an import, and the log is no longer
 * asked for each key first. Asking would triple the duration of an import.
 */
const newKeysAskedMax = 768

export class IdempotentWrites {
  readonly #writer: Writer
  readonly #byKey = new NamedQueue()
  /** The number of new idempotency keys since the last one that the log knew. */
  #newKeys = 0

  constructor(writer: Writer) {
    this.#writer = writer
  }

  /**
   * Resolves once the earlier calls under the same key have ended. Two of them may go to two groups. Before rules 5 both
   * would be applied, and since then they would compete for the claim.
   */
  afterEarlierCalls({ writes, idempotencyKey, result }: Call): Promise<void> {
    return new Promise((resolve) => {
      void this.#byKey.run(`${writes[0]!.place.namespace} ${idempotencyKey}`, () => {
        resolve()
        // The caller gets the error, which may also be one of its arguments.
        return result.promise.catch(() => undefined)
      })
    })
  }

  /**
   * Asks the log for the key first, so that a job that runs again adds nothing to the log and proves no amount twice.
   * If two processes write at once, or if the log is not asked, the log decides.
   * @param isRefused - the write will not be sent, so the log is asked even during an import, and must answer.
   * @returns the equal command that has used the key, or else the first write, which carries the key for all of them.
   */
  async resolve(
    call: Call,
    writes: readonly ResolvedWrite[],
    isRefused = false,
  ): Promise<FirstCommand | ResolvedWrite> {
    const writer = this.#writer
    const { isAtomic, deadline, rejections } = call
    const { write, context } = writes[0]!
    const { place: target, content = emptyBytes } = write
    const command = isAtomic
      ? { namespace: target.namespace, op: 'atomic', content: this.#digestsOf(writes) }
      : { ...target, content }
    const keyed = await argumentsWith(call.idempotencyKey!, command, writer, argumentsUnder(context, write))
    // A proof is expensive. Under a rule, a repetition might not even be provable from the values that the first call left.
    const isProven = write.seal !== undefined || hasRule(context.namespace)
    const askFirst = isRefused || isProven || (isAtomic ? writer.view.logs.areMany : this.#newKeys < newKeysAskedMax)
    const known = await knownCommand(writer.done, {
      client: writer.client,
      target,
      keyed,
      askFirst,
      isRefused,
      deadline,
    })
    this.#newKeys = known === undefined ? this.#newKeys + 1 : 0
    if (known !== undefined) return known
    const last = rejections?.at(-1)
    const unclaimed = last?.verdict === verdicts.unclaimed ? rejections!.length : 0
    const claimed = await claimIfNeeded(writer, { target, keyed, deadline, turn: last?.turn, unclaimed })
    return 'done' in claimed ? claimed : { write, context, args: claimed.args, keyed: claimed }
  }

  /** A log has rejected a command as a repetition, so the writes are no import. */
  noteRepetition(): void {
    this.#newKeys = 0
  }

  /** Returns equal bytes for equal writes, whatever the current name key is. */
  #digestsOf(writes: readonly ResolvedWrite[]): Uint8Array {
    const { names } = this.#writer
    const parts = writes.flatMap(({ write: { place, content } }) => {
      const { first } = names.versionsOf(place.namespace)
      return [utf8(place.op), names.keyOf(place.namespace, place.hides!.name, place.hides!.partition, first), content!]
    })
    return concatBytes(...parts.map(sha256))
  }
}
