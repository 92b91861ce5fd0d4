/** Tells a record that nobody can open from one whose key this client lacks, so that an export gives the right advice, and a stream passes only the former. */
import { CipherlogError, errorCode, PolicyError } from '@cipherlog/core'
import type { CommandHead } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import { routingKeyOf, type Registry } from '@cipherlog/registry'
import { valueText } from '@cipherlog/verify/disclosure/disclosure-text'
import { describeRecord } from '@cipherlog/verify/export-lines'
import { findSecret } from '../keys/key-shares.ts'
import type { Keyring } from '../keys/keyring.ts'
import type { LogContext, StoredEntry, WatchEntry } from './log-entry.ts'

/** The last of them is the fault of a replica that serves no body. */
const problemsOfReader = new Set(['ERR_KEY_MISSING', 'ERR_POLICY_READ', 'ERR_DECODE_BODY'])

/** Whether the `problem` of a record that is not erased would be the same for a client with other keys and grants. */
export const isFaultOfWriter = (problem: string): boolean => !problemsOfReader.has(problem)

/**
 * Whether a keyring has every key version to which the envelope of a command can be wrapped or rewrapped, apart from the
 * destroyed ones. If a key is still missing for that envelope, nobody has it.
 */
export async function hasEveryKey(
  keyring: Keyring,
  registry: Registry,
  head: Pick<CommandHead, 'keyset' | 'keyEpoch'>,
): Promise<boolean> {
  const keyset = registry.keyset(head.keyset)
  if (keyset?.versions.has(head.keyEpoch) !== true) return false
  for (const version of keyset.versions.values()) {
    if (version.keyEpoch < head.keyEpoch || version.end === keyEnds.destroyed) continue
    // An operator can make a retired version usable again.
    if (version.end === keyEnds.retired) return false
    if ((await findSecret(keyring, registry.cluster, keyset, version)) === undefined) return false
  }
  return true
}

export function messageKeyOf(
  { view, reader }: LogContext,
  { client, stored: { head, bodies } }: StoredEntry,
): Promise<Uint8Array> {
  return view.logs.reading(
    () => routingKeyOf(head.namespace, head.key),
    (log) => reader.of(log).messageKey(client, head, bodies!.ciphertext!),
  )
}

/** No rewrap reaches a damaged envelope. Once its key version is destroyed, it looks as if only this keyring lacked the key. */
export async function opensForNobody(log: LogContext, keyring: Keyring, entry: StoredEntry): Promise<boolean> {
  if (entry.problem !== 'ERR_KEY_MISSING') return isFaultOfWriter(entry.problem!)
  if (!(await hasEveryKey(keyring, log.view.current.registry, entry.stored.head))) return false
  try {
    await messageKeyOf(log, entry)
    // The envelope opens, so the missing key is the name key.
    return false
  } catch (error) {
    if (errorCode(error) === 'ERR_KEY_MISSING') return true
    throw error
  }
}

/** The error of a stream that stops before a value which a key or a grant would open. @param who - such as "The consumer stops". */
export function unopened(who: string, entry: WatchEntry, problem: string, advice = ''): CipherlogError {
  const { namespace, position, resume } = entry
  const lacksGrant = problem === 'ERR_POLICY_READ'
  const lack = lacksGrant ? 'the grant read' : 'the key, for which `cipherlog apply --plan` names the step'
  return new (lacksGrant ? PolicyError : CipherlogError)(
    problem,
    `${who} before ${describeRecord(entry)}, which this client cannot open. Ask an operator for ${lack}, and start again.${advice}`,
    { details: { namespace, position, resume } },
  )
}

/** A value that a namespace had at a time, and that a list of that time lacks. */
export interface MissingValue {
  readonly position: string
  /** The log time of the put, in milliseconds since 1970. */
  readonly logTime: number
  /** The client that wrote the value, 16 bytes. */
  readonly client: Uint8Array
  /** A name is sealed with its value. So it is known only if a later write of that name opens, or the namespace is ordered. */
  readonly name?: string
  readonly partition?: string
  /** The value was erased, dropped by the namespace's retention, or lost by all replicas; or this client cannot open it. */
  readonly reason: 'erased' | 'retention' | 'lost' | 'unreadable'
  /** The code of the error, as in an entry of a watch. */
  readonly problem: string
}

export function describeMissing(missing: MissingValue): string {
  const { name, partition, reason, problem } = missing
  const why = {
    erased: 'is erased',
    retention: 'is past its retention',
    lost: 'is lost',
    unreadable: `does not open (${problem})`,
  }
  const named =
    name === undefined
      ? ''
      : ` under the name ${valueText(name)}${partition === undefined ? '' : ` in ${valueText(partition)}`}`
  return `${describeRecord(missing)}${named}, ${why[reason]}`
}

export { describeRecord }
