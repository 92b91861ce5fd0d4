/** Writers that race or time out. Some serial order must explain each outcome. */
import assert from 'node:assert/strict'
import { isDeepStrictEqual } from 'node:util'
import { Cipherlog, CommandOutcomeUnknownError, type Done, type Value } from '@cipherlog/client'
import { claimsSince, partitionErasuresSince, rejectedBodiesSince, unerasedConditionsSince } from '@cipherlog/registry'
import { noResult } from '../../../packages/client/src/model/errors.ts'
import type { StoredEntry } from '../../../packages/client/src/watch/log-entry.ts'
import { readLog } from '../../../packages/client/src/watch/read-log.ts'
import { targetOf, type Write } from '../model.ts'
import { sleep } from '../world/sleep.ts'
import { rulesOf } from './cluster.ts'
import { erased } from './erasing.ts'
import {
  codeOf,
  kvNamespace,
  kvOf,
  names,
  oneOf,
  operation,
  pick,
  picked,
  skipped,
  target,
  stated,
} from './operation.ts'
import { erasePartition } from './partitions.ts'
import { checkGet } from './reads.ts'
import { putOf, record } from './writes.ts'

const timeoutMs = 2000

/** The values of the rejected puts that the replicas still serve and that a reader can decrypt. */
async function rejectedValues(log: Cipherlog, namespace: string): Promise<unknown[]> {
  const context = { ...Cipherlog.contextOf(log), withStored: true } as const
  const values: unknown[] = []
  for (const entry of (await readLog(context, { namespace, limit: 10_000 }, 60_000)).entries) {
    const { head, bodies } = (entry as StoredEntry).stored
    if (entry.op !== 'put' || entry.verdictName === 'applied' || bodies?.ciphertext === undefined) continue
    const open = (reader: typeof context.reader) => reader.open(entry.client, head, bodies.ciphertext!)
    values.push((await context.reader.at(namespace, head.key!, open).catch(noResult))?.value)
  }
  return values
}

export const racing = {
  /** A record is erased after `update` has read it, and before its write arrives. In either order it is gone. */
  raceErasure: operation(
    'alone',
    5,
    { value: pick, erases: oneOf('name', 'subject', 'subject', 'partition') },
    async (scene, step) => {
      const { model } = scene
      const found = picked(
        ['people', 'sorted', 'prices']
          .flatMap((namespace) => model.values(namespace))
          .filter(({ partition }) => step.erases !== 'partition' || partition !== undefined),
        step.value,
      )
      if (found === undefined) return skipped
      const [log, admin] = [await scene.handle('veteran'), await scene.handle('admin')]
      const subject = step.erases === 'subject' ? found.subject : undefined
      // Under older rules, a condition cannot see the erasure of a value from before a new name key.
      if (subject !== undefined && scene.history.hasNewNameKey && (await rulesOf(scene)) < unerasedConditionsSince)
        return skipped
      if (step.erases === 'partition' && (await rulesOf(scene)) < partitionErasuresSince) return skipped
      scene.cluster.wire.aroundNextBundle(async (send) => {
        if (step.erases === 'partition') {
          await erasePartition(scene, { by: 'admin', partition: found.partition!, namespaces: [found.namespace] })
          return send()
        }
        const done =
          subject === undefined ? [await kvOf(admin, found).erase(found.name)] : await admin.eraseSubject(subject)
        erased(scene, subject ?? targetOf(found), done)
        return send()
      })
      const copy = scene.value()
      const done = await kvOf(log, found).update(found.name, (value) => value && copy)
      assert.equal(done?.position, undefined, 'an update writes an erased record back')
      await checkGet(scene, admin, found)
      if (subject === undefined && (await rulesOf(scene)) < rejectedBodiesSince) return
      const opened = await rejectedValues(admin, found.namespace)
      assert.ok(!opened.some((value) => isDeepStrictEqual(value, copy)), 'a rejected update outlives an erasure')
    },
  ),

  /** A transaction copies a record that is erased before its commit. With groups, the copy is prepared and then aborted. */
  raceCopy: operation('alone', 5, { value: pick }, async (scene, step) => {
    const found = picked(
      ['people', 'sorted', 'prices'].flatMap((namespace) => scene.model.values(namespace)),
      step.value,
    )
    if (found === undefined || (await rulesOf(scene)) < rejectedBodiesSince) return skipped
    const [log, admin, { wire }] = [await scene.handle('veteran'), await scene.handle('admin'), scene.cluster]
    const to = { namespace: found.namespace === 'people' ? 'sorted' : 'people', name: 'copy' }
    let isErased = false
    wire.take()
    await log.transaction(async (tx) => {
      if ((await tx.get(kvOf(log, found), found.name)) === undefined) return
      assert.ok(!isErased, 'a transaction reads an erased record')
      erased(scene, targetOf(found), [await kvOf(admin, found).erase(found.name)])
      isErased = true
      tx.put(kvOf(log, to), to.name, scene.value(), stated())
    })
    const { ciphertexts } = wire.take()
    assert.ok(ciphertexts.length > 0, 'the copy was never sent')
    for (const piece of ciphertexts) scene.kept.discardedBytes.set(`the copy of ${found.position}`, piece)
    assert.equal(await kvOf(admin, to).get(to.name), undefined, 'the copy of an erased record')
  }),

  /** Three callers in two programs update one name. Each must be given the value of the one before. */
  raceUpdates: operation('write', 4, target, async (scene, step) => {
    const [log, admin] = [await scene.handle('veteran'), await scene.handle('admin')]
    const update = async (own: typeof log) => {
      const value = scene.value()
      let given: unknown
      const done = await kvOf(own, step).update(step.name, (before) => ((given = before), value))
      return { value, given: JSON.stringify(given), done: done! }
    }
    let left = await Promise.all([log, admin, log].map(update))
    while (left.length > 0) {
      const next = left.find(({ given }) => given === JSON.stringify(scene.model.get(step)?.value))
      assert.ok(next !== undefined, 'no serial order explains the values that concurrent updates were given')
      scene.model.apply(scene.model.updateOf(step, next.value), next.done.position)
      left = left.filter((each) => each !== next)
    }
  }),

  /** Two workers get the same job, and each makes up another name for its result. Only one may write. */
  raceJob: operation('alone', 3, { namespace: kvNamespace, name: pick }, async (scene, { namespace, name }) => {
    const workers = [await scene.handle('veteran'), await scene.handle('admin')]
    // Under older rules, each group decides a key by itself.
    if (scene.history.hasSplit && (await rulesOf(scene)) < claimsSince) return skipped
    const idempotencyKey = `race-${scene.next()}`
    const all = workers.map((_, i) => putOf(scene, { namespace, name: picked(names, name + i)! }))
    const outcomes = await Promise.allSettled(
      all.map((write, i) =>
        kvOf(workers[i]!, write).put(write.name, write.value as Value, { ...stated(), idempotencyKey }),
      ),
    )
    const codes = outcomes.map((each) => (each.status === 'fulfilled' ? 'applied' : codeOf(each.reason)))
    assert.deepEqual(codes.toSorted(), ['ERR_REJECTED_REPEATED', 'applied'], 'the outcomes of one job that runs twice')
    const winner = codes.indexOf('applied')
    scene.model.apply(all[winner]!, (outcomes[winner] as PromiseFulfilledResult<Done>).value.position)
    for (const write of all) await checkGet(scene, workers[0]!, write)
  }),

  /** The request or the answer of a put is delayed past its deadline. The caller settles the outcome as the manual says. */
  timeOut: operation(
    'alone',
    4,
    { ...target, late: oneOf('request', 'answer'), settles: oneOf('resend', 'resume', 'lookUp') },
    async (scene, step) => {
      const { wire } = scene.cluster
      const write: Write = putOf(scene, targetOf(step))
      const kv = kvOf(await scene.handle('veteran'), step)
      const { promise: hasTimedOut, resolve: onTimedOut } = Promise.withResolvers<void>()
      let arrived: Promise<unknown> = Promise.resolve()
      wire.take()
      wire.aroundNextBundle(async (send) => {
        const answer = step.late === 'request' ? hasTimedOut.then(() => sleep(100)).then(send) : Promise.resolve(send())
        arrived = Promise.allSettled([answer])
        await Promise.all([hasTimedOut, arrived])
        return answer
      })
      // A write that keeps indexes has no bytes to send again, so it is repeated under its idempotency key.
      const isIndexed = scene.model.stored.indexes.some(({ namespace }) => namespace === step.namespace)
      const idempotencyKey = isIndexed ? `late-${scene.next()}` : undefined
      const put = (limits = {}) => kv.put(step.name, write.value as Value, { ...stated(), idempotencyKey, ...limits })
      const first = await put({ timeoutMs }).catch((error: unknown) => error)
      wire.aroundNextBundle(undefined)
      onTimedOut()
      await arrived
      const outcome = isIndexed && codeOf(first) === 'ERR_OUTCOME_UNKNOWN' ? await put() : first
      // The put was not sent, and never will be.
      if (codeOf(outcome) === 'ERR_TIMEOUT') return checkGet(scene, await scene.handle('fresh'), step)
      if (outcome instanceof Error && !(outcome instanceof CommandOutcomeUnknownError)) throw outcome
      const settle = async (unknown: CommandOutcomeUnknownError): Promise<Done> => {
        const other = await scene.handle('fresh')
        const found = step.settles === 'lookUp' ? await other.lookUp(unknown.bytes) : undefined
        return found ?? (step.settles === 'resend' ? unknown.resend() : other.resume(unknown.bytes))
      }
      // The bundle may have been sealed or signed with an old key, or for a log that has ended. It is then never applied.
      const refusal = scene.history.hasChangedKey
        ? /^ERR_(REJECTED_|GROUP_ENDED|SIGNATURE)/
        : /^ERR_(REJECTED_|GROUP_ENDED)/
      const done = await (
        outcome instanceof CommandOutcomeUnknownError ? settle(outcome) : Promise.resolve(outcome as Done)
      ).catch((error: unknown) => assert.match(codeOf(error) ?? String(error), refusal, 'the end of a late put'))
      if (done !== undefined) record(scene, { by: 'fresh' }, [write], [done])
      await checkGet(scene, await scene.handle('fresh'), step)
    },
  ),
}
