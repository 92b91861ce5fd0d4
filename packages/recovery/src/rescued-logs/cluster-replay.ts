/**
 * One attempt to replay all logs of a cluster for a rescue. The groups follow from the logs themselves, and not from the
 * directory: a group begins if every predecessor has reached the end that its first leaf names.
 */
import {
  attestationIn,
  inheritance,
  kindOf,
  TableList,
  TableMap,
  type Attestation,
  type OlderGeneration,
} from '@cipherlog/audit/internal'
import { decode, emptyBytes, encode, equalBytes, toHex } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import {
  erasuresOf,
  group0,
  leafKinds,
  leafRecord,
  policyChain,
  successorStart,
  unsignedLeaf,
  verdicts,
  verifyLeaf,
  type CommandBundle,
  type GroupStart,
  type Seen,
  type SuccessorStart,
  type VerifiedLeaf,
} from '@cipherlog/format'
import { groupCheckpoints } from '@cipherlog/format/group-leaves'
import { restoredSuccessor, type Leaf, type Successor } from '@cipherlog/machine'
import { changesPolicy, originOfGroup, tailOf } from '@cipherlog/registry'
import { erasedInLeaf } from './erasures.ts'
import type { BaseChoice, ChosenBase } from './bases/base-choice.ts'
import { ProvenLeaves } from './bases/proven-leaves.ts'
import { beginSkipped, chooseLogs, type BegunLog } from './bases/skipped-logs.ts'
import { LostValues } from './lost-values.ts'
import {
  RebuiltLog,
  type Lineage,
  type LogContext,
  type LogName,
  type TrailEnd,
  type TrailSink,
} from './rebuilt-log.ts'
import type { Erasure } from './repeats/erasure.ts'
import { unusable } from './sources.ts'
import { checkpointIfValid } from './trail-copy.ts'
import { RescuedTransactions } from './transactions.ts'

export interface ReplayOptions extends Omit<LogContext, 'onLeaf'> {
  /** The most leaves of each log, by origin. */
  readonly limits: ReadonlyMap<string, number>
  /** @param end - set if the log begins at a base, or is skipped. */
  readonly createTrail: (log: LogName, end?: TrailEnd) => Promise<TrailSink>
  readonly bases?: BaseChoice | undefined
  /** Gets each leaf that the sources hold. */
  readonly onLeaf: (log: RebuiltLog, leaf: Leaf) => void
}

export class ClusterReplay {
  /** The logs of all generations by origin, predecessors first. */
  readonly logs = new Map<string, RebuiltLog>()
  /** The logs that had ended before the bases, by origin. */
  readonly skipped = new Map<string, BegunLog>()
  /** The first leaf of each group. */
  readonly starts = new Map<RebuiltLog, SuccessorStart>()
  /** The policy chain that each trail gets. */
  readonly chains = new Map<RebuiltLog, Uint8Array>()
  /** The SHA-256 of each envelope's wraps, by its id, in hex. A faulty writer may have sent each group other wraps. */
  readonly wrapDigests: TableMap<string[]>
  readonly transactions: RescuedTransactions
  /** The commands of this generation that erase a subject. Another group may lack its part of the same call. */
  readonly erasedSubjects: Erasure[] = []
  /** The namespaces in which a `settle` leaf of this generation erases a partition. */
  readonly partitionsErasedIn = new Set<string>()
  readonly values: LostValues
  /** The root log of the newest generation so far. */
  root!: RebuiltLog
  /** The number of key events that the root log has taken from groups. */
  eventsAdded = 0
  /** Each checkpoint of a group that the root log has recorded. */
  readonly #recorded: TableList<{ readonly group: string; readonly size: number; readonly logTime: number }>
  readonly options: ReplayOptions

  constructor(options: ReplayOptions) {
    this.options = options
    this.wrapDigests = new TableMap(options.tables.create())
    this.#recorded = new TableList(options.tables.create())
    this.transactions = new RescuedTransactions(options.tables)
    this.values = new LostValues(options.tables)
  }

  /** The logs of the newest generation. */
  get current(): RebuiltLog[] {
    return [...this.logs.values()].filter(({ name }) => !name.isOlder)
  }

  /** The groups of the newest generation, by id. */
  get groups(): ReadonlyMap<string, RebuiltLog> {
    return new Map(this.current.slice(1).map((log) => [log.name.group, log]))
  }

  /** The logs that begin at a base. */
  get based(): RebuiltLog[] {
    return this.current.filter(({ base }) => base !== undefined)
  }

  /** The logs that have the data. */
  get serving(): RebuiltLog[] {
    return this.root.ledger.directory === undefined
      ? [this.root]
      : [...this.groups.values()].filter(({ successors }) => successors.length === 0)
  }

  /** @throws Restart; CipherlogError `ERR_BACKUP_TRAIL` */
  async run(): Promise<void> {
    const { policy, signedGenesis, links } = this.options.sources
    const { bases, limits } = this.options
    const base = bases?.ofRoot(limits.get(policy.origin) ?? Infinity)
    let older: OlderGeneration | undefined
    for (const [i, begun] of [undefined, ...policy.groupStarts].entries()) {
      const generation = begun?.start.generation ?? 0
      const next = policy.groupStarts[i]?.start
      if (begun?.start.erasures !== undefined)
        this.values.bodies.seeListed(generation, begun.start.erasures, begun.start.startedAt)
      if (base !== undefined && next !== undefined) continue
      const origin = policy.originOf(generation)
      this.root = await this.#create({ origin, group: toHex(group0), generation, isOlder: next !== undefined }, base)
      await this.#replay(this.root, begun?.signed ?? signedGenesis, { older }, next?.end)
      if (next === undefined) await this.#prepareRoot()
      await this.#replayGroups(next)
      const chain = encode(policyChain, [
        signedGenesis,
        links.slice(0, this.root.ledger.registry.cosignerSets.length - 1),
      ])
      for (const log of this.logs.values()) if (!this.chains.has(log)) this.chains.set(log, chain)
      older = { state: this.root.state, isOnTrust: false, policyChain: chain }
    }
  }

  async close(): Promise<void> {
    for (const { trail } of [...this.logs.values(), ...this.skipped.values()]) await trail.close()
  }

  async #create(name: LogName, base?: ChosenBase): Promise<RebuiltLog> {
    const { sources, tools, tables, createTrail } = this.options
    const start = base && { base, before: await this.#leavesBefore(base) }
    const context = { sources, tools, tables, onLeaf: (of: RebuiltLog, leaf: Leaf) => this.#see(of, leaf) }
    const log = new RebuiltLog(name, await createTrail(name, start?.before), context, start)
    this.logs.set(name.origin, log)
    return log
  }

  #leavesBefore(base: ChosenBase): Promise<ProvenLeaves> {
    const copies = this.options.sources.copies.filter((copy) => copy.isOf(base.origin))
    return ProvenLeaves.open(base, copies, base.rejected)
  }

  /** @param end - where operators have ended the log before. */
  async #replay(
    log: RebuiltLog,
    first: Uint8Array,
    start: Pick<Parameters<RebuiltLog['replay']>[1], 'older' | 'group'>,
    end: Seen | undefined,
  ): Promise<void> {
    const { sources, limits } = this.options
    const { origin, isOlder } = log.name
    const held = isOlder ? tailOf(sources.policy, origin)?.held : undefined
    const limit = Math.min(end?.treeSize ?? Infinity, limits.get(origin) ?? Infinity)
    await log.replay(first, { ...start, cluster: sources.policy.cluster, held }, limit)
    await log.trail.flush({ sync: false })
    if (!isOlder || log.endsAt(end!)) return
    throw unusable(
      `No source has leaf ${log.held} of ${origin}, which is from before the last restore; add a backup or a node that has it`,
    )
  }

  async #prepareRoot(): Promise<void> {
    const { root } = this
    const { policy, events } = this.options.sources
    const { registry } = root.ledger
    // Groups that lag follow events from before the base.
    for (let number = root.base ? registry.head.number : 0; number > 0; number--)
      events.add(registry.event(number)!.signed, true)
    // Only both quorums can sign the link of the policy chain for such an event.
    const unsigned = root.ledger.registry.cosignerSets.find(
      ({ generation, transitionSize = 0 }, i) =>
        generation === policy.generation &&
        (transitionSize > root.held || transitionSize !== (policy.cosignerSets[i]?.transitionSize ?? 0)),
    )
    if (unsigned !== undefined)
      throw root.cut(
        unsigned.eventLeaf,
        'it changes the cosigners or operators, and no source has the checkpoint of that change',
      )
    for (const copy of root.copies) {
      for await (const { record, signed } of copy.leavesFrom(root.held))
        if (kindOf(record) === leafKinds.keyEvent && !decode(leafRecord, record).verdicts?.length) events.add(signed)
    }
  }

  /** @param next - the start of the following generation, which has ended these groups. */
  async #replayGroups(next: GroupStart | undefined): Promise<void> {
    const { root } = this
    const { directory, registry, successors } = root.ledger
    const bases = next === undefined ? await this.#chooseBases() : new Map<string, ChosenBase>()
    const waiting = successors.map(startOf)
    for (const base of bases.values()) waiting.push(startIn((await (await this.#leavesBefore(base)).leaf(0)).signed))
    const isReached = ({ origin, end }: SuccessorStart['predecessors'][number]): boolean =>
      origin === root.name.origin || this.skipped.has(origin) || this.logs.get(origin)?.endsAt(end) === true
    // The leaves that the rescue adds depend on the order, which must be the same with and without bases.
    const nextAt = (): number =>
      waiting.sort((a, b) => a.generation - b.generation).findIndex(({ predecessors }) => predecessors.every(isReached))
    for (let at; (at = nextAt()) >= 0;) {
      const start = waiting.splice(at, 1)[0]!
      const entry = directory!.present(start.group)
      const origin = originOfGroup(registry, start)
      if ((next !== undefined && entry === undefined) || this.logs.has(origin) || this.skipped.has(origin)) continue
      const { group, generation } = start
      const name = { origin, group: toHex(group), generation, isOlder: next !== undefined }
      const log = await this.#create(name, bases.get(origin))
      const before = start.predecessors.map((each) => this.logs.get(each.origin) ?? this.skipped.get(each.origin)!)
      for (const each of before) each.successors.push(log)
      this.starts.set(log, start)
      if (next === undefined) log.recorded = entry?.recorded?.treeSize ?? 0
      const { erasures, ...inherited } = log.base ? atBase : inheritance(start, before as RebuiltLog[], root)!
      this.values.bodies.seeGroup(
        generation,
        before.map((each) => each.name.generation),
        { range: start, rootGeneration: root.name.generation },
      )
      if (erasures !== undefined) this.values.bodies.seeListed(generation, erasures)
      const replacement =
        entry?.order === undefined ? entry?.successors && restoredSuccessor(registry, entry.successors[0]!) : undefined
      const signedEnd = next?.groups?.find((each) => equalBytes(each.group, group))?.end
      const eventsAfter = (after: number, attestation: Attestation) =>
        this.#eventsFor(log, after, attestation).map(({ signed }) => signed)
      await this.#replay(
        log,
        emptyBytes,
        { group: { ...inherited, eventsAfter } },
        signedEnd ?? ((next ?? replacement) && entry?.recorded),
      )
      if (next === undefined) {
        if (log.base !== undefined) {
          this.#checkEventsOfBase(log)
          // An attestation from before the base may prove leaves of the root log that no source has.
          root.proven = Math.max(root.proven, log.ledger.role.attestedRootSize)
        }
        if (entry?.recorded !== undefined) log.checkCosigned(entry.recorded, 'the root log')
      }
      waiting.push(...(replacement === undefined ? log.ledger.successors : [replacement]).map(startOf))
    }
    if (this.skipped.size > 0) this.#linkSkipped()
  }

  /** @returns the bases of groups, by origin. */
  async #chooseBases(): Promise<ReadonlyMap<string, ChosenBase>> {
    const { bases: choice } = this.options
    if (choice === undefined) return new Map()
    const { bases, skipped } = chooseLogs(this.root, choice, this.options)
    for (const [origin, log] of skipped) this.skipped.set(origin, await beginSkipped(log, choice, this.options))
    return bases
  }

  /** A group that begins at a base cannot hand the root log the key events that it had followed before. */
  #checkEventsOfBase({ base, ledger: { registry } }: RebuiltLog): void {
    const { head } = registry
    const own =
      head.number > this.root.ledger.registry.head.number
        ? undefined
        : this.root.ledger.registry.eventDigest(head.number)
    if (own === undefined || !equalBytes(own, head.digest)) throw base!.rejected('the root log lacks its key events')
  }

  #linkSkipped(): void {
    const all = [...this.logs.values(), ...this.skipped.values()]
    for (const log of all) {
      const entry = this.root.ledger.directory?.entries.find(({ group }) => toHex(group) === log.name.group)
      if (entry?.successors === undefined || entry.number === 0) continue
      const next = all.filter(({ name }) => entry.successors!.some((id) => toHex(id) === name.group))
      // Such a group serves again, and its range would overlap with that of a later one.
      if (log instanceof RebuiltLog && !log.endsAt(entry.recorded!))
        throw this.options.bases!.allRejected(`no source has the end of ${log.title}`)
      log.successors.push(...next.filter((each) => !log.successors.includes(each)))
    }
  }

  #eventsFor(log: RebuiltLog, after: number, { registryHead }: Attestation, leaf = log.ledger.treeSize) {
    const events = this.options.sources.events.upTo(registryHead, after)
    if (events === undefined) throw log.cut(leaf, `no source has all key events up to number ${registryHead.number}`)
    return events
  }

  async #see(log: RebuiltLog, leaf: Leaf): Promise<void> {
    const { kind, signed, verdicts: decided } = leaf
    const verified = verifyLeaf({ entry: leaf.record, signed, body: leaf.trailBody }, 'proven')
    const { bundle } = verified
    this.values.see(log, leaf.leafIndex, verified)
    if (kind === leafKinds.settle && !log.name.isOlder)
      for (const { namespace } of erasuresOf(verified).partitions) this.partitionsErasedIn.add(namespace)
    if (leaf.leafIndex >= log.held) return
    this.options.onLeaf(log, leaf)
    if (kind === leafKinds.keyEvent && decided.length === 0) this.options.sources.events.add(signed, true)
    if (bundle !== undefined) this.noteWraps(bundle, decided)
    if (log.name.isOlder) return
    this.note(log, leaf.leafIndex, verified)
    if (kind === leafKinds.registry) await this.#catchUp(log, leaf)
  }

  noteWraps({ heads }: CommandBundle, decided: readonly number[]): void {
    for (const [i, { args, wraps }] of heads.entries()) {
      if (args && wraps && decided[i] === verdicts.applied)
        this.#addDigest(toHex(labelledHash(labels.envelopeId, args)), toHex(wraps.sha256))
    }
  }

  /** Records what a leaf says about other logs. */
  note(log: Lineage, leafIndex: number, leaf: VerifiedLeaf): void {
    const { kind, signed, decided, logTime, bundle } = leaf
    if (kind === leafKinds.checkpoints) {
      for (const { group, checkpoint } of decode(groupCheckpoints, decode(unsignedLeaf, signed)[0]).checkpoints) {
        this.#recorded.add({ group: toHex(group), size: checkpointIfValid(checkpoint)!.size, logTime })
      }
    }
    this.transactions.see(log.name.group, { kind, leafIndex, signed, verdicts: decided }, logTime, bundle)
    if (bundle === undefined) return
    // The root log lacks the newest key events of a group until it has caught up.
    const { registry } = (log instanceof RebuiltLog ? log : this.root).ledger
    for (const erasure of erasedInLeaf(leaf, { origin: log.name.origin, leaf: leafIndex }, registry))
      if (erasure.subject !== undefined) this.erasedSubjects.push(erasure)
  }

  /** The log time at which the root log first recorded more leaves of a group than the sources hold. */
  provenAt({ name, held }: RebuiltLog): number | undefined {
    let first: number | undefined
    for (const { group, size, logTime } of this.#recorded)
      if (group === name.group && size > held) first = Math.min(first ?? logTime, logTime)
    return first
  }

  #addDigest(envelope: string, digest: string): void {
    this.wrapDigests.set(envelope, [...new Set(this.wrapDigests.get(envelope)).add(digest)])
  }

  /** Appends to the root log the key events that a group has verified under the root log's cosignatures. */
  async #catchUp(group: RebuiltLog, { signed, leafIndex }: Leaf): Promise<void> {
    const { root } = this
    const { registry } = root.ledger
    const attestation = attestationIn(signed)
    root.checkCosigned({ treeSize: attestation.size, rootHash: attestation.rootHash }, group.title)
    const common = Math.min(registry.head.number, attestation.registryHead.number)
    if (!equalBytes(registry.eventDigest(common)!, group.ledger.registry.eventDigest(common)!)) {
      throw root.contradicted(registry.event(common)!.leafIndex, group.title)
    }
    for (const { event, signed: lost } of this.#eventsFor(group, registry.head.number, attestation, leafIndex)) {
      // The event must get the time at which the group first followed it, and a base does not show that time.
      if (event.number <= group.eventAtBase) throw group.base!.rejected('the root log lacks its key events')
      const refusal =
        changesPolicy(event.operation) || event.operation.type === 'restoreGroup'
          ? 'it changes the cosigners or operators, or restores a group'
          : await root.add(
              { kind: leafKinds.keyEvent, signed: lost, body: emptyBytes },
              Math.min(group.ledger.logTime, event.notAfter),
            )
      if (refusal !== undefined)
        throw group.cut(leafIndex, `the root log lacks key event ${event.number}, and cannot take it: ${refusal}`)
      await root.close()
      this.eventsAdded++
    }
  }
}

const atBase = {
  inherit: () => Promise.reject(new TypeError('a group at a base inherits nothing')),
  erasures: undefined,
}

const startIn = (signed: Uint8Array): SuccessorStart => decode(successorStart, decode(unsignedLeaf, signed)[0])
const startOf = ({ start }: Successor): SuccessorStart => decode(successorStart, start)
