/**
 * One log of a rescue. The ordinary ledger replays it from leaf 0 or from a base: first the leaves that any copy of its trail has, and then the
 * entries of the newest write-ahead log. No survivor's state is trusted. Each leaf goes into a new trail.
 */
import {
  LeafProblem,
  Replay,
  TableMap,
  type ReplayStart,
  type ReplayTools,
  type Tables,
} from '@cipherlog/audit/internal'
import { decode, DecodeError, emptyBytes, encode, equalBytes, errorCode, toHex } from '@cipherlog/core'
import {
  entryKinds,
  group0,
  leafKinds,
  mark,
  markReasons,
  unsignedLeaf,
  type GroupEntry,
  type Seen,
} from '@cipherlog/format'
import { settleLeaf, tailCheckpointsMax, type RescuedLog, type SettleLeaf } from '@cipherlog/format/rescue'
import {
  digestOfStream,
  leafAwaitingQuarantine,
  loadBaseStream,
  type EntryStamp,
  type Leaf,
  type Ledger,
  type Proposal,
  type State,
} from '@cipherlog/machine'
import { CompactRange } from '@cipherlog/merkle/tree'
import { leafHash } from '@cipherlog/merkle/verify'
import { snapshotsByBytesSince, verifyCheckpoint } from '@cipherlog/registry'
import type { ChosenBase } from './bases/base-choice.ts'
import type { ProvenLeaves } from './bases/proven-leaves.ts'
import { Restart } from './restart.ts'
import { proposalOf, unusable, type OpenedSources } from './sources.ts'
import { joined, unlessInvalid, zeroedHeads, type IntactLeaf, type TrailCopy } from './trail-copy.ts'

export interface LogName {
  readonly origin: string
  /** In hex. */
  readonly group: string
  readonly generation: number
  /** An earlier restore has ended the log. */
  readonly isOlder: boolean
}

/** The part of a trail store that a rescue needs. */
export interface TrailSink {
  /** It lacks the leaves before this one. */
  readonly trailFrom: number
  append(leaf: { index: number; entry: Uint8Array; signed: Uint8Array; body: Uint8Array; tiles: Leaf['tiles'] }): void
  flush(options: { sync: boolean }): Promise<void>
  readEntry(index: number): Promise<Uint8Array>
  readSigned(index: number): Promise<Uint8Array>
  readBody(index: number): Promise<Uint8Array>
  erase(bodies: readonly { leaf: number; commands: readonly number[] }[]): Promise<void>
  publish(publication: { checkpoint: string; size: number; policyChain: Uint8Array }): Promise<void>
  close(): Promise<void>
}

/** The tree with which a new trail begins. Its last leaves are enough. */
export type TrailEnd = Pick<
  ProvenLeaves,
  'treeSize' | 'rootHash' | 'readTile' | 'readEntry' | 'readSigned' | 'readBody'
>

export interface Lineage {
  readonly name: LogName
  /** The logs that continue this one in the rescue. */
  readonly successors: Lineage[]
}

/** The log itself, and all that have inherited from it. */
export function descendantsOf<Log extends { readonly successors: readonly Log[] }>(log: Log): Set<Log> {
  const logs = new Set([log])
  // A set's iterator also visits what is added meanwhile.
  for (const each of logs) for (const next of each.successors) logs.add(next)
  return logs
}

/** Whether `other` is that log, or has inherited its data. The root log is not linked to a first group that was skipped. */
export const precedes = (log: Lineage, other: Lineage): boolean =>
  log.name.group === toHex(group0) || descendantsOf(log).has(other)

/** A base, and the leaves before it. */
export interface LogBase {
  readonly base: ChosenBase
  readonly before: ProvenLeaves
}

export interface LogContext {
  readonly sources: OpenedSources
  readonly tools: ReplayTools
  readonly tables: Tables
  readonly onLeaf: (log: RebuiltLog, leaf: Leaf) => Promise<void>
}

/** Leaves stay in memory until they are flushed. */
const unflushedBytesMax = 8 * 1024 * 1024
const needsOtherSoftware = (error: unknown): boolean =>
  ['ERR_RULES_UNKNOWN', 'ERR_MACHINE_UNKNOWN'].includes(errorCode(error) ?? '')

export class RebuiltLog implements Lineage {
  readonly name: LogName
  readonly trail: TrailSink
  readonly copies: readonly TrailCopy[]
  readonly successors: Lineage[] = []
  readonly base: ChosenBase | undefined
  readonly before: ProvenLeaves | undefined
  /** Its base is from after it had handed its data over. */
  lacksData = false
  /** The leaves in which damaged ciphertexts were replaced by zeros. */
  readonly damaged = new Set<number>()
  /** The source of the newest leaf. */
  source: string | undefined
  cosigned = 0
  /** The newest valid note of any copy. */
  published: { readonly note: string; readonly size: number; readonly time: number } | undefined
  /** The largest size that a quorum is known to have signed, also beyond the survivors. */
  proven = 0
  /** The size that the root log has recorded. The caller compares the log with that root. */
  recorded = 0
  /** The number of leaves that came from trails. Only committed entries get there. */
  committed = 0
  held = Infinity
  /** The number of the newest key event in the base. */
  eventAtBase = 0
  partsFrom: number | undefined
  /** The last order that the group had. */
  order: GroupEntry['order']
  #replay!: Replay
  readonly #context: LogContext
  #tree = new CompactRange()
  /** In hex, by the size at each batch record. */
  readonly #roots: TableMap<string>
  #checkpoints: Seen[] = []
  #unflushedBytes = 0

  constructor(name: LogName, trail: TrailSink, context: LogContext, start?: LogBase) {
    this.base = start?.base
    this.before = start?.before
    this.name = name
    this.trail = trail
    this.#context = context
    this.#roots = new TableMap(context.tables.create())
    this.copies = context.sources.copies.filter((copy) => copy.isOf(name.origin))
  }

  get ledger(): Ledger {
    return this.#replay.ledger!
  }

  get state(): State {
    return this.#replay.state
  }

  get end(): Seen {
    return { treeSize: this.#tree.size, rootHash: this.#tree.root() }
  }

  /** For messages. */
  get title(): string {
    return /^0+$/.test(this.name.group) ? 'the root log' : `group ${this.name.group}`
  }

  get tail(): RescuedLog {
    const { end, held, cosigned, partsFrom = end.treeSize } = this
    const checkpoints = this.#checkpoints.filter(({ treeSize }) => treeSize > cosigned)
    return { origin: this.name.origin, end, cosigned, held, checkpoints, partsFrom }
  }

  endsAt({ treeSize, rootHash }: Seen): boolean {
    return this.#tree.size === treeSize && equalBytes(this.#tree.root(), rootHash)
  }

  /** Replays what the sources hold, up to `limit` leaves, and closes the last batch. @throws {@link Restart} */
  async replay(first: Uint8Array, start: Omit<ReplayStart, 'quarantines'>, limit: number): Promise<void> {
    const { sources, tools, tables } = this.#context
    const logs = this.name.isOlder
      ? []
      : sources.logs.filter(({ group, refs }) => group === this.name.group && refs.length > 0)
    // Raft §5.4.1: the most up-to-date log has every committed entry that another one has.
    logs.sort(({ refs: a }, { refs: b }) => b.at(-1)!.term - a.at(-1)!.term || b.at(-1)!.index - a.at(-1)!.index)
    const quarantines = (
      await Promise.all(this.copies.map((copy) => copy.quarantines(this.base?.treeSize ?? 0)))
    ).flat()
    for (const { kind, index } of logs[0]?.refs ?? []) {
      const signed =
        kind === entryKinds.quarantine ? proposalOf(kind, await logs[0]!.payload(index))?.signed : undefined
      if (signed !== undefined) quarantines.push({ signed, logIndex: index })
    }
    const own = { state: tables.create(), roots: tables.create(), wrapDigests: tables.create() }
    this.#replay = new Replay({ ...start, quarantines }, tools, own)
    if (this.base === undefined) for (const leaf of await this.#replay.begin(first)) await this.#append(leaf)
    else await this.#resume(this.base)
    if (this.base !== undefined) this.eventAtBase = this.ledger.registry.head.number
    this.source = this.copies[0]?.of.source
    while (this.#tree.size < limit && (await this.#replayLeaf(logs)));
    for (const copy of this.copies) copy.release()
    if (this.ledger.batchDue) await this.close()
    this.committed = this.#tree.size
    await this.#replayEntries(logs, limit)
    const uncovered = this.#replay.hasEndedGroup
      ? this.#replay.secondLeavesOnTrust[0]
      : await leafAwaitingQuarantine(this.state)
    if (uncovered !== undefined) throw this.cut(uncovered, 'no source has the quarantine of that leaf')
    this.held = this.#tree.size
    await this.close()
  }

  async #resume({ stored, digest, treeSize, rootHash, rejected }: ChosenBase): Promise<void> {
    const { tables } = this.#context
    async function* settled(stream: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
      for await (const piece of stream) yield await tables.settle().then(() => piece)
    }
    const found = await digestOfStream(settled(loadBaseStream(stored.stream(), this.state))).catch((error: unknown) => {
      if (!(error instanceof DecodeError)) throw error
    })
    if (!found || !equalBytes(found, digest)) throw rejected('it does not have the digest that was signed')
    // The leaves after the base may end before the quarantine.
    if ((await leafAwaitingQuarantine(this.state)) !== undefined)
      throw rejected('it lies between a leaf and its quarantine')
    const ledger = await this.#replay.resume(rootHash).catch((error: unknown) => {
      throw error instanceof LeafProblem && !needsOtherSoftware(error) ? rejected('its state cannot be opened') : error
    })
    if (ledger.origin !== this.name.origin || !equalBytes(ledger.presentTree().rootHash, rootHash))
      throw rejected('it has the state of another tree')
    // The directory may need the order that has ended the group.
    if (ledger.role.kind === 'group' && ledger.hasEnded) throw rejected('its group had ended')
    this.#tree = await this.before!.range()
    this.before!.release()
    this.lacksData = ledger.range === undefined
    this.order = ledger.role.openOrder
    this.#roots.set(treeSize, toHex(rootHash))
    for (const copy of this.copies) if (copy.claimed?.size === treeSize) this.#checkNote(copy)
  }

  /** A backup that has lost its checkpoint supplies the leaves for which another source or the root log vouches. */
  #limitOf({ of, claimed, limit }: TrailCopy): number {
    if (!of.isPublished || claimed !== undefined) return limit
    const sizes = this.copies.map((each) => (each.hasInvalidNote ? 0 : (each.claimed?.size ?? 0)))
    return Math.min(limit, Math.max(this.recorded, ...sizes))
  }

  async #bestLeaf(index: number, read: (copy: TrailCopy) => Promise<IntactLeaf | undefined>) {
    let best: { readonly copy: TrailCopy; readonly leaf: IntactLeaf } | undefined
    for (const copy of this.copies) {
      const leaf = index < this.#limitOf(copy) && best?.leaf.zeroed !== 0 ? await read(copy) : undefined
      // Bodies may be gone for a reason that is lost. The rescue erases again what the logs still explain.
      if (
        leaf !== undefined &&
        (best === undefined || (leaf.zeroed < best.leaf.zeroed && equalBytes(leaf.record, best.leaf.record)))
      )
        best = { copy, leaf }
    }
    for (const copy of this.copies) {
      if (best === undefined || best.leaf.zeroed === 0) break
      const isOther = copy !== best.copy && index < this.#limitOf(copy)
      const other = isOther ? ((await copy.leaf(index)) ?? (await copy.salvaged(index))) : undefined
      if (other !== undefined) best = { copy: best.copy, leaf: joined(best.leaf, other) }
    }
    return best
  }

  /** @returns false if no copy has the next leaf. */
  async #replayLeaf(logs: OpenedSources['logs']): Promise<boolean> {
    const index = this.#tree.size
    const best = (await this.#bestLeaf(index, (copy) => copy.leaf(index))) ?? (await this.#damagedLeaf(index, logs))
    if (best === undefined) return false
    const { copy, leaf } = best
    let made: Leaf
    try {
      await this.#replay.lookAhead(leaf.run, index - leaf.run[0]!.index)
      made = await this.#replay.step(leaf)
    } catch (error) {
      if (!(error instanceof LeafProblem) || needsOtherSoftware(error)) throw error
      copy.limit = index
      throw new Restart()
    }
    this.source = copy.of.source
    await this.#append({ ...made, trailBody: leaf.body ?? emptyBytes })
    return true
  }

  /** A published leaf that no copy has intact. It is used unless the entries of a survivor lead as far. */
  async #damagedLeaf(index: number, logs: OpenedSources['logs']) {
    const survivor = this.#continuing(logs)?.source
    const published = (copies: readonly TrailCopy[]): number =>
      Math.max(0, ...copies.map(({ claimed }) => claimed?.size ?? 0))
    const size = published(this.copies)
    if (index >= size || published(this.copies.filter(({ of }) => of.source === survivor)) === size) return undefined
    // A follower may have been overwriting the body when it was first read, so this reads it again.
    const best = await this.#bestLeaf(index, (copy) => copy.salvaged(index))
    if (best === undefined || best.leaf.zeroed === 0) return best
    // A sum, or an application's own machine, needs the very bytes.
    if (!zeroedHeads(best.leaf).every((head) => this.ledger.erasures.canErase(head))) return undefined
    this.damaged.add(index)
    return best
  }

  /** The entries that go on after the last leaf. A deposed leader has other entries than the trail, with other times. */
  #continuing(logs: OpenedSources['logs']): OpenedSources['logs'][number] | undefined {
    const { appliedIndex, logTime } = this.ledger
    return logs.find((each) => each.baseIndex === appliedIndex || refAt(each, appliedIndex)?.time === logTime)
  }

  /** An uncommitted entry had an unknown outcome, so it may be applied. */
  async #replayEntries(logs: OpenedSources['logs'], limit: number): Promise<void> {
    const { ledger } = this
    const { appliedIndex } = ledger
    const log = this.#continuing(logs)
    for (const { index, term, kind, time } of log?.refs.slice(appliedIndex - log.baseIndex) ?? []) {
      const size = this.#tree.size
      if (size >= limit) return
      const stamp = { logIndex: index, logTime: time }
      const hasNoEffect = kind === entryKinds.noOp || kind === entryKinds.membership
      let payload: Uint8Array | undefined = hasNoEffect ? emptyBytes : undefined
      for (const each of logs) if (refAt(each, index)?.term === term) payload ??= await each.payload(index)
      if (payload === undefined || time < ledger.logTime)
        throw this.cut(size, `entry ${index} is damaged in ${log!.source}`)
      const proposal = kind === entryKinds.mark ? undefined : proposalOf(kind, payload)
      if (kind === entryKinds.mark && isValidMark(payload, ledger)) await this.close(stamp)
      else if (proposal === undefined || (await this.#apply(proposal, stamp)) !== undefined) ledger.skip(stamp)
      if (this.#tree.size > size) this.source = log!.source
    }
  }

  /** Adds a leaf above `held`. @returns the reason if the ledger refuses it. */
  add(proposal: Proposal, logTime = 0): Promise<string | undefined> {
    const { appliedIndex, logTime: last } = this.ledger
    return this.#apply(
      { ...proposal, isOfRescue: true },
      { logIndex: appliedIndex + 1, logTime: Math.max(last, logTime) },
    )
  }

  async settle(leaf: Omit<SettleLeaf, 'generation'>): Promise<void> {
    const signed = encode(unsignedLeaf, [encode(settleLeaf, { ...leaf, generation: this.name.generation })])
    const refusal = await this.add({ kind: leafKinds.settle, signed, body: emptyBytes })
    if (refusal !== undefined) throw unusable(`The rescue cannot finish ${this.title}: ${refusal}`)
  }

  async #apply(proposal: Proposal, stamp: EntryStamp): Promise<string | undefined> {
    const { ledger } = this
    const plan = ledger.plan(proposal, stamp)
    if (plan.outcome !== 'accepted') return plan.outcome === 'refused' ? plan.error.message : 'it is a duplicate'
    await this.#append(ledger.apply(proposal.kind, plan, await this.#context.tools.verifier.verify(plan.proofs), stamp))
    if (ledger.batchDue) await this.close()
    return undefined
  }

  /** The rules close a due batch with its last entry. Any other batch record is an entry of its own. */
  async close(stamp?: EntryStamp): Promise<void> {
    const { appliedIndex, logTime, batchDue, openLeaves } = this.ledger
    if (stamp === undefined && openLeaves === 0) return
    const closed = await this.ledger.close(stamp ?? { logIndex: appliedIndex + (batchDue ? 0 : 1), logTime })
    if (closed !== undefined) await this.#append(closed.leaf)
  }

  async #append(leaf: Leaf): Promise<void> {
    const { kind, leafIndex: index, record: entry, signed, trailBody: body, tiles } = leaf
    this.#tree.append(leafHash(entry))
    this.trail.append({ index, entry, signed, body, tiles })
    this.#unflushedBytes += entry.length + signed.length + body.length
    if (this.#unflushedBytes > unflushedBytesMax) {
      await this.trail.flush({ sync: false })
      this.#unflushedBytes = 0
    }
    this.order = this.ledger.role.openOrder ?? this.order
    if (index < this.held) {
      if (kind === leafKinds.batchRecord) {
        const { end } = this
        this.#roots.set(end.treeSize, toHex(end.rootHash))
        this.#checkpoints = [...this.#checkpoints, end].slice(-tailCheckpointsMax)
      }
      for (const copy of this.copies) if (copy.claimed?.size === index + 1) this.#checkNote(copy)
    }
    await this.#context.onLeaf(this, leaf)
    await this.#context.tables.settle()
  }

  /** Only here does the ledger know who had to sign the note of a copy. */
  #checkNote(copy: TrailCopy): void {
    const {
      of: { note, source, isPublished },
      claimed,
    } = copy
    const { origin, signers, registry } = this.ledger
    const { size, rootHash } = claimed!
    const demand = {
      origin,
      clusterName: registry.genesis.name,
      sets: signers.setsFor(size),
      witnesses: [],
      witnessesRequired: 0,
    }
    const verified = unlessInvalid(() => verifyCheckpoint(note!, demand))
    // The end of an older log is in the policy chain.
    if (this.name.isOlder && (verified === undefined || !this.endsAt({ treeSize: size, rootHash }))) return
    if (verified === undefined) {
      // Another source may vouch for these leaves, or for most of them.
      const others = this.copies.filter((each) => each !== copy && !each.hasInvalidNote)
      const vouched = Math.max(0, ...others.map((each) => each.claimed?.size ?? 0))
      // Copies without a checkpoint may have relied on this one.
      const wasKnown = copy.hasInvalidNote
      copy.hasInvalidNote = true
      if (!isPublished) return
      if (vouched === 0) throw unusable(`The checkpoint of ${this.title} in ${source} is not valid; use another backup`)
      if (vouched >= Math.min(size, copy.limit) && (wasKnown || vouched >= size)) return
      copy.limit = Math.min(copy.limit, vouched)
      throw new Restart()
    }
    this.checkCosigned({ treeSize: size, rootHash }, source)
    const time = Math.max(verified.cosignedAtSeconds * 1000, this.published?.time ?? 0)
    this.published = { note: note!, size, time }
  }

  /** Compares the log with a tree that its quorum has signed. @throws {@link Restart} if uncommitted entries lead elsewhere. */
  checkCosigned({ treeSize, rootHash }: Seen, knownFrom: string): void {
    this.proven = Math.max(this.proven, treeSize)
    // The root of a base rests on those before it.
    if (treeSize > this.held || treeSize < (this.base?.treeSize ?? 0)) return
    if (this.#roots.get(treeSize) === toHex(rootHash)) this.cosigned = Math.max(this.cosigned, treeSize)
    else throw this.contradicted(treeSize - 1, knownFrom)
  }

  /** The error for a log that differs from what a quorum has signed, at this leaf or before it. */
  contradicted(leaf: number, knownFrom: string): Error {
    if (this.committed > 0 && leaf >= this.committed) return this.cut(leaf)
    const names = [...new Set(this.copies.map(({ of }) => of.source))].join(', ')
    return unusable(
      `The first ${leaf + 1} leaves of ${this.title} in ${names} are not those that its quorum has signed, as ${knownFrom} shows. Keep the files as evidence, and leave the faulty source out`,
    )
  }

  cut(size: number, because?: string): Restart {
    return new Restart({ origin: this.name.origin, size, because })
  }
}

const refAt = ({ refs, baseIndex }: OpenedSources['logs'][number], index: number) => refs[index - baseIndex - 1]

function isValidMark(payload: Uint8Array, { registry }: Ledger): boolean {
  const reason = unlessInvalid(() => decode(mark, payload))?.reason
  return reason !== undefined && (reason !== markReasons.snapshot || registry.rulesVersion >= snapshotsByBytesSince)
}
