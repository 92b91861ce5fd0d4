/** One folder follows the cluster through the whole run. It has every write, and no erased byte, and it repairs itself. */
import { existsSync, globSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Scene } from '../scene.ts'
import type { Interruption } from '../world/cluster.ts'
import { restore, stopAll } from './backups.ts'
import { flipped, speed, untilHistoryIsWhole } from './bases.ts'
import { searchErased } from './erasing.ts'
import { acceptLossOptions } from './lost-values.ts'
import { killedAfter, oneOf, operation, pick, picked } from './operation.ts'

const trails = '{trail,trail-*,groups/*/trail}/tile'
const parts = {
  bodies: `${trails}/body/*`,
  signed: `${trails}/bundle/*`,
  records: `${trails}/entries/**`,
  hashes: `${trails}/0/**`,
  wraps: 'envelopes/*',
}
export type Part = keyof typeof parts

/** The manual says that each run reads this many tiles again. */
const tilesPerRun = 16

export const followedBackups = {
  followBackup: operation(
    'alone',
    5,
    {
      history: oneOf(undefined, '0s', '0s', '1h'),
      restores: oneOf(false, false, true),
      rots: oneOf<Part | undefined>(...(Object.keys(parts) as Part[]), ...Array.from({ length: 5 }, () => undefined)),
      at: pick,
      killedAfter,
      ...speed,
    },
    async (scene, step) => {
      const { cluster, model, history, kept } = scene
      const path = join(scene.folder, 'followed')
      if (step.rots !== undefined) {
        if (!existsSync(path)) await follow(scene, { history: step.history })
        await untilHistoryIsWhole(scene)
        rot(path, step.rots, step.at ?? 0)
      }
      await follow(scene, step)
      if (step.rots !== undefined) {
        const tiles = globSync(parts.signed, { cwd: path }).length
        for (let read = tilesPerRun; read < tiles; read += tilesPerRun) await follow(scene, { history: step.history })
        await cluster.command('backup', 'test', path, ...acceptLossOptions(scene))
      }
      if (!step.restores) return
      await stopAll(scene)
      // The older backups could no longer learn of later erasures, because the nodes are lost.
      kept.backups = [{ path, model: model.backup(), history: { ...history } }]
      await restore(scene, { survives: 'nothing', fast: step.fast, altered: step.altered })
      kept.backups = []
    },
  ),
}

/** Lets the followed folder catch up. @returns its path. */
export async function follow(
  scene: Scene,
  step: Interruption & { readonly history?: string | undefined } = {},
): Promise<string> {
  const path = join(scene.folder, 'followed')
  await untilHistoryIsWhole(scene)
  const options = step.history === undefined ? [] : ['--history', step.history]
  await scene.cluster.run(step, 'backup', path, '--follow', '--once', ...options)
  // The manual says that no erasure reaches a copy from before a restore.
  for (const name of readdirSync(path))
    if (/^(trail|groups|envelopes|bases)/.test(name)) searchErased(scene, join(path, name))
  return path
}

/** Flips a bit in one file of a backup. */
export function rot(backup: string, part: Part, at: number): void {
  const files = globSync(parts[part], { cwd: backup })
    .sort()
    .map((name) => join(backup, name))
    .filter((path) => statSync(path).isFile() && statSync(path).size > 0)
  const path = picked(files, at)
  if (path === undefined) return
  const bytes = readFileSync(path)
  writeFileSync(path, flipped(bytes, Math.floor((bytes.length * (9 - (at % 9))) / 10)))
}
