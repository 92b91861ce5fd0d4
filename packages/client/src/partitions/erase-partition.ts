/**
 * `log.erasePartition` and `log.countPartition` (docs/coding/tenants.md "Erase a tenant").
 *
 * Invariant: every namespace is checked, and its files and index entries are read, before the first command is sent.
 */
import { PolicyError } from '@cipherlog/core'
import { erasesPartition, readPolicies, type NamespaceDefinition } from '@cipherlog/format'
import {
  hasErasablePartitions,
  namespacesWithPartitions,
  partitionErasuresSince,
  routingKeyOf,
  type Registry,
} from '@cipherlog/registry'
import { checkArgument, checkOptions, type OptionKinds } from '@cipherlog/value/arguments'
import { checkedPartition } from '@cipherlog/value/content'
import { isPartitionOfFiles } from '@cipherlog/value/file-manifest'
import type { FileHost } from '../files/layout.ts'
import { checkMayWrite } from '../keys/identity.ts'
import type { NameScope } from '../keys/names.ts'
import { callOptionKinds, withDeadline, type CallOptions, type Deadline } from '../model/deadline.ts'
import { partitionOfSnapshots, tagsOfKind } from '../replicate/records.ts'
import { erasePartitionIds, LastErasures } from '../values/erasures.ts'
import { eraseOperation } from '../values/subject.ts'
import { checkGrant, refreshByQuorum, requireRules, unknownForErasure } from '../trust/namespaces.ts'
import { erased, type LogContext } from '../watch/log-entry.ts'
import { hasAppend, partitionHistory } from '../watch/partition-history.ts'
import type { Done } from '../write/done.ts'
import type { Writer } from '../write/writer.ts'
import { planEntries } from './partition-entries.ts'
import { PartitionFiles } from './partition-files.ts'

/** Options of `erasePartition` and `countPartition`. `timeoutMs` limits the whole call. */
export interface PartitionErasureOptions<Name extends string = string> extends CallOptions {
  /** The `log` and `kv` namespaces, including those of files. The partition keeps its records in all others. */
  readonly namespaces: readonly Name[]
}

/**
 * As {@link PartitionErasureOptions}, or with all namespaces. Besides `erase`, the client needs `read` in a `kv` namespace that is not
 * public, and `delete` and `envelope` in one with indexes.
 *
 * After the erasure, the partition's names are absent, and its appends have the problem `ERR_ERASED`. Idempotency keys stay used, and
 * running uploads fail. A replicated machine of the partition stops permanently. Its snapshots count as files of the partition in their
 * namespace, unless `except` names the log of its commands. A partition without records is no error.
 */
export interface PartitionScope<Name extends string = string> extends CallOptions {
  /** `all` means every namespace of the cluster that can have partitions, whether a schema declares it or not. */
  readonly namespaces: readonly Name[] | 'all'
  /** The namespaces in which the partition keeps its records on purpose. With `all`, it must name each permanent log. */
  readonly except?: readonly string[] | undefined
}

/** The size of a partition in one namespace. */
export interface PartitionCount {
  readonly namespace: string
  /** Its appends, or its values with their old versions and deletions. */
  readonly records: number
  /** The uploads of its files, including replaced, deleted and unfinished ones, and those of its machines' snapshots. */
  readonly uploads: number
}

export interface PartitionContext {
  readonly host: FileHost
  readonly log: LogContext
  readonly writer: Writer
}

interface Target {
  readonly partition: string
  /** Undefined for all namespaces. */
  readonly named: readonly string[] | undefined
  readonly except: readonly string[]
}

const optionKinds: OptionKinds<PartitionScope> = {
  ...callOptionKinds,
  namespaces: ['Array', 'string'],
  except: ['Array'],
}

export function erasePartition(context: PartitionContext, partition: string, options: PartitionScope): Promise<Done[]> {
  const target = targetOf('erasePartition', partition, options)
  const { writer } = context
  return withDeadline(writer.clock, options, async (deadline) => {
    const plans = await plan(context, target, deadline)
    const last = new LastErasures()
    const done = await erasePartitionIds(
      writer,
      plans.map(({ id }) => id),
      deadline,
    )
    for (const each of done) last.note(each)
    for (const each of plans.flatMap(({ files }) => files)) await each.erase(last)
    // Index entries hold no text, so they go last, where their failure delays no erasure.
    for (const { deleteEntries } of plans) await deleteEntries?.()
    return [...new Set([...done, ...last.all])]
  })
}

export function countPartition(
  context: PartitionContext,
  partition: string,
  options: PartitionScope,
): Promise<PartitionCount[]> {
  const target = targetOf('countPartition', partition, options)
  return withDeadline(context.writer.clock, options, async (deadline) => {
    const counts: PartitionCount[] = []
    for (const { scope, files } of await plan(context, target, deadline)) {
      let records = 0
      for await (const { op, problem, stored } of partitionHistory(context.log, scope, { signal: deadline?.signal })) {
        // A client without the grant `read` cannot tell which records are erased.
        if (erasesPartition(stored.head)) records = 0
        else if (op !== eraseOperation && problem !== erased) records++
      }
      counts.push({ namespace: scope.namespace, records, uploads: files.reduce((sum, { count }) => sum + count, 0) })
    }
    return counts
  })
}

/** @throws TypeError, RangeError */
function targetOf(method: string, given: string, options: Partial<PartitionScope> = {}): Target {
  checkArgument('the partition', given, 'string')
  const partition = checkedPartition(given)
  if (isPartitionOfFiles(partition))
    throw new RangeError('this partition holds the records of files; name the partition with which they were stored')
  checkOptions(method, options, optionKinds)
  const { namespaces = [], except = [] } = options
  if (namespaces.length === 0 || (typeof namespaces === 'string' && namespaces !== 'all'))
    throw new TypeError(`${method}() needs at least one namespace, as in { namespaces: ['activity'] }, or 'all'`)
  const named = namespaces === 'all' ? undefined : [...new Set(namespaces)]
  for (const namespace of [...(named ?? []), ...except]) checkArgument('each namespace', namespace, 'string')
  const both = named?.find((namespace) => except.includes(namespace))
  if (both !== undefined) throw new RangeError(`${both} is both in namespaces and in except; leave it out of one`)
  return { partition, named, except: [...except] }
}

async function namespacesOf({ view, safeguards }: Writer, { named, except }: Target): Promise<readonly string[]> {
  // A namespace that this client does not know yet can be in any group.
  if (named === undefined || except.length > 0) await refreshByQuorum(view, () => view.logs.newestOf())
  const { registry } = view.current
  // A misspelt exception would erase the records that it should keep.
  const unknown = except.find((name) => registry.namespace(name) === undefined)
  if (unknown !== undefined) throw unknownForErasure(unknown, registry.namespaces())
  if (named === undefined) {
    const all = namespacesWithPartitions(registry).filter((name) => !except.includes(name))
    if (all.length === 0) throw new RangeError('no namespace with partitions is left to erase')
    return all
  }
  const isForgotten = (name: string) => !named.includes(name) && !except.includes(name)
  const kept = [...safeguards.declarations].flatMap(([name, each]) =>
    each.partitioned && isForgotten(name) ? [name] : [],
  )
  if (kept.length > 0)
    safeguards.warn({
      code: 'partition-kept',
      message: `The erasure of a partition leaves its records in ${kept.join(', ')}, which the schema declares as partitioned. Pass namespaces: 'all', or name them in except if that is intended.`,
    })
  return named
}

async function plan(context: PartitionContext, target: Target, deadline: Deadline | undefined) {
  const { writer } = context
  const { view, names, contexts } = writer
  let scopes: (NameScope & { partition: string })[] = []
  const idOf = (scope: NameScope) => names.selectionOf(scope, undefined).partition
  const logOf = (scope: NameScope) => view.logs.find(() => routingKeyOf(scope.namespace, idOf(scope)))
  const exists = ({ namespace }: NameScope) => view.current.registry.namespace(namespace) !== undefined
  await contexts.beforeSending(deadline, async () => {
    scopes = (await namespacesOf(writer, target)).map((namespace) => ({ namespace, partition: target.partition }))
    // With an old registry, the call would fail halfway for a lost grant, and would miss a new index.
    await refreshByQuorum(view, () => Promise.all(scopes.filter(exists).map(logOf)))
    await requireRules(view, partitionErasuresSince, 'erasures of partitions')
    await checkMayWrite(writer.identity, view)
    checkNotPermanent(view.current.registry, scopes, target)
    for (const { namespace } of scopes) await checkNamespace(writer, namespace)
  })
  const isKv = ({ namespace }: NameScope) => view.current.registry.namespace(namespace)!.machine === 'kv'
  const ofSnapshots = scopes.some(isKv) ? await partitionsOfSnapshots(context, target, deadline) : []
  const plans = []
  for (const scope of scopes) {
    const id = { namespace: scope.namespace, partition: idOf(scope) }
    const files = isKv(scope) ? await findFiles(context, scope, ofSnapshots, deadline) : []
    plans.push({ scope, id, files, deleteEntries: await planEntries(context, scope, deadline) })
  }
  return plans
}

/** A machine counts even if the call does not name its log, because a partition can be erased one namespace at a time. */
async function partitionsOfSnapshots(
  { log, writer: { view, names } }: PartitionContext,
  { partition, except }: Target,
  deadline: Deadline | undefined,
): Promise<string[]> {
  const [{ registry }, found] = [view.current, new Array<string>()]
  for (const namespace of namespacesWithPartitions(registry)) {
    if (registry.namespace(namespace)!.machine !== 'log' || except.includes(namespace)) continue
    const scope = { namespace, partition }
    // Every machine requests a comparison before it stores its first snapshot.
    if (await hasAppend(log, scope, tagsOfKind.compare, deadline?.signal))
      found.push(partitionOfSnapshots(namespace, names.selectionOf(scope, undefined).partition))
  }
  return found
}

/** The log does not record which namespace has the snapshots of a machine, so each one is searched. */
async function findFiles(
  context: PartitionContext,
  { namespace, partition: own }: NameScope & { partition: string },
  ofSnapshots: readonly string[],
  deadline: Deadline | undefined,
): Promise<PartitionFiles[]> {
  const found = await Promise.all(
    [own, ...ofSnapshots].map((partition) => PartitionFiles.find(context, { namespace, partition }, deadline)),
  )
  return found.flatMap((files, i) => (files === undefined || (i > 0 && files.count === 0) ? [] : files))
}

/**
 * Only the replicas know whether the term of a partition is over, and their rejection would leave the call half done. So a
 * permanent log is erased only by a call of its own.
 * @throws PolicyError `ERR_POLICY_PERMANENT`
 */
function checkNotPermanent(registry: Registry, scopes: readonly NameScope[], { named }: Target): void {
  const namespaces = scopes.flatMap(({ namespace }) =>
    registry.namespace(namespace)?.permanentMs === undefined ? [] : namespace,
  )
  if (namespaces.length === 0 || named?.length === 1) return
  const remedy = named === undefined ? 'Name each of these in except' : 'Leave these out'
  throw new PolicyError(
    'ERR_POLICY_PERMANENT',
    `The erasure includes the permanent ${namespaces.length === 1 ? 'log' : 'logs'} ${namespaces.join(', ')}, so nothing was erased. ${remedy}. Once the newest event of the partition is as old as the term, erase it in a call that names only that log.`,
    { details: { namespaces } },
  )
}

/** @throws PolicyError `ERR_POLICY_NAMESPACE`, `ERR_POLICY_GRANT` */
async function checkNamespace({ view, client }: Writer, name: string): Promise<void> {
  const definition = await view.find(({ registry }) => registry.namespace(name))
  const { registry, batchRecord } = view.current
  if (definition === undefined) throw unknownForErasure(name, registry.namespaces())
  const indexes = registry.indexesOf(name)
  if (indexes?.companion === name) throw notErasable(name, `holds the indexes of ${indexes.namespace}`)
  if (!hasErasablePartitions(definition)) throw notErasable(name, kindOf(definition))
  await checkGrant(view, client, name, eraseOperation)
  const requireGrant = (operation: string, purpose: string, namespace = name): void => {
    if (registry.grantFor(client, namespace, operation, batchRecord.logTime) !== undefined) return
    throw new PolicyError(
      'ERR_POLICY_GRANT',
      `Erasing a partition of ${name} also requires the grant ${operation} there, to ${purpose}. Nothing was erased; ask an operator for it.`,
      { details: { namespace: name, operation } },
    )
  }
  if (definition.machine === 'kv' && definition.readPolicy !== readPolicies.public)
    requireGrant('read', 'find its files')
  if (indexes?.definitions === undefined) return
  for (const operation of ['delete', 'envelope']) requireGrant(operation, 'delete its index entries', indexes.companion)
}

function kindOf({ application, ordered, machine }: NamespaceDefinition): string {
  if (application !== undefined) return "has an application's own machine"
  return ordered === true ? 'is ordered' : `is a ${machine}`
}

function notErasable(namespace: string, reason: string): PolicyError {
  return new PolicyError(
    'ERR_POLICY_NAMESPACE',
    `The namespace ${namespace} ${reason}, so it has no partitions to erase. Nothing was erased; leave it out.`,
    { details: { namespace } },
  )
}
