/**
 * The names of statistics (docs/reference/formats/statistics.md). They are stored in the `vector` namespace `NAME/HASH`, where the
 * hash is that of their declaration. Replicas know nothing of this; clients and tools show and accept `NAME`.
 */
import type { Grant, NamespaceDefinition } from '@cipherlog/format'
import type { Registry } from '../registry.ts'
import { findGrant } from './grants.ts'

type Names = Pick<Registry, 'namespace' | 'namespaces'>

const storedName = /^(.+)\/stats-[0-9a-f]{32}$/

/** @param hash - 32 hex digits. */
export const storedNameOf = (name: string, hash: string): string => `${name}/stats-${hash}`

/** The name under which statistics were declared. Undefined for any other namespace. */
export function declaredNameOf({ name, machine }: Pick<NamespaceDefinition, 'name' | 'machine'>): string | undefined {
  return machine === 'vector' ? storedName.exec(name)?.[1] : undefined
}

/** The namespaces that hold statistics of this name. There are several only if it was declared in different ways. */
export function statisticsNamed(registry: Pick<Registry, 'namespaces'>, name: string): NamespaceDefinition[] {
  return registry.namespaces().filter((each) => declaredNameOf(each) === name)
}

/** The names on the log for a name that somebody has given. Only that of existing statistics changes, and a namespace comes first. */
export function resolveName(registry: Names, name: string): string[] {
  const statistics = registry.namespace(name) === undefined ? statisticsNamed(registry, name) : []
  return statistics.length === 0 ? [name] : statistics.map((each) => each.name)
}

/** The grants as the log needs them. */
export const resolveGrants = (registry: Names, grants: readonly Grant[]): Grant[] =>
  grants.flatMap((grant) => resolveName(registry, grant.namespaces).map((namespaces) => ({ ...grant, namespaces })))

/**
 * Whether grants entitle a client to the key of a namespace, which need not exist yet. `flights/*` covers the namespace that stores
 * the statistics `flights`, but it does not name them, and so gives no key.
 * @param logTime - 0 counts expired grants too.
 */
export function allowsKey(
  registry: Pick<Registry, 'indexesOf'>,
  grants: readonly Grant[],
  name: string,
  logTime: number,
): boolean {
  const declared = storedName.exec(name)?.[1]
  const naming = declared === undefined ? grants : grants.filter(({ namespaces }) => namespaces !== `${declared}/*`)
  return findGrant(naming, registry.indexesOf(name)?.namespace ?? name, 'read', logTime) !== undefined
}

/**
 * The name of a namespace for people.
 * @param registry - keeps the hash unless the declared name resolves to this namespace alone. A name in a command needs that.
 */
export function shownName(name: string, registry?: Names): string {
  const declared = storedName.exec(name)?.[1] ?? name
  return declared === name || registry === undefined || resolveName(registry, declared).join() === name
    ? declared
    : name
}

/** A list for people, as {@link shownName}. */
export const shownNames = (names: readonly string[], registry?: Names): string =>
  names.map((name) => shownName(name, registry)).join(', ')

/** As {@link shownName}. */
export const shownGrant = (grant: Grant, registry?: Names): Grant => ({
  ...grant,
  namespaces: shownName(grant.namespaces, registry),
})

/** The machine of a namespace for people. */
export const shownMachine = (namespace: Pick<NamespaceDefinition, 'name' | 'machine'>): string =>
  declaredNameOf(namespace) === undefined ? namespace.machine : 'statistics'
