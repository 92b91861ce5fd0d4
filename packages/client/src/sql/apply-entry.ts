/**
 * The effect of one proven command on the tables of a view. A deletion or an erasure needs only its signed head.
 *
 * Invariant: applying the commands from some position on gives the same rows, whichever of them the tables already showed.
 */
import { CipherlogError, decode, equalBytes } from '@cipherlog/core'
import { commandArguments, expiryTime } from '@cipherlog/format'
import { subjectIdOf } from '../model/subject-id.ts'
import { wrongName } from '../model/value-problems.ts'
import type { UnreadableValue } from '../read/listing.ts'
import type { StoredEntry } from '../watch/log-entry.ts'
import type { FollowedLeaf } from '../watch/proven/follower.ts'
import { originsUpTo } from '../watch/restored-cursor.ts'
import { describeRecord } from '../watch/unreadable.ts'
import { definitionsOf, notGranted, type Source } from './source.ts'
import type { Table } from './table.ts'

const argumentsOf = ({ stored: { head } }: StoredEntry) => head.args && decode(commandArguments, head.args)

export const erasesSubject = ({ op, key }: StoredEntry): boolean => op === 'erase' && key === undefined

/** @returns the value if it cannot be opened. Its name then has no row. */
export function applyEntry(
  source: Source,
  tables: ReadonlyMap<string, Table>,
  leaf: FollowedLeaf,
  entry: StoredEntry,
): UnreadableValue | undefined {
  const { view, reader } = source.context
  const { registry } = view.current
  const { namespace, op, position, client, problem, logTime: time } = entry
  if (erasesSubject(entry)) {
    const subjectId = subjectIdOf(registry.cluster, argumentsOf(entry)!.subject!)
    // Another group may have a later write under the subject.
    const origins = [...originsUpTo(leaf.view.lineage, leaf.generation)]
    for (const { name, keyset } of definitionsOf(source))
      if (equalBytes(keyset, entry.stored.head.keyset)) tables.get(name)!.removeSubject(subjectId, origins)
    return undefined
  }
  const table = tables.get(namespace)!
  const key = op === 'append' ? position : entry.key!
  if (op === 'delete' || op === 'erase' || problem === 'ERR_ERASED') return void table.remove(key)
  if (op !== 'put' && op !== 'append') return undefined
  if (problem === 'ERR_POLICY_READ') throw notGranted(namespace)
  if (entry.value === undefined) {
    table.remove(key)
    const message = `The view cannot open ${describeRecord(entry)}; get its key, or skip such records.`
    return {
      position,
      client,
      error: new CipherlogError(problem ?? 'ERR_OPEN_FAILED', message, { details: { position } }),
    }
  }
  if (op === 'append') {
    const keepMs = registry.namespace(namespace)!.retention?.keepMs
    return void table.put({ key, record: entry, time, expires: keepMs === undefined ? undefined : time + keepMs })
  }
  if (!reader.names.isKeyOf(entry, entry.name!, entry.key!)) {
    table.remove(key)
    return { position, client, error: wrongName(entry) }
  }
  const expiry = argumentsOf(entry)?.expiry
  return void table.put({ key, record: entry, time, expires: expiry && expiryTime(expiry, time) })
}
