/** The options `--partition` and `--tag`, and the handles that they select. */
import type {
  AppendLog,
  CaughtUp,
  Cipherlog,
  Kv,
  KvOptions,
  ReadOptions,
  WatchEntry,
  WatchOptions,
} from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { requireMachine } from '../../session/lookups.ts'
import type { CliCommand } from '../../session/context.ts'

export interface PartitionOptions {
  readonly partition?: string
  readonly withoutPartition?: true
}

export function withPartition(command: CliCommand): CliCommand {
  return command.option('--partition <name>', 'the partition, such as a tenant')
}

export function withoutPartition(command: CliCommand): CliCommand {
  return command.option('--without-partition', 'use no partition, although the schema declares partitions')
}

export const scopeOf = ({ partition, withoutPartition }: PartitionOptions): KvOptions => ({
  partition,
  withoutPartition,
})

export interface TagOptions extends PartitionOptions {
  readonly tag?: Readonly<Record<string, string>>
}

/** @param meaning - what a tag does in this command. */
export function withPartitionAndTags(command: CliCommand, meaning: string): CliCommand {
  return withPartition(command).option('--tag <name=value>', `${meaning}; may be repeated up to four times`, addTag)
}

function addTag(text: string, tags: TagOptions['tag'] = {}): TagOptions['tag'] {
  const [, name, value] = /^([^=]+)=(.+)$/s.exec(text) ?? []
  if (name === undefined || value === undefined)
    throw new UsageError('Write a tag as NAME=VALUE, such as --tag actor=ada.')
  if (Object.hasOwn(tags, name))
    throw new UsageError(`The tag ${name} is given twice. A record has one value for each tag.`)
  return { ...tags, [name]: value }
}

/** @throws PolicyError `ERR_POLICY_NAMESPACE` if the namespace is not a log. */
export function appendLogOf(log: Cipherlog, namespace: string, options: PartitionOptions): AppendLog {
  requireMachine(log, namespace, 'log')
  return log.log(namespace, scopeOf(options))
}

type Following = WatchOptions & { readonly caughtUp?: true }
type Entries = AsyncGenerator<WatchEntry | CaughtUp>

/** Reads the records that `--partition` and `--tag` select. Without either, it reads all commands, of all partitions. */
export function readerOf(log: Cipherlog, namespace: string | undefined, options: TagOptions) {
  const { partition, tag: tags } = options
  if (partition === undefined && tags === undefined) {
    return {
      read: (range: ReadOptions) => log.read({ ...range, namespace }),
      watch: (range: Following): Entries => log.watch({ ...range, namespace }),
    }
  }
  if (namespace === undefined) throw new UsageError('--partition and --tag require --namespace.')
  const records = appendLogOf(log, namespace, options)
  return {
    read: (range: ReadOptions) => records.read({ ...range, tags }),
    watch: (range: Following): Entries => records.watch({ ...range, tags }),
  }
}

/** @throws PolicyError `ERR_POLICY_NAMESPACE` if the namespace is not a kv. */
export function kvOf(log: Cipherlog, namespace: string, options: PartitionOptions): Kv {
  requireMachine(log, namespace, 'kv')
  return log.kv(namespace, scopeOf(options))
}
