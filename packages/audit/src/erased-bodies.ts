/**
 * Collects the facts about the bodies that are zeros in a trail: the erasures of their keys, partitions and subjects, and their lifetimes.
 * A body that `judgeBody` then requires is missing, and that is a problem.
 *
 * Erasing an envelope covers all bodies under it, including those after the erasure: bodies of rejected commands, of the
 * rest of the batch (rules 3), and of a group that got the envelope later and was merged with the one that erased it.
 *
 * The erasure may be in the trail of a successor group or of a later generation. So all trails of an audit share one
 * instance, and missing bodies are judged at the end.
 */
import { decode, fromHex, toHex } from '@cipherlog/core'
import { labelledHash, labels, sha256 } from '@cipherlog/crypto/hash'
import {
  appendOperation,
  batchRecord,
  commandsWith,
  erasuresOf,
  expiryOf,
  isBodyGone,
  keyEnvelope,
  leafKinds,
  partitionOfKey,
  suites,
  unsignedLeaf,
  verdicts,
  type BodyVerdict,
  type CommandBundle,
  type ListedErasures,
  type Seen,
  type VerifiedLeaf,
} from '@cipherlog/format'
import { abortedIn } from '@cipherlog/format/decisions'
import { settleLeaf } from '@cipherlog/format/rescue'
import { envelopeOperation, rewrapIn } from '@cipherlog/machine'
import {
  checkOperation,
  claimOperation,
  countOperation,
  decodeKeyEvent,
  isDiscarded,
  judgeBody,
  rangeContains,
  rejectedBodiesSince,
  RetentionPeriods,
  routingKeyOf,
  type KeyRange,
} from '@cipherlog/registry'
import { lossRemedy, AcceptedLosses } from './losses/accepted-losses.ts'
import type { Remarks } from './report.ts'
import { memoryTables, TableList, TableMap } from './store/tables.ts'
import type { Timeline } from './timeline/timeline.ts'

interface Position {
  readonly generation: number
  readonly leaf: number
  readonly command: number
}

interface MissingBody extends Position {
  readonly origin: string
  readonly namespace: string
  readonly verdict: number
  readonly writtenAt: number
  /** The log time of its expiry, or of the first replacement that has been read. {@link never} if there is neither. */
  readonly endedAt: number
  readonly key: string | undefined
  readonly partition: string | undefined
  readonly envelope: string | undefined
}

export type UnexplainedBody = Pick<MissingBody, keyof Position | 'origin' | 'namespace' | 'key'>

interface GroupScope {
  readonly range: KeyRange
  /** The generation of the root log under which the group has served. */
  readonly rootGeneration: number
}

/** JSON has no Infinity. */
const never = Number.MAX_VALUE

export class ErasedBodies {
  /** True while a trail is read before those of older generations. Any of its commands may have replaced a missing value. */
  isBeforeOlderTrails = false
  /** The log whose leaves are being read. */
  origin = ''
  /** By origin: the first leaf that the restore of a group has left out. */
  readonly leftOutFrom = new Map<string, number>()
  /** The logs that may have continued while they were read. */
  readonly liveOrigins = new Set<string>()
  /** By origin: the checkpoint up to which a log was read. The root log names the end of one that `hasEnded`. */
  readonly audited = new Map<string, Seen & { readonly hasEnded: boolean }>()
  readonly #missing: TableList<MissingBody>
  /** By origin and leaf: the commands whose zeros only leaves after the checkpoint could explain. */
  readonly #marked: TableMap<number[]>
  /** By position: the reasons that such leaves have given. */
  readonly #laterReasons: TableMap<BodyVerdict | 'discarded'>
  readonly #first: ErasedBodies | undefined
  /** By origin and leaf: what has become of each prepare that lacks a body. */
  readonly #prepares: TableMap<'open' | 'aborted' | 'committed'>
  /** By digest: the leaves of those prepares. */
  readonly #preparedAt: TableMap<number>
  /** The namespaces that have a missing body. */
  readonly namespaces = new Set<string>()
  /** By key, partition or subject: its newest erasure in each log. */
  readonly #erasures: TableMap<Position[]>
  /** By the generation of a group: the generations of all logs whose data it has inherited. */
  readonly #ancestors = new Map<number, ReadonlySet<number>>()
  /** By the generation of a group. */
  readonly #groups = new Map<number, GroupScope>()
  /** The generation of the root log that has handed its data over to groups. */
  #handedOverIn = Infinity
  readonly retention = new RetentionPeriods()
  /** By key: the indexes of the missing values whose replacement has not been read yet. */
  readonly #unreplaced: TableMap<number[]>
  /** The first write of each key in the trail that is read before older ones. */
  readonly #firstWrites: TableMap<Position & { readonly logTime: number }>
  /** By id: the subject of each envelope that has one, and where the envelope was first put on a log. */
  readonly #envelopes: TableMap<Position & { readonly subject: string }>
  /** Subjects that the open batch erases. Trails are read one after the other, and each ends with a batch record. */
  readonly #erasedInBatch = new Set<string>()
  /** The erasures that restores have listed, whose values were not restored. */
  readonly #listed: {
    generation: number
    startedAt: number
    names: ReadonlySet<string>
    subjects: ReadonlySet<string>
  }[] = []

  /** Generation of the last bundle. */
  #generation = 0
  /** The newest rules in any trail. */
  #rulesVersion = 0
  /** The namespaces with an application's own machine. */
  readonly #own = new Set<string>()
  readonly #permanent = new Set<string>()

  readonly losses: AcceptedLosses

  /** @param first - for a second audit, which reads no bodies. The bodies that the first one has marked count as zeros. */
  constructor(tables = memoryTables, losses = new AcceptedLosses(), first?: ErasedBodies) {
    this.losses = losses
    this.#first = first
    this.#marked = new TableMap(tables.create())
    this.#laterReasons = new TableMap(tables.create())
    this.#missing = new TableList(tables.create())
    this.#prepares = new TableMap(tables.create())
    this.#preparedAt = new TableMap(tables.create())
    this.#erasures = new TableMap(tables.create())
    this.#unreplaced = new TableMap(tables.create())
    this.#firstWrites = new TableMap(tables.create())
    this.#envelopes = new TableMap(tables.create())
  }

  /** Records the groups that a group succeeds, by their generations. They must have been recorded before it. */
  seeGroup(generation: number, predecessors: readonly number[], scope: GroupScope): void {
    this.#groups.set(generation, scope)
    this.#handedOverIn = Math.min(this.#handedOverIn, ...predecessors.filter((each) => !this.#groups.has(each)))
    const ancestors = predecessors.flatMap((each) => [each, ...(this.#ancestors.get(each) ?? [])])
    this.#ancestors.set(generation, new Set(ancestors))
  }

  /**
   * @param generation - the generation of a log that began with these erasures. They apply to the logs that precede it.
   * @param startedAt - needed for the root log, whose generation can be above those of later groups.
   */
  seeListed(generation: number, { names, subjects, partitions = [] }: ListedErasures, startedAt = Infinity): void {
    this.#listed.push({
      generation,
      startedAt,
      names: new Set([
        ...names.map(([namespace, key]) => keyName(namespace, key)),
        ...partitions.map(([namespace, id]) => partitionName(namespace, id)),
      ]),
      subjects: new Set(subjects.map(toHex)),
    })
  }

  /** Takes every leaf of a trail, in order. @throws if a key event is malformed, which could hide a change of cosigners. */
  see(index: number, leaf: VerifiedLeaf): void {
    const { kind, entry, signed, bundle, logTime } = leaf
    if (kind === leafKinds.batchRecord) {
      const record = decode(batchRecord, entry)
      this.retention.seeBatch(record)
      this.#rulesVersion = Math.max(this.#rulesVersion, record.rulesVersion)
      return this.seeBatchEnd(index)
    }
    if (kind === leafKinds.keyEvent) {
      const { operation } = decodeKeyEvent(signed).event
      if (operation.type === 'createNamespace' && leaf.decided[0] !== verdicts.quarantined) {
        if (operation.application !== undefined) this.#own.add(operation.name)
        if (operation.permanentMs !== undefined) this.#permanent.add(operation.name)
      }
      return this.retention.seeEvent(operation, logTime)
    }
    for (const prepare of abortedIn(entry)) this.#endPrepare(prepare, 'aborted')
    if (bundle?.transaction !== undefined) this.#seePart(index, leaf)
    if (bundle !== undefined) this.#seeBundle(index, bundle, leaf)
    else if (kind === leafKinds.settle)
      this.#generation = decode(settleLeaf, decode(unsignedLeaf, signed)[0]).generation
    else return
    const { names, subjects, partitions } = erasuresOf(leaf)
    for (const { namespace, key, command = 0 } of partitions) {
      const name = partitionName(namespace, key)
      this.#seeErasure(bundle === undefined ? settledName(name) : name, index, command)
    }
    for (const { namespace, key, command = 0 } of names) this.#seeErasure(keyName(namespace, key), index, command)
    for (const { keyset, subject, command = 0 } of subjects) {
      this.#seeErasure(subjectName(keyset!, subject), index, command)
      this.#erasedInBatch.add(subjectName(keyset!, subject))
    }
  }

  /** Records the end of a batch. The erasure of a subject covers all envelopes before the end of its batch. */
  seeBatchEnd(leaf: number): void {
    for (const subject of this.#erasedInBatch) this.#seeErasure(subject, leaf, 0)
    this.#erasedInBatch.clear()
  }

  #seePart(leaf: number, { signed, decided: [verdict], bodies }: VerifiedLeaf): void {
    if (verdict === verdicts.applied || verdict === verdicts.quarantined) {
      const prepare = this.#preparedAt.get(toHex(sha256(signed)))
      if (prepare !== undefined) this.#endPrepare(prepare, 'committed')
    } else if (verdict === verdicts.prepared && this.#zerosIn(leaf, bodies).length > 0) {
      this.#preparedAt.set(toHex(sha256(signed)), leaf)
      this.#prepares.set(`${this.origin}#${leaf}`, 'open')
    }
  }

  #zerosIn(leaf: number, bodies: VerifiedLeaf['bodies']): readonly number[] {
    if (this.#first === undefined) return commandsWith(bodies, 'zeros')
    return this.#first.#marked.get(`${this.origin}#${leaf}`) ?? []
  }

  #endPrepare(leaf: number, outcome: 'aborted' | 'committed'): void {
    const name = `${this.origin}#${leaf}`
    if (this.#prepares.get(name) === 'open') this.#prepares.set(name, outcome)
  }

  #seeBundle(leaf: number, { generation, heads }: CommandBundle, { decided, bodies, logTime }: VerifiedLeaf): void {
    this.#generation = generation
    this.retention.seeTime(logTime)
    for (const command of this.#zerosIn(leaf, bodies)) {
      const { namespace, op, envelope, args } = heads[command]!
      // The stored key of an append is its partition. Neither a later append nor the erasure of a key removes it.
      const key = op === appendOperation ? undefined : heads[command]!.key
      const isValue = key !== undefined && op !== 'delete' && decided[command] === verdicts.applied
      const partition = partitionOfKey(heads[command]!.key)
      const missing = {
        generation,
        leaf,
        command,
        origin: this.origin,
        namespace,
        verdict: decided[command]!,
        writtenAt: logTime,
        endedAt: isValue ? Math.min(never, expiryOf({ args }, logTime)) : logTime,
        key: key && keyName(namespace, key),
        partition: partition && partitionName(namespace, partition),
        envelope: envelope && toHex(envelope),
      }
      const index = this.#missing.add(missing)
      this.namespaces.add(namespace)
      if (isValue) this.#unreplaced.set(missing.key!, [...(this.#unreplaced.get(missing.key!) ?? []), index])
    }
    for (const [command, { op, namespace, key, args, keyset, suite }] of heads.entries()) {
      if (suite !== suites.hpkeXwing || decided[command] !== verdicts.applied) continue
      // These replace no value, so they explain no missing body.
      if (op === checkOperation || op === claimOperation || op === countOperation || op === appendOperation) continue
      if (key !== undefined && (this.isBeforeOlderTrails || this.namespaces.has(namespace))) {
        this.#seeWrite(keyName(namespace, key), { generation, leaf, command, logTime })
      }
      if (op === envelopeOperation && args !== undefined) {
        const subject = rewrapIn({ args }) === undefined ? decode(keyEnvelope, args).subject : undefined
        if (subject === undefined) continue
        const id = toHex(labelledHash(labels.envelopeId, args))
        const before = this.#envelopes.get(id)
        const position = { generation, leaf, command, subject: subjectName(keyset, subject) }
        if (before === undefined || isBefore(position, before)) this.#envelopes.set(id, position)
      }
    }
  }

  #seeErasure(name: string, leaf: number, command: number): void {
    const generation = this.#generation
    const ofOtherLogs = (this.#erasures.get(name) ?? []).filter((each) => each.generation !== generation)
    this.#erasures.set(name, [...ofOtherLogs, { generation, leaf, command }])
  }

  #seeWrite(key: string, write: Position & { readonly logTime: number }): void {
    if (this.isBeforeOlderTrails && this.#firstWrites.get(key) === undefined) this.#firstWrites.set(key, write)
    const indexes = this.#unreplaced.get(key)
    if (indexes === undefined) return
    const later: number[] = []
    for (const index of indexes) {
      const value = this.#missing.get(index)!
      if (!isBefore(value, write)) later.push(index)
      else this.#missing.set(index, { ...value, endedAt: Math.min(value.endedAt, write.logTime) })
    }
    if (later.length === 0) this.#unreplaced.delete(key)
    else this.#unreplaced.set(key, later)
  }

  /**
   * Reports what was erased, and what is missing without an erasure.
   * @param lacksTrails - trails that may hold erasures were not read.
   * @param hasGroups - the cluster has many logs.
   * @param timeline - gets the accepted losses.
   * @returns the number of erased bodies.
   */
  finish(remarks: Remarks, lacksTrails: boolean, hasGroups = false, timeline?: Timeline): number {
    let [erased, expired, explainedLater] = [0, 0, 0]
    for (const missing of this.#missing) {
      if (this.#isDiscarded(missing)) continue
      const { origin, generation, leaf, command, namespace } = missing
      const position = positionOf(missing)
      const laterReason = this.#laterReasons.get(position)
      if (laterReason === 'discarded') continue
      if (laterReason !== undefined) explainedLater++
      const verdict = laterReason ?? this.#judge(missing, hasGroups)
      // No two logs of a cluster have the same generation.
      const where = generation === 0 ? `leaf ${leaf}` : `generation ${generation}, leaf ${leaf}`
      if (verdict === 'erased') erased++
      else if (verdict === 'expired') expired++
      else if (leaf >= (this.leftOutFrom.get(origin) ?? Infinity)) {
        remarks.finding(
          'erased',
          where,
          `The ciphertext of command ${command} is gone, in a leaf that a restore has left out.`,
        )
      } else if (this.#mayBeAborted(missing)) {
        const message = `The ciphertext of command ${command} is gone. Its transaction was open at the checkpoint, so a later leaf may abort it.`
        remarks.finding('erased', where, message)
      } else if (!lacksTrails && this.losses.see(position)) {
        const message = `The value at ${position} in ${namespace} is lost, which was accepted. Only its head was checked.`
        remarks.finding('accepted loss', where, message)
        timeline?.seeLoss({ position, logTime: missing.writtenAt }, namespace)
      } else if (lacksTrails) {
        const message = `The ciphertext of command ${command} is gone. The trail of another group may hold its erasure.`
        remarks.finding('erased', where, message)
      } else {
        const early = this.retention.hasLimit(namespace) ? `, and ${namespace} should still keep it` : ''
        const message = `The ciphertext of command ${command} does not have the digest that its writer signed (it is all zeros, but no erasure is on the log${early}). ${lossRemedy(position)}`
        remarks.problem('ERR_AUDIT_BODY', where, message)
      }
    }
    this.losses.reportUnused(remarks)
    if (expired > 0) {
      const message = `${expired} old ${expired === 1 ? 'record has' : 'records have'} expired under the retention of a namespace, and could not be checked again.`
      remarks.finding('erased', 'this log', message)
    }
    if (erased > 0) {
      const message = `${erased} ${erased === 1 ? 'record was' : 'records were'} erased and could not be checked again.`
      remarks.finding('erased', 'this log', message)
    }
    if (explainedLater > 0) {
      const message = `Leaves after the checkpoint account for ${explainedLater} of the records that are gone. Those leaves were audited without their bodies.`
      remarks.finding('erased', 'this log', message)
    }
    return erased
  }

  /**
   * Marks the bodies that {@link finish} would report as problems, for a second audit.
   * @returns the position of the first one.
   */
  markUnexplained(hasGroups: boolean): string | undefined {
    let first: string | undefined
    for (const missing of this.#missing) {
      const { origin, leaf, command } = missing
      if (isBodyGone(this.#judge(missing, hasGroups)) || leaf >= (this.leftOutFrom.get(origin) ?? Infinity)) continue
      if (this.#mayBeAborted(missing) || this.losses.isNamed(positionOf(missing))) continue
      this.#marked.set(`${origin}#${leaf}`, [...(this.#marked.get(`${origin}#${leaf}`) ?? []), command])
      first ??= positionOf(missing)
    }
    return first
  }

  /** Takes the reasons for the marked bodies from a second audit, which must have been valid. */
  takeReasons(later: ErasedBodies, hasGroups: boolean): void {
    for (const missing of later.#missing) {
      const verdict = later.#judge(missing, hasGroups)
      if (!isBodyGone(verdict)) continue
      this.#laterReasons.set(positionOf(missing), later.#isDiscarded(missing) ? 'discarded' : verdict)
    }
  }

  /** The bodies that {@link finish} would report as problems now. */
  *unexplained(hasGroups: boolean): Generator<UnexplainedBody> {
    for (const missing of this.#missing) if (!isBodyGone(this.#judge(missing, hasGroups))) yield missing
  }

  #judge(missing: MissingBody, hasGroups: boolean): BodyVerdict {
    const added = missing.envelope === undefined ? undefined : this.#envelopes.get(missing.envelope)
    const isErased =
      this.#isListed(missing, missing.key, undefined) ||
      this.#isErasedAfter(missing, missing.key) ||
      this.#isPartitionErased(missing) ||
      (added !== undefined &&
        [added, missing].some(
          (since) => this.#isListed(since, undefined, added.subject) || this.#isErasedAfter(since, added.subject),
        ))
    const write = missing.key === undefined ? undefined : this.#firstWrites.get(missing.key)
    const endedAt = Math.min(missing.endedAt, write && isBefore(missing, write) ? write.logTime : Infinity)
    const lifetime = endedAt === never ? undefined : { writtenAt: missing.writtenAt, endedAt }
    // Only sealed values are read as zeros, and the replay refuses those of an application's own machine. A trail that was not
    // read can only add reasons, and `finish` allows for that.
    return judgeBody(missing, {
      canErase: true,
      isErased,
      isDiscarded: this.#isDiscarded(missing),
      isComplete: true,
      lifetime,
      retention: this.retention,
      hasGroups,
    })
  }

  /**
   * No rule checks a partition that a restore or a rescue lists. The replay checks its term, but only in a state that has the
   * partition, so no other list excuses an event of a permanent log.
   */
  #isPartitionErased(missing: MissingBody): boolean {
    const { namespace, partition, generation } = missing
    if (partition === undefined) return false
    const counts = (lister: number, isSettled: boolean): boolean => {
      if (!this.#permanent.has(namespace)) return true
      const range = this.#groups.get(lister)?.range
      if (range !== undefined) return rangeContains(range, routingKeyOf(namespace, partitionIdIn(partition)))
      // The start of a root log passes its list to the successors of all groups that it ends. Its `settle` leaves reach no group.
      return isSettled ? lister < this.#handedOverIn : (this.#groups.get(generation)?.rootGeneration ?? -1) < lister
    }
    return (
      this.#isErasedAfter(missing, partition) ||
      this.#isErasedAfter(missing, settledName(partition), (lister) => counts(lister, true)) ||
      this.#isListed(missing, partition, undefined, (lister) => counts(lister, false))
    )
  }

  /** Such zeros are the normal form of a leaf, so no report counts them. */
  #isDiscarded({ verdict, namespace, origin, leaf }: MissingBody): boolean {
    if (verdict === verdicts.prepared) return this.#prepares.get(`${origin}#${leaf}`) === 'aborted'
    return isDiscarded(verdict, this.#rulesVersion) && !this.#own.has(namespace)
  }

  /** A prepare has no effect, and the next audit sees either its abort or its second leaf. */
  #mayBeAborted({ origin, leaf }: MissingBody): boolean {
    const isOpen = this.#prepares.get(`${origin}#${leaf}`) === 'open'
    return isOpen && this.liveOrigins.has(origin) && this.#rulesVersion >= rejectedBodiesSince
  }

  #isErasedAfter(position: Position, name: string | undefined, counts = anyLog): boolean {
    const erasures = name === undefined ? [] : (this.#erasures.get(name) ?? [])
    return erasures.some(
      (erasure) =>
        (erasure.generation === position.generation
          ? isBefore(position, erasure)
          : this.#precedes(position.generation, erasure.generation)) && counts(erasure.generation),
    )
  }

  /** Generations alone do not order groups, because a group keeps running while newer ones begin beside it. */
  #precedes(generation: number, other: number): boolean {
    const ancestors = this.#ancestors.has(generation) ? this.#ancestors.get(other) : undefined
    return ancestors?.has(generation) ?? generation < other
  }

  #isListed(
    { generation, writtenAt = 0 }: Position & { readonly writtenAt?: number },
    key: string | undefined,
    subject: string | undefined,
    counts = anyLog,
  ): boolean {
    return this.#listed.some(
      (listed) =>
        this.#precedes(generation, listed.generation) &&
        writtenAt <= listed.startedAt &&
        ((key !== undefined && listed.names.has(key)) ||
          (subject !== undefined && listed.subjects.has(subject.slice(subject.indexOf('/') + 1)))) &&
        counts(listed.generation),
    )
  }
}

const positionOf = ({ origin, leaf, command }: MissingBody): string => `${origin}#${leaf}.${command}`
const keyName = (namespace: string, key: Uint8Array): string => `${namespace} ${toHex(key)}`
const partitionName = (namespace: string, id: Uint8Array): string => `${keyName(namespace, id)}*`
const partitionIdIn = (name: string): Uint8Array => fromHex(name.slice(name.lastIndexOf(' ') + 1, -1))
const settledName = (partition: string): string => `${partition} settled`
const subjectName = (keyset: Uint8Array, subject: Uint8Array): string => `${toHex(keyset)}/${toHex(subject)}`

const anyLog = (_generation: number): boolean => true

const isBefore = (a: Position, b: Position): boolean =>
  (a.generation - b.generation || a.leaf - b.leaf || a.command - b.command) < 0
