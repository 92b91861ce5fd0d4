/**
 * The custody of secrets: signing requests, scheduled rotation, revoked and destroyed versions, copies of the keyring and the
 * recovery kit. Every value must stay readable with what the operator was told to keep.
 */
import assert from 'node:assert/strict'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { equalBytes } from '@cipherlog/core'
import { erasureWithoutKeySince } from '@cipherlog/registry'
import type { Scene } from '../scene.ts'
import { eventually, sleep } from '../world/sleep.ts'
import { backUp } from './backups.ts'
import { rulesOf } from './cluster.ts'
import { sameKeyset } from './copies.ts'
import { erasing } from './erasing.ts'
import { endWatches } from './following.ts'
import { ofValues, rewrap } from './keys.ts'
import { codeOf, killedAfter, oneOf, operation, pick, picked, skipped, type Taken } from './operation.ts'
import { checkSums, checkValues } from './reads.ts'
import { activeVersion, fingerprintOf, takeAway } from './rights.ts'
import { checkStatistics } from './statistics.ts'
import { writes } from './writes.ts'

export const custody = {
  /** Writes a rotation to a file for the operators to sign, perhaps twice. It is submitted now, later or never. */
  request: operation(
    'alone',
    4,
    {
      namespace: oneOf('people', 'people', 'sorted', 'revenue', undefined),
      times: oneOf(1, 2),
      submits: oneOf(undefined, 0, 1),
    },
    async (scene, { namespace, times, submits }) => {
      const words = namespace === undefined ? ['rotate-names'] : ['rotate', namespace, '--grace', '0s']
      for (let i = 0; i < times; i++) {
        const file = join(scene.folder, `request-${scene.next()}`)
        await scene.cluster.command('keys', ...words, '--request', file)
        scene.kept.requests.push({ file, isOfNames: namespace === undefined })
      }
      if (submits !== undefined) await submit(scene, submits % times, { mayBeStale: false })
    },
  ),

  submit: operation('alone', 3, { request: pick }, (scene, { request }) =>
    submit(scene, request, { mayBeStale: true }),
  ),

  /** A timer rotates the keys that are due, perhaps in a copy of the folder that is then thrown away. */
  rotateDue: operation(
    'alone',
    3,
    { namespace: ofValues, inCopy: oneOf(false, true), killedAfter },
    async (scene, step) => {
      const { cluster } = scene
      const policy = await cluster.run({}, 'keys', 'rotation-policy', step.namespace, '--rotate-after-entries', '1')
      // The warning tells the operator not to use a temporary copy, and to back up the keyring after each rotation.
      const isWarned = policy.text.includes('only copy')
      await writes.put.run(scene, { by: 'fresh', namespace: step.namespace, name: 'bob' })
      // A key is due once a quorum of replicas has counted the write.
      await sleep(2000)
      const { keyEpoch } = await activeVersion(scene, step.namespace)
      const copy = step.inCopy && !isWarned ? join(scene.folder, `job-${scene.next()}`) : undefined
      const filter = (path: string): boolean => !/\/nodes[.\d]*$/.test(path)
      if (copy !== undefined) cpSync(cluster.directory, copy, { recursive: true, filter })
      await cluster.run(step, ...(copy === undefined ? [] : ['--dir', copy]), 'keys', 'rotate-due', '--grace', '0s')
      if (isWarned) scene.safe.renew()
      await eventually(async () => {
        assert.ok((await activeVersion(scene, step.namespace)).keyEpoch > keyEpoch, 'a key that is due was not rotated')
      })
    },
  ),

  /** The active version has leaked. The operator has other work to do before the rotation. */
  revokeKey: operation(
    'alone',
    2,
    { namespace: ofValues, meanwhile: oneOf(undefined, 'eraseSubject', 'eraseSubject', 'read'), killedAfter },
    async (scene, { namespace, meanwhile, killedAfter }) => {
      const fingerprint = fingerprintOf(await activeVersion(scene, namespace))
      await takeAway(scene, { of: 'key', namespace, fingerprint }, { killedAfter })
      if (meanwhile === 'eraseSubject') {
        await erasing.eraseSubject.run(scene, { by: 'fresh', subject: 'ada' }).catch(async (error: unknown) => {
          // Older rules refuse, and must then have erased nothing.
          if (codeOf(error) !== 'ERR_POLICY_KEYSET' || (await rulesOf(scene)) >= erasureWithoutKeySince) throw error
          await checkValues(scene, await scene.handle('fresh'))
        })
      }
      if (meanwhile === 'read') await checkValues(scene, await scene.handle('veteran'))
      await scene.cluster.command('keys', 'rotate', namespace)
    },
  ),

  /** The manual's procedure: rewrap, retire, make a new backup, and destroy. */
  destroyKey: operation('alone', 2, { namespace: ofValues, killedAfter }, async (scene, step) => {
    const { cluster, kept, safe } = scene
    const { registry } = await (await scene.handle('admin')).view.refresh()
    if (registry.keyset(registry.namespace(step.namespace)!.keyset)!.readers.size === 1) {
      for (const name of sameKeyset[step.namespace === 'people' ? 'people' : 'prices'])
        scene.copies.destroyable.add(name)
      await cluster.command('keys', 'rotate', step.namespace, '--destroyable', '--grace', '0s')
      await writes.put.run(scene, { by: 'fresh', namespace: step.namespace, name: 'bob' })
    }
    const { keyEpoch, version } = await activeVersion(scene, step.namespace)
    const { keyset } = await rewrap(scene, step.namespace)
    await cluster.command('keys', 'retire', step.namespace, String(keyEpoch))
    await backUp(scene)
    const destroy = () => cluster.run(step, 'keys', 'destroy', step.namespace, String(keyEpoch), '--yes')
    // The log has the secret of a shared version, sealed to each reader.
    if (version.shares!.length > 0) return assert.rejects(destroy(), /ERR_REGISTRY_KEY_STATE/)
    const before = await secretsOf(scene, keyset)
    await destroy()
    const after = await secretsOf(scene, keyset)
    const gone = before.filter(({ secret }) => !after.some((each) => equalBytes(each.secret, secret)))
    assert.deepEqual(
      [...new Set(gone.map((each) => each.keyEpoch))],
      [keyEpoch],
      'the versions that keys destroy removes',
    )
    kept.destroyed.push(...gone.map(({ secret }) => secret))
    // Older backups and copies of the keyring would need or have the version, so the operator gives them up.
    kept.backups.splice(0, kept.backups.length - 1)
    safe.renew()
  }),

  /** Makes the kit, or brings it up to date. */
  kit: operation('alone', 3, { killedAfter }, async (scene, step) => {
    const file = join(scene.safe.folder, 'kit')
    await scene.entrance.makeKit(file, step)
    scene.safe.kit = file
    scene.history.hasKit = true
  }),

  /** The keyring is lost, and the copy from the safe takes its place. */
  olderKeyring: operation('alone', 3, {}, useKeptKeyring),
}

export async function useKeptKeyring(scene: Scene): Promise<void> {
  await endWatches(scene)
  await scene.close()
  scene.kept.writes.clear()
  scene.safe.putBack()
  const log = await scene.handle('veteran')
  await checkValues(scene, log)
  await checkSums(scene, log)
  await checkStatistics(scene, log)
}

/** No program has saved a destroyed secret again. */
export async function checkDestroyed(scene: Scene): Promise<void> {
  if (scene.kept.destroyed.length === 0) return
  const back = (await secretsOf(scene)).filter(({ secret }) =>
    scene.kept.destroyed.some((each) => equalBytes(each, secret)),
  )
  assert.equal(back.length, 0, 'how many destroyed secrets are in the keyring again')
}

/** The secrets of key versions in the keyring's file. */
async function secretsOf({ cluster }: Scene, keyset?: Uint8Array) {
  const log = await cluster.open()
  const all = structuredClone(log.keyring.of('keyVersion', log.cluster))
  await cluster.close([log])
  return all.filter((each) => keyset === undefined || equalBytes(each.keyset, keyset))
}

/** A request expires after a week, or with the next key event. */
async function submit(scene: Scene, index: number, { mayBeStale }: { readonly mayBeStale: boolean }): Taken {
  const { cluster, history, kept } = scene
  const request = picked(kept.requests, index)
  if (request === undefined) return skipped
  kept.requests.splice(kept.requests.indexOf(request), 1)
  try {
    await cluster.command('operators', 'sign', request.file, '--yes')
    await cluster.command('operators', 'submit', request.file)
    history.hasNewNameKey ||= request.isOfNames
  } catch (error) {
    if (!mayBeStale || !/ERR_(REGISTRY|SIGNING)_/.test(String(error))) throw error
  }
}
