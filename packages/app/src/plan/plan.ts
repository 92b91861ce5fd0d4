/**
 * Compares a schema with a cluster.
 *
 * Invariant: a plan follows from the log and the given keyrings alone, so the plan after an interruption has what is left.
 */
import type { Cipherlog, Keyring } from '@cipherlog/client'
import { toHex } from '@cipherlog/core'
import { checkArgument, checkOptions, type OptionKinds } from '@cipherlog/operator/schema'
import type { DataOptions, DataReport } from '../data/check-data.ts'
import { checkSchema, grantsOfClient, type CheckedSchema } from '../schema/define-schema.ts'
import { findBlindIndexes } from '../schema/index-fields.ts'
import type { Schema } from '../schema/types.ts'
import { planCircuits } from './circuits.ts'
import { planDeclaration } from './declarations.ts'
import { planIndexes, planNamespace } from './namespaces.ts'
import { arrange, type Phase } from './phases.ts'
import { stepOf, type Plan, type Task, type Tasks } from './step.ts'

export interface PlanOptions extends Pick<DataOptions, 'onProgress'> {
  /** The keyrings of declared clients. A new client is added only if it has one here, which may be empty, and which gets its keys. */
  readonly keyrings?: Readonly<Record<string, Keyring>> | undefined
  /**
   * The part of a deployment. `before` only adds, so that both versions can run. `after` runs the backfills, and removes what only
   * the old version needs. Each first checks the stored values. Default: all steps but the backfills.
   */
  readonly phase?: Phase | undefined
  /** In a phase: false leaves out the check and the backfills. The `data` of a plan saves a second check. */
  readonly data?: false | DataReport | undefined
  /** In the phase `after`: gives the declared expiry to each value that has none, even on purpose. That step is destructive. */
  readonly expireExisting?: boolean | undefined
  readonly signal?: AbortSignal | undefined
}

export const planOptionKinds: OptionKinds<PlanOptions> = {
  keyrings: ['object'],
  phase: ['string'],
  data: ['boolean', 'object'],
  expireExisting: ['boolean'],
  onProgress: ['function'],
  signal: ['object'],
}

export interface PhaseTasks extends Tasks {
  readonly ofPhase: Pick<Plan, 'later' | 'data'>
}

/**
 * Returns the steps that {@link applySchema} would take, and changes nothing.
 * @param log - its client must be able to read the declared namespaces that have indexes.
 */
export async function planSchema(log: Cipherlog, schema: Schema, options: PlanOptions = {}): Promise<Plan> {
  checkOptions('planSchema', options, planOptionKinds)
  const { steps, undeclared, ofPhase } = await planPhase(log, checkSchema(schema), options)
  return { steps: steps.map(stepOf), undeclared, ...ofPhase }
}

/** Plans on the newest registry, and puts the steps in their order. */
export async function planPhase(log: Cipherlog, schema: CheckedSchema, options: PlanOptions): Promise<PhaseTasks> {
  const { phase, data: given, expireExisting = false, onProgress, signal } = options
  if (phase !== undefined && phase !== 'before' && phase !== 'after')
    throw new RangeError('phase must be before or after')
  if (given !== undefined && phase === undefined) throw new TypeError('data applies only to a phase; pass phase too')
  if (given !== undefined && given !== false && !Array.isArray(given.problems))
    throw new TypeError('data must be false, or the data of a plan')
  if (expireExisting && (phase !== 'after' || given === false))
    throw new TypeError('expireExisting applies only to the phase after, and needs its check of the data')
  await findNewerRegistry(log)
  let data = given || undefined
  if (phase !== undefined && given === undefined) {
    const { checkForPhase } = await import('../data/check-data.ts')
    data = await checkForPhase(log, [...schema.namespaces.values()], { onProgress, signal })
  }
  const { steps: tasks, undeclared } = await planTasks(log, schema, options)
  const checked = phase === undefined ? await checkForIndexes(log, schema, tasks, options) : data
  const { steps, later } = arrange(tasks, { log, schema, phase, data: checked, expireExisting, onProgress })
  return {
    steps,
    undeclared,
    ofPhase: { ...(phase === 'before' && { later: later.map(stepOf) }), ...(data && { data }) },
  }
}

/** Without a phase, records are read only where a new index may await a backfill. */
async function checkForIndexes(
  log: Cipherlog,
  { namespaces }: CheckedSchema,
  tasks: readonly Task[],
  { onProgress, signal }: PlanOptions,
): Promise<DataReport | undefined> {
  const isIndexed = (name: string) => tasks.some(({ action, indexed }) => action === 'create-index' && indexed === name)
  const filled = [...namespaces].flatMap(([name, each]) =>
    each.backfill !== undefined && isIndexed(name) ? [each] : [],
  )
  if (filled.length === 0) return undefined
  const { checkNamespaces } = await import('../data/check-data.ts')
  return checkNamespaces(log, filled, { onProgress, signal })
}

/** Asks every replica, because one may not have published the last key events yet. @returns whether there were any. */
export async function findNewerRegistry({ view }: Cipherlog): Promise<boolean> {
  const head = () => view.current.registry.head.number
  const first = head()
  for (let known = -1; known < head();) {
    const number = (known = head())
    await view.find(({ registry }) => registry.head.number > number || undefined)
  }
  return head() > first
}

/** Plans on the registry as the connection knows it. */
export async function planTasks(
  log: Cipherlog,
  schema: CheckedSchema,
  { keyrings = {}, data, signal, onProgress }: PlanOptions,
): Promise<Tasks> {
  const held = new Map(Object.entries(keyrings))
  for (const [label, keyring] of held) {
    grantsOfClient(schema, label)
    checkArgument(`the keyring of ${label}`, keyring, 'object')
  }
  const plan: Tasks = { steps: [], undeclared: [] }
  // Clients come first, because the readers of a new namespace follow from the grants.
  for (const [label, grants] of schema.clients) {
    const { planClient } = await import('./clients.ts')
    plan.steps.push(...(await planClient(log, { label, grants, keyring: held.get(label) })))
  }
  // In a signing request, an invitation cannot follow a rotation.
  plan.steps.sort((a, b) => Number(b.action === 'add-client') - Number(a.action === 'add-client'))
  plan.steps.unshift(...planCircuits(log, schema))
  for (const declared of schema.namespaces.values()) await planNamespace(log, declared, plan)
  // Only here, because no program needs a declaration to start. The creation of a namespace includes its own.
  for (const [name, declared] of schema.namespaces) {
    const step =
      log.view.current.registry.namespace(name) &&
      (await planDeclaration(log, declared, { readsData: data !== false, signal, onProgress }))
    if (step !== undefined) plan.steps.push(step)
  }
  for (const name of schema.namespaces.keys()) await planIndexes(log, schema, name, plan)
  // Only here, because a program with a secret must start whatever its indexes are.
  for (const [name, declared] of schema.namespaces) {
    for (const { index, message } of findBlindIndexes(declared)) {
      const target = `${name}:${index}`
      const others = plan.steps.filter((step) => step.indexed === undefined || step.target !== target)
      const refusal = `The index ${index} of ${name} is refused. ${message}`
      plan.steps.splice(0, Infinity, ...others, {
        action: 'create-index',
        target,
        risk: 'impossible',
        message: refusal,
      })
    }
  }

  const { registry } = log.view.current
  for (const { name } of registry.namespaces()) {
    if (!schema.namespaces.has(name) && registry.indexesOf(name)?.companion !== name)
      plan.undeclared.push({ kind: 'namespace', target: name })
  }
  const own = log.identity && registry.client(log.identity.client)
  for (const client of registry.clients()) {
    if (client === own || client.revoked !== undefined || schema.clients.has(client.label ?? '')) continue
    plan.undeclared.push({ kind: 'client', target: client.label ?? toHex(client.id) })
  }
  return plan
}
