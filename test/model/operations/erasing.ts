/** Erasure and retention. */
import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { peerIdOf } from '@cipherlog/cluster'
import { Operator } from '@cipherlog/operator'
import { signKeyEvent } from '@cipherlog/registry'
import type { Done } from '@cipherlog/client'
import { targetOf, type Erasure } from '../model.ts'
import type { Scene } from '../scene.ts'
import { eventually, sleep } from '../world/sleep.ts'
import { cluster, groupsOn, serving } from './cluster.ts'
import { hourMs, kvOf, oneOf, operation, pick, picked, skipped, target } from './operation.ts'
import { checkHistory } from './reads.ts'
import { writes } from './writes.ts'

const by = oneOf('admin', 'admin', 'veteran', 'fresh')
/** The docs allow a minute for the replicas of ended groups to leave. */
const erasedMsMax = 240_000

export const erasing = {
  erase: operation('write', 4, { by, ...target }, async (scene, step) =>
    erased(scene, targetOf(step), [await kvOf(await scene.handle(step.by), step).erase(step.name)]),
  ),

  eraseSubject: operation('write', 7, { by, subject: oneOf('ada', 'ada', 'bob') }, async (scene, { by, subject }) =>
    erased(scene, subject, await (await scene.handle(by)).eraseSubject(subject)),
  ),

  untilErased: operation('alone', 2, { isBusy: oneOf(false, true) }, async (scene, { isBusy }) => {
    let isOver = false
    const erased = checkErased(scene).finally(() => (isOver = true))
    const traffic = async (): Promise<void> => {
      for (await sleep(3000); isBusy && !isOver; await sleep(3000))
        await (await scene.handle('admin')).kv('notes').put('busy', 1)
    }
    await Promise.all([erased, traffic()])
  }),

  /** A node is down while it loses its groups, and a value that it has is erased. Afterwards it gets them back. */
  eraseWhileAway: operation('alone', 2, { node: pick }, async (scene, step) => {
    const [groups, node] = [
      scene.history.hasGroups ? await serving(scene) : [],
      picked(await scene.cluster.nodes(), step.node)!,
    ]
    const peerId = await peerIdOf(node)
    if (groups.length === 0 || groups.some(({ members }) => members.length < 3 || !members.includes(peerId)))
      return skipped
    const move = async (direction: string): Promise<void> => {
      for (const { group } of groups)
        await scene.cluster.command('cluster', 'groups', 'move', group, direction, peerId, '--force')
    }
    const value = { by: 'admin', namespace: 'prices', name: 'søren' } as const
    await writes.put.run(scene, value as never)
    await scene.cluster.stop('crash', [node])
    await sleep(5000)
    await move('--from')
    const log = await scene.handle('fresh')
    const done = await kvOf(log, value).erase(value.name)
    erased(scene, targetOf(value), [done])
    await sleep(15_000)
    await eventually(async () => {
      const { replicas } = await log.erasureStatus(done)
      assert.equal(replicas.find(({ replica }) => replica === peerId)?.step, 'copy', 'an erasure overlooks a node')
    })
    await assert.rejects(
      scene.cluster.command('erase', '--status', done.position, '--timeout', '1s'),
      /ended with 69.*"step":"copy"/s,
    )
    await scene.cluster.start()
    await checkErased(scene)
    await move('--to')
  }),

  /** A value that has stood for nine days is overwritten by mistake. Its history must then still have it. */
  mistake: operation('alone', 4, { namespace: oneOf('sorted', 'sorted', 'people') }, async (scene, { namespace }) => {
    const lasting = scene.model.values(namespace).filter(({ expiresAt }) => expiresAt === undefined)
    const [oldest] = lasting.toSorted((a, b) => a.hour - b.hour)
    if (oldest === undefined) return skipped
    if (scene.model.hour < oldest.hour + 216) await cluster.wait.run(scene, { hours: 216 })
    await writes.put.run(scene, { ...targetOf(oldest), by: 'veteran' } as never)
    // In a log as short as this one, replicas drop at once only when it has ended.
    if ((await groupsOn(scene)) === skipped) await cluster.split.run(scene, { at: namespace, group: 0 })
    await sleep(10_000)
    await checkHistory(scene, await scene.handle('veteran'), oldest)
  }),

  keep: operation('alone', 1, { namespace: oneOf('people', 'events'), hours: oneOf(1, 72) }, async (scene, step) => {
    const log = await scene.handle('admin')
    const [operator, { namespace }, keepMs] = [
      new Operator(log, { onWarning: scene.safe.heed }),
      step,
      step.hours * hourMs,
    ]
    if ('signsApart' in step) {
      const event = await operator.build({ type: 'setRetention', namespace, retention: { keepMs } })
      await operator.propose(signKeyEvent(event, log.keyring.operators(log.cluster)))
    } else await operator.setRetention(namespace, keepMs)
    scene.model.setRetention(step.namespace, step.hours)
  }),
}

export function erased({ model, kept }: Scene, what: Erasure, done: readonly Done[]): void {
  model.erase(what)
  kept.erasures.push(...done)
  for (const { n, pieces } of model.stored.files?.filter(({ isErased }) => isErased) ?? []) {
    for (const [i, piece] of pieces.entries()) kept.erasedBytes.set(`part ${i} of file ${n}`, Buffer.from(piece, 'hex'))
  }
  for (const { position, subject, isErased, isNameErased, op } of model.stored.commands) {
    const { ciphertext, wraps = [] } = kept.bytes.get(position) ?? {}
    if (isErased && (op !== 'delete' || isNameErased) && ciphertext !== undefined) {
      kept.erasedBytes.set(`the ciphertext at ${position}`, ciphertext)
    }
    if (subject !== what) continue
    for (const [i, piece] of wraps.entries()) kept.erasedBytes.set(`key ${i} that came with ${position}`, piece)
  }
}

/** Waits until all replicas have signed, and then searches every file of the nodes for the erased bytes. */
export async function checkErased(scene: Scene): Promise<void> {
  const { erasures } = scene.kept
  if (erasures.length === 0) return
  const log = await scene.handle('admin')
  await log.untilErased(erasures, { timeoutMs: erasedMsMax }).catch(async (cause: unknown) => {
    const waiting = (await log.erasureStatus(erasures)).replicas.filter(({ isDone }) => !isDone)
    throw new Error(`The erasure waits for ${waiting.map(({ replica, step }) => `${replica} (${step})`).join(', ')}.`, {
      cause,
    })
  })
  assert.ok((await log.erasureStatus(erasures)).isDone, 'the status of an erasure that has ended')
  searchFiles(join(scene.cluster.directory, 'nodes'), scene.kept.erasedBytes, 'erased')
}

/** Searches a backup. */
export function searchErased({ kept }: Scene, folder: string): void {
  searchFiles(folder, kept.erasedBytes, 'erased')
  searchFiles(folder, kept.discardedBytes, 'discarded')
}

export function searchFiles(folder: string, pieces: Scene['kept']['erasedBytes'], kind: string): void {
  if (pieces.size === 0) return
  for (const entry of readdirSync(folder, { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name)
    const bytes = entry.isFile() ? contentOf(path) : undefined
    for (const [what, piece] of pieces) {
      assert.ok(bytes?.includes(piece) !== true, `${kind} bytes are in a file: ${relative(folder, path)} has ${what}`)
    }
  }
}

/** Undefined if a running node has removed the file since it was listed. */
function contentOf(path: string): Buffer | undefined {
  try {
    return readFileSync(path)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw error
  }
}
