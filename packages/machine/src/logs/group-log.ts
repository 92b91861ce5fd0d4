/**
 * A group serves a key range, and inherits its predecessors' data in that range. It syncs the key events of the root
 * log through `registry` leaves.
 *
 * Invariant: range, group and generation never change. An attestation of the root log takes effect at the leaf that
 * contains it.
 */
import { encode, equalBytes, invariant, RefusedError } from '@cipherlog/core'
import {
  cosignerSet,
  stateRootAlgorithm,
  successorStart,
  type BatchRecord,
  type CosignerSet,
  type GroupEntry,
  type OrderAnswer,
  type SuccessorStart,
} from '@cipherlog/format'
import { storedFollowedEvent, storedGroup, type StoredGroup } from '@cipherlog/format/group-state'
import {
  isRightOf,
  membersAfter,
  originOfGroup,
  routingKeyOf,
  rangeContains,
  successorsOf,
  type CosignerSetEntry,
  type SyncedRegistry,
  type KeyRange,
  type Registry,
} from '@cipherlog/registry'
import type { Cells } from '../cells/cells.ts'
import { groupKeys, groupPrefixes } from '../state/state-keys.ts'
import type { BatchEnd, LogRole, LogSigners, Successor } from './log-role.ts'
import { decodeStored, readStored, type State } from '../state/state.ts'
import { readSuccessors, writeSuccessors } from './successors.ts'

export class GroupLog implements LogRole {
  readonly kind = 'group'
  readonly group: Uint8Array
  readonly generation: number
  readonly origin: string
  readonly signers: LogSigners
  readonly endsWithItsData = true
  readonly directory = undefined
  readonly lastOrder = undefined
  readonly #start: SuccessorStart
  readonly kept: KeyRange
  readonly #registry: Registry
  readonly #state: State
  #stored: StoredGroup
  /** Undefined while the log serves. */
  #successors: readonly Successor[] | undefined
  /** The group has accepted an order to end, and its last batch record is still to come. */
  #ending = false

  constructor(registry: Registry, state: State, stored: StoredGroup) {
    this.#start = decodeStored(successorStart, stored.start)
    const { group, generation, from, to } = this.#start
    this.group = group
    this.generation = generation
    this.origin = originOfGroup(registry, { group, generation })
    this.signers = new Members(generation, () => this.#stored)
    this.kept = to === undefined ? { from } : { from, to }
    this.#registry = registry
    this.#state = state
    this.#stored = stored
    this.#successors = readSuccessors(state)
  }

  /** The group whose state this is; undefined if it is that of a root log. */
  static open(registry: Registry, state: State): GroupLog | undefined {
    const stored = readStored(state, groupKeys.group, storedGroup)
    return stored && new GroupLog(registry, state, stored)
  }

  get range(): KeyRange | undefined {
    // Operators may have restored the group without this replica (lost-group.ts).
    const isReplaced = this.#stored.entry?.successors !== undefined
    return this.#ending || this.hasEnded || isReplaced ? undefined : this.kept
  }

  get closesBatch(): boolean {
    return this.#ending
  }

  get successors(): readonly Successor[] {
    return this.#successors ?? []
  }

  get hasEnded(): boolean {
    return this.#successors !== undefined
  }

  checkKey(namespace: string, key?: Uint8Array): void {
    if (rangeContains(this.kept, routingKeyOf(namespace, key))) return
    throw new RefusedError(
      'ERR_GROUP_RANGE',
      `A name in ${namespace} belongs to another group; read the directory of the root log, and ask the group of the key.`,
      { details: { namespace } },
    )
  }

  checkAttestationAge(logTime: number): void {
    const { groups } = this.#registry
    invariant(groups !== undefined, 'A group exists in a cluster with one log.')
    const ageMs = logTime - this.#stored.heardAt
    if (ageMs <= groups.registryAgeMsMax) return
    throw new RefusedError(
      'ERR_GROUP_STALE',
      `The group has not heard from the root log for ${Math.floor(ageMs / 1000)} s; try again when it has.`,
      { details: { ageMs, ageMsMax: groups.registryAgeMsMax } },
    )
  }

  /** Checks that an attestation of the root log is newer than the last one. @throws RefusedError `ERR_GROUP_WORD`. */
  checkNewer({ treeSize, heardAt }: SyncedRegistry): void {
    const { rootSize, heardAt: before } = this.#stored
    if (treeSize > rootSize || (treeSize === rootSize && heardAt > before)) return
    throw new RefusedError(
      'ERR_GROUP_WORD',
      `The group already has a newer attestation of the root log, at size ${rootSize}.`,
      {
        details: { treeSize, rootSize },
      },
    )
  }

  /** Applies a verified attestation of the root log. */
  sync({ registry, events, entries, treeSize, heardAt }: SyncedRegistry, logTime: number, leafIndex: number): void {
    for (const { event, signed, transition } of events) {
      const stored = encode(storedFollowedEvent, { signed, logTime, transition })
      this.#state.put(groupKeys.followedEvent(event.number), stored)
    }
    if (events.length > 0) this.#registry.takeOver(registry)
    const own = entries.find(({ group }) => equalBytes(group, this.group))
    const neighbour = entries.find((entry) => entry !== own)
    const isKnown = this.isMoving && own !== undefined && isSameSet(own.members, this.#stored.members)
    this.#store({
      ...this.#stored,
      heardAt: Math.max(this.#stored.heardAt, heardAt),
      rootSize: treeSize,
      entry: own ?? this.#stored.entry,
      ...(neighbour === undefined ? {} : { neighbour }),
      ...(isKnown ? { exchange: { ...this.#stored.exchange!, until: leafIndex } } : {}),
    })
  }

  get attestedAt(): number {
    return this.#stored.heardAt
  }

  get openOrder(): GroupEntry['order'] {
    const { entry, answered } = this.#stored
    return entry?.order !== undefined && entry.order.number > (answered?.order ?? 0) ? entry.order : undefined
  }

  /**
   * Whether the open order merges this group with its right neighbour, and that has not ended yet, as far as this group
   * knows. Until then it continues to serve.
   */
  get waitsForNeighbour(): boolean {
    const { openOrder } = this
    if (openOrder?.change.type !== 'merge' || isRightOf(openOrder, this.group)) return false
    return this.#endedNeighbour(openOrder) === undefined
  }

  /** The right group of a merge once the directory shows its end. */
  #endedNeighbour(order: GroupEntry['order']): GroupEntry | undefined {
    const { neighbour } = this.#stored
    return neighbour?.endedAt !== undefined && neighbour.order?.number === order?.number ? neighbour : undefined
  }

  get answeredOrder(): StoredGroup['answered'] {
    return this.#stored.answered
  }

  get attestedRootSize(): number {
    return this.#stored.rootSize
  }

  /** Whether the group has new members that the directory does not have yet, as far as the group knows. */
  get isMoving(): boolean {
    const { exchange } = this.#stored
    return exchange !== undefined && exchange.until === undefined
  }

  /** Answers the open order. */
  answer({ order, accepted }: OrderAnswer, leaf: number): void {
    const { openOrder } = this
    const stored = { ...this.#stored, answered: { order, leaf } }
    if (accepted && openOrder?.change.type === 'move') {
      const { members: before } = this.#stored
      this.#store({ ...stored, members: membersAfter(before, openOrder), exchange: { before, leaf } })
      return
    }
    this.#ending = accepted
    this.#store(stored)
  }

  #store(stored: StoredGroup): void {
    this.#stored = stored
    this.#state.put(groupKeys.group, encode(storedGroup, stored))
  }

  recordRoot(cells: Pick<Cells, 'root'>): BatchRecord['stateRoot'] {
    return this.root(cells)
  }

  root(cells: Pick<Cells, 'root'>): BatchRecord['stateRoot'] {
    const root = cells.root()
    return root && [stateRootAlgorithm, root]
  }

  batchEnded({ size, rootHash, logTime, cellCount }: BatchEnd): void {
    if (!this.#ending) return
    const { cluster, head: registryHead } = this.#registry
    const { order } = this.#stored.entry!
    const right = this.#endedNeighbour(order)
    const ends = [{ origin: this.origin, end: { treeSize: size, rootHash } }]
    if (right !== undefined) ends.push({ origin: originOfGroup(this.#registry, right), end: right.recorded! })
    const starts = successorsOf(cluster, { ...this.#start, order }, right).map((parts): SuccessorStart => ({
      version: 2,
      cluster,
      ...parts,
      order: order!.number,
      predecessors: ends,
      // The attestation that showed the end of the right group is newer than any that the right group knew.
      registryHead,
      startedAt: Math.max(logTime, right?.endedAt ?? 0),
    }))
    const { set: members } = this.signers.sets.at(-1)!
    this.#successors = writeSuccessors(this.#state, starts, { members, cellCount })
    this.#ending = false
  }
}

/**
 * The members of a group. Only the last exchange is known: older sizes count as signed by the members before that
 * exchange.
 */
class Members implements LogSigners {
  readonly transitionPending = false
  readonly #generation: number
  readonly #stored: () => StoredGroup

  constructor(generation: number, stored: () => StoredGroup) {
    this.#generation = generation
    this.#stored = stored
  }

  get sets(): readonly CosignerSetEntry[] {
    const { members, exchange } = this.#stored()
    const common = { generation: this.#generation, eventNumber: 0 }
    if (exchange === undefined) return [{ ...common, set: members, first: true, eventLeaf: 0 }]
    return [
      { ...common, set: exchange.before, first: true, eventLeaf: 0 },
      { ...common, set: members, first: false, eventLeaf: exchange.leaf },
    ]
  }

  /** The old and the new members sign until the directory has the new ones. A client trusts one set or the other. */
  setsFor(size: number): readonly CosignerSet[] {
    const { members, exchange } = this.#stored()
    if (exchange === undefined || (exchange.until !== undefined && size > exchange.until)) return [members]
    return size > exchange.leaf ? [exchange.before, members] : [exchange.before]
  }
}

/** The signed key events that the group of a state has synced from the root log. */
export async function* followedEventsIn(state: Pick<State, 'iterate'>): AsyncGenerator<Uint8Array> {
  for await (const [, value] of state.iterate(groupPrefixes.followedEvents)) {
    yield decodeStored(storedFollowedEvent, value).signed
  }
}

function isSameSet(a: CosignerSet, b: CosignerSet): boolean {
  return equalBytes(encode(cosignerSet, a), encode(cosignerSet, b))
}
