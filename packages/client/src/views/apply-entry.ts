/**
 * The effect of one proven command on the tables of a view. A deletion or an erasure needs only its signed head.
 *
 * Invariant: applying the commands from some position on gives the same rows, whichever of them the tables already showed.
 */
import { CipherlogError, decode, equalBytes } from '@cipherlog/core'
import { commandArguments, erasesPartition, expiryTime } from '@cipherlog/format'
import type { Table } from '@cipherlog/sql/table'
import type { UnreadableValue } from '@cipherlog/value/content'
import { subjectIdOf } from '../model/subject-id.ts'
import { wrongName } from '../model/value-problems.ts'
import type { StoredEntry } from '../watch/log-entry.ts'
import { lost } from '../watch/proven/accepted-losses.ts'
import type { FollowedLeaf } from '../watch/proven/follower.ts'
import { originsUpTo } from '../watch/restored-cursor.ts'
import { describeRecord } from '../watch/unreadable.ts'
import { definitionsOf, notGranted, type Source } from './source.ts'

const argumentsOf = ({ stored: { head } }: StoredEntry) => head.args && decode(commandArguments, head.args)

export const erasesSubject = ({ op, key }: StoredEntry): boolean => op === 'erase' && key === undefined

export interface Effect {
  /** The value cannot be opened. Its name has no row. */
  readonly unopened?: UnreadableValue
  /** The value does not fit the table, which keeps the problem. */
  readonly misfit?: UnreadableValue | undefined
  /** The file may have bytes of erased values. */
  readonly leavesRemains?: boolean
}

export function applyEntry(
  source: Source,
  tables: ReadonlyMap<string, Table>,
  leaf: FollowedLeaf,
  entry: StoredEntry,
): Effect {
  const { view, reader } = source.context
  const { registry } = view.current
  const { namespace, op, position, client, problem, logTime: time } = entry
  if (erasesSubject(entry)) {
    const subjectId = subjectIdOf(registry.cluster, argumentsOf(entry)!.subject!)
    // Another group may have a later write under the subject.
    const origins = [...originsUpTo(leaf.view.lineage, leaf.generation)]
    const covered = definitionsOf(source).filter(({ keyset }) => equalBytes(keyset, entry.stored.head.keyset))
    return {
      leavesRemains: covered.map(({ name }) => tables.get(name)!.removeSubject(subjectId, origins)).includes(true),
    }
  }
  const table = tables.get(namespace)!
  if (erasesPartition(entry.stored.head)) {
    table.removePartition(entry.key!)
    return { leavesRemains: true }
  }
  const key = op === 'append' ? position : entry.key!
  if (op === 'delete' || op === 'erase' || problem === 'ERR_ERASED' || problem === lost) {
    table.remove(key)
    // Also if no row has gone, because an erasure covers the values that were replaced earlier.
    return { leavesRemains: op === 'erase' }
  }
  if (op !== 'put' && op !== 'append') return {}
  if (problem === 'ERR_POLICY_READ') throw notGranted(namespace)
  if (entry.value === undefined) {
    table.remove(key)
    const error = new CipherlogError(problem ?? 'ERR_OPEN_FAILED', `The view cannot open ${describeRecord(entry)}.`, {
      details: { position },
    })
    return { unopened: { position, client, error } }
  }
  if (op === 'append') {
    const keepMs = registry.namespace(namespace)!.retention?.keepMs
    return {
      misfit: table.put({
        key,
        otherKey: entry.key,
        record: entry,
        time,
        expires: keepMs === undefined ? undefined : time + keepMs,
      }),
    }
  }
  if (!reader.names.isKeyOf(entry, entry.name!, entry.key!)) {
    table.remove(key)
    return { unopened: { position, client, error: wrongName(entry) } }
  }
  const expiry = argumentsOf(entry)?.expiry
  return { misfit: table.put({ key, record: entry, time, expires: expiry && expiryTime(expiry, time) }) }
}
