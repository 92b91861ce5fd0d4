/** Writes of every kind. Each must get the verdict that the model gives. */
import assert from 'node:assert/strict'
import { CommandOutcomeUnknownError, Keyring, type Cipherlog, type Done, type Value } from '@cipherlog/client'
import { encodeSecret } from '@cipherlog/client/client-secret'
import { createCopy, set, sync, type MergingSet } from '@cipherlog/merging'
import { subjectOfSet, targetOf, type Keyed, type Target, type Write } from '../model.ts'
import type { Handle, Scene } from '../scene.ts'
import {
  by,
  cells,
  codeOf,
  counters,
  kvNamespace,
  kvOf,
  logNamespaces,
  name,
  names,
  skipped,
  stated,
} from './operation.ts'
import { oneOf, operation, partition, subject, target } from './operation.ts'

export const condition = oneOf(undefined, undefined, undefined, undefined, 'absent', 'current', 'current', 'older')
const hours = oneOf(undefined, undefined, undefined, 1, 72)
export const key = oneOf(undefined, undefined, undefined, 'job-1', 'job-2')
type Condition = 'absent' | 'current' | 'older' | undefined

export const writes = {
  put: operation('write', 30, { by, ...target, subject, hours, condition, key }, (scene, step) => {
    const write = putOf(scene, step)
    const options = { ...stated(step), ...conditionOf(write), idempotencyKey: step.key }
    return send(scene, step, [write], async (log) => [
      await kvOf(log, step).put(step.name, write.value as Value, options),
    ])
  }),

  /** Two requests of a function without a disk. Each connects from a secret, and so looks for an envelope of its client. */
  putFromSecret: operation('write', 6, { ...target, subject }, async (scene, step) => {
    for (const name of [step.name, 'cy']) {
      const write = putOf(scene, { ...step, name })
      const { keyring, trustPolicy, replicas } = await scene.handle('fresh')
      const keys = new Keyring(keyring.entries.filter(({ type }) => type !== 'contentKey'))
      const log = await scene.cluster.openSecret(
        encodeSecret({ endpoints: replicas.addresses, trustPolicy, keyring: keys }),
      )
      await send(scene, { by: 'fresh' }, [write], async () => [
        await kvOf(log, step).put(name, write.value as Value, stated(step)),
      ]).finally(() => scene.cluster.close([log]))
    }
  }),

  delete: operation('write', 4, { by, ...target, condition, key }, (scene, step) => {
    const write: Write = { ...targetOf(step), op: 'delete', ifPosition: positionFor(scene, step, step.condition) }
    const options = { ...conditionOf(write), idempotencyKey: step.key }
    return send(scene, step, [write], async (log) => [await kvOf(log, step).delete(step.name, options)])
  }),

  append: operation('write', 10, { by, namespace: oneOf('events', ...logNamespaces), subject, key }, (scene, step) => {
    const { namespace, subject, key: idempotencyKey } = step
    const value = scene.value()
    return send(scene, step, [{ namespace, name: '', op: 'append', value, subject }], async (log) => [
      await log.log(namespace).append(value, { subject, idempotencyKey }),
    ])
  }),

  atomic: operation(
    'write',
    4,
    { by, namespace: oneOf('people', 'prices'), name, subject, hours, condition, key },
    (scene, step) => {
      const first = putOf(scene, { ...step, partition: 'bank' })
      const other = names.find((each) => each !== step.name)!
      const second: Write = { ...targetOf(first), name: other, op: 'delete' }
      return send(scene, step, [first, second], (log) => {
        const kv = kvOf(log, first)
        const both = [
          kv.toPut(first.name, first.value as Value, { ...stated(step), ...conditionOf(first) }),
          kv.toDelete(other),
        ]
        return log.atomic(both, { idempotencyKey: step.key })
      })
    },
  ),

  update: operation('write', 6, { by, ...target }, (scene, step) => {
    const before = scene.model.get(step)?.value
    const write = scene.model.updateOf(step, scene.value())
    const change = (value: unknown): Value => {
      assert.deepEqual(value, before, 'update is given another value than the newest')
      return write.value as Value
    }
    return send(scene, step, [write], async (log) => [(await kvOf(log, step).update(step.name, change))!])
  }),

  /** Many names at once, so that a group has a split point. */
  fill: operation('write', 3, { by, namespace: kvNamespace, partition, subject }, async (scene, step) => {
    const kv = kvOf(await scene.handle(step.by), step)
    const all = [...names, 'cy', 'dan'].map((name) => putOf(scene, { ...step, name }))
    const first = scene.model.stored.commands.length
    // With indexes, only the writes to one name keep their order.
    const hasNoOrder = scene.model.stored.indexes.some(({ namespace }) => namespace === step.namespace)
    await send(scene, { ...step, hasNoOrder }, all, () =>
      Promise.all(all.map(({ name, value }) => kv.put(name, value as Value, stated(step)))),
    )
    for (const { position } of scene.model.stored.commands.slice(first)) scene.kept.concurrent.add(position)
  }),

  /** A job that runs again. */
  repeat: operation('write', 4, {}, async (scene) => scene.kept.repeat?.() ?? skipped),

  count: operation(
    'write',
    4,
    { by, namespace: oneOf(...counters), cell: oneOf(...cells), amount: oneOf(1, 250, -70), key },
    (scene, step) =>
      contribute(scene, { ...step, values: [step.amount] }, (log) =>
        log.counter(step.namespace).add(BigInt(step.amount), { cell: step.cell, idempotencyKey: step.key }),
      ),
  ),

  measure: operation('alone', 1, { by, cell: oneOf(...cells), sample: oneOf(2, -5), key }, async (scene, step) => {
    if (!scene.history.hasVectors) {
      // Only readers of this moment get its key.
      if (scene.model.stored.guest !== undefined) return skipped
      const limits = ['--length', '2', '--max-abs', '100', '--max-count', '100']
      await scene.cluster.command('namespaces', 'create', 'latency', '--machine', 'vector', ...limits)
      scene.history.hasVectors = true
    }
    const short = (await scene.handle('admin')).vector('latency').addSample([], { cell: step.cell })
    await assert.rejects(short, RangeError, 'a sample without its measurement')
    const [values, options] = [[step.sample, step.sample ** 2], { cell: step.cell, idempotencyKey: step.key }]
    await contribute(scene, { ...step, namespace: 'latency', values }, (log) =>
      step.sample < 0
        ? log.vector('latency').add(values, options)
        : log.vector('latency').addSample([step.sample], options),
    )
  }),

  merge: operation(
    'write',
    3,
    { by, device: oneOf('phone', 'laptop'), add: oneOf(undefined, 'milk', 'jam'), remove: oneOf(undefined, 'milk') },
    async (scene, { by, device, add, remove }) => {
      const { model, kept } = scene
      // The phone starts again for each step. The laptop names its own writer.
      const copy = createCopy(set, kept.copies.get(device))
      if (remove !== undefined) {
        model.removeItem(device, remove)
        copy.change((state) => set.remove(state, remove))
      }
      if (add !== undefined) {
        model.addItem(device, add)
        copy.change((state, writer) => set.add(state, device === 'phone' ? writer : device, add))
      }
      const notes = (await scene.handle(by)).kv<MergingSet>('notes')
      if (model.stored.sharedSet === undefined) {
        await notes.put('list', set.empty, { subject: subjectOfSet, ifAbsent: true })
      }
      kept.copies.set(
        device,
        await (device === 'phone' ? copy.sync(notes, 'list') : sync(notes, 'list', set, copy.state)),
      )
      assert.deepEqual(set.values(kept.copies.get(device)!).sort(), model.sync(device), 'the merged set')
    },
  ),
}

export function putOf(scene: Scene, step: Target & { subject?: string; hours?: number; condition?: Condition }): Write {
  return {
    ...targetOf(step),
    op: 'put',
    value: scene.value(),
    subject: step.subject,
    expiresAt: step.hours && scene.model.hour + step.hours,
    ifPosition: positionFor(scene, step, step.condition),
  }
}

export function positionFor({ model }: Scene, target: Target, condition: Condition): string | null | undefined {
  if (condition === undefined) return undefined
  if (condition === 'absent') return null
  return (condition === 'older' ? model.versions(target).at(-2) : model.get(target))?.position ?? null
}

function conditionOf({ ifPosition }: Write) {
  return ifPosition === undefined ? {} : ifPosition === null ? { ifAbsent: true } : { ifPosition }
}

interface Sender {
  readonly by: Handle
  readonly key?: string | undefined
  readonly hasNoOrder?: boolean
}

export function send(scene: Scene, step: Sender, all: readonly Write[], call: (log: Cipherlog) => Promise<Done[]>) {
  const content = JSON.stringify(all.map(({ op, partition, name, value, tags }) => [op, partition, name, value, tags]))
  return decide(scene, step, { namespace: all[0]!.namespace, content, all }, call, (done) =>
    record(scene, step, all, done),
  )
}

/** Applies acknowledged writes to the model, and keeps the bytes that were sent for them. */
export function record(scene: Scene, step: Sender, all: readonly Write[], done: readonly Done[]): void {
  const { ciphertexts, wraps, envelopes } = scene.cluster.wire.take()
  const applied = [...all.entries()]
  // Writes in flight keep the order of their calls, unless the SDK has to seal them again under another content key.
  if (step.hasNoOrder === true || (ciphertexts.length > all.length && envelopes > 1)) {
    applied.sort(([a], [b]) => done[a]!.position.localeCompare(done[b]!.position, 'en', { numeric: true }))
  }
  for (const [i, write] of applied) {
    scene.model.apply(write, done[i]!.position)
    // A receipt needs the handle, and only these stay open. The agent's answers have none.
    if ((step.by === 'veteran' || step.by === 'admin') && 'receipt' in done[i]!)
      scene.kept.writes.set(done[i]!.position, done[i]!)
    // With several writes at once, or one that was sealed again, it is not known which bytes belong to which.
    const isKnown = ciphertexts.length === 1
    const ownKeys = write.subject !== undefined && all.every((each) => each.subject === write.subject) ? wraps : []
    scene.kept.bytes.set(done[i]!.position, { ciphertext: isKnown ? ciphertexts[0] : undefined, wraps: ownKeys })
  }
}

/** After most splits these namespaces are in different groups. */
export async function writeEverywhere(scene: Scene, by: Handle = 'veteran'): Promise<void> {
  for (const namespace of logNamespaces) await writes.append.run(scene, { by, namespace })
}

function contribute(
  scene: Scene,
  step: Sender & { readonly namespace: string; readonly cell: string; readonly values: readonly number[] },
  call: (log: Cipherlog) => Promise<Done>,
): Promise<void> {
  const { namespace, cell, values } = step
  return decide(
    scene,
    step,
    { namespace, content: JSON.stringify([cell, values]), all: [] },
    async (log) => [await call(log)],
    ([done]) => scene.model.add({ namespace, cell, values, position: done!.position, client: scene.clientOf(step.by) }),
  )
}

/** Makes a call, and compares its outcome with the model's verdict. */
export async function decide(
  scene: Scene,
  step: Sender,
  command: { readonly namespace: string; readonly content: string; readonly all: readonly Write[] },
  call: (log: Cipherlog) => Promise<Done[]>,
  onApplied: (done: Done[]) => void,
): Promise<void> {
  const { namespace, content, all } = command
  const client = scene.clientOf(step.by)
  const keyed: Keyed | undefined = step.key === undefined ? undefined : { client, namespace, key: step.key, content }
  // A position that a restore has removed can no longer be used as a condition.
  const { restores } = scene.history
  if (keyed !== undefined) {
    scene.kept.repeat = async () => {
      const isStale = scene.history.restores > restores && all.some(({ ifPosition }) => typeof ifPosition === 'string')
      const hasPassed =
        all.some(({ expiresAt }) => expiresAt !== undefined) && scene.model.verdict([], keyed).is === 'applied'
      if (!isStale && !hasPassed) await decide(scene, step, command, call, onApplied)
    }
  }
  const log = await scene.handle(step.by)
  const expected = scene.model.verdict(all, keyed)
  scene.cluster.wire.take()
  let done: Done[]
  try {
    done = await call(log)
  } catch (error) {
    if (error instanceof CommandOutcomeUnknownError || !/^ERR_(REJECTED_|RULE_|NOT_UNIQUE)/.test(codeOf(error) ?? ''))
      throw error
    return assert.equal(codeOf(error), expected.is, `the write is rejected with ${codeOf(error)}, not ${expected.is}`)
  }
  const [{ position, duplicate }] = done as [Done]
  if (expected.is === 'duplicate') {
    return assert.deepEqual(
      { position, duplicate },
      { position: expected.position, duplicate: true },
      'a repeated write',
    )
  }
  assert.equal('applied', expected.is, `the write is applied, not ${expected.is}`)
  onApplied(done)
  if (keyed !== undefined) scene.model.useKey(keyed, position)
}
