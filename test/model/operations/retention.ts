/** Retention while nobody writes (docs/operating/erasure.md "Set retention"). */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { eventually, sleep } from '../world/sleep.ts'
import { cluster } from './cluster.ts'
import { searchFiles } from './erasing.ts'
import { operation } from './operation.ts'
import { writes } from './writes.ts'

export const retention = {
  /** A record, a replaced value and an expired one are due within the days that pass, so no file may have them afterwards. */
  quietDays: operation('alone', 2, {}, async (scene) => {
    const { model, kept } = scene
    const before = model.stored.commands.length
    await writes.append.run(scene, { by: 'admin', namespace: 'recent' })
    for (const namespace of ['prices', 'sorted']) {
      for (const hours of [undefined, 1])
        await writes.put.run(scene, { by: 'admin', namespace, name: 'bob', hours } as never)
    }
    await sleep(15_000)
    await cluster.wait.run(scene, { hours: 216 })
    const due = new Map<string, Buffer>()
    for (const { position, mayBeDropped } of model.stored.commands.slice(before)) {
      assert.ok(mayBeDropped, `the retention of ${position} has passed`)
      const ciphertext = kept.bytes.get(position)?.ciphertext
      if (ciphertext !== undefined) due.set(`the ciphertext at ${position}`, Buffer.from(ciphertext))
    }
    await sleep(30_000)
    await eventually(async () => searchFiles(join(scene.cluster.directory, 'nodes'), due, 'expired'))
  }),
}
