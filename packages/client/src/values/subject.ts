/**
 * A subject is a person, an account, or anything else that may have to be forgotten as a whole. Values under a subject
 * have a content key of their own. Once the subject is erased, nobody can get that key from the log, and the contents
 * are removed too.
 *
 * Servers see which writes share a subject, but not the subject itself.
 */
import { encode, equalBytes, errorCode, fromHex, PolicyError, toHex } from '@cipherlog/core'
import {
  commandArguments,
  commandsPerBundleMax,
  parsePosition,
  suites,
  type NamespaceDefinition,
} from '@cipherlog/format'
import { erasureEndsBatchSince, erasuresSince, type Registry } from '@cipherlog/registry'
import { checkArgument, type OptionKinds } from '@cipherlog/value/arguments'
import { blindedUnder, type SubjectOptions } from '../keys/subjects.ts'
import { checkMayWrite } from '../keys/identity.ts'
import type { Names, NameScope } from '../keys/names.ts'
import { startHead, withBodies } from '../keys/seal-command.ts'
import { callOptionKinds, withDeadline, type Deadline, type CallOptions } from '../model/deadline.ts'
import { keyMissing } from '../model/errors.ts'
import { parseSubjectId } from '../model/subject-id.ts'
import { isErasure, isProblemOfValue } from '../model/value-problems.ts'
import { lastWrite } from '../read/key-history.ts'
import { isGone } from '../read/proven-put.ts'
import type { Reader } from '../read/reader.ts'
import type { OpenLog } from '../trust/logs.ts'
import { refreshByQuorum, requireRules, unknownForErasure, versionForErasure } from '../trust/namespaces.ts'
import type { ProvenView } from '../trust/registry-view.ts'
import { settled, type Done } from '../write/done.ts'
import type { OrNone } from '../write/update-options.ts'
import type { Writer } from '../write/writer.ts'

/** The operation that erases a name or a subject. */
export const eraseOperation = 'erase'

/** Options of `eraseSubject`. */
export interface SubjectErasureOptions<Name extends string = string> extends CallOptions {
  /**
   * The `kv` and `log` namespaces in which the subject is erased, including those of files. The client then needs the grant
   * `erase` only there. Default: all namespaces with sealed values. A permanent log has no subjects.
   * Namespaces that share a keyset must be named together. With groups, or with more than 256 commands, a second pass erases the
   * copies that transactions have made during the first. Stop the work on the subject first, because a later copy stays.
   */
  readonly namespaces?: readonly Name[] | undefined
}

export const subjectErasureOptionKinds: OptionKinds<SubjectErasureOptions> = {
  ...callOptionKinds,
  namespaces: ['Array'],
}

/** One applied command of the erasure of a subject. */
export interface SubjectErasure extends Done {
  /** The namespaces that the command covers, which are those of one keyset. */
  readonly namespaces: readonly string[]
}

/**
 * The blinded form of a subject for new envelopes, under the current name key. This keyring may have a newer key, but
 * other clients that erase the subject may not.
 * @throws CipherlogError `ERR_KEY_MISSING` without that name key.
 */
function blindedSubject(names: Names, subject: string): Uint8Array {
  return blindedUnder(names.nameKey(names.versionsOf('').current), subject)
}

/**
 * The blinded subject that the options of a write name; undefined if they name none.
 * @throws TypeError, RangeError on invalid options; as {@link blindedSubject}.
 */
export function subjectOfWrite(
  writer: Pick<Writer, 'names' | 'cluster'>,
  { subject = null, subjectId }: OrNone<SubjectOptions>,
): Uint8Array | undefined {
  if (subjectId === undefined) return subject === null ? undefined : blindedSubject(writer.names, subject)
  if (subject !== null) throw new TypeError('give subject or subjectId, not both')
  return parseSubjectId(writer.cluster, subjectId)
}

/**
 * Erases everything that was written under a subject, in every log of the cluster.
 * @returns the applied commands, at least one for each log.
 * @throws CipherlogError `ERR_KEY_MISSING`; PolicyError `ERR_POLICY_RULES`, `ERR_POLICY_GRANT`, `ERR_POLICY_KEYSET`,
 *   `ERR_POLICY_NAMESPACE`; RejectedError.
 */
export async function eraseSubject(
  writer: Writer,
  subject: string,
  { namespaces, ...options }: SubjectErasureOptions,
): Promise<SubjectErasure[]> {
  const { keyring, cluster, view, names } = writer
  if (namespaces?.length === 0) throw new TypeError('namespaces is empty; name at least one, or leave it out for all')
  for (const namespace of namespaces ?? []) checkArgument('each namespace', namespace, 'string')
  // Another client may have replaced the name key, and written under the new one.
  const refresh = () => withDeadline(writer.clock, options, () => refreshByQuorum(view, () => view.logs.newestOf()))
  await refresh()
  const keysets = namespaces && keysetsOfNamed(view.current.registry, namespaces)
  for (const done: SubjectErasure[] = []; ;) {
    const { nameKeys: replacements } = view.current.registry
    for (const { version } of replacements) names.nameKey(version)
    const nameKeys = keyring.nameKeys(cluster)
    if (nameKeys.length === 0) throw keyMissing('a name key of this cluster, which blinds subjects')
    const count = replacements.length
    const blinded = nameKeys.map((nameKey) => blindedUnder(nameKey, subject))
    done.push(...(await eraseBlindedSubjects(writer, blinded, options, keysets)))
    // Conditions on values under earlier name keys need every log to have erased under the same name key.
    await refresh()
    if (view.current.registry.nameKeys.length === count) return done
  }
}

/**
 * The blinded subject of a name's value, for its deletion. Without a value, it is that of the name's last put or deletion. Undefined if there
 * is none, if it is erased, or if this client cannot look it up. Such a client may still delete.
 */
export function subjectOfValue(
  { reader, writer }: { readonly reader: Reader; readonly writer: Writer },
  scope: NameScope,
  name: string,
  deadline: Deadline | undefined,
): Promise<Uint8Array | undefined> {
  return ifReadable(writer, scope, deadline, async () => {
    const newest = await reader.newestByQuorum(scope, name)
    // The state forgets a name without a value. That its history omits nothing is only the claim of one replica.
    const last = newest?.put.head.envelope === undefined ? await lastWrite(reader.context, scope, name) : newest.put
    return last && reader.subjectOf(last)
  })
}

/**
 * For a deletion that has a reason and has found no subject. A value without a subject is about nobody. Without a value to go by, the
 * reason may be about a person, whose erasure would miss it.
 * @throws PolicyError `ERR_POLICY_DECLARED` then, if the namespace declares subjects.
 */
export async function refuseLastingReason(
  { reader, writer }: { readonly reader: Reader; readonly writer: Writer },
  scope: NameScope,
  name: string,
  deadline: Deadline | undefined,
): Promise<void> {
  const { namespace } = scope
  const declared = (await writer.view.fresh()).registry.declarationOf(namespace)?.subjects === true
  if (!declared && writer.safeguards.declarations.get(namespace)?.subject === undefined) return
  const newest = await ifReadable(writer, scope, deadline, () => reader.newestByQuorum(scope, name))
  if (newest !== undefined && !isGone(newest.put)) return
  const message = `The deletion was not sent, because no erasure would reach its reason: ${namespace} has subjects, and the name has no value from which this client can take one. Pass the subject, or leave out the reason.`
  throw new PolicyError('ERR_POLICY_DECLARED', message, { details: { namespace, missing: ['subjects'] } })
}

/** Runs a read that a write depends on. Undefined if this client cannot make it. */
export async function ifReadable<T>(
  writer: Writer,
  scope: NameScope,
  deadline: Deadline | undefined,
  read: () => Promise<T>,
): Promise<T | undefined> {
  const mayRead = ({ registry, batchRecord }: ProvenView): boolean =>
    registry.mayRead(writer.client, scope.namespace, batchRecord.logTime)
  if (!mayRead(writer.view.current)) return undefined
  try {
    return await writer.contexts.beforeSending(deadline, read)
  } catch (error) {
    // The keyring may lack an earlier name key.
    if (isErasure(error) || isProblemOfValue(error)) return undefined
    // A refusal is one replica's claim, unless the registry shows that the grant has ended.
    if (errorCode(error) === 'ERR_POLICY_READ' && (await writer.view.find((view) => !mayRead(view) || undefined)))
      return undefined
    throw error
  }
}

/**
 * As {@link eraseSubject}, for subjects in blinded form.
 * @param only - the ids of the keysets in which they are erased, in hex. Default: all keysets.
 */
export async function eraseBlindedSubjects(
  writer: Writer,
  blinded: readonly Uint8Array[],
  options: CallOptions,
  only?: ReadonlySet<string>,
): Promise<SubjectErasure[]> {
  await requireRules(writer.view, erasuresSince, 'erasures')
  return withDeadline(writer.clock, options, async (deadline) => {
    const done = await eraseInTwoPasses(() => eraseInEachLog(writer, blinded, only, deadline))
    for (const each of blinded) writer.envelopes.dropSubject(each)
    return done
  })
}

/**
 * The erasures of one bundle take effect together. Between two bundles, a transaction can copy a value that is not erased yet to
 * a place that is, so a second pass erases such copies.
 * @returns the commands of the last pass. Replicas carry erasures out in order, so their signatures cover the first pass too.
 */
export async function eraseInTwoPasses<T extends Done>(pass: () => Promise<T[]>): Promise<T[]> {
  const done = await pass()
  const bundles = new Set(
    done.map(({ position }) => parsePosition(position)).map(({ origin, leaf }) => `${origin}#${leaf}`),
  )
  return bundles.size > 1 ? pass() : done
}

async function eraseInEachLog(
  writer: Writer,
  blinded: readonly Uint8Array[],
  only: ReadonlySet<string> | undefined,
  deadline: Deadline | undefined,
): Promise<SubjectErasure[]> {
  const { view } = writer
  const done: SubjectErasure[] = []
  const holdsAtOnce = view.current.registry.rulesVersion >= erasureEndsBatchSince
  const erased = new Set<string>()
  // Logs may end meanwhile. The successors of a log that has erased the subject inherit the erasure.
  for (let missing = await view.logs.newestOf(); missing.length > 0;) {
    for (const log of missing) {
      const keysets = erasableKeysets(view.current.registry, only)
      await checkMayErase(writer, [...keysets.keys()], only === undefined)
      // If one keyset cannot be erased, the call fails before it has erased the others.
      for (const keyset of keysets.keys()) versionForErasure(view.current, fromHex(keyset))
      const targets = blinded.flatMap((subject) =>
        Array.from(keysets.values(), (namespaces) => ({ subject, namespaces })),
      )
      for (let first = 0; first < targets.length; first += commandsPerBundleMax)
        done.push(...(await eraseInBundle(writer, log, targets.slice(first, first + commandsPerBundleMax), deadline)))
      erased.add(toHex(log.view.group))
    }
    if (view.logs.areMany) await view.logs.renew()
    missing = (await view.logs.newestOf()).filter((log) => !erased.has(toHex(log.view.group)))
  }
  if (!holdsAtOnce) await untilBatchesEnd(done, { signal: deadline?.signal })
  return done
}

/** @param keysets - their ids in hex. @throws PolicyError `ERR_POLICY_GRANT` unless all their namespaces may be erased. */
async function checkMayErase(
  { identity, view }: Writer,
  keysets: readonly string[],
  isEverywhere: boolean,
): Promise<void> {
  await checkMayWrite(identity, view)
  for (const { name, keyset } of view.current.registry.namespaces()) {
    const grantIn = ({ registry, batchRecord }: ProvenView) =>
      registry.grantFor(identity.client, name, eraseOperation, batchRecord.logTime)
    if (!keysets.includes(toHex(keyset)) || (grantIn(view.current) ?? (await view.find(grantIn)))) continue
    throw new PolicyError(
      'ERR_POLICY_GRANT',
      isEverywhere
        ? `An erasure that names no namespace requires the right to erase in every namespace with sealed values, and this client lacks it in ${name}. Nothing was erased. Name the namespaces that have the subject's data, with the option namespaces or --namespaces.`
        : `This client lacks the right to erase in ${name}. Nothing was erased; ask an operator for the operation erase there.`,
      { details: { namespace: name, operation: eraseOperation } },
    )
  }
}

/** Erases each blinded subject in the keyset of its namespaces. */
async function eraseInBundle(
  writer: Writer,
  log: OpenLog,
  targets: readonly { readonly subject: Uint8Array; readonly namespaces: readonly string[] }[],
  deadline: Deadline | undefined,
): Promise<SubjectErasure[]> {
  const { view, random } = writer
  const commands = targets.map(({ subject, namespaces }) => {
    const namespace = view.current.registry.namespace(namespaces.at(-1)!)!
    const { keyEpoch } = versionForErasure(view.current, namespace.keyset)
    const args = encode(commandArguments, { subject })
    return { command: withBodies(startHead({ namespace, op: eraseOperation, keyEpoch, random, args }), {}) }
  })
  const outcomes = await writer.send(commands, { log, deadline })
  return Promise.all(
    targets.map(async ({ namespaces }, i) =>
      Object.assign(await settled(writer.done, writer.client, commands[i]!.command.head, outcomes[i]!), { namespaces }),
    ),
  )
}

/**
 * Under rules 3 an erasure takes effect when its batch ends, and covers the writes up to there. The receipt of an erasure
 * proves that end.
 */
async function untilBatchesEnd(done: readonly Done[], options: CallOptions): Promise<void> {
  const lastOfLog = new Map(done.map((each) => [parsePosition(each.position).origin, each]))
  await Promise.all([...lastOfLog.values()].map((each) => each.receipt(options)))
}

/** An application's own machine keeps its records, and the keyset of a permanent log takes no subject. */
const hasSubjects = ({ suite, application, permanentMs }: NamespaceDefinition): boolean =>
  suite === suites.hpkeXwing && application === undefined && permanentMs === undefined

/** The namespaces of each keyset for sealed values. Those of index entries count as the namespaces that they index. */
function erasableKeysets(registry: Registry, only?: ReadonlySet<string>): Map<string, string[]> {
  const found = new Map<string, string[]>()
  for (const definition of registry.namespaces()) {
    const { name, keyset } = definition
    const id = toHex(keyset)
    if (!hasSubjects(definition) || only?.has(id) === false) continue
    const indexed = registry.namespace(registry.indexesOf(name)?.namespace ?? name)!
    if (indexed.name === name || !equalBytes(indexed.keyset, keyset)) found.set(id, [...(found.get(id) ?? []), name])
  }
  return found
}

/**
 * A command erases a subject in a whole keyset, so the caller must have named all namespaces of each.
 * @throws PolicyError `ERR_POLICY_NAMESPACE`
 */
function keysetsOfNamed(registry: Registry, named: readonly string[]): Set<string> {
  const all = erasableKeysets(registry)
  const keysets = new Set<string>()
  for (const namespace of named) {
    const refusal = (message: string) => new PolicyError('ERR_POLICY_NAMESPACE', message, { details: { namespace } })
    const definition = registry.namespace(namespace)
    if (definition === undefined) throw unknownForErasure(namespace, registry.namespaces())
    const sharing = all.get(toHex(definition.keyset)) ?? []
    if (!sharing.includes(namespace))
      throw refusal(`The namespace ${namespace} has no values with subjects. Nothing was erased; leave it out.`)
    const others = sharing.filter((name) => !named.includes(name)).join(', ')
    if (others !== '')
      throw refusal(
        `An erasure in ${namespace} also covers ${others}, because they share a keyset. Nothing was erased; name all of them.`,
      )
    keysets.add(toHex(definition.keyset))
  }
  return keysets
}
