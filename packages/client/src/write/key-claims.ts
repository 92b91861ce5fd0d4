/**
 * Lets one log decide an idempotency key although its namespace spans groups (docs/reference/protocol.md "Claims").
 *
 * The key has numbered turns. The log that the key routes to gives each turn to one stored key, and only a write to
 * that stored key is sent in that turn. A writer of another stored key first closes the turn in the holder's log, which
 * refuses if the write has been applied. So a writer that dies, or whose write is rejected, does not use up the key.
 *
 * Invariant: a turn is claimed only after all earlier turns were closed without a write.
 */
import {
  CipherlogError,
  concatBytes,
  decode,
  doubledPause,
  emptyBytes,
  encode,
  equalBytes,
  readU32,
  sleep,
} from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import {
  appendOperation,
  commandArguments,
  idempotencyTurnInput,
  verdicts,
  type CommandArguments,
} from '@cipherlog/format'
import { claimOperation } from '@cipherlog/registry'
import type { Deadline } from '../model/deadline.ts'
import { RejectedError } from '../model/errors.ts'
import { BundleOutcomeUnknownError, type CommandOutcome } from './bundler.ts'
import { earlier, type FirstCommand } from './done.ts'
import { knownCommand } from './first-command.ts'
import type { KeyedArguments } from './idempotency-key.ts'
import { headCommand } from './seal-context.ts'
import type { WriteTarget } from './write.ts'
import type { Writer } from './writer.ts'

/** A writer whose turn was closed waits up to this long before it closes another's, and twice as long each next time. */
const pauseMsFirst = 200
const pauseMsMax = 30_000

/** A write under an idempotency key. */
interface ClaimingWrite {
  readonly target: WriteTarget
  readonly keyed: KeyedArguments
  readonly deadline: Deadline | undefined
  /** The turn of the last attempt, if that had a claim. */
  readonly turn: number | undefined
  /** The number of attempts so far if a log has rejected the last one as `unclaimed`, and otherwise 0. */
  readonly unclaimed: number
}

/**
 * @returns the arguments to send, with their turn if the write needs a claim; or the equal command that has used the key.
 * @throws RejectedError `ERR_REJECTED_REPEATED` if a different command has used the key.
 */
export async function claimIfNeeded(
  writer: Writer,
  write: ClaimingWrite,
): Promise<FirstCommand | (KeyedArguments & { readonly turn?: number })> {
  const { view, contexts, clock, random } = writer
  const { keyed, deadline, turn, unclaimed } = write
  let from = turn ?? 0
  if (unclaimed === 0) {
    if (turn === undefined && !(await needsClaim(writer, write))) return keyed
  } else if (turn === undefined) {
    // The rules may have been raised, and a claim must name that event.
    await contexts.beforeSending(deadline, () => view.refresh())
  } else {
    // Two writers could otherwise close each other's turns forever.
    const pauseMs = doubledPause(pauseMsFirst, pauseMsMax, unclaimed - 1)
    await sleep(clock, (readU32(random.bytes(4), 0) / 2 ** 32) * pauseMs)
    from++
  }
  const claimed = await claimTurn(writer, write, from)
  if (typeof claimed !== 'number') return claimed
  const args = decode(commandArguments, keyed.args)
  const unlessUsed = keyOfTurn(args.idempotencyKey!.key, claimed, 'closed')
  return { args: encode(commandArguments, { ...args, unlessUsed }), contents: keyed.contents, turn: claimed }
}

/** As far as this client knows. If it errs, the log rejects the write as `unclaimed`. */
async function needsClaim({ view, contexts }: Writer, { target, deadline }: ClaimingWrite): Promise<boolean> {
  const { logs } = view
  if (target.key === undefined && target.op !== appendOperation) return false
  if (!logs.areMany) return false
  const groups = await contexts.beforeSending(deadline, () => logs.groupsOf(target.namespace))
  return groups.length > 1
}

/** @returns the turn that the write has got, or the equal command that has used the key. */
async function claimTurn(writer: Writer, write: ClaimingWrite, from: number): Promise<number | FirstCommand> {
  const { done, client, contexts } = writer
  const { target, keyed, deadline } = write
  const { namespace, key: storedKey = emptyBytes } = target
  const { key } = decode(commandArguments, keyed.args).idempotencyKey!
  const home = homeOf(writer, namespace, key)
  for (let turn = from; ; turn++) {
    const claim = argumentsOfClaim(keyOfTurn(key, turn, 'claimed'), { claimed: storedKey })
    const claimed = await sendClaim(writer, write, home, claim)
    if (claimed.verdict === verdicts.applied) return turn
    const holder = await earlier(done, client, { namespace, args: claim }, claimed)
    // A replica could name a claim that was rejected.
    await contexts.beforeSending(deadline, () => holder.done.receipt())
    const held = holder.args.claimed ?? emptyBytes
    if (equalBytes(held, storedKey)) return turn

    const close = argumentsOfClaim(keyOfTurn(key, turn, 'closed'), { unlessUsed: key })
    const closed = await sendClaim(writer, write, held.length === 0 ? undefined : held, close)
    if (closed.verdict === verdicts.unclaimed) {
      return earlier(done, client, { namespace, ...keyed }, { ...closed, verdict: verdicts.repeated })
    }
    if (closed.verdict !== verdicts.applied && closed.verdict !== verdicts.repeated) throw rejection(closed)
  }
}

/** It looks like a blinded name, so claims spread over the groups. It stays the same under later name keys. */
const homeOf = ({ names }: Writer, namespace: string, key: Uint8Array): Uint8Array =>
  concatBytes(Uint8Array.of(names.versionsOf(namespace).first), key)

/**
 * Uses up a blinded key for a value, which servers see. Every secret of the client's line can compare it.
 * @returns the value of the first claim under that key.
 */
export async function claimFor(
  writer: Writer,
  target: WriteTarget,
  key: Uint8Array,
  value: Uint8Array,
): Promise<Uint8Array | undefined> {
  const { namespace } = target
  const args = argumentsOfClaim(key, { claimed: value })
  const outcome = await sendClaim(writer, { target, deadline: undefined }, homeOf(writer, namespace, key), args)
  if (outcome.verdict === verdicts.applied) return value
  const holder = await earlier(writer.done, writer.client, { namespace, args }, outcome)
  await holder.done.receipt()
  return holder.args.claimed
}

/** The value that {@link claimFor} has given a key, if any. Nothing is sent. */
export async function claimedFor(writer: Writer, place: WriteTarget, key: Uint8Array): Promise<Uint8Array | undefined> {
  const target = { ...place, key: homeOf(writer, place.namespace, key) }
  const keyed = { args: argumentsOfClaim(key, {}), contents: [key] }
  const write = { client: writer.client, target, keyed, askFirst: true, isRefused: true, deadline: undefined }
  return (await knownCommand(writer.done, write))?.args.claimed
}

/** Sends a claim to the log that serves `key`. Resolves to its outcome, whatever the verdict. */
async function sendClaim(
  writer: Writer,
  { target, deadline }: Pick<ClaimingWrite, 'target' | 'deadline'>,
  key: Uint8Array | undefined,
  args: Uint8Array,
): Promise<CommandOutcome> {
  const context = await writer.contexts.of(target, deadline)
  const command = headCommand({ op: claimOperation, key }, args, context, writer.random)
  try {
    return (await writer.send([{ command }], { deadline }))[0]!
  } catch (cause) {
    if (!(cause instanceof BundleOutcomeUnknownError)) throw cause
    // Whatever became of the claim, the write has no effect.
    deadline?.signal.throwIfAborted()
    const message = 'The group that decides the idempotency key does not answer, so nothing was written; try again.'
    throw new CipherlogError('ERR_UNAVAILABLE', message, { cause })
  }
}

const rejection = ({ verdict, log, leaf, command }: CommandOutcome): RejectedError =>
  new RejectedError(verdict, `${log.trusted.origin}#${leaf}.${command}`)

function keyOfTurn(key: Uint8Array, turn: number, step: 'claimed' | 'closed'): Uint8Array {
  return labelledHash(labels.idempotencyTurn, encode(idempotencyTurnInput, [key, turn, step === 'closed']))
}

/** All claims under one key count as equal commands, so that the first one is returned. */
function argumentsOfClaim(key: Uint8Array, others: CommandArguments): Uint8Array {
  return encode(commandArguments, { ...others, idempotencyKey: { key, content: key } })
}
