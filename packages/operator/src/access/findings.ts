/** Findings about secrecy and proofs that need only the registry, for the warnings of calls and for `doctor`. */
import { toHex, type Warning } from '@cipherlog/core'
import type { NamespaceDefinition } from '@cipherlog/format'
import type { Registry } from '@cipherlog/registry'
import { differencesOf, exposedIndexCount, nameOfClient } from '@cipherlog/registry/access'

interface Finding<Code extends string> extends Pick<Warning, 'severity'> {
  readonly code: Code
  readonly subject: string
  /** A sentence without capital and full stop, as is `action`. */
  readonly says: string
  readonly action: string
}

/** Each difference between keys and grants, the worst first, and each namespace with an exposed index. */
export function checkAccess(registry: Registry, logTime: number): Warning[] {
  return [...differencesOf(registry, logTime), ...judgeIndexes(registry)].map(warningOf)
}

export function warningOf({ code, severity, says, action }: Finding<string>): Warning {
  return { code, severity, message: `${sentence(says)} ${sentence(action)}` }
}

export const sentence = (text: string): string => `${text.charAt(0).toUpperCase()}${text.slice(1)}.`

/** The names of indexes are sealed, so only `indexes list` can show which ones have exposed keys. */
export function judgeIndexes(registry: Registry): Finding<'index-exposed'>[] {
  return registry.namespaces().flatMap(({ name }) => {
    const count = exposedIndexCount(registry, name)
    if (count === 0) return []
    return {
      code: 'index-exposed',
      severity: 'warning',
      subject: `namespace ${name}`,
      says: `the key of ${count === Infinity ? 'each' : count} of the indexes of ${name} is exposed until a rebuild: a former reader knows it, or version 0.2.0 defined it and let any writer replace it. Such a client can test guesses of the fields of new records`,
      action: `see which are exposed with \`cipherlog indexes list ${name}\`, and drop any whose fields you did not choose. Run \`cipherlog indexes rebuild ${name} INDEX\` for each other one, and update programs of version 0.2.0 that write ${name}`,
    } as const
  })
}

/** Finds the clients that still work beside their successors. */
export function judgeReplacements(registry: Registry): Finding<'replacement-unfinished'>[] {
  const active = registry.clients().filter(({ revoked }) => revoked === undefined)
  const lines = Map.groupBy(active, ({ id, firstOfLine = id }) => toHex(firstOfLine))
  return [...lines.values()]
    .filter(({ length }) => length > 1)
    .map(([oldest]) => ({
      code: 'replacement-unfinished',
      severity: 'warning',
      subject: `client ${toHex(oldest!.id)}`,
      says: `the old secret of ${nameOfClient(oldest!)} still works beside its new one`,
      action: `once all its programs have the new secret, run \`cipherlog clients replace ${toHex(oldest!.id)} --finish\``,
    }))
}

/** Finds the namespaces whose proofs rest on development keys. A circuit that no namespace uses can do no harm. */
export function judgeCircuits(
  registry: Registry,
  namespaces: readonly Pick<NamespaceDefinition, 'name' | 'circuit'>[] = registry.namespaces(),
): Finding<'development-keys'>[] {
  return namespaces
    .filter(({ circuit }) => registry.circuits.some(({ id, ceremony }) => id === circuit && ceremony === undefined))
    .map(({ name }) => ({
      code: 'development-keys',
      // The keys are permanent, so a warning would make `doctor` fail for the life of a test cluster.
      severity: 'info',
      subject: `namespace ${name}`,
      says: `the namespace ${name} uses development proving keys, whose creator can forge its proofs`,
      action:
        'in production, use the circuit range-32 for counters, or keys from `cipherlog ceremony` in a cluster without --mode development',
    }))
}
