/** The namespace with a rule. Every way to write to a `kv` namespace either works there, or is refused with the reason. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Operator } from '@cipherlog/operator'
import { toHex } from '@cipherlog/core'
import { ownCircuitsSince } from '@cipherlog/registry'
import { riseMax, ruledNamespace as namespace, targetOf, type Write } from '../model.ts'
import type { Scene } from '../scene.ts'
import { createRuledNamespace } from '../world/cluster.ts'
import { rulesOf } from './cluster.ts'
import { erasing } from './erasing.ts'
import { by, kvOf, name, oneOf, operation, partition, subject, skipped, stated } from './operation.ts'
import { checkGet } from './reads.ts'
import { transact } from './transactions.ts'
import { condition, key, send, writes } from './writes.ts'

const call = oneOf(
  ...(['put', 'put', 'put', 'put', 'update', 'update', 'atomic', 'transaction', 'delete', 'erase'] as const),
  ...(['get', 'fall', 'leap', 'expire', 'keepNewest'] as const),
)

export const rules = {
  /** A cluster that began under older rules gets the namespace once they are raised. */
  addRule: operation('alone', 3, {}, async (scene) => {
    const admin = await scene.handle('admin')
    const { registry } = await admin.view.refresh()
    if (registry.rulesVersion < ownCircuitsSince || (await exists(scene))) return skipped
    await createRuledNamespace(scene.cluster, admin)
  }),

  underRule: operation('write', 40, { by, call, partition, name, subject, condition, key }, async (scene, given) => {
    if (!(await exists(scene))) return skipped
    const step = { ...given, namespace: namespace as never }
    const log = await scene.handle(step.by)
    switch (step.call) {
      case 'put':
      case 'atomic':
      case 'delete':
        return writes[step.call].run(scene, step as never)
      case 'update':
        return writes.update.run(scene, { ...targetOf(step), by: step.by } as never)
      case 'transaction': {
        const other = { does: 'change', namespace: 'people', name: step.name } as const
        return transact(scene, {
          by: step.by,
          actions: [{ ...targetOf(step), does: 'change', subject: step.subject }, other],
        })
      }
      case 'erase':
        return erasing.erase.run(scene, { ...step, by: 'admin' })
      case 'get':
        return checkGet(scene, log, step)
      case 'fall':
      case 'leap': {
        const value = { n: step.call === 'fall' ? 0 : 2 * riseMax }
        const write: Write = { ...targetOf(step), op: 'put', value }
        return send(scene, { by: step.by }, [write], async (own) => [
          await kvOf(own, step).put(step.name, value, stated()),
        ])
      }
      case 'expire':
        return assert.rejects(kvOf(log, step).put(step.name, { n: scene.next() }, { expiresIn: '1h' }), /cannot expire/)
      case 'keepNewest':
        await new Operator(await scene.handle('admin')).setRetention(namespace, 0)
        return scene.model.setRetention(namespace, 0)
    }
  }),

  /** In a namespace without deletion, no way to write removes a name. */
  noDelete: operation(
    'alone',
    2,
    { name, call: oneOf('delete', 'atomic', 'transaction', 'expire') },
    async (scene, step) => {
      if ((await rulesOf(scene)) < 5) return skipped
      const log = await scene.handle('veteran')
      const { registry } = await log.view.refresh()
      if (registry.namespace('deeds') === undefined) {
        const keyset = toHex(registry.namespace('people')!.keyset)
        await scene.cluster.command(
          'namespaces',
          'create',
          'deeds',
          '--machine',
          'kv',
          '--keyset',
          keyset,
          '--no-delete',
          '--yes',
        )
      }
      const deeds = log.kv('deeds')
      const { position } = await deeds.put(step.name, scene.next())
      const calls = {
        delete: () => deeds.delete(step.name),
        atomic: () => log.atomic([deeds.toDelete(step.name)]),
        transaction: () => log.transaction((tx) => tx.delete(deeds, step.name)),
        expire: () => deeds.put(step.name, 0, { expiresIn: '1h' }),
      }
      await assert.rejects(async () => calls[step.call](), { code: 'ERR_POLICY_NO_DELETE' })
      assert.equal((await deeds.get(step.name))?.position, position, 'the value after a refused deletion')
    },
  ),

  importUnderRule: operation('alone', 2, { name }, async (scene, { name }) => {
    if (!(await exists(scene))) return skipped
    const write: Write = { namespace, name, op: 'put', value: { n: scene.next() } }
    const file = join(scene.folder, `import-${scene.next()}.jsonl`)
    writeFileSync(file, `${JSON.stringify({ id: name, ...(write.value as object) })}\n`)
    const imported = scene.cluster.command<{ last: string }>('import', namespace, file, '--name-field', 'id')
    const { is } = scene.model.verdict([write])
    if (is === 'applied') scene.model.apply(write, (await imported).last)
    else await assert.rejects(imported, new RegExp(is))
  }),
}

async function exists(scene: Scene): Promise<boolean> {
  const { view } = await scene.handle('admin')
  return (await view.find(({ registry }) => registry.namespace(namespace))) !== undefined
}
