/** Plans namespaces, their retention, their term and their indexes. A cluster that has them all loads no code of the operator. */
import type { Cipherlog } from '@cipherlog/client'
import { minutesOrMonths } from '@cipherlog/common/units'
import { CipherlogError, spellDuration, toHex } from '@cipherlog/core'
import type { IndexReport } from '@cipherlog/operator'
import { requireSame, shapeOf } from '@cipherlog/operator/schema'
import { attributionsSince, describeTerm, shownName } from '@cipherlog/registry'
import type { CheckedNamespace, CheckedSchema } from '../schema/define-schema.ts'
import { allows } from '../schema/rights.ts'
import { planDeclaration } from './declarations.ts'
import { impossible, type Task, type Tasks } from './step.ts'

const importAccess = () => import('@cipherlog/operator/access')

export async function planNamespace(log: Cipherlog, declared: CheckedNamespace, plan: Tasks): Promise<void> {
  const { wanted, keep } = declared
  const target = wanted.name
  const existing = log.view.current.registry.namespace(target)
  try {
    const { rulesVersion } = log.view.current.registry
    if (declared.attributed === true && rulesVersion < attributionsSince)
      throw new RangeError(
        `rules ${rulesVersion} take no attributed writes; raise them with \`cipherlog cluster rules ${attributionsSince}\``,
      )
    if (existing === undefined) return void plan.steps.push(await planCreation(log, declared, plan))
    const [term, wantedTerm] = [existing.permanentMs, wanted.permanentMs]
    requireSame(existing, { ...wanted, retention: existing.retention, permanentMs: wantedTerm && (term ?? wantedTerm) })
    const [before, after] = [existing.retention?.keepMs, wanted.retention?.keepMs]
    const changesRetention = before !== after && keep !== undefined
    if (before !== after && keep === undefined) plan.undeclared.push({ kind: 'retention', target })
    if (changesRetention) refuseMinutes(keep)
    if (changesRetention || term !== wantedTerm) {
      const { retention } = changesRetention ? wanted : existing
      const permanentMs = term && Math.max(term, wantedTerm!)
      await (await importAccess()).checkNewNamespace(log, { ...wanted, retention, permanentMs })
    }
    // A longer term may need the longer retention.
    if (changesRetention) plan.steps.push(planRetention(target, before, after))
    if (term !== wantedTerm) plan.steps.push(planTerm(log, target, term!, wantedTerm!))
  } catch (error) {
    plan.steps.push(impossible(existing ? 'change-namespace' : 'create-namespace', target, error))
  }
}

function planRetention(target: string, before: number | undefined, after: number | undefined): Task {
  const isShorter = (after ?? Infinity) < (before ?? Infinity)
  return {
    action: 'set-retention',
    target,
    risk: isShorter ? 'destructive' : 'safe',
    message: `Change the retention of ${target} from ${retentionText(before)} to ${retentionText(after)}.${isShorter ? ' Older content is dropped permanently.' : ''}`,
    run: (operator, options) => operator.setRetention(target, after, options),
    ...(isShorter && { removal: {} }),
  }
}

/** The schema of the previous version has the shorter term, and must still apply after an extension. */
function planTerm({ clock }: Cipherlog, target: string, before: number, after: number): Task {
  const step = { action: 'extend-permanence', target } as const
  if (after < before) {
    const message = `The term of ${target} is ${spellDuration(before)}, and nobody can shorten it to ${spellDuration(after)}. Declare the present term.`
    return { ...step, risk: 'manual', message }
  }
  return {
    ...step,
    risk: 'permanent',
    message: `Extend the term of ${target} from ${spellDuration(before)}. ${describeTerm(target, after, clock.now())}`,
    run: (operator, options) => operator.extendPermanence(target, after, options),
  }
}

/** A schema that only repeats the present retention stays valid. @throws RangeError */
function refuseMinutes(keep: string): void {
  const doubt = minutesOrMonths(keep)
  if (doubt !== undefined) throw new RangeError(`the retention ${doubt}`)
}

const retentionText = (keepMs: number | undefined): string =>
  keepMs === undefined ? 'all' : keepMs === 0 ? 'newest' : spellDuration(keepMs)

async function planCreation(log: Cipherlog, declared: CheckedNamespace, { steps }: Tasks): Promise<Task> {
  const { machine, wanted, keep = 'all', ordered } = declared
  const step = { action: 'create-namespace', target: wanted.name } as const
  if (machine === 'poll') {
    return {
      ...step,
      risk: 'manual',
      message: `Create the poll ${wanted.name} with \`cipherlog polls create\`, once its trustees have made a key.`,
    }
  }
  refuseMinutes(keep)
  const planned = steps.flatMap(({ circuit }) => circuit ?? [])
  await (await importAccess()).checkNewNamespace(log, wanted, log.view.current.registry, planned)
  const declaration = await planDeclaration(log, declared, { readsData: false })
  const term = wanted.permanentMs && describeTerm(wanted.name, wanted.permanentMs, log.clock.now())
  return {
    ...step,
    risk: term ? 'permanent' : 'safe',
    message: `Create the ${machine === 'statistics' ? machine : `${machine} namespace`} ${shownName(wanted.name)}${keep === 'all' ? '' : `, with the retention ${retentionText(wanted.retention?.keepMs)}`}.${ordered ? ' Servers see its names.' : ''}${term ? ` ${term}` : ''}`,
    eventsMax: declaration === undefined ? 3 : 4,
    async run(operator, options, warn) {
      const created = await operator.ensureNamespace(wanted, options)
      await declaration?.run!(operator, options, warn)
      return created
    },
  }
}

/** @throws CipherlogError `ERR_KEY_MISSING`, `ERR_POLICY_READ` if the client cannot read the definitions of the indexes. */
export async function planIndexes(
  log: Cipherlog,
  schema: CheckedSchema,
  namespace: string,
  plan: Tasks,
): Promise<void> {
  const { registry } = log.view.current
  const { indexes = {} } = schema.namespaces.get(namespace)!
  // All partitions have the same indexes, and a schema may demand that a handle names one.
  const present =
    registry.indexesOf(namespace)?.definitions === undefined
      ? []
      : await log.kv(namespace, { partition: 'any' }).indexes()
  for (const name of new Set(present.map((index) => index.name))) {
    if (!Object.hasOwn(indexes, name)) plan.undeclared.push({ kind: 'index', target: `${namespace}:${name}` })
  }
  for (const [name, index] of Object.entries(indexes)) {
    const step = { target: `${namespace}:${name}`, indexed: namespace }
    const what = `index ${name} of ${namespace}`
    const named = present.filter((each) => each.name === name)
    const isDefined = named.some((each) => shapeOf(each) === shapeOf(index))
    const isReady = named.some(({ ready }) => ready)
    if (isDefined && isReady) continue
    // Duplicates can arrive after the drop, so even a scan before it could not promise that either index can be built again.
    if (isReady && index.unique) {
      const message = `The ${what} has other fields or options. A unique index cannot replace it, because one duplicate would leave you with neither. Declare the new index under another name. If no program uses the old one, you can instead run \`cipherlog indexes drop ${namespace} ${name}\`.`
      plan.steps.push({ ...step, action: 'create-index', risk: 'impossible', message })
      continue
    }
    if (named.length > 0 && !isDefined) {
      const duplicates = named.some(({ unique }) => unique) ? ' Once dropped, it no longer refuses duplicates.' : ''
      plan.steps.push({
        ...step,
        action: 'drop-index',
        risk: 'destructive',
        message: `Drop the ${what}, which has other fields or options. Its lookups fail until it is built again, and programs that declare the old index can no longer start.${duplicates}`,
        run: (operator, options) => operator.dropIndex(namespace, name, options),
      })
    }
    // A declared client reads by then if the schema lets it. Otherwise it loses its right to write only after the index is built.
    const lockedOut = (isDefined ? [] : (await importAccess()).lockedOutByIndex(log, namespace))
      .filter(({ label = '' }) => !allows(schema.clients.get(label) ?? [], namespace, 'read'))
      .map(({ id, label }) => label ?? toHex(id))
    const lockOutWriters = lockedOut.length > 0
    const hindered = isDefined ? [] : plan.steps.filter(({ writesUnopened }) => writesUnopened?.includes(namespace))
    const wait = hindered
      .map(({ target }) => ` ${target} must open the older records to keep it, so take that manual step.`)
      .join('')
    const loss = lockOutWriters
      ? ` These clients cannot read there, and so can no longer write: ${lockedOut.join(', ')}.`
      : ''
    plan.steps.push({
      ...step,
      action: 'create-index',
      risk: lockOutWriters || wait !== '' ? 'destructive' : 'safe',
      message: `${isDefined ? 'Finish' : 'Create'} the ${index.unique ? 'unique ' : ''}${what}, on ${index.fields.join(', ')}${index.ignoreCase ? ', ignoring letter case' : ''}.${loss}${wait}`,
      eventsMax: isDefined ? 0 : 1,
      run: (operator, { signal }) =>
        operator.createIndex(namespace, name, { ...index, lockOutWriters, signal }).catch(async (error: unknown) => {
          if (isDefined || !(error instanceof CipherlogError) || error.code !== 'ERR_NOT_UNIQUE') throw error
          // The unfinished index would refuse writes, even after it has left the schema again.
          await operator.dropIndex(namespace, name, { signal })
          throw droppedAgain(what, error)
        }),
    })
  }
}

/** The error of `createIndex` says that the index stays and refuses duplicates, which the drop has made untrue. */
function droppedAgain(what: string, { code, details }: CipherlogError): CipherlogError {
  const [duplicate] = details['duplicates'] as IndexReport['duplicates']
  const names = duplicate!.names.map((each) => JSON.stringify(each)).join(' and ')
  const message = `Records such as ${names} break the unique ${what}. It was dropped again, so nothing refuses further duplicates. Change or delete these records, and apply the schema again to take the remaining steps.`
  return new CipherlogError(code, message, { details })
}
