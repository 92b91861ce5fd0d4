/** Checks that a cluster and the client of a secret have what a schema needs. It changes nothing. */
import type { Cipherlog } from '@cipherlog/client'
import { CipherlogError, errorCode } from '@cipherlog/core'
import { suites, type Grant } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import { findSecret } from '@cipherlog/operator/schema'
import { shownName } from '@cipherlog/registry'
import type { Binding } from '../handle.ts'
import type { CheckedSchema } from '../schema/define-schema.ts'
import { allows, writeOperations } from '../schema/rights.ts'
import { planCircuits } from './circuits.ts'
import { planIndexes, planNamespace } from './namespaces.ts'
import { findNewerRegistry } from './plan.ts'
import { listOf, stepOf, type Step, type Tasks } from './step.ts'

const sampleMsMax = 3_000

/** @throws CipherlogError `ERR_SCHEMA_MISSING`, which names all that is lacking. */
export async function requireNeeds(log: Cipherlog, { schema, grants, warn }: Binding): Promise<void> {
  let all = await findNeeds(log, schema, grants)
  if (all.length > 0 && (await findNewerRegistry(log))) all = await findNeeds(log, schema, grants)
  const steps = all.filter(
    ({ action, risk }) => action !== 'set-retention' && !(action === 'extend-permanence' && risk === 'manual'),
  )
  if (steps.length > 0) {
    const { label = '' } = log.view.current.registry.client(log.identity!.client)!
    const undeclared = schema.clients.has(label)
      ? ''
      : ' The schema does not declare it, so without the option as it needs to read and write all namespaces.'
    const message = `The cluster or this client lacks what the schema needs:${listOf(all)}\nHave an operator run \`cipherlog apply FILE\` with a file that exports the schema.${cautionFor(all)} The secret belongs to the client ${JSON.stringify(label)}.${undeclared}`
    throw new CipherlogError('ERR_SCHEMA_MISSING', message, { details: { steps: all } })
  }
  // The instances of the previous deployment must still start after the retention or the term has changed.
  for (const step of all)
    warn({
      code: 'schema-step-left',
      severity: 'warning',
      message: `\`cipherlog apply\` has a step left: ${step.message}${cautionFor([step])}`,
    })
  for (const name of schema.namespaces.keys()) {
    if (!allows(grants, name, 'read', log.clock.now()) || !(await lacksOlderValues(log, name))) continue
    warn({
      code: 'older-data-closed',
      severity: 'warning',
      message: `This client cannot open the older values of ${name}, so lists, views and lookups there fail. Have an operator run \`cipherlog keys rewrap ${name}\`, or issue the secret of a new client.`,
    })
  }
}

/** Looks at a sample of the content keys, because a start must not wait for a scan. */
async function lacksOlderValues(log: Cipherlog, namespace: string): Promise<boolean> {
  const { registry } = log.view.current
  const keyset = registry.keyset(registry.namespace(namespace)?.keyset ?? new Uint8Array(16))
  if (keyset?.suite !== suites.hpkeXwing) return false
  const lacking: number[] = []
  for (const version of keyset.versions.values()) {
    const isOlder = version.keyEpoch < keyset.current.keyEpoch && version.activatedBy !== undefined
    if (isOlder && (version.end ?? keyEnds.decryptOnly) === keyEnds.decryptOnly)
      if ((await findSecret(log.keyring, log.cluster, keyset, version)) === undefined) lacking.push(version.keyEpoch)
  }
  if (lacking.length === 0) return false
  const { hasEnvelopesOnlyUnder, withDeadline } = await import('@cipherlog/client/stored-data')
  try {
    return await withDeadline(log.clock, { timeoutMs: sampleMsMax }, () =>
      hasEnvelopesOnlyUnder(log, keyset.id, lacking, 1),
    )
  } catch (error) {
    // A service must start while a group is down. Its reads report a missing key themselves.
    if (error instanceof CipherlogError) return false
    throw error
  }
}

/** A program cannot tell whether its schema is newer or older than the one that was applied. */
function cautionFor(steps: readonly Step[]): string {
  return steps.some(({ action, risk }) => risk === 'destructive' || risk === 'impossible' || action === 'set-grants')
    ? ' If the cluster has the schema of a newer deployment, do not apply this older one.'
    : ''
}

async function findNeeds(log: Cipherlog, schema: CheckedSchema, grants: readonly Grant[]): Promise<Step[]> {
  const { registry, batchRecord } = log.view.current
  const now = Math.max(log.clock.now(), batchRecord.logTime)
  const plan: Tasks = { steps: planCircuits(log, schema), undeclared: [] }
  for (const [name, declared] of schema.namespaces) {
    const give = (what: string) =>
      plan.steps.push({ action: 'set-grants', target: name, risk: 'safe', message: `Give this client ${what}.` })
    await planNamespace(log, declared, plan)
    // No grant helps against another declaration.
    if (declared.statistics && plan.steps.some(({ target, risk }) => target === name && risk === 'impossible')) continue
    const needed = ['read', ...writeOperations[declared.machine], 'erase'].filter((each) =>
      allows(grants, name, each, now),
    )
    const lacking = needed.filter((each) => registry.grantFor(log.identity!.client, name, each, now) === undefined)
    if (lacking.length > 0) give(`the grant ${shownName(name)}:${lacking.join()}`)
    if (!needed.includes('read') || declared.machine === 'poll') continue
    if (registry.namespace(name) !== undefined && !(await opensNewValues(log, name)))
      give(`the key of ${shownName(name)}`)
    if (declared.indexes === undefined) continue
    try {
      await planIndexes(log, schema, name, plan)
    } catch (error) {
      if (errorCode(error) !== 'ERR_KEY_MISSING' && errorCode(error) !== 'ERR_POLICY_READ') throw error
      give(`access to the older values of ${name}, which its indexes need`)
    }
  }
  return plan.steps.map(stepOf)
}

/** Whether the keyring has, or gets from the log, the current key of an existing namespace. */
export async function opensNewValues({ view, keyring, cluster }: Cipherlog, namespace: string): Promise<boolean> {
  const { registry } = view.current
  const keyset = registry.keyset(registry.namespace(namespace)!.keyset)!
  return (await findSecret(keyring, cluster, keyset, keyset.current)) !== undefined
}
