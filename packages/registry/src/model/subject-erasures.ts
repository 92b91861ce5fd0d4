/** The erasure of a subject names one namespace, but removes values from all namespaces of its keyset. */
import { equalBytes } from '@cipherlog/core'
import type { CommandHead, NamespaceDefinition } from '@cipherlog/format'

/**
 * Whether an applied command erases a subject in this `kv` namespace. The reader of a `log` gets no command of another
 * namespace, because programs take each entry there for a record.
 */
export function erasesSubjectIn({ op, key, keyset }: CommandHead, namespace: NamespaceDefinition | undefined): boolean {
  if (op !== 'erase' || key !== undefined || namespace?.machine !== 'kv') return false
  return namespace.application === undefined && equalBytes(keyset, namespace.keyset)
}
