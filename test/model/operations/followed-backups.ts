/** One folder follows the cluster through the whole run. It has every write, and no erased byte. */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { restore, stopAll } from './backups.ts'
import { searchErased } from './erasing.ts'
import { killedAfter, oneOf, operation } from './operation.ts'

export const followedBackups = {
  followBackup: operation(
    'alone',
    5,
    { history: oneOf(undefined, '0s', '0s', '1h'), restores: oneOf(false, false, true), killedAfter },
    async (scene, step) => {
      const { cluster, model, history, kept } = scene
      const path = join(scene.folder, 'followed')
      const options = step.history === undefined ? [] : ['--history', step.history]
      await cluster.run(step, 'backup', path, '--follow', '--once', ...options)
      // The manual says that no erasure reaches a copy from before a restore.
      for (const name of readdirSync(path))
        if (/^(trail|groups|envelopes)/.test(name)) searchErased(scene, join(path, name))
      if (!step.restores) return
      await stopAll(scene)
      // The older backups could no longer learn of later erasures, because the nodes are lost.
      kept.backups = [{ path, model: model.backup(), history: { ...history } }]
      await restore(scene, { survives: 'nothing' })
      kept.restoredFrom = path
      kept.backups = []
    },
  ),
}
