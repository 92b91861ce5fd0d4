/** Who has made a write: the person that it names, and the service whose secret has changed since. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Cipherlog, Done, Value } from '@cipherlog/client'
import { decodeSecret, encodeSecret } from '@cipherlog/client/client-secret'
import { attributionsSince, successorsSince } from '@cipherlog/registry'
import { targetOf, type Write } from '../model.ts'
import type { Scene } from '../scene.ts'
import { rulesOf } from './cluster.ts'
import { by, codeOf, killedAfter, kvOf, name, oneOf, operation, skipped, stated, subject, target } from './operation.ts'
import { checkHistory } from './reads.ts'
import { putOf, record, send } from './writes.ts'

/** The label of the service whose secret is replaced. */
const label = 'job'
const grants = ['people:put', 'events:append'].flatMap((grant) => ['--grant', grant])

export const identities = {
  attribute: operation(
    'write',
    8,
    {
      by,
      ...target,
      subject,
      call: oneOf('put', 'update', 'transaction', 'delete'),
      author: oneOf(undefined, 'staff-7', 'staff-7'),
    },
    async (scene, step) => {
      const { model } = scene
      const said = { by: step.author, reason: `reason ${scene.next()}` }
      const write: Write =
        step.call === 'put'
          ? putOf(scene, step)
          : step.call === 'delete'
            ? { ...targetOf(step), op: 'delete' }
            : model.updateOf(step, scene.value())
      const call = async (log: Cipherlog): Promise<Done[]> => {
        const [kv, value] = [kvOf(log, step), write.value as Value]
        if (step.call === 'put') return [await kv.put(step.name, value, { ...stated(step), ...said })]
        if (step.call === 'delete') return [await kv.delete(step.name, said)]
        if (step.call === 'update') return [(await kv.update(step.name, () => value, said))!]
        return (await log.transaction((tx) => tx.put(kv, step.name, value), said)).writes()
      }
      // A guest may lack the grant for transactions.
      const sender = { by: step.call === 'transaction' ? 'veteran' : step.by } as const
      if ((await rulesOf(scene)) < attributionsSince)
        return assert.rejects(call(await scene.handle(sender.by)), { code: 'ERR_POLICY_RULES' })
      await send(scene, sender, [write], async (log) => {
        const done = await call(log)
        model.authors.set(done[0]!.position, said)
        return done
      })
      // The next value says nothing, whatever this one has said.
      if (step.call === 'put') {
        const next = model.updateOf(step, scene.value())
        await send(scene, sender, [next], async (log) => [
          (await kvOf(log, step).update(step.name, () => next.value as Value))!,
        ])
      }
      await checkHistory(scene, await scene.handle(sender.by), step)
    },
  ),

  /** A service gets a new secret. Both secrets repeat the requests of this step, and of earlier ones. */
  replaceSecret: operation('alone', 3, { name, killedAfter }, async (scene, step) => {
    if ((await rulesOf(scene)) < successorsSince) return skipped
    const { cluster, kept } = scene
    const old = await activeSecret(scene)
    const [first, second] = [`request ${scene.next()}`, `request ${scene.next()}`]
    await request(scene, old, step.name, [first, 'request of every step'])
    const out = join(scene.folder, `secret-${scene.next()}`)
    await cluster.run(step, 'clients', 'replace', label, '--out', out)
    kept.jobSecrets.push(readFileSync(out, 'utf8'))
    await request(scene, kept.jobSecrets.at(-1)!, 'søren', [first, second])
    await request(scene, old, step.name, [second])
    await cluster.run(step, 'clients', 'replace', label, '--finish')
    await assert.rejects(request(scene, old, step.name, ['too late']), { code: /^ERR_.*(REVOKED|CLIENT)$/ })
    await request(scene, kept.jobSecrets.at(-1)!, step.name, [first, 'request of every step'])
  }),
}

/** A restore loses the successors that came after its backup, and the operator then adds another. */
async function activeSecret(scene: Scene): Promise<string> {
  const { cluster, view } = await scene.handle('admin')
  const { registry } = await view.refresh()
  const active = scene.kept.jobSecrets.findLast((secret) => {
    const client = registry.client(decodeSecret(secret).keyring.identity(cluster)!.client)
    return client !== undefined && client.revoked === undefined
  })
  if (active !== undefined) return active
  const line = registry.clients().some((client) => client.label === label) ? ['--replaces', label] : []
  const { secret } = await scene.cluster.command<{ secret: string }>(
    'clients',
    'add',
    label,
    ...grants,
    ...line,
    '--secret',
  )
  scene.kept.jobSecrets.push(secret)
  return secret
}

/** Makes a put and an append under each key. No two have the same value, so a key that is in use refuses them. */
async function request(scene: Scene, secret: string, name: string, keys: readonly string[]): Promise<void> {
  const { model, cluster } = scene
  const { trustPolicy, replicas } = await scene.handle('fresh')
  const { keyring } = decodeSecret(secret)
  const log = await cluster.openSecret(encodeSecret({ endpoints: replicas.addresses, trustPolicy, keyring }))
  try {
    for (const idempotencyKey of keys) {
      const append: Write = { namespace: 'events', name: '', op: 'append', value: scene.value() }
      // Only readers can write to a namespace with indexes.
      const hasIndexes = log.view.current.registry.indexesOf('people')?.definitions !== undefined
      for (const write of hasIndexes ? [append] : [append, putOf(scene, { namespace: 'people', name })]) {
        const { namespace, value } = write
        const keyed = { client: label, namespace, key: idempotencyKey, content: JSON.stringify(value) }
        const expected = model.verdict([write], keyed).is
        cluster.wire.take()
        const done = await (
          write === append
            ? log.log(namespace).append(value as Value, { idempotencyKey })
            : log.kv(namespace).put(name, value as Value, { ...stated(), idempotencyKey })
        ).catch((error: unknown) =>
          codeOf(error) === 'ERR_REJECTED_REPEATED' ? undefined : Promise.reject(error as Error),
        )
        assert.equal(
          done ? 'applied' : 'ERR_REJECTED_REPEATED',
          expected,
          'a request that another secret may have made',
        )
        if (done === undefined) continue
        record(scene, { by: 'fresh' }, [write], [done])
        model.useKey(keyed, done.position)
      }
    }
  } finally {
    await cluster.close([log])
  }
}
