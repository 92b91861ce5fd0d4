/**
 * Takes the steps of a plan.
 *
 * Invariant: nothing is changed if one step is impossible or lacks consent. The safe steps alone could give the key of a new
 * namespace to a client whose grant the schema takes away.
 */
import type { Cipherlog, Warning } from '@cipherlog/client'
import { CipherlogError, emitWarning } from '@cipherlog/core'
import { requestedEventsMax } from '@cipherlog/format/signing-request'
import type { Operator, OperatorOptions } from '@cipherlog/operator'
import { checkOptions, requireRulesForWrites, type OptionKinds } from '@cipherlog/operator/schema'
import { checkSchema, type CheckedSchema } from '../schema/define-schema.ts'
import type { Schema } from '../schema/types.ts'
import { dataError, obstaclesOf } from './phases.ts'
import { findNewerRegistry, planOptionKinds, planPhase, planTasks, type PlanOptions } from './plan.ts'
import { listOf, rewritesRecords, stepOf, type Plan, type Step, type Task } from './step.ts'

export interface ApplyOptions extends PlanOptions, OperatorOptions {
  /** Consents to all destructive steps, or only to those of a plan that somebody has reviewed. */
  readonly allowDestructive?: boolean | readonly Step[] | undefined
  /** The logs whose term may be set or extended. That cannot be undone, so `allowDestructive` does not imply it. */
  readonly permanent?: readonly string[] | undefined
  /** Returns a signing request instead of sending key events. Once it is submitted, repeat the call until it returns none. */
  readonly draft?: boolean | undefined
  /** Called before each step. */
  readonly onStep?: ((step: Step) => void) | undefined
}

/** The result of {@link applySchema}. `steps` has those that were taken or drafted. */
export interface AppliedSchema extends Plan {
  /** The manual steps, and those that must wait for the request. */
  readonly left: readonly Step[]
  /** The text for `signRequest`. */
  readonly request: string | undefined
  readonly warnings: readonly Warning[]
}

const applyOptionKinds: OptionKinds<ApplyOptions> = {
  ...planOptionKinds,
  signers: ['Array'],
  onWarning: ['function'],
  allowDestructive: ['boolean', 'Array'],
  permanent: ['Array'],
  draft: ['boolean'],
  onStep: ['function'],
}

/**
 * Brings a cluster in line with a schema. Whatever the schema does not declare stays. If the call ends early, repeat it.
 * @param log - a connection with an operator's keyring, which becomes a reader of new namespaces.
 * @throws CipherlogError `ERR_SCHEMA_CONFLICT`, `ERR_SCHEMA_CONSENT` with `details.steps`, before anything is changed.
 * @throws PolicyError `ERR_POLICY_RULES` under rules 1 to 4, unless there is nothing to change.
 * @throws CipherlogError `ERR_SCHEMA_DATA` in a phase, before any removal; `ERR_SCHEMA_MISSING` at the end of the phase `before`,
 *   while a declared reader cannot open older data; otherwise as the calls of `Operator`.
 */
export async function applySchema(log: Cipherlog, schema: Schema, options: ApplyOptions = {}): Promise<AppliedSchema> {
  checkOptions('applySchema', options, applyOptionKinds)
  const { phase, allowDestructive = false, signers, signal, draft = false, onWarning = emitUnlessInfo } = options
  if (phase === 'before' && allowDestructive !== false)
    throw new TypeError('the phase before takes no destructive step; leave out allowDestructive')
  const checked = checkSchema(schema)
  const { permanent = [] } = options
  const stray = permanent.findIndex((name) => checked.namespaces.get(name)?.permanent === undefined)
  if (stray !== -1) throw new RangeError(`the schema has no permanent log ${permanent[stray]}; check the name`)
  const { steps, undeclared, ofPhase } = await planPhase(log, checked, options)
  if (steps.length > 0) await requireRulesForWrites(log.view, 'changes of a schema')
  const obstacles = obstaclesOf(phase, ofPhase.data)
  if (obstacles.length > 0)
    throw dataError('The stored data does not fit the schema, so nothing was changed', obstacles)
  const expiring = options.expireExisting === true ? ' --expire-existing' : ''
  requireApplicable(steps, { destructive: allowDestructive, permanent }, phase ? ` --${phase}${expiring}` : '')

  const warnings: Warning[] = []
  const warn = (warning: Warning): void => {
    // The plan has a step for older data.
    if (warning.code === 'older-data-closed' || warnings.some(({ message }) => message === warning.message)) return
    warnings.push(warning)
    onWarning(warning)
  }
  for (const { kind, message } of ofPhase.data?.warnings ?? [])
    if (kind !== 'expiry-missing' || options.expireExisting !== true) warn({ code: kind, severity: 'warning', message })
  const { Operator } = await import('@cipherlog/operator')
  const operator = new Operator(log, { signers, onWarning: warn })
  const take = (tasks: readonly Task[], outer: Operator) =>
    Operator.asOneCall(outer, 'The keyring', async (each) => {
      for (const task of tasks) {
        options.onStep?.(stepOf(task))
        await task.run!(each, { signal }, warn)
      }
    })
  const due = steps.filter(({ run }) => run !== undefined)
  const taken: Task[] = []
  let request: string | undefined
  for (const stage of draft ? stagesOf(due) : [due]) {
    const drafted = draft ? draftable(stage) : []
    if (drafted.length > 0) request = await operator.draft((each) => take(drafted, each), { signal })
    else await take(stage, operator)
    taken.push(...(drafted.length > 0 ? drafted : stage))
    if (request !== undefined) break
  }
  if (request === undefined) {
    for (const warning of (await operator.checkAccess({ signal })).warnings) warn(warning)
    if (phase === 'before') await requireOlderData(log, checked, options)
  }
  const left = steps.filter((step) => !taken.includes(step))
  return { steps: taken.map(stepOf), left: left.map(stepOf), undeclared, ...ofPhase, request, warnings }
}

/** The new version would start, and fail at its first list, view or lookup there. */
async function requireOlderData(log: Cipherlog, schema: CheckedSchema, options: PlanOptions): Promise<void> {
  await findNewerRegistry(log)
  const closed = (await planTasks(log, schema, options)).steps.filter(({ action }) => action === 'give-older-keys')
  if (closed.length === 0) return
  const message = `The additions are made, but do not deploy yet:${listOf(closed)}\nAfterwards run this again.`
  throw new CipherlogError('ERR_SCHEMA_MISSING', message, { details: { steps: closed.map(stepOf) } })
}

/** A signing request must not carry a step past a backfill or the upload of a circuit, nor a removal past the build of an index. */
function stagesOf(due: readonly Task[]): Task[][] {
  const stages: Task[][] = [[]]
  for (const [i, task] of due.entries()) {
    const before = due[i - 1]
    const isBesideBackfill = rewritesRecords(task) || (before !== undefined && rewritesRecords(before))
    const isAfterCircuits = before?.action === 'register-circuit' && task.action !== before.action
    if (isBesideBackfill || isAfterCircuits || (task.removal !== undefined && before?.indexed !== undefined))
      stages.push([])
    stages.at(-1)!.push(task)
  }
  return stages
}

export function emitUnlessInfo(warning: Warning): void {
  if (warning.severity === 'warning') emitWarning(warning)
}

/** A change of indexes stores definitions in its namespace, so all that comes before it there must be on the log. */
function draftable(due: readonly Task[]): Task[] {
  const signed = due.filter(({ eventsMax }) => eventsMax !== 0)
  const others = signed.filter(({ indexed }) => indexed === undefined)
  const isFirstOfNamespace = (task: Task) => task === signed.find(({ indexed }) => indexed === task.indexed)
  const ready = others.length > 0 ? others : signed.filter(isFirstOfNamespace)
  let events = 0
  return ready.filter(({ eventsMax = 1 }, i) => (events += eventsMax) <= requestedEventsMax || i === 0)
}

interface Consent {
  readonly destructive: boolean | readonly Step[]
  readonly permanent: readonly string[]
}

function requireApplicable(steps: readonly Task[], { destructive: consent, permanent }: Consent, flag: string): void {
  const impossible = steps.filter(({ risk }) => risk === 'impossible')
  if (impossible.length > 0) {
    const message = `The cluster cannot have this schema, so nothing was changed:${listOf(impossible)}\nResolve that, or change the schema.`
    throw new CipherlogError('ERR_SCHEMA_CONFLICT', message, { details: { steps: impossible.map(stepOf) } })
  }
  // The count of a backfill changes while the service writes.
  const nameOf = (step: Step) => (rewritesRecords(step) ? `${step.action} ${step.target}` : step.message)
  const isAllowed = (step: Step) =>
    typeof consent === 'boolean' ? consent : consent.some((each) => nameOf(each) === nameOf(step))
  const refused = steps.filter((step) =>
    step.risk === 'permanent' ? !permanent.includes(step.target) : step.risk === 'destructive' && !isAllowed(step),
  )
  if (refused.length === 0) return
  const terms = steps.flatMap(({ risk, target }) => (risk === 'permanent' ? ` --permanent ${target}` : []))
  const isDestructive = steps.some(({ risk }) => risk === 'destructive')
  const names = [...(isDestructive ? ['`allowDestructive`'] : []), ...(terms.length > 0 ? ['`permanent`'] : [])]
  const message = `The schema has steps that need consent, so nothing was changed:${listOf(refused)}\nTo take them, run \`cipherlog apply FILE${flag}${isDestructive ? ' --yes' : ''}${terms.join('')}\` with a file that exports the schema (${names.join(' and ')} of \`applySchema\`).`
  throw new CipherlogError('ERR_SCHEMA_CONSENT', message, { details: { steps: refused.map(stepOf) } })
}
