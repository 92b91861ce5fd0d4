/** Field indexes. Each lookup must equal a scan of the model, whatever has written the records. */
import assert from 'node:assert/strict'
import type { Cipherlog, Listed, Value } from '@cipherlog/client'
import { indexesSince } from '@cipherlog/registry'
import { isSameName, type Command, type IndexName, type Target, type Write } from '../model.ts'
import type { Scene } from '../scene.ts'
import { sleep } from '../world/sleep.ts'
import { rulesOf } from './cluster.ts'
import {
  by,
  codeOf,
  killedAfter,
  kvNamespace,
  kvOf,
  names,
  oneOf,
  operation,
  pick,
  picked,
  stated,
} from './operation.ts'
import { skipped, subject, target } from './operation.ts'
import { key, putOf, record, send, writes } from './writes.ts'

/** The second has a long run of marks in the wrong order, which the SDK sorts before it normalizes them. */
const mails = ['ada@example.org', `bob${'\u0301\u0316'.repeat(130)}@example.org`] as const
const mail = oneOf(...mails)
const indexName = oneOf<IndexName>('team', 'mail', 'mail', 'tags')

interface Fields {
  readonly team?: string
  readonly tags?: readonly number[]
  readonly mail?: string
}

/** For each index: its options, and each lookup with the records that it must find. */
const definitions: Record<IndexName, { options: string; lookups: [Value, (fields: Fields) => boolean][] }> = {
  team: {
    options: '--field team --ignore-case',
    lookups: ['RED', 'blue'].map((team) => [team, (each) => each.team?.toLowerCase() === team.toLowerCase()]),
  },
  mail: { options: '--field mail --unique', lookups: mails.map((mail) => [mail, (each) => each.mail === mail]) },
  tags: {
    options: '--field team --field tags',
    lookups: [0, 1].map((tag) => [['red', tag], (each) => each.team === 'red' && each.tags?.includes(tag) === true]),
  },
}

const indexesOf = ({ model }: Scene, namespace: string) =>
  model.stored.indexes.filter((each) => each.namespace === namespace)

export const indexes = {
  /** The command runs, and may be killed, while a program that does not know of the index changes the records. */
  createIndex: operation('alone', 8, { namespace: kvNamespace, index: indexName, killedAfter }, async (scene, step) => {
    const { cluster, model } = scene
    const { namespace, index } = step
    if ((await rulesOf(scene)) < indexesSince) return skipped
    const options = [...definitions[index].options.split(' '), '--lock-out-writers']
    const creating = whileWriting(scene, namespace, () =>
      cluster.run(step, 'indexes', 'create', namespace, index, ...options),
    )
    // The error of a command has its code only in its text.
    const failure = await creating.then(() => '', String)
    // The writes meanwhile may have removed a duplicate after the scan had met it.
    if (index === 'mail' && failure.includes('"ERR_NOT_UNIQUE"'))
      return void (await cluster.command('indexes', 'drop', namespace, index))
    await creating
    assert.ok(index !== 'mail' || !model.hasDuplicates(namespace), 'a unique index is ready although it has duplicates')
    if (!indexesOf(scene, namespace).some(({ name }) => name === index))
      model.stored.indexes.push({ namespace, name: index })
    await checkLookups(scene, await scene.handle('veteran'), namespace)
  }),

  rebuildIndex: operation('alone', 2, { index: pick, killedAfter }, async (scene, step) => {
    const { namespace, name } = picked(scene.model.stored.indexes, step.index) ?? {}
    if (namespace === undefined) return skipped
    await whileWriting(scene, namespace, () => scene.cluster.run(step, 'indexes', 'rebuild', namespace, name!))
    await checkLookups(scene, await scene.handle('veteran'), namespace)
  }),

  dropIndex: operation('alone', 1, { index: pick }, async (scene, step) => {
    const { stored } = scene.model
    const dropped = picked(stored.indexes, step.index)
    if (dropped === undefined) return skipped
    const { namespace, name } = dropped
    await whileWriting(scene, namespace, () => scene.cluster.command('indexes', 'drop', namespace, name))
    stored.indexes = stored.indexes.filter((each) => each !== dropped)
    const lookup = (await scene.handle('veteran')).kv(namespace).findPage(name, 'red')
    await assert.rejects(lookup, { code: 'ERR_INDEX_UNKNOWN' })
  }),

  checkIndexes: operation('alone', 2, { index: pick, repairs: oneOf(false, true) }, async (scene, step) => {
    const { namespace } = picked(scene.model.stored.indexes, step.index) ?? {}
    if (namespace === undefined) return skipped
    const check = () =>
      scene.cluster.command<{ missing: number }>('indexes', 'check', namespace, ...(step.repairs ? ['--repair'] : []))
    assert.equal((await whileWriting(scene, namespace, check)).missing, 0, 'the entries that an index lacks')
    await checkLookups(scene, await scene.handle('fresh'), namespace)
  }),

  find: operation(
    'read',
    8,
    { by, index: pick, limit: oneOf(1, 100), confirmed: oneOf(false, true) },
    async (scene, step) => {
      const { namespace } = picked(scene.model.stored.indexes, step.index) ?? {}
      return namespace === undefined ? skipped : checkLookups(scene, await scene.handle(step.by), namespace, step)
    },
  ),

  /** A put with an address that another record may have. */
  claim: operation(
    'write',
    10,
    { by, ...target, mail, subject, hours: oneOf(undefined, undefined, 1), key },
    (scene, step) => {
      const write = withMail(putOf(scene, step), step.mail)
      const options = { ...stated(step), idempotencyKey: step.key }
      return send(scene, step, [write], async (log) => [
        await kvOf(log, step).put(step.name, write.value as Value, options),
      ])
    },
  ),

  /** An update that leaves the indexed fields as they are. */
  touch: operation('write', 6, { by, value: pick }, async (scene, step) => {
    const found = picked(
      ['people', 'sorted', 'prices'].flatMap((each) => scene.model.values(each)),
      step.value,
    )
    if (found === undefined) return skipped
    const write = scene.model.updateOf(found, { ...(found.value as Fields), n: scene.next() })
    await send(scene, step, [write], async (log) => [
      (await kvOf(log, found).update(found.name, () => write.value as Value))!,
    ])
  }),

  /** Three callers in two programs give their records the same address. At most one of them may get it. */
  raceClaims: operation('alone', 4, { index: pick, mail }, async (scene, step) => {
    const { namespace } =
      picked(
        scene.model.stored.indexes.filter(({ name }) => name === 'mail'),
        step.index,
      ) ?? {}
    if (namespace === undefined) return skipped
    const [veteran, admin] = [await scene.handle('veteran'), await scene.handle('admin')]
    const all = names.slice(0, 3).map((name) => withMail(putOf(scene, { namespace, name }), step.mail))
    const outcomes = await Promise.allSettled(
      all.map((write, i) => kvOf(i === 1 ? admin : veteran, write).put(write.name, write.value as Value, stated())),
    )
    for (const [i, outcome] of outcomes.entries()) {
      if (outcome.status === 'rejected') continue
      assert.equal(scene.model.verdict([all[i]!]).is, 'applied', 'the verdict on a claim that has won')
      scene.model.apply(all[i]!, outcome.value.position)
    }
    for (const [i, outcome] of outcomes.entries()) {
      if (outcome.status === 'fulfilled') continue
      assert.equal(codeOf(outcome.reason), 'ERR_NOT_UNIQUE', String(outcome.reason))
      assert.equal(scene.model.verdict([all[i]!]).is, 'ERR_NOT_UNIQUE', 'the verdict on a claim that has lost')
    }
    await checkLookups(scene, veteran, namespace)
  }),

  /** A transaction takes an address from the record that has it, and gives it to another. */
  handOver: operation('write', 4, { by, index: pick, name: oneOf(...names), mail }, async (scene, step) => {
    const { model } = scene
    const { namespace } =
      picked(
        model.stored.indexes.filter(({ name }) => name === 'mail'),
        step.index,
      ) ?? {}
    if (namespace === undefined) return skipped
    const log = await scene.handle(step.by)
    const to: Target = { namespace, partition: undefined, name: step.name }
    const [holder] = expectedOf(scene, to, (each) => each.mail === step.mail)
    const taken = holder === undefined || isSameName(holder, to) ? [] : [model.updateOf(holder, scene.value())]
    const all = [...taken, withMail(model.updateOf(to, scene.value()), step.mail)]
    const kv = kvOf(log, to)
    scene.cluster.wire.take()
    const done = await log.transaction(async (tx) => {
      const before = await tx.findOne(kv, 'mail', step.mail)
      for (const write of all) tx.put(kv, write.name, write.value as Value)
      return [before?.name, (await tx.findOne(kv, 'mail', step.mail))?.name]
    })
    assert.deepEqual(done.value, [holder?.name, to.name], 'the records that a transaction finds')
    const written = await done.writes()
    record(scene, step, all, written)
    for (const { position } of written) scene.kept.concurrent.add(position)
  }),
}

function withMail(write: Write, mail: string): Write {
  const { n, ...others } = write.value as { readonly n: number }
  return { ...write, value: { n, mail, ...others } }
}

async function whileWriting<T>(scene: Scene, namespace: string, work: () => Promise<T>): Promise<T> {
  await scene.handle('veteran')
  let isOver = false
  const write = async () => {
    for (let i = 0; i < 6 && !isOver; i++) {
      const step = { by: 'veteran', namespace, name: picked(names, i)! } as never
      await (i % 3 === 2 ? writes.delete.run(scene, step) : writes.put.run(scene, step))
      await sleep(60)
    }
  }
  const [result, written] = await Promise.allSettled([work().finally(() => (isOver = true)), write()])
  if (written.status === 'rejected') throw written.reason
  if (result.status === 'rejected') throw result.reason
  return result.value
}

function expectedOf(
  { model }: Scene,
  { namespace, partition }: Omit<Target, 'name'>,
  matches: (fields: Fields) => boolean,
): Command[] {
  return model.values(namespace).filter((each) => each.partition === partition && matches(each.value as Fields))
}

/** Makes every lookup of a namespace's indexes, or of all indexes. */
export async function checkLookups(
  scene: Scene,
  log: Cipherlog,
  only?: string,
  { limit, confirmed }: { readonly limit?: number; readonly confirmed?: boolean } = {},
): Promise<void> {
  for (const { namespace, name } of only === undefined ? scene.model.stored.indexes : indexesOf(scene, only)) {
    for (const partition of namespace === 'sorted' ? [undefined] : [undefined, 'bank']) {
      const kv = kvOf(log, { namespace, partition })
      for (const [value, matches] of definitions[name].lookups) {
        const found: Listed[] = []
        if (name === 'mail') found.push(...[(await kv.findOne(name, value as string, { confirmed })) ?? []].flat())
        else if (limit === undefined) for await (const each of kv.find(name, value as string)) found.push(each)
        else {
          let after: string | undefined
          do {
            const page = await kv.findPage(name, value as string, { limit, after, confirmed })
            found.push(...page.entries)
            after = page.next
          } while (after !== undefined)
        }
        const factsOf = (all: readonly (Listed | Command)[]) =>
          all
            .map(({ name, position, value }) => ({ name, position, value }))
            .sort((a, b) => a.name.localeCompare(b.name))
        const expected = expectedOf(scene, { namespace, partition }, matches)
        assert.deepEqual(
          factsOf(found),
          factsOf(expected),
          `the records with ${JSON.stringify(value)} in ${name} of ${namespace}`,
        )
      }
    }
  }
}

/** Does what the restore of a group has asked for. Every other index must work as it is. */
export async function repairIndexes(scene: Scene, output: string): Promise<void> {
  for (const namespace of new Set(scene.model.stored.indexes.map((each) => each.namespace))) {
    if (output.includes(`indexes check ${namespace} --repair`))
      await scene.cluster.command('indexes', 'check', namespace, '--repair')
  }
  await checkLookups(scene, await scene.handle('fresh'))
}
