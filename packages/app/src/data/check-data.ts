/** Compares the stored records with a schema (docs/coding/migrations.md). It writes nothing, and it is no lock. */
import type { CallOptions, Cipherlog, Value, WatchEntry } from '@cipherlog/client'
import { callOptionKinds, isReport, isRequest, unpackProposal, withDeadline } from '@cipherlog/client/stored-data'
import { errorCode } from '@cipherlog/core'
import { checkOptions, type OptionKinds } from '@cipherlog/operator/schema'
import { resolveName, shownMachine, shownName } from '@cipherlog/registry'
import { isManifest, isPartitionOfFiles, manifestsPartition } from '@cipherlog/value/file-manifest'
import { plainKv } from '../handle.ts'
import { findNewerRegistry } from '../plan/plan.ts'
import { checkSchema, type CheckedNamespace } from '../schema/define-schema.ts'
import type { Schema } from '../schema/types.ts'
import { Findings, inLog, lacksAccess, type DataFindings, type FoundRecord } from './findings.ts'
import { NamespaceCheck } from './namespace-check.ts'

/** The progress of a check or a backfill. */
export interface DataProgress {
  readonly work: 'check' | 'backfill'
  readonly namespace: string
  /** The records that have been read so far. */
  readonly records: number
}

/** Options of `checkData` and `backfill`. `timeoutMs` limits the whole call. */
export interface DataOptions extends CallOptions {
  readonly onProgress?: ((progress: DataProgress) => void) | undefined
  /** Gets each record of each finding, with its name, so that you can correct it. */
  readonly onRecord?: ((record: FoundRecord) => void) | undefined
}

/** The result of {@link checkData}. The data fits the schema if `problems` is empty. */
export interface DataReport extends DataFindings {
  /** The existing namespaces for whose records the schema has a rule. */
  readonly namespaces: readonly {
    readonly namespace: string
    readonly records: number
    /** The records that the backfill would rewrite. */
    readonly pending: number
    /** The indexes whose entries the backfill would change. */
    readonly awaitingIndexes: readonly string[]
  }[]
}

export const dataOptionKinds: OptionKinds<DataOptions> = {
  ...callOptionKinds,
  onProgress: ['function'],
  onRecord: ['function'],
}

export const recordsPerProgress = 256
const sampledAppendsMax = 256

/** A program without the schema can store files in any `kv` namespace. A rewrite of their records would destroy them. */
export const isOfFile = ({ partition = '' }: { readonly partition?: string }): boolean => isPartitionOfFiles(partition)

const isOfManifest = ({ partition = '', value }: Pick<WatchEntry, 'partition' | 'value'>): boolean =>
  partition.startsWith(manifestsPartition('')) && isManifest(value)

/**
 * Reads every record of the declared `kv` and `log` namespaces, and reports those that do not fit the schema. The report has counts,
 * paths and positions, but no names and no values. Each value is judged as it is stored, and as the backfill would leave it. In a log, only
 * a missing key or grant is a problem, because nobody can correct an appended record. Files are not checked. The check is no lock, so a
 * duplicate that is written afterwards can still stop the build of an index.
 * @param log - any connection that can read the namespaces, such as that of the service.
 */
export async function checkData(log: Cipherlog, schema: Schema, options: DataOptions = {}): Promise<DataReport> {
  checkOptions('checkData', options, dataOptionKinds)
  const { namespaces } = checkSchema(schema)
  return withDeadline(log.clock, options, async (deadline) => {
    await findNewerRegistry(log)
    const report = await checkNamespaces(log, [...namespaces.values()], {
      signal: deadline?.signal,
      onProgress: options.onProgress,
      onRecord: options.onRecord,
    })
    // In a phase, the plan reports these. Here the data of a wrong cluster would seem to fit.
    const unread = [...namespaces].map(([name, { wanted }]) => {
      const { registry } = log.view.current
      const findings = new Findings(shownName(name))
      const present = registry.namespace(name) ?? registry.namespace(resolveName(registry, shownName(name))[0]!)
      if (present === undefined) findings.note('not-checked', 'the namespace does not exist yet', 0)
      else if (shownMachine(present) !== shownMachine(wanted)) findings.note('other-machine', shownMachine(present), 0)
      else if (present.name !== name) findings.note('other-machine', 'statistics with another declaration', 0)
      return { namespaces: [], ...findings.split() }
    })
    return joined([report, ...unread])
  })
}

const joined = (reports: readonly DataReport[]): DataReport => ({
  namespaces: reports.flatMap(({ namespaces }) => namespaces),
  problems: reports.flatMap(({ problems }) => problems),
  warnings: reports.flatMap(({ warnings }) => warnings),
})

/** Nobody can correct an appended record or a file, so neither stops a deployment. Only a missing subject there is worth a warning. */
export async function checkForPhase(
  log: Cipherlog,
  all: readonly CheckedNamespace[],
  options: Omit<DataOptions, 'timeoutMs'>,
): Promise<DataReport> {
  const whole = all.filter(({ machine, subject }) => machine === 'kv' || (machine === 'files' && subject !== undefined))
  const reports = [await checkNamespaces(log, whole, options)]
  for (const declared of all) {
    if (declared.machine === 'log' && declared.subject !== undefined)
      reports.push({ namespaces: [], problems: [], warnings: await sampleSubjects(log, declared, options.signal) })
  }
  return joined(reports)
}

/** If a subject was declared later than its log, the oldest records lack it. */
async function sampleSubjects(log: Cipherlog, declared: CheckedNamespace, signal: AbortSignal | undefined) {
  const namespace = declared.wanted.name
  const present = log.view.current.registry.namespace(namespace)
  if (present?.machine !== declared.wanted.machine) return []
  const keepMs = present.retention?.keepMs
  const since = keepMs === undefined ? undefined : Math.max(0, log.clock.now() - keepMs)
  const check = new NamespaceCheck(log, declared)
  const { entries } = await log.read({ namespace, since, limit: sampledAppendsMax, signal })
  for (const entry of entries) judgeAppend(check, entry)
  return check.findings.split(true).warnings.filter(({ kind }) => kind === 'subject-missing')
}

/**
 * Looks among all records, including replaced values, for one that lacks the subject that the schema gives it.
 * @returns `unreadable` if this client cannot tell.
 */
export async function findRecordWithoutSubject(
  log: Cipherlog,
  declared: CheckedNamespace,
  { signal, onProgress }: Pick<DataOptions, 'signal' | 'onProgress'>,
): Promise<'found' | 'unreadable' | 'none'> {
  const { machine, wanted } = declared
  const check = new NamespaceCheck(log, declared)
  let records = 0
  try {
    for await (const entry of log.watch({ namespace: wanted.name, proven: true, caughtUp: true, signal })) {
      if (entry.caughtUp === true) return 'none'
      if (++records % recordsPerProgress === 0) onProgress?.({ work: 'check', namespace: wanted.name, records })
      const { op, verdictName, problem, position, name = '', partition = '', value, subjectId } = entry
      if ((op !== 'put' && op !== 'append') || verdictName !== 'applied') continue
      if (lacksAccess(problem)) return 'unreadable'
      // A record that is erased, dropped or damaged shows nothing to anyone.
      if (problem !== undefined) continue
      if (machine === 'files' ? !isOfManifest(entry) : isOfFile(entry)) continue
      if (subjectId !== undefined) continue
      if (machine === 'log') judgeAppend(check, entry)
      else if (machine === 'files' && isManifest(value)) {
        const own = partition.slice(manifestsPartition('').length)
        check.judgeSubject({ position, name, value: value.meta!, ...(own && { partition: own }) })
      } else check.judgeSubject({ ...entry, name, value: value! })
      // The function fails on a record of an older form, which may well be about a person.
      const { findings } = check
      if (findings.has('subject-missing', machine === 'log' ? inLog : '') || findings.has('subject-fails', ''))
        return 'found'
    }
  } catch (error) {
    // The search cannot go past a lost value, and that loss must not block the declaration forever.
    if (lacksAccess(errorCode(error)) || errorCode(error) === 'ERR_VERIFY_BODY') return 'unreadable'
    throw error
  }
  // As in readAppends.
  signal?.throwIfAborted()
  log.replicas.connection()
  return 'none'
}

/** Reports each file without an expiry. Files have no list across partitions, so this also reads their parts. */
export async function findLastingFiles(
  log: Cipherlog,
  namespace: string,
  { signal, onProgress }: Pick<DataOptions, 'signal' | 'onProgress'>,
): Promise<DataFindings> {
  const findings = new Findings(namespace)
  let records = 0
  for await (const record of listAll(log, namespace, findings, signal)) {
    if (++records % recordsPerProgress === 0) onProgress?.({ work: 'check', namespace, records })
    if (isOfManifest(record) && record.expiresAt === undefined) findings.note('expiry-missing', 'files', record)
  }
  return findings.split()
}

export async function checkNamespaces(
  log: Cipherlog,
  all: readonly CheckedNamespace[],
  { signal, onProgress, onRecord }: Omit<DataOptions, 'timeoutMs'>,
): Promise<DataReport> {
  const reports: DataReport[] = []
  for (const declared of all) {
    const { machine, wanted } = declared
    const namespace = wanted.name
    if (log.view.current.registry.namespace(namespace)?.machine !== wanted.machine || !hasRules(declared)) continue
    const check = new NamespaceCheck(log, declared, onRecord)
    const report = () => onProgress?.({ work: 'check', namespace, records: check.records })
    const onRead = () => check.records % recordsPerProgress === 0 && report()
    try {
      if (machine === 'files')
        check.findings.note('not-checked', 'the subjects and the expiry of files are not read', 0)
      else await (machine === 'kv' ? readValues : readAppends)(log, namespace, check, onRead, signal)
    } catch (error) {
      if (!lacksAccess(errorCode(error))) throw error
      check.findings.note('unreadable', errorCode(error)!, 0)
    }
    report()
    check.finish()
    const { records, pending, awaitingIndexes } = check
    const namespaces = machine === 'files' ? [] : [{ namespace, records, pending, awaitingIndexes }]
    reports.push({ namespaces, ...check.findings.split(machine === 'log') })
  }
  return joined(reports)
}

function hasRules({
  machine,
  value,
  subject,
  expiresIn,
  backfill,
  partitioned,
  indexes = {},
  allColumns,
}: CheckedNamespace) {
  if ((subject ?? expiresIn) !== undefined) return true
  if (machine === 'files') return false
  return (
    (value ?? backfill) !== undefined || partitioned === true || Object.keys(indexes).length + allColumns.length > 0
  )
}

type Scan = (
  log: Cipherlog,
  namespace: string,
  check: NamespaceCheck,
  onRead: () => unknown,
  signal: AbortSignal | undefined,
) => Promise<void>

/** The list is confirmed, because one replica must not be able to hide a record. */
export const listAll = (log: Cipherlog, namespace: string, findings: Findings, signal: AbortSignal | undefined) =>
  plainKv(log, namespace).list({
    allPartitions: true,
    confirmed: true,
    onProblem: ({ position, error }) => findings.note('unreadable', error.code, { position }),
    signal,
  })

const readValues: Scan = async (log, namespace, check, onRead, signal) => {
  for await (const record of listAll(log, namespace, check.findings, signal)) {
    if (isOfManifest(record)) check.judgeExpiry(record, 'files')
    if (isOfFile(record)) continue
    for (const clash of check.judge(record)) await check.confirm(clash, signal)
    onRead()
  }
}

const readAppends: Scan = async (log, namespace, check, onRead, signal) => {
  for await (const entry of log.watch({ namespace, proven: true, caughtUp: true, signal })) {
    if (entry.caughtUp === true) return
    if (judgeAppend(check, entry)) onRead()
  }
  // A watch ends quietly when its signal aborts or its log closes, and a part of a log must not pass for the whole.
  signal?.throwIfAborted()
  log.replicas.connection()
}

/** @returns whether the entry has a record. */
function judgeAppend(check: NamespaceCheck, entry: WatchEntry): boolean {
  const { op, verdictName, problem, value, partition, position, subjectId } = entry
  if (op !== 'append' || verdictName !== 'applied' || problem === 'ERR_ERASED') return false
  if (problem !== undefined) check.findings.note('unreadable', problem, { position })
  // The validator of a replicated machine judges its commands, and not the records that wrap them.
  if (problem !== undefined || isRequest(value) || isReport(value)) return false
  const command = (unpackProposal(value)?.[2] ?? value) as Value
  check.judge({ name: '', value: command, position, ...(partition && { partition }), ...(subjectId && { subjectId }) })
  return true
}
