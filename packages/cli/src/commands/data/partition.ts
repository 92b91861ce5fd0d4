/** The option `--partition`, and the handle of commands that read or write names (kv). */
import type { Cipherlog, Kv } from '@cipherlog/client'
import { requireMachine } from '../../arguments/lookups.ts'
import type { CliCommand } from '../../context.ts'

export interface PartitionOptions {
  readonly partition?: string
}

export function withPartition(command: CliCommand): CliCommand {
  return command.option('--partition <name>', 'the partition of the names, such as a tenant')
}

/** @throws PolicyError `ERR_POLICY_NAMESPACE` if the namespace is not a kv. */
export function kvOf(log: Cipherlog, namespace: string, { partition }: PartitionOptions): Kv {
  requireMachine(log, namespace, 'kv')
  return log.kv(namespace, partition === undefined ? {} : { partition })
}
