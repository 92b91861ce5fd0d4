/** Under a schema, each record has the subject of its owner and keeps its lifetime, also during copies and erasures. */
import assert from 'node:assert/strict'
import type { Cipherlog, Done, Value } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { declarationsSince, omissionsSince, partitionErasuresSince, unerasedConditionsSince } from '@cipherlog/registry'
import { bindSchema } from '../../../packages/app/src/handle.ts'
import { checkSchema } from '../../../packages/app/src/schema/define-schema.ts'
import { targetOf, type Target, type Write } from '../model.ts'
import type { Scene } from '../scene.ts'
import { rulesOf } from './cluster.ts'
import { erased } from './erasing.ts'
import { by, codeOf, kvNamespaces, kvOf, oneOf, operation, pick, picked, skipped, stated, target } from './operation.ts'
import { checkGet } from './reads.ts'
import { putOf, send } from './writes.ts'

const declaredHours = 72
const ownerOf = (value: unknown) => (value as { readonly owner?: string }).owner!
const declared = {
  machine: 'kv',
  subject: ({ value }: { value: unknown }) => ownerOf(value),
  expiresIn: `${declaredHours}h`,
} as const
const owner = oneOf('ada', 'bob')

async function withSchema<T>(scene: Scene, use: (app: Cipherlog) => Promise<T>): Promise<T> {
  const schema = checkSchema({ namespaces: Object.fromEntries(kvNamespaces.map((name) => [name, declared])) })
  const warn = ({ message }: { message: string }) => assert.fail(message)
  const app: Cipherlog = bindSchema(await scene.cluster.open(), { schema, grants: [], warn })
  return use(app).finally(() => scene.cluster.close([app]))
}

/** The write of an update or a transaction that has no options. A subject that a caller has chosen stays. */
function rewriteOf({ model }: Scene, where: Target, value: unknown): Write {
  const old = model.get(where)
  const isChosen = old?.subject !== undefined && old.subject !== ownerOf(old.value)
  const expiresAt = old === undefined ? model.hour + declaredHours : old.expiresAt
  return { ...targetOf(where), op: 'put', value, subject: isChosen ? old.subject : ownerOf(value), expiresAt }
}

async function putOwned(scene: Scene, app: Cipherlog, where: Target, subject: string, isPermanent: boolean) {
  const value = { ...scene.value(), owner: subject }
  const expiresAt = isPermanent ? undefined : scene.model.hour + declaredHours
  await send(scene, { by: 'fresh' }, [{ ...targetOf(where), op: 'put', value, subject, expiresAt }], async () => [
    await kvOf(app, where).put(where.name, value, isPermanent ? { expiresAt: null } : {}),
  ])
}

async function putWithoutSubject(scene: Scene, where: Target, isOnPurpose: boolean): Promise<void> {
  const write = scene.model.updateOf(where, scene.value())
  await send(scene, { by: 'fresh' }, [write], async (log) => {
    const kv = kvOf(log, where)
    const { expiresAt = null } = (await kv.get(where.name))!
    return [await kv.put(where.name, write.value as Value, { subject: isOnPurpose ? null : undefined, expiresAt })]
  })
}

function note(scene: Scene, write: Write, { position }: Done): void {
  scene.model.apply(write, position)
  scene.kept.concurrent.add(position)
}

export const owners = {
  putOwned: operation('write', 6, { ...target, owner, isPermanent: oneOf(false, true) }, (scene, step) =>
    withSchema(scene, (app) => putOwned(scene, app, step, step.owner, step.isPermanent)),
  ),

  /** Any record gets an owner, or another one. */
  changeOwner: operation(
    'write',
    8,
    { value: pick, owner, call: oneOf('update', 'transaction'), hasNoneOnPurpose: oneOf(undefined, true) },
    async (scene, step) => {
      const found = picked(
        kvNamespaces.flatMap((namespace) => scene.model.values(namespace)),
        step.value,
      )
      if (found === undefined) return skipped
      const value = { ...scene.value(), owner: step.owner }
      const rewrite = rewriteOf(scene, found, value)
      // The model does not record how each value came to have no subject, so this step decides that.
      if (found.subject === undefined) await putWithoutSubject(scene, found, step.hasNoneOnPurpose === true)
      const keepsNone = found.subject === undefined && step.hasNoneOnPurpose && (await rulesOf(scene)) >= omissionsSince
      await withSchema(scene, async (app) => {
        const kv = kvOf(app, found)
        await send(scene, { by: 'fresh' }, [keepsNone ? { ...rewrite, subject: undefined } : rewrite], async () =>
          step.call === 'update'
            ? [(await kv.update(found.name, () => value))!]
            : (await app.transaction((tx) => tx.put(kv, found.name, value))).writes(),
        )
        await checkGet(scene, app, found)
      })
    },
  ),

  /**
   * While Ada or her partition is erased, a job copies her record into another namespace, and her order passes to Bob. No copy may be
   * left. If the order has reached Bob first, it must outlast the erasure of Ada.
   */
  copyDuringErasure: operation(
    'alone',
    6,
    {
      from: oneOf('people', 'prices'),
      erases: oneOf('subject', 'subject', 'partition'),
      passesAt: oneOf(0, 0, 1, 2),
      isPermanent: oneOf(false, true),
    },
    async (scene, { from, erases, isPermanent, passesAt }) => {
      const rules = await rulesOf(scene)
      if (
        erases === 'partition'
          ? rules < partitionErasuresSince
          : scene.history.hasNewNameKey && rules < unerasedConditionsSince
      )
        return skipped
      const to = from === 'people' ? 'prices' : 'people'
      const source = { namespace: from, partition: 'bank', name: 'ada' }
      const copy = { ...source, namespace: to }
      const order = { namespace: to, name: 'ada/1' }
      await withSchema(scene, async (app) => {
        for (const each of [source, copy, order]) await putOwned(scene, app, each, 'ada', isPermanent)
        const { expiresAt } = scene.model.get(copy)!
        const applied: [Write, Done][] = []
        const copyOnce = async (): Promise<void> => {
          const done = await app.transaction(async (tx) => {
            const read = await tx.get(kvOf(app, source), source.name)
            if (read === undefined) return undefined
            const value = { ...scene.value(), owner: ownerOf(read.value) }
            tx.put(kvOf(app, copy), copy.name, value)
            return value
          })
          if (done.value === undefined) return
          applied.push([
            { ...copy, op: 'put', subject: 'ada', value: done.value, expiresAt },
            (await done.writes())[0]!,
          ])
        }
        const passOrder = async (): Promise<void> => {
          const write = rewriteOf(scene, order, { ...scene.value(), owner: 'bob' })
          const done = await kvOf(app, order).update(order.name, (old) => old && (write.value as Value))
          if (done !== undefined) applied.push([write, done])
        }
        // The job runs before each bundle of the erasure, which is the worst moment.
        const { wire } = scene.cluster
        const intervene = (count: number): void =>
          wire.aroundNextBundle(async (sendBundle) => {
            await Promise.all([copyOnce(), count === passesAt && passOrder()])
            intervene(count + 1)
            return sendBundle()
          })
        const admin = await scene.handle('admin')
        const what = erases === 'subject' ? 'ada' : { partition: 'bank', namespaces: ['people', 'prices'] }
        intervene(0)
        const done = await (
          typeof what === 'string'
            ? admin.eraseSubject(what)
            : admin.erasePartition(what.partition, { namespaces: what.namespaces })
        ).finally(() => wire.aroundNextBundle(undefined))
        wire.take()
        for (const [write, result] of applied) note(scene, write, result)
        erased(scene, what, done)
        for (const each of [source, copy, order]) await checkGet(scene, admin, each)
      })
    },
  ),

  /** A program replaces a value that it has not read, and states its subject, its expiry, both or neither. */
  putUnread: operation(
    'write',
    8,
    {
      value: pick,
      subject: oneOf(undefined, null, 'bob'),
      hours: oneOf(undefined, null, 72),
      key: oneOf(undefined, 'job-3'),
    },
    async (scene, step) => {
      const old = picked(
        kvNamespaces.flatMap((namespace) => scene.model.values(namespace)),
        step.value,
      )
      if (old === undefined || (await rulesOf(scene)) < omissionsSince) return skipped
      const { subject, hours } = step
      const expiresAt = hours ? scene.model.hour + hours : undefined
      const write: Write = {
        ...targetOf(old),
        op: 'put',
        value: scene.value(),
        subject: subject ?? undefined,
        expiresAt,
      }
      const options = { subject, ...(hours ? { expiresIn: `${hours}h` } : { expiresAt: hours }) }
      const put = (log: Cipherlog, idempotencyKey?: string) =>
        kvOf(log, old).put(old.name, write.value as Value, { ...options, idempotencyKey })
      if (!(old.subject && subject === undefined) && !(old.expiresAt && hours === undefined))
        return send(scene, { by: 'fresh' }, [write], async (log) => [await put(log)])
      const log = await scene.handle('fresh')
      assert.equal(
        await put(log, step.key).then(() => 'applied', codeOf),
        'ERR_REJECTED_OMITTED',
        'a put that omits something',
      )
      await checkGet(scene, log, old)
    },
  ),

  /** The declaration of `events` stays, so that restores meet it. An append never expires, so it disturbs no other step. */
  declare: operation('alone', 2, { ...target, stays: oneOf(true, true, false) }, async (scene, step) => {
    if ((await rulesOf(scene)) < declarationsSince) return skipped
    const operator = new Operator(await scene.handle('admin'))
    const declare = (namespace: string, subjects: boolean, expiry: boolean) =>
      operator.submit({ type: 'declare', namespace, subjects, partitions: false, expiry })
    await declare(step.namespace, true, true)
    const log = await scene.cluster.open()
    const kv = kvOf(log, step)
    const refusal = { code: 'ERR_POLICY_DECLARED', details: { namespace: step.namespace, missing: ['expiry'] } }
    await assert.rejects(kv.put(step.name, 1, { subject: 'ada' }), refusal)
    const write = putOf(scene, { ...targetOf(step), subject: 'ada' })
    await send(scene, { by: 'fresh' }, [write], async () => [
      await kv.put(step.name, write.value as Value, stated({ subject: 'ada' })),
    ]).finally(() => scene.cluster.close([log]))
    await declare(step.namespace, false, false)
    await declare('events', false, step.stays)
    scene.model.stored.isDeclared = step.stays
  }),

  /** A program reads a value, and replaces it without options. */
  putAfterRead: operation('write', 3, { by, ...target }, async (scene, step) => {
    const [log, old] = [await scene.handle(step.by), scene.model.get(step)]
    await checkGet(scene, log, step)
    const write: Write = { ...targetOf(step), op: 'put', value: scene.value() }
    const put = () => kvOf(log, step).put(step.name, write.value as Value)
    if ((old?.subject ?? old?.expiresAt) === undefined) return send(scene, step, [write], async () => [await put()])
    assert.equal(
      await put().then(() => 'applied', codeOf),
      'ERR_REJECTED_OMITTED',
      'a put that drops a subject or an expiry',
    )
  }),
}
