/** A rescue loses nothing that a survivor holds, and a restore to a point in time loses exactly the later writes. */
import { cpSync, globSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { peerIdOf, type NodeFiles } from '@cipherlog/cluster'
import type { Scene } from '../scene.ts'
import { sleep } from '../world/sleep.ts'
import { backUp, forceFor, restore, stopAll } from './backups.ts'
import { speed, untilHistoryIsWhole } from './bases.ts'
import { serving } from './cluster.ts'
import { follow, rot } from './followed-backups.ts'
import { flipInTurn } from './trail-damage.ts'
import { erasing } from './erasing.ts'
import { writes } from './writes.ts'
import { endWatches } from './following.ts'
import { killedAfter, oneOf, operation, pick, picked, skipped } from './operation.ts'

export const rescues = {
  rescue: operation(
    'alone',
    3,
    {
      node: oneOf(0, 1, 2),
      survivors: oneOf('one', 'most'),
      /** The restore takes a backup that is made of the survivors, the survivors themselves, or those and both kinds of backup. */
      from: oneOf(undefined, undefined, 'nodes', 'damaged mix'),
      at: pick,
      killedAfter,
      ...speed,
    },
    async (scene, step) => {
      const { cluster, model, history, kept } = scene
      const isMix = step.from === 'damaged mix'
      // Only a backup has bases.
      const needsBackup = isMix || step.fast === true
      if (needsBackup && kept.backups.at(-1)?.history.restores !== history.restores) await backUp(scene)
      const backups = [...(needsBackup ? [kept.backups.at(-1)!.path] : []), ...(isMix ? [await follow(scene)] : [])]
      const nodes = await cluster.nodes()
      const chosen = nodes[step.node % nodes.length]!
      const isAlone = nodes.length === 1 || (step.survivors === 'one' && nodes.length <= 3)
      const survivors = nodes.filter((node) => (node === chosen) === isAlone)
      // A restored group can have a single member, and no rescue brings back what no survivor holds.
      const peerIds = await Promise.all(nodes.map(peerIdOf))
      for (const { members } of await serving(scene)) {
        const holders = nodes.filter((_, i) => members.includes(peerIds[i]!))
        if (!holders.some((node) => survivors.includes(node))) survivors.push(...holders.slice(0, 1))
      }
      await endWatches(scene)
      await scene.close()
      // A majority has every acknowledged write at once. A single follower needs a moment.
      if (isAlone && nodes.length > 1) await sleep(5_000)
      await cluster.stop('crash')
      for (const { directory } of nodes.filter((node) => !survivors.includes(node)))
        rmSync(directory, { recursive: true })
      if (isMix) damageAll(survivors, backups, step.at ?? 0)
      let sources = survivors.map(({ number }) => String(number))
      if (step.from === undefined) {
        const path = join(scene.folder, `rescued-${scene.next()}`)
        const options = [...sources.flatMap((number) => ['--node', number]), ...forceFor({ model: model.backup() })]
        await cluster.command('backup', path, ...options)
        sources = [path]
      } else if (step.killedAfter !== undefined) {
        // A restore moves the numbered nodes away, so only disks that are mounted elsewhere have the same names in a second run.
        sources = survivors.map(({ directory }) => {
          const path = join(scene.folder, `rescued-${scene.next()}`)
          cpSync(directory, path, { recursive: true })
          return path
        })
      }
      await restore(scene, step, { path: [...sources, ...backups], model: model.backup(), history: { ...history } })
      if (isMix) await deleteSources(scene)
      // The older backups could no longer learn every later erasure, because most of the nodes are gone.
      kept.backups = []
    },
  ),

  /** Goes back to the time of an earlier backup, with a new one. */
  restoreUntil: operation('alone', 3, { older: oneOf(0, 0, 1), killedAfter, ...speed }, async (scene, step) => {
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
    const until = ['--until', new Date(earlier.time).toISOString()]
    await restore(scene, step, { ...earlier, path: join(scene.folder, 'backups') }, until)
  }),
}

/** Every pack that two sources have is damaged in each of them, in different leaves. Both backups also lose a record and wraps. */
function damageAll(nodes: readonly NodeFiles[], backups: readonly string[], at: number): void {
  const pattern = '{trail,trail-*,groups/*/trail}/tile/{body,bundle}/[0-9][0-9][0-9]'
  const files = [...nodes.map(({ dataDirectory }) => dataDirectory), ...backups].flatMap((cwd) =>
    globSync(pattern, { cwd }).map((name) => ({ name, path: join(cwd, name) })),
  )
  for (const copies of Map.groupBy(files, ({ name }) => name).values())
    flipInTurn(
      copies.map(({ path }) => path),
      at,
    )
  for (const [i, backup] of backups.entries())
    for (const part of ['records', 'wraps'] as const) rot(backup, part, at + i)
}

/** The restored cluster needs none of them. */
async function deleteSources(scene: Scene): Promise<void> {
  await untilHistoryIsWhole(scene)
  const sources = globSync(['backups', 'followed', 'rescued-*', 'cluster/nodes.*'], { cwd: scene.folder })
  for (const name of sources) rmSync(join(scene.folder, name), { recursive: true })
}
