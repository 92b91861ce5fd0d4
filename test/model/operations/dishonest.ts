/** A writer that sends whatever its grants allow, and a replica that alters what it serves. Neither breaks a guarantee. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { Cipherlog, Value } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { fromHex, toHex } from '@cipherlog/core'
import { partitionedAppendsSince } from '@cipherlog/registry'
import { lies, lyingDial, type LieName } from '../../support/dishonest/replica.ts'
import { confirmedGuesses, encodedDefinitions, ownIndex, placeOfDefinitions } from '../../support/dishonest/writer.ts'
import { sendRaw, storedKeysOf, type WrapChange } from '../../support/dishonest/writer.ts'
import type { Command } from '../model.ts'
import type { Scene } from '../scene.ts'
import { backUp } from './backups.ts'
import { checkLookups, indexes } from './indexes.ts'
import { codeOf, kvOf, name, oneOf, operation, pick, picked, skipped } from './operation.ts'
import { checkGet } from './reads.ts'
import { writes } from './writes.ts'

const namespace = 'people'
const mail = 'ada@example.org'
const wraps = oneOf<WrapChange | undefined>(undefined, undefined, 'flipped', 'unaddressed')

export const dishonest = {
  /** The writer learns no field of another client, and honest programs keep their indexes. */
  forgeDefinitions: operation(
    'alone',
    4,
    { sends: oneOf('definitions', 'definitions', 'garbage', 'delete'), wraps, name },
    async (scene, step) => {
      if (!(await hasIndex(scene))) return skipped
      const writer = await openWriter(scene)
      const own = ownIndex('mail', 'n')
      const value = step.sends === 'definitions' ? encodedDefinitions(own) : 'garbage'
      const op = step.sends === 'delete' ? 'delete' : 'put'
      const place = await placeOfDefinitions(writer, namespace)
      assert.equal(await sendRaw(writer, { ...place, op, value, wraps: step.wraps }), 'applied')

      const target = { by: 'fresh', namespace, name: step.name } as const
      await writes.put.run(scene, target)
      const { n } = scene.model.get(target)!.value as { readonly n: number }
      assert.deepEqual(await confirmedGuesses(writer, namespace, own, [n]), [], 'the fields that a writer has learned')
      await checkLookups(scene, await scene.handle('fresh'), namespace)
      const check = ['indexes', 'check', namespace]
      await assert.rejects(scene.cluster.command(...check), new RegExp(toHex(writer.identity!.client)))
      await scene.cluster.command(...check, '--repair')
      await scene.cluster.close([writer])
    },
  ),

  /** The writer can hide a record from lookups, until a repair. */
  forgeEntry: operation(
    'alone',
    2,
    { entry: pick, sends: oneOf('put', 'put', 'delete'), wraps },
    async (scene, step) => {
      if (!(await hasIndex(scene))) return skipped
      await indexes.claim.run(scene, { by: 'veteran', namespace, name: 'bob', mail })
      const writer = await openWriter(scene)
      const companion = `${namespace}.indexes`
      const key = picked(await storedKeysOf(writer, companion), step.entry)!
      await sendRaw(writer, { namespace: companion, name: 'unique', key, op: step.sends, wraps: step.wraps })
      const found = await (await scene.handle('fresh')).kv(namespace).findOne('mail', mail)
      if (found !== undefined) assert.equal(found.position, holderOf(scene)?.position, 'the record that a lookup finds')
      await scene.cluster.command('indexes', 'check', namespace, '--repair')
      await checkLookups(scene, await scene.handle('veteran'), namespace)
      await scene.cluster.close([writer])
    },
  ),

  /** Only the writer's own value is unreadable. It stays, and later steps meet its envelope. */
  forgeWraps: operation('alone', 3, { wraps: oneOf<WrapChange>('flipped', 'unaddressed') }, async (scene, step) => {
    const writer = await openWriter(scene)
    assert.equal(await sendRaw(writer, { namespace: 'notes', name: 'forged', wraps: step.wraps }), 'applied')
    const read = (await scene.handle('veteran')).kv('notes').get('forged')
    await assert.rejects(read, { code: 'ERR_OPEN_FAILED' }, 'the error for a value of a faulty writer')
    await scene.cluster.close([writer])
  }),

  /** An event that nobody can open keeps no other event of its tenant from an export with proofs. */
  forgeEvent: operation('alone', 2, { wraps: oneOf<WrapChange>('flipped', 'unaddressed') }, async (scene, step) => {
    const { cluster, kept } = scene
    const { registry } = await (await scene.handle('admin')).view.refresh()
    if (registry.rulesVersion < partitionedAppendsSince) return skipped
    if (registry.namespace('inbox') === undefined) {
      const keyset = toHex(registry.namespace(namespace)!.keyset)
      await cluster.command('namespaces', 'create', 'inbox', '--machine', 'log', '--keyset', keyset, '--yes')
    }
    const partition = `tenant-${scene.next()}`
    const tenant = (await scene.handle('veteran')).log('inbox', { partition })
    await tenant.append('sound')
    const [id, writer] = [await tenant.partitionId(), await openWriter(scene, ['inbox:envelope,append'])]
    await sendRaw(writer, {
      namespace: 'inbox',
      partition,
      name: '',
      key: fromHex(id),
      op: 'append',
      wraps: step.wraps,
    })
    const namesWriter = new RegExp(`ERR_EXPORT_UNREADABLE.*${toHex(writer.identity!.client)}`)
    await cluster.close([writer])

    const file = join(scene.folder, partition)
    const exporting = ['export', 'inbox', '--partition', partition, '--proof', '--out', file]
    await assert.rejects(cluster.command(...exporting), namesWriter)
    await cluster.command(...exporting, '--skip-unreadable')
    await backUp(scene)
    const auditing = ['audit', 'export', file, kept.backups.at(-1)!.path, '--partition-id', id]
    await assert.rejects(cluster.command(...auditing), namesWriter)
    const audited = await cluster.command<Record<string, number>>(...auditing, '--accept-unreadable')
    assert.deepEqual([audited['records'], audited['unreadable']], [1, 1], 'the sound and the unreadable events')
  }),

  /** Each call of a new program gives the true result, or fails without an effect. */
  faultyReplica: operation(
    'alone',
    6,
    { lie: oneOf(...(Object.keys(lies) as LieName[])), name },
    async (scene, step) => {
      const { cluster, model } = scene
      const admin = await scene.handle('admin')
      if (!(await bearsLiar(admin))) return skipped
      const isIndexed = await hasIndex(scene)
      // A program has the content keys of its own values, except those of subjects.
      const target = { by: 'veteran', namespace, name: step.name, subject: 'bob' } as const
      await writes.put.run(scene, target)
      if (isIndexed)
        await indexes.claim.run(scene, { ...target, name: (holderOf(scene)?.name ?? step.name) as 'ada', mail })

      const attempt = async <T>(call: (log: Cipherlog) => Promise<T>): Promise<T | undefined> => {
        const log = await cluster.open(undefined, lyingDial(lies[step.lie]))
        try {
          return await call(log)
        } catch (error) {
          // One replica can make a call fail, but the SDK works around false wraps.
          const mayFail = step.lie === 'blames the writer' || step.lie === 'omits what is stored'
          if (!mayFail || !codeOf(error)?.startsWith('ERR_') || error instanceof assert.AssertionError) throw error
          return undefined
        } finally {
          await cluster.close([log])
        }
      }
      const refusal = (call: (log: Cipherlog) => Promise<unknown>) =>
        attempt((log) => call(log).then(() => 'none', codeOf))
      const { position, value } = model.get(target)!
      await attempt(async (log) => {
        const read = await kvOf(log, target).get(step.name, { confirmed: true })
        assert.deepEqual([read?.position, read?.value], [position, value], 'a confirmed value')
      })
      const overwrite = (log: Cipherlog) => kvOf(log, target).put(step.name, value as Value, { ifAbsent: true })
      assert.notEqual(await refusal(overwrite), 'none', 'a write for an absent name replaces a value')
      await checkGet(scene, admin, target)
      if (isIndexed) {
        await attempt((log) => checkLookups(scene, log, namespace, { limit: 100, confirmed: true }))
        const duplicate = (log: Cipherlog) => log.kv(namespace).put('eve', { mail })
        assert.notEqual(await refusal(duplicate), 'none', 'a unique index takes a duplicate')
        await attempt((log) => new Operator(log).checkIndexes(namespace, { repair: true }))
        await checkLookups(scene, admin, namespace)
      }

      const { registry } = await admin.view.refresh()
      const inUse = model.stored.contributions.some((each) => each.namespace === 'revenue') ? ['revenue'] : []
      for (const keyset of [namespace, ...inUse].map((each) => registry.namespace(each)!.keyset)) {
        const isOfValues = keyset === registry.namespace(namespace)!.keyset
        const keyEpoch = registry.activeEpoch(keyset)!
        if (!isOfValues && (await admin.sumsUnder(keyset, keyEpoch)).length === 0) continue
        const destroy = (log: Cipherlog) => new Operator(log).destroyKeyVersion({ keyset, keyEpoch, readers: [] })
        assert.equal(await refusal(destroy), 'ERR_KEY_NEEDED', 'the reason why a key in use is not destroyed')
      }
    },
  ),
}

/** Creates the unique index if the rules and the records allow it. */
async function hasIndex(scene: Scene): Promise<boolean> {
  const has = () => scene.model.stored.indexes.some((each) => each.namespace === namespace && each.name === 'mail')
  if (!has()) await indexes.createIndex.run(scene, { namespace, index: 'mail' })
  return has()
}

function holderOf({ model }: Scene): Command | undefined {
  return model
    .values(namespace)
    .find(({ partition, value }) => partition === undefined && (value as { mail?: string }).mail === mail)
}

const kvGrants = [namespace, 'notes'].map((each) => `${each}:envelope,put,delete`)

async function openWriter(scene: Scene, grants = kvGrants): Promise<Cipherlog> {
  const label = `dishonest-${scene.next()}`
  const folder = join(scene.folder, label)
  scene.history.hasForgery = true
  await scene.cluster.command('clients', 'add', label, ...grants.flatMap((each) => ['--grant', each]), '--out', folder)
  return scene.cluster.open(folder)
}

/** Whether every log has a majority without one of its members. An idle handle may not have seen the last removal of a node. */
export async function bearsLiar({ view }: Cipherlog): Promise<boolean> {
  await view.refresh()
  return [view.logs.root, ...(await view.logs.newestOf())].every((log) => log.view.signers.members.length >= 3)
}
