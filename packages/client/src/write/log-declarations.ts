/**
 * Holds a connection without a schema to what the log says of a namespace (docs/reference/schema.md "Without the schema").
 * Replicas do not enforce this, because they would stop the older release of an application during a deployment.
 */
import { PolicyError } from '@cipherlog/core'
import type { DeclaredFlags } from '@cipherlog/registry'
import type { Writer } from './writer.ts'

const remedies = {
  partitions: 'Name the partition, or pass withoutPartition (--without-partition).',
  subjects: 'Pass the subject, or subject: null (--without-subject, withoutSubject).',
  expiry: 'Pass an expiry, or expiresAt: null (--without-expiry, withoutExpiry).',
} as const

/**
 * @param unstated - true for each option that a write lacks.
 * @throws PolicyError `ERR_POLICY_DECLARED` if the log declares one of those for the namespace.
 */
export function requireStated(
  namespace: string,
  declared: DeclaredFlags | undefined,
  unstated: DeclaredFlags | undefined,
): void {
  if (declared === undefined || unstated === undefined) return
  const missing = (['partitions', 'subjects', 'expiry'] as const).filter((each) => declared[each] && unstated[each])
  if (missing.length === 0) return
  const cause = `The schema of ${namespace} declares ${new Intl.ListFormat('en-GB').format(missing)}, which this call does not state. Nothing was changed.`
  const message = [
    cause,
    ...missing.map((each) => remedies[each]),
    'A program can open() the schema instead, and an import takes --schema.',
  ]
  throw new PolicyError('ERR_POLICY_DECLARED', message.join(' '), { details: { namespace, missing } })
}

/**
 * For lists, lookups and streams, and for any other read that has found nothing. Without a partition, their result would pass for the
 * tenant's. Throws as {@link requireStated}.
 */
export function requirePartition({ view, safeguards }: Writer, namespace: string, isStated: boolean): void {
  requireStated(namespace, view.current.registry.declarationOf(namespace), safeguards.unstatedOf(namespace, isStated))
}
