/**
 * Sends the same request to several replicas, for callers that do not want to rely on the claim of one. Only members of
 * the log count, and each counts once, even if it answers at several addresses.
 */
import { CipherlogError, sleep, toHex } from '@cipherlog/core'
import type { CosignerSet } from '@cipherlog/format'
import type { Connection } from './connection.ts'
import { Answers } from './hedged-request.ts'
import type { OpenLog } from '../verify/logs.ts'
import { BehindError, faultOf } from './replicas.ts'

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
  const { signers } = view
  const { members } = signers
  const needed = which === 'all' ? members.length : signers.quorum
  const deadline = clock.monotonic() + readMsMax
  let isOver = false
  /** The latest error of each address that has not answered. The deadline can pass while one is being retried. */
  const errors = new Map<string, unknown>()
  const askUntilAnswered = async (address: string): Promise<{ readonly member: string | undefined; value: T }> => {
    for (let attempt = 0; ; attempt++) {
      try {
        const connection = replicas.connection(address)
        const value = await ask(connection)
        replicas.events.answered(address)
        errors.delete(address)
        return { member: await memberAt(connection, signers), value }
      } catch (error) {
        replicas.events.failed(address, error, replicas.addresses)
        errors.set(address, error)
        const pause = replicas.backoff(attempt, error)
        if (isOver || faultOf(error) !== 'transient' || clock.monotonic() + pause > deadline) throw error
        await sleep(clock, pause)
      }
    }
  }
  const answers = new Answers<Awaited<ReturnType<typeof askUntilAnswered>>>(clock)
  const asked = new Set<string>()
  const found = new Map<string, T>()
  /** Addresses without a valid answer. */
  const invalid = new Set<string>()
  await replicas.routes?.settled
  try {
    while (found.size < needed) {
      for (const address of replicas.nodeAddresses) {
        if (!asked.has(address)) answers.add(address, askUntilAnswered(address))
        asked.add(address)
      }
      const left = deadline - clock.monotonic()
      const mayFindMore = replicas.routes?.continueSurvey() === true
      if (left <= 0 || (answers.awaited.length === 0 && !mayFindMore))
        throw tooFew(found.size, members.length, which, [...errors.values()])
      const answer = await answers.next(Math.min(left, pollMs))
      if (answer === undefined) continue
      if ('value' in answer) {
        const { member, value } = answer.value
        if (member !== undefined) found.set(member, value)
        continue
      }
      const fault = faultOf(answer.error)
      if (fault === 'invalid') invalid.add(answer.address)
      if (fault === 'final' || invalid.size > members.length - needed) throw answer.error
    }
    return [...found.values()]
  } finally {
    isOver = true
  }
}

/**
 * The member behind a connection, identified by its TLS key. With certificates from a CA, the replica's own claim is
 * used.
 */
export async function memberAt(connection: Connection, { members }: CosignerSet): Promise<string | undefined> {
  const { peerKey } = connection
  const id = peerKey === undefined ? (await connection.status()).peerId : undefined
  const member = members.find(({ peerId, tlsKey }) =>
    id === undefined ? toHex(tlsKey) === toHex(peerKey!) : toHex(peerId) === id,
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
