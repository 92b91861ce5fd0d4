/** The option `--partition` of commands that read or write names (kv). */
import type { KvOptions } from '@cipherlog/client'
import type { Command } from 'commander'

export interface PartitionOptions {
  readonly partition?: string
}

export function withPartition(command: Command): Command {
  return command.option('--partition <name>', 'the partition that the name is in, such as a tenant')
}

/** Options for the SDK's handle. */
export function partitionOf({ partition }: PartitionOptions): KvOptions {
  return partition === undefined ? {} : { partition }
}
