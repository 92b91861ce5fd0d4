/** The steps of a history that fill the operator's shelf, or damage it. */
import assert from 'node:assert/strict'
import { existsSync, realpathSync } from 'node:fs'
import { join } from 'node:path'
import type { Command } from '../model.ts'
import { takeSnapshots } from '../operations/bases.ts'
import { rulesOf } from '../operations/cluster.ts'
import { erasing } from '../operations/erasing.ts'
import { picked, skipped, type Taken } from '../operations/operation.ts'
import { writes } from '../operations/writes.ts'
import type { Scene } from '../scene.ts'
import { betweenBackupRequests } from '../world/backup-requests.ts'
import { isZeroedIn, zeroBodyAt } from '../world/packs.ts'
import { sleep } from '../world/sleep.ts'
import { holdingOf, type Source } from './prediction.ts'

export interface Nightly {
  /** People leave during the backup: one whenever it turns from a plan to the bodies, or one at every so many requests. */
  readonly erases?: 'before bodies' | number | undefined
  /** The logs take snapshots first, so that the backup has bases. */
  readonly hasBases?: boolean | undefined
}

const keep = 2
/** The erasures must outlast the attempts of a backup that merely starts again. */
const leaversMax = 6
/** A request of a backup that waits much longer fails. */
const overwriteMsMax = 8000

export const seriesOf = ({ folder }: Scene): string => join(folder, 'series')

/** Adds a backup to the series. It must succeed, also beside erasures and with accepted holes. */
export async function backUpSeries(scene: Scene, { erases, hasBases }: Nightly): Promise<void> {
  const { cluster, model, shelf } = scene
  const leavers = erases === undefined ? [] : await signUp(scene)
  if (hasBases === true) await takeSnapshots(scene)
  // The backup need not have the erasures that come while it runs.
  const state = model.backup()
  const { text } = await besideErasures(scene, erases, leavers, () =>
    cluster.run({}, 'backup', seriesOf(scene), '--keep', String(keep)),
  )
  // Pruning may remove the older backups, so the new one must take over each value that only they have.
  const isShelved = (position: string) => shelf.backups.some((each) => holdingOf(each, position) === 'intact')
  const lacks = new Set(model.acceptedLosses().filter((position) => !isShelved(position)))
  const hasHole = model.holes().some((position) => lacks.has(position))
  if (hasHole) assert.match(text, /--force/, 'a backup does not warn of its holes')
  const path = realpathSync(join(seriesOf(scene), 'latest'))
  const stillHas = (position: string) => !isZeroedIn([path], position)
  shelf.backups = shelf.backups.filter((each) => existsSync(each.path))
  shelf.backups.push({ path, state, lacks, stillHas, rules: await rulesOf(scene), history: { ...scene.history } })
  assert.ok(shelf.backups.length <= keep, 'a backup does not prune its series')
  shelf.count('backups with a hole', hasHole)
  shelf.count('backups beside erasures', model.erasures.length > state.erasureCount)
}

/** @param isNew - the operator begins another file, and keeps the old ones. */
export async function exportErasures(scene: Scene, { isNew }: { readonly isNew?: boolean }): Promise<void> {
  const { lists } = scene.shelf
  if (isNew === true || lists.length === 0) {
    const path = join(scene.folder, `erasures-${scene.next()}`)
    lists.push({ path, erasureCount: 0, restores: scene.history.restores })
  }
  await scene.cluster.command('erase', '--export', lists.at(-1)!.path)
  lists.at(-1)!.erasureCount = scene.model.erasures.length
}

/** The disk of the backups loses one value of the newest backup. */
export function rotBackup({ shelf }: Scene, { written }: { readonly written: number }): Taken {
  const backup = shelf.backups.at(-1)
  const intact = backup?.state.stored.commands.filter(
    ({ op, position, mayBeDropped }) => op !== 'delete' && !mayBeDropped && holdingOf(backup, position) === 'intact',
  )
  const victim = picked(intact ?? [], written)
  if (victim === undefined) return Promise.resolve(skipped)
  zeroBodyAt(backup!.path, victim.position)
  backup!.lacks.add(victim.position)
  return Promise.resolve()
}

/** The nodes as a source. They must stay stopped, and in their folders, while it is used. */
export async function nodesAsSource(scene: Scene): Promise<Source> {
  const folders = (await scene.cluster.nodes()).map(({ dataDirectory }) => dataDirectory)
  const stillHas = (position: string) => !isZeroedIn(folders, position)
  return { state: scene.model.backup(), lacks: new Set(scene.model.acceptedLosses()), stillHas }
}

/** Writes a value for each of some new people. Those with a subject are erased by it, and the others by their names. */
async function signUp(scene: Scene): Promise<Command[]> {
  for (let i = 0; i < leaversMax; i++) {
    const name = `leaver-${scene.next()}`
    if (i % 3 === 0) await writes.append.run(scene, { by: 'admin', namespace: 'events', subject: name } as never)
    else await writes.put.run(scene, { by: 'admin', namespace: 'people', name } as never)
  }
  return scene.model.stored.commands.slice(-leaversMax)
}

async function besideErasures<T>(
  scene: Scene,
  erases: Nightly['erases'],
  leavers: Command[],
  backUp: () => Promise<T>,
): Promise<T> {
  let [requests, hasNewPlan, running] = [0, false, Promise.resolve()]
  const folders = (await scene.cluster.nodes()).map(({ dataDirectory }) => dataDirectory)
  const erase = async ({ namespace, name, subject, position }: Command): Promise<void> => {
    if (subject === undefined) await erasing.erase.run(scene, { by: 'admin', namespace, name } as never)
    else await erasing.eraseSubject.run(scene, { by: 'admin', subject } as never)
    // The backup meets the erasure only once the nodes have overwritten the value.
    for (let ms = 0; ms < overwriteMsMax && !isZeroedIn(folders, position); ms += 250) await sleep(250)
  }
  const before = (url: string): Promise<void> => {
    const isFirstBody = hasNewPlan && url.includes('/tile/body/')
    hasNewPlan = url === '/backup' || (hasNewPlan && !isFirstBody)
    const isDue = typeof erases === 'number' ? ++requests % erases === 0 : isFirstBody
    const leaver = isDue ? leavers.shift() : undefined
    if (leaver !== undefined) running = running.then(() => erase(leaver)).catch(scene.fail)
    return running
  }
  return betweenBackupRequests(before, backUp).finally(() => running)
}
