/** The restores of a history. The model says beforehand what each one loses, and no warning excuses any other loss. */
import assert from 'node:assert/strict'
import { renameSync } from 'node:fs'
import { peerIdOf } from '@cipherlog/cluster'
import type { Erasure } from '../model.ts'
import { eraseAgain, forgetGeneration, loseAllNodes, stopAll } from '../operations/backups.ts'
import { untilHistoryIsWhole } from '../operations/bases.ts'
import { rulesOf, serving } from '../operations/cluster.ts'
import { checkRead } from '../operations/following.ts'
import { checkLosses, takeReturnedValues } from '../operations/lost-values.ts'
import { keepOnly, loseDisk, place, restoreOntoAny, wipeOldDisks } from '../operations/nodes.ts'
import { kvNamespaces, logNamespaces, picked, skipped, type Taken } from '../operations/operation.ts'
import { checkValues } from '../operations/reads.ts'
import type { Scene } from '../scene.ts'
import { eventually } from '../world/sleep.ts'
import { areListsSmall } from '../world/stand-in-lists.ts'
import { nodesAsSource, seriesOf } from './backing-up.ts'
import { holdingOf, loseMissing, type Prediction } from './prediction.ts'

/** The exported lists that the operator names. Default: none. */
type Lists = 'all' | 'oldest' | undefined

export interface ClusterRestore {
  /** The folder of the series, or one of its backups, counted from the newest. */
  readonly from: 'series' | number
  /** The old nodes are sources too, are merely left in the cluster directory, or are gone. */
  readonly oldNodes: 'named' | 'left' | 'lost'
  /** Goes back to the end of a step, counted from the last one before the end of the sources. */
  readonly until?: number | undefined
  readonly lists?: Lists
  readonly fast?: boolean | undefined
  /** The number of new nodes. Default: 1. */
  readonly nodes?: number | undefined
}

export interface GroupRestore {
  /** The group that has this namespace is lost. */
  readonly namespace: string
  readonly lists?: Lists
  /** The group has two members, and the backup goes to the one that is left. The lost node is replaced only after the reads. */
  readonly hasSurvivor?: boolean | undefined
}

/** A group start has room for at most this many names if the lists are small. */
const smallListNamesMax = 4
/** Older rules have no `settle` leaves. */
const settleRules = 6

export async function recoverCluster(scene: Scene, step: ClusterRestore): Taken {
  const { cluster, history, kept, model, shelf } = scene
  const newest = shelf.backups.at(-1)
  if (newest === undefined) return skipped
  const chosen = step.from === 'series' ? newest : picked(shelf.backups, step.from)!
  // The older backups of the series fill the gaps of the chosen one.
  const backups = shelf.backups.slice(0, shelf.backups.indexOf(chosen) + 1)
  const hasNodes = step.oldNodes === 'named'
  const end = hasNodes ? { state: model.backup(), history: { ...history } } : chosen
  // The manual allows only a time that the sources cover, so a later write must be among them.
  const covered = shelf.moments.filter(
    ({ state }) =>
      end.history.restores === history.restores && state.stored.commands.length < end.state.stored.commands.length,
  )
  const moment = step.until === undefined ? undefined : picked(covered, step.until)
  const target = moment ?? end
  const mayRefuseOverflow = areListsSmall() && (hasNodes ? await rulesOf(scene) : chosen.rules) < settleRules
  const lists = listsOf(scene, step.lists)
  const known = step.oldNodes === 'lost' ? Math.max(newest.state.erasureCount, lists.erasureCount) : Infinity
  await stopAll(scene)
  const numbers = hasNodes ? (await cluster.nodes()).map(({ number }) => String(number)) : []
  const sources = hasNodes ? [...backups, await nodesAsSource(scene)] : backups
  if (step.oldNodes === 'lost') loseAllNodes(scene)

  model.restore(target.state)
  const prediction = loseMissing(model, sources)
  const words = [
    ...['restore', step.from === 'series' ? seriesOf(scene) : chosen.path, ...numbers],
    ...['--nodes', String(step.nodes ?? 1), '--yes', ...lists.options],
    ...(moment === undefined ? [] : ['--until', new Date(moment.time).toISOString()]),
    ...(step.fast === true ? ['--fast'] : []),
  ]
  const output = await runRestore(scene, words, prediction, mayRefuseOverflow)
  kept.isCopyingHistory = /lacks a part of the history/.test(output)

  const repeated = model.erasures.slice(target.state.erasureCount, known)
  const isFilled = (position: string) =>
    holdingOf(sources.at(-1)!, position) === 'damaged' && sources.some((each) => holdingOf(each, position) === 'intact')
  shelf.count('restores of the cluster')
  shelf.count('restores to a time', moment !== undefined)
  shelf.count('restores from a base', kept.isCopyingHistory)
  shelf.count(
    'restores that needed a second source for a value',
    model.stored.commands.some(({ position }) => isFilled(position)),
  )
  shelf.count(
    'restores that repeated more than a small list holds',
    areListsSmall() && new Set(repeated.filter(isName).map((each) => JSON.stringify(each))).size > smallListNamesMax,
  )
  Object.assign(history, target.history, { restores: history.restores })
  await cluster.start()
  await continueAfter(scene, output, prediction.lost, model.erasures.slice(known))
}

/** A node that alone has a group loses its disk. The group comes back from the newest backup, and the others lose nothing. */
export async function recoverGroup(scene: Scene, step: GroupRestore): Taken {
  const { cluster, history, model, shelf } = scene
  const [all, backup] = [await cluster.nodes(), shelf.backups.at(-1)]
  if (all.length < 3 || !history.hasGroups || backup?.history.restores !== history.restores) return skipped
  const before = await serving(scene)
  const groupOf = (namespace: string) => groupIn(before, namespace)
  const { group, members } = groupOf(step.namespace)
  const [lost, survivor] = await keepOnly(scene, group, members, step.hasSurvivor === true ? 2 : 1)
  const lostId = await peerIdOf(lost!)
  const affected = (await serving(scene)).filter((each) => each.members.length < 3 && each.members.includes(lostId))
  const namespaces = [...kvNamespaces, ...logNamespaces].filter((namespace) =>
    affected.some((each) => each.group === groupOf(namespace).group),
  )
  const lists = listsOf(scene, step.lists)
  // The erasure of a subject reaches every group, so any other group knows it.
  const unknown = model.erasures
    .slice(Math.max(backup.state.erasureCount, lists.erasureCount))
    .filter((what) =>
      typeof what === 'string'
        ? affected.length === before.length
        : namespaces.some((each) => ('name' in what ? what.namespace === each : what.namespaces.includes(each))),
    )
  // The manual does not tell operators to pause placement for a restore.
  await place(scene, 'resume', 1)
  await loseDisk(scene, lost!)

  for (const position of model.acceptedLosses()) shelf.formerLosses.add(position)
  const { lost: missing } = loseMissing(model, [backup], model.restoreNamespaces(backup.state, namespaces))
  const targets = survivor === undefined ? all.filter(({ number }) => number !== lost!.number) : [survivor]
  let output = ''
  for (const each of affected) {
    await eventually(async () => {
      const { leaderId } = (await serving(scene)).find(({ group }) => group === each.group)!
      assert.equal(leaderId, undefined, 'the leader of a group without a majority')
    })
    const words = ['cluster', 'groups', 'restore', each.group, '--backup', backup.path, '--yes']
    output += await restoreOntoAny(scene, targets, ...words, ...lists.options)
  }
  // A new node fetches what it lacks from any copy, which could hide that the others do not.
  if (survivor !== undefined) await checkRestoredAlone(scene, backup.path)
  await cluster.command('cluster', 'replace', String(lost!.number)).catch(async (cause: unknown) => {
    const [findings, { text }] = [await cluster.findings(), await cluster.attempt('cluster', 'losses')]
    throw new Error(`The lost node cannot be replaced. ${text} ${JSON.stringify(findings)}`, { cause })
  })
  await place(scene, 'pause', 1)
  wipeOldDisks(scene)
  // A program that has seen a lost write rightly refuses the older value, so the operator starts the programs anew.
  await scene.close()
  shelf.count('restores of a group')
  shelf.count("restores of a group after a cluster's", shelf.reached['restores of the cluster'] !== undefined)
  await continueAfter(scene, output, missing, unknown)
  await addNewMember(scene, step.namespace, lost!.number)
}

/** The groups of the model need only one member, so no restore adds any. The new node must fetch all of the lost group's history. */
async function addNewMember(scene: Scene, namespace: string, node: number): Promise<void> {
  const { group, members } = groupIn(await serving(scene), namespace)
  const peerId = await peerIdOf((await scene.cluster.nodes()).find(({ number }) => number === node)!)
  if (!members.includes(peerId)) await scene.cluster.command('cluster', 'groups', 'move', group, '--to', String(node))
}

const groupIn = (groups: Awaited<ReturnType<typeof serving>>, namespace: string) =>
  groups.findLast(({ from }) => Buffer.from(`${namespace}\0`).compare(from) >= 0)!

/** The manual lets the operator remove the backup as soon as the running nodes have checked their trails. */
async function checkRestoredAlone(scene: Scene, backup: string): Promise<void> {
  await eventually(async () => {
    const { text } = await scene.cluster.attempt('cluster', 'losses')
    assert.doesNotMatch(
      text,
      /could not check|"isAccepted":false/,
      'the check of the trails after the restore of a group',
    )
  })
  renameSync(backup, `${backup}.away`)
  await scene.close()
  await checkValues(scene, await scene.handle('fresh'))
  renameSync(`${backup}.away`, backup)
}

/** Runs a restore as an operator does, who adds an option only after a refusal has named it. @returns the output. */
async function runRestore(
  { cluster }: Scene,
  words: readonly string[],
  { lost, mayNeedForce }: Prediction,
  mayRefuseOverflow: boolean,
): Promise<string> {
  const allowed = [...(mayNeedForce ? ['--force'] : []), ...(mayRefuseOverflow ? ['--settle'] : [])]
  const added: string[] = []
  let ran = await cluster.attempt(...words)
  while (ran.code !== 0) {
    const refusal = ran.text.split('\n').findLast((line) => line.includes('ERR_')) ?? ran.text
    const option = allowed.find((each) => !added.includes(each) && refusal.includes(each))
    if (option === undefined) throw new Error(`cipherlog ${[...words, ...added].join(' ')} is refused: ${refusal}`)
    added.push(option)
    ran = await cluster.attempt(...words, ...added)
  }
  assert.ok(lost.length === 0 || added.includes('--force'), `a restore loses values without --force: ${lost.join(' ')}`)
  return ran.text
}

/** @param unknown - the erasures that no source of the restore knows. The operator repeats these, and no others. */
async function continueAfter(scene: Scene, output: string, lost: readonly string[], unknown: Erasure[]): Promise<void> {
  for (const position of lost) assert.ok(output.includes(position), `a restore does not name a loss: ${position}`)
  scene.shelf.count('restores that lost a value', lost.length > 0)
  scene.history.restores++
  scene.shelf.moments = []
  forgetGeneration(scene)
  if (unknown.length > 0) assert.match(output, /may have returned/, 'a restore does not announce what it cannot know')
  await eraseAgain(scene, unknown)
  // A later restore could hide a wrong result, so the reads do not wait for the end of the history.
  const log = await scene.handle('fresh')
  await checkValues(scene, log)
  await checkRead(scene, log, {})
  await untilHistoryIsWhole(scene)
  await takeReturnedValues(scene)
  await checkLosses(scene)
}

function listsOf({ shelf, history }: Scene, which: Lists): { options: string[]; erasureCount: number } {
  const lists = shelf.lists.slice(0, which === undefined ? 0 : which === 'oldest' ? 1 : Infinity)
  shelf.count(
    'restores with a list from before an earlier restore',
    lists.some(({ restores }) => restores < history.restores),
  )
  return {
    options: lists.flatMap(({ path }) => ['--erasures', path]),
    erasureCount: Math.max(0, ...lists.map(({ erasureCount }) => erasureCount)),
  }
}

const isName = (what: Erasure): boolean => typeof what !== 'string' && 'name' in what
