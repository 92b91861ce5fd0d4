/**
 * Checks a write against the proven registry before anything is sealed: its namespace, the client's key and grant, and the active
 * key version. The result is a {@link SealContext}, from which the command is built.
 */
import { CipherlogError, toHex, type Random } from '@cipherlog/core'
import type { NamespaceDefinition } from '@cipherlog/format'
import type { ContentKey } from '../keys/envelopes.ts'
import { checkMayWrite, requireIdentity, type Identity } from '../keys/identity.ts'
import type { Names } from '../keys/names.ts'
import { sealContent, startHead } from '../keys/seal-command.ts'
import { checkFits } from '../model/content.ts'
import type { Deadline } from '../model/deadline.ts'
import { retryTransient } from '../transport/read-retries.ts'
import type { Replicas } from '../transport/replicas.ts'
import { groupsSynced } from '../verify/following.ts'
import {
  activeVersion,
  checkGrant,
  findNamespace,
  usableEpoch,
  versionForErasure,
  type ActiveVersion,
  type MachineName,
} from '../verify/namespaces.ts'
import type { ProvenView, RegistryView } from '../verify/registry-view.ts'
import { HeadTemplate } from './head-template.ts'
import type { Command } from './seal-bundle.ts'
import type { SealedCommand } from './session.ts'

export interface WriteTarget {
  readonly namespace: string
  readonly machine: MachineName
  readonly op: string
  /**
   * The stored key, if the command has one. Its position is remembered, so that no older state of the key is accepted
   * later.
   */
  readonly key?: Uint8Array | undefined
  /** @deprecated Never set or read. It is a released member of `AtomicWrite.place`. */
  readonly limits?: Deadline | undefined
  /** The name that the stored key blinds. */
  readonly hides?: { readonly name: string; readonly partition?: string | undefined } | undefined
  /** As in `KeyedArguments`, if the command has an idempotency key. */
  readonly contents?: readonly Uint8Array[]
  /** The blinded subject of a sealed content. */
  readonly subject?: Uint8Array | undefined
  /** Instead of `subject`: looks up the subject of the value that a deletion removes. */
  readonly findSubject?: ((deadline: Deadline | undefined) => Promise<Uint8Array | undefined>) | undefined
  /** The deadline of the call. */
  readonly deadline?: Deadline | undefined
}

/** A content to seal. */
export interface Write {
  readonly target: WriteTarget
  readonly content: Uint8Array
  /** Encoded command arguments. */
  readonly args: Uint8Array | undefined
}

/** Everything that is needed to seal one command. */
export interface SealContext {
  readonly identity: Identity
  readonly proven: ProvenView
  readonly namespace: NamespaceDefinition
  readonly active: ActiveVersion
  /** The content key of the last content. Its envelope is on the log or enqueued. */
  contentKey?: ContentKey
  /** The templates of the heads built so far. */
  readonly templates: HeadTemplate[]
}

/** Seals a put to a namespace with a rule, with the proof that it follows from the name's value. */
export type ProvePut = (write: Write, context: SealContext, contentKey: ContentKey) => Promise<SealedCommand>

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
  readonly #ofView = new WeakMap<ProvenView, Map<string, SealContext>>()
  /** Pairs of a name key version and a namespace whose groups have all synced that version. */
  readonly #syncedNameKeys = new Set<string>()

  constructor(options: SealContextsOptions) {
    this.#options = options
  }

  /** The context of an earlier write to the same target, if its view is still fresh. */
  cached(target: WriteTarget): SealContext | undefined {
    const view = this.#options.view.freshOrUndefined
    return view && this.#ofView.get(view)?.get(cacheKeyOf(target))
  }

  /** The contexts of several writes, all from one view, so that they have the same key version. */
  async ofAll(writes: readonly Write[]): Promise<SealContext[]> {
    for (;;) {
      const contexts: SealContext[] = []
      for (const { target } of writes) contexts.push(await this.of(target))
      if (contexts.every(({ proven }) => proven === contexts[0]!.proven)) return contexts
    }
  }

  /** Checks everything that can be checked before sealing. */
  async of(target: WriteTarget): Promise<SealContext> {
    return this.cached(target) ?? this.beforeSending(target.deadline, () => this.#create(target))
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
    const namespace = await findNamespace(view, name, machine)
    await checkMayWrite(identity, view)
    await checkGrant(view, identity.client, name, op)
    await this.#untilNameKeyIsSynced(name)
    // The successor of a revoked version may be newer than this view.
    await view.find((each) => usableEpoch(each, namespace.keyset))
    const proven = view.current
    const ofView = this.#ofView.get(proven) ?? new Map<string, SealContext>()
    // Concurrent writes share one context, so that all can use the content key that the first one finds.
    const sealContext = ofView.get(cacheKeyOf(target)) ?? {
      identity,
      proven,
      namespace,
      active:
        machine === 'kv' && op === 'erase'
          ? versionForErasure(proven, namespace.keyset)
          : activeVersion(proven, namespace.keyset),
      templates: [],
    }
    this.#ofView.set(proven, ofView.set(cacheKeyOf(target), sealContext))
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
        `Group ${group} has not synced the newest name key, so nothing was written; try again once a majority of it runs.`,
      )
    }
    this.#syncedNameKeys.add(name)
  }
}

/** The write with the subject that it looks up, if it does. */
export async function withSubject(write: Write): Promise<Write> {
  const { target } = write
  if (target.findSubject === undefined) return write
  return { ...write, target: { ...target, findSubject: undefined, subject: await target.findSubject(target.deadline) } }
}

/** A command whose content is sealed now. @throws RangeError if the content fits no bundle. */
export function sealedCommand(
  { target, content, args }: Write,
  sealContext: SealContext,
  contentKey: ContentKey,
  random: Random,
): SealedCommand {
  const { identity, namespace, active, proven } = sealContext
  const { cluster, genesis } = proven.registry
  checkFits(content, genesis.limits.bodiesBytesMax)
  const { op, key } = target
  const { envelope } = contentKey
  const head = startHead({ namespace, op, keyEpoch: active.keyEpoch, random, key, envelope, args })
  return sealContent({ cluster, client: identity.client, head, contentKey: contentKey.key, content, random })
}

/** A command whose content is sealed when its bundle is sent. @throws RangeError if the content fits no bundle. */
export function openCommand(
  { op, key }: WriteTarget,
  content: Uint8Array,
  { identity, namespace, active, proven, templates }: SealContext,
  { key: contentKey, envelope }: ContentKey,
  args: Uint8Array | undefined,
): Command {
  const { cluster, genesis } = proven.registry
  checkFits(content, genesis.limits.bodiesBytesMax)
  let template = templates.find((known) => known.fits({ envelope, key, args }))
  if (template === undefined) {
    const commandId = new Uint8Array(16)
    const { name, keyset, suite } = namespace
    const like = { namespace: name, op, keyset, keyEpoch: active.keyEpoch, suite, commandId, key, envelope, args }
    templates.push((template = new HeadTemplate(cluster, identity.client, like)))
  }
  return { template, key, args, contentKey, content }
}

/** Names of machines, operations and namespaces have no spaces. */
function cacheKeyOf({ namespace, machine, op, subject }: WriteTarget): string {
  const name = `${machine} ${op} ${namespace}`
  return subject === undefined ? name : `${name} ${toHex(subject)}`
}
