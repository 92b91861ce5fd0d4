/** Reads the commands of a poll from the log, and verifies them with a `PollReplay`. */
import { decode, errorCode, VerificationError } from '@cipherlog/core'
import { signedCommandBundle, verdicts, type NamespaceDefinition } from '@cipherlog/format'
import { hasSigned, openingOf, type Registry } from '@cipherlog/registry'
import { PollReplay, type ReplayedPoll } from '@cipherlog/registry/poll-replay'
import type { LogContext, StoredEntry } from '../watch/log-entry.ts'
import { follow } from '../watch/watch.ts'
import { labels } from '@cipherlog/crypto/hash'

export interface ReadPoll extends ReplayedPoll {
  /** The command with which each trustee has given its shares. */
  readonly openings: ReadonlyMap<number, StoredEntry>
}

export interface ReadPollOptions {
  readonly signal: AbortSignal | undefined
  readonly onProgress: ((ballots: number) => void) | undefined
}

/**
 * Reads until enough trustees have given their shares, or to the end of the log. If the commands of one replica do not
 * verify, the others are asked.
 * @throws VerificationError `ERR_VERIFY_POLL`; otherwise as {@link follow}.
 */
export function readPoll(context: LogContext, poll: NamespaceDefinition, options: ReadPollOptions): Promise<ReadPoll> {
  return onEachReplica(context, poll.name, ['ERR_VERIFY_POLL'], () => readOnce(context, poll, options))
}

/** Repeats `attempt` after an error with one of these codes, with another preferred replica for the poll, until all were asked. */
export async function onEachReplica<T>(
  { view }: LogContext,
  poll: string,
  codes: readonly string[],
  attempt: () => Promise<T>,
): Promise<T> {
  for (let asked = 1; ; asked++) {
    try {
      return await attempt()
    } catch (error) {
      if (!codes.includes(errorCode(error) ?? '')) throw error
      const logs = await view.logs.newestOf(poll)
      if (logs.every(({ replicas }) => asked >= replicas.addresses.length)) throw error
      for (const { replicas } of logs) replicas.next(replicas.preferred)
    }
  }
}

async function readOnce(
  context: LogContext,
  poll: NamespaceDefinition,
  { signal, onProgress }: ReadPollOptions,
): Promise<ReadPoll> {
  const { view, replicas } = context
  // The newest grants say who may have voted.
  const replay = new PollReplay((await view.refresh()).registry, poll)
  const openings = new Map<number, StoredEntry>()
  // A trustee confirms its replay before it opens the tally, and its shares fit no other ballots.
  const range = { namespace: poll.name, since: poll.poll!.opensAt, caughtUp: true, proven: false }
  for await (const each of follow(
    { ...context, withStored: true },
    range,
    signal ?? replicas.closed,
    replicas.readMsMax,
  )) {
    if (each.caughtUp === true) break
    if (each.verdict !== verdicts.applied) continue
    const entry = each as StoredEntry
    requireKeyOfPoll(view.current.registry, poll.name, entry)
    replay.add({ ...entry.stored, client: view.current.registry.client(entry.client)!, position: entry.position })
    const trustee = openingOf(entry.stored.head)?.trustee
    if (trustee !== undefined) openings.set(trustee, entry)
    if (replay.hasEnoughShares) break
    onProgress?.(replay.ballotsRead)
  }
  // An abort or a close ends the iteration without an error, and ballots would be missing.
  signal?.throwIfAborted()
  replicas.connection()
  return { ...replay.finish(), openings }
}

/** The bundle is signed by some key of its client, but one that was replaced before the poll existed does not count. */
function requireKeyOfPoll(registry: Registry, poll: string, { client, stored, position }: StoredEntry): void {
  const entry = registry.client(client)!
  if (entry.earlierKeys === undefined) return
  const [bundle, signature] = decode(signedCommandBundle, stored.signed)
  if (hasSigned(registry.clientInPoll(entry, poll), labels.bundle, bundle, signature)) return
  throw new VerificationError(
    'ERR_VERIFY_POLL',
    `The poll ${poll} does not verify: the command at ${position} is signed with a key that ended before the poll. Ask another replica; if all answer so, audit the log.`,
    { details: { poll, position } },
  )
}
