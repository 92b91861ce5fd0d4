/**
 * Finds the newest write of each stored key of a `kv` namespace at a past time. It reads only proven heads, so it also finds the
 * writes whose values are gone. It reads up to the present, because later erasures explain those values.
 */
import { equalBytes, toHex } from '@cipherlog/core'
import {
  argumentsIn,
  erasuresOf,
  expiryTime,
  leafKinds,
  partitionOfKey,
  verdicts,
  verifyLeaf,
  type CommandHead,
} from '@cipherlog/format'
import { transactionId } from '@cipherlog/format/transaction'
import { retryTransient } from '../../transport/read-retries.ts'
import { logTimeOf, openBundle } from '../../trust/stored-command.ts'
import { contextsFor, type LeafOfLog, type LogContext } from '../log-entry.ts'
import type { Reading, Step } from '../reading.ts'
import { followWith } from '../watch.ts'
import { firstCursorOf } from './first-cursor.ts'
import { kindOf, provenLeaves } from './proven-leaves.ts'
import { keyName, partitionName, RemovalRules } from './removal-rules.ts'

export interface PastWrite {
  readonly op: string
  readonly key: Uint8Array
  readonly position: string
  readonly logTime: number
  readonly expiresAt: number | undefined
  /** Orders the writes and erasures of one key. */
  readonly number: number
}

export class PastHeads {
  readonly #whole: LogContext
  readonly #namespace: string
  readonly #until: number
  readonly #isInScope: (key: Uint8Array) => boolean
  readonly #rules: RemovalRules
  /** By key: its newest write before the time. */
  readonly #writes = new Map<string, PastWrite>()
  /** By key: its first write from the time on, if that is a part of a transaction across groups. */
  readonly #nextWrites = new Map<string, { readonly write: PastWrite; readonly transaction: string } | undefined>()
  /** The transactions of which some group has applied its part before the time. */
  readonly #committed = new Set<string>()
  /** By key or partition: the number of its newest erasure before the time. */
  readonly #erasedBefore = new Map<string, number>()
  readonly #erasedSince = new Set<string>()
  #isSubjectErasedSince = false
  #count = 0

  /** @param until - the first log time that does not count, in milliseconds. */
  constructor(whole: LogContext, namespace: string, until: number, isInScope: (key: Uint8Array) => boolean) {
    this.#whole = whole
    this.#namespace = namespace
    this.#until = until
    this.#isInScope = isInScope
    this.#rules = new RemovalRules(whole.view.logs.root.view)
  }

  /** @returns the puts that were neither replaced under their stored keys, nor expired, nor erased by key or partition. */
  async read(signal: AbortSignal): Promise<PastWrite[]> {
    const [whole, namespace] = [this.#whole, this.#namespace]
    const isNoted = (head: CommandHead): boolean =>
      head.namespace === namespace || (head.op === 'erase' && head.key === undefined)
    const reading: Reading<never> = {
      namespace: undefined,
      filters: { namespace: undefined, bodies: { commands: [] } },
      contexts: async () => (await contextsFor(whole, namespace)).map((context) => ({ ...context, opensLater: true })),
      proven: (source) => provenLeaves(source, { wants: ({ heads }) => heads.some(isNoted) }),
      stepsOf: (context, leaf) => this.#see(context, leaf).then(() => []),
    }
    const first = () => firstCursorOf(whole, { namespaces: [namespace] }, { signal })
    const after = await retryTransient(whole.replicas, { signal }, first)
    await untilPresent(whole, reading, { after }, signal).next()
    this.#rules.update()
    // Groups apply the parts of a transaction at different times. Its locks keep other writes of its keys away meanwhile.
    for (const [name, next] of this.#nextWrites)
      if (next !== undefined && this.#committed.has(next.transaction)) this.#writes.set(name, next.write)
    return [...this.#writes.values()].filter(
      (write) => write.op === 'put' && (write.expiresAt ?? Infinity) >= this.#until && !this.#wasErasedBefore(write),
    )
  }

  /** Whether a stored key had a put or a deletion before the time. */
  wasWritten(key: Uint8Array): boolean {
    return this.#writes.has(keyName(this.#namespace, key))
  }

  /** Whether the key or the partition of a put was erased at the time or later. */
  isErasedSince({ key }: PastWrite): boolean {
    return this.#namesOf(key).some((name) => this.#erasedSince.has(name) || this.#rules.listsKey(name, this.#until))
  }

  /** Whether any subject of the namespace's keyset was erased at the time or later. */
  get isSubjectErasedSince(): boolean {
    return this.#isSubjectErasedSince || this.#rules.listsSubjects(this.#until)
  }

  #wasErasedBefore({ key, number, logTime }: PastWrite): boolean {
    return this.#namesOf(key).some(
      (name) =>
        (this.#erasedBefore.get(name) ?? 0) > number ||
        (this.#rules.listsKey(name, logTime) && !this.#rules.listsKey(name, this.#until)),
    )
  }

  /** The names of the erasures that can cover a key. */
  #namesOf(key: Uint8Array): string[] {
    const partition = partitionOfKey(key)
    return [keyName(this.#namespace, key), ...(partition ? [partitionName(this.#namespace, partition)] : [])]
  }

  async #see({ view }: LogContext, read: LeafOfLog): Promise<void> {
    const [origin, logTime] = [view.lineage.originOf(read.generation), logTimeOf(read.record)]
    const stored = await openBundle(view, read, view.logAt(origin)!)
    const { heads = [], transaction, cluster, client } = stored?.bundle ?? {}
    const first = this.#count + 1
    this.#count += heads.length + 1
    const id = transaction && toHex(transactionId(cluster!, client!, transaction))
    for (const [command, { namespace, op, key, args }] of heads.entries()) {
      if (namespace !== this.#namespace || (op !== 'put' && op !== 'delete')) continue
      if (stored!.record.verdicts![command] !== verdicts.applied) continue
      if (id !== undefined && logTime < this.#until) this.#committed.add(id)
      if (!this.#isInScope(key!)) continue
      const expiry = args && argumentsIn(args)?.expiry
      const write = {
        op,
        // The copy lets go of the bundle.
        key: new Uint8Array(key!),
        position: `${origin}#${read.leaf}.${command}`,
        logTime,
        expiresAt: expiry && expiryTime(expiry, logTime),
        number: first + command,
      }
      const name = keyName(namespace, key!)
      if (logTime < this.#until) this.#writes.set(name, write)
      else if (!this.#nextWrites.has(name))
        this.#nextWrites.set(name, id === undefined ? id : { write, transaction: id })
    }
    if (kindOf(read) === leafKinds.settle || heads.some(({ op }) => op === 'erase'))
      this.#seeErasures(read, logTime, first)
  }

  /** @param first - the number of the leaf's first command. */
  #seeErasures({ record: entry, signed }: LeafOfLog, logTime: number, first: number): void {
    const { registry } = this.#whole.view.current
    const isOwn = (namespace: string): boolean => registry.namespace(namespace)?.application !== undefined
    const { names, subjects, partitions } = erasuresOf(verifyLeaf({ entry, signed }, 'proven'), isOwn)
    for (const [erasures, nameOf] of [[names, keyName] as const, [partitions, partitionName] as const]) {
      for (const { namespace, key, command = 0 } of erasures) {
        if (namespace !== this.#namespace) continue
        if (logTime < this.#until) this.#erasedBefore.set(nameOf(namespace, key), first + command)
        else this.#erasedSince.add(nameOf(namespace, key))
      }
    }
    const { keyset } = registry.namespace(this.#namespace)!
    this.#isSubjectErasedSince ||= logTime >= this.#until && subjects.some((each) => equalBytes(each.keyset!, keyset))
  }
}

/** Yields the steps of a range that exist now. Unlike a watch, it throws if it is stopped, so that a part cannot pass for the whole. */
export async function* untilPresent<S extends Step>(
  whole: LogContext,
  reading: Reading<S>,
  range: { readonly after?: string | undefined; readonly since?: number; readonly until?: number },
  signal: AbortSignal,
): AsyncGenerator<S> {
  const { replicas } = whole
  for await (const step of followWith(whole, reading, { ...range, caughtUp: true }, signal, replicas.readMsMax)) {
    if (step.caughtUp === true) break
    yield step
  }
  replicas.connection()
  signal.throwIfAborted()
}
