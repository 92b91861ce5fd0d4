/** Zeroes bodies, and holds the files of all nodes against the workload's record (test/simulation/README.md). */
import { invariant, toHex } from '@cipherlog/core'
import { splitOrigin } from '@cipherlog/format'
import type { OperatorWorld } from '../actors/workload.ts'
import { filesOf } from '../checkers/disk-copies.ts'
import type { SimulatedReplica } from '../world/simulated-replica.ts'
import { trailsOn, type BodyRecord, type RecordedBody, type StoredBody, type Trails } from './body-record.ts'

const blockBytes = 512

export const detailsOf = ({ namespace, group, leaf, command }: RecordedBody, replica?: SimulatedReplica) => ({
  replica: replica?.name,
  namespace,
  group,
  leaf,
  command,
})

export class BodyChecker {
  readonly #world: OperatorWorld
  readonly #record: BodyRecord
  /** The bodies that a disk has lost, which its node cannot know before it reads them. */
  readonly #latent = new Map<SimulatedReplica, Set<StoredBody>>()

  constructor(world: OperatorWorld, record: BodyRecord) {
    this.#world = world
    this.#record = record
  }

  /**
   * Zeroes a body, or the block in which it begins, unless that would destroy a last copy.
   * @returns whether it did.
   */
  async zero(replica: SimulatedReplica, target: StoredBody, how: 'body' | 'block'): Promise<boolean> {
    const { group } = target.body
    const inPack = this.#record.stored.filter(({ body, path }) => body.group === group && path === target.path)
    const from = how === 'body' ? target.offset : target.offset - (target.offset % blockBytes)
    const to = from + (how === 'body' ? target.length : blockBytes)
    const overlap = ({ offset, length }: StoredBody): number => Math.min(to, offset + length) - Math.max(from, offset)
    const hit = inPack.filter((each) => overlap(each) > 0)
    // Other bytes belong to a write whose answer was lost, so nobody knows their copies.
    if (hit.reduce((sum, each) => sum + overlap(each), 0) < to - from) return false
    // A node that no longer needs a trail may have verified the other copies already.
    const keepers = this.#world.fleet.replicas.filter(
      (each) => each !== replica && (each.lost || this.needs(each, group)),
    )
    const [own, ...others] = await Promise.all(
      [replica, ...keepers].map((each) => this.#record.intactIn(trailsOn(each))),
    )
    if (!own!.has(target) || hit.some((each) => own!.has(each) && !others.some((other) => other.has(each))))
      return false
    zeroIn(trailsOn(replica), target, from, to)
    this.#latent.set(replica, new Set([...(this.#latent.get(replica) ?? []), ...hit]))
    replica.rotted = true
    this.#world.counts.add(how === 'body' ? 'body zeroed exactly' : 'block zeroed')
    return true
  }

  /** Whether a node is a member of a serving log that has or inherits the trail of a group. */
  needs(replica: SimulatedReplica, group: string): boolean {
    const { fleet } = this.#world
    const entry = fleet.directory.entries.slice(1).find((each) => toHex(each.group) === group)
    if (entry === undefined) return true
    return (
      entry.successors?.some((next) => this.needs(replica, toHex(next))) ?? fleet.membersOf(entry).includes(replica)
    )
  }

  /** Holds at every moment. @param isScrubbed - each node has read all its files since the last damage. */
  async check(isScrubbed = false): Promise<void> {
    const [{ replicas }, record] = [this.#world.fleet, this.#record]
    const claims = replicas.map(wholeSizesOf)
    const intact = await Promise.all(replicas.map((replica) => record.intactIn(trailsOn(replica))))
    if (isScrubbed) this.#latent.clear()
    for (const stored of record.stored) {
      const { body } = stored
      const isRequired = record.isRequired(body)
      if (isRequired && !intact.some((each) => each.has(stored)))
        fail('The last copy of a required body was destroyed.', body)
      for (const [at, replica] of claims.map((_, number) => replicas[number]!).entries()) {
        if (replica.lost) continue
        if (intact[at]!.has(stored)) {
          // A node that has left a group is not asked to confirm its erasures. The last check covers it too.
          if (body.erasure === 'confirmed' && claims[at]!.has(body.group) && this.needs(replica, body.group))
            fail('A node has a body again whose erasure is confirmed.', body, replica)
        } else if (
          isRequired &&
          body.leaf < (claims[at]!.get(body.group) ?? 0) &&
          !this.#latent.get(replica)?.has(stored)
        ) {
          fail('A node calls a trail whole that lacks a required body.', body, replica)
        }
      }
    }
  }

  /** After the faults, each node has every required body of its trails, and no file has an erased one. */
  async checkHealed(): Promise<void> {
    const [{ fleet, counts }, record] = [this.#world, this.#record]
    await this.check(true)
    for (const replica of fleet.living) {
      const intact = await record.intactIn(trailsOn(replica))
      const stores = [replica.disk, ...replica.disk.groups.values()].flatMap((folder) => Object.values(folder.stores))
      const everything = Buffer.concat((await Promise.all(stores.map(filesOf))).flatMap((files) => [...files.values()]))
      for (const stored of record.stored) {
        const { body, bytes } = stored
        if (body.erasure === 'confirmed' && bytes !== undefined) {
          if (everything.includes(Buffer.from(bytes)))
            fail('A file has a body whose erasure is confirmed.', body, replica)
          counts.add('erased body found gone')
        } else if (!intact.has(stored) && this.needs(replica, body.group)) {
          if (record.isRequired(body)) fail('A required body was not repaired.', body, replica)
          counts.add('expired body found gone')
        }
      }
    }
  }
}

export function zeroIn(
  trails: Trails,
  { body, path, offset, length }: StoredBody,
  from = offset,
  to = offset + length,
): void {
  const files = trails.get(body.group)
  if (files?.paths().includes(path) === true) files.damage(path, (bytes) => bytes.fill(0, from, to))
}

/** By group, the published leaves of each trail that a node has open. They are 0 unless it says that it lacks nothing. */
function wholeSizesOf({ running }: SimulatedReplica): ReadonlyMap<string, number> {
  if (running === undefined) return new Map()
  const { localTrails, trailHealth } = running.groups
  const isWhole = trailHealth.missingLeaves + trailHealth.damagedTiles === 0
  return new Map(
    localTrails.map(({ origin, store }) => [
      splitOrigin(origin).group,
      isWhole && store.marks.uncheckedLeaves === 0 ? Number(store.checkpoint()?.split('\n')[1] ?? 0) : 0,
    ]),
  )
}

const fail = (message: string, body: RecordedBody, replica?: SimulatedReplica): void =>
  invariant(false, message, detailsOf(body, replica))
