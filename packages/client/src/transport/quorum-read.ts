/**
 * Sends the same request to several replicas, for callers that do not want to rely on the claim of one. Only members of
 * the log count, and each counts once, even if it answers at several addresses.
 */
import { CipherlogError, sleep, toHex, type Clock } from '@cipherlog/core'
import type { CosignerSet } from '@cipherlog/format'
import { noResult } from '../model/errors.ts'
import type { Connection } from './connection.ts'
import { Answers } from './hedged-request.ts'
import type { LogView } from '../trust/log-view.ts'
import type { OpenLog } from '../trust/logs.ts'
import { faultOf, retriesAfter } from './faults.ts'
import { BehindError } from './replicas.ts'

/** Replicas that answer a read; see `GetOptions.replicas`. */
export type ReplicasAsked = 'one' | 'quorum' | 'all'

/** The interval at which newly discovered addresses are added to the read. */
const pollMs = 250

/**
 * @returns the answers of a quorum, or of all members.
 * @throws CipherlogError `ERR_UNAVAILABLE` if too few answer in time; the last error if too many have no valid answer.
 */
export async function quorumRead<T>(
  { view, replicas }: OpenLog,
  which: Exclude<ReplicasAsked, 'one'>,
  ask: (connection: Connection) => Promise<T>,
): Promise<T[]> {
  const { clock, readMsMax } = replicas
  const needed = (): number => (which === 'all' ? view.signers.members.length : view.signers.quorum)
  const recheck = memberRecheck(view, clock)
  const limit = replicas.limitClock('readMsMax')
  const deadline = limit.monotonic() + readMsMax
  let isOver = false
  /** The latest error of each address that has not answered. The deadline can pass while one is being retried. */
  const errors = new Map<string, unknown>()
  const askUntilAnswered = async (address: string): Promise<{ readonly replica: string; readonly value: T }> => {
    for (let attempt = 0; ; attempt++) {
      try {
        const connection = replicas.connection(address)
        const value = await ask(connection)
        replicas.events.answered(address)
        errors.delete(address)
        return { replica: await replicaAt(connection), value }
      } catch (error) {
        replicas.events.failed(address, error, replicas.addresses)
        errors.set(address, error)
        const pause = replicas.backoff(attempt, error)
        const mayPass = faultOf(error) === 'transient' || attempt < retriesAfter(error)
        if (isOver || !mayPass || limit.monotonic() + pause > deadline) throw error
        await sleep(clock, pause)
      }
    }
  }
  const answers = new Answers<Awaited<ReturnType<typeof askUntilAnswered>>>(clock)
  const asked = new Set<string>()
  const found = new Map<string, T>()
  /** Replicas without a valid answer. */
  const invalid = new Set<string>()
  // The members may change during the read.
  const counted = (): T[] => [
    ...new Map(
      [...found].flatMap(([replica, value]) => {
        const member = memberOf(replica, view.signers)
        return member === undefined ? [] : [[member, value] as const]
      }),
    ).values(),
  ]
  await replicas.routes?.settled
  try {
    while (counted().length < needed()) {
      for (const address of replicas.nodeAddresses) {
        if (!asked.has(address)) answers.add(address, askUntilAnswered(address))
        asked.add(address)
      }
      const left = deadline - limit.monotonic()
      const mayFindMore = replicas.routes?.continueSurvey() === true
      if (left <= 0 || (answers.awaited.length === 0 && !mayFindMore))
        throw tooFew(counted().length, view.signers.members.length, which, [...errors.values()])
      const answer = await answers.next(Math.min(left, pollMs))
      if (answer === undefined) {
        recheck()
        continue
      }
      if ('value' in answer) {
        found.set(answer.value.replica, answer.value.value)
        continue
      }
      const fault = faultOf(answer.error)
      if (fault === 'invalid') invalid.add(replicas.replicaAt(answer.address))
      if (fault === 'final' || invalid.size > view.signers.members.length - needed()) throw answer.error
    }
    return counted()
  } finally {
    isOver = true
  }
}

/**
 * A read that lacks answers may be waiting for a member that has left.
 * @returns a function that proves the members again in the background, once the read has waited, and then ever less often.
 */
export function memberRecheck(view: Pick<LogView, 'refresh'>, clock: Clock): () => void {
  let pauseMs = pollMs
  let dueAt = clock.monotonic() + pauseMs
  return () => {
    if (clock.monotonic() < dueAt) return
    dueAt = Infinity
    // The read reports replicas that do not answer.
    void view
      .refresh()
      .catch(noResult)
      .finally(() => (dueAt = clock.monotonic() + (pauseMs *= 2)))
  }
}

/**
 * The member behind a connection, identified by its TLS key. With certificates from a CA, the replica's own claim is
 * used.
 */
export async function memberAt(connection: Connection, signers: CosignerSet): Promise<string | undefined> {
  return memberOf(await replicaAt(connection), signers)
}

async function replicaAt(connection: Connection): Promise<string> {
  const { peerKey } = connection
  return peerKey === undefined ? `id ${(await connection.status()).peerId}` : `key ${toHex(peerKey)}`
}

function memberOf(replica: string, { members }: CosignerSet): string | undefined {
  const member = members.find(
    ({ peerId, tlsKey }) => replica === `key ${toHex(tlsKey)}` || replica === `id ${toHex(peerId)}`,
  )
  return member && toHex(member.peerId)
}

function tooFew(count: number, members: number, which: ReplicasAsked, errors: readonly unknown[]): CipherlogError {
  // The replica answers, but still has an older state than this client has seen.
  const behind = errors.find((error) => error instanceof BehindError)
  if (behind !== undefined) return behind
  const wanted = which === 'all' ? 'all of them' : 'a quorum'
  const message = `${count} of ${members} replicas have answered, and this read needs ${wanted}. Start the others, or ask fewer with \`replicas\`.`
  return new CipherlogError('ERR_UNAVAILABLE', message, { cause: errors.at(-1) })
}
