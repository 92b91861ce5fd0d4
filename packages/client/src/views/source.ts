/** The namespaces of a view, and what the registry says about them. */
import { PolicyError, toHex } from '@cipherlog/core'
import type { NamespaceDefinition } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import { decodeKeyEvent, erasureEndsBatchSince } from '@cipherlog/registry'
import type { DeclaredColumns } from '@cipherlog/sql/columns'
import type { TableLayout } from '@cipherlog/sql/table'
import type { Change } from '@cipherlog/sql/types'
import { findNamespace } from '../trust/namespaces.ts'
import type { ProvenView, RegistryView } from '../trust/registry-view.ts'
import type { LogContext } from '../watch/log-entry.ts'
import type { SqlOptions } from './sql-view.ts'

/** Raise it when the tables change. A file of another version is loaded again. */
const layoutVersion = 6

export interface Source extends Pick<SqlOptions, 'onProblem' | 'onMisfit' | 'onWarning'> {
  readonly context: LogContext
  readonly namespaces: readonly string[]
  readonly columns: DeclaredColumns
  readonly schema: string
  readonly expiryRewriteMs: number
  /** Whether the runtime cannot return text with U+0000, so that such records do not fit. */
  readonly cutsText: boolean
  /** Without a change, any query may now give other rows, or fail. It can be called within a transaction. */
  readonly onChange: (change?: Change) => void
}

/** @throws PolicyError `ERR_POLICY_NAMESPACE` unless each namespace has records of the application. */
export async function requireNamespaces({ context: { view }, namespaces }: Source): Promise<void> {
  for (const namespace of namespaces) {
    const found =
      (await view.find(({ registry }) => registry.namespace(namespace))) ?? (await findNamespace(view, namespace, 'kv'))
    if (canBeTable(view.current, found)) continue
    const message = `A view holds the records of kv and log namespaces, and ${namespace} has none; leave it out.`
    throw new PolicyError('ERR_POLICY_NAMESPACE', message, { details: { namespace } })
  }
}

export function canBeTable({ registry }: ProvenView, { name, machine, application }: NamespaceDefinition): boolean {
  const holdsIndexes = registry.indexesOf(name)?.companion === name
  return (machine === 'kv' || machine === 'log') && application === undefined && !holdsIndexes
}

/** Undefined if a record that does not fit must fail the queries that read its column. */
export const misfitHandlerOf = ({ onMisfit, onProblem }: Source): Source['onMisfit'] => onMisfit ?? onProblem

const misfitsOf = ({ onMisfit, onProblem }: Source): TableLayout['misfits'] =>
  onMisfit !== undefined ? 'kept' : onProblem !== undefined ? 'skipped' : undefined

export function definitionsOf({ context, namespaces }: Source): NamespaceDefinition[] {
  return namespaces.map((name) => context.view.current.registry.namespace(name)!)
}

export function layoutsOf(source: Source): TableLayout[] {
  return definitionsOf(source).map(({ name, machine }) => ({
    namespace: name,
    isLog: machine === 'log',
    columns: source.columns.get(name)!,
    misfits: misfitsOf(source),
  }))
}

export function notGranted(namespace: string): PolicyError {
  const message = `No grant allows this client to read ${namespace}; ask an operator for one.`
  return new PolicyError('ERR_POLICY_READ', message, { details: { namespace, reason: 'grant' } })
}

/** Everything that changes the rows without a command in their namespaces. When it changes, the view loads again. */
export function basisOf(source: Source): string {
  const { view, reader, self } = source.context
  const { registry, policy, batchRecord } = view.current
  return JSON.stringify({
    layoutVersion,
    cluster: toHex(registry.cluster),
    // A restore repeats erasures in the first leaf of a new origin.
    origin: policy.origin,
    restoredGroups: restoredGroupsOf(view.logs.root.view),
    erasesAtOnce: registry.rulesVersion >= erasureEndsBatchSince,
    client: self && toHex(self),
    schema: source.schema,
    cutsText: source.cutsText,
    misfits: misfitsOf(source),
    // The runtime's tables divide the words of a text index.
    unicode:
      [...source.columns.values()].some((columns) => columns.some(({ isSearched }) => isSearched)) &&
      process.versions['unicode'],
    namespaces: definitionsOf(source).map(({ name, machine, keyset, ordered, retention }) => ({
      name,
      columns: source.columns.get(name),
      mayRead: registry.mayRead(self, name, batchRecord.logTime),
      nameKey: machine === 'kv' && ordered !== true ? reader.names.versionsOf(name).current : undefined,
      keepMs: machine === 'log' ? retention?.keepMs : undefined,
      destroyedKeys: [...registry.keyset(keyset)!.versions.values()].filter(({ end }) => end === keyEnds.destroyed)
        .length,
    })),
  })
}

/** The basis is computed for each query, so each key event is read only once. */
const counted = new WeakMap<RegistryView, { events: number; restores: number }>()

function restoredGroupsOf(view: RegistryView): number {
  // Event 0 is the genesis.
  const count = counted.get(view) ?? { events: 1, restores: 0 }
  counted.set(view, count)
  for (; count.events < view.events.length; count.events++) {
    if (decodeKeyEvent(view.events[count.events]!).event.operation.type === 'restoreGroup') count.restores++
  }
  return count.restores
}
