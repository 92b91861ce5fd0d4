/** Spells out the rights of a declared client as grants. */
import type { Grant } from '@cipherlog/format'
import { findGrant } from '@cipherlog/registry'
import type { ClientSchema, NamespaceSchema } from './types.ts'

export const writeOperations: Readonly<Record<NamespaceSchema['machine'], readonly string[]>> = {
  kv: ['envelope', 'put', 'delete', 'transact'],
  files: ['envelope', 'put', 'delete', 'transact'],
  log: ['envelope', 'append', 'transact'],
  counter: ['add', 'adjust'],
  vector: ['add'],
  statistics: ['add'],
  poll: ['vote'],
}

/** Operators choose the voters of each poll, so no pattern includes `vote`. */
const ofPattern = Object.values(writeOperations)
  .flat()
  .filter((operation) => operation !== 'vote')

export function grantsOf(
  { read = [], write = [], erase = false, grants = [] }: ClientSchema,
  declared: ReadonlyMap<string, Pick<NamespaceSchema, 'machine'>>,
): Grant[] {
  const erasing = erase === true ? ['*'] : erase || []
  const spelt = [...new Set([...read, ...write, ...erasing])].map((namespaces) => {
    const machine = declared.get(namespaces)?.machine
    const operations = new Set(!write.includes(namespaces) ? [] : machine ? writeOperations[machine] : ofPattern)
    if (read.includes(namespaces)) operations.add('read')
    if (erasing.includes(namespaces)) operations.add('erase')
    return { namespaces, operations: [...operations] }
  })
  // The first grant that allows a command sets its quota.
  return [...grants, ...spelt]
}

/** @param logTime - 0 counts expired grants too. */
export const allows = (grants: readonly Grant[], namespace: string, operation: string, logTime = 0): boolean =>
  findGrant(grants, namespace, operation, logTime) !== undefined
