/** Routine changes of keys. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { Scene } from '../scene.ts'
import { eventually } from '../world/sleep.ts'
import { codeOf, killedAfter, oneOf, operation, skipped } from './operation.ts'

/** A namespace of each keyset of values, and of any keyset. */
export const ofValues = oneOf('people', 'people', 'sorted')
export const ofKeysets = oneOf('people', 'people', 'sorted', 'revenue')

export const keys = {
  /** Rotates through the CLI, which is a separate process, or through a handle. */
  rotate: operation(
    'change',
    4,
    { namespace: ofKeysets, by: oneOf('command', 'admin'), killedAfter },
    async (scene, step) => {
      if (step.by === 'command') await scene.cluster.run(step, 'keys', 'rotate', step.namespace)
      else await rotate(scene, step.namespace)
    },
  ),

  /** Afterwards no value needs the old versions, so they are retired. */
  rewrap: operation('alone', 3, { namespace: ofValues, retires: oneOf(false, true) }, async (scene, step) => {
    const { keyset, keyEpoch } = await rewrap(scene, step.namespace)
    if (step.retires) await (await scene.operator()).retireKeyVersion(keyset, keyEpoch - 1)
  }),

  rekey: operation('alone', 1, {}, async (scene) => {
    const admin = await scene.handle('admin')
    const { keyset, keyEpoch } = await rotate(scene, 'revenue')
    await eventually(async () => {
      await admin.rekey(keyset)
      assert.deepEqual(await admin.sumsUnder(keyset, keyEpoch - 1), [], 'sums under the old key after a rekey')
    })
  }),

  rotateNames: operation('change', 4, { killedAfter }, async (scene, step) => {
    scene.history.hasNewNameKey = true
    await scene.cluster.run(step, 'keys', 'rotate-names')
  }),

  changeKey: operation('change', 1, {}, async (scene) => {
    try {
      await (await scene.handle('admin')).changeKey({ onWarning: scene.safe.heed })
      scene.history.hasChangedKey = true
    } catch (error) {
      // A client changes its key at most once an hour.
      if (codeOf(error) !== 'ERR_REGISTRY_KEY_STATE') throw error
      return skipped
    }
  }),
}

/** Rotates through a handle. */
export async function rotate(scene: Scene, namespace: string): Promise<{ keyset: Uint8Array; keyEpoch: number }> {
  const admin = await scene.handle('admin')
  const { keyset } = admin.view.current.registry.namespace(namespace)!
  const { keyEpoch } = await (await scene.operator()).rotateKey({ keyset, readers: [admin.keyring], graceMs: 0 })
  return { keyset, keyEpoch }
}

/** Rotates, and wraps all content keys for the new version. */
export async function rewrap(scene: Scene, namespace: string): Promise<{ keyset: Uint8Array; keyEpoch: number }> {
  const admin = await scene.handle('admin')
  const { keyset, keyEpoch } = await rotate(scene, namespace)
  const { damaged = [] } = await admin.rewrap(keyset)
  assert.ok(damaged.length === 0 || scene.history.hasForgery, 'a rewrap blames an honest writer')
  if (scene.model.stored.guest !== undefined) await (await scene.handle('guest')).rewrap(keyset)
  else if (scene.kept.service?.reads.includes(namespace === 'sorted' ? 'prices' : namespace) === true) {
    await (await scene.serviceHandle()).rewrap(keyset)
  } else if (scene.safe.kit !== undefined) {
    // The kit is the second reader, which has to confirm.
    const asKit = ['--dir', join(scene.folder, `kit-${scene.next()}`)]
    await scene.cluster.command(...asKit, 'kit', 'recover', scene.safe.kit)
    await scene.cluster.command(...asKit, 'keys', 'rewrap', namespace)
  }
  await eventually(async () => {
    const older = [...(await admin.envelopesUnder(keyset))].filter(([each, count]) => each < keyEpoch && count > 0)
    const left = older.reduce((sum, [, count]) => sum + count, 0)
    assert.equal(left, damaged.length, 'how many keys are under older versions after a rewrap')
  })
  return { keyset, keyEpoch }
}
