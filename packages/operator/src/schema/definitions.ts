/** Creates a namespace from its whole definition, and changes its retention and its term. */
import {
  defaultCircuit,
  logTimeOf,
  requireRules,
  requireRulesForWrites,
  type EventSender,
  type LogView,
} from '@cipherlog/client/internal'
import type { NamespaceDefinition } from '@cipherlog/format'
import { allowsKey, permanentLogsSince, shownName } from '@cipherlog/registry'
import { nameOfClient } from '@cipherlog/registry/access'
import { checkArgument } from '@cipherlog/value/arguments'
import { judgeCircuits, warningOf } from '../access/findings.ts'
import { KeyOpensMoreError } from '../access/grant-warnings.ts'
import { namespacesOf } from '../kit/coverage.ts'
import { isOnLog, onlyCopyInPermanentLog } from '../kit/only-copies.ts'
import type { AppliedEvent, Operator, WaitOptions } from '../operator.ts'
import { isAmong, localReaders } from '../reader-keys.ts'
import { usualReadPolicy } from './compare.ts'
import { requireFreeName } from './statistics.ts'

type Given = Parameters<Operator['createNamespace']>[0]

/** As {@link Operator.createNamespace}. */
export async function createNamespace(
  events: EventSender,
  given: Given,
  { force, ...options }: WaitOptions & { readonly force?: boolean | undefined },
): Promise<AppliedEvent> {
  await requireRulesForNamespace(events.log.view, given)
  let definition!: NamespaceDefinition
  const event = await events.submit(async () => {
    definition = await withDefaults(events, given)
    requireFreeName(events.registry, definition)
    if (definition.permanentMs !== undefined) await requireRecoverable(events, definition)
    if (force !== true) await requireGrantedReaders(events, definition)
    return { type: 'createNamespace', ...definition }
  }, options)
  events.warn(...judgeCircuits(events.registry, [definition]).map(warningOf))
  return event
}

/** @throws PolicyError `ERR_POLICY_RULES` */
export function requireRulesForNamespace(view: LogView, { permanentMs }: Pick<Given, 'permanentMs'>): Promise<void> {
  if (permanentMs === undefined) return requireRulesForWrites(view, 'new namespaces')
  return requireRules(view, permanentLogsSince, 'permanent logs')
}

/** As {@link Operator.extendPermanence}. */
export async function extendPermanence(
  events: EventSender,
  namespace: string,
  permanentMs: number,
  options: WaitOptions,
): Promise<AppliedEvent> {
  checkArgument('the namespace', namespace, 'string')
  checkArgument('the term, in milliseconds,', permanentMs, 'number')
  await requireRulesForNamespace(events.log.view, { permanentMs })
  return events.submit({ type: 'extendPermanence', namespace, permanentMs }, options)
}

async function requireRecoverable(events: EventSender, { name, keyset }: NamespaceDefinition): Promise<void> {
  const { versions } = await events.keyset(keyset)
  if (versions.values().every(({ version }) => isOnLog(version))) return
  throw onlyCopyInPermanentLog(name, 'This keyset has such a version; leave it out, so that the log gets a new one.')
}

/** The readers of a keyset that serves no namespace yet were chosen for the first one. The creator has named the keyset itself. */
async function requireGrantedReaders(events: EventSender, { name, keyset, poll }: NamespaceDefinition): Promise<void> {
  const { log } = events
  await log.view.fresh()
  const { registry } = events
  if (poll !== undefined || registry.namespace(name) !== undefined || namespacesOf(registry, keyset).length === 0)
    return
  const readers = [...registry.keyset(keyset)!.readers.values()].filter(
    (reader) => localReaders([log.keyring], log.cluster, [reader]).length === 0,
  )
  const others = registry
    .clients()
    .filter(({ reader }) => reader !== undefined && isAmong(readers, reader))
    .filter(({ grants, revoked }) => revoked !== undefined || !allowsKey(registry, grants, name, logTimeOf(log)))
  if (others.length === 0) return
  throw new KeyOpensMoreError(
    `that keyset would open ${shownName(name)} to ${others.map(nameOfClient).join(', ')}, who may not read it`,
  )
}

async function withDefaults(events: EventSender, given: Given): Promise<NamespaceDefinition> {
  const definition = { ...given, readPolicy: given.readPolicy ?? usualReadPolicy(given) }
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
