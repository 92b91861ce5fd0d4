/**
 * A put, a deletion or an atomic call in a namespace with indexes. It commits as a transaction with its entries, and keeps
 * its conditions and its idempotency key.
 *
 * Invariant: an attempt is repeated only if the one before it has had no effect, and can have none.
 */
import { decode, errorCode, ProposalOutcomeUnknownError, sleep } from '@cipherlog/core'
import { commandArguments, verdicts } from '@cipherlog/format'
import { cancellable } from '../model/deadline.ts'
import { RejectedError } from '../model/errors.ts'
import type { Committer } from '../transactions/commit.ts'
import { Conflict, outcomeUnknown } from '../transactions/outcomes.ts'
import { attemptsMax, gaveUp } from '../transactions/transactions.ts'
import type { AtomicWrite } from '../values/atomic.ts'
import { earlier, type Done, type FirstCommand } from '../write/done.ts'
import { conflictPauseMs } from '../write/locked-writes.ts'
import type { Call, ResolvedWrite } from '../write/write.ts'
import type { Writer } from '../write/writer.ts'

/** @returns one result for each write of the call. */
export async function writeIndexed(writer: Writer, committer: Committer, call: Call): Promise<Done[]> {
  const { clock, random, done } = writer
  const end = call.deadline === undefined ? clock.monotonic() + done.proposeMsMax : Infinity
  for (let attempts = 1; ; attempts++) {
    call.deadline?.signal.throwIfAborted()
    const outcome = await attempt(writer, committer, call, attempts === 1).catch(asErrorOfWrite)
    if (!(outcome instanceof Conflict)) return outcome
    const pauseMs = conflictPauseMs(attempts, random)
    if (attempts === attemptsMax || clock.monotonic() + pauseMs >= end) throw gaveUp(attempts, outcome, 'write')
    await sleep(clock, pauseMs)
  }
}

async function attempt(writer: Writer, committer: Committer, call: Call, isFirst: boolean): Promise<Done[] | Conflict> {
  const { deadline, idempotencyKey, isAtomic } = call
  const given = await Promise.all((call.writes as readonly AtomicWrite[]).map(async (write) => write.now()))
  const hasCondition = (index: number) => given[index]?.args?.condition !== undefined
  const repeated = (first: FirstCommand) => given.map((_, i) => first.next(i))
  const resolveKey = async (isRefused = false) =>
    writer.idempotent.resolve(call, await writer.contexts.resolve(given, deadline), isRefused)

  let carrier: ResolvedWrite | undefined
  if (idempotencyKey !== undefined) {
    const resolved = await resolveKey()
    if ('done' in resolved) return repeated(resolved)
    carrier = resolved
  }
  // The name key may have been replaced since the first attempt.
  if (!isFirst) await Promise.all(call.writes.flatMap(({ check }) => check?.(deadline) ?? []))
  const args = carrier && { ...decode(commandArguments, carrier.args!), clears: given[0]!.args?.clears }
  const all = args ? given.with(0, { ...given[0]!, args }) : given
  let outcome
  try {
    outcome = await committer.commit({ all, writeCount: all.length }, deadline, isFirst)
  } catch (error) {
    // Under a circuit, a put that is not proven from the newest value fails before anything is sent.
    if (errorCode(error) === 'ERR_REJECTED_CHANGED' && !given.some((_, i) => hasCondition(i)))
      return new Conflict('changed')
    // The first write under the key may have been applied before another record took its value.
    const isRefused = errorCode(error) === 'ERR_NOT_UNIQUE' || errorCode(error) === 'ERR_REJECTED_CHANGED'
    const known = isRefused && carrier !== undefined ? await resolveKey(true) : undefined
    if (known !== undefined && 'done' in known) return repeated(known)
    throw error
  }
  if (!(outcome instanceof Conflict)) {
    const { writes } = outcome
    return cancellable(deadline, (signal) => writes({ signal, timeoutMs: writer.done.proposeMsMax })).catch(
      (error: unknown) => Promise.reject(outcomeUnknown(error) as Error),
    )
  }
  if (outcome.rejected === undefined) return outcome
  const { index, log, verdict, leaf, command } = outcome.rejected
  call.rejections = [...(call.rejections ?? []), { verdict, turn: carrier?.keyed?.turn }]
  if (verdict === verdicts.repeated) {
    const head = { namespace: given[0]!.namespace, ...carrier!.keyed }
    writer.idempotent.noteRepetition()
    return repeated(await earlier(writer.done, writer.client, head, outcome.rejected))
  }
  if (verdict !== verdicts.changed || !hasCondition(index)) return outcome
  const { place, name } = given[index]!
  const position = `${log.trusted.origin}#${leaf}.${command}`
  throw new RejectedError(verdict, position, undefined, isAtomic ? { index, op: place.op, name } : undefined)
}

/** The advice of a transaction does not fit a write. */
function asErrorOfWrite(error: unknown): never {
  if (!(error instanceof ProposalOutcomeUnknownError)) throw error
  const message =
    'The write may have been applied, together with its index entries, but no replica has confirmed its outcome. Repeat it only with the same idempotency key or condition.'
  throw Object.assign(new ProposalOutcomeUnknownError(message), { cause: error.cause })
}
