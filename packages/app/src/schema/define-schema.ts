/** Checks a schema without a cluster. A schema has only plain data and functions, so one copy of the package can apply that of another. */
import type { StatisticsDeclaration, Value } from '@cipherlog/client'
import { minutesOrMonths } from '@cipherlog/common/units'
import { durationMs, encode, refuseUnknownOptions } from '@cipherlog/core'
import { grant, namespaceName, readPolicies, type Grant } from '@cipherlog/format'
import { indexesMax } from '@cipherlog/format/indexes'
import type { WantedNamespace } from '@cipherlog/operator'
import {
  checkArgument,
  checkedFields,
  checkOptions,
  declarationKinds,
  declaredColumns,
  expiryOf,
  kindOf,
  requireFreeNames,
  statisticsNamespace,
  type Column,
  type OptionKinds,
} from '@cipherlog/operator/schema'
import { permanentMsMax } from '@cipherlog/registry'
import { checkCircuit, type CheckedCircuit } from './circuits.ts'
import { allows, grantsOf } from './rights.ts'
import { withStoredName } from './statistics.ts'
import type {
  ClientSchema,
  NamespaceOptions,
  Namespaces,
  NamespaceSchema,
  Schema,
  StandardSchema,
  ValueFunctions,
} from './types.ts'

export interface CheckedNamespace
  extends
    Omit<NamespaceOptions, keyof ValueFunctions<never>>,
    ValueFunctions<Value | undefined>,
    Pick<NamespaceSchema, 'machine'> {
  readonly wanted: WantedNamespace
  readonly statistics?: StatisticsDeclaration | undefined
  /** Includes the searched ones. */
  readonly allColumns: readonly Column[]
}

export interface CheckedSchema {
  /** By the name on the log, which for statistics includes the hash of their declaration. */
  readonly namespaces: ReadonlyMap<string, CheckedNamespace>
  readonly clients: ReadonlyMap<string, readonly Grant[]>
  readonly circuits: ReadonlyMap<string, CheckedCircuit>
}

const ofAll = { machine: ['string'], readPolicy: ['string'] } as const
const ofRecords = {
  ...ofAll,
  keep: ['string'],
  partitioned: ['boolean'],
  attributed: ['boolean'],
  subject: ['function'],
} as const
const ofFiles = { ...ofRecords, expiresIn: ['string', 'number'] } as const
const ofLog = {
  ...ofRecords,
  value: ['object', 'function'],
  store: ['string'],
  columns: ['object'],
  search: ['Array'],
} as const
const ofAmounts = { ...ofAll, circuit: ['string'] } as const
const kindsOfMachine: Readonly<Record<NamespaceSchema['machine'], Partial<OptionKinds<NamespaceSchema>>>> = {
  kv: {
    ...ofLog,
    ...ofFiles,
    ...ofAmounts,
    backfill: ['function'],
    indexes: ['object'],
    ordered: ['boolean'],
    noDelete: ['boolean'],
    parameter: ['number'],
  },
  log: { ...ofLog, permanent: ['string'] },
  files: ofFiles,
  counter: ofAmounts,
  vector: { ...ofAll, vector: ['object'] },
  statistics: { ...ofAll, ...declarationKinds },
  poll: { machine: ['string'] },
}
const clientKinds: OptionKinds<ClientSchema> = {
  read: ['Array'],
  write: ['Array'],
  erase: ['boolean', 'Array'],
  grants: ['Array'],
}

/** Gives the functions of a namespace the type that its validator takes. */
interface Typed<T> extends Omit<NamespaceOptions, keyof ValueFunctions<T>>, ValueFunctions<NoInfer<T>> {
  readonly machine: NamespaceSchema['machine']
  readonly value?: StandardSchema<T> | undefined
}

/**
 * Checks a schema, and returns it with the types from which `open` derives names and values.
 * @throws TypeError, RangeError that name the wrong declaration.
 */
export function defineSchema<const N extends Namespaces, Client extends string = never, Values = unknown>(schema: {
  readonly namespaces: N & { readonly [Name in keyof Values]: Typed<Values[Name]> }
  readonly clients?: Readonly<Record<Client, ClientSchema<NoInfer<keyof N & string>>>> | undefined
  readonly circuits?: Schema['circuits']
}): Schema<N, Client> {
  checkSchema(schema)
  return schema
}

/** Throws as {@link defineSchema}. */
export function checkSchema(schema: Schema): CheckedSchema {
  checkOptions('defineSchema', schema, { namespaces: ['object'], clients: ['object'], circuits: ['object'] })
  const declared = checkEach('namespaces', schema.namespaces, checkNamespace)
  const clients = checkEach('clients', schema.clients ?? {}, (name, client) => checkClient(name, client, declared))
  const namespaces = new Map(Array.from(declared.values(), (each) => [each.wanted.name, each]))
  return { namespaces, clients, circuits: checkEach('circuits', schema.circuits ?? {}, checkCircuit) }
}

/** @throws RangeError unless the schema declares the client. */
export function grantsOfClient({ clients }: CheckedSchema, name: string): readonly Grant[] {
  const grants = clients.get(name)
  if (grants !== undefined) return grants
  throw new RangeError(
    `the schema has no client ${name}; declare it, as in clients: { ${name}: { read: ['*'], write: ['*'] } }`,
  )
}

function checkEach<T, R>(
  what: string,
  all: Readonly<Record<string, T>>,
  check: (name: string, each: T) => R,
): Map<string, R> {
  if (kindOf(all) !== 'Object') throw new TypeError(`${what} must be a plain object, with an entry for each name`)
  const checked = new Map<string, R>()
  for (const [name, each] of Object.entries(all)) {
    try {
      checkArgument('the declaration', each, 'object')
      checked.set(name, check(name, each))
    } catch (error) {
      throw new (error instanceof TypeError ? TypeError : RangeError)(`${what}.${name}: ${(error as Error).message}`)
    }
  }
  return checked
}

function checkNamespace(name: string, declared: NamespaceSchema): CheckedNamespace {
  const { machine, value, columns, search, indexes = {}, keep, permanent } = declared
  const { readPolicy = permanent === undefined ? 'public' : 'granted' } = declared
  const { ordered, noDelete, circuit, parameter, vector, store, expiresIn } = declared
  encode(namespaceName, name)
  if (!Object.hasOwn(kindsOfMachine, machine))
    throw new RangeError(`machine must be one of ${Object.keys(kindsOfMachine).join(', ')}`)
  checkOptions('defineSchema', declared, kindsOfMachine[machine])
  if (value !== undefined && (value['~standard']?.version !== 1 || typeof value['~standard'].validate !== 'function'))
    throw new TypeError('value must be a Standard Schema of version 1, such as z.object({ … }) of zod')
  if (store !== undefined && store !== 'given')
    throw new RangeError("store can only be given; to store the validator's result, write put(name, User.parse(input))")
  if (store !== undefined && value === undefined) throw new TypeError('store is about the validator; declare value too')
  if (expiryOf({ expiresIn }) !== undefined && noDelete === true)
    throw new RangeError('the values of a namespace without deletion cannot expire; leave out noDelete or expiresIn')
  if (!Object.hasOwn(readPolicies, readPolicy)) throw new RangeError('readPolicy must be public or granted')
  if (ordered === true && declared.partitioned === true)
    throw new RangeError('an ordered namespace has no partitions; leave out ordered or partitioned')
  if (machine === 'vector') {
    checkArgument('vector, with length, maxAbs and maxCount,', vector, 'object')
    checkOptions('defineSchema', vector, { length: ['number'], maxAbs: ['number'], maxCount: ['number'] })
  }
  const { size } = checkEach('indexes', indexes, (index, options) => {
    checkOptions('defineSchema', options, { fields: ['Array'], unique: ['boolean'], ignoreCase: ['boolean'] })
    checkedFields(index, options.fields)
  })
  if (size > indexesMax) throw new RangeError(`a namespace has at most ${indexesMax} indexes`)
  const allColumns = declaredColumns([name], {
    columns: { [name]: columns ?? {} },
    search: { [name]: search ?? [] },
  }).get(name)!
  requireFreeNames(name, machine === 'log', allColumns)
  const { measures, groups, related } = declared
  const statistics = machine === 'statistics' ? { measures: measures!, groups, related } : undefined
  const wanted = {
    name,
    machine: machine === 'files' ? 'kv' : machine,
    readPolicy: readPolicies[readPolicy],
    retention: retentionOf(keep),
    permanentMs: termOf(declared),
    ordered,
    noDelete,
    circuit,
    parameter,
    vector,
    ...(statistics && statisticsNamespace(name, statistics)),
  }
  return { ...(declared as Omit<CheckedNamespace, 'wanted' | 'allColumns'>), wanted, allColumns, statistics }
}

function retentionOf(keep = 'all'): WantedNamespace['retention'] {
  if (keep === 'all') return undefined
  const keepMs = keep === 'newest' ? 0 : durationMs(keep)
  if (keepMs === undefined)
    throw new RangeError('keep must be a duration such as 30d, or newest, or all; the units are s, h, d and y')
  return { keepMs }
}

function termOf({ permanent, subject, keep }: NamespaceSchema): number | undefined {
  if (permanent === undefined) return undefined
  const doubt = minutesOrMonths(permanent)
  if (doubt !== undefined) throw new RangeError(`the term ${doubt}`)
  const permanentMs = durationMs(permanent) ?? 0
  if (permanentMs === 0 || permanentMs > permanentMsMax)
    throw new RangeError('permanent must be a duration such as 400d or 25y, and at most 100y')
  if (subject !== undefined)
    throw new RangeError(
      'the events of a permanent log cannot be erased by a subject; keep personal data in a kv namespace, and append a reference',
    )
  if ((retentionOf(keep)?.keepMs ?? Infinity) < permanentMs)
    throw new RangeError(`keep would drop events within their term; keep them for at least ${permanent}`)
  return permanentMs
}

function checkClient(name: string, client: ClientSchema, namespaces: CheckedSchema['namespaces']): Grant[] {
  // The name becomes a part of a file's name, also where letter case does not count.
  if (!/^[a-z0-9][a-z0-9._-]{0,63}$/.test(name))
    throw new RangeError('the name of a client has 1 to 64 lowercase letters, digits, dots, dashes and underscores')
  checkOptions('defineSchema', client, clientKinds)
  refuseUnknownOptions('defineSchema', client.grants, grant)
  const { read = [], write = [], erase } = client
  for (const pattern of [...read, ...write, ...(typeof erase === 'object' ? erase : [])]) {
    checkArgument('a namespace', pattern, 'string')
    if (!pattern.endsWith('*') && !namespaces.has(pattern))
      throw new RangeError(`the schema has no namespace ${pattern}; declare it, or name it in grants`)
  }
  const grants = grantsOf(client, namespaces).map((each) => withStoredName(each, namespaces))
  for (const each of grants) encode(grant, each)
  for (const [namespace, { machine, indexes = {}, circuit }] of namespaces) {
    const readsFirst =
      machine === 'files' || Object.keys(indexes).length > 0 || (machine === 'kv' && circuit !== undefined)
    const may = (operation: string) => allows(grants, namespace, operation)
    if (readsFirst && (may('put') || may('delete')) && !may('read'))
      throw new RangeError(`only a reader can write where there are files, indexes or a rule; add ${namespace} to read`)
  }
  return grants
}
