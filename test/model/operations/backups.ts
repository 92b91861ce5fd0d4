/** Backups and restores. A restore loses later writes, but brings back no erased value and no revoked right unannounced. */
import assert from 'node:assert/strict'
import { existsSync, readdirSync, readFileSync, realpathSync, rmSync, truncateSync } from 'node:fs'
import { join } from 'node:path'
import { declarationsSince } from '@cipherlog/registry'
import { filesNamespace, permanentNamespace } from '../model.ts'
import type { KeptBackup, Scene } from '../scene.ts'
import type { Interruption } from '../world/cluster.ts'
import { followRestore } from './access.ts'
import { restoreFast, speed, untilHistoryIsWhole, type Speed } from './bases.ts'
import { cluster as changes } from './cluster.ts'
import { erasing } from './erasing.ts'
import { files } from './files.ts'
import { endWatches } from './following.ts'
import { killedAfter, oneOf, operation, picked, skipped } from './operation.ts'
import { erasePartition } from './partitions.ts'
import { checkRights, takeAwayAgain } from './rights.ts'
import { sleep } from '../world/sleep.ts'

/** What is left of the time after the backups: the old nodes, an exported list of erasures, or nothing. */
type Survivor = 'nodes' | 'list' | 'nothing'

/** The store of earlier replays that a backup finds. */
type Store = 'kept' | 'damaged' | 'none'

export const backups = {
  backup: operation(
    'alone',
    5,
    { killedAfter, store: oneOf<Store>('kept', 'kept', 'kept', 'damaged', 'none') },
    backUp,
  ),

  restore: operation(
    'alone',
    4,
    {
      older: oneOf(0, 0, 1, 2),
      survives: oneOf<Survivor>('nodes', 'nodes', 'list', 'nothing'),
      counted: oneOf(false, true),
      killedAfter,
      ...speed,
    },
    async (scene, step) => {
      if (scene.kept.backups.length === 0) return backUp(scene).then(() => skipped)
      await stopAll(scene)
      await restore(scene, step)
    },
  ),
}

export async function backUp(scene: Scene, step: Interruption & { readonly store?: Store } = {}): Promise<void> {
  const { kept } = scene
  await untilHistoryIsWhole(scene)
  const folder = join(scene.folder, 'backups')
  const store = join(scene.folder, 'replay-store')
  const database = join(store, 'kept')
  if (step.store === 'damaged' && existsSync(database)) {
    for (const name of readdirSync(database)) if (/\.(ldb|log)$/.test(name)) truncateSync(join(database, name), 100)
  }
  await scene.cluster.run(step, 'backup', folder, '--keep', '3', ...(step.store === 'none' ? [] : ['--store', store]))
  const manifests = readdirSync(folder)
    .filter((name) => name.endsWith('Z'))
    .sort()
    .slice(-3)
    .map((name) => JSON.parse(readFileSync(join(folder, name, 'backup.json'), 'utf8')) as { checked: string })
  assert.ok(
    manifests.some(({ checked }) => checked === 'restore'),
    'none of the newest backups was fully checked',
  )
  kept.backups = kept.backups.filter(({ path }) => existsSync(path))
  const path = realpathSync(join(folder, 'latest'))
  // No write shares the millisecond of this time.
  const time = await sleep(5).then(() => Date.now())
  await sleep(5)
  kept.backups.push({ path, time, model: scene.model.backup(), history: { ...scene.history } })
}

/** Ends the programs, and then the nodes. */
export async function stopAll(scene: Scene): Promise<void> {
  await endWatches(scene)
  await scene.close()
  await scene.cluster.stop()
}

/** Continues from the newest backup, or an older one. The nodes must be stopped. */
export async function restore(
  scene: Scene,
  step: Interruption &
    Speed & { readonly older?: number; readonly survives?: Survivor; readonly counted?: boolean } = {},
  backup: Omit<KeptBackup, 'path'> & { readonly path: string | readonly string[] } = picked(
    scene.kept.backups,
    step.older ?? 0,
  )!,
  further: readonly string[] = [],
): Promise<void> {
  const { cluster, history, kept, model } = scene
  const { survives = 'nodes' } = step
  const list = join(scene.folder, `erasures-${scene.next()}`)
  if (survives === 'list') await cluster.command('erase', '--export', list)
  if (survives !== 'nodes') loseAllNodes(scene)
  const options = [
    '--nodes',
    String(cluster.shape.nodes),
    ...(survives === 'list' ? ['--erasures', list] : []),
    '--yes',
    // The first restores of earlier releases have numbers that groups have too.
    ...(step.counted === true && history.restores === 0 && step.killedAfter === undefined ? ['--generation', '1'] : []),
    ...further,
    ...forceFor(backup),
  ]
  const sources = [backup.path].flat()
  kept.isCopyingHistory = false
  const text =
    step.fast === true
      ? await restoreFast(scene, step, sources, options)
      : (await cluster.run(step, 'restore', ...sources, ...options)).text
  const isKnown = survives !== 'nothing' && backup.history.restores === history.restores
  const lengthened = [...model.stored.retention].filter(
    ([namespace, hours]) => isKnown && hours > (backup.model.stored.retention.get(namespace) ?? Infinity),
  )
  const { isDeclared } = model.stored
  const term = model.stored.permanent?.hours
  model.restore(backup.model)
  // The next generation may use the positions of a generation that was given up.
  if (backup.history.restores < history.restores) kept.readers.clear()
  Object.assign(history, backup.history, { restores: history.restores + 1 })
  forgetGeneration(scene)
  await cluster.start()
  const { registry } = (await scene.handle('veteran')).view.current
  for (const [namespace, hours] of lengthened) {
    const keepMs = registry.namespace(namespace)!.retention?.keepMs ?? Infinity
    assert.ok(keepMs >= hours * 3_600_000, 'a restore undoes a longer retention')
    model.setRetention(namespace, hours)
  }
  if (isKnown && registry.rulesVersion >= declarationsSince) model.stored.isDeclared = isDeclared
  assert.equal(registry.declarationOf('events')?.expiry ?? false, model.stored.isDeclared, 'the restored declaration')
  if (model.stored.permanent !== undefined) {
    const hours = registry.namespace(permanentNamespace)!.permanentMs! / 3_600_000
    assert.ok(
      hours >= (isKnown ? term! : model.stored.permanent.hours),
      'a restore shortens the term of a permanent log',
    )
    model.stored.permanent.hours = hours
  }
  if (survives === 'nothing') await repeatAnnounced(scene, kept.backups.at(-1)!, text)
  await checkRights(scene)
  // A backup from before the kit does not know it, so the manual says to make the kit again.
  if (scene.safe.kit !== undefined && !history.hasKit) await cluster.command('kit', 'create', scene.safe.kit)
  history.hasKit = scene.safe.kit !== undefined
  await followRestore(scene, text)
}

/** The manifest of a backup is not signed, so each restore must accept its holes again. */
export function forceFor({ model }: Pick<KeptBackup, 'model'>): string[] {
  return model.stored.commands.some(({ isLost }) => isLost) ? ['--force'] : []
}

/** These belong to the handles and nodes of logs that have ended. */
export function forgetGeneration({ kept }: Scene): void {
  kept.writes.clear()
  kept.erasures.length = 0
  kept.erasedBytes.clear()
}

/** No file knows what was erased or revoked after the newest backup. The command must say so, and the operator repeats it. */
export async function repeatAnnounced(scene: Scene, newest: KeptBackup, output: string): Promise<void> {
  const erasures = scene.model.erasures.slice(newest.model.erasureCount)
  const revocations = scene.model.revocations.slice(newest.model.revocationCount)
  if (erasures.length + revocations.length === 0) return
  assert.match(output, /may have returned/, 'a restore does not announce what it could not repeat')
  for (const revocation of revocations) await takeAwayAgain(scene, revocation, output)
  await eraseAgain(scene, erasures)
}

export async function eraseAgain(scene: Scene, erasures: Scene['model']['erasures']): Promise<void> {
  const { view } = await scene.handle('admin')
  for (const what of erasures) {
    if (typeof what === 'string') await erasing.eraseSubject.run(scene, { by: 'admin', subject: what as never })
    else if ('namespaces' in what) {
      // The backup may be older than the rules that the erasure needs.
      await changes.raiseRules.run(scene, {})
      await erasePartition(scene, { ...what, by: 'admin' })
    } else if (what.namespace === filesNamespace)
      await files.removeFile.run(scene, { ...what, by: 'admin', erases: true } as never)
    else if (view.current.registry.namespace(what.namespace) !== undefined) {
      await erasing.erase.run(scene, { ...what, by: 'admin' } as never)
    }
  }
}

export function loseAllNodes({ cluster: { directory } }: Scene): void {
  for (const name of readdirSync(directory)) {
    if (/^(nodes(\.\d+)?|former-erasures\.\d+)$/.test(name)) rmSync(join(directory, name), { recursive: true })
  }
}
