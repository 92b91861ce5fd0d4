/** Transactions. The model knows no groups, so the same steps run in one log or across groups, as the splits have it. */
import assert from 'node:assert/strict'
import type { Cipherlog, Transaction, Value } from '@cipherlog/client'
import { transactionsSince } from '@cipherlog/registry'
import * as fc from 'fast-check'
import { isSameName, targetOf, type Target, type Write } from '../model.ts'
import type { Handle, Scene } from '../scene.ts'
import { by, hourMs, kvOf, oneOf, operation, subject, target, skipped, type Taken, stated } from './operation.ts'
import { record, send, writes } from './writes.ts'

export interface Action extends Target {
  readonly does: 'get' | 'put' | 'change' | 'delete'
  readonly subject?: string | undefined
  readonly hours?: number | undefined
}

/** An ordered namespace has no partitions. */
const inNamespace = <T extends Target>(each: T): T =>
  each.namespace === 'sorted' ? { ...each, partition: undefined } : each
const action = fc.record({
  ...target,
  does: oneOf('get', 'get', 'put', 'change', 'change', 'change', 'delete'),
  subject: oneOf(undefined, undefined, undefined, 'ada', 'bob'),
  hours: oneOf(undefined, undefined, undefined, 1, 72),
})
const actions = fc.array(action.map(inNamespace), { minLength: 2, maxLength: 4 })
const anyTarget = fc.record(target).map(inNamespace)
/** Another program writes the first name during the first run, or the callback throws. */
const trouble = oneOf(undefined, undefined, undefined, 'write', 'throw')

export const transactions = {
  transaction: operation('write', 20, { by, actions, trouble }, transact),

  /** Three callers in two programs change the same two names, in both orders. Each must read the values of the one before. */
  race: operation('write', 6, { by, first: anyTarget, second: anyTarget }, async (scene, { by, first, second }) => {
    if (isSameName(first, second) || !(await hasTransactions(scene, by))) return skipped
    const [own, admin] = [await scene.handle(by), await scene.handle('admin')]
    const change = async (log: Cipherlog, names: readonly Target[]) => {
      const value = scene.value()
      const done = await log.transaction(async (tx) => {
        const reads = await Promise.all(names.map((each) => tx.get(kvOf(log, each), each.name)))
        for (const each of names) tx.put(kvOf(log, each), each.name, value)
        return reads.map((read) => read?.position)
      })
      return { names, value, read: done.value, written: await done.writes() }
    }
    const both = [first, second]
    let left = await Promise.all([change(own, both), change(admin, both.toReversed()), change(own, both)])
    while (left.length > 0) {
      const next = left.find(({ names, read }) => names.every((each, i) => scene.model.get(each)?.position === read[i]))
      assert.ok(next !== undefined, 'no serial order explains the reads of concurrent transactions')
      for (const [i, each] of next.names.entries()) {
        scene.model.apply(scene.model.updateOf(each, next.value), next.written[i]!.position)
        scene.kept.concurrent.add(next.written[i]!.position)
      }
      left = left.filter((each) => each !== next) as typeof left
    }
  }),

  /** Writes that follow a commit at once may meet its locks. They are applied after it, and in their order. */
  afterCommit: operation('write', 4, { by, first: anyTarget, second: anyTarget, subject }, async (scene, step) => {
    const { first, second } = step
    if (isSameName(first, second) || !(await hasTransactions(scene, step.by))) return skipped
    const inside = [first, second].map((each) => scene.model.updateOf(each, scene.value()))
    const after = [1, 2].map((): Write => ({ ...first, op: 'put', value: scene.value(), subject: step.subject }))
    await sendTogether(scene, step.by, [...inside, ...after], async (log) => {
      const done = await log.transaction((tx) => {
        for (const write of inside) tx.put(kvOf(log, write), write.name, write.value as Value)
      })
      const puts = after.map(({ name, value, subject }) =>
        kvOf(log, first).put(name, value as Value, stated({ subject })),
      )
      return (await Promise.all([done.writes(), Promise.all(puts)])).flat()
    })
  }),
}

interface TransactionStep {
  readonly by: Handle
  readonly actions: readonly Action[]
  readonly trouble?: 'write' | 'throw' | undefined
}

export async function transact(scene: Scene, { by, actions, trouble }: TransactionStep): Taken {
  if (!(await hasTransactions(scene, by))) return skipped
  const { model } = scene
  const [first] = actions as [Action]
  /** The writes of the newest run. */
  const all: Write[] = []
  const thrown = new Error('The callback of the model test throws.')
  let runs = 0
  const callback = (log: Cipherlog) => async (tx: Transaction) => {
    all.length = 0
    const seen: [found: unknown, expected: unknown][] = []
    for (const action of actions) {
      const own = all.findIndex((write) => isSameName(write, action))
      const before = own === -1 ? model.get(action) : all[own]
      const kv = kvOf(log, action)
      if (action.does === 'get' || action.does === 'change') {
        seen.push([(await tx.get(kv, action.name))?.value, before?.value])
      }
      if (action.does === 'get') continue
      const write = writeOf(scene, action, before)
      all[own === -1 ? all.length : own] = write
      const expiresIn = action.hours && action.hours * hourMs
      if (write.op === 'delete') tx.delete(kv, action.name)
      else tx.put(kv, action.name, write.value as Value, { subject: action.subject, expiresIn })
    }
    for (const [found, expected] of seen) assert.deepEqual(found, expected, 'a value that a transaction reads')
    if (trouble === 'throw') throw thrown
    if (++runs === 1 && trouble === 'write' && first.does === 'change') {
      await writes.put.run(scene, { ...targetOf(first), by: 'admin' } as never)
    }
  }
  const log = await scene.handle(by)
  if (trouble === 'throw') return assert.rejects(log.transaction(callback(log)), thrown)

  scene.cluster.wire.take()
  const done = await log.transaction(callback(log)).catch((error: unknown) => {
    const { is } = model.verdict(all)
    if (is === 'applied') throw error
    return assert.equal((error as { code?: string }).code, is, 'the error of a transaction')
  })
  if (done === undefined || all.length === 0) return
  // The client reads its own writes, even before it knows their positions.
  for (const write of all) {
    const read = await kvOf(log, write).get(write.name, { linearizable: false })
    assert.deepEqual(read?.value, write.value, 'a value that the same client has just committed')
  }
  assert.equal(model.verdict(all).is, 'applied', 'the verdict on a transaction that has committed')
  const written = await done.writes()
  record(scene, { by }, all, written)
  for (const { position } of written) scene.kept.concurrent.add(position)
}

/** @param before - the value that the transaction sees, or its own earlier write. */
function writeOf(scene: Scene, action: Action, before: Write | undefined): Write {
  if (action.does === 'delete') return { ...targetOf(action), op: 'delete', subject: before?.subject }
  return {
    ...targetOf(action),
    op: 'put',
    value: scene.value(),
    // After a deletion the name has no value whose subject a put could keep.
    subject: action.subject ?? (before?.op === 'delete' ? undefined : before?.subject),
    expiresAt: action.hours === undefined ? before?.expiresAt : scene.model.hour + action.hours,
  }
}

/** As `send`. Writes of different groups have no order. */
export async function sendTogether(
  scene: Scene,
  by: Handle,
  all: Write[],
  call: Parameters<typeof send>[3],
): Promise<void> {
  const first = scene.model.stored.commands.length
  await send(scene, { by }, all, call)
  for (const { position } of scene.model.stored.commands.slice(first)) scene.kept.concurrent.add(position)
}

/** Under older rules, checks that a transaction says to raise them. */
async function hasTransactions(scene: Scene, by: Handle): Promise<boolean> {
  const log = await scene.handle(by)
  if (log.view.current.registry.rulesVersion >= transactionsSince) return true
  try {
    await log.transaction(() => undefined)
    return true
  } catch (error) {
    assert.match(String(error), /cipherlog cluster rules/, 'the error of a transaction under older rules')
    return false
  }
}
