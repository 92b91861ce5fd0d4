/** The names of the built-in operations in grants (docs/reference/protocol.md "Grants"). */
import type { Grant } from './key-event.ts'

/**
 * The operations of the built-in state machines, plus `envelope`, which every writer of sealed values needs, `read`,
 * which even writers need to read a namespace that is not public, and `transact`, which locks keys across groups.
 */
export const usualOperations: readonly string[] = [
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
export const pollOperations: readonly string[] = ['vote', 'open']

export const builtInOperations: readonly string[] = [...usualOperations, 'erase', ...pollOperations]

export const formatGrant = ({ namespaces, operations }: Grant): string => `${namespaces}: ${operations.join(', ')}`

/** As {@link formatGrant}, with the end of a temporary grant. A signed time can lie beyond the last `Date`. */
export const formatGrantWithEnd = (grant: Grant): string =>
  `${formatGrant(grant)}${grant.notAfter === undefined ? '' : ` until ${new Date(grant.notAfter).toJSON() ?? grant.notAfter}`}`

/** Erasure is irreversible, so it is granted only by name, and to the client of the cluster's owner. */
export const everything: Grant = { namespaces: '*', operations: [...usualOperations, 'erase'] }
