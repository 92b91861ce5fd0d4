/**
 * Orders the steps of a plan, and divides them between the phases of a deployment (docs/coding/migrations.md).
 *
 * Invariant: a step that stored data can fail comes before any removal, so that the previous version can still start after such a
 * failure. The exception is a pattern that covers a new namespace: it ends first, or its client would get the key.
 */
import type { Cipherlog } from '@cipherlog/client'
import { CipherlogError, counted } from '@cipherlog/core'
import { shownNames } from '@cipherlog/registry'
import type { DataOptions, DataReport } from '../data/check-data.ts'
import type { CheckedNamespace, CheckedSchema } from '../schema/define-schema.ts'
import { listOf, type Task } from './step.ts'

export type Phase = 'before' | 'after'

export interface Deployment extends Pick<DataOptions, 'onProgress'> {
  readonly log: Cipherlog
  readonly schema: CheckedSchema
  readonly phase: Phase | undefined
  /** Undefined if the data is not checked. */
  readonly data: DataReport | undefined
  readonly expireExisting: boolean
}

export function arrange(tasks: readonly Task[], deployment: Deployment): { steps: Task[]; later: Task[] } {
  const { phase } = deployment
  const backfills =
    phase === undefined
      ? []
      : [...planBackfills(deployment), ...planExpiries(deployment), ...planFileChecks(deployment)]
  const created = tasks.flatMap(({ action, target }) => (action === 'create-namespace' ? [target] : []))
  const indexed = tasks.flatMap((task) => task.indexed ?? [])
  // Otherwise no step depends on the data or needs a new right, and each client gets its keys after its grants.
  if (phase !== 'before' && created.length + indexed.length + backfills.length === 0)
    return { steps: [...tasks], later: [] }
  const [early, indexes, removals] = [new Array<Task>(), new Array<Task>(), new Array<Task>()]
  for (const task of tasks) {
    const { parts, endsReading = () => false } = task.removal ?? {}
    const opened = created.filter(endsReading)
    if (task.removal === undefined) (task.indexed === undefined ? early : indexes).push(judgeIndex(task, deployment))
    else if (phase === 'before' && opened.length > 0) {
      const message = `The client ${task.target} keeps its pattern until --after, and would get the key of the new namespace ${shownNames(opened)}. Narrow the pattern in one release, and add the namespace in the next.`
      early.push(refused(task, message))
    } else if (opened.length > 0) early.push(task)
    else if (parts === undefined) removals.push(task)
    else {
      if (parts[0] !== undefined) early.push(parts[0])
      removals.push(parts[1])
    }
  }
  if (phase !== 'before') return { steps: [...early, ...backfills, ...indexes, ...removals], later: [] }
  const onlyAdding = (task: Task): Task =>
    task.risk === 'destructive'
      ? refused(
          task,
          `${task.message} --before takes no destructive step, so give this one a release of its own, without --before.`,
        )
      : task
  return { steps: [...early, ...indexes].map(onlyAdding), later: [...backfills, ...removals] }
}

const refused = ({ action, target }: Task, message: string): Task => ({ action, target, risk: 'impossible', message })

/** An index on a field that old records lack would be ready, miss those records, and let their unique values be taken. */
function judgeIndex(task: Task, { log, schema, phase, data }: Deployment): Task {
  const { action, target, indexed: namespace = '' } = task
  const exists = log.view.current.registry.namespace(namespace) !== undefined
  if (action !== 'create-index' || !exists || schema.namespaces.get(namespace)!.backfill === undefined) return task
  const index = target.slice(namespace.length + 1)
  const inTwoReleases = 'Run the backfill in one release, and add the index in the next'
  const advice = `Until then it would miss the old records. ${inTwoReleases}${phase === undefined ? ', or take both steps with `apply --after`' : ''}.`
  if (data === undefined)
    return refused(
      task,
      `The data was not checked, so the index ${index} of ${namespace} may depend on the backfill. ${advice}`,
    )
  const awaits = data.namespaces.some((each) => each.namespace === namespace && each.awaitingIndexes.includes(index))
  return phase !== 'after' && awaits
    ? refused(task, `The index ${index} of ${namespace} is on a field that awaits the backfill. ${advice}`)
    : task
}

function planBackfills(deployment: Deployment): Task[] {
  const { log, schema, data } = deployment
  return [...schema.namespaces].flatMap(([target, declared]): Task[] => {
    if (declared.backfill === undefined || log.view.current.registry.namespace(target) === undefined) return []
    const step = { action: 'backfill', target, eventsMax: 0 } as const
    if (data === undefined) {
      const message = `Rewrite the records of ${target} with backfill() in a program that may read and write them. That must have finished before you consent to any removal.`
      return [{ ...step, risk: 'manual', message }]
    }
    const { pending = 0 } = data.namespaces.find(({ namespace }) => namespace === target) ?? {}
    if (pending === 0) return []
    const message = `Rewrite ${counted(pending, 'record')} of ${target} with its backfill. The old version must have stopped, and may be unable to read the result. Consumers get each record again, with this client as its writer and a new position.`
    return [{ ...step, risk: 'destructive', message, run: backfilling(deployment, declared) }]
  })
}

const lackingExpiry = (data: Deployment['data'], of: '' | 'files') =>
  data!.warnings.filter(({ kind, about }) => kind === 'expiry-missing' && about === of)

function planExpiries({ log, schema, data, expireExisting, onProgress }: Deployment): Task[] {
  if (!expireExisting) return []
  return lackingExpiry(data, '').map(({ namespace: target, count }) => ({
    action: 'expire-existing',
    target,
    risk: 'destructive',
    eventsMax: 0,
    message: `Give the declared expiry to ${counted(count, 'record')} of ${target} without one, including any that should last for ever. Consumers get each record again, with this client as its writer and a new position.`,
    async run(_, { signal }) {
      const { expireAll } = await import('../data/backfill.ts')
      const { problems } = await expireAll(log, schema, target, { signal, onProgress })
      if (problems.length > 0) throw dataError(`Some records of ${target} have not got their expiry`, problems)
    },
  }))
}

/** A stored file cannot be given an expiry, so this step writes nothing. It fails if a file has none. */
function planFileChecks({ log, schema, data, expireExisting, onProgress }: Deployment): Task[] {
  return [...schema.namespaces].flatMap(([target, { machine, expiresIn }]): Task[] => {
    if (!expireExisting || expiresIn === undefined) return []
    if (machine !== 'files' && !lackingExpiry(data, 'files').some(({ namespace }) => namespace === target)) return []
    if (log.view.current.registry.namespace(target) === undefined) return []
    const run: Task['run'] = async (_, { signal }) => {
      const { findLastingFiles } = await import('../data/check-data.ts')
      const { problems, warnings } = await findLastingFiles(log, target, { signal, onProgress })
      const found = [...problems, ...warnings]
      if (found.length > 0) throw dataError(`Some files of ${target} cannot get their expiry`, found)
    }
    const message = `Read ${target}, to check that each of its files has an expiry.`
    return [{ action: 'expire-existing', target, risk: 'safe', eventsMax: 0, message, run }]
  })
}

function backfilling({ log, schema, onProgress }: Deployment, declared: CheckedNamespace): Task['run'] {
  const { name } = declared.wanted
  return async (_, { signal }, warn) => {
    const [{ rewriteAll }, { checkNamespaces }] = await Promise.all([
      import('../data/backfill.ts'),
      import('../data/check-data.ts'),
    ])
    const { problems, warnings } = await rewriteAll(log, schema, name, { signal, onProgress })
    for (const { kind, message } of warnings) warn({ code: kind, severity: 'warning', message })
    const stopped = `so the steps after the backfill of ${name} were not taken`
    if (problems.length > 0) throw dataError(`Some records were not rewritten, ${stopped}`, problems)
    const after = await checkNamespaces(log, [declared], { signal, onProgress })
    const { pending } = after.namespaces[0]!
    if (pending > 0) {
      const message = `${counted(pending, 'record')} got the old form again, ${stopped}. Stop the old version, make sure that the new one writes the new form, and run this again.`
      throw new CipherlogError('ERR_SCHEMA_DATA', message, { details: { problems: after.problems, pending } })
    }
    if (after.problems.length > 0) throw dataError(`The data no longer fits the schema, ${stopped}`, after.problems)
  }
}

/** The problems of the first check that stop a phase. The phase `after` repairs some itself. */
export const obstaclesOf = (phase: Phase | undefined, data: DataReport | undefined): DataReport['problems'] =>
  data?.problems.filter(({ kind }) => phase !== 'after' || kind !== 'misfit-until-backfill') ?? []

export const dataError = (start: string, problems: DataReport['problems']): CipherlogError =>
  new CipherlogError('ERR_SCHEMA_DATA', `${start}:${listOf(problems)}`, { details: { problems } })
