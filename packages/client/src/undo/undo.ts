/**
 * `log.undo`: gives the names that were written in a period their earlier values (docs/operating/restore.md "Undo a bad
 * import").
 *
 * Invariants: every name is checked before the first write, and each write has the condition that its name is unchanged since. The
 * call keeps no state. A name that is as it was counts as done, so a repetition continues an interrupted call.
 */
import { CipherlogError, errorCode, PolicyError } from '@cipherlog/core'
import { commandsPerBundleMax } from '@cipherlog/format'
import { hasRule, attributionsSince } from '@cipherlog/registry'
import { attributionIn } from '@cipherlog/value/attribution'
import { isSameValue, type Value } from '@cipherlog/value/content'
import { kvAt } from '../indexes/entries.ts'
import { checkMayWrite } from '../keys/identity.ts'
import { withDeadline } from '../model/deadline.ts'
import { isProblemOfValue } from '../model/value-problems.ts'
import { inBatches } from '../partitions/batches.ts'
import type { Read } from '../read/reader.ts'
import type { Transaction } from '../transactions/attempt.ts'
import { retryTransient } from '../transport/read-retries.ts'
import { Kv } from '../values/kv.ts'
import { requireRules, checkGrant, findNamespace } from '../trust/namespaces.ts'
import type { LogContext } from '../watch/log-entry.ts'
import { aheadMsMax } from '../watch/proven/past-values.ts'
import { forRestoring, type Declarations } from '../write/safeguards.ts'
import type { Writer } from '../write/writer.ts'
import {
  checkedUndo,
  describeName,
  undoRefused,
  type CheckedUndo,
  type NameNotUndone,
  type UndoOptions,
  type UndoPlan,
} from './options.ts'
import { touchedNames, type EarlierValue, type Name, type TouchedName } from './touched-names.ts'
import { inTransactions, type Change } from './unique-order.ts'

interface UndoContext {
  readonly host: {
    transaction(callback: (tx: Transaction) => Promise<void>, options: { signal: AbortSignal }): Promise<unknown>
  }
  readonly log: LogContext
  readonly writer: Writer
}

export function undo(context: UndoContext, namespace: string, options: UndoOptions): Promise<UndoPlan> {
  const checked = checkedUndo(namespace, options)
  const { clock, replicas } = context.log
  return withDeadline(clock, options, (deadline) =>
    new Undo(context, checked, deadline?.signal ?? replicas.closed).run(),
  )
}

class Undo {
  readonly #context: UndoContext
  readonly #options: CheckedUndo
  readonly #signal: AbortSignal
  readonly #changes: Change[] = []
  readonly #left: NameNotUndone[] = []
  readonly #obstacles: NameNotUndone[] = []
  #unchanged = 0

  #declarations: Declarations | undefined

  constructor(context: UndoContext, options: CheckedUndo, signal: AbortSignal) {
    this.#context = context
    this.#options = options
    this.#signal = signal
  }

  async run(): Promise<UndoPlan> {
    const [{ log, writer }, signal] = [this.#context, this.#signal]
    const { namespace, dryRun, onPlan, onProgress } = this.#options
    if (writer.safeguards.attributionOf({ namespace }, this.#options) !== undefined)
      await retryTransient(log.replicas, { signal }, () =>
        requireRules(log.view, attributionsSince, 'the options by and reason'),
      )
    const indexes = await retryTransient(log.replicas, { signal }, () => this.#checkNamespace())
    const touched = await touchedNames(log, this.#options, signal)
    let done = 0
    await inBatches(touched, signal, async (each) => {
      await this.#decide(each)
      onProgress?.({ step: 'check', done: ++done, total: touched.length })
    })
    const changes = this.#changes
    const transactions =
      indexes.length > 0 ? await inTransactions(log, indexes, changes, this.#obstacles, signal) : undefined
    if (this.#obstacles.length > 0) throw undoRefused(this.#obstacles)
    const operations = new Set(
      changes.flatMap(({ restored }) => ['envelope', restored === undefined ? 'delete' : 'put']),
    )
    if (transactions !== undefined && changes.length > 0 && log.view.logs.areMany) operations.add('transact')
    for (const operation of operations) await checkGrant(log.view, writer.client, namespace, operation)
    for (const { partition, restored } of changes)
      if (restored !== undefined) writer.safeguards.checkReplacement({ namespace, partition }, restored.value)

    const plan: UndoPlan = {
      changes: changes.map(({ name, partition, restored }) => ({
        name,
        ...(partition !== undefined && { partition }),
        action: restored === undefined ? 'delete' : 'restore',
      })),
      unchanged: this.#unchanged,
      left: this.#left,
    }
    await onPlan?.(plan)
    if (dryRun !== true) await this.#writeAll(transactions)
    return plan
  }

  /** @returns the indexes of the namespace. */
  async #checkNamespace() {
    const [{ log, writer }, { namespace, until }] = [this.#context, this.#options]
    await log.view.refresh()
    if (hasRule(await findNamespace(log.view, namespace, 'kv'))) {
      const message = `Each write to ${namespace} must follow its rule, which an earlier value may break. Nothing was changed; correct the values by new writes.`
      throw new PolicyError('ERR_POLICY_NAMESPACE', message, { details: { namespace } })
    }
    if (until > this.#now + aheadMsMax) throw new RangeError('the period of an undo must end in the past')
    await checkMayWrite(writer.identity, log.view)
    if (log.view.current.registry.indexesOf(namespace)?.definitions === undefined) return []
    return (await (await writer.indexes).definitions.newest(namespace)).indexes
  }

  get #now(): number {
    const { clock, view } = this.#context.log
    return Math.max(clock.now(), view.logTime ?? 0)
  }

  #kvOf({ partition }: Name): Kv {
    const { log, writer } = this.#context
    const kv = kvAt<Value>({ reader: log.reader, writer }, { namespace: this.#options.namespace, partition })
    return Kv.declare(kv, (this.#declarations ??= forRestoring(writer.safeguards.declarations)), { isExact: true })
  }

  async #decide({ target, position, isFile, hasLaterWrite, isErased, earlier }: TouchedName): Promise<void> {
    const { namespace, later, skipMissing = false, skipFiles = false } = this.#options
    const leave = (isAccepted: boolean, reason: NameNotUndone['reason'], message: string): void =>
      void (isAccepted ? this.#left : this.#obstacles).push({ ...target, position, reason, message })
    if (isFile) return leave(skipFiles, 'file', 'is a file')
    // An earlier value that merely lacks a subject may be about the erased person. One with another subject, or with none on purpose, is not.
    const isOfAnother =
      typeof earlier === 'object' && (earlier.subjectId !== undefined || earlier.withoutSubject === true)
    if (isErased && !isOfAnother) return leave(true, 'erased', hasLaterWrite ? 'was erased' : 'is erased')
    if (target === undefined) return leave(skipMissing, 'missing', 'has no value that opens')
    let present: Read | undefined
    try {
      present = await this.#kvOf(target).get(target.name, { signal: this.#signal })
    } catch (error) {
      if (!isProblemOfValue(error)) throw error
      return leave(skipMissing, 'missing', 'has a value that does not open with this keyring')
    }
    const isLater = hasLaterWrite || (present !== undefined && present.position !== position)
    const keepLater = () => leave(later === 'keep', 'later', 'was written again later')
    if (typeof earlier === 'string')
      return isLater && later === 'keep' ? keepLater() : leave(skipMissing, 'missing', `had a value that ${earlier}`)
    // A value that merely lacked a subject takes the present one, whose erasure would otherwise no longer reach the name.
    const restored =
      earlier !== undefined && (earlier.expiresAt ?? Infinity) > this.#now
        ? { ...earlier, subjectId: earlier.subjectId ?? (earlier.withoutSubject ? undefined : present?.subjectId) }
        : undefined
    if (isSame(present, restored)) return void this.#unchanged++
    if (isLater && later !== 'overwrite') return keepLater()
    if (restored === undefined && this.#context.log.view.current.registry.namespace(namespace)!.noDelete === true)
      return leave(false, 'no-delete', `had no value, and ${namespace} allows no deletion`)
    this.#changes.push({ ...target, position, ifPosition: present?.position, restored })
  }

  async #writeAll(transactions: readonly Change[][] | undefined): Promise<void> {
    const [changes, total] = [this.#changes, this.#changes.length]
    const batches =
      transactions ??
      Array.from({ length: Math.ceil(total / commandsPerBundleMax) }, (_, i) =>
        changes.slice(i * commandsPerBundleMax, (i + 1) * commandsPerBundleMax),
      )
    let done = 0
    for (const batch of batches) {
      this.#signal.throwIfAborted()
      try {
        const [gone] = await this.#erasedAmong(batch)
        if (gone !== undefined) throw changedMeanwhile(gone)
        await (transactions === undefined ? this.#writeEach(batch) : this.#writeTogether(batch)).finally(() =>
          this.#takeBackErased(batch),
        )
      } catch (cause) {
        if (!(cause instanceof CipherlogError)) throw cause
        const message = `The undo has stopped, after at least ${done} of ${total} names. ${cause.message} The same undo continues from there.`
        throw new CipherlogError(cause.code, message, { cause, details: { ...cause.details, done, total } })
      }
      this.#options.onProgress?.({ step: 'write', done: (done += batch.length), total })
    }
  }

  async #writeEach(batch: readonly Change[]): Promise<void> {
    const write = async (change: Change): Promise<void> => {
      const { name, restored, ifPosition } = change
      const [kv, signal, said] = [this.#kvOf(change), this.#signal, attributionIn(this.#options)]
      await (
        restored === undefined
          ? kv.delete(name, { ifPosition, signal, ...said })
          : kv.put(name, restored.value, { ifPosition, signal, ...said, ...attributesOf(restored) })
      ).catch((error: unknown) => {
        throw errorCode(error) === 'ERR_REJECTED_CHANGED' ? changedMeanwhile(change) : error
      })
    }
    // No write is left running when the call ends.
    for (const result of await Promise.allSettled(batch.map(write)))
      if (result.status === 'rejected') throw result.reason
  }

  async #writeTogether(batch: readonly Change[]): Promise<void> {
    const write = async (tx: Transaction, change: Change): Promise<void> => {
      const [{ name, restored, ifPosition }, kv] = [change, this.#kvOf(change)]
      if ((await tx.get(kv, name))?.position !== ifPosition) throw changedMeanwhile(change)
      if (restored === undefined) tx.delete(kv, name)
      else tx.put(kv, name, restored.value, attributesOf(restored))
    }
    await this.#context.host.transaction(
      async (tx) => void (await Promise.all(batch.map((change) => write(tx, change)))),
      {
        signal: this.#signal,
        ...attributionIn(this.#options),
      },
    )
  }

  /**
   * The changes whose earlier values are gone by now. No condition notices the erasure of an earlier value's subject, or that of
   * a name without a value.
   */
  async #erasedAmong(batch: readonly Change[]): Promise<Change[]> {
    const atRisk = batch.filter(
      ({ restored, ifPosition }) => restored && (restored.subjectId !== undefined || ifPosition === undefined),
    )
    const reads = await Promise.all(
      atRisk.map((change) =>
        this.#kvOf(change).get(change.name, { at: change.restored!.position, signal: this.#signal }),
      ),
    )
    return atRisk.filter((_, i) => reads[i] === undefined)
  }

  /** An erasure that comes between the last check and a write does not cover that write. */
  async #takeBackErased(batch: readonly Change[]): Promise<void> {
    const returned: string[] = []
    for (const change of await this.#erasedAmong(batch)) {
      const [kv, signal] = [this.#kvOf(change), this.#signal]
      const present = await kv.get(change.name, { signal })
      if (!isSame(present, change.restored)) continue
      await kv.delete(change.name, { ifPosition: present!.position, signal, ...attributionIn(this.#options) })
      returned.push(describeName(change))
    }
    if (returned.length === 0) return
    const message = `An erasure has overtaken the undo of ${returned.join(', ')}. Each is deleted, but its history has a copy, so repeat that erasure.`
    throw new CipherlogError('ERR_ERASED', message)
  }
}

function isSame(present: Read | undefined, wanted: EarlierValue | undefined): boolean {
  if (present === undefined || wanted === undefined) return present === wanted
  return (
    present.subjectId === wanted.subjectId &&
    present.expiresAt === wanted.expiresAt &&
    isSameValue(present.value, wanted.value)
  )
}

/** A value without a subject replaces none that has one. Null would keep a schema from ever giving it one, so only a choice is repeated. */
const attributesOf = ({ subjectId, withoutSubject, expiresAt }: EarlierValue) => ({
  ...(subjectId === undefined && withoutSubject === true ? { subject: null } : { subjectId }),
  expiresAt: expiresAt ?? null,
})

const changedMeanwhile = (change: Change): CipherlogError =>
  new CipherlogError('ERR_REJECTED_CHANGED', `${describeName(change)} was written or erased meanwhile, or has expired.`)
