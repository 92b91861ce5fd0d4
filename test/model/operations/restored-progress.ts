/** Work that outlasts a restore: a program that keeps running, and an import that has stopped halfway. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { readProfile } from '@cipherlog/cluster'
import type { Scene } from '../scene.ts'
import { backUp, restore, stopAll } from './backups.ts'
import { oneOf, operation, skipped } from './operation.ts'

const namespace = 'notes'
const connectAgain = { code: 'ERR_POLICY_GENERATION', message: /Connect again/ }

interface StoppedImport {
  readonly file: string
  readonly names: readonly string[]
  /** The number of restores before it stopped. */
  readonly restores: number
}

const stoppedImports = new WeakMap<Scene, StoppedImport>()

export const restoredProgress = {
  /** Whichever call meets the restored cluster first, it and all later ones fail with the same advice. */
  outliveRestore: operation('alone', 2, { first: oneOf('get', 'put', 'watch') }, async (scene, { first }) => {
    const log = await scene.cluster.open()
    try {
      const notes = log.kv(namespace)
      await notes.put('running', 1)
      await backUp(scene)
      await stopAll(scene)
      await restore(scene)
      // A program cannot learn of a restore whose nodes all have other addresses.
      const { endpoints } = await readProfile(scene.cluster.directory)
      if (!endpoints.some((each) => log.replicas.addresses.includes(each))) return skipped
      const calls = {
        get: () => notes.get('running'),
        put: () => notes.put('running', 2),
        watch: () => log.watch({ namespace }).next(),
        confirmed: () => notes.get('running', { replicas: 'quorum' }),
        list: () => notes.list().next(),
        consume: () => log.consume('running', { namespace, offsets: 'offsets' }).next(),
        ready: () => log.ready(),
      }
      for (const call of [calls[first], ...Object.values(calls)]) await assert.rejects(call, connectAgain)
      assert.equal((await (await scene.handle('fresh')).kv(namespace).get('running'))?.value, 1)
    } finally {
      await scene.cluster.close([log])
    }
  }),

  /** Stops an import, or corrects and finishes the one that an earlier step has stopped. */
  stoppedImport: operation('alone', 4, {}, async (scene) => {
    const stopped = stoppedImports.get(scene)
    if (stopped === undefined) return void stoppedImports.set(scene, await stopImport(scene))
    stoppedImports.delete(scene)
    const { file, names, restores } = stopped
    writeRecords(file, names, 1)
    if (restores === scene.history.restores) await importFile(scene, file)
    else {
      await assert.rejects(importFile(scene, file), /ERR_POLICY_RESTORED.*--from-record 1;/)
      await importFile(scene, file, '--from-record', '1')
    }
    const notes = (await scene.handle('fresh')).kv<{ n: number }>(namespace)
    for (const name of names) assert.equal((await notes.get(name))?.value.n, 1, 'a record of a resumed import')
  }),
}

async function stopImport(scene: Scene): Promise<StoppedImport> {
  const id = scene.next()
  const [file, names] = [join(scene.folder, `stopped-${id}.jsonl`), ['a', 'b', 'c'].map((name) => `${name}-${id}`)]
  // The last record fits no bundle.
  writeRecords(file, names, 'x'.repeat(2 ** 23))
  await assert.rejects(importFile(scene, file), /up to record 2 are on the log/)
  return { file, names, restores: scene.history.restores }
}

function writeRecords(file: string, names: readonly string[], last: number | string): void {
  writeFileSync(file, names.map((id) => `${JSON.stringify({ id, n: id === names.at(-1) ? last : 1 })}\n`).join(''))
}

const importFile = ({ cluster }: Scene, file: string, ...options: string[]) =>
  cluster.command('import', namespace, file, '--name-field', 'id', ...options)
