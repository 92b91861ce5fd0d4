/**
 * Checks a write against the proven registry before anything is sealed: its namespace, the client's key and grant, and the active
 * key version. The result is a {@link SealContext}, from which the command is built.
 */
import { CipherlogError, encode, PolicyError, toHex, type Random } from '@cipherlog/core'
import { commandArguments, type CommandArguments, type NamespaceDefinition } from '@cipherlog/format'
import {
  attributionsSince,
  checkOperation,
  countOperation,
  erasuresSince,
  numberedAppendsSince,
  omissionsSince,
  transactionsSince,
  type Registry,
} from '@cipherlog/registry'
import { checkFits, isAttributed } from '@cipherlog/value/content'
import type { ContentKey } from '../keys/envelopes.ts'
import { checkMayWrite, requireIdentity, type Identity } from '../keys/identity.ts'
import type { Names } from '../keys/names.ts'
import { sealContent, startHead, newValueFormat as valueFormat, withBodies } from '../keys/seal-command.ts'
import type { Deadline } from '../model/deadline.ts'
import { retryTransient } from '../transport/read-retries.ts'
import type { Replicas } from '../transport/replicas.ts'
import { groupsSynced } from '../trust/following.ts'
import {
  activeVersion,
  checkGrant,
  findNamespace,
  requireRules,
  requireRulesForWrites,
  usableEpoch,
  versionForErasure,
  type ActiveVersion,
} from '../trust/namespaces.ts'
import type { ProvenView, RegistryView } from '../trust/registry-view.ts'
import { needsGuard } from './erasure-guard.ts'
import { HeadTemplate } from './head-template.ts'
import { requireStated } from './log-declarations.ts'
import type { Command } from './seal-bundle.ts'
import type { SealedCommand } from './session.ts'
import type { ResolvedWrite, Write, WriteTarget } from './write.ts'

/** Everything that is needed to seal one command. */
export interface SealContext {
  readonly identity: Identity
  readonly proven: ProvenView
  readonly namespace: NamespaceDefinition
  readonly active: ActiveVersion
  /** Changes with the rules, with the name key, with the active version of any keyset, and with any indexes. */
  readonly keyVersions: string
  /** Whether the write needs index entries. */
  readonly isIndexed: boolean
  /** The content key of the last content. Its envelope is on the log or enqueued. */
  contentKey?: ContentKey
  /** The templates of the heads built so far. */
  readonly templates: HeadTemplate[]
}

export interface SealContextsOptions {
  readonly identity: Identity | undefined
  readonly view: RegistryView
  readonly replicas: Replicas
  readonly names: Names
  readonly proposeMsMax: number
}

export class SealContexts {
  readonly #options: SealContextsOptions
  /** The contexts of each proven view, which are valid as long as the view is. A new lookup takes 2 µs for each command. */
  readonly #ofView = new WeakMap<ProvenView, { keyVersions: string; contexts: Map<string, SealContext> }>()
  /** Pairs of a name key version and a namespace whose groups have all synced that version. */
  readonly #syncedNameKeys = new Set<string>()

  constructor(options: SealContextsOptions) {
    this.#options = options
  }

  /** The write with the context of an earlier one. Undefined if anything must be looked up first. */
  resolveIfReady(write: Write): ResolvedWrite | undefined {
    if (write.needsRead === true || write.place.findSubject !== undefined || needsGuard(write)) return undefined
    const context = this.#cached(write.place)
    return context && !outrunsRules(write, context.proven) ? resolvedUnder(context, write) : undefined
  }

  /** Looks up the subjects and contexts of writes. The contexts are from one view, so they have the same key versions. */
  async resolve(given: readonly Write[], deadline: Deadline | undefined): Promise<ResolvedWrite[]> {
    const writes = given.some(({ place }) => place.findSubject !== undefined)
      ? await Promise.all(given.map((write) => withSubject(write, deadline)))
      : given
    const { view } = this.#options
    if (writes.some((write) => outrunsRules(write, view.current)))
      await this.beforeSending(deadline, () => requireRules(view, attributionsSince, 'the options by and reason'))
    for (;;) {
      const resolved: ResolvedWrite[] = []
      for (const write of writes) {
        const context = this.#cached(write.place) ?? (await this.of(write.place, deadline))
        resolved.push(resolvedUnder(context, write))
      }
      if (resolved.every(({ context }) => context.proven === resolved[0]!.context.proven)) return resolved
    }
  }

  /** Checks everything that can be checked before sealing. */
  async of(target: WriteTarget, deadline?: Deadline): Promise<SealContext> {
    return this.#cached(target) ?? this.beforeSending(deadline, () => this.#create(target))
  }

  /** The context of an earlier write to the same target, if its view is still fresh. */
  #cached(target: WriteTarget): SealContext | undefined {
    const view = this.#options.view.freshOrUndefined
    return view && this.#ofView.get(view)?.contexts.get(cacheKeyOf(target))
  }

  /** Runs a read that a write depends on. Like the write itself, it retries transient faults for `proposeMsMax`. */
  beforeSending<T>(deadline: Deadline | undefined, read: () => Promise<T>): Promise<T> {
    const { replicas, proposeMsMax } = this.#options
    return retryTransient(replicas, { timeoutMs: proposeMsMax, signal: deadline?.signal }, read)
  }

  async #create(target: WriteTarget): Promise<SealContext> {
    const { namespace: name, machine, op } = target
    const { view } = this.#options
    const identity = requireIdentity(this.#options.identity)
    await requireRulesFor(view, target)
    const namespace = await findNamespace(view, name, machine)
    if (namespace.permanentMs !== undefined && target.subject !== undefined) throw subjectInPermanentLog(name)
    await checkMayWrite(identity, view)
    await checkGrant(view, identity.client, name, op)
    await this.#untilNameKeyIsSynced(name)
    // The successor of a revoked version may be newer than this view.
    await view.find((each) => usableEpoch(each, namespace.keyset))
    const proven = view.current
    const ofView = this.#ofView.get(proven) ?? {
      keyVersions: keyVersionsOf(proven),
      contexts: new Map<string, SealContext>(),
    }
    // Concurrent writes share one context, so that all can use the content key that the first one finds.
    const sealContext = ofView.contexts.get(cacheKeyOf(target)) ?? {
      identity,
      proven,
      namespace,
      active:
        machine !== 'application' && (op === 'erase' || op === countOperation)
          ? versionForErasure(proven, namespace.keyset)
          : activeVersion(proven, namespace.keyset),
      keyVersions: ofView.keyVersions,
      isIndexed: isIndexed(proven.registry, target),
      templates: [],
    }
    ofView.contexts.set(cacheKeyOf(target), sealContext)
    this.#ofView.set(proven, ofView)
    return sealContext
  }

  /**
   * Groups sync the root log one after the other. Before a new name key is used in a namespace, all groups of the
   * namespace must have synced it. Otherwise a client that does not know the key could still write under the earlier
   * one, and nobody would read that write.
   * @throws CipherlogError `ERR_UNAVAILABLE` if a group does not sync in time.
   */
  async #untilNameKeyIsSynced(namespace: string): Promise<void> {
    const { view, names, replicas } = this.#options
    const newest = view.current.registry.nameKeys.at(-1)
    if (newest === undefined || !view.logs.areMany || !names.areSeveral(namespace)) return
    const name = `${newest.version} ${namespace}`
    if (this.#syncedNameKeys.has(name)) return
    for await (const { group, follows } of groupsSynced(
      { view, clock: replicas.clock },
      { number: newest.eventNumber },
      { namespace },
    )) {
      if (follows) continue
      throw new CipherlogError(
        'ERR_UNAVAILABLE',
        `Group ${group} has not synced the newest name key, so nothing was written; try again once a majority of its members is running.`,
      )
    }
    this.#syncedNameKeys.add(name)
  }
}

/**
 * Every write of a value gets a context first, so this is where rules 1 to 4 are refused. Erasures, and the checks of a
 * transaction that only reads, store no value. They need only the rules that have them.
 */
function requireRulesFor(view: RegistryView, { machine, op }: WriteTarget): Promise<void> {
  if (machine !== 'application' && op === 'erase') return requireRules(view, erasuresSince, 'erasures')
  if (machine === 'log' && op === countOperation) return requireRules(view, numberedAppendsSince, 'counts of appends')
  if (machine === 'kv' && op === checkOperation) return requireRules(view, transactionsSince, 'transactions')
  return requireRulesForWrites(view)
}

/** Readers of older releases work until the raise, and a consumer among them would pass a content that it cannot decode. */
function outrunsRules({ place: { machine }, content }: Write, { registry }: ProvenView): boolean {
  const isRecord = content !== undefined && (machine === 'kv' || machine === 'log')
  return registry.rulesVersion < attributionsSince && isRecord && isAttributed(content)
}

function subjectInPermanentLog(namespace: string): PolicyError {
  return new PolicyError(
    'ERR_POLICY_PERMANENT',
    `The events of the permanent log ${namespace} cannot be erased by a subject, so nothing was appended. Keep personal data in a kv namespace, and append a reference to it without a subject.`,
    { details: { namespace } },
  )
}

/** Whether a command changes a record of a namespace with indexes. */
export function isIndexed(registry: Registry, { namespace, op }: Pick<WriteTarget, 'namespace' | 'op'>): boolean {
  const indexes = registry.indexesOf(namespace)
  return indexes?.definitions !== undefined && indexes.namespace === namespace && (op === 'put' || op === 'delete')
}

function keyVersionsOf({ registry }: ProvenView): string {
  const epochs = registry.keysets().map(({ id }) => registry.activeEpoch(id))
  return [registry.rulesVersion, registry.nameKeys.length, registry.lastIndexEvent, ...epochs].join()
}

/** @throws as {@link requireStated}. */
function resolvedUnder(context: SealContext, write: Write): ResolvedWrite {
  const { namespace } = write.place
  requireStated(namespace, context.proven.registry.declarationOf(namespace), write.unstated)
  const args = argumentsUnder(context, write)
  return { write, context, args: write.encodedArgs ?? (args && encode(commandArguments, args)) }
}

/** Whether a put drops something on purpose, and cannot say so. If the rules are raised meanwhile, it must be sealed again. */
export function lacksClears({ write, context }: Pick<ResolvedWrite, 'write' | 'context'>): boolean {
  return write.args?.clears !== undefined && context.proven.registry.rulesVersion < omissionsSince
}

/** The arguments of a write that the rules know. */
export function argumentsUnder(context: SealContext, write: Write): CommandArguments | undefined {
  if (!lacksClears({ write, context })) return write.args
  const others = { ...write.args, clears: undefined }
  return Object.values(others).some((each) => each !== undefined) ? others : undefined
}

/** The write with the subject that it looks up, if it does. */
async function withSubject(write: Write, deadline: Deadline | undefined): Promise<Write> {
  const { place } = write
  if (place.findSubject === undefined) return write
  return { ...write, place: { ...place, findSubject: undefined, subject: await place.findSubject(deadline) } }
}

/** A command without bodies. */
export function headCommand(
  { op, key }: Pick<WriteTarget, 'op' | 'key'>,
  args: Uint8Array | undefined,
  { namespace, active: { keyEpoch } }: SealContext,
  random: Random,
): SealedCommand {
  return withBodies(startHead({ namespace, op, keyEpoch, random, key, args }), {})
}

/** A command whose content is sealed now. @throws RangeError if the content fits no bundle. */
export function sealedCommand(
  { write, context, args }: ResolvedWrite,
  contentKey: ContentKey,
  random: Random,
): SealedCommand {
  const { identity, namespace, active, proven } = context
  const content = write.content!
  const { cluster, genesis } = proven.registry
  checkFits(content, genesis.limits.bodiesBytesMax, valueFormat)
  const { op, key } = write.place
  const { envelope } = contentKey
  const head = startHead({ namespace, op, keyEpoch: active.keyEpoch, random, key, envelope, args, valueFormat })
  return sealContent({ cluster, client: identity.client, head, contentKey: contentKey.key, content, random })
}

/** A command whose content is sealed when its bundle is sent. @throws RangeError if the content fits no bundle. */
export function openCommand(
  { write, context, args }: ResolvedWrite,
  { key: contentKey, envelope }: ContentKey,
): Command {
  const { identity, namespace, active, proven, templates } = context
  const { op, key } = write.place
  const content = write.content!
  const { cluster, genesis } = proven.registry
  checkFits(content, genesis.limits.bodiesBytesMax, valueFormat)
  let template = templates.find((known) => known.fits({ envelope, key, args }))
  if (template === undefined) {
    const commandId = new Uint8Array(16)
    const { name, keyset, suite } = namespace
    const like = { namespace: name, op, keyset, keyEpoch: active.keyEpoch, suite, commandId, key, envelope, args }
    templates.push((template = new HeadTemplate(cluster, identity.client, { ...like, valueFormat })))
  }
  return { template, key, args, contentKey, content }
}

/** Names of machines, operations and namespaces have no spaces. */
function cacheKeyOf({ namespace, machine, op, subject }: WriteTarget): string {
  const name = `${machine} ${op} ${namespace}`
  return subject === undefined ? name : `${name} ${toHex(subject)}`
}
