/**
 * Lets one log decide an idempotency key although its namespace spans groups (docs/reference/protocol.md "Claims").
 *
 * The key has numbered turns. The log that the key routes to gives each turn to one stored key, and only a write to
 * that stored key is sent in that turn. A writer of another stored key first closes the turn in the holder's log, which
 * refuses if the write has been applied. So a writer that dies, or whose write is rejected, does not use up the key.
 *
 * Invariant: a turn is claimed only after all earlier turns were closed without a write.
 */
import { concatBytes, decode, encode, equalBytes, readU32, sleep } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import { commandArguments, idempotencyTurnInput, verdicts, type CommandArguments } from '@cipherlog/format'
import { claimsSince } from '@cipherlog/registry'
import { RejectedError } from '../model/errors.ts'
import type { CommandOutcome } from './bundler.ts'
import { earlier, type FirstCommand } from './done.ts'
import type { KeyedArguments } from './idempotency-key.ts'
import { InOrder } from './in-order.ts'
import type { WriteTarget } from './seal-context.ts'
import type { Writer } from './writer.ts'

/** A writer whose turn was closed waits up to this long before it closes another's, and twice as long each next time. */
const pauseMsFirst = 200
const pauseMsMax = 30_000

export type ClaimingWriter = Pick<
  Writer,
  'view' | 'names' | 'client' | 'contexts' | 'done' | 'clock' | 'random' | 'sendClaim'
>

/** A write under an idempotency key. */
export interface ClaimedWrite<T> {
  readonly target: WriteTarget
  readonly keyed: KeyedArguments
  /** The result of {@link KeyClaims.areNeeded}. */
  readonly needsClaim: boolean
  /** Sends the write with these arguments. @throws RejectedError */
  readonly send: (args: Uint8Array) => Promise<T>
  /** Returns the result if an equal command has been applied. */
  readonly repeat: (first: FirstCommand) => T
}

/** The turn that a write has got, or the equal command that has used the key. */
type Claim = { readonly turn: number } | { readonly first: FirstCommand }

export class KeyClaims {
  readonly #writer: ClaimingWriter
  readonly #writes = new InOrder()
  /** Writes that a split has sent back for a claim. */
  readonly #returned = new InOrder()
  /** By namespace: settles once the writes without a claim have ended. Later writes must not overtake those that return. */
  readonly #withoutClaim = new Map<string, Promise<unknown>>()

  constructor(writer: ClaimingWriter) {
    this.#writer = writer
  }

  /** Whether a write needs a claim, as far as this client knows. If it errs, the log rejects the write as `unclaimed`. */
  async areNeeded({ namespace, key, deadline }: WriteTarget): Promise<boolean> {
    const { view, contexts } = this.#writer
    if (key === undefined || !view.logs.areMany || view.current.registry.rulesVersion < claimsSince) return false
    const groups = await contexts.beforeSending(deadline, () =>
      view.logs.unlessEnded(() => view.logs.newestOf(namespace)),
    )
    return groups.length > 1
  }

  /** Sends writes in the order of the calls, each after its claim. */
  write<T>(write: ClaimedWrite<T>): Promise<T> {
    if (!this.#writer.view.logs.areMany) return this.#sendWithoutClaim(write)
    const { namespace } = write.target
    const before = this.#withoutClaim.get(namespace)
    if (write.needsClaim) {
      return this.#writes.run(Promise.all([this.#claim(write, 0), before]), ([claim]) => this.#send(write, claim))
    }
    const written = this.#writes.run(Promise.resolve(), () => this.#sendWithoutClaim(write))
    this.#withoutClaim.set(
      namespace,
      Promise.allSettled([before, written]).then(() => undefined),
    )
    return written
  }

  #sendWithoutClaim<T>(write: ClaimedWrite<T>): Promise<T> {
    return write.send(write.keyed.args).catch((error: unknown) => {
      if (!isUnclaimed(error)) throw error
      const { view, contexts } = this.#writer
      // The rules may have been raised, and a claim must name that event.
      const claim = contexts
        .beforeSending(write.target.deadline, () => view.refresh())
        .then(() => this.#claim(write, 0))
      return this.#returned.run(claim, (found) => this.#send(write, found))
    })
  }

  async #send<T>(write: ClaimedWrite<T>, given: Claim): Promise<T> {
    const { clock, random } = this.#writer
    const args = decode(commandArguments, write.keyed.args)
    for (let [claim, pauseMs] = [given, pauseMsFirst]; ; pauseMs = Math.min(2 * pauseMs, pauseMsMax)) {
      if ('first' in claim) return write.repeat(claim.first)
      const unlessUsed = keyOfTurn(args.idempotencyKey!.key, claim.turn, 'closed')
      try {
        return await write.send(encode(commandArguments, { ...args, unlessUsed }))
      } catch (error) {
        if (!isUnclaimed(error)) throw error
      }
      // Two writers could otherwise close each other's turns forever.
      await sleep(clock, (readU32(random.bytes(4), 0) / 2 ** 32) * pauseMs)
      claim = await this.#claim(write, claim.turn + 1)
    }
  }

  /** @throws RejectedError `ERR_REJECTED_REPEATED` if a different command has used the key. */
  async #claim({ target, keyed }: Pick<ClaimedWrite<unknown>, 'target' | 'keyed'>, from: number): Promise<Claim> {
    const { done, client, names, contexts } = this.#writer
    const { namespace, deadline } = target
    const { key } = decode(commandArguments, keyed.args).idempotencyKey!
    // It looks like a blinded name, so claims spread over the groups. It stays the same under later name keys.
    const home = concatBytes(Uint8Array.of(names.versionsOf(namespace).first), key)
    for (let turn = from; ; turn++) {
      const claim = argumentsOfClaim(keyOfTurn(key, turn, 'claimed'), { claimed: target.key })
      const claimed = await this.#writer.sendClaim(target, home, claim)
      if (claimed.verdict === verdicts.applied) return { turn }
      const holder = await earlier(done, client, { namespace, args: claim }, claimed)
      // A replica could name a claim that was rejected.
      await contexts.beforeSending(deadline, () => holder.done.receipt())
      const held = holder.args.claimed!
      if (equalBytes(held, target.key!)) return { turn }

      const close = argumentsOfClaim(keyOfTurn(key, turn, 'closed'), { unlessUsed: key })
      const closed = await this.#writer.sendClaim(target, held, close)
      if (closed.verdict === verdicts.unclaimed) {
        return {
          first: await earlier(done, client, { namespace, ...keyed }, { ...closed, verdict: verdicts.repeated }),
        }
      }
      if (closed.verdict !== verdicts.applied && closed.verdict !== verdicts.repeated) throw rejection(closed)
    }
  }
}

const isUnclaimed = (error: unknown): boolean => error instanceof RejectedError && error.verdict === verdicts.unclaimed

const rejection = ({ verdict, log, leaf, command }: CommandOutcome): RejectedError =>
  new RejectedError(verdict, `${log.trusted.origin}#${leaf}.${command}`)

function keyOfTurn(key: Uint8Array, turn: number, step: 'claimed' | 'closed'): Uint8Array {
  return labelledHash(labels.idempotencyTurn, encode(idempotencyTurnInput, [key, turn, step === 'closed']))
}

/** All claims under one key count as equal commands, so that the first one is returned. */
function argumentsOfClaim(key: Uint8Array, others: CommandArguments): Uint8Array {
  return encode(commandArguments, { ...others, idempotencyKey: { key, content: key } })
}
