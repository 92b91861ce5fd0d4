/** Operations on the cluster: groups, restarts, time and calls that fail. */
import { peerIdOf } from '@cipherlog/cluster'
import { listGroups, type GroupInfo } from '@cipherlog/operator'
import { toHex } from '@cipherlog/core'
import { rulesVersionMax } from '@cipherlog/registry'
import type { Scene } from '../scene.ts'
import { eventually, sleep } from '../world/sleep.ts'
import { failingCalls, failures } from '../world/wire.ts'
import { hourMs, killedAfter, oneOf, operation, pick, picked, skipped, type Taken } from './operation.ts'

export const cluster = {
  groupsOn: operation('change', 3, {}, groupsOn),

  /** Splits before a namespace, or else near the middle of a group that has several names. */
  split: operation(
    'change',
    7,
    {
      at: oneOf(undefined, undefined, undefined, 'notes', 'people', 'people.indexes', 'prices', 'sorted', 'stock'),
      group: pick,
    },
    async (scene, { at, group }) => {
      await groupsOn(scene)
      const groups = await serving(scene)
      const place = Buffer.from(`${at}\0`)
      const chosen =
        at === undefined ? picked(groups, group)! : groups.findLast(({ from }) => place.compare(from) >= 0)!
      if (at !== undefined && Buffer.from(chosen.from).toString().replace(/\0+$/, '') === at) return skipped
      const { hasSplit } = scene.history
      scene.history.hasSplit = true
      try {
        await scene.cluster.command(
          'cluster',
          'groups',
          'split',
          chosen.group,
          ...(at === undefined ? [] : ['--at', at]),
        )
      } catch (error) {
        // A group without data has no split point. The only group has all data.
        const names = scene.model.values('people').filter(({ partition }) => partition === undefined)
        const hasMiddle = at !== undefined || (groups.length === 1 && names.length >= 4)
        if (hasMiddle || !/no place|split point/.test(String(error))) throw error
        scene.history.hasSplit = hasSplit
        return skipped
      }
    },
  ),

  mergeGroups: operation('change', 4, { group: pick }, async (scene, { group }) => {
    const groups = await serving(scene)
    const members = (each: GroupInfo | undefined) => each?.members.toSorted().join()
    const left = picked(
      groups.filter((each, i) => members(each) === members(groups[i + 1])),
      group,
    )
    if (left === undefined) return skipped
    await scene.cluster.command('cluster', 'groups', 'merge', left.group)
  }),

  /** A node joins a group that lacks it, and leaves one that has it. */
  move: operation('change', 3, { group: pick, node: pick, killedAfter }, async (scene, step) => {
    const nodes = await scene.cluster.nodes()
    if (nodes.length === 1) return skipped
    await groupsOn(scene)
    const { group, members } = picked(await serving(scene), step.group)!
    const peerId = await peerIdOf(picked(nodes, step.node)!)
    if (members.join() === peerId) return skipped
    await scene.cluster.run(
      step,
      'cluster',
      'groups',
      'move',
      group,
      members.includes(peerId) ? '--from' : '--to',
      peerId,
    )
  }),

  raiseRules: operation('change', 1, {}, async (scene) => {
    if ((await rulesOf(scene)) >= rulesVersionMax) return skipped
    await eventually(() => scene.cluster.command('cluster', 'rules', String(rulesVersionMax), '--yes'))
  }),

  /** One node or all of them crash and start again. */
  restart: operation('alone', 3, { node: oneOf(undefined, 0, 1, 2) }, async ({ cluster }, { node }) => {
    await cluster.stop('crash', node === undefined ? undefined : [picked(await cluster.nodes(), node)!])
    await cluster.start()
  }),

  /**
   * Other work fills a pack of the trail. Everything before it then leaves the edge of the next snapshot, so a new replica has
   * to fetch it.
   */
  traffic: operation('alone', 3, {}, async (scene) => {
    const notes = (await scene.handle('admin')).kv('notes')
    for (let leaves = 0; leaves < 256; leaves++) await notes.put('busy', leaves)
  }),

  /** Longer than a client trusts its registry, and than the replicas of ended groups stay. */
  idle: operation('alone', 1, {}, ({ cluster }) => sleep(cluster.host.isVirtual ? 75_000 : 5000)),

  /** All machines sleep: past the shorter expiry, or past the longer one and the life of idempotency keys. */
  wait: operation('alone', 3, { hours: oneOf(2, 2, 9 * 24) }, async (scene, { hours }) => {
    const { cluster, model } = scene
    if (!cluster.host.isVirtual) await cluster.stop()
    cluster.host.jump(hours * hourMs)
    model.wait(hours)
    await cluster.start()
    await sleep(5000)
  }),

  failOnce: operation(
    'write',
    4,
    { call: oneOf('envelope', 'propose', ...failingCalls), failure: oneOf(...failures) },
    (scene, step) => Promise.resolve(scene.cluster.wire.failOnce(step.call, step.failure)),
  ),
}

export async function groupsOn({ cluster, history }: Scene): Taken {
  if (history.hasGroups) return skipped
  history.hasGroups = true
  await eventually(() => cluster.command('cluster', 'groups', 'on', '--members-min', '1', '--yes'))
  await cluster.command('cluster', 'groups', 'pause')
}

/** Splits a namespace before the stored keys that begin with `prefix`. */
export async function splitWithin(scene: Scene, namespace: string, prefix: Uint8Array): Taken {
  await groupsOn(scene)
  const at = Buffer.concat([Buffer.from(`${namespace}\0`), prefix])
  const holder = (await serving(scene)).findLast(({ from }) => at.compare(from.subarray(0, at.length)) >= 0)!
  if (at.equals(holder.from.subarray(0, at.length))) return skipped
  scene.history.hasSplit = true
  await scene.cluster.command(
    'cluster',
    'groups',
    'split',
    holder.group,
    '--at',
    namespace,
    '--partition-id',
    toHex(prefix),
  )
}

export async function rulesOf(scene: Scene): Promise<number> {
  return (await (await scene.handle('admin')).view.refresh()).registry.rulesVersion
}

/** The groups that have data, in the order of their ranges. */
export async function serving(scene: Scene): Promise<GroupInfo[]> {
  const groups = await listGroups(await scene.handle('admin'))
  return groups.filter(({ successors }) => successors.length === 0).sort((a, b) => Buffer.compare(a.from, b.from))
}
