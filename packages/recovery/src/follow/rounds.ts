/**
 * One round of the follower copies each log up to its newest checkpoint, and commits the checkpoints that fit together.
 *
 * Invariant: a committed log has its predecessors, the key events that it has synced, and the leaves that explain its missing content.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { policyOfCluster } from '@cipherlog/registry'
import { chainAsLogged } from '../rescued-logs/index.ts'
import { filesOfCircuit, findFiles, pathsOf } from '@cipherlog/cluster/named-files'
import { equalBytes } from '@cipherlog/core'
import { inParallel } from '../backup/fetch-backup.ts'
import {
  headOf,
  isMember,
  ownersOf,
  type ClusterView,
  type ClusterViewer,
  type KnownLog,
  type Note,
} from './cluster-view.ts'
import { fetchRun } from './fetch-run.ts'
import type { FollowedFolder } from './followed-folder.ts'
import type { Nodes } from './nodes.ts'
import { Omissions } from './omissions.ts'

/** The logs wait this long for one that cannot be committed. A restore can even out five seconds between them. */
const waitMsMax = 3_000
const saveEveryMs = 5_000
const filesEveryMs = 10_000
/** While a log stalls, only the oldest observations and the newest one are kept. */
const observationsMax = 64

/** The start of a round. Its number orders it even if the clock is set back. */
export interface Moment {
  readonly round: number
  readonly time: number
}

interface RoundsOptions {
  readonly folder: FollowedFolder
  readonly nodes: Nodes
  readonly viewer: ClusterViewer
  readonly warn: (sentence: string) => void
}

export class Rounds {
  readonly #options: RoundsOptions
  /** By log: sizes that cover every write which was acknowledged before a moment. */
  readonly #observed = new Map<number, (Moment & { readonly size: number })[]>()
  readonly #omissions = new Map<number, Omissions>()
  /** By log: its oldest note that waits for the leaves which explain an omission. */
  readonly #waiting = new Map<number, { note: Note; round: number; policyChain: Uint8Array }>()
  #waitingSince: number | undefined
  #savedAt = performance.now()
  /** The last policy chain that was compared with the leaves. */
  #chain: Uint8Array | undefined
  #filesAt = 0
  #filesLacking = 0
  /** The circuits and state machines whose files no node has offered. */
  usersWithoutFile: readonly string[] = []
  /** The folder has every write that was acknowledged before this moment. Undefined if this run has not got that far. */
  complete: Moment | undefined
  /** The log that is furthest behind. */
  slowest: KnownLog | undefined

  constructor(options: RoundsOptions) {
    this.#options = options
  }

  /** @returns false if the next round should follow at once, because this one has committed nothing. */
  async run(view: ClusterView, moment: Moment): Promise<boolean> {
    const { folder } = this.#options
    const notes = new Map<KnownLog, Note>()
    const open = view.logs.filter((log) => log.end === undefined || folder.committedOf(log)?.size !== log.end.treeSize)
    const moved: KnownLog[] = []
    await inParallel(open, async (log) => {
      const { note, isAhead } = await this.#copy(view, log, moment)
      if (note !== undefined) notes.set(log, this.#explainedNote(view, log, note, moment))
      if (isAhead) moved.push(log)
    })
    await this.#copyFiles(view)
    const policyChain = notes.has(view.root) ? await this.#loggedChain(view) : view.policyChain
    if (policyChain === undefined) return false
    await this.#keepFitting(view, notes)
    const isFirst = folder.manifest.logs.length === 0
    const hasStragglers = (isFirst ? open : moved).some((log) => !notes.has(log))
    this.#waitingSince = hasStragglers ? (this.#waitingSince ?? performance.now()) : undefined
    const mayWait = this.#waitingSince !== undefined && performance.now() - this.#waitingSince < waitMsMax
    // A first backup without some log must not look like one, or replace the one that was set aside.
    if (mayWait || (isFirst && hasStragglers)) {
      this.slowest = open.find((log) => !notes.has(log))
      await folder.saveProgress(view)
      return !mayWait
    }
    const reached = open
      .filter((log) => log.successors.length === 0 || log === view.root)
      .map((log) => ({ log, at: this.#reached(log, this.#sizeOf(log, notes)) }))
      .sort((a, b) => (a.at?.round ?? -1) - (b.at?.round ?? -1))[0]!
    await folder.commit({ ...view, policyChain }, notes, reached.at?.time ?? folder.manifest.time)
    for (const log of notes.keys()) this.#omissions.get(log.number)!.committed(this.#sizeOf(log, notes))
    this.#savedAt = performance.now()
    this.complete = reached.at ?? this.complete
    this.slowest = reached.log
    return true
  }

  /** The chain with the bytes that the leaves have. Undefined if it contradicts them. */
  async #loggedChain({ policyChain: claimed, policy, logs }: ClusterView): Promise<Uint8Array | undefined> {
    const { folder, viewer, warn } = this.#options
    if (this.#chain !== undefined && equalBytes(this.#chain, claimed)) return claimed
    let isWhole = true
    const logged = await chainAsLogged(claimed, policyOfCluster(policy.cluster), async (origin, leaf) => {
      const log = logs.find((each) => each.origin === origin)
      const trail = log && (await folder.copyOf(log)).trail
      if (trail !== undefined && leaf < trail.size) return trail.readSigned(leaf)
      isWhole = false
      return undefined
    })
    if (logged === undefined) viewer.refuse(claimed)
    else if (!equalBytes(logged, claimed))
      warn('A node has sent a policy chain with other bytes than the log has, which were ignored.')
    if (isWhole) this.#chain = logged
    return logged
  }

  /** @returns the note at which the copy ends, and whether the log has signed leaves that are not committed. */
  async #copy(
    view: ClusterView,
    log: KnownLog,
    moment: Moment,
  ): Promise<{ note?: Note | undefined; isAhead: boolean }> {
    const { folder, nodes, viewer, warn } = this.#options
    const copy = await folder.copyOf(log)
    const { tree } = copy
    const committed = folder.committedOf(log)?.size ?? 0
    const omissions = this.#omissions.get(log.number) ?? new Omissions(tree.size > committed ? committed : undefined)
    this.#omissions.set(log.number, omissions)
    const notes = viewer.notesOf(view, log)
    const target = log.end ?? (notes[0] && { treeSize: notes[0].size, rootHash: notes[0].rootHash })
    while (target !== undefined && tree.size < target.treeSize) {
      const run = await fetchRun({ nodes, claims: view.claims, log, tree, target })
      if (run === undefined) break
      omissions.see(run, tree.size, moment.round)
      // This checks the lock again, because the answer may have taken long.
      await folder.copyOf(log)
      await folder.wraps.add(log.number, tree.size, run.envelopes)
      await copy.append(log, run.leaves)
      if (performance.now() - this.#savedAt < saveEveryMs) continue
      // This keeps the copies of other logs from saving at the same time.
      this.#savedAt = Infinity
      await folder.saveProgress(view)
      this.#savedAt = performance.now()
    }
    const isReached = target !== undefined && copy.endsAt(target)
    const isForked = !isReached && target?.treeSize === tree.size
    if (isForked)
      warn(`A quorum has signed other leaves of ${log.origin} than the backup has. Keep the folder as evidence.`)
    // The successors of a group take writes before the directory lists them.
    const isUnknown = isForked || (copy.facts.hasHandedOver === true && log.end === undefined)
    this.#observe(
      view,
      log,
      moment,
      isUnknown ? Infinity : log === view.root ? view.rootSizeMax : (target?.treeSize ?? 1),
    )
    const isKnown = (note: Note): boolean => note.text === folder.committedOf(log)?.checkpoint && log !== view.root
    const fits = (note: Note): boolean =>
      (log.end ? isReached : copy.endsAt({ treeSize: note.size, rootHash: note.rootHash })) &&
      (isKnown(note) || copy.accepts(view, log, note))
    return { note: notes.find(fits), isAhead: Math.max(tree.size, target?.treeSize ?? 0) > committed }
  }

  /** Takes an earlier note if only the newest one has unexplained omissions. A restore finds the erasures in the leaves beyond it. */
  #explainedNote({ policyChain }: ClusterView, log: KnownLog, note: Note, { round }: Moment): Note {
    const reached = ({ size }: Note): number => this.#reached(log, size)?.round ?? -1
    const isExplained = (each: Note): boolean =>
      reached(each) > (this.#omissions.get(log.number)!.roundBelow(each.size) ?? -Infinity)
    const waiting = this.#waiting.get(log.number)
    this.#waiting.delete(log.number)
    if (log.successors.length > 0 || isExplained(note)) return note
    const isUsable = waiting !== undefined && equalBytes(waiting.policyChain, policyChain) && isExplained(waiting.note)
    const staysWaiting = waiting !== undefined && !isUsable && reached(note) <= waiting.round
    this.#waiting.set(log.number, staysWaiting ? waiting : { note, round, policyChain })
    return isUsable ? waiting.note : note
  }

  /** A quorum must answer, and the largest size among them counts, so one node cannot make an old checkpoint look current. */
  #observe({ claims }: ClusterView, log: KnownLog, moment: Moment, signedSize: number): void {
    const heads = claims.flatMap((claim) => (isMember(claim, log) ? (headOf(claim, log) ?? []) : []))
    const sizes = heads.filter(({ mayLag }) => mayLag !== true).map(({ size }) => size)
    const ofQuorum = log.end?.treeSize ?? sizes.sort((a, b) => a - b)[log.members.quorum - 1] ?? Infinity
    const size = Math.max(signedSize, ofQuorum)
    const before = this.#observed.get(log.number) ?? []
    const committed = this.#options.folder.committedOf(log)?.size ?? 0
    const kept = before.slice(
      Math.max(
        0,
        before.findLastIndex((each) => each.size <= committed),
      ),
    )
    this.#observed.set(log.number, size === Infinity ? kept : [...kept.slice(0, observationsMax), { ...moment, size }])
  }

  #reached(log: KnownLog, size: number): Moment | undefined {
    return this.#observed.get(log.number)?.findLast((each) => each.size <= size)
  }

  /** The committed size of a log, if these notes are committed. */
  #sizeOf(log: KnownLog, notes: ReadonlyMap<KnownLog, Note>): number {
    return Math.min(
      log.end?.treeSize ?? Infinity,
      notes.get(log)?.size ?? this.#options.folder.committedOf(log)?.size ?? 0,
    )
  }

  /** Removes the notes that a restore could not use without a note that is missing. */
  async #keepFitting({ logs, root, rootNote }: ClusterView, notes: Map<KnownLog, Note>): Promise<void> {
    const { folder } = this.#options
    const isWhole = (log: KnownLog): boolean => this.#sizeOf(log, notes) >= (log.end?.treeSize ?? rootNote.size)
    const fits = async (log: KnownLog): Promise<boolean> => {
      const lackingIn = this.#omissions.get(log.number)!.roundBelow(this.#sizeOf(log, notes))
      const explains = (owner: KnownLog): boolean =>
        (this.#reached(owner, this.#sizeOf(owner, notes))?.round ?? -1) > lackingIn!
      if (lackingIn !== undefined && !ownersOf(log).every(explains)) return false
      if (log.entry === undefined) return true
      const before = [root, ...logs.filter(({ successors }) => successors.includes(log))]
      if (folder.committedOf(log) === undefined && !before.every(isWhole)) return false
      // The directory has recorded the end of a group after everything that the group had synced, perhaps in an older generation.
      return log.end ? isWhole(root) : (await folder.copyOf(log)).facts.rootSize <= this.#sizeOf(root, notes)
    }
    for (let count = Infinity; notes.size < count;) {
      count = notes.size
      for (const log of notes.keys()) if (!(await fits(log))) notes.delete(log)
    }
  }

  /** A file can reach the nodes after its key event, so a missing one is asked for again. */
  async #copyFiles({ logs, root, policy }: ClusterView): Promise<void> {
    const { folder, nodes, warn } = this.#options
    const named = policy.genesis.circuits.flatMap(filesOfCircuit)
    for (const log of logs.slice(0, root.number + 1)) named.push(...(await folder.copyOf(log)).facts.files)
    const missing = named.filter((file) => !pathsOf(file).some((path) => existsSync(join(folder.path, path))))
    if (missing.length === this.#filesLacking && performance.now() < this.#filesAt) return
    const sources = nodes
      .inTurn(nodes.all)
      .map((node) => async (path: string) => (await nodes.request(node, `/${path}`))?.bytes)
    const { found, lacking } = await findFiles(missing, sources)
    for (const { path, bytes } of found) await folder.add(path, bytes)
    for (const user of lacking)
      warn(`The backup lacks the file of ${user}, because no node has offered it. Keep that file with the backup.`)
    this.usersWithoutFile = lacking
    this.#filesLacking = missing.length - found.length
    this.#filesAt = performance.now() + filesEveryMs
  }
}
