/** A deployment applies its schema again, whatever has happened to the keys, the rules and the logs since the first time. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Operator } from '@cipherlog/client/operator'
import type { Plan } from '../../../packages/app/src/index.ts'
import { checkAccess, grantsFor } from './access.ts'
import { killedAfter, oneOf, operation } from './operation.ts'
import { parseGrants } from '../entrances.ts'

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
      if (service !== undefined) service.reads = step.reads
      const { registry } = await (await scene.handle('fresh')).view.refresh()
      assert.equal(registry.namespace('declared')?.retention?.keepMs, step.days * 86_400_000)
      assert.deepEqual((await scene.cluster.command<Plan>('apply', file)).steps, [], 'the steps of a second run')
      await checkAccess(scene)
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
