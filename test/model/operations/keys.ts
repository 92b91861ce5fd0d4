/** Changes of keys, and a reader who comes and goes. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { type Cipherlog } from '@cipherlog/client'
import { Operator } from '@cipherlog/client/operator'
import { eventually } from '../world/sleep.ts'
import { codeOf, oneOf, operation } from './operation.ts'
import { writes } from './writes.ts'

const ofValues = oneOf('people', 'people', 'sorted')

export const keys = {
  /** Rotates through the CLI, which is a separate process, or through a handle. */
  rotate: operation(
    'change',
    4,
    { namespace: oneOf('people', 'people', 'sorted', 'revenue'), by: oneOf('command', 'admin') },
    async (scene, { namespace, by }) => {
      if (by === 'command') await scene.cluster.command('keys', 'rotate', namespace)
      else await rotate(await scene.handle('admin'), namespace)
    },
  ),

  /** Afterwards no value needs the old versions, so they are retired. */
  rewrap: operation('alone', 3, { namespace: ofValues, retires: oneOf(false, true) }, async (scene, step) => {
    const admin = await scene.handle('admin')
    const { keyset, keyEpoch } = await rotate(admin, step.namespace)
    await admin.rewrap(keyset)
    if (scene.model.stored.guest !== undefined) await (await scene.handle('guest')).rewrap(keyset)
    await eventually(async () => {
      const older = [...(await admin.envelopesUnder(keyset))].filter(([each, count]) => each < keyEpoch && count > 0)
      assert.deepEqual(older, [], 'keys under older versions after a rewrap')
    })
    if (step.retires) await new Operator(admin).retireKeyVersion(keyset, keyEpoch - 1)
  }),

  rekey: operation('alone', 1, {}, async (scene) => {
    const admin = await scene.handle('admin')
    const { keyset, keyEpoch } = await rotate(admin, 'revenue')
    await eventually(async () => {
      await admin.rekey(keyset)
      assert.deepEqual(await admin.sumsUnder(keyset, keyEpoch - 1), [], 'sums under the old key after a rekey')
    })
  }),

  rotateNames: operation('change', 2, {}, async (scene) => {
    scene.history.hasNewNameKey = true
    await scene.cluster.command('keys', 'rotate-names')
  }),

  changeKey: operation('change', 1, {}, async (scene) => {
    try {
      await (await scene.handle('admin')).changeKey()
    } catch (error) {
      // A client changes its key at most once an hour.
      if (codeOf(error) !== 'ERR_REGISTRY_KEY_STATE') throw error
    }
  }),

  invite: operation('alone', 2, {}, async (scene) => {
    const { cluster, model } = scene
    if (model.stored.guest !== undefined) return
    const name = `guest-${scene.next()}`
    const asGuest = ['--dir', join(scene.folder, name), 'join']
    const { request } = await cluster.command<{ request: string }>(
      ...asGuest,
      (await scene.handle('admin')).replicas.preferred,
    )
    const grant = ['--grant', '*:read,envelope,put,delete,append,add,adjust,transact']
    const { invitation } = await cluster.command<{ invitation: string }>(
      'clients',
      'add',
      name,
      '--read',
      ...grant,
      request,
    )
    await cluster.command(...asGuest, invitation)
    model.stored.guest = name
  }),

  /** The guest writes nothing more, and opens nothing that is written from now on. */
  revoke: operation('alone', 1, {}, async (scene) => {
    const { guest: name } = scene.model.stored
    if (name === undefined) return
    const guest = await scene.handle('guest')
    await scene.cluster.command('clients', 'revoke', name, '--reason', 'has left', '--yes')
    scene.model.stored.guest = undefined
    await assert.rejects(guest.kv('people').put('bob', 'from a revoked client'), (error) =>
      /^ERR_.*(REVOKED|CLIENT)$/.test(codeOf(error) ?? ''),
    )
    const secret = { by: 'admin', namespace: 'people', name: 'bob' } as const
    await writes.put.run(scene, secret)
    const read = await guest
      .kv('people')
      .get('bob')
      .catch((error: unknown) => assert.match(codeOf(error) ?? '', /^ERR_/))
    assert.notDeepEqual(read?.value, scene.model.get(secret)!.value, 'a revoked client opens a new value')
    await scene.close([name])
  }),
}

async function rotate(admin: Cipherlog, namespace: string): Promise<{ keyset: Uint8Array; keyEpoch: number }> {
  const { keyset } = admin.view.current.registry.namespace(namespace)!
  const { keyEpoch } = await new Operator(admin).rotateKey({ keyset, readers: [admin.keyring], graceMs: 0 })
  return { keyset, keyEpoch }
}
