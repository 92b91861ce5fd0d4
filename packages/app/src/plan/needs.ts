/** Checks that a cluster and the client of a secret have what a schema needs. It changes nothing. */
import type { Cipherlog } from '@cipherlog/client'
import { findSecret } from '@cipherlog/client/schema'
import { CipherlogError, errorCode } from '@cipherlog/core'
import type { Grant } from '@cipherlog/format'
import type { Binding } from '../handle.ts'
import type { CheckedSchema } from '../schema/define-schema.ts'
import { allows, writeOperations } from '../schema/rights.ts'
import { planIndexes, planNamespace } from './namespaces.ts'
import { findNewerRegistry } from './plan.ts'
import { listOf, stepOf, type Step, type Tasks } from './step.ts'

/** @throws CipherlogError `ERR_SCHEMA_MISSING`, which names all that is lacking. */
export async function requireNeeds(log: Cipherlog, { schema, grants, warn }: Binding): Promise<void> {
  let all = await findNeeds(log, schema, grants)
  if (all.length > 0 && (await findNewerRegistry(log))) all = await findNeeds(log, schema, grants)
  const steps = all.filter(({ action }) => action !== 'set-retention')
  if (steps.length > 0) {
    const { label = '' } = log.view.current.registry.client(log.identity!.client)!
    const undeclared = schema.clients.has(label)
      ? ''
      : ' The schema does not declare it, so without the option as it needs to read and write all namespaces.'
    const message = `The cluster or this client lacks what the schema needs:${listOf(all)}\nHave an operator run \`cipherlog apply FILE\` with a file that exports the schema.${cautionFor(all)} The secret belongs to the client ${JSON.stringify(label)}.${undeclared}`
    throw new CipherlogError('ERR_SCHEMA_MISSING', message, { details: { steps: all } })
  }
  // The instances of the previous deployment must still start after the retention has changed.
  for (const step of all)
    warn({
      code: 'schema-step-left',
      severity: 'warning',
      message: `\`cipherlog apply\` has a step left: ${step.message}${cautionFor([step])}`,
    })
}

/** A program cannot tell whether its schema is newer or older than the one that was applied. */
function cautionFor(steps: readonly Step[]): string {
  return steps.some(({ risk }) => risk === 'destructive' || risk === 'impossible')
    ? ' If the cluster has the schema of a newer deployment, do not apply this older one.'
    : ''
}

async function findNeeds(log: Cipherlog, schema: CheckedSchema, grants: readonly Grant[]): Promise<Step[]> {
  const { registry, batchRecord } = log.view.current
  const now = Math.max(log.clock.now(), batchRecord.logTime)
  const plan: Tasks = { steps: [], undeclared: [] }
  for (const [name, declared] of schema.namespaces) {
    const give = (what: string) =>
      plan.steps.push({ action: 'set-grants', target: name, risk: 'safe', message: `Give this client ${what}.` })
    await planNamespace(log, declared, plan)
    const needed = ['read', ...writeOperations[declared.machine], 'erase'].filter((each) =>
      allows(grants, name, each, now),
    )
    const lacking = needed.filter((each) => registry.grantFor(log.identity!.client, name, each, now) === undefined)
    if (lacking.length > 0) give(`the grant ${name}:${lacking.join()}`)
    if (!needed.includes('read') || declared.machine === 'poll') continue
    if (registry.namespace(name) !== undefined && !(await opensNewValues(log, name))) give(`the key of ${name}`)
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
