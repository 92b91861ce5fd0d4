/**
 * An application's own circuits, and the `kv` namespaces whose puts they prove (docs/reference/protocol.md "An
 * application's own circuit"). The ledger checks the verification key, because clients load no pairing curve.
 */
import type { Circuit, NamespaceDefinition } from '@cipherlog/format'
import { refuse } from './refusal.ts'

/** First rules under which an application can register circuits of its own. */
export const ownCircuitsSince = 4

/** Ids of the circuits that this software has or may get. */
const reservedIds = /^(?:sealed-amount|range|ballot|poll|cipherlog)(?:-|$)/

/** Whether each put to a namespace must be proven to follow an application's rule. */
export function hasRule(namespace: Pick<NamespaceDefinition, 'machine' | 'circuit'> | undefined): boolean {
  return namespace?.circuit !== undefined && namespace.machine === 'kv'
}

/** A sentence that says why an application cannot give its circuit this id; undefined if it can. */
export function problemOfOwnCircuitId(id: string): string | undefined {
  return reservedIds.test(id) ? `The name ${id} is reserved for built-in circuits; choose another one.` : undefined
}

/** @param rulesVersion - the rules from the event on. @throws RefusedError `ERR_REGISTRY_RULES`, `ERR_REGISTRY_CIRCUIT` */
export function checkOwnCircuits(rulesVersion: number, circuits: readonly Circuit[]): void {
  for (const { id, rule } of circuits) {
    if (rule === undefined) continue
    if (rulesVersion < ownCircuitsSince) {
      refuse(
        'ERR_REGISTRY_RULES',
        `Rules ${rulesVersion} know only built-in circuits; raise them with \`cipherlog cluster rules ${ownCircuitsSince}\`.`,
      )
    }
    const problem = problemOfOwnCircuitId(id)
    if (problem !== undefined) refuse('ERR_REGISTRY_CIRCUIT', problem)
  }
}

/**
 * Checks that an application's circuit serves a `kv` namespace, and that only such a namespace has a parameter.
 * @throws RefusedError `ERR_REGISTRY_NAMESPACE`, `ERR_REGISTRY_UNKNOWN`
 */
export function checkRuleOfNamespace(
  { circuits, rulesVersion }: { readonly circuits: readonly Circuit[]; readonly rulesVersion: number },
  definition: Pick<NamespaceDefinition, 'machine' | 'circuit' | 'parameter'>,
): void {
  const { circuit, parameter } = definition
  const isOwn = circuits.some(({ id, rule }) => id === circuit && rule !== undefined)
  if (!hasRule(definition)) {
    if (isOwn) refuse('ERR_REGISTRY_NAMESPACE', `The circuit ${circuit} proves values; use it with the machine kv.`)
    if (parameter !== undefined) {
      refuse('ERR_REGISTRY_NAMESPACE', 'Only a kv namespace with a circuit takes a parameter; leave it out.')
    }
    return
  }
  if (isOwn) return
  if (rulesVersion < ownCircuitsSince) {
    refuse(
      'ERR_REGISTRY_NAMESPACE',
      `Under rules ${rulesVersion} a kv namespace takes no circuit; raise them with \`cipherlog cluster rules ${ownCircuitsSince}\`.`,
    )
  }
  const own = circuits.flatMap(({ id, rule }) => (rule === undefined ? [] : id))
  refuse(
    reservedIds.test(circuit!) ? 'ERR_REGISTRY_NAMESPACE' : 'ERR_REGISTRY_UNKNOWN',
    `The cluster has no circuit ${circuit} for values${own.length === 0 ? '' : ` (it has ${own.join(', ')})`}; register one with \`cipherlog circuits register\`.`,
  )
}
