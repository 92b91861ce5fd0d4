/** Finds the grants that allow less, or more, than their author probably means. */
import type { Warning } from '@cipherlog/core'
import type { Grant, NamespaceDefinition } from '@cipherlog/format'
import { builtInOperations, formatGrant } from '@cipherlog/format/grant-operations'
import { covers, hasRule, shownNames, type Registry } from '@cipherlog/registry'

type Namespaces = Pick<Registry, 'namespaces'>

/** @param reads - whether the client will be able to read a namespace. */
export function grantWarnings(
  registry: Registry,
  grants: readonly Grant[],
  reads: (namespace: NamespaceDefinition) => boolean = () => false,
): Warning[] {
  return [...resets(registry, grants), ...indexWriters(registry, grants, reads)]
}

/** A key would open namespaces for which its new reader has no grant. */
export class KeyOpensMoreError extends RangeError {
  /** The facts, without the advice. */
  readonly what: string
  constructor(what: string) {
    super(`${what}. Nothing was changed. Grant read there too, or accept it with --yes or the option force`)
    this.what = what
  }
}

/**
 * No revocation takes older values back, so this comes before any key is given.
 * @param beyond - the namespaces that the keys would open without a grant.
 */
export function requireConsent(beyond: readonly string[], force: boolean | undefined): void {
  if (beyond.length > 0 && force !== true)
    throw new KeyOpensMoreError(`that key also opens ${shownNames(beyond)}, which the client may not read`)
}

/**
 * An application's own state machine may have any operation. Elsewhere an unknown one is misspelt, and would allow nothing.
 * @param present - the client's grants. It may keep their operations, so that nothing stops a call that only takes rights away.
 * @throws RangeError
 */
export function requireOperations(
  registry: Namespaces,
  grants: readonly Grant[],
  present: readonly Grant[] = [],
): void {
  const own = registry.namespaces().filter(({ application }) => application !== undefined)
  const known = [...builtInOperations, ...present.flatMap(({ operations }) => operations)]
  const misspelt = grants
    .filter(({ operations }) => !operations.every((name) => known.includes(name)))
    .find(({ namespaces }) => !own.some(({ name }) => covers(namespaces, name)))
  if (misspelt === undefined) return
  throw new RangeError(
    `the grant ${formatGrant(misspelt)} has an unknown operation; choose from ${builtInOperations.join(', ')}. For the operations of an application's own state machine, create its namespace first`,
  )
}

/** A grant may come before its namespace, but a list of clients with a misspelt one is hard to correct. */
export function unknownNamespaces(registry: Namespaces, grants: readonly Grant[]): Warning[] {
  return grants
    .filter(({ namespaces }) => !registry.namespaces().some(({ name }) => covers(namespaces, name)))
    .map(({ namespaces }) => ({
      code: 'unknown-namespace',
      severity: 'info',
      message: `No namespace matches the grant ${namespaces} yet.`,
    }))
}

/** The namespaces with a rule in which these grants allow a deletion. */
export function resettableBy(grants: readonly Grant[], namespaces: readonly NamespaceDefinition[]): string[] {
  const deleting = grants.filter(({ operations }) => operations.includes('delete'))
  return namespaces
    .filter((namespace) => hasRule(namespace) && namespace.noDelete !== true)
    .map(({ name }) => name)
    .filter((name) => deleting.some((grant) => covers(grant.namespaces, name)))
}

function resets(registry: Namespaces, grants: readonly Grant[]): Warning[] {
  const names = resettableBy(grants, registry.namespaces())
  if (names.length === 0) return []
  const message = `This grant includes delete in ${names.join(', ')}. A deletion needs no proof, and lets a name begin anew under its rule. To prevent that, grant only ${names[0]}:put,read.`
  return [{ code: 'grant-resets-rule', severity: 'info', message }]
}

/** A write to a namespace with indexes reads the old record first, so a client without keys cannot make it. */
function indexWriters(
  registry: Registry,
  grants: readonly Grant[],
  reads: (namespace: NamespaceDefinition) => boolean,
): Warning[] {
  const writing = grants.filter(({ operations }) => operations.includes('put') || operations.includes('delete'))
  const names = registry.namespaces().flatMap((each) => {
    const { namespace, definitions } = registry.indexesOf(each.name) ?? {}
    const isIndexed = namespace === each.name && definitions !== undefined
    return isIndexed && writing.some((grant) => covers(grant.namespaces, each.name)) && !reads(each) ? [each.name] : []
  })
  if (names.length === 0) return []
  const message = `A client without keys cannot write to ${names.join(', ')}, because only a reader can keep the indexes there. If it must write there, add it as a reader (--read), with the grant read there.`
  return [{ code: 'writer-without-key', severity: 'info', message }]
}
