/** A deployment applies its schema again, whatever has happened to the keys, the rules and the logs since the first time. */
import assert from 'node:assert/strict'
import { Operator } from '@cipherlog/client/operator'
import { operation } from './operation.ts'

export const schema = {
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
