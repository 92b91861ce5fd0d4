/** Every node loses the same value, and the operator accepts that. The trail keeps the hole, and nothing else may be lost with it. */
import assert from 'node:assert/strict'
import { globSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ClusterLosses } from '../../../packages/cluster/src/losses.ts'
import { targetOf, type Command } from '../model.ts'
import type { Scene } from '../scene.ts'
import { hasBodyIn, zeroBodyAt } from '../world/packs.ts'
import { runningNodes } from '../world/running-nodes.ts'
import { eventually, sleep } from '../world/sleep.ts'
import { erasing } from './erasing.ts'
import { kvNamespaces, logNamespaces, oneOf, operation, picked } from './operation.ts'
import { isOwed } from './reads.ts'
import { writes } from './writes.ts'

interface Loss {
  readonly namespace: string
  /** Picks a value that an earlier step has written, which must be alone in its leaf. Default: a new value, which no backup has. */
  readonly written?: number | undefined
  /** The application does not write a lost name again, so each read of that name fails until a restore. */
  readonly staysLive?: boolean | undefined
}

export const lostValues = {
  loseValue: operation<Loss>(
    'alone',
    1,
    { namespace: oneOf(...kvNamespaces, ...logNamespaces) },
    async (scene, step) => {
      const { cluster, model } = scene
      const victim = await chooseVictim(scene, step)
      // Followers and watches get the value meanwhile.
      await sleep(3000)
      const nodes = runningNodes()
      await cluster.stop()
      for (const { dataDirectory: cwd, configFile } of nodes) {
        // A fast restore has named its sources as a seed, from which the node would repair the value.
        writeFileSync(configFile, readFileSync(configFile, 'utf8').replace(/^seed = .*$/m, ''))
        zeroBodyAt(cwd, victim.position)
        // This is the manual's way to have the trails checked at once. A scrubber would begin after a minute.
        for (const name of globSync('{,groups/*/}trail*/trail-open', { cwd })) rmSync(join(cwd, name))
      }
      await cluster.start()
      victim.isLost = true
      const { text } = await cluster.attempt('cluster', 'losses')
      const [, names] = /accept-loss ([\w ]+)/.exec(text) ?? assert.fail(`a lost value is not named: ${text}`)
      await cluster.command('cluster', 'accept-loss', ...names!.split(' '))
      await checkLosses(scene)
      if (model.get(victim) !== victim || step.staysLive === true) return
      const target = { ...targetOf(victim), by: 'admin' } as never
      // The manual says so, because a write to a namespace with indexes reads the old value.
      if (model.stored.indexes.some(({ namespace }) => namespace === victim.namespace))
        await erasing.erase.run(scene, target)
      await writes.put.run(scene, target)
    },
  ),
}

async function chooseVictim(scene: Scene, { namespace, written }: Loss): Promise<Command> {
  const { commands } = scene.model.stored
  const owed = commands.filter((each) => each.namespace === namespace && each.op !== 'delete' && isOwed(each))
  if (written !== undefined && owed.length > 0) return picked(owed, written)!
  const { run } = logNamespaces.some((each) => each === namespace) ? writes.append : writes.put
  await run(scene, { by: 'admin', namespace, name: 'lost' } as never)
  return commands.at(-1)!
}

/** The nodes name each hole of the model as accepted, and no other value. They may still name a hole that was erased or has expired. */
export async function checkLosses({ cluster, model, shelf }: Scene): Promise<void> {
  const { losses } = await cluster.command<ClusterLosses>('cluster', 'losses')
  const named = new Set(losses.flatMap(({ origin, positions }) => positions.map((each) => `${origin}#${each}`)))
  for (const { position, isLost, isErased, mayBeDropped } of model.stored.commands)
    if (isLost && (isErased || mayBeDropped)) named.delete(position)
  // A former member of a restored group may keep the leaves that the restore has left out, until its scrubber passes them.
  for (const former of shelf.formerLosses)
    if (!model.stored.commands.some(({ position }) => position === former)) named.delete(former)
  assert.deepEqual([...named].sort(), model.holes().sort(), 'the accepted losses')
}

/**
 * A new member may get a lost value from the write-ahead log of its leader, and the node of a restored group from the backup. The
 * manual says that the other nodes take such a copy during `cluster losses`, so the value must then be back everywhere.
 */
export async function takeReturnedValues(scene: Scene): Promise<void> {
  const { cluster, model, shelf } = scene
  // The seed of a node may still name the sources of an earlier restore.
  await cluster.attempt('cluster', 'losses')
  const folders = runningNodes().map(({ dataDirectory }) => dataDirectory)
  const returned = model.stored.commands.filter(
    ({ isLost, position }) => (isLost || shelf.formerLosses.has(position)) && hasBodyIn(folders, position),
  )
  if (returned.length === 0) return
  for (const command of returned) command.isLost = false
  await eventually(() => checkLosses(scene))
}

/** The options with which an audit, or the test of a backup, continues past the holes. */
export const acceptLossOptions = ({ model }: Scene): string[] =>
  model.acceptedLosses().flatMap((position) => ['--accept-loss', position])
