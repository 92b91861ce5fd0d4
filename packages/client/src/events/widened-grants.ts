/** Names the clients whose grants allow more once the rules are raised. */
import type { Warning } from '@cipherlog/core'
import type { Grant } from '@cipherlog/format'
import { hasErasablePartitions, partitionErasuresSince, type Registry } from '@cipherlog/registry'
import { nameOfClient } from '@cipherlog/registry/access'

export function widenedByRules(registry: Registry, rulesVersion: number, logTime: number): Warning[] {
  if (registry.rulesVersion >= partitionErasuresSince || rulesVersion < partitionErasuresSince) return []
  const isWidened = ({ namespaces, operations, notAfter = Infinity }: Grant): boolean => {
    // A pattern, or the name of no namespace, also covers namespaces that are created later.
    const named = registry.namespace(namespaces)
    return operations.includes('erase') && logTime <= notAfter && (named === undefined || hasErasablePartitions(named))
  }
  return registry.clients().flatMap((client) => {
    const where = client.revoked === undefined ? client.grants.filter(isWidened) : []
    if (where.length === 0) return []
    const message = `Under rules ${rulesVersion}, the grant erase also lets the client ${nameOfClient(client)} erase whole partitions in ${where.map(({ namespaces }) => namespaces).join(', ')}, including the events of logs that have no subject. If that is not intended, narrow its grant with \`cipherlog clients grant\`.`
    return { code: 'rules-widen-grant', severity: 'warning', message }
  })
}
