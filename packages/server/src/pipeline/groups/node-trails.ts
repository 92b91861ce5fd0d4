/**
 * The trails on this node: those of the logs that run here, and those of logs without a replica here.
 *
 * Invariant: a trail is deleted only after a quorum of each group that needs it has reported a whole copy, and this node has read
 * every required body back from those members.
 */
import { equalBytes, errorCode, fromHex, toHex, type Clock } from '@cipherlog/core'
import { group0, type GroupEntry } from '@cipherlog/format'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import { originOfGroup, rangeContains, routingKeyOf } from '@cipherlog/registry'
import type { TrailCopies, TrailSource, TrailStore, Wal } from '@cipherlog/storage'
import { EarlierLogs, type EarlierLogsOptions, type ErasedPack } from '../erase/earlier-logs.ts'
import type { EndedTrail } from '../retention/foreign-sweep.ts'
import { FormerMembers } from '../erase/former-members.ts'
import { LeftEntries } from '../erase/left-entries.ts'
import type { SweepProgress } from '../retention/sweep-progress.ts'
import type { GroupMember } from '../group-member.ts'
import type { GroupQuestions } from './group-questions.ts'
import type { GroupRouter } from './group-router.ts'
import { isLostGroup } from '../repair/restored-lineage.ts'
import { KeptTrail, type KeptTrailOptions } from './kept-trail.ts'
import { endOf } from '../read/log-end.ts'
import { trailBefore } from '../read/trails-before.ts'
import { EndedNotes } from '../repair/ended-notes.ts'
import { TrailSuccessors, type TrailSuccessorsOptions } from '../bodies/trail-successors.ts'
import { readLeaf } from '../trail-leaves.ts'
import { copiesOf, lackingLeavesOf, olderHolders, type TrailHolders } from '../repair/trail-holders.ts'
import type { LocalTrail } from '../repair/trail-repairs.ts'
import type { OlderTrails } from '../repair/older-trails.ts'
import type { ErasableTrail } from '../erase/erasable-trail.ts'
import { CopyCheck } from '../repair/copy-check.ts'

/** The time between two checks for trails that are missing here or no longer needed. */
const lookMs = 1_000
/** The pause after the archive has refused to remove a trail. */
const removeAgainMs = 60_000

export interface NodeTrailsOptions
  extends
    Pick<KeptTrailOptions, 'files' | 'oldestFirst' | 'claimRoom' | 'isReceiving' | 'logger' | 'onFatal'>,
    Pick<EarlierLogsOptions, 'entries' | 'nodes'> {
  /** Peer id of this node, in hex. */
  readonly selfId: string
  readonly send: KeptTrailOptions['send'] & EarlierLogsOptions['send'] & TrailSuccessorsOptions['send']
  readonly index?: TrailSuccessorsOptions['index']
  readonly questions: GroupQuestions
  readonly router: Pick<GroupRouter, 'add'>
  /** The logs that run here, the root log first. */
  readonly running: () => readonly GroupMember[]
  /** @param group - its id in hex. */
  readonly find: (group: string) => GroupMember | undefined
  /**
   * False if the write-ahead log is read-only, and until all groups are open: until then a replica could look as if it
   * had left.
   */
  readonly canPurge: () => boolean
  readonly sweepProgress: Pick<SweepProgress, 'invalidate' | 'of' | 'save'>
  /** The trail with this origin in each backup that the operator has named. */
  readonly seed?: ((origin: string) => readonly TrailSource[]) | undefined
  readonly wal: Pick<Wal, 'purge'>
  readonly clock: Pick<Clock, 'monotonic' | 'now'>
}

export class NodeTrails {
  readonly #options: NodeTrailsOptions
  /** The trails without a replica, by the id of the group in hex. */
  readonly #kept = new Map<string, { readonly trail: KeptTrail; readonly leave: () => void }>()
  /** The predecessors of each group in the directory, by generation. They never change. */
  readonly #lineages = new Map<string, ReadonlyMap<number, string>>()
  readonly #views = new WeakMap<GroupMember, ErasableTrail>()
  readonly #rootsBefore = new WeakMap<ErasableTrail, ErasableTrail>()
  /** Removes the bodies that groups have erased from their predecessors. */
  readonly earlier: EarlierLogs
  readonly formerMembers: FormerMembers
  readonly leftEntries: LeftEntries
  readonly #nodesSeen = new Set<string>()
  readonly successors: TrailSuccessors
  readonly #copyCheck: CopyCheck
  readonly #notes = new EndedNotes(() => this.#options.running()[0]!)
  #lookAt = 0
  #removing: Promise<void> | undefined
  #removeAt = 0
  readonly #stopping = new AbortController()

  constructor(options: NodeTrailsOptions) {
    this.#options = options
    const { selfId, running, entries, nodes, send, onFatal } = options
    this.#copyCheck = new CopyCheck({ clock: options.clock, logger: options.logger, onFatal })
    this.formerMembers = new FormerMembers({ nodes, send, progress: options.sweepProgress })
    this.leftEntries = new LeftEntries(options.wal)
    this.successors = new TrailSuccessors({
      selfId,
      send,
      isReceiving: options.isReceiving,
      running,
      entries,
      lineageOf: (group) => this.#lineageOf(group),
      storeOf: (generation) => this.#storeOf(generation),
      index: options.index,
      clock: options.clock,
      onFatal,
    })
    this.earlier = new EarlierLogs({
      onErased: (by, pack) => this.#seeErased(by, pack),
      entries,
      nodes,
      send,
      onFatal,
      // A trail that is being removed still has its bodies, but no erasure finds it.
      purgeLeft: async () => this.#removing === undefined && options.canPurge() && this.leftEntries.purge(),
      trailOf: (generation) => this.#ofGeneration(generation),
      needsTrail: (generation) =>
        running().some(({ ledger }) => this.#lineageOf(ledger.group).has(generation)) ||
        entries().some(
          (entry) => entry.generation === generation && this.#kept.get(toHex(entry.group))?.trail.isUnusable,
        ),
      replicaOf: (generation) => this.#replicaOf(generation),
    })
  }

  /**
   * The replica of the log that held data under a generation. No two such logs have the same generation. A restored
   * root log holds no data and counts its own generations, so a group may have the same number. The directory then
   * decides.
   */
  #replicaOf(generation: number): GroupMember | undefined {
    const { running, entries } = this.#options
    const entry = entries().find((each) => each.generation === generation)
    return running().find(
      ({ ledger }) =>
        ledger.generation === generation && (entry === undefined || equalBytes(ledger.group, entry.group)),
    )
  }

  /** The trail of the log that held data under a generation. */
  #ofGeneration(generation: number): ErasableTrail | undefined {
    const { running, entries } = this.#options
    const member = this.#replicaOf(generation)
    if (member !== undefined) return member.wholeTrail
    const entry = entries().find((each) => each.generation === generation)
    if (entry !== undefined && !equalBytes(entry.group, group0)) return this.find(toHex(entry.group))?.trail
    return running()[0]!.olderTrails.get(generation)
  }

  /** The files of that trail. */
  #storeOf(generation: number): TrailStore | undefined {
    const { running, entries } = this.#options
    const entry = entries().find((each) => each.generation === generation && !equalBytes(each.group, group0))
    const kept =
      entry === undefined ? running()[0]!.olderTrails.storeOf?.(generation) : this.find(toHex(entry.group))?.store
    return this.#replicaOf(generation)?.trail ?? kept
  }

  /** The trails here that groups have inherited. */
  ended(): EndedTrail[] {
    const entries = this.#options.entries()
    const ends = new Map<number, number>()
    for (const generation of this.#options.running()[0]!.olderTrails.keys())
      if (generation < (entries[0]?.generation ?? 0)) ends.set(generation, Infinity)
    for (const { generation, successors, recorded } of entries) {
      // The directory has the end of the root log only after a restore.
      const replica = this.#replicaOf(generation)
      const end = replica === undefined ? recorded?.treeSize : endOf(replica.ledger)
      if (successors !== undefined && end !== undefined) ends.set(generation, end)
    }
    return [...ends].flatMap(([generation, end]) => {
      const trail = this.#ofGeneration(generation)
      if (trail === undefined) return []
      const size = Math.min(end, trail.size, this.#replicaOf(generation)?.replica.publishedSize ?? Infinity)
      return [{ generation, trail, size, successors: this.successors.successorsOf(generation) }]
    })
  }

  /** Only the erasure of a subject reaches bodies that another group owns, and that group may not know of it yet. */
  async #seeErased(by: Uint8Array, { generation, bodies }: ErasedPack): Promise<void> {
    const [range, trail] = [
      this.#options.entries().find(({ group }) => equalBytes(group, by)),
      this.#ofGeneration(generation),
    ]
    if (range === undefined || trail === undefined) return
    for (const { leaf, commands } of bodies) {
      const bundle = (await readLeaf(trail, leaf)).bundle!
      const isForeign = (command: number): boolean =>
        !rangeContains(range, routingKeyOf(bundle.heads[command]!.namespace, bundle.heads[command]!.key))
      this.successors.judge.unfinished.see(leaf, bundle, commands.filter(isForeign))
    }
  }

  /** The leaves that the trails of a log and of its predecessors may lack here. */
  lackingLeaves({ trail, olderTrails }: GroupMember): number {
    const stores = [trail, ...Array.from(olderTrails.keys(), (generation) => this.#storeOf(generation) ?? [])].flat()
    return stores.reduce((sum, store) => sum + lackingLeavesOf(store), 0)
  }

  /** Opens the trail of a log that has no replica here, if there is one. */
  async keep(group: Uint8Array): Promise<void> {
    await this.#keptOf(group).open()
  }

  /** Closes a trail, because its log gets a replica here again. */
  async release(group: Uint8Array): Promise<void> {
    await this.#removing
    const kept = this.#kept.get(toHex(group))
    this.#kept.delete(toHex(group))
    kept?.leave()
    await kept?.trail.stop()
  }

  #keptOf(group: Uint8Array): KeptTrail {
    const found = this.#kept.get(toHex(group))
    if (found !== undefined) return found.trail
    const { files, oldestFirst, claimRoom, questions, router, send, logger, onFatal } = this.#options
    const answers = () => questions.answers(group)
    const entryOf = () => this.#options.entries().find((each) => equalBytes(each.group, group))
    const onFetched = (from: number, to: number): void => {
      const entry = entryOf()
      if (entry !== undefined) void this.#options.sweepProgress.invalidate(entry.generation, from, to)
    }
    const trail = new KeptTrail({
      isReceiving: this.#options.isReceiving,
      group,
      files,
      answers,
      judge: this.successors.judge.judge,
      isQuorum: (peers, generation = entryOf()?.generation) =>
        generation !== undefined && this.successors.isQuorum(generation, peers),
      seed: () => this.#seedOf(group),
      claimRoom,
      oldestFirst,
      send,
      onFetched,
      logger,
      onFatal,
    })
    this.#kept.set(toHex(group), { trail, leave: router.add(group, trail) })
    return trail
  }

  #seedOf(group: Uint8Array): readonly TrailSource[] | undefined {
    const { entries, running, seed } = this.#options
    const entry = entries().find((each) => equalBytes(each.group, group))
    return entry && seed?.(originOfGroup(running()[0]!.ledger.registry, entry))
  }

  /** The trail of a log without a replica here. @param group - its id in hex. */
  find(group: string): KeptTrail | undefined {
    const kept = this.#kept.get(group)?.trail
    return kept !== undefined && kept.size > 0 ? kept : undefined
  }

  /** Every trail on this disk, for its scrubbing and repair. */
  all(): LocalTrail[] {
    const members = this.#options.running()
    const { olderTrails, holders, ledger: root } = members[0]!
    const older = [...olderTrails.keys()].flatMap((generation) => {
      const ofGeneration = olderHolders(holders, generation)
      const origin = originOfGroup(root.registry, { group: group0, generation })
      const log = { origin, isIntactNote: this.#notes.ofGeneration(generation) }
      return this.#local(log, olderTrails.storeOf?.(generation), ofGeneration)
    })
    // The origin comes from the directory, because the one in a checkpoint may be damaged.
    const kept = this.#options.entries().flatMap((entry) => {
      const trail = this.#kept.get(toHex(entry.group))?.trail
      if (trail === undefined) return []
      // The trail of a group that this node has left earlier was signed by other members, and will be deleted or extended.
      const hasEnd = entry.successors !== undefined && trail.size === entry.recorded?.treeSize
      const isIntactNote = hasEnd ? this.#notes.ofGroup(entry) : undefined
      const log = {
        group: toHex(entry.group),
        origin: originOfGroup(root.registry, entry),
        isIntactNote,
        isLeft: entry.successors === undefined,
      }
      return this.#local(log, trail.store, trail.holders)
    })
    const running = members.flatMap((member) => {
      const { group, origin } = member.ledger
      return this.#local({ group: toHex(group), origin }, member.trail, member.holders)
    })
    return [...running, ...kept, ...older]
  }

  /** The files that hold up the backfills of trails without a replica, by the ids of their groups in hex. */
  lacking(): [group: string, path: string][] {
    return [...this.#kept].flatMap(([group, { trail }]) =>
      trail.lacking === undefined ? [] : [[group, trail.lacking]],
    )
  }

  /** @param log.group - its id in hex; undefined for a generation before a restore. */
  #local(
    {
      group,
      origin,
      isIntactNote,
      isLeft,
    }: Pick<LocalTrail, 'origin' | 'isIntactNote' | 'isLeft'> & { group?: string },
    store: TrailStore | undefined,
    holders: TrailHolders,
  ): LocalTrail[] {
    if (store === undefined) return []
    const { questions, nodes } = this.#options
    const copies = (tile: number): TrailCopies => {
      // Nodes that have the trail without being members are known only from their answers, which the next attempt has.
      if (group !== undefined && group !== toHex(group0)) questions.ask(fromHex(group), nodes())
      return { ...copiesOf(holders, tile * tileWidthMax), isIntactNote }
    }
    return [{ origin, store, judge: holders.judge, isLeft, isIntactNote, copies }]
  }

  /** The trails of a group's predecessors. */
  before(group: Uint8Array): OlderTrails {
    const trailOf = (generation: number, lineage = this.#lineageOf(group)): ErasableTrail | undefined => {
      const log = lineage.get(generation)
      const [root] = this.#options.running()
      if (log === toHex(group0) && generation < root!.ledger.generation) return this.#rootBefore(generation)
      return log === undefined ? root!.olderTrails.get(generation) : this.#trail(log)
    }
    return {
      // A root log that is being rebuilt may not know the predecessors yet.
      areWhole: () => {
        const [root, lineage] = [this.#options.running()[0]!, this.#lineageOf(group)]
        if (root.isRebuilding || root.olderTrails.areWhole?.() === false) return false
        return [...lineage.keys()].every((generation) => trailOf(generation, lineage)?.trailFrom === 0)
      },
      areKnown: () => this.#lineageOf(group).size > 0 || this.#lineages.has(toHex(group)),
      copyCount: () => this.#countCopies(),
      unconfirmed: () => this.earlier.unconfirmed(group),
      formerMembers: () => {
        const member = this.#options.find(toHex(group))
        return member === undefined ? this.#options.nodes() : this.formerMembers.holders(member)
      },
      forget: (erasures) => this.earlier.forget(erasures),
      get: (generation) => trailOf(generation),
      has: (generation) => trailOf(generation) !== undefined,
      keys: () => {
        const lineage = this.#lineageOf(group)
        const generations = [...this.#options.running()[0]!.olderTrails.keys(), ...lineage.keys()]
        return [...new Set(generations)].filter((generation) => trailOf(generation, lineage) !== undefined)
      },
    }
  }

  /** A node that has joined a restored cluster under a release before 0.4.0 holds the earlier root logs from the backup. */
  #countCopies(): number {
    const { find, nodes } = this.#options
    if (find(toHex(group0))!.ledger.generation > 0) for (const node of nodes()) this.#nodesSeen.add(node)
    return this.#nodesSeen.size
  }

  /**
   * The root log of a generation that a restore has ended. It had handed its data over before that, and the directory
   * says at which size.
   */
  #rootBefore(generation: number): ErasableTrail | undefined {
    const [root] = this.#options.running()
    const wholeTrail = root!.olderTrails.get(generation)
    if (wholeTrail === undefined) return undefined
    let view = this.#rootsBefore.get(wholeTrail)
    if (view === undefined) {
      const end = (): number => this.#options.entries()[0]?.recorded?.treeSize ?? 0
      this.#rootsBefore.set(wholeTrail, (view = trailBefore({ ledger: root!.ledger, wholeTrail }, end)))
    }
    return view
  }

  #trail(group: string): ErasableTrail | undefined {
    const member = this.#options.find(group)
    if (member === undefined) return this.find(group)?.trail
    let view = this.#views.get(member)
    // Readers and erasures would take a part of the trail for all of it.
    if (view === undefined && !member.isRebuilding) this.#views.set(member, (view = trailBefore(member)))
    return view
  }

  #lineageOf(group: Uint8Array): ReadonlyMap<number, string> {
    const known = this.#lineages.get(toHex(group))
    if (known !== undefined) return known
    const { running, entries } = this.#options
    const logs = [
      ...entries(),
      // A group enters the directory right after it has begun.
      ...running().map(({ ledger }) => ({
        group: ledger.group,
        generation: ledger.generation,
        // A restored root log also names successors of other logs.
        successors: endOf(ledger) === undefined ? [] : ledger.successors.map((next) => next.group),
      })),
    ]
    const lineage = new Map<number, string>()
    const visit = (next: Uint8Array): void => {
      for (const { group: log, generation, successors = [] } of logs) {
        if (lineage.has(generation) || !successors.some((each) => equalBytes(each, next))) continue
        lineage.set(generation, toHex(log))
        visit(log)
      }
    }
    visit(group)
    if (entries().some((entry) => equalBytes(entry.group, group))) this.#lineages.set(toHex(group), lineage)
    return lineage
  }

  tick(): void {
    this.successors.questions.tick()
    for (const { trail } of this.#kept.values()) trail.tick()
  }

  /**
   * Begins the trails that are missing here, and deletes those that only others need. No log may be opened meanwhile.
   * @param joining - the groups whose state and trail are being fetched, by their ids in hex.
   */
  look(joining: { has(group: string): boolean }): void {
    const { running, entries, questions, nodes, clock } = this.#options
    if (clock.monotonic() < this.#lookAt) return
    this.#lookAt = clock.monotonic() + lookMs
    for (const { trail, ledger } of running().slice(1)) if (trail.trailFrom > 0) questions.ask(ledger.group, nodes())
    for (const member of running().slice(1)) this.formerMembers.ask(member)
    const here = new Set(running().map(({ ledger }) => toHex(ledger.group)))
    const needed = new Set(running().flatMap(({ ledger }) => [...this.#lineageOf(ledger.group).values()]))
    for (const entry of entries()) {
      const { group, recorded } = entry
      const name = toHex(group)
      if (here.has(name) || joining.has(name) || recorded === undefined) continue
      if (needed.has(name)) {
        const kept = this.#keptOf(group)
        this.#copyCheck.forget(kept.store)
        const isIntactNote = this.#notes.ofGroup(entry)
        const lacksEnd = isLostGroup(entry) && kept.lacksRestoredEnd(recorded.treeSize, isIntactNote)
        if (kept.size >= recorded.treeSize && kept.trailFrom === 0 && !lacksEnd) continue
        questions.ask(group, nodes())
        kept.reach({ ...recorded, isIntactNote })
      } else if (clock.monotonic() >= this.#removeAt && this.#isElsewhere(entry)) {
        this.#removing ??= this.#remove(group).finally(() => (this.#removing = undefined))
      }
    }
  }

  /**
   * Whether a log and each of its successors, as far as they still serve, have its trail on a quorum of their members.
   */
  #isElsewhere(log: GroupEntry): boolean {
    const { selfId, entries, questions } = this.#options
    const name = toHex(log.group)
    const kept = this.#kept.get(name)?.trail
    if (kept === undefined || (kept.size === 0 && !kept.isUnusable)) return false
    const { store, holders } = kept
    const size = store?.size ?? log.recorded!.treeSize
    const needing = entries()
      .filter(
        (entry) =>
          entry.successors === undefined &&
          (entry === log || this.#lineageOf(entry.group).get(log.generation) === name),
      )
      .map(({ members: { members, quorum } }) => ({ members: members.map(({ peerId }) => toHex(peerId)), quorum }))
    const peers = [...new Set(needing.flatMap(({ members }) => members))].sort()
    const answers = questions.ask(log.group, peers)
    const isWhole = (peer: string): boolean => answers.get(peer)?.trailFrom === 0 && answers.get(peer)!.treeSize >= size
    const isReported =
      needing.length > 0 && needing.every(({ members, quorum }) => members.filter(isWhole).length >= quorum)
    // An unusable trail cannot be read back. A member keeps it, because its backfill takes the intact files from there.
    return (
      isReported && (store === undefined ? !peers.includes(selfId) : this.#copyCheck.isCopied(store, holders, peers))
    )
  }

  async #remove(group: Uint8Array): Promise<void> {
    const { files, clock, logger, onFatal } = this.#options
    const kept = this.#kept.get(toHex(group))!
    this.#kept.delete(toHex(group))
    kept.leave()
    try {
      await kept.trail.stop()
      await files.remove(group, this.#stopping.signal)
      logger.info({ group: toHex(group) }, 'the trail of a log that other nodes have was deleted here')
    } catch (error) {
      if (errorCode(error) !== 'ERR_UNAVAILABLE' && errorCode(error) !== 'ERR_TRAIL_DAMAGED') return onFatal(error)
      logger.warn({ err: error, group: toHex(group) }, 'a trail stays until its files in the archive can be removed')
      this.#removeAt = clock.monotonic() + removeAgainMs
      await this.keep(group).catch(onFatal)
    }
  }

  /** Resolves when all files are closed. */
  async stop(): Promise<void> {
    this.#stopping.abort()
    await this.#removing
    for (const { trail } of this.#kept.values()) await trail.stop()
  }
}
