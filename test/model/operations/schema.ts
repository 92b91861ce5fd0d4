/** A deployment applies its schema again, whatever has happened to the keys, the rules and the logs since the first time. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Operator } from '@cipherlog/operator'
import type { Cipherlog, Done, Value } from '@cipherlog/client'
import { readPolicies } from '@cipherlog/format'
import { z } from 'zod'
import { bindSchema } from '../../../packages/app/src/handle.ts'
import { planSchema, type DataReport, type Plan } from '../../../packages/app/src/index.ts'
import { checkSchema } from '../../../packages/app/src/schema/define-schema.ts'
import type { Write } from '../model.ts'
import { checkAccess, grantsFor, noteChange } from './access.ts'
import { killedAfter, kvNamespace, kvOf, oneOf, operation, target } from './operation.ts'
import { putOf, record, send } from './writes.ts'
import { parseGrants } from '../entrances.ts'

const withoutIsAdmin = z.looseObject({}).transform(({ isAdmin: _, ...others }) => others)

/** A plan must refuse an index that would miss records: after a rename, and while a backfill has not added its field. */
async function checkBlindIndexes(log: Cipherlog, namespace: string, hasRecords: boolean): Promise<void> {
  const indexes = { squad: { fields: ['squad'], unique: true } }
  const isRefused = async (declared: object) => {
    const { steps } = await planSchema(log, { namespaces: { [namespace]: { machine: 'kv', indexes, ...declared } } })
    return steps.some((step) => step.target === `${namespace}:squad` && step.risk === 'impossible')
  }
  assert.equal(await isRefused({ value: z.object({ team: z.string() }) }), true, 'an index on a renamed field')
  const backfill = (value: object) => ({ ...value, squad: 'first' })
  assert.equal(await isRefused({ backfill }), hasRecords, 'an index before its backfill')
}

export const schema = {
  /** `cipherlog apply` creates a namespace, changes its retention, and decides what the running service reads. */
  applyFile: operation(
    'alone',
    3,
    {
      reads: oneOf<readonly string[]>([], ['people'], ['prices'], ['people', 'prices']),
      days: oneOf(30, 400),
      killedAfter,
    },
    async (scene, step) => {
      const { service } = scene.kept
      const namespaces = { declared: { machine: 'log', keep: `${step.days}d` } }
      const clients = service && { [service.name]: { grants: parseGrants(grantsFor(step.reads)) } }
      const file = join(scene.folder, `schema-${scene.next()}.mjs`)
      writeFileSync(file, `export default ${JSON.stringify({ namespaces, clients })}`)
      await scene.cluster.run(step, 'apply', file, '--yes')
      if (service !== undefined) {
        const before = service.reads
        service.reads = step.reads
        await noteChange(scene, service, before)
      }
      const { registry } = await (await scene.handle('fresh')).view.refresh()
      assert.equal(registry.namespace('declared')?.retention?.keepMs, step.days * 86_400_000)
      assert.deepEqual((await scene.cluster.command<Plan>('apply', file)).steps, [], 'the steps of a second run')
      await checkAccess(scene)
    },
  ),

  /**
   * A program writes without options, under a schema that declares the subject `bob` and an expiry. An update keeps the stored subject
   * and lifetime. A field that the validator strips is refused first.
   */
  putDeclared: operation('write', 5, { ...target, call: oneOf('put', 'update') }, async (scene, step) => {
    const stored = step.call === 'update' ? scene.model.get(step) : undefined
    const declared = putOf(scene, { ...step, subject: 'bob', hours: 72 })
    const write = { ...declared, subject: stored?.subject ?? 'bob', expiresAt: (stored ?? declared).expiresAt }
    const namespaces = {
      [step.namespace]: { machine: 'kv', value: withoutIsAdmin, subject: () => 'bob', expiresIn: '72h' },
    } as const
    const binding = {
      schema: checkSchema({ namespaces }),
      grants: [],
      warn: ({ message }: { message: string }) => assert.fail(message),
    }
    const app: Cipherlog = bindSchema(await scene.cluster.open(), binding)
    const [kv, value] = [kvOf(app, step), write.value as Value]
    const store = async (each: Value) =>
      step.call === 'put' ? await kv.put(step.name, each) : (await kv.update(step.name, () => each))!
    await send(scene, { by: 'fresh' }, [write], async () => {
      await assert.rejects(store({ ...(value as object), isAdmin: true }), { code: 'ERR_SCHEMA_VALUE' })
      return [await store(value)]
    }).finally(() => scene.cluster.close([app]))
  }),

  /** `cipherlog apply --after` moves all records into one team. It rewrites the others once, and keeps subjects and expiry. */
  backfill: operation(
    'alone',
    4,
    { namespace: kvNamespace, team: oneOf('red', 'blue'), killedAfter },
    async (scene, step) => {
      const { namespace, team } = step
      const log = await scene.handle('fresh')
      const { ordered, noDelete, readPolicy } = (await log.view.refresh()).registry.namespace(namespace)!
      const options = {
        machine: 'kv',
        ordered,
        noDelete,
        readPolicy: readPolicy === readPolicies.public ? 'public' : 'granted',
      }
      const file = join(scene.folder, `schema-${scene.next()}.mjs`)
      const declared = `{ ...${JSON.stringify(options)}, backfill: (value) => ({ ...value, team: '${team}' }) }`
      writeFileSync(file, `export default { namespaces: { ${namespace}: ${declared} } }`)
      const values = scene.model.values(namespace)
      const writes = values
        .filter(({ value }) => (value as { team: string }).team !== team)
        .map((old): Write => scene.model.updateOf(old, { ...(old.value as object), team }))
      const checked = async () =>
        (await scene.cluster.command<{ data: DataReport }>('apply', file, '--check')).data.namespaces
      const counts = { namespace, records: values.length, awaitingIndexes: [] }
      assert.deepEqual(await checked(), [{ ...counts, pending: writes.length }], 'the check before a backfill')
      await checkBlindIndexes(log, namespace, values.length > 0)
      await scene.cluster.run(step, 'apply', file, '--after', '--yes')
      assert.deepEqual(await checked(), [{ ...counts, pending: 0 }], 'the check after a backfill')
      const reads = await Promise.all(writes.map(async (write) => (await kvOf(log, write).get(write.name))!))
      assert.deepEqual(
        reads.map(({ value }) => value),
        writes.map(({ value }) => value),
        'the rewritten values',
      )
      // The command has sent these bytes among others.
      scene.cluster.wire.take()
      record(
        scene,
        { by: 'fresh', hasNoOrder: true },
        writes,
        reads.map(({ position }) => ({ position }) as Done),
      )
      for (const { position } of reads) scene.kept.concurrent.add(position)
    },
  ),

  applySchema: operation('alone', 2, {}, async (scene) => {
    const admin = await scene.handle('admin')
    const { registry } = await admin.view.refresh()
    const operator = new Operator(admin, { onWarning: scene.safe.heed })
    await scene.cluster.command(
      'namespaces',
      'create',
      'revenue',
      '--machine',
      'counter',
      '--circuit',
      'sealed-amount-32',
      '--if-not-exists',
    )
    assert.equal((await operator.ensureNamespace({ name: 'revenue', machine: 'counter' })).created, false)
    await assert.rejects(operator.ensureNamespace({ name: 'revenue', machine: 'kv' }), { code: 'ERR_REGISTRY_ID_USED' })
    const after = (await admin.view.refresh()).registry
    assert.deepEqual(after.namespaces(), registry.namespaces())
    assert.equal(after.keysets().length, registry.keysets().length)
  }),
}
