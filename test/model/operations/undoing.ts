/** The undo of a bad import. */
import assert from 'node:assert/strict'
import type { Done, Value } from '@cipherlog/client'
import { targetOf, type Write } from '../model.ts'
import { sleep } from '../world/sleep.ts'
import {
  killedAfter,
  kvNamespace,
  kvOf,
  names,
  oneOf,
  operation,
  partition,
  skipped,
  subject,
  stated,
} from './operation.ts'
import { putOf, record, send } from './writes.ts'

export const undoing = {
  /** The import swaps the addresses of two names, and replaces or adds a third. The command that undoes it may be killed. */
  undoImport: operation(
    'alone',
    3,
    { namespace: kvNamespace, partition, subject, later: oneOf(undefined, 'keep', 'overwrite'), killedAfter },
    async (scene, step) => {
      const { model, cluster } = scene
      const { namespace, later } = step
      // The model cannot say which replaced values the replicas have dropped.
      if (model.stored.retention.has(namespace) || model.acceptedLosses().length > 0) return skipped
      const targets = [names[0], names[2], names[3]].map((name) => targetOf({ ...step, name }))
      const before = targets.map((target) => model.get(target))
      const kv = kvOf(await scene.handle('veteran'), step)
      const newestOf = async (name: string) => (await kv.history(name, { limit: 1 }).next()).value!
      const put = async (index: number, mailOf?: number): Promise<number> => {
        const plain = putOf(scene, { ...targets[index]!, subject: step.subject })
        const { mail } = (before[mailOf ?? -1]?.value ?? {}) as { mail?: string }
        const write = { ...plain, value: { ...(plain.value as object), ...(mail !== undefined && { mail }) } }
        await send(scene, { by: 'veteran' }, [write], async () => [
          await kv.put(write.name, write.value as Value, stated(step)),
        ])
        return (await newestOf(write.name)).logTime
      }
      await sleep(2000)
      const since = await put(0)
      await put(1, 0)
      await put(0, 1)
      const until = (await put(2)) + 1
      await sleep(2000)
      const period = [since, until].map((time) => new Date(time).toISOString())
      const words = ['undo', namespace, '--since', period[0]!, '--until', period[1]!, '--yes']
      if (later === undefined) {
        const { changes } = await (await scene.handle('fresh')).undo(namespace, { since, until, dryRun: true })
        assert.equal(changes.length, targets.length, 'the names that a dry run would undo')
      } else {
        await put(2)
        await assert.rejects(cluster.command(...words), /ERR_UNDO_REFUSED/)
        words.push('--later', later)
      }
      await cluster.run(step, ...words)

      const undone = targets.slice(0, later === 'keep' ? 2 : 3).map((target, i): Write => {
        const { value, subject = step.subject, expiresAt } = before[i] ?? {}
        return before[i] === undefined
          ? { ...target, op: 'delete' }
          : { ...target, op: 'put', value, subject, expiresAt }
      })
      const found = await Promise.all(undone.map(({ name }) => newestOf(name)))
      assert.deepEqual(
        found.map(({ op, value }) => [op, value]),
        undone.map(({ op, value }) => [op, value]),
        'the names after an undo',
      )
      // The bytes of a killed command may belong to no applied write.
      cluster.wire.take()
      record(
        scene,
        { by: 'fresh', hasNoOrder: true },
        undone,
        found.map(({ position }) => ({ position }) as Done),
      )
      for (const { position } of found) scene.kept.concurrent.add(position)
    },
  ),
}
