/** Clients who come and go. A right that was taken away never returns unannounced. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { Cipherlog } from '@cipherlog/client'
import { readProfile } from '@cipherlog/client/profile'
import { toHex } from '@cipherlog/core'
import type { KeyVersionEntry } from '@cipherlog/registry'
import type { Revocation } from '../model.ts'
import type { Scene } from '../scene.ts'
import type { Interruption } from '../world/cluster.ts'
import { codeOf, killedAfter, operation, skipped } from './operation.ts'
import { checkShutOutOfStatistics } from './statistics.ts'
import { writes } from './writes.ts'

export const rights = {
  invite: operation('alone', 3, {}, async (scene) => {
    const { cluster, model } = scene
    if (model.stored.guest !== undefined) return skipped
    const name = `guest-${scene.next()}`
    const asGuest = ['--dir', join(scene.folder, name), 'join']
    // A running handle may still know the address of a node that has left.
    const address = (await readProfile(cluster.directory)).endpoints[0]!
    const { request } = await cluster.command<{ request: string }>(...asGuest, address)
    const grants = ['*:read,envelope,put,delete,append,add,adjust,transact']
    const invitation = await scene.entrance.invite(name, grants, request)
    await cluster.command(...asGuest, invitation)
    model.stored.guest = name
  }),

  /** The guest writes nothing more, and opens nothing that is written from now on. */
  revoke: operation('alone', 3, { killedAfter }, async (scene, step) => {
    const { guest: client } = scene.model.stored
    if (client === undefined) return skipped
    const guest = await scene.handle('guest')
    await takeAway(scene, { of: 'client', client }, step)
    await checkShutOut(scene, guest, /^ERR_.*(REVOKED|CLIENT)$/)
    await checkShutOutOfStatistics(scene, guest)
    await scene.close([client])
  }),

  /** A client that only writes joins, or else loses its grant. */
  writer: operation('alone', 3, {}, async (scene) => {
    const { entrance, model } = scene
    if (model.stored.writer !== undefined) return takeAway(scene, { of: 'grant', client: model.stored.writer })
    const name = `writer-${scene.next()}`
    await entrance.addWriter(name, ['people:envelope,put'], join(scene.folder, name))
    model.stored.writer = name
  }),

  /** A list that grows is imported again. Each member is one client, whose secret writes under the present name key. */
  roll: operation('alone', 2, { killedAfter }, async (scene, step) => {
    const { cluster } = scene
    const labels = ['member-a', 'member-b', `member-${scene.next()}`]
    const secret = await scene.entrance.addList(labels, ['offsets:envelope,put'], step)
    const admin = await scene.handle('admin')
    const member = await Cipherlog.fromSecret(secret, { dial: cluster.wire.dial })
    await member
      .kv('offsets')
      .put('roll', labels)
      .then((write) => write.receipt())
      .finally(() => member.close())
    assert.deepEqual((await admin.kv('offsets').get('roll'))?.value, labels, 'the write of an imported client')
    const registered = (await admin.view.refresh()).registry.clients().map(({ label = '' }) => label)
    assert.deepEqual(
      registered.filter((label) => labels.includes(label)),
      labels,
      'the clients of a list',
    )
  }),
}

/** Takes the steps that the manual gives for a revocation. A key version must be the active one. */
export async function takeAway(scene: Scene, revocation: Revocation, step: Interruption = {}): Promise<void> {
  const { entrance, model } = scene
  if (revocation.of === 'key') {
    const { keyEpoch } = await activeVersion(scene, revocation.namespace)
    await entrance.revokeKey(revocation.namespace, keyEpoch, step)
  } else if (revocation.of === 'client') await entrance.remove(revocation.client, step)
  else await entrance.setGrants(revocation.client, ['events:envelope,append'], 'unchanged', step)
  model.revoke(revocation)
  if (revocation.of === 'client') await scene.copies.taken(revocation.client)
}

/** Takes a right away again that a restore has announced as possibly back. */
export async function takeAwayAgain(scene: Scene, revocation: Revocation, output: string): Promise<void> {
  const { registry } = await (await scene.handle('admin')).view.refresh()
  if (revocation.of === 'client' && !registry.clients().some(({ label }) => label === revocation.client)) {
    assert.match(output, /is not listed, but still has the keys/, 'a restore does not warn of readers that it lacks')
    for (const name of ['people', 'sorted']) await scene.cluster.command('keys', 'rotate', name, '--grace', '0s')
  }
  const isBack =
    revocation.of === 'key'
      ? fingerprintOf(await activeVersion(scene, revocation.namespace)) === revocation.fingerprint
      : registry.clients().some(({ label, revoked }) => label === revocation.client && revoked === undefined)
  if (!isBack) return
  await takeAway(scene, revocation)
  if (revocation.of === 'key') await scene.cluster.command('keys', 'rotate', revocation.namespace)
}

/** Nobody has a right that was taken away in this run. */
export async function checkRights(scene: Scene): Promise<void> {
  const { cluster, model } = scene
  for (const revocation of model.revocations) {
    if (revocation.of === 'key') {
      const active = fingerprintOf(await activeVersion(scene, revocation.namespace))
      assert.notEqual(active, revocation.fingerprint, 'a revoked key version is active again')
      continue
    }
    // A client that the log does not know may be refused when it connects.
    const former = await cluster.open(join(scene.folder, revocation.client)).catch(requireRefusal)
    if (former === undefined) continue
    await checkShutOut(scene, former, /^ERR_.*(REVOKED|CLIENT|GRANT)$/)
    await cluster.close([former])
  }
}

async function checkShutOut(scene: Scene, former: Cipherlog, refusal: RegExp): Promise<void> {
  const people = former.kv('people')
  const outcome = await people.put('bob', 'from a former client').then(() => 'applied', codeOf)
  if (outcome === 'ERR_KEY_MISSING') {
    // A client that lacks the newest name key fails before its grant is checked.
    const grant = former.view.current.registry.grantFor(former.identity!.client, 'people', 'put', Date.now())
    assert.equal(grant, undefined, 'a former client has its grant')
  } else assert.match(outcome ?? '', refusal, 'a former client writes')
  const secret = { by: 'admin', namespace: 'people', name: 'bob' } as const
  await writes.put.run(scene, secret)
  // A client that has kept the old name key may find another value, so the newest entry is read by its position too.
  const { value, position } = scene.model.get(secret)!
  const reads = [
    people.get('bob'),
    former.read({ until: position, backwards: true, limit: 1 }).then(({ entries }) => entries[0]),
  ]
  for (const read of await Promise.all(reads.map((each) => each.catch(requireRefusal)))) {
    assert.notDeepEqual(read?.value, value, 'a former client opens a new value')
  }
}

function requireRefusal(error: unknown): undefined {
  if (/^ERR_(KEY|POLICY|REGISTRY|REFUSED)_/.test(codeOf(error) ?? '')) return undefined
  throw error
}

export async function activeVersion(scene: Scene, namespace: string): Promise<KeyVersionEntry> {
  const { registry } = await (await scene.handle('admin')).view.refresh()
  return registry.keyset(registry.namespace(namespace)!.keyset)!.current
}

/** A restore can give the number of a version to another key. */
export function fingerprintOf({ version }: KeyVersionEntry): string {
  return toHex((version.publicKey ?? version.memberKeys![0]!.key).subarray(0, 16))
}
