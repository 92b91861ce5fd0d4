/** A rescue loses nothing that a survivor holds, and a restore to a point in time loses exactly the later writes. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { sleep } from '../world/sleep.ts'
import { backUp, restore, stopAll } from './backups.ts'
import { erasing } from './erasing.ts'
import { writes } from './writes.ts'
import { endWatches } from './following.ts'
import { killedAfter, oneOf, operation, picked, skipped } from './operation.ts'

export const rescues = {
  rescue: operation(
    'alone',
    3,
    { node: oneOf(0, 1, 2), survivors: oneOf('one', 'most'), killedAfter },
    async (scene, step) => {
      const { cluster, model, history, kept } = scene
      const nodes = await cluster.nodes()
      const chosen = nodes[step.node % nodes.length]!
      const isAlone = nodes.length === 1 || (step.survivors === 'one' && nodes.length <= 3)
      const survivors = nodes.filter((node) => (node === chosen) === isAlone)
      await endWatches(scene)
      await scene.close()
      // A majority has every acknowledged write at once. A single follower needs a moment.
      if (isAlone && nodes.length > 1) await sleep(5_000)
      await cluster.stop('crash')
      for (const { directory } of nodes.filter((node) => !survivors.includes(node)))
        rmSync(directory, { recursive: true })
      const path = join(scene.folder, `rescued-${scene.next()}`)
      await cluster.command('backup', path, ...survivors.flatMap(({ number }) => ['--node', String(number)]))
      await restore(scene, step, { path, model: model.backup(), history: { ...history } })
      kept.restoredFrom = path
      // The older backups could no longer learn every later erasure, because most of the nodes are gone.
      kept.backups = []
    },
  ),

  /** Goes back to the time of an earlier backup, with a new one. */
  restoreUntil: operation('alone', 3, { older: oneOf(0, 0, 1), killedAfter }, async (scene, step) => {
    const { kept, history } = scene
    if (kept.backups.at(-1)?.history.restores !== history.restores) {
      await backUp(scene)
      await writes.put.run(scene, { by: 'veteran', namespace: 'people', name: 'ada' } as never)
      await erasing.eraseSubject.run(scene, { by: 'admin', subject: 'bob' })
    }
    const earlier = picked(
      kept.backups.filter((each) => each.history.restores === history.restores).slice(-2),
      step.older,
    )
    await backUp(scene)
    if (earlier?.time === undefined) return skipped
    await stopAll(scene)
    const { path } = kept.backups.at(-1)!
    await restore(scene, step, { ...earlier, path }, ['--until', new Date(earlier.time).toISOString()]).catch(
      (error: Error) => {
        // The manual asks for a backup of that time if retention or a rewrap has since removed what was needed then.
        if (!/ERR_BACKUP_WRAPS|should still keep it/.test(error.message)) throw error
        return restore(scene, {}, earlier)
      },
    )
  }),
}
