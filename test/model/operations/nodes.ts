/**
 * Nodes that join, leave or lose their disks. When a command has ended with 0, the cluster must at once bear as many failures as
 * the manual promises: fewer than half of the nodes, and of the members that the operator has given each group.
 */
import assert from 'node:assert/strict'
import { globSync, rmSync } from 'node:fs'
import { peerIdOf, type NodeFiles } from '@cipherlog/cluster'
import { join } from 'node:path'
import { whileStopped } from '../../../packages/cluster/src/processes/while-stopped.ts'
import type { Scene } from '../scene.ts'
import type { Interruption } from '../world/cluster.ts'
import { eventually } from '../world/sleep.ts'
import { backUp, eraseAgain, forgetGeneration } from './backups.ts'
import { groupsOn, serving } from './cluster.ts'
import { erasing } from './erasing.ts'
import { endWatches } from './following.ts'
import { killedAfter, oneOf, operation, pick, picked, skipped } from './operation.ts'
import { repairIndexes } from './indexes.ts'
import { checkValues } from './reads.ts'
import { writeEverywhere } from './writes.ts'

/** More nodes would only make runs longer. */
const nodesMax = 5

export const nodes = {
  addNode: operation('alone', 3, { killedAfter, fails: pick }, async (scene, step) => {
    if ((await scene.cluster.nodes()).length >= nodesMax - 1) return skipped
    const membersMin = await smallestGroup(scene)
    await scene.cluster.run(step, 'cluster', 'add')
    await checkTolerance(scene, membersMin, step.fails)
  }),

  /** The manual's way to rotate the keys of nodes, and to recover from a lost disk. */
  replaceNode: operation(
    'alone',
    5,
    {
      node: pick,
      times: oneOf(1, 1, 2),
      losesDisk: oneOf(false, true),
      isPlacing: oneOf(false, true),
      killedAfter,
      fails: pick,
    },
    async (scene, step) => {
      const { cluster } = scene
      const all = await cluster.nodes()
      const membersMin = await smallestGroup(scene)
      const isSafe = Math.min(all.length, membersMin) >= 3
      const isPlacing = step.isPlacing && scene.history.hasGroups
      if (isPlacing) await place(scene, 'resume', Math.min(membersMin, all.length))
      for (let i = 0; i < step.times; i++) {
        const node = picked(all, step.node + i)!
        if (step.losesDisk && isSafe) await loseDisk(scene, node)
        await replace(scene, node, step).catch((error: unknown) => {
          if (isSafe || !String(error).includes('ERR_MEMBERSHIP_')) throw error
        })
      }
      if (isPlacing) await place(scene, 'pause', 1)
      await checkTolerance(scene, membersMin, step.fails)
    },
  ),

  /** The node first leaves its groups, as the manual says. Another node takes its place where there is one. */
  removeNode: operation('alone', 3, { node: pick, killedAfter, fails: pick }, async (scene, step) => {
    const { cluster } = scene
    const peerIds = await Promise.all((await cluster.nodes()).map(peerIdOf))
    if (peerIds.length === 1) return skipped
    const leaving = picked(peerIds, step.node)!
    for (const { group, members } of await serving(scene)) {
      const to = peerIds.filter((each) => !members.includes(each)).flatMap((each) => ['--to', each])
      if (members.includes(leaving)) await move(scene, group, '--from', leaving, ...to.slice(0, 2))
    }
    const membersMin = await smallestGroup(scene)
    await eventually(() =>
      cluster.command(
        'cluster',
        'transfer',
        peerIds.find((each) => each !== leaving)!,
      ),
    )
    await cluster.run(step, 'cluster', 'remove', leaving)
    await checkTolerance(scene, membersMin, step.fails)
  }),

  /** Later restores must still repeat the erasures and revocations that only these files had. */
  deleteFormer: operation('alone', 3, { killedAfter }, async (scene, step) => {
    const { cluster } = scene
    const former = () => globSync('nodes.*', { cwd: cluster.directory })
    if (former().length === 0) return skipped
    await cluster.run(step, 'cluster', 'delete-former', '--yes')
    assert.deepEqual(former(), [], 'the files of former nodes')
    await checkValues(scene, await scene.handle('fresh'))
  }),

  /** A node loses its disk, and with it a group loses its majority. An erasure may fall between the backup and the loss. */
  restoreGroup: operation(
    'alone',
    3,
    {
      group: pick,
      from: oneOf('backup', 'backup', 'node'),
      erases: oneOf(undefined, 'ada', 'ada', 'bob'),
      hasList: oneOf(false, true),
    },
    async (scene, step) => {
      const { cluster, kept } = scene
      const all = await cluster.nodes()
      if (all.length < 3) return skipped
      await groupsOn(scene)
      const { group, members } = picked(await serving(scene), step.group)!
      const [lost, survivor] = await keepOnly(scene, group, members, step.from === 'node' ? 2 : 1)
      const lostId = await peerIdOf(lost!)
      const affected = (await serving(scene)).filter((each) => each.members.length < 3 && each.members.includes(lostId))
      await backUp(scene)
      if (step.erases !== undefined) await erasing.eraseSubject.run(scene, { by: 'admin', subject: step.erases })
      // Only what a group has published survives it.
      await Promise.all(kept.erasures.slice(step.erases === undefined ? Infinity : -1).map((done) => done.receipt()))
      const list = join(scene.folder, `erasures-${scene.next()}`)
      if (step.hasList) await cluster.command('erase', '--export', list)
      const hasWitness = step.hasList || survivor !== undefined || (await serving(scene)).length > affected.length
      await endWatches(scene)
      await place(scene, 'resume', 1)
      await loseDisk(scene, lost!)
      let output = ''
      for (const each of affected) {
        const words = ['cluster', 'groups', 'restore', each.group, '--yes']
        const fromBackup = ['--backup', kept.backups.at(-1)!.path, ...(step.hasList ? ['--erasures', list] : [])]
        const others = all.filter(({ number }) => number !== lost!.number)
        await eventually(async () => {
          const { leaderId } = (await serving(scene)).find(({ group }) => group === each.group)!
          assert.equal(leaderId, undefined, 'the leader of a group without a majority')
        })
        if (survivor !== undefined && step.hasList && affected.length === 1)
          output += await restoreOnHost(scene, group, survivor, list)
        else if (each.group === group && survivor !== undefined)
          output += (await cluster.run({}, ...words, '--from', String(survivor.number))).text
        else output += await restoreOntoAny(scene, others, ...words, ...fromBackup)
      }
      scene.history.restores++
      forgetGeneration(scene)
      await replace(scene, lost!, {})
      await place(scene, 'pause', 1)
      wipeOldDisks(scene)
      // A write that a program still sends to the lost group may rightly end with an unknown outcome.
      for (const log of scene.handles) await log.view.logs.renew()
      if (step.erases !== undefined && !hasWitness) {
        assert.match(output, /may have returned/, 'the restore of a group does not announce what it could not repeat')
        await eraseAgain(scene, [step.erases])
      }
      await repairIndexes(scene, output)
      await checkValues(scene, await scene.handle('fresh'))
    },
  ),
}

/** The manual says to choose another node if placement was moving the lost group to the first. @returns the output. */
export async function restoreOntoAny(
  { cluster }: Scene,
  targets: readonly NodeFiles[],
  ...words: string[]
): Promise<string> {
  const onto = async ({ number }: NodeFiles) => (await cluster.run({}, ...words, '--to', String(number))).text
  return onto(targets[0]!).catch((error: unknown) => {
    if (targets.length === 1 || !String(error).includes('was being moved to this node')) throw error
    return onto(targets[1]!)
  })
}

/** The steps for a node on its own host, which has no cluster directory. @returns the output of the first. */
async function restoreOnHost(scene: Scene, group: string, node: NodeFiles, list: string): Promise<string> {
  const { cluster, folder } = scene
  const request = join(folder, `request-${scene.next()}`)
  const options = ['--from', node.directory, '--erasures', list, '--request', request, '--yes']
  const { text } = await whileStopped(node, () =>
    cluster.run({}, '--dir', node.directory, 'cluster', 'groups', 'restore', group, ...options),
  )
  await cluster.command('operators', 'sign', request, '--yes')
  await cluster.command('operators', 'submit', request)
  return text
}

function replace(scene: Scene, { number }: NodeFiles, step: Interruption): Promise<unknown> {
  return scene.cluster.run(step, 'cluster', 'replace', String(number))
}

function move({ cluster }: Scene, group: string, ...options: string[]): Promise<unknown> {
  return cluster.command('cluster', 'groups', 'move', group, ...options)
}

/** Automatic placement keeps as many members as the minimum demands, and no more. */
export async function place({ cluster }: Scene, command: 'pause' | 'resume', membersMin: number): Promise<void> {
  const steps = [['on', '--members-min', String(membersMin), '--yes'], [command]]
  for (const words of command === 'resume' ? steps : steps.toReversed())
    await cluster.command('cluster', 'groups', ...words)
}

/** No erasure reaches the files of a replica that was removed or replaced, so the manual says to delete them. */
export function wipeOldDisks({ cluster }: Scene): void {
  const cwd = join(cluster.directory, 'nodes')
  for (const path of globSync(['?'.repeat(32), '*/data.*'], { cwd })) rmSync(join(cwd, path), { recursive: true })
}

export async function loseDisk({ cluster }: Scene, node: NodeFiles): Promise<void> {
  await cluster.stop('crash', [node])
  rmSync(node.dataDirectory, { recursive: true })
}

/** Moves a group off all but `count` of its members. @returns the nodes that remain. */
export async function keepOnly(
  scene: Scene,
  group: string,
  members: readonly string[],
  count: number,
): Promise<NodeFiles[]> {
  const all = await scene.cluster.nodes()
  const peerIds = await Promise.all(all.map(peerIdOf))
  const present = all.filter((_, i) => members.includes(peerIds[i]!))
  for (const { number } of present.slice(count)) await move(scene, group, '--from', String(number))
  return present.slice(0, count)
}

/** The number of members of the smallest group, or Infinity in a cluster with one log. */
async function smallestGroup(scene: Scene): Promise<number> {
  return Math.min(...(await serving(scene)).map(({ members }) => members.length))
}

/** Crashes as many nodes as the cluster must bear. A new program then reads every value, and writes. */
async function checkTolerance(scene: Scene, membersMin: number, first: number): Promise<void> {
  const { cluster } = scene
  const all = await cluster.nodes()
  wipeOldDisks(scene)
  const failures = Math.floor((Math.min(all.length, membersMin) - 1) / 2)
  await cluster.stop(
    'crash',
    Array.from({ length: failures }, (_, i) => picked(all, first + i)!),
  )
  try {
    await checkValues(scene, await scene.handle('fresh'))
    await writeEverywhere(scene, 'fresh')
  } catch (cause) {
    if (cause instanceof assert.AssertionError) throw cause
    throw new Error(`The cluster does not bear the failure of ${failures} of ${all.length} nodes.`, { cause })
  }
  await cluster.start()
}
