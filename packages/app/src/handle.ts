/** Binds a connection to a schema. The result is the same object, so it is accepted wherever a `Cipherlog` is. */
import {
  Cipherlog,
  type AppendLog,
  type Counter,
  type Done,
  type Files,
  type Kv,
  type KvOptions,
  type PartitionCount,
  type PartitionScope,
  type Poll,
  type SqlOptions,
  type SqlView,
  type Statistics,
  type StatisticsDeclaration,
  type SubjectErasure,
  type SubjectErasureOptions,
  type Value,
  type Vector,
  type Warning,
} from '@cipherlog/client'
import type { Grant } from '@cipherlog/format'
import { partitionMissing } from './schema/check-record.ts'
import { declarationsOf } from './schema/declarations.ts'
import type { CheckedSchema } from './schema/define-schema.ts'
import { declaredStatistics } from './schema/statistics.ts'
import type { Schema, StandardSchema } from './schema/types.ts'

type NameOf<S extends Schema, Machine> = {
  [Name in keyof S['namespaces'] & string]: [Machine & S['namespaces'][Name]['machine']] extends [never] ? never : Name
}[keyof S['namespaces'] & string]

type ValueOf<Declared> = Declared extends { readonly value: StandardSchema<infer Input> } ? Input : Value

type PartitionOf<Declared> = true extends (Declared extends { readonly partitioned: true } ? true : false)
  ? [options: { readonly partition: string } | { readonly withoutPartition: true }]
  : [options?: KvOptions]

/** A `Cipherlog` with the names and values of a schema. The signatures that take `never` only keep it assignable to that class. */
export interface App<S extends Schema = Schema> extends Cipherlog {
  kv(namespace: never): never
  kv<Name extends NameOf<S, 'kv'>>(
    namespace: Name,
    ...options: PartitionOf<S['namespaces'][Name]>
  ): Kv<ValueOf<S['namespaces'][Name]>>
  log(namespace: never): never
  log<Name extends NameOf<S, 'log'>>(
    namespace: Name,
    ...options: PartitionOf<S['namespaces'][Name]>
  ): AppendLog<ValueOf<S['namespaces'][Name]>>
  files(namespace: never): never
  files<Name extends NameOf<S, 'files'>>(namespace: Name, ...options: PartitionOf<S['namespaces'][Name]>): Files
  counter(namespace: NameOf<S, 'counter'>): Counter
  vector(namespace: NameOf<S, 'vector'>): Vector
  statistics<Name extends NameOf<S, 'statistics'>>(
    name: Name,
  ): Statistics<Extract<S['namespaces'][Name], StatisticsDeclaration>>
  statistics<const D extends StatisticsDeclaration>(name: string, declaration: D): Statistics<D>
  poll(namespace: NameOf<S, 'poll'>): Poll
  eraseSubject(
    subject: string,
    options?: SubjectErasureOptions<NameOf<S, 'kv' | 'log' | 'files'>>,
  ): Promise<SubjectErasure[]>
  erasePartition(partition: string, options: PartitionScope<NameOf<S, 'kv' | 'log' | 'files'>>): Promise<Done[]>
  countPartition(
    partition: string,
    options: PartitionScope<NameOf<S, 'kv' | 'log' | 'files'>>,
  ): Promise<PartitionCount[]>
  /** Opens a view of all `kv` and `log` namespaces that the schema lets this client read, with their declared columns. */
  sql(options?: SqlOptions): Promise<SqlView>
  sql(namespaces: readonly NameOf<S, 'kv' | 'log'>[], options?: SqlOptions): Promise<SqlView>
}

export interface Binding {
  readonly schema: CheckedSchema
  /** The rights that the schema gives this client. */
  readonly grants: readonly Grant[]
  readonly warn: (warning: Warning) => void
  /** Runs once, after the connection has closed. */
  readonly release?: () => Promise<void>
}

export function bindSchema<S extends Schema>(log: Cipherlog, binding: Binding): App<S> {
  const { namespaces } = binding.schema
  const plain = Cipherlog.prototype
  const safeguards = Cipherlog.safeguardsOf(log)
  safeguards.declarations = declarationsOf(binding.schema, binding.warn)
  safeguards.onWarning = binding.warn
  const checked = (machine: string, name: string, given: KvOptions | undefined): KvOptions | undefined => {
    const declared = namespaces.get(name)
    // Files are stored through `kv` handles.
    if (declared === undefined || (machine === 'kv' && declared.machine === 'files')) return given
    if (declared.machine !== machine)
      throw new TypeError(
        `the schema gives ${name} the machine ${declared.machine}; use a namespace with the machine ${machine}`,
      )
    if (declared.partitioned === true && given?.partition === undefined && given?.withoutPartition !== true)
      throw partitionMissing(name)
    return given
  }
  let closing: Promise<void> | undefined
  Object.assign(log, {
    kv: (name: string, options?: KvOptions) => plain.kv.call(log, name, checked('kv', name, options)),
    log: (name: string, options?: KvOptions) => plain.log.call(log, name, checked('log', name, options)),
    files(name: string, options?: KvOptions) {
      const files = plain.files.call(log, name, checked('files', name, options))
      // The records of a file always have partitions, so the check of records cannot tell.
      if (options?.withoutPartition === true) files.put = () => Promise.reject(partitionMissing(name))
      return files
    },
    statistics: (name: string, declaration = declaredStatistics(binding.schema, name), options?: never) =>
      plain.statistics.call(log, name, declaration, options),
    async sql(first?: readonly string[] | SqlOptions, second?: SqlOptions) {
      const { openView } = await import('./view.ts')
      return Array.isArray(first) || second !== undefined
        ? openView(log, binding, first as readonly string[] | undefined, second)
        : openView(log, binding, undefined, first as SqlOptions | undefined)
    },
    close: () => (closing ??= plain.close.call(log).finally(binding.release)),
  })
  return log as App<S>
}

/** A handle that may lack a partition, also if the connection is bound to a schema that demands one. */
export const plainKv = (log: Cipherlog, namespace: string, partition?: string): Kv =>
  Cipherlog.prototype.kv.call(log, namespace, { partition, withoutPartition: partition === undefined }) as Kv
