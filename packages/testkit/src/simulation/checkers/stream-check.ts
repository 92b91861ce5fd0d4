/**
 * An open stream must advance while a majority is healthy, although the fault of the node that serves it lasts. The node keeps
 * answering clients, so only the node itself can notice.
 */
import { invariant, toHex } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import { canaryText, type OperatorWorld, type SimulatedClient } from '../actors/workload.ts'
import { namespaces } from '../world/blueprint.ts'
import { simulatedDial, withCalls } from '../world/client-link.ts'
import type { SimulatedReplica } from '../world/simulated-replica.ts'
import type { Expectations } from './expectations.ts'

/** docs/coding/changes.md promises this. */
const moveMsMax = 10_000
/** Groups that can sleep do so by then. */
const idleMsMax = 8_000
/** A node measures its free space within this time. */
const noticeMsMax = 2_000

/** Each returns the function that ends it. */
const faults: Readonly<Record<string, (node: SimulatedReplica, world: OperatorWorld) => () => void>> = {
  'is cut off': (node, world) => cut(node, world, 'both'),
  'hears no peer': (node, world) => cut(node, world, 'in'),
  'reaches no peer': (node, world) => cut(node, world, 'out'),
  'has a full disk': ({ disk }) => {
    // The node must keep its reserve, of which this is a small part.
    disk.limit(100e9, 20e6)
    return () => disk.removeLimit()
  },
  'has a hanging disk': ({ disk }) => {
    disk.hung = true
    return () => disk.unhang()
  },
}

/** Must run after all other faults have ended. */
export async function checkStreams(
  world: OperatorWorld,
  expectations: Expectations,
  [watcher, writer]: readonly [SimulatedClient, SimulatedClient],
): Promise<void> {
  const { fleet, prng, scheduler, counts, blueprint } = world
  const groups = fleet.directory.entries.filter(({ successors }) => successors === undefined)
  if (fleet.living.length < blueprint.names.length || groups.some((each) => fleet.membersOf(each).length < 3)) return
  /** By group: the address of its newest stream. */
  const servers = new Map<string, string>()
  const dial = withCalls(simulatedDial(world, watcher.process, { waitsForLeaves: true }), (connection, to) => ({
    watch: (...query) => (servers.set(toHex(to.group ?? group0), to.address), connection.watch(...query)),
  }))
  const seen = new Set<unknown>()
  const stop = new AbortController()
  watcher.start(async (client) => {
    const log = await client.persist(() => client.connect({ dial }))
    for await (const { value } of log.watch({ namespace: namespaces.kv, signal: stop.signal })) seen.add(value)
  })

  /** @returns the group that has the value. */
  const deliver = async (what: string): Promise<string> => {
    const value = `${canaryText} ${what}`
    let origin = ''
    writer.start(async (client) => {
      const { position } = await client.persist((log) => log.kv(namespaces.kv).put(canaryText, value))
      origin = position.slice(0, position.lastIndexOf('#'))
    })
    await expectations.expect(() => writer.finished, `write ${what}`)
    await expectations.expect(() => seen.has(value), `entry in an open stream ${what}`, moveMsMax)
    const members = fleet.living.flatMap(({ running }) => running?.groups.members ?? [])
    return toHex(members.find(({ ledger }) => ledger.origin === origin)!.ledger.group)
  }
  const group = await deliver('before a lasting fault')
  await expectations.until(() => false, scheduler.now + prng.float() ** 2 * idleMsMax)
  const node = world.at(servers.get(group)!)
  invariant(node !== undefined, 'No replica serves the stream.')
  const [name, begin] = prng.pick(Object.entries(faults))
  const end = begin(node, world)
  await expectations.until(() => false, scheduler.now + prng.float() * noticeMsMax)
  // A node that cannot answer still gets some entries, until the leader's window is full.
  for (const round of ['first', 'second']) await deliver(`while its node ${name}, ${round} time,`)
  counts.add('stream beside a lasting fault')
  end()
  scheduler.as(watcher.process, () => stop.abort())
  await expectations.expect(() => watcher.finished, 'end of the stream')
}

function cut(
  node: SimulatedReplica,
  { network, fleet, scheduler }: OperatorWorld,
  way: 'in' | 'out' | 'both',
): () => void {
  const others = fleet.living.filter((each) => each !== node)
  const names = others.map(({ name }) => name)
  if (way !== 'in') network.cut([node.name], names)
  if (way !== 'out') network.cut(names, [node.name])
  // The transport gives a connection up after three seconds without an answer to its pings.
  for (const other of others) {
    for (const [from, to] of [
      [node, other],
      [other, node],
    ] as const)
      scheduler.after(3_500, from.process, 'link ends', () => from.running?.router.peerStateChanged(to.id, false))
  }
  return () => network.heal()
}
