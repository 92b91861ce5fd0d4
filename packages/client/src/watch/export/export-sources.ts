/** Finds the records of each kind of export: the events of a log, the history of a name, and the records of a subject. */
import { CipherlogError, PolicyError, toHex } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import { appendOperation, suites, verdicts, type CommandHead } from '@cipherlog/format'
import { whyOutside, type ExportScope } from '@cipherlog/format/export-scope'
import { hasRule, numberedAppendsSince } from '@cipherlog/registry'
import { isPartitionOfFiles } from '@cipherlog/value/file-manifest'
import { composed, storedForms } from '@cipherlog/value/unicode-forms'
import { notDisclosable } from '@cipherlog/verify/disclosure/verify-disclosure'
import { envelopeAddedBy } from '../../keys/added-envelope.ts'
import type { NameScope } from '../../keys/names.ts'
import { blindedUnder } from '../../keys/subjects.ts'
import { keyMissing } from '../../model/errors.ts'
import { wrongName } from '../../model/value-problems.ts'
import { retryTransient } from '../../transport/read-retries.ts'
import { findNamespace, refreshByQuorum } from '../../trust/namespaces.ts'
import type { LogContext, StoredEntry } from '../log-entry.ts'
import { firstCursorOf } from '../proven/first-cursor.ts'
import { provenReading } from '../proven/proven-reading.ts'
import { describeRecord } from '../unreadable.ts'
import { untilTime, type ExportContext } from './log-stamps.ts'
import { NumberedEvents, type Edges, type TimeRange } from './numbered-events.ts'
import { selectedWrites } from './selected-writes.ts'
import { withReceipts, type ExportedEntry } from './with-receipts.ts'

/** What an export is of. */
export interface ExportTarget {
  readonly log: LogContext
  /** Undefined: all. */
  readonly namespaces: readonly string[] | undefined
  /** Is called once no further write can fall into the range. */
  open(log: LogContext, range: TimeRange, call: ExportCall): Promise<ExportSource>
}

export interface ExportCall {
  readonly signal: AbortSignal
  readonly isSelfContained: boolean
  readonly onSearched: (leaves: number) => void
}

export interface ExportSource {
  readonly scope: ExportScope
  /** The applied writes of the scope, in the order of each log. */
  readonly entries: AsyncIterable<ExportedEntry>
  /** Is called after the last entry. */
  readonly edges?: () => Edges
  /** By id in hex: the fixed parts of the subject's envelopes that were read so far. */
  readonly envelopes?: ReadonlyMap<string, Uint8Array>
  /** The error for an export without any record, whose name is probably misspelt. */
  readonly notFound?: () => CipherlogError
  /** Throws if the value of a record should be shown only by an explicit decision. */
  readonly requireOwn?: (entry: StoredEntry) => void
}

const withHeads = { withStored: true, needsEveryLog: true } as const

/**
 * @param scope - without a partition, all partitions are exported.
 * @param count - counts the partition, and returns the position of that command.
 */
export async function eventsTarget(
  whole: LogContext,
  scope: NameScope,
  count: (signal: AbortSignal) => Promise<string>,
): Promise<ExportTarget> {
  const { namespace } = scope
  const definition = await findNamespace(whole.view, namespace, 'log')
  if (hasRule(definition) || definition.application !== undefined)
    throw notDisclosable(namespace, "has a circuit or an application's state machine")
  const selection = scope.partition === undefined ? undefined : whole.reader.names.selectionOf(scope, undefined)
  const partitionId = selection && toHex(selection.partition)
  return {
    log: { ...whole, ...(selection && { selection }), ...withHeads },
    namespaces: [namespace],
    async open(log, range, { signal, isSelfContained }) {
      // An audit would blame the exporter for a record that one replica has left out.
      async function* proven(after?: string): AsyncGenerator<StoredEntry> {
        const rest = after === undefined ? range : { after, until: range.until }
        for await (const entry of untilTime(log, provenReading(log, [namespace]), rest, signal))
          if (entry.op === appendOperation && entry.verdict === verdicts.applied) yield entry as StoredEntry
      }
      const source = { scope: { namespace, partitionId, ...range } }
      if (!isSelfContained) return { ...source, entries: proven() }
      // The rules may have been raised just before the end of the range.
      if (selection !== undefined && log.view.current.registry.rulesVersion < numberedAppendsSince)
        await refreshByQuorum(log.view, () => log.view.logs.newestOf(namespace))
      if (selection === undefined || log.view.current.registry.rulesVersion < numberedAppendsSince)
        return { ...source, entries: withReceipts(proven(), signal) }
      const events = new NumberedEvents(log, scope, range, signal)
      return { ...source, entries: events.read(await count(signal), proven), edges: () => events.edges }
    },
  }
}

export async function historyTarget(whole: LogContext, scope: NameScope, name: string): Promise<ExportTarget> {
  const { namespace, partition } = scope
  const { view, reader, replicas } = whole
  await findNamespace(view, namespace, 'kv')
  return {
    log: { ...whole, ...withHeads, opensLater: true },
    namespaces: [namespace],
    async open(log, range, { signal, onSearched }) {
      // Another client may have replaced the name key, and written under the new one.
      await refreshByQuorum(view, () => view.logs.newestOf(namespace))
      const keys = storedForms(name).flatMap((form) => reader.names.keysOf(scope, form).map(({ key }) => toHex(key)))
      const exported = { namespace, partitionId: undefined, keys, ...range }
      const isWanted = (head: CommandHead): boolean =>
        whyOutside(exported, head, range.since, () => false) === undefined
      const reading = selectedWrites(log, { namespaces: [namespace], isWanted, onSearched })
      const first = () => firstCursorOf(log, { namespaces: [namespace] }, { signal })
      const after = await retryTransient(replicas, { signal }, first)
      async function* versions(): AsyncGenerator<StoredEntry> {
        for await (const entry of untilTime(log, reading, { after, until: range.until }, signal)) {
          const isFaulty = entry.name !== undefined && !reader.names.isKeyOf(entry, entry.name, entry.key!)
          yield isFaulty ? { ...entry, problem: wrongName(entry).code } : entry
        }
      }
      const where = partition === undefined ? namespace : `that partition of ${namespace}`
      return {
        scope: exported,
        entries: withReceipts(versions(), signal),
        notFound: () =>
          notFound(
            `The name has never had a value in ${where}`,
            ' A file has no history of this kind; export its subject.',
          ),
      }
    },
  }
}

export async function subjectTarget(
  { log: whole, keyring }: ExportContext,
  subject: string,
  namespaces: readonly string[] | undefined,
): Promise<ExportTarget> {
  const { view, reader, safeguards } = whole
  if (namespaces?.length === 0) throw new TypeError('namespaces is empty; name at least one, or leave it out for all')
  for (const namespace of namespaces ?? []) {
    const machine = (await view.find(({ registry }) => registry.namespace(namespace)))?.machine
    await findNamespace(view, namespace, machine === 'log' ? 'log' : 'kv')
  }
  return {
    log: { ...whole, ...withHeads, opensLater: true },
    namespaces,
    async open(log, range, { signal, onSearched }) {
      await refreshByQuorum(view, () => view.logs.newestOf())
      const { registry } = view.current
      for (const { version } of registry.nameKeys) reader.names.nameKey(version)
      for (const { name } of registry.namespaces().filter((each) => namespaces?.includes(each.name) ?? true))
        if (registry.nameKeys.length > 0) reader.names.nameKey(reader.names.versionsOf(name).first)
      const subjects = keyring.nameKeys(registry.cluster).map((nameKey) => toHex(blindedUnder(nameKey, subject)))
      if (subjects.length === 0) throw keyMissing('a name key of this cluster, which blinds subjects')
      const named = namespaces && [...new Set(namespaces)]
      const scope = { namespace: '', partitionId: undefined, subjects, ...(named && { namespaces: named }), ...range }
      const envelopes = new Map<string, Uint8Array>()
      // Records are selected by envelope and never by name, so that another owner's versions of a name stay out.
      const isWanted = (head: CommandHead): boolean => {
        // The id of an envelope is the hash of these bytes, so it is true even before its leaf is proven.
        if (subjects.includes(subjectIn(head) ?? ''))
          envelopes.set(toHex(labelledHash(labels.envelopeId, head.args!)), head.args!.slice())
        const isBuiltIn = registry.namespace(head.namespace)?.application === undefined
        return isBuiltIn && whyOutside(scope, head, range.since, (id) => envelopes.has(id)) === undefined
      }
      const reading = selectedWrites(log, { namespaces: named, isWanted, onSearched })
      return {
        scope,
        entries: withReceipts(untilTime(log, reading, { until: range.until }, signal), signal),
        envelopes,
        notFound: () => notFound('No record has this subject'),
        requireOwn(entry) {
          const { namespace, op, partition, name, value } = entry
          if (op !== 'put' || isPartitionOfFiles(partition ?? '')) return
          const owner = safeguards.ownerOf(namespace, { partition, name: name!, value })
          if (typeof owner === 'string' && owner !== composed(subject)) throw ofAnotherOwner(entry)
        },
      }
    },
  }
}

/** The blinded subject in hex, if the command adds an envelope that has one. */
function subjectIn(head: CommandHead): string | undefined {
  const subject = head.suite === suites.hpkeXwing ? envelopeAddedBy(head)?.subject : undefined
  return subject && toHex(subject)
}

const notFound = (what: string, advice = ''): CipherlogError =>
  new CipherlogError('ERR_NOT_FOUND', `${what}, so nothing was exported. Check its spelling.${advice}`)

function ofAnotherOwner(entry: StoredEntry): PolicyError {
  const { namespace, position } = entry
  const message = `The export stops at ${describeRecord(entry)} in ${namespace}. It is stored under this subject, but the schema gives its value to another. Read it, and choose with the option decide, or with --include or --withhold.`
  return new PolicyError('ERR_EXPORT_OWNER', message, { details: { namespace, position } })
}
