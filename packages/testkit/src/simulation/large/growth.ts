/**
 * The operator of a large cluster. It adds nodes to the three voters of the root log, and divides one namespace into groups
 * of equal ranges on neighbouring nodes. A group is moved before it is split, so that its successors need few moves.
 */
import { equalBytes, invariant } from '@cipherlog/core'
import { roles, type GroupEntry, type KeyOperation } from '@cipherlog/format'
import { Operator } from '@cipherlog/operator'
import { cosignerMemberOf, possessionOf, routingKeyOf } from '@cipherlog/registry'
import type { SimulatedClient, WorkloadWorld } from '../actors/workload.ts'
import { namespaces } from '../world/blueprint.ts'
import type { Fleet } from '../world/fleet.ts'
import type { SimulatedReplica } from '../world/simulated-replica.ts'

type Running = NonNullable<SimulatedReplica['running']>

export const groupMembers = 3
/** More than a group needs, so that the groups of a lost zone can be repaired. */
const zones = 5
/** The most nodes in one change of the root log's members. */
const nodesAtOnce = 16
const pollMs = 1000
/** Blinded names begin with this byte, the version of their key. A hash follows. */
const nameKeyVersion = 1

export function zoneOf(fleet: Fleet, replica: SimulatedReplica): string {
  return `zone ${fleet.replicas.indexOf(replica) % zones}`
}

export function rootLeaderOf(fleet: Fleet): SimulatedReplica | undefined {
  return fleet.living.find(({ running }) => running?.member.replicator.leadingSince() !== undefined)
}

export class Growth {
  readonly #world: WorkloadWorld
  readonly #fleet: Fleet
  readonly #client: SimulatedClient
  /** Orders are numbered, so the leader takes one at a time. */
  #lastRequest: Promise<unknown> = Promise.resolve()

  constructor(world: WorkloadWorld, fleet: Fleet, client: SimulatedClient) {
    this.#world = world
    this.#fleet = fleet
    this.#client = client
  }

  /** Ends by handing the cluster to the placement driver. */
  async growTo(nodes: number, groups: number): Promise<void> {
    const fleet = this.#fleet
    await this.#until(() => rootLeaderOf(fleet) !== undefined)
    for (const event of this.#world.blueprint.setup) {
      await this.#askLeader(({ member }) => member.replica.propose({ ...event, receipt: true }))
    }
    await this.#client.sleep(pollMs)
    await this.#list(fleet.replicas)
    await this.#setPlacement({ paused: true })
    while (fleet.replicas.length < nodes) await this.#addNodes(Math.min(nodesAtOnce, nodes - fleet.replicas.length))
    await this.#until(() => fleet.directory.entries.length > 1)
    await this.#divide(fleet.directory.entries[1]!, 0, groups, groups)
    await this.#setPlacement({ paused: false })
  }

  /** The driver waits seconds instead of minutes, because idle virtual time is costly with so many nodes. */
  #setPlacement({ paused }: { readonly paused: boolean }): Promise<void> {
    const placement = { paused, lostMs: 15_000, settleMs: 5_000, ordersMax: 64 }
    return this.#submit({
      type: 'groups',
      membersMin: groupMembers,
      zonesMin: groupMembers,
      registryAgeMsMax: 60_000,
      placement,
    })
  }

  async #addNodes(count: number): Promise<void> {
    const fleet = this.#fleet
    const added = Array.from({ length: count }, () => fleet.add(`r${fleet.replicas.length + 1}`))
    await this.#list(added)
    const changes = added.map(({ id }) => ({ type: 'addLearner' as const, peer: id }))
    const addresses = added.map(({ id, name, address }) => ({
      peerId: id,
      peers: `${name}.simulation:7000`,
      api: address,
    }))
    await this.#askLeader(({ member }) =>
      member.cluster.changeMembership({ transition: 'auto', changes, addresses, force: false }),
    )
  }

  #list(replicas: readonly SimulatedReplica[]): Promise<void> {
    const listed = replicas.map((replica) => ({
      member: cosignerMemberOf(replica.keys),
      possession: possessionOf(replica.keys.answer, roles.answer, this.#world.blueprint.cluster),
      zone: zoneOf(this.#fleet, replica),
    }))
    return this.#submit({ type: 'nodes', listed })
  }

  /** Makes a group into the groups `from` up to `to`, of `all`. */
  async #divide(entry: GroupEntry, from: number, to: number, all: number): Promise<void> {
    const { replicas } = this.#fleet
    const first = Math.floor((from * replicas.length) / all)
    await this.#move(
      entry,
      Array.from({ length: groupMembers }, (_, i) => replicas[(first + i) % replicas.length]!),
    )
    if (to - from === 1) return
    const middle = Math.ceil((from + to) / 2)
    const hash = Math.floor((middle * 2 ** 16) / all)
    const at = routingKeyOf(namespaces.kv, Uint8Array.of(nameKeyVersion, hash >> 8, hash & 0xff))
    await this.#askLeader(({ groups }) => groups.split(entry.group, at))
    await this.#until(() => this.#present(entry).successors !== undefined)
    const { entries } = this.#fleet.directory
    const [lower, upper] = this.#present(entry).successors!.map((id) =>
      entries.find(({ group }) => equalBytes(group, id))!,
    )
    await Promise.all([this.#divide(lower!, from, middle, all), this.#divide(upper!, middle, to, all)])
  }

  async #move(entry: GroupEntry, target: readonly SimulatedReplica[]): Promise<void> {
    const fleet = this.#fleet
    const members = () => fleet.membersOf(this.#present(entry))
    for (const comes of target.filter((replica) => !members().includes(replica))) {
      const leaving = members().filter((replica) => !target.includes(replica))
      // The group must keep its number of zones at every step.
      const goes = leaving.find((replica) => zoneOf(fleet, replica) === zoneOf(fleet, comes)) ?? leaving[0]!
      await this.#askLeader(({ groups }) =>
        groups.move(entry.group, { comes: comes.keys.peerId, goes: goes.keys.peerId }),
      )
      await this.#until(() => members().includes(comes) && this.#present(entry).order === undefined)
    }
  }

  #present({ number }: GroupEntry): GroupEntry {
    return rootLeaderOf(this.#fleet)!.running!.member.ledger.directory!.entries[number]!
  }

  async #submit(operation: KeyOperation): Promise<void> {
    await new Operator(await this.#client.log(), { signers: [this.#world.blueprint.operator] }).submit(operation)
  }

  /** There are no faults yet, so a refusal fails the run. */
  #askLeader(ask: (leader: Running) => Promise<unknown>): Promise<unknown> {
    return (this.#lastRequest = this.#lastRequest.then(() => {
      const running = rootLeaderOf(this.#fleet)?.running
      invariant(running !== undefined, 'The root log lost its leader without a fault.')
      return this.#world.scheduler.as(running.process, () => ask(running))
    }))
  }

  /** All waits end at the same moments, so that orders share the batches of the root log, which every node must close. */
  async #until(holds: () => boolean): Promise<void> {
    while (!holds()) await this.#client.sleep(pollMs - (Math.round(this.#world.scheduler.now) % pollMs))
  }
}
