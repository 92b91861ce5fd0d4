/** The types of a schema (docs/reference/schema.md). */
import type { SqlColumn, StatisticsDeclaration } from '@cipherlog/client'
import type { Grant, NewIndex, RegisterCircuitOptions } from '@cipherlog/operator'

/** A validator of any library that follows [Standard Schema](https://standardschema.dev), such as zod or Valibot. */
export interface StandardSchema<Input = unknown> {
  readonly '~standard': {
    readonly version: 1
    readonly vendor: string
    readonly validate: (value: unknown) => Verdict | Promise<Verdict>
    readonly types?: { readonly input: Input } | undefined
  }
}

interface Verdict {
  readonly value?: unknown
  readonly issues?:
    | readonly {
        readonly message: string
        readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
      }[]
    | undefined
}

/** A record as it is about to be written. The name of an append is empty, and the value of a file is its `meta`. */
export interface NewRecord<T> {
  readonly partition: string | undefined
  readonly name: string
  readonly value: T
}

/** As a method, a function may name a narrower argument, so that a namespace with the type `NamespaceSchema` fits any validator. */
type Lenient<Argument, Result> = { method(argument: Argument): Result }['method']

/** The options that are functions of a value. `defineSchema` takes its type from the validator. */
export interface ValueFunctions<T> {
  /** The subject of each write that names none. It returns null for a record that is about nobody. */
  readonly subject?: Lenient<NewRecord<T>, string | null> | undefined
  /** Returns a stored value in its new form, and a value that has this form unchanged. `apply --after` runs it. */
  readonly backfill?: Lenient<T, unknown> | undefined
}

/** The options of all machines. */
export interface NamespaceOptions extends ValueFunctions<never>, Partial<StatisticsDeclaration> {
  /** Judges each value before it is written. The value is stored as it was given, and reads are not checked. */
  readonly value?: StandardSchema | undefined
  /** `given` allows fields that the validator strips, and silences the warning that its result differs from the stored value. */
  readonly store?: 'given' | undefined
  /** The lifetime of each write that names no expiry: a duration such as `400d`, or milliseconds. */
  readonly expiresIn?: string | number | undefined
  /** The columns of `sql()`. Each written value must fit them. */
  readonly columns?: Readonly<Record<string, SqlColumn>> | undefined
  /** The columns in which `search` of a view looks. */
  readonly search?: readonly string[] | undefined
  readonly indexes?: Readonly<Record<string, Omit<NewIndex, 'lockOutWriters'>>> | undefined
  /** The retention: a duration such as `400d`, `newest` or `all`. Default: the present one, or `all` for a new namespace. */
  readonly keep?: string | undefined
  /**
   * The term of a new `log`, such as `25y`, in which the replicas refuse to erase or drop an event. It can later only grow.
   * A year has 366 days.
   */
  readonly permanent?: string | undefined
  /** If true, each handle and each search must name a partition. */
  readonly partitioned?: boolean | undefined
  /** If true, a program with this schema refuses a write without the option `by`. Requires rules 8. */
  readonly attributed?: boolean | undefined
  /** Decides which clients may fetch the ciphertext. Default: `public`, and `granted` for a permanent log. */
  readonly readPolicy?: 'public' | 'granted' | undefined
  /** If true, names are stored in plaintext and in order. */
  readonly ordered?: boolean | undefined
  readonly noDelete?: boolean | undefined
  /** The circuit of amounts, or the registered rule of a `kv` namespace. */
  readonly circuit?: string | undefined
  /** A public number for the rule. */
  readonly parameter?: number | undefined
  readonly vector?: { readonly length: number; readonly maxAbs: number; readonly maxCount: number }
}

type Of<M, Names extends keyof NamespaceOptions> = { readonly machine: M } & Pick<NamespaceOptions, Names> & {
    readonly [Name in Exclude<keyof NamespaceOptions, Names>]?: undefined
  }

/** A namespace, with the options of its machine. */
export type NamespaceSchema =
  | Of<'kv', Exclude<keyof NamespaceOptions, 'vector' | 'permanent' | keyof StatisticsDeclaration>>
  | Of<
      'log',
      | 'readPolicy'
      | 'keep'
      | 'permanent'
      | 'partitioned'
      | 'attributed'
      | 'subject'
      | 'value'
      | 'store'
      | 'columns'
      | 'search'
    >
  | Of<'files', 'readPolicy' | 'keep' | 'partitioned' | 'attributed' | 'subject' | 'expiresIn'>
  | Of<'counter', 'readPolicy' | 'circuit'>
  | (Of<'vector', 'readPolicy' | 'vector'> & Required<Pick<NamespaceOptions, 'vector'>>)
  | (Of<'statistics', 'readPolicy' | keyof StatisticsDeclaration> & StatisticsDeclaration)
  | Of<'poll', never>

/** The rights of a client. A list has declared namespaces, or patterns such as `*` and `eu/*`. */
export interface ClientSchema<Name extends string = string> {
  /** The client gets the keys of these. */
  readonly read?: readonly (Name | '*' | `${string}/*`)[] | undefined
  /** Does not include reading. */
  readonly write?: readonly (Name | '*' | `${string}/*`)[] | undefined
  /** True means all namespaces, which only an erasure that names no namespace needs. */
  readonly erase?: boolean | readonly (Name | '*' | `${string}/*`)[] | undefined
  /** Further grants, for single operations, quotas and undeclared namespaces. */
  readonly grants?: readonly Grant[] | undefined
}

/** An application's own rule, which `kv` namespaces name in `circuit`. */
export interface CircuitSchema {
  /** The file that `cipherlog circuits build` has written. */
  readonly file: Uint8Array
  /** As for `Operator.registerCircuit`. A production cluster needs it, unless it has the circuit already. */
  readonly ceremony?: Omit<NonNullable<RegisterCircuitOptions['ceremony']>, 'onProgress'> | undefined
}

export type Namespaces = Readonly<Record<string, NamespaceSchema>>

/** The namespaces of an application, and its clients by their labels. */
export interface Schema<N extends Namespaces = Namespaces, Client extends string = string> {
  readonly namespaces: N
  readonly clients?: Readonly<Record<Client, ClientSchema>> | undefined
  /** By the name with which each was built. */
  readonly circuits?: Readonly<Record<string, CircuitSchema>> | undefined
}
