/**
 * Some disks get a capacity, and a client fills them. A log must refuse writes if no majority has room, and must accept them
 * otherwise. No node may stop, a full node must start again, removals must pass, and writes must resume once there is space.
 */
import { errorCode, invariant } from '@cipherlog/core'
import type { Expectations } from '../checkers/expectations.ts'
import type { SimulatedReplica } from '../world/simulated-replica.ts'
import type { OperatorWorld, SimulatedClient } from './workload.ts'

const variants = ['all nodes', 'all followers', 'one follower', 'the leader'] as const
/** The reserve of so small a disk is a quarter of it, and must hold a few values and sessions. */
const capacityBytesMin = 1024 * 1024
/** A value takes at most this share of the smallest disk, as the largest bundle does of a real one. */
const valueShareMax = 1 / 64
/** A leader believes a report of a shortage for 15 seconds. */
const resumeMsMax = 20_000

/** The client's calls, whose results the caller checks at the end of the run. */
export interface DiskLoad {
  readonly work: (what: string, work: (client: SimulatedClient) => Promise<void>) => Promise<void>
  /** Replaces one value, always the same. @returns the log that has it, in hex. */
  readonly put: (client: SimulatedClient, bytes: number) => Promise<string>
  /** Deletes one value, and erases another. */
  readonly remove: (client: SimulatedClient) => Promise<void>
}

export async function fillDisks(world: OperatorWorld, expectations: Expectations, load: DiskLoad): Promise<void> {
  const { fleet, prng, counts, scheduler } = world
  const isRefused = (client: SimulatedClient, bytes: number): Promise<boolean> =>
    load.put(client, bytes).then(
      () => false,
      (error: unknown) => errorCode(error) === 'ERR_DISK_FULL' || Promise.reject(error),
    )
  let group = ''
  await load.work('write before the disks fill', async (client) => void (group = await load.put(client, 0)))
  await expectations.expect(() => fleet.agrees, 'agreement before the disks fill')
  const memberOf = ({ running }: SimulatedReplica) => running?.groups.find(group)
  const members = fleet.replicas.filter(memberOf)
  const leaders = members.filter((each) => memberOf(each)!.replicator.leadingSince() !== undefined)
  const followers = prng.shuffle(members.filter((each) => !leaders.includes(each)))
  const variant = members.length < 3 ? 'all nodes' : prng.pick(variants)
  const small = {
    'all nodes': fleet.replicas,
    'all followers': followers,
    'one follower': followers.slice(0, 1),
    'the leader': leaders,
  }[variant]
  counts.add(`disk filled on ${variant}`)
  for (const { disk } of small) {
    const capacityBytes = Math.max(capacityBytesMin, Math.ceil(disk.usedBytes * 1.4))
    disk.limit(capacityBytes, Math.floor(capacityBytes * (0.25 + 0.03 * prng.float())))
  }

  await load.work('end of the writes that fill the disks', async (client) => {
    // The nodes have measured their new disks by then.
    await client.sleep(1500)
    const spaces = small.map(({ disk }) => disk.space!)
    const bytesMax = Math.floor(Math.min(...spaces.map(({ sizeBytes }) => sizeBytes)) * valueShareMax)
    // The trail alone would overflow the disks with this much.
    let leftBytes = Math.max(...spaces.map(({ sizeBytes, freeBytes }) => (small.length > 1 ? sizeBytes : freeBytes)))
    while (leftBytes > 0) {
      const bytes = prng.between(bytesMax >> 1, bytesMax)
      if (await isRefused(client, bytes)) {
        invariant(small.length > 1, 'One full disk has stopped the writes of a log.', { variant })
        return counts.add('write refused by a full disk')
      }
      leftBytes -= bytes
    }
    invariant(small.length === 1, 'A log without room has not refused a write.', { variant })
  })
  if (small.some((each) => memberOf(each)?.space.isWaiting)) counts.add('follower waited for space')

  const restarted = prng.pick(small)
  restarted.kill()
  restarted.start()
  const isBack = (): boolean => restarted.running?.member.replicator.status().leaderId !== undefined
  await expectations.expect(isBack, 'start on a full disk')
  counts.add('restarted on a full disk')
  await load.work('removal on full disks', async (client) => {
    await load.remove(client)
    counts.add('removal accepted by a full disk')
    await client.sleep(prng.float() * 3000)
    for (const { disk } of small) disk.limit(10 ** 10, 10 ** 10 / 2)
    for (const end = scheduler.now + resumeMsMax; await isRefused(client, 0); await client.sleep(500))
      invariant(scheduler.now < end, 'Writes are refused although the disks have room again.', { variant })
    // Each node has reported its room by then, so the next fault may stop any of them.
    await client.sleep(1500)
  })
  for (const { disk } of small) disk.removeLimit()
}
