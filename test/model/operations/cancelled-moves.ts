/** Moves that an operator cancels. If the command ends with 0, the group has its old members; otherwise its advice restores them. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { peerIdOf } from '@cipherlog/cluster'
import { toHex } from '@cipherlog/core'
import { eventually, sleep } from '../world/sleep.ts'
import { groupsOn, serving } from './cluster.ts'
import { killedAfter, oneOf, operation, pick, picked, skipped } from './operation.ts'

export const cancelledMoves = {
  /** A move to a node that is down cannot finish. One to a node that runs races with the command. */
  cancelMove: operation(
    'alone',
    2,
    { group: pick, node: pick, isDown: oneOf(false, true), killedAfter },
    async (scene, step) => {
      const { cluster } = scene
      const nodes = await cluster.nodes()
      if (nodes.length < 3) return skipped
      await groupsOn(scene)
      const { group, members: first } = picked(await serving(scene), step.group)!
      const node = picked(nodes, step.node)!
      const peerId = await peerIdOf(node)
      if (first.join() === peerId) return skipped
      const groups = (...words: string[]) => cluster.command('cluster', 'groups', ...words)
      if (first.includes(peerId)) await groups('move', group, '--from', peerId)
      if (step.isDown) await cluster.stop('crash', [node])

      const { view } = await scene.handle('admin')
      const entry = async () => (await view.logs.renew()).entries.find((each) => toHex(each.group) === group)!
      let hasEnded = false
      const moving = Promise.allSettled([groups('move', group, '--to', peerId, '--force')]).finally(() => {
        hasEnded = true
      })
      while (!hasEnded && (await entry()).order === undefined) await sleep(20)
      const [cancelled] = await Promise.allSettled([cluster.run(step, 'cluster', 'groups', 'cancel', group)])
      const [moved] = await moving
      if (cancelled.status === 'rejected') {
        const moveBack = /too late.*?groups (move \w+ --from \w+)/.exec(String(cancelled.reason))?.[1]
        if (moveBack === undefined || step.isDown || moved.status === 'rejected') throw cancelled.reason
        await groups(...moveBack.split(' '))
      } else {
        assert.equal(moved.status, 'rejected', 'the command of a cancelled move')
        await cluster.start()
        const copy = join(node.dataDirectory, 'groups', group, 'snapshots')
        const checkCopy = async () => assert.ok(!existsSync(copy), 'the node of a cancelled move keeps its copy')
        await (step.isDown ? eventually(checkCopy) : checkCopy())
      }
      const members = (await entry()).members.members.map((member) => toHex(member.peerId))
      assert.deepEqual(members.sort(), first.filter((each) => each !== peerId).sort(), 'the members after a rollback')
    },
  ),
}
