/**
 * Reads the newest value of a key from several replicas. Absence cannot be proven, so a replica without a value shows
 * the command that removed it. The newest command wins, so a single replica can neither hide a value nor bring back a
 * deleted one.
 */
import { decode, equalBytes } from '@cipherlog/core'
import { commandArguments, expiryTime } from '@cipherlog/format'
import type { Connection } from '../transport/connection.ts'
import { anotherCommand } from '../model/errors.ts'
import { isGone, type ProvenPut } from './proven-put.ts'
import type { Reader } from './reader.ts'
import { quorumRead, type ReplicasAsked } from '../transport/quorum-read.ts'

interface KeyOf {
  readonly namespace: string
  readonly key: Uint8Array
}

/** The largest accepted difference between this machine's clock and log time. */
const clockErrorMsMax = 60_000

/**
 * @param prove - fetches and proves the value that one replica has.
 * @throws as {@link quorumRead}.
 */
export async function newestValue(
  reader: Reader,
  which: Exclude<ReplicasAsked, 'one'>,
  wanted: KeyOf,
  prove: (connection: Connection) => Promise<ProvenPut | undefined>,
): Promise<ProvenPut | undefined> {
  const { view } = reader.context
  const ask = () =>
    quorumRead(reader.context, which, async (connection) => {
      const put = await prove(connection)
      return { put, last: put ?? (await removalOf(reader, connection, wanted)) }
    })
  const answers = await ask()
  const positionOf = ({ origin, leaf, command }: ProvenPut) => [view.logAt(origin)!.generation, leaf, command] as const
  const newest = answers.reduce((a, b) => {
    if (a.last === undefined || b.last === undefined) return a.last === undefined ? b : a
    const [ofA, ofB] = [positionOf(a.last), positionOf(b.last)]
    const difference = ofB[0] - ofA[0] || ofB[1] - ofA[1] || ofB[2] - ofA[2]
    // For the same command, prefer a replica that already knows that it has expired.
    return difference > 0 || (difference === 0 && (b.put === undefined || isGone(b.put))) ? b : a
  })
  const { last } = newest
  const isOlder = (answer: (typeof answers)[number]): boolean =>
    answer.last?.leaf !== last?.leaf || answer.last?.command !== last?.command
  if (which === 'all' && last?.origin === view.trusted.origin && answers.some(isOlder)) {
    // Replicas with an older state are asked again until they have this one.
    view.trusted.record(wanted.namespace, wanted.key, last)
    await ask()
  }
  return newest.put
}

/** The command after which a key has no value; undefined if nobody has ever written it, or its last command is erased. */
async function removalOf(
  reader: Reader,
  connection: Connection,
  { namespace, key }: KeyOf,
): Promise<ProvenPut | undefined> {
  const query = { namespace, key, max: 1, linearizable: false, withErased: true }
  const answer = await reader.verifier.ask(namespace, (knownLeaves, _earlier, excerpts) =>
    connection.history({ ...query, knownLeaves, ...excerpts }),
  )
  const [command] = answer.values
  // An erasure cannot be proven here, so it counts only as a claim, against which any value wins.
  if (command === undefined || command.ciphertext.length === 0) return undefined
  const last = await reader.prove(connection, namespace, command, ['put', 'delete'])
  if (!equalBytes(last.head.key!, key)) throw anotherCommand()
  const { head, logTime } = last
  const expiry = head.args && decode(commandArguments, head.args).expiry
  const endsAt = head.op === 'delete' ? 0 : expiry === undefined ? Infinity : expiryTime(expiry, logTime)
  if (endsAt > reader.context.replicas.clock.now() + clockErrorMsMax) throw anotherCommand()
  return last
}
