/**
 * One log of a rescue. The ordinary ledger replays it from leaf 0: first the leaves that any copy of its trail has, and then the
 * entries of the newest write-ahead log. No survivor's state is trusted. Each leaf goes into a new trail.
 */
import { decode, emptyBytes, encode, equalBytes, errorCode, toHex } from '@cipherlog/core'
import {
  entryKinds,
  leafKinds,
  mark,
  markReasons,
  unsignedLeaf,
  verdicts,
  type GroupEntry,
  type Seen,
} from '@cipherlog/format'
import { settleLeaf, tailCheckpointsMax, type RescuedLog, type SettleLeaf } from '@cipherlog/format/rescue'
import type { EntryStamp, Leaf, Ledger, Proposal, State } from '@cipherlog/machine'
import { CompactRange } from '@cipherlog/merkle/tree'
import { leafHash } from '@cipherlog/merkle/verify'
import { snapshotsByBytesSince, verifyCheckpoint } from '@cipherlog/registry'
import { LeafProblem } from '../leaf-problem.ts'
import { Replay, type ReplayStart, type ReplayTools } from '../replay-leaf.ts'
import { TableMap, type Tables } from '../store/tables.ts'
import { proposalOf, unusable, type OpenedSources } from './sources.ts'
import { unlessInvalid, type IntactLeaf, type TrailCopy } from './trail-copy.ts'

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
  append(leaf: { index: number; entry: Uint8Array; signed: Uint8Array; body: Uint8Array; tiles: Leaf['tiles'] }): void
  flush(options: { sync: boolean }): Promise<void>
  readEntry(index: number): Promise<Uint8Array>
  readSigned(index: number): Promise<Uint8Array>
  erase(bodies: readonly { leaf: number; commands: readonly number[] }[]): Promise<void>
  publish(publication: { checkpoint: string; size: number; policyChain: Uint8Array }): Promise<void>
  close(): Promise<void>
}

/** A ledger cannot take a leaf back. So the rescue begins again, with one log or one copy ending earlier. */
export class Restart extends Error {
  /** `because` is set if leaves are lost that may have been acknowledged. */
  readonly cut: { readonly origin: string; readonly size: number; readonly because?: string | undefined } | undefined

  constructor(cut?: Restart['cut']) {
    super('The rescue begins again.')
    this.cut = cut
  }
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

export class RebuiltLog {
  readonly name: LogName
  readonly trail: TrailSink
  readonly copies: readonly TrailCopy[]
  /** The logs that continue this one in the rescue. */
  readonly successors: RebuiltLog[] = []
  /** The source of the newest leaf. */
  source: string | undefined
  cosigned = 0
  /** The newest valid note of any copy. */
  published: { readonly note: string; readonly size: number; readonly time: number } | undefined
  /** The largest size that a quorum is known to have signed, also beyond the survivors. */
  proven = 0
  /** The log time at which the root log first recorded more leaves than `held`. */
  provenAt: number | undefined
  /** The number of leaves that came from trails. Only committed entries get there. */
  committed = 0
  held = Infinity
  partsFrom: number | undefined
  /** The last order that the group had. */
  order: GroupEntry['order']
  #replay!: Replay
  readonly #context: LogContext
  readonly #tree = new CompactRange()
  /** In hex, by the size at each batch record. */
  readonly #roots: TableMap<string>
  #checkpoints: Seen[] = []
  #unflushedBytes = 0
  /** The first quarantined leaf whose quarantine is still to come. */
  #quarantined: number | undefined

  constructor(name: LogName, trail: TrailSink, context: LogContext) {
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
    const quarantines = (await Promise.all(this.copies.map((copy) => copy.quarantines()))).flat()
    for (const { kind, index } of logs[0]?.refs ?? []) {
      const signed =
        kind === entryKinds.quarantine ? proposalOf(kind, await logs[0]!.payload(index))?.signed : undefined
      if (signed !== undefined) quarantines.push({ signed, logIndex: index })
    }
    const own = { state: tables.create(), roots: tables.create(), wrapDigests: tables.create() }
    this.#replay = new Replay({ ...start, quarantines }, tools, own)
    for (const leaf of await this.#replay.begin(first)) await this.#append(leaf)
    this.source = this.copies[0]?.of.source
    while (this.#tree.size < limit && (await this.#replayLeaf()));
    for (const copy of this.copies) copy.release()
    if (this.ledger.batchDue) await this.close()
    this.committed = this.#tree.size
    await this.#replayEntries(logs, limit)
    if (this.#quarantined !== undefined) throw this.cut(this.#quarantined, 'no source has the quarantine of that leaf')
    this.held = this.#tree.size
    await this.close()
  }

  /** @returns false if no copy has the next leaf. */
  async #replayLeaf(): Promise<boolean> {
    const index = this.#tree.size
    let best: { readonly copy: TrailCopy; readonly leaf: IntactLeaf } | undefined
    for (const copy of this.copies) {
      const leaf = index < copy.limit && best?.leaf.zeroed !== 0 ? await copy.leaf(index) : undefined
      // Bodies may be gone for a reason that is lost. The rescue erases again what the logs still explain.
      if (
        leaf !== undefined &&
        (best === undefined || (leaf.zeroed < best.leaf.zeroed && equalBytes(leaf.record, best.leaf.record)))
      )
        best = { copy, leaf }
    }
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

  /** An uncommitted entry had an unknown outcome, so it may be applied. */
  async #replayEntries(logs: OpenedSources['logs'], limit: number): Promise<void> {
    const { ledger } = this
    const refAt = ({ refs, baseIndex }: (typeof logs)[number], index: number) => refs[index - baseIndex - 1]
    const { appliedIndex, logTime } = ledger
    // A deposed leader has other entries than the trail, with other times.
    const log = logs.find((each) => each.baseIndex === appliedIndex || refAt(each, appliedIndex)?.time === logTime)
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
    if (leaf.verdicts.includes(verdicts.quarantined)) this.#quarantined ??= index
    if (kind === leafKinds.quarantine) this.#quarantined = undefined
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
  #checkNote({ of: { note, source, isPublished }, claimed }: TrailCopy): void {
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
      if (!isPublished) return
      throw unusable(`The checkpoint of ${this.title} in ${source} is not valid; use another backup`)
    }
    this.checkCosigned({ treeSize: size, rootHash }, source)
    const time = Math.max(verified.cosignedAtSeconds * 1000, this.published?.time ?? 0)
    this.published = { note: note!, size, time }
  }

  /** Compares the log with a tree that its quorum has signed. @throws {@link Restart} if uncommitted entries lead elsewhere. */
  checkCosigned({ treeSize, rootHash }: Seen, knownFrom: string): void {
    this.proven = Math.max(this.proven, treeSize)
    if (treeSize > this.held) return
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

function isValidMark(payload: Uint8Array, { registry }: Ledger): boolean {
  const reason = unlessInvalid(() => decode(mark, payload))?.reason
  return reason !== undefined && (reason !== markReasons.snapshot || registry.rulesVersion >= snapshotsByBytesSince)
}
