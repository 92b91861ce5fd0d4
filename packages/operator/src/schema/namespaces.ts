/**
 * Creates a namespace unless it exists, so that a deployment can apply its schema again.
 *
 * Invariant: the call succeeds only if the proven registry has the wanted definition, and it never changes an existing one.
 */
import type { Cipherlog, StatisticsDeclaration } from '@cipherlog/client'
import { defaultCircuit, logTimeOf, type EventSender } from '@cipherlog/client/internal'
import { Semaphore, encode, errorCode } from '@cipherlog/core'
import {
  namespaceDefinition,
  suiteNames,
  suites,
  type Circuit,
  type KeysetMember,
  type NamespaceDefinition,
  type Suite,
} from '@cipherlog/format'
import { checkDefinition, shownName } from '@cipherlog/registry'
import type { Operator } from '../operator.ts'
import { isAmong, localReaders, readersMax } from '../reader-keys.ts'
import { readersFor } from '../readers.ts'
import { requireSame, usualReadPolicy } from './compare.ts'
import { requireRulesForNamespace } from './definitions.ts'
import { requireFreeName, resolveEarlyGrants } from './statistics.ts'

/** A definition of which only the name and the machine are required. */
export type WantedNamespace = Pick<NamespaceDefinition, 'name' | 'machine'> &
  Partial<Omit<NamespaceDefinition, 'poll'>> & {
    /** The declaration for the machine `statistics`. */
    readonly statistics?: StatisticsDeclaration | undefined
  }

export interface EnsuredNamespace {
  /** False if the namespace existed. */
  readonly created: boolean
  /** The id of its keyset, 16 bytes. */
  readonly keyset: Uint8Array
}

const suiteOfMachine = new Map<string, Suite>([
  ['kv', suites.hpkeXwing],
  ['log', suites.hpkeXwing],
  ['counter', suites.elgamalBjj],
  ['vector', suites.bfv4096],
])

/** Calls with one keyring take turns, because each call that loses a race leaves a permanent keyset. */
const turns = new WeakMap<object, Semaphore>()

/** As {@link Operator.ensureNamespace}. */
export function ensureNamespace(
  operator: Operator,
  events: EventSender,
  wanted: WantedNamespace,
  force: boolean | undefined,
): Promise<EnsuredNamespace> {
  const { keyring } = events.log
  if (!turns.has(keyring)) turns.set(keyring, new Semaphore(1))
  return turns.get(keyring)!.take(() => findOrCreate(operator, events, withoutSpeltOutDefaults(wanted), force))
}

/** The log can refuse a default that is spelt out. Such a schema would match an existing namespace, but fail on a new cluster. */
function withoutSpeltOutDefaults(wanted: WantedNamespace): WantedNamespace {
  const { ordered, noDelete, parameter, retention } = wanted
  return {
    ...wanted,
    ordered: ordered === false ? undefined : ordered,
    noDelete: noDelete === false ? undefined : noDelete,
    parameter: parameter === 0 ? undefined : parameter,
    retention:
      retention !== undefined && Object.values(retention).every((each) => each === undefined) ? undefined : retention,
  }
}

async function findOrCreate(
  operator: Operator,
  events: EventSender,
  wanted: WantedNamespace,
  force: boolean | undefined,
): Promise<EnsuredNamespace> {
  const { view } = events.log
  const find = async () =>
    events.registry.namespace(wanted.name) ?? (await view.find(({ registry }) => registry.namespace(wanted.name)))
  await view.refresh()
  let existing = await find()
  if (existing === undefined) {
    await requireRulesForNamespace(view, wanted)
    await resolveEarlyGrants(events, wanted)
    const { keyset, members } =
      wanted.keyset === undefined ? await newKeyset(operator, events, wanted) : { keyset: wanted.keyset, members: [] }
    const { suite = (await events.keyset(keyset)).suite, readPolicy = usualReadPolicy(wanted) } = wanted
    try {
      await operator.createNamespace({ ...wanted, suite, keyset, readPolicy }, { force })
      await takeBackKey(operator, events.log, { name: wanted.name, keyset }, members)
      return { created: true, keyset }
    } catch (error) {
      // Another instance of the same deployment may have been faster.
      if (errorCode(error) === 'ERR_REGISTRY_ID_USED') existing = await find()
      if (existing === undefined) throw error
    }
  }
  requireSame(existing, wanted)
  return { created: false, keyset: existing.keyset.slice() }
}

async function newKeyset(operator: Operator, events: EventSender, wanted: WantedNamespace) {
  const { log } = events
  const suite = await checkNewNamespace(log, wanted, events.registry)
  const members = otherReadersFor(log, wanted.name, suite, events.registry)
  const { keyset } = await operator.createKeyset({ suite, readers: [log.keyring], members })
  return { keyset, members }
}

/**
 * Rotates the key of a new namespace without those of {@link otherReadersFor} who have lost their grant since. The call that took
 * the grant has left the key alone, because it served no namespace yet.
 */
export async function takeBackKey(
  operator: Operator,
  log: Cipherlog,
  { name, keyset }: Pick<NamespaceDefinition, 'name' | 'keyset'>,
  given: readonly KeysetMember[],
): Promise<void> {
  const isWrong = (reader: KeysetMember): boolean =>
    isAmong(given, reader) && !isAmong(readersFor(log.view.current.registry, name, logTimeOf(log)), reader)
  // A keyset that exists only in a draft has not been given to anybody.
  const readers = log.view.current.registry.keyset(keyset)?.readers.values() ?? []
  if (![...readers].some(isWrong)) return
  const members = (staying: readonly KeysetMember[]) => staying.filter((reader) => !isWrong(reader))
  await operator.rotateKey({ keyset, readers: [log.keyring], members, graceMs: 0 })
}

/**
 * Throws if the log would refuse a namespace with a keyset of its own.
 * @param planned - circuits that will be registered before it.
 * @returns the suite of that keyset.
 */
export async function checkNewNamespace(
  { view }: Cipherlog,
  wanted: WantedNamespace,
  registry = view.current.registry,
  planned: readonly Circuit[] = [],
): Promise<Suite> {
  requireFreeName(registry, wanted)
  const usual = wanted.application === undefined ? suiteOfMachine.get(wanted.machine) : suites.hpkeXwing
  if (usual === undefined) {
    const known = [...suiteOfMachine.keys()].join(', ')
    throw new RangeError(
      `without a keyset or an application, the machine must be one of ${known}, not ${wanted.machine}`,
    )
  }
  const suite = (wanted.suite ?? usual) as Suite
  const { readPolicy = usualReadPolicy(wanted) } = wanted
  const circuit = wanted.circuit ?? (suite === suites.elgamalBjj ? await defaultCircuit(view) : undefined)
  const definition = { ...withoutSpeltOutDefaults(wanted), suite, readPolicy, circuit, keyset: new Uint8Array(16) }
  // The log would refuse these mistakes too, but keep the keyset.
  encode(namespaceDefinition, definition)
  checkDefinition({ rulesVersion: registry.rulesVersion, circuits: [...registry.circuits, ...planned] }, definition)
  return suite
}

/** The readers of a new namespace besides the log's keyring. @throws RangeError if its key has no room for them. */
export function otherReadersFor(
  log: Cipherlog,
  name: string,
  suite: Suite,
  registry = log.view.current.registry,
): KeysetMember[] {
  const others = readersFor(registry, name, logTimeOf(log)).filter(
    (reader) => localReaders([log.keyring], log.cluster, [reader]).length === 0,
  )
  if (others.length < readersMax[suite]) return others
  throw new RangeError(
    `${others.length} clients may read ${shownName(name)}, and a key of ${suiteNames[suite]} supports ${readersMax[suite] - 1} readers besides you; narrow their grants first`,
  )
}
