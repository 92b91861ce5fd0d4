/**
 * Decides what a leader admits while its log is short of space: the entries of operators and of the log itself, and the
 * removals of clients with all that these need. A log is short of space if its leader is, or if the connected voters that have
 * room are no majority.
 *
 * A leader cannot tell whether a session or a small write really serves a removal, and a deletion may free nothing. So each
 * client has an allowance on each disk, which is a share of the space that is left.
 *
 * Invariant: during one shortage the leaders on one node give a client less than a third of the free space of their own disk, and
 * of each disk that they need for a majority, whatever it sends.
 */
import { fromHex, RefusedError } from '@cipherlog/core'
import { entryKinds } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import { isJointQuorum } from '@cipherlog/raft'
import type { Configuration } from '../../replicator.ts'
import { admit, isSecondLeaf, type Reserve } from '../propose/admission.ts'
import { inMegabytes, keptShares, regainedShare, type DiskReserve } from './disk-reserve.ts'
import { purposeOf, storedBytes } from './entry-purpose.ts'
import { LeaderExit, type LeaderExitOptions } from '../consensus/leader-exit.ts'
import type { KnownDisk, PeerDisks } from './peer-disks.ts'

/**
 * The allowances of a client, as shares of the free space. They are separate, because a client that repeats refused writes
 * opens a session for each attempt.
 */
const shares = { removal: 1 / 4, session: 1 / 32, preparation: 1 / 32 } as const

const reasons = {
  data: 'so the log accepts only deletions, erasures and key events; erase data, delete it in a namespace with a retention, shorten a retention with `cipherlog namespaces keep --yes`, or enlarge the disk',
  share:
    'and this client has used its share of that; wait until removed data has freed its space, remove data as another client, or enlarge the disk',
  stuck: 'so no majority can store another entry; free up space or enlarge the disk',
  order:
    'so the group cannot be changed in this way; free up space, enlarge the disk, or move the group to nodes with room',
}

export interface SpaceAdmissionOptions {
  readonly selfId: string
  readonly reserve: DiskReserve
  readonly peerDisks: Pick<PeerDisks, 'of'>
  readonly connected: (peerId: string) => boolean
}

interface ClientEntry {
  readonly client: string
  /** Undefined for data. */
  readonly purpose: keyof typeof shares | undefined
  readonly bytes: number
}

type Voters = Pick<Configuration, 'voters' | 'votersOutgoing'>

/** All logs of a node share one instance. */
export class SpaceAdmission {
  readonly #options: SpaceAdmissionOptions
  /** For each disk, the bytes that were admitted during its shortage, by client and purpose. */
  readonly #spent = new WeakMap<KnownDisk, { readonly shortage: number; readonly accounts: Map<string, number> }>()

  constructor(options: SpaceAdmissionOptions) {
    this.#options = options
  }

  /**
   * Adds the check of space to the other checks of a leader. It comes last, so that only authenticated clients are charged,
   * and so that the repetition of an applied bundle gets its answer. It throws the RefusedError `ERR_DISK_FULL`, or `ERR_BUSY`
   * while a replica with room takes over.
   */
  after(
    { replicator, clock, onFatal }: Omit<LeaderExitOptions, 'couldLead'>,
    others: typeof admit = admit,
  ): typeof admit {
    const own = this.#options.reserve
    const exit = new LeaderExit({ replicator, clock, onFatal, couldLead: (peer) => this.#couldLead(peer) })
    return async (ledger, verifier, proposal, reserve, context) => {
      let client = 'operators'
      const noteOwner: Reserve = (work) => {
        client = work.owner
        reserve(work)
      }
      const admitted = await others(ledger, verifier, proposal, noteOwner, context)
      if (admitted.outcome === 'duplicate') return admitted
      // The root log grows by these records even if no client ever writes to it.
      if (proposal.kind === entryKinds.checkpoints && own.isFull && exit.begin()) throw leaving()
      if (client === 'operators' || isSecondLeaf(ledger, proposal)) return admitted
      const bundle = admitted.admitted?.opened?.bundle
      // The part of a transaction is stored again when it commits.
      const bytes = storedBytes(
        (bundle?.transaction === undefined ? 1 : 2) * (proposal.signed.length + proposal.body.length),
      )
      const { configuration } = replicator.status()
      const nodes = [...new Set([this.#options.selfId, ...configuration.voters, ...configuration.votersOutgoing])]
      if (own.isShort || this.#blocking(configuration, (node) => this.#isShort(node)).length > 0) {
        const purpose = bundle
          ? purposeOf(bundle)
          : proposal.kind === entryKinds.sessionOpening
            ? 'session'
            : 'preparation'
        const refusal = this.#charge(ledger, configuration, nodes, { client, purpose, bytes })
        if (refusal !== undefined) throw own.isShort && exit.begin() ? leaving() : refusal
      }
      for (const node of nodes) this.#diskOf(node)?.claim(bytes)
      return admitted
    }
  }

  /**
   * Checks that a majority of the nodes that would begin or join a group has room for that.
   * @throws RefusedError `ERR_DISK_FULL`
   */
  checkOrder(nodes: readonly string[]): void {
    const blocking = this.#blocking({ voters: nodes, votersOutgoing: [] }, (node) => this.#isShort(node))
    if (blocking.length > 0) throw this.#refusal(blocking, nodes, reasons.order)
  }

  #diskOf(node: string): KnownDisk | undefined {
    const { selfId, reserve, peerDisks } = this.#options
    return node === selfId ? reserve : peerDisks.of(node)
  }

  #isUp(node: string): boolean {
    return node === this.#options.selfId || this.#options.connected(node)
  }

  #isShort(node: string): boolean {
    return this.#diskOf(node)?.isShort === true
  }

  /** Equal disks fill at nearly the same time, and an election would gain nothing. */
  #couldLead(peer: string): boolean {
    const disk = this.#diskOf(peer)
    return (
      this.#isUp(peer) &&
      (disk === undefined || (!disk.isShort && disk.freeBytes >= disk.reservedBytes * regainedShare))
    )
  }

  /** The connected voters that lack room, if the other connected ones are no majority. */
  #blocking(configuration: Voters, lacksRoom: (node: string) => boolean): string[] {
    if (isJointQuorum(configuration, (node) => this.#isUp(node) && !lacksRoom(node))) return []
    const voters = new Set([...configuration.voters, ...configuration.votersOutgoing])
    return [...voters].filter((node) => this.#isUp(node) && lacksRoom(node))
  }

  /** Takes an entry from the allowances of its client. @returns the refusal if they do not cover it. */
  #charge(
    { registry, group }: Ledger,
    configuration: Voters,
    nodes: readonly string[],
    { client, purpose, bytes }: ClientEntry,
  ): RefusedError | undefined {
    const { selfId, peerDisks } = this.#options
    const isStuck = (node: string): boolean => peerDisks.of(node)?.isStuckIn(group) === true
    const stuck = this.#blocking(configuration, isStuck)
    if (stuck.length > 0) return this.#refusal(stuck, nodes, reasons.stuck)
    const short = nodes.filter((node) => this.#isUp(node) && this.#isShort(node))
    if (purpose === undefined || registry.client(fromHex(client))?.revoked !== undefined)
      return this.#refusal(short, nodes, reasons.data)
    const account = `${client} ${purpose}`
    const charges = short.flatMap((node) => {
      const disk = this.#diskOf(node)
      if (disk === undefined) return []
      const accounts = this.#accountsOn(disk)
      const spent = (accounts.get(account) ?? 0) + bytes
      const allowed = (disk.freeBytes - disk.reservedBytes * keptShares.operators) * shares[purpose]
      return [{ node, accounts, spent, isCovered: spent <= allowed && !isStuck(node) }]
    })
    const usedUp = charges.flatMap(({ node, isCovered }) => (isCovered ? [] : [node]))
    if (usedUp.includes(selfId) || this.#blocking(configuration, (node) => usedUp.includes(node)).length > 0)
      return this.#refusal(usedUp, nodes, reasons.share)
    for (const { accounts, spent } of charges) accounts.set(account, spent)
    return undefined
  }

  #accountsOn(disk: KnownDisk): Map<string, number> {
    const { shortages: shortage } = disk
    if (this.#spent.get(disk)?.shortage !== shortage) this.#spent.set(disk, { shortage, accounts: new Map() })
    return this.#spent.get(disk)!.accounts
  }

  #refusal(short: readonly string[], all: readonly string[], reason: string): RefusedError {
    const free = short.map((node) => this.#diskOf(node)?.freeBytes ?? 0)
    const disks = short.map((node, at) => `node ${node} has ${inMegabytes(free[at]!)} left`).join(', that of ')
    const down = all.filter((node) => !this.#isUp(node))
    const start = down.length === 0 ? '' : ` Also start node ${down.join(', ')}, or repair the network.`
    return new RefusedError('ERR_DISK_FULL', `The disk of ${disks}, ${reason}.${start}`, {
      details: { freeBytes: Math.min(...free), nodes: short.join() },
    })
  }
}

const leaving = (): RefusedError =>
  new RefusedError('ERR_BUSY', 'The disk of the leader is full, so another replica takes over; try again.')
