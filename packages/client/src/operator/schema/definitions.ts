/** Creates a namespace from its whole definition, and changes its retention. */
import { readPolicies, type NamespaceDefinition } from '@cipherlog/format'
import { defaultCircuit, requireRulesForWrites } from '../../verify/namespaces.ts'
import { judgeCircuits, warningOf } from '../access/findings.ts'
import { coveredByHash } from '../access/grant-warnings.ts'
import type { EventSender } from '../event-sender.ts'
import type { AppliedEvent, Operator, WaitOptions } from '../operator.ts'
import { requireFreeName } from './statistics.ts'

type Given = Parameters<Operator['createNamespace']>[0]

/** As {@link Operator.createNamespace}. */
export async function createNamespace(events: EventSender, given: Given, options: WaitOptions): Promise<AppliedEvent> {
  await requireRulesForWrites(events.log.view, 'new namespaces')
  let definition!: NamespaceDefinition
  const event = await events.submit(async () => {
    definition = await withDefaults(events, given)
    requireFreeName(events.registry, definition)
    return { type: 'createNamespace', ...definition }
  }, options)
  events.warn(...judgeCircuits(events.registry, [definition]).map(warningOf))
  const grants = events.registry.clients().flatMap((client) => (client.revoked === undefined ? client.grants : []))
  events.warn(...coveredByHash(definition, grants))
  return event
}

async function withDefaults(events: EventSender, given: Given): Promise<NamespaceDefinition> {
  const definition = { readPolicy: readPolicies.public, ...given }
  const { application, circuit, machine } = definition
  if (application !== undefined && application.isolated === undefined) {
    return { ...definition, application: { ...application, isolated: true } }
  }
  if (circuit !== undefined || !['counter', 'tally'].includes(machine)) return definition
  return { ...definition, circuit: await defaultCircuit(events.log.view) }
}

/** As {@link Operator.setRetention}. */
export async function setRetention(
  events: EventSender,
  namespace: string,
  keepMs: number | undefined,
  options: WaitOptions,
): Promise<AppliedEvent> {
  let shortensLog = false
  const event = await events.submit(async () => {
    await events.log.view.fresh()
    const before = events.registry.namespace(namespace)
    shortensLog = before?.machine === 'log' && (keepMs ?? Infinity) < (before.retention?.keepMs ?? Infinity)
    return { type: 'setRetention', namespace, retention: keepMs === undefined ? {} : { keepMs } }
  }, options)
  if (shortensLog) {
    events.warn({
      code: 'machine-needs-snapshot',
      severity: 'warning',
      message: `If an application replicates a machine in ${namespace}, that machine now needs a snapshot of all older commands. Unless it runs with snapshots, or its last instance was closed by release 0.4.0 or later, undo this at once, and start an instance with snapshots first.`,
    })
  }
  return event
}
