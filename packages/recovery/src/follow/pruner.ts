/**
 * Removes from a followed folder what the cluster has removed: erased and aborted content at once, and replaced content after the period of history.
 * Its index also lists the leaves that lack a body, and gives the judge its facts.
 *
 * Invariant: only committed leaves cause a removal, so the folder always shows why something is missing. Files change before the
 * index is saved, so a kill only makes it repeat work. The index can be rebuilt from the folder.
 */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { decode, errorCode, toHex } from '@cipherlog/core'
import { rename } from '@cipherlog/core/rename'
import {
  batchRecord,
  erasuresOf,
  leafKinds,
  leafRecord,
  successorStart,
  verdicts,
  type BodyVerdict,
  type CommandHead,
  type KeyOperation,
  type ListedErasures,
  type VerifiedLeaf,
} from '@cipherlog/format'
import { abortedIn } from '@cipherlog/format/decisions'
import { companionOf, decodeKeyEvent, isDiscarded, judgeBody, RetentionPeriods } from '@cipherlog/registry'
import { createLevelStateStore, type AskedBodies } from '@cipherlog/storage'
import type { ClusterView, KnownLog } from './cluster-view.ts'
import { ContentIndex, nameOf, type Position } from './content-index.ts'
import { lacksBody } from './fetch-run.ts'
import { indexName, type FollowedFolder } from './followed-folder.ts'
import { IndexStore, sortable } from './index-store.ts'

/** These limit the memory and the time of one step. */
const dropsAtOnce = 20_000
const readsAtOnce = 32
const unsavedLeavesMax = 512
/** A restore to a time can step back by some seconds, so content stays this much longer than announced. */
const marginMs = 10_000

interface Namespace {
  readonly isOwn: boolean
  /** Its retention since each log time, in order. */
  readonly periods: readonly { readonly from: number; readonly keepMs?: number | undefined }[]
}

interface Progress {
  /** By log: the number of indexed leaves, and the subjects that its open batch erases. */
  readonly logs: { size: number; subjects: string[] }[]
  /** The namespaces that have, or once had, a retention limit. Replacements are indexed only for them. */
  readonly limited: string[]
  /** The time of the newest known leaf before the period of history. An audit measures retention against such times. */
  horizon: number
  /** The newest log time of an indexed leaf. The index of 0.3.0 lacks it. */
  logTime?: number
  /** The number of leaves whose facts and missing bodies are indexed. Versions before 0.5.0 index leaves without them. */
  leavesWithFacts?: number
  /** By rules version: the log time of its first batch. */
  rulesSince?: Record<number, number>
}

interface Erased {
  readonly names: readonly string[]
  readonly subjects: readonly string[]
  readonly partitions: readonly string[]
}

const erasedBy = ({ names, subjects, partitions = [] }: ListedErasures): Erased => ({
  names: names.map((name) => nameOf(...name)),
  subjects: subjects.map((subject) => toHex(subject)),
  partitions: partitions.map((partition) => nameOf(...partition)),
})

export class Pruner {
  readonly #folder: FollowedFolder
  #store!: IndexStore
  #progress!: Progress
  /** A namespace with earlier values has got its first retention limit. */
  #mustRebuild = false
  #hasUnsavedNotes = false
  /** As of the last run. */
  #retention: RetentionPeriods | undefined
  /** The newest log time, and the monotonic time at which this process first knew it. */
  #newest = { logTime: 0, since: 0 }

  private constructor(folder: FollowedFolder) {
    this.#folder = folder
  }

  static async open(folder: FollowedFolder, warn: (sentence: string) => void): Promise<Pruner> {
    const pruner = new Pruner(folder)
    try {
      await pruner.#open([])
      const { logs, limited, leavesWithFacts = 0 } = pruner.#progress
      if (leavesWithFacts !== logs.reduce((sum, { size }) => sum + size, 0)) await pruner.#rebuild(limited)
    } catch (error) {
      if (errorCode(error) === undefined) throw error
      warn(`The index of the backup cannot be opened, and is built again: ${(error as Error).message}`)
      await pruner.#rebuild([])
    }
    return pruner
  }

  async #open(limited: string[]): Promise<void> {
    this.#store = new IndexStore(await createLevelStateStore(join(this.#folder.path, indexName)))
    this.#progress = this.#store.get<Progress>('progress') ?? { logs: [], limited, horizon: 0 }
  }

  async #rebuild(limited: string[]): Promise<void> {
    await this.close()
    // A database of which a kill has left a part could open, and lack keys.
    const [index, removed] = [indexName, `${indexName}.removed`].map((name) => join(this.#folder.path, name))
    await rm(removed!, { recursive: true, force: true })
    await rename(index!, removed!)
    await rm(removed!, { recursive: true })
    await this.#open(limited)
    this.#mustRebuild = false
  }

  /** @param isComplete - the index has every leaf that could explain these bodies. */
  judge(
    { logs, root }: ClusterView,
    log: number,
    { leaf, entry, bundle, commands }: AskedBodies,
    isComplete: boolean,
  ): BodyVerdict[] {
    const index = new ContentIndex(this.#store, logs)
    const { logTime: time, verdicts: decided = [] } = decode(leafRecord, entry)
    const rulesVersion = this.#rulesVersion
    const shared = {
      isComplete,
      retention: (this.#retention ??= this.#readRetention()),
      hasGroups: logs.at(-1) !== root,
    }
    return commands.map((command) => {
      const head = bundle.heads[command]!
      const seen = { head, verdict: decided[command]!, time, log, leaf, command, isOwn: this.isOwn(head.namespace) }
      return judgeBody(head, {
        ...index.factsOf(seen),
        isDiscarded: isDiscarded(seen.verdict, rulesVersion),
        ...shared,
      })
    })
  }

  /** The newest rules in the indexed leaves. */
  get #rulesVersion(): number {
    return Math.max(0, ...Object.keys(this.#progress.rulesSince ?? {}).map(Number))
  }

  #readRetention(): RetentionPeriods {
    const retention = new RetentionPeriods()
    const { limited, logTime = 0, rulesSince = {} } = this.#progress
    // As in an audit, this host's clock counts too. It can only excuse a missing body, and never removes one.
    retention.seeTime(Math.max(logTime, Date.now()))
    for (const [version, since] of Object.entries(rulesSince))
      retention.seeBatch({ logTime: since, rulesVersion: Number(version) })
    for (const name of limited) {
      for (const { from, keepMs } of this.#store.get<Namespace>(`namespace ${name}`)?.periods ?? [])
        for (const namespace of [name, companionOf(name)])
          retention.seeEvent({ type: 'setRetention', namespace, retention: { keepMs } }, from)
    }
    return retention
  }

  /** Whether a namespace has an application's own machine. */
  readonly isOwn = (namespace: string): boolean => this.#store.get<Namespace>(`namespace ${namespace}`)?.isOwn === true

  hasRemoved({ logs }: ClusterView, position: Position): boolean {
    return new ContentIndex(this.#store, logs).removalOf(position) !== undefined
  }

  /** The indexed leaves that lack a body, and that the judge has not cleared. */
  async *incompleteLeaves(): AsyncGenerator<Omit<Position, 'command'>> {
    for await (const [key] of this.#store.entries('incomplete ')) {
      const [, log, leaf] = key.split(' ').map(Number)
      if (leaf! < (this.#progress.logs[log!]?.size ?? 0)) yield { log: log!, leaf: leaf! }
    }
  }

  noteIncomplete(log: number, leaf: number): void {
    this.#store.mark(`incomplete ${log} ${sortable(leaf)}`)
    this.#hasUnsavedNotes = true
  }

  forgetIncomplete(log: number, leaf: number): void {
    this.#store.delete(`incomplete ${log} ${sortable(leaf)}`)
    this.#hasUnsavedNotes = true
  }

  /** Makes the list of incomplete leaves durable. Call it only between two runs. */
  async save(): Promise<void> {
    if (this.#hasUnsavedNotes) await this.#store.save()
    this.#hasUnsavedNotes = false
  }

  hasRemovedWraps({ logs }: ClusterView, log: number, leaf: number, head: CommandHead): boolean {
    const isIndexed = leaf < (this.#progress.logs[log]?.size ?? 0)
    return isIndexed && new ContentIndex(this.#store, logs).hasRemovedWraps(head, log, leaf)
  }

  /** Goes back to the saved progress, after a run has met a damaged file. */
  async rewind(): Promise<void> {
    await this.close()
    await this.#open(this.#progress.limited)
  }

  /** @param mustStop - gets the time at which the call began. @returns false if work is left. */
  async run(view: ClusterView, mustStop: (since: number) => boolean): Promise<boolean> {
    const start = performance.now()
    const folder = this.#folder
    this.#retention = undefined
    if (folder.committedOf(view.root) === undefined) return false
    const index = new ContentIndex(this.#store, view.logs)
    let unsaved = 0
    for (const log of view.logs) {
      const progress = (this.#progress.logs[log.number] ??= { size: 0, subjects: [] })
      for (const size = folder.committedOf(log)?.size ?? 0; progress.size < size;) {
        if (mustStop(start)) return this.#apply(view, index).then(() => false)
        const copy = await folder.copyOf(log)
        const length = Math.min(readsAtOnce, size - progress.size)
        let time = 0
        for (const leaf of await Promise.all(Array.from({ length }, (_, i) => copy.read(progress.size + i)))) {
          if (leaf.kind === leafKinds.batchRecord) {
            time = leaf.logTime
            const [{ rulesVersion }, since] = [decode(batchRecord, leaf.entry), (this.#progress.rulesSince ??= {})]
            since[rulesVersion] = Math.min(since[rulesVersion] ?? time, time)
            for (const subject of progress.subjects.splice(0)) await index.eraseSubject(log.number, subject)
          } else await this.#see(view, index, log, leaf)
          progress.size++
        }
        this.#progress.leavesWithFacts = (this.#progress.leavesWithFacts ?? 0) + length
        if (time > 0) this.#store.mark(`time ${sortable(time)}`)
        this.#progress.logTime = Math.max(this.#progress.logTime ?? 0, time)
        if (this.#mustRebuild)
          return this.#rebuild(this.#progress.limited).then(() => this.run(view, () => mustStop(start)))
        if ((unsaved += length) < unsavedLeavesMax) continue
        await this.#apply(view, index)
        unsaved = 0
      }
    }
    if (unsaved > 0) await this.#apply(view, index)
    while (await this.#dropOld(view, index)) if (mustStop(start)) return false
    return true
  }

  async #see(view: ClusterView, index: ContentIndex, known: KnownLog, verified: VerifiedLeaf): Promise<void> {
    const { number: log } = known
    const { size: leaf, subjects } = this.#progress.logs[log]!
    const { kind, signed, logTime: time, decided, bundle } = verified
    if (lacksBody(verified, this.#rulesVersion, this.isOwn)) this.noteIncomplete(log, leaf)
    if (leaf === 0) await this.#seeStart(view, index, known)
    for (const prepare of abortedIn(verified.entry)) {
      const { bundle: part } = await (await this.#folder.copyOf(known)).read(prepare)
      index.abort(log, prepare, part!.heads)
    }
    const erased = erasuresOf(verified, this.isOwn)
    if (kind === leafKinds.keyEvent && decided[0] !== verdicts.quarantined)
      this.#seeEvent(decodeKeyEvent(signed).event.operation, time, leaf, erased.listed)
    if (erased.listed !== undefined) return
    for (const { subject, keyset } of erased.subjects) subjects.push(`${toHex(subject)} ${toHex(keyset!)}`)
    const names = Map.groupBy(erased.names, ({ command }) => command)
    for (const { namespace, key } of names.get(undefined) ?? []) await index.eraseName(log, nameOf(namespace, key))
    const partitions = Map.groupBy(erased.partitions, ({ command }) => command)
    for (const { namespace, key } of partitions.get(undefined) ?? [])
      await index.erasePartition(log, nameOf(namespace, key))
    let [last, isOwn, hasRetention] = ['', false, false]
    for (const [command, head] of bundle?.heads.entries() ?? []) {
      const { namespace } = head
      if (namespace !== last) {
        last = namespace
        isOwn = this.isOwn(namespace)
        hasRetention = this.#progress.limited.some((each) => each === namespace || companionOf(each) === namespace)
      }
      if (names.has(command)) await index.eraseName(log, nameOf(namespace, head.key!))
      else if (partitions.has(command)) await index.erasePartition(log, nameOf(namespace, head.key!))
      else index.see({ head, verdict: decided[command]!, time, log, leaf, command, isOwn, hasRetention })
    }
  }

  /** A restored log begins with the erasures that operators have listed. */
  async #seeStart({ policy, logs }: ClusterView, index: ContentIndex, log: KnownLog): Promise<void> {
    const before = logs.filter(({ successors }) => successors.includes(log))
    if (before.length > 1) await index.seeMerge(log.number)
    const lists = policy.groupStarts.flatMap(({ start: { groups, generation, erasures } }) => {
      const begins =
        groups?.some(({ group }) => toHex(group) === before[0]?.group) ?? policy.originOf(generation) === log.origin
      return begins && erasures !== undefined ? [erasedBy(erasures)] : []
    })
    for await (const [, list] of this.#store.entries<Erased>(`listed ${log.group} `)) lists.push(list!)
    for (const { names, subjects, partitions } of lists) {
      for (const partition of partitions) await index.erasePartition(log.number, partition)
      for (const name of names) await index.eraseName(log.number, name)
      for (const subject of subjects) await index.eraseSubject(log.number, subject)
    }
  }

  #seeEvent(operation: KeyOperation, time: number, leaf: number, listed: ListedErasures | undefined): void {
    const store = this.#store
    if (operation.type === 'listErasures' || operation.type === 'restoreGroup') {
      const { group } = operation.type === 'listErasures' ? operation : decode(successorStart, operation.start)
      if (listed !== undefined) store.set(`listed ${toHex(group)} ${leaf}`, erasedBy(listed))
    }
    if (operation.type !== 'createNamespace' && operation.type !== 'setRetention') return
    const isNew = operation.type === 'createNamespace'
    const name = isNew ? operation.name : operation.namespace
    const { isOwn, periods } = store.get<Namespace>(`namespace ${name}`) ?? {
      isOwn: isNew && operation.application !== undefined,
      periods: [],
    }
    const keepMs = operation.retention?.keepMs
    store.set(`namespace ${name}`, { isOwn, periods: [...periods, { from: time, keepMs }] })
    if (keepMs === undefined || this.#progress.limited.includes(name)) return
    this.#progress.limited.push(name)
    this.#mustRebuild ||= !isNew
  }

  /** Log time stands still while nobody writes, so the time that has certainly passed since then is added. */
  #logTimeNow(): number {
    const { logTime = 0 } = this.#progress
    if (logTime !== this.#newest.logTime) this.#newest = { logTime, since: performance.now() }
    return logTime + Math.floor(performance.now() - this.#newest.since)
  }

  /** The time at which the period of history begins. */
  historyStart({ rootNote }: ClusterView): number {
    const { time, followed } = this.#folder.manifest
    // A signature shows the clock of its host, which may also be this host. Only log time ignores a brief jump.
    return Math.min(time, rootNote.cosignedAtSeconds * 1000, this.#logTimeNow()) - followed.historyMs
  }

  /** Drops what the cluster could already drop when the period of history began. @returns true if more may be due. */
  async #dropOld(view: ClusterView, index: ContentIndex): Promise<boolean> {
    const [folder, store, progress] = [this.#folder, this.#store, this.#progress]
    const since = this.historyStart(view)
    const before = progress.horizon
    for await (const [key] of store.entries('time ')) {
      const time = Number(key.slice(5))
      if (time > since - marginMs) break
      progress.horizon = Math.max(progress.horizon, time)
      store.delete(key)
    }
    const horizon = Math.min(progress.horizon, since - marginMs)
    await index.dropReplaced(horizon, dropsAtOnce)
    for (const name of progress.limited) {
      const periods = store.get<Namespace>(`namespace ${name}`)?.periods ?? []
      const first = periods.findLastIndex(({ from }) => from <= horizon)
      if (first < 0) continue
      // If the retention was lengthened since, the cluster may still have the value.
      const keepMs = Math.max(...periods.slice(first).map((period) => period.keepMs ?? Infinity))
      for (const each of [name, companionOf(name)]) await index.dropEnded(each, horizon - keepMs, dropsAtOnce)
    }
    const count = index.removed.bodies.length + index.removed.wraps.length
    if (count > 0) await folder.keepSince(horizon + marginMs)
    if (count > 0 || progress.horizon > before) await this.#apply(view, index)
    return count >= dropsAtOnce
  }

  async #apply({ logs }: ClusterView, { removed }: ContentIndex): Promise<void> {
    for (const [log, bodies] of Map.groupBy(removed.bodies.splice(0), (body) => body.log)) {
      const { trail } = await this.#folder.copyOf(logs[log]!)
      const byLeaf = [...Map.groupBy(bodies, ({ leaf }) => leaf)]
      await trail.erase(byLeaf.map(([leaf, ofLeaf]) => ({ leaf, commands: ofLeaf.map(({ command }) => command) })))
    }
    await this.#folder.wraps.remove(removed.wraps.splice(0))
    this.#store.set('progress', this.#progress)
    await this.#store.save()
  }

  async close(): Promise<void> {
    await (this.#store as IndexStore | undefined)?.close()
  }
}
