/**
 * Grants on the command line: `orders:put,delete`. `orders/*` stands for everything below `orders`, but not for
 * `orders` itself.
 */
import type { Cipherlog } from '@cipherlog/client'
import type { Grant, NamespaceDefinition } from '@cipherlog/format'
import type { Context } from '../context.ts'
import { UsageError } from '../exit-codes.ts'
import { withAnonymousClient } from '../session.ts'

/**
 * The operations of the built-in state machines, plus `envelope`, which every writer of sealed values needs, `read`,
 * which even writers need to read a namespace that is not public, and `transact`, which locks keys across groups.
 */
const allOperations: readonly string[] = [
  'envelope',
  'put',
  'delete',
  'append',
  'add',
  'adjust',
  'rekey',
  'read',
  'transact',
]
/** Granted only by name, so that operators choose each voter and trustee. */
const pollOperations: readonly string[] = ['vote', 'open']
const writesNoEnvelope: readonly string[] = ['add', 'adjust', 'rekey', 'read', 'transact', 'erase', ...pollOperations]

/** Erasure is irreversible, so it is granted only by name, and to the client of the cluster's owner. */
const eraseOperation = 'erase'

export const everything: Grant = { namespaces: '*', operations: [...allOperations, eraseOperation] }

/** @throws UsageError `ERR_USAGE`. Without operations, all of the built-in machines are granted. */
export function parseGrant(text: string): Grant {
  const [pattern, operations, ...rest] = text.split(':')
  const chosen = operations?.split(',') ?? allOperations
  const isWellFormed = chosen.every((name) => /^[a-z][a-z0-9-]{0,31}$/.test(name))
  if (!/^(\*|[a-z0-9][a-z0-9._/-]*(\/\*)?)$/.test(pattern!) || rest.length > 0 || !isWellFormed) {
    throw new UsageError(
      `${JSON.stringify(text)} is not a grant; write it like orders:put,delete, or * for everything.`,
    )
  }
  // A writer of sealed values also needs the envelope of their key.
  const sealed = chosen.some((operation) => !writesNoEnvelope.includes(operation))
  return { namespaces: pattern!, operations: [...new Set(sealed ? ['envelope', ...chosen] : chosen)] }
}

export const isForPolls = ({ operations }: Grant): boolean => operations.some((name) => pollOperations.includes(name))

const isBuiltIn = ({ operations }: Grant): boolean =>
  operations.every((name) => [...everything.operations, ...pollOperations].includes(name))

/**
 * An application's own state machines have operations of their own. So any operation may be granted if such a machine
 * runs. Otherwise an unknown operation is misspelt, and the useless grant would stay on the log.
 * @throws UsageError `ERR_USAGE`
 */
export async function requireOperations(grants: readonly Grant[], { view }: Pick<Cipherlog, 'view'>): Promise<void> {
  const { covers } = await import('@cipherlog/registry')
  const own = view.current.registry.namespaces().filter(({ application }) => application !== undefined)
  const misspelt = grants.find((grant) => !isBuiltIn(grant) && !own.some(({ name }) => covers(grant.namespaces, name)))
  if (misspelt === undefined) return
  throw new UsageError(
    `${formatGrant(misspelt)}: choose from ${[...everything.operations, ...pollOperations].join(', ')}; other operations are valid only for an application's own state machine.`,
  )
}

/** Checked before a command asks for a passphrase. */
export async function checkGrants(context: Context, grants: readonly Grant[]): Promise<void> {
  if (!grants.every(isBuiltIn)) await withAnonymousClient(context, (log) => requireOperations(grants, log))
}

/** A grant may come before its namespace, but more often the name is misspelt. */
export async function warnOfUnknownNamespaces(
  { output }: Context,
  grants: readonly Grant[],
  { view }: Cipherlog,
): Promise<void> {
  const { covers } = await import('@cipherlog/registry')
  const names = view.current.registry.namespaces().map(({ name }) => name)
  for (const { namespaces } of grants) {
    if (!names.some((name) => covers(namespaces, name)))
      output.warn(`No namespace matches the grant ${namespaces} yet.`)
  }
}

/** Warns of grants with which a client can reset a rule. */
export async function warnOfResets(context: Context, grants: readonly Grant[]): Promise<void> {
  if (!grants.some(({ operations }) => operations.includes('delete'))) return
  await withAnonymousClient(context, async (log) => {
    const names = await resettableBy(grants, log.view.current.registry.namespaces())
    if (names.length === 0) return
    context.output.warn(
      `This grant includes delete in ${names.join(', ')}. A deletion needs no proof, and lets a name begin anew under its rule. To prevent that, grant only ${names[0]}:put,read.`,
    )
  })
}

/**
 * A write to a namespace with indexes reads the old record first, so a client without keys cannot make it.
 * @param reads - whether the client will be able to read a namespace.
 */
export async function warnOfIndexes(
  context: Context,
  grants: readonly Grant[],
  remedy: string,
  reads: (namespace: NamespaceDefinition) => boolean = () => false,
): Promise<void> {
  const writing = grants.filter(({ operations }) => operations.includes('put') || operations.includes('delete'))
  if (writing.length === 0) return
  const { covers } = await import('@cipherlog/registry')
  const registry = await withAnonymousClient(context, ({ view }) => Promise.resolve(view.current.registry))
  const names = registry.namespaces().flatMap((each) => {
    const { namespace, definitions } = registry.indexesOf(each.name) ?? {}
    const isIndexed = namespace === each.name && definitions !== undefined
    return isIndexed && !reads(each) && writing.some((grant) => covers(grant.namespaces, each.name)) ? [each.name] : []
  })
  if (names.length === 0) return
  context.output.warn(
    `A client without keys cannot write to ${names.join(', ')}, because only a reader can keep the indexes there. ${remedy}`,
  )
}

/** The namespaces with a rule in which these grants allow a deletion. */
export async function resettableBy(
  grants: readonly Grant[],
  namespaces: readonly NamespaceDefinition[],
): Promise<string[]> {
  const { covers, hasRule } = await import('@cipherlog/registry')
  const deleting = grants.filter(({ operations }) => operations.includes('delete'))
  return namespaces
    .filter((namespace) => hasRule(namespace) && namespace.noDelete !== true)
    .map(({ name }) => name)
    .filter((name) => deleting.some((grant) => covers(grant.namespaces, name)))
}

/** For an option that may be repeated. */
export function collectGrants(text: string, before: readonly Grant[] = []): Grant[] {
  return [...before, parseGrant(text)]
}

export const formatGrant = ({ namespaces, operations }: Grant): string => `${namespaces}: ${operations.join(', ')}`
