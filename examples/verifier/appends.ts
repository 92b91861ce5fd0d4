/** Finds the appends that an export owes, and the reasons for which it may omit one (docs/reference/verification.md "Exports"). */
import { decode, encodeArray, type Rule } from './cbor.ts'
import * as format from './formats.ts'
import { type Operators, type PolicyChain, type Stage, verifyEvent } from './policy-chain.ts'
import { type Check, checksOf, hasSigned, hex, labelled, merkleRoot, Refusal, sha256 } from './primitives.ts'
import { tailOf } from './receipt.ts'
import type { Leaf, Trails } from './trail.ts'

const check: Check = checksOf('exports')

export type Scope = { namespace: string; partitionId: string | undefined; since: number; until: number }
/** Compared from left to right. */
export type Order = readonly [number, number, number]
export type Range = { from: Buffer; to?: Buffer }

export interface Append {
  /** Generation, leaf and command. */
  readonly order: Order
  readonly logTime: number
  readonly client: Buffer
  readonly head: format.CommandHead
  /** Its entry in `numbers` of the leaf record, unless that is 0. */
  readonly number: number | undefined
}

export const isBefore = (a: Order, b: Order): boolean => (a[0] - b[0] || a[1] - b[1] || a[2] - b[2]) < 0
export const contains = ({ from, to }: Range, key: Buffer): boolean =>
  from.compare(key) <= 0 && (!to || key.compare(to) < 0)
export const routingKey = (namespace: string, key: Buffer = Buffer.alloc(0)): Buffer =>
  Buffer.concat([Buffer.from(`${namespace}\0`), key])
const add = <T>(lists: Map<string, T[]>, key: string, item: T) => lists.set(key, [...(lists.get(key) ?? []), item])
const nameOf = ({ key }: format.CommandHead, subject?: Buffer): string =>
  (key ? hex(key) : '') + (subject ? `/${hex(subject)}` : '')
const timeOf = ({ logTime, order }: Append): Order => [logTime, order[0], order[1]]
/** Negative if `a` is the older append. */
export const compareAge = (a: Append, b: Append): number =>
  a.logTime - b.logTime || (isBefore(a.order, b.order) ? -1 : 1)

export class Appends {
  /** By position. */
  readonly owed = new Map<string, Append>()
  readonly restores: (Range & { startedAt: number; generation: number; subjects: Buffer[] })[] = []
  readonly #chain: PolicyChain
  readonly #scope: Scope
  /** The namespaces of applications' own state machines, whose `erase` erases nothing. */
  readonly #ofApplications = new Set<string>()
  readonly #clientKeys = new Map<string, Buffer[]>()
  /** `at` and each item of `#erasures` are a log time, a generation and a leaf. */
  readonly #envelopes = new Map<string, { keyset: Buffer; subject: Buffer; at: Order }>()
  readonly #erasures = new Map<string, Order[]>()
  readonly #erasedInBatch = new Set<string>()
  /** By partition id: the generation, leaf and command of each erasure. */
  readonly #erasedPartitions = new Map<string, Order[]>()
  /** The first append that the export shows of a partition, and of each subject in it. */
  readonly #firstShown = new Map<string, Append>()
  readonly #periods: { from: number; keepMs: number | undefined }[] = []
  /** The lists of `listErasures` events, by the group that begins with them. */
  readonly #listed = new Map<string, format.ListedErasures[]>()
  /** The roots of the directory since the last leaf that can begin a change of groups or members. */
  #directories: Buffer[] = []
  #operators: Operators
  #head: Stage['head']
  #now = 0
  readonly #asOf: number

  /**
   * @param directory - the encoded entries of all groups. It is empty for a cluster with one log.
   * @param asOf - the last log time at which an erasure or retention counts.
   */
  constructor(trails: Trails, scope: Scope, directory: readonly Buffer[], asOf = Infinity) {
    this.#asOf = asOf
    const { stages, starts } = (this.#chain = trails.chain)
    this.#scope = scope
    this.#operators = stages[0]!.operators
    this.#head = stages[0]!.head
    const rootTime = this.#read(trails.readRootLog())
    check(this.#periods.length > 0, 'The trail has no such namespace.')
    const [root, ...groups] = this.#verifyDirectory(directory)
    for (const start of starts) {
      // Groups count their generations apart from the root log.
      const ended = groups.filter((entry) => start.groups?.some(({ group }) => group.equals(entry.group)))
      const generation = start.groups ? Math.max(...ended.map((entry) => entry.generation)) + 1 : start.generation
      this.#readRestore({ ...start, generation, from: Buffer.alloc(0) }, [start.erasures])
    }
    const times = root?.successors ? [] : [rootTime]
    const first = routingKey(scope.namespace, Buffer.from(scope.partitionId ?? '', 'hex'))
    for (const entry of groups) {
      const mayHold =
        contains(entry, first) || (!scope.partitionId && entry.from.subarray(0, first.length).equals(first))
      if (!mayHold && !trails.has(entry)) continue
      const time = this.#read(trails.readGroup(entry))
      if (mayHold && !entry.successors) times.push(time)
    }
    check(
      times.every((time) => time >= scope.until),
      'A trail ends before the range does.',
    )
  }

  /** Call it for each append whose content the export shows, before `excuseOf`. */
  seeShown(append: Append): void {
    const { head, order } = append
    for (const name of [nameOf(head), nameOf(head, this.#envelopeOf(head)?.subject)]) {
      if (!isBefore(this.#firstShown.get(name)?.order ?? order, order)) this.#firstShown.set(name, append)
    }
  }

  excuseOf(append: Append): 'erased' | 'expired' | undefined {
    if (this.#isPartitionErased(append) || this.#isSubjectErased(append)) return 'erased'
    const { logTime } = append
    const syncMs = this.#directories.length > 0 ? 3_600_000 : 0
    const endOf = (period: number) =>
      Math.min(this.#now, this.#asOf, (this.#periods[period + 1]?.from ?? Infinity) + syncMs)
    return this.#periods.some(({ keepMs = Infinity }, period) => logTime + keepMs <= endOf(period))
      ? 'expired'
      : undefined
  }

  /** An erasure takes all that it covers, so it counts only if it precedes the first shown append. */
  #isPartitionErased({ head, order }: Append): boolean {
    const shown = this.#firstShown.get(nameOf(head))
    const erasures = this.#erasedPartitions.get(nameOf(head)) ?? []
    return erasures.some((erasure) => isBefore(order, erasure) && !(shown && isBefore(shown.order, erasure)))
  }

  #isSubjectErased({ head }: Append): boolean {
    const envelope = this.#envelopeOf(head)
    if (!envelope) return false
    const { keyset, subject, at } = envelope
    const shown = this.#firstShown.get(nameOf(head, subject))
    const erasures = this.#erasures.get(hex(keyset) + hex(subject)) ?? []
    if (erasures.some((erasure) => isBefore(at, erasure) && !(shown && isBefore(timeOf(shown), erasure)))) return true
    return this.restores
      .filter((each) => each.startedAt >= at[0] && contains(each, routingKey(head.namespace, head.key)))
      .filter(({ generation }) => !(shown && shown.order[0] < generation))
      .some(({ subjects }) => subjects.some((each) => each.equals(subject)))
  }

  #envelopeOf({ envelope }: format.CommandHead) {
    return envelope && this.#envelopes.get(hex(envelope))
  }

  #verifyDirectory(directory: readonly Buffer[]): format.GroupEntry[] {
    if (directory.length === 0 && this.#directories.length === 0) return []
    const [entries, root] = [directory.map((entry) => decode(format.groupEntry, entry)), merkleRoot(directory)]
    const isChanging = entries.some(({ order, successors }) => order && !successors)
    check(
      this.#directories.slice(isChanging ? -1 : 0).some((each) => each.equals(root)),
      'The directory of groups is missing, or does not fit the trail. Fetch it just before the trail, and pass --directory.',
    )
    return entries
  }

  /** Returns the log time of the last batch record. */
  #read(leaves: Iterable<Leaf>): number {
    let last: format.BatchRecord | undefined
    for (const leaf of leaves) {
      last = undefined
      if ('batch' in leaf) {
        last = leaf.batch
        this.#endBatch(leaf)
        continue
      }
      const { kind, verdicts = [], logTime } = leaf.record
      if (kind === format.kinds.commandBundle) this.#readBundle(leaf)
      if (kind === format.kinds.settle) this.#readSettle(leaf, leaf.signed, logTime)
      if (!this.#isOfRoot(leaf)) continue
      if (leaf.index === 0 || kind === format.kinds.order) this.#directories = []
      if (kind === format.kinds.keyEvent && verdicts.every((verdict) => verdict === format.applied))
        this.#readEvent(leaf.signed, logTime)
    }
    check(last, 'A log does not end with a batch record.')
    return last.logTime
  }

  #isOfRoot({ origin, generation }: Leaf): boolean {
    return origin === this.#chain.originOf({ generation })
  }

  #endBatch(leaf: Extract<Leaf, { batch: unknown }>): void {
    const { logTime, stateRoot, registryHead } = leaf.batch
    // An old root log could lack the event that has lengthened the retention.
    check(
      this.#isOfRoot(leaf) || registryHead.number <= this.#head.number,
      "A group knows key events that the root log's trail lacks. Copy that trail last.",
    )
    const at = [logTime, leaf.generation, leaf.index] as const
    for (const subject of this.#erasedInBatch) add(this.#erasures, subject, at)
    this.#erasedInBatch.clear()
    this.#now = Math.max(this.#now, logTime)
    if (this.#isOfRoot(leaf) && stateRoot?.[0] === format.directoryAlgorithm) this.#directories.push(stateRoot[1])
  }

  #readEvent(signed: Buffer, logTime: number): void {
    const { cluster } = this.#chain.trust
    const [bytes] = decode(format.signedKeyEvent, signed)
    const { number, previous, operation } = decode(format.keyEvent, bytes)
    check(number === this.#head.number + 1 && previous.equals(this.#head.digest), 'The chain of key events is broken.')
    this.#head = { number, digest: sha256(bytes) }
    if ('other' in operation) return
    if (operation.changeClientKey) {
      const { client, publicKey, signature } = operation.changeClientKey
      const keys = this.#clientKeys.get(hex(client))
      check(
        keys && hasSigned(keys[0]!, 'client-key', encodeArray(cluster, client, publicKey), signature),
        'A client has not signed its next key.',
      )
      keys.unshift(publicKey)
      return
    }
    this.#operators = verifyEvent(signed, cluster, this.#operators).operators
    const { addClient, createNamespace, setRetention, listErasures, restoreGroup } = operation
    if (createNamespace?.application) this.#ofApplications.add(createNamespace.name)
    if (operation.cosignerSet || operation.setOperators) {
      check(
        this.#chain.stages.some(({ head }) => head.digest.equals(this.#head.digest)),
        'The policy chain lacks an event.',
      )
    } else if (addClient) {
      check(!this.#clientKeys.has(hex(addClient.client)), 'A client is added twice.')
      this.#clientKeys.set(hex(addClient.client), [addClient.publicKey])
    } else if (createNamespace?.name === this.#scope.namespace) {
      check(createNamespace.machine === 'log' && !createNamespace.application, 'The namespace is not a log.')
      this.#periods.push({ from: logTime, keepMs: createNamespace.retention?.keepMs })
    } else if (setRetention?.namespace === this.#scope.namespace && logTime <= this.#asOf) {
      this.#periods.push({ from: logTime, keepMs: setRetention.retention.keepMs })
    } else if (listErasures) {
      add(this.#listed, hex(listErasures.group), listErasures.erasures)
    } else if (restoreGroup) {
      const start = decode(format.successorStart, restoreGroup.start)
      this.#readRestore(start, [...(this.#listed.get(hex(start.group)) ?? []), restoreGroup.erasures])
      this.#directories = []
    }
  }

  #readRestore(
    start: Range & { startedAt: number; generation: number },
    lists: (format.ListedErasures | undefined)[],
  ): void {
    const counted = start.startedAt <= this.#asOf ? lists : []
    this.restores.push({ ...start, subjects: counted.flatMap((list) => list?.subjects ?? []) })
    for (const [namespace, id] of counted.flatMap((list) => list?.partitions ?? []))
      if (contains(start, routingKey(namespace, id))) this.#erasePartition(namespace, id, [start.generation, 0, 0])
  }

  #erasePartition(namespace: string, id: Buffer, at: Order): void {
    if (namespace === this.#scope.namespace) add(this.#erasedPartitions, hex(id), at)
  }

  #readBundle({
    origin,
    generation,
    index,
    record: { logTime, verdicts, numbers },
    signed,
  }: Extract<Leaf, { record: unknown }>): void {
    const [bytes, signature] = decode(format.signedCommandBundle, signed)
    const { cluster, client, heads } = decode(format.commandBundle, bytes)
    check(verdicts?.length === heads.length, 'A leaf does not have one verdict for each command.')
    if (!verdicts.includes(format.applied)) return
    const isSigned = this.#clientKeys.get(hex(client))?.some((key) => hasSigned(key, 'bundle', bytes, signature))
    check(isSigned && cluster.equals(this.#chain.trust.cluster), `The writer has not signed ${origin}#${index}.`)
    const { namespace, partitionId, since, until } = this.#scope
    for (const [command, head] of heads.entries()) {
      if (verdicts[command] !== format.applied) continue
      this.#readSubject(head, [logTime, generation, index])
      if (erasesPartition(head) && logTime <= this.#asOf)
        this.#erasePartition(head.namespace, head.key!, [generation, index, command])
      if (head.op !== 'append' || head.namespace !== namespace || logTime < since || logTime >= until) continue
      if (partitionId !== undefined && partitionId !== head.key?.toString('hex')) continue
      this.owed.set(`${origin}#${index}.${command}`, {
        order: [generation, index, command],
        logTime,
        client,
        head,
        number: numbers?.[command] || undefined,
      })
    }
  }

  #readSettle({ origin, generation, index }: Leaf, signed: Buffer, logTime: number): void {
    check(index >= (tailOf(this.#chain, origin)?.held ?? Infinity), 'No rescue has added this settle leaf.')
    const { subjects = [], partitions = [] } = decode(format.settleLeaf, decode(format.unsignedLeaf, signed)[0])
    if (logTime > this.#asOf) return
    for (const [namespace, id] of partitions) this.#erasePartition(namespace, id, [generation, index, 0])
    for (const [keyset, subject] of subjects) this.#erasedInBatch.add(hex(keyset) + hex(subject))
  }

  #readSubject({ namespace, op, suite, keyset, key, args }: format.CommandHead, at: Order): void {
    if (suite !== format.hpkeXwing || !args) return
    if (op === 'erase' && !key && !this.#ofApplications.has(namespace)) {
      const subject = subjectIn(format.commandArguments, args)
      if (subject && at[0] <= this.#asOf) this.#erasedInBatch.add(hex(keyset) + hex(subject))
    } else if (op === 'envelope') {
      const [id, subject] = [hex(sha256(labelled('envelope-id', args))), subjectIn(format.keyEnvelope, args)]
      if (subject && !isBefore(this.#envelopes.get(id)?.at ?? at, at)) this.#envelopes.set(id, { keyset, subject, at })
    }
  }
}

/** The arguments are the map {5: key} and nothing else. */
const erasesPartition = ({ op, suite, key, args }: format.CommandHead): boolean =>
  op === 'erase' && suite === format.hpkeXwing && key?.length === 16 && args?.toString('hex') === `a10550${hex(key)}`

/** A rewrap has the operation `envelope` too, with arguments of another format. */
function subjectIn(rule: Rule<{ subject?: Buffer }>, args: Buffer): Buffer | undefined {
  try {
    return decode(rule, args).subject
  } catch (error) {
    if (error instanceof Refusal) return undefined
    throw error
  }
}
