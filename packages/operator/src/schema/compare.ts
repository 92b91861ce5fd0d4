/** Compares a namespace with the definition that a deployment wants. */
import { formatDuration, RefusedError, spellDuration, toHex } from '@cipherlog/core'
import { readPolicies, type NamespaceDefinition } from '@cipherlog/format'
import { shownName } from '@cipherlog/registry'
import type { WantedNamespace } from './namespaces.ts'

/** @throws RefusedError `ERR_REGISTRY_ID_USED` with `details.fields`. */
export function requireSame(existing: NamespaceDefinition, wanted: WantedNamespace): void {
  const [has, wants] = [factsOf(existing), factsOf(withDefaults(wanted, existing))]
  const fields = Object.keys(has).filter((field) => has[field] !== wants[field])
  if (fields.length === 0) return
  const differences = fields.map(
    (field) => `${field} is ${has[field] ?? 'not set'}, but ${wants[field] ?? 'none'} was given`,
  )
  const remedy =
    fields.join() === 'retention'
      ? 'Give the present retention, or change it first with `cipherlog namespaces keep` (`setRetention`).'
      : fields.join() === 'permanentMs' && (existing.permanentMs ?? Infinity) < (wanted.permanentMs ?? 0)
        ? 'Give the present term, or extend it first with `cipherlog namespaces extend` (`extendPermanence`).'
        : 'A definition is permanent, so give the present one or choose another name.'
  throw new RefusedError(
    'ERR_REGISTRY_ID_USED',
    `The namespace ${shownName(existing.name)} exists with another definition: ${differences.join('; ')}. ${remedy}`,
    { details: { namespace: existing.name, fields } },
  )
}

/** The old wraps of a permanent log stay, so only the read policy keeps its events from a former reader. */
export const usualReadPolicy = ({ permanentMs }: Pick<WantedNamespace, 'permanentMs'>): number =>
  permanentMs === undefined ? readPolicies.public : readPolicies.granted

/** Two defaults depend on the rules, and a schema must still apply after the rules were raised. */
function withDefaults(wanted: WantedNamespace, existing: NamespaceDefinition): NamespaceDefinition {
  const { suite = existing.suite, keyset = existing.keyset, readPolicy = usualReadPolicy(wanted), application } = wanted
  const usualCircuit = existing.circuit === 'sealed-amount-32' ? existing.circuit : 'range-32'
  const circuit = wanted.circuit ?? (['counter', 'tally'].includes(wanted.machine) ? usualCircuit : undefined)
  const isolated = application?.isolated ?? existing.application?.isolated !== undefined
  return { ...wanted, suite, keyset, readPolicy, circuit, application: application && { ...application, isolated } }
}

type Fact = string | number | boolean | undefined

/** Each field in a form that is equal whenever its meaning is. The type fails to compile if a definition gains a field. */
function factsOf(definition: NamespaceDefinition): Record<string, Fact> {
  const { application: own, vector, retention, readPolicy, permanentMs } = definition
  return {
    machine: definition.machine,
    suite: definition.suite,
    keyset: toHex(definition.keyset),
    readPolicy: Object.entries(readPolicies).find(([, each]) => each === readPolicy)?.[0] ?? readPolicy,
    circuit: definition.circuit,
    parameter: definition.parameter ?? 0,
    vector: vector && `length ${vector.length} with maxAbs ${vector.maxAbs} and maxCount ${vector.maxCount}`,
    application:
      own && `version ${own.version} of code ${toHex(own.code)} ${own.isolated ? 'with' : 'without'} isolation`,
    ordered: definition.ordered ?? false,
    noDelete: definition.noDelete ?? false,
    permanentMs: permanentMs && `${permanentMs} ms (${spellDuration(permanentMs)})`,
    retention: retention?.keepMs === undefined ? 'all' : `${retention.keepMs} ms (${formatDuration(retention.keepMs)})`,
  } satisfies Record<Exclude<keyof NamespaceDefinition, 'name' | 'poll'>, Fact>
}
