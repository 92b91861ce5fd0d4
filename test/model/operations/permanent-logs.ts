/** The numbers of appends, and a permanent log from which operators and writers try to remove events early. */
import assert from 'node:assert/strict'
import type { AppendLog, Cipherlog } from '@cipherlog/client'
import { decode, encode, fromHex } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { publicKeyOf, signLabelled } from '@cipherlog/crypto/signature'
import { keyEnvelope, rewrap, rewrapClaim } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import { numberedAppendsSince, permanentLogsSince } from '@cipherlog/registry'
import { permanentNamespace as namespace, type PermanentLog } from '../model.ts'
import type { Scene } from '../scene.ts'
import { rulesOf, splitWithin } from './cluster.ts'
import { erased } from './erasing.ts'
import { hourMs, logNamespaces, oneOf, operation, skipped } from './operation.ts'

const tenants = ['acme', 'zenith'] as const
const partition = oneOf('acme', ...tenants)
/** The guest has no key of the permanent log. */
const by = oneOf('veteran', 'veteran', 'fresh', 'admin')
const attempts = ['subject', 'confirmation', 'retention', 'term', 'limit', 'keyset', 'destruction'] as const

export const permanentLogs = {
  countAppends: operation(
    'write',
    5,
    { by, namespace: oneOf(...logNamespaces), partition: oneOf(undefined, ...tenants) },
    async (scene, step) => {
      if ((await rulesOf(scene)) < numberedAppendsSince) return skipped
      await checkNumbers(scene, await scene.handle(step.by), step)
    },
  ),

  permanentAppend: operation('write', 6, { by, partition }, async (scene, step) => {
    if (!(await createLog(scene))) return skipped
    await append(scene, await scene.handle(step.by), step.partition)
  }),

  /** The term is an hour at first, so the shorter wait ends it. After an extension only the longer wait does. */
  permanentErase: operation('write', 5, { by, partition }, async (scene, step) => {
    const { model, kept, history } = scene
    if (model.stored.permanent === undefined) return skipped
    const { hours, events } = model.stored.permanent
    const log = await scene.handle(step.by)
    const what = { partition: step.partition, namespaces: [namespace] }
    const newest = events.findLast((each) => each.partition === step.partition)
    const erase = () => log.erasePartition(what.partition, { namespaces: what.namespaces })
    await assert.rejects(log.erasePartition(what.partition, { namespaces: 'all' }), { code: 'ERR_POLICY_PERMANENT' })
    if (newest !== undefined && model.hour < newest.hour + hours)
      await assert.rejects(erase(), { code: 'ERR_REJECTED_PERMANENT' }, 'an event of a permanent log goes early')
    // A restore repeats the erasure, and a backup of a generation that was given up may have younger events.
    else if (kept.backups.some((each) => each.history.restores !== history.restores)) return skipped
    else erased(scene, what, await erase())
    await checkPermanentLog(scene, log)
  }),

  permanentExtend: operation('alone', 2, {}, async ({ model, cluster }) => {
    const { permanent } = model.stored
    if (permanent === undefined) return skipped
    permanent.hours += 100
    await cluster.command('namespaces', 'extend', namespace, `${permanent.hours}h`, '--yes')
  }),

  /** Every other way to remove an event must be refused, also past the checks of the SDK. */
  permanentAttempt: operation('alone', 4, { attempt: oneOf(...attempts) }, async (scene, { attempt }) => {
    if (!(await createLog(scene))) return skipped
    await attemptRemoval(scene, attempt)
    await checkPermanentLog(scene, await scene.handle('veteran'))
  }),

  /** Divides the permanent log between its two partitions. */
  permanentSplit: operation('alone', 2, {}, async (scene) => {
    if (!(await createLog(scene))) return skipped
    const log = await scene.handle('admin')
    const ids = await Promise.all(tenants.map((partition) => log.log(namespace, { partition }).partitionId()))
    return splitWithin(scene, namespace, fromHex(ids.toSorted()[1]!))
  }),
}

/** Compares all counts and numbers with the model, and reads the permanent log. */
export async function checkAllNumbers(scene: Scene, log: Cipherlog): Promise<void> {
  if ((await rulesOf(scene)) < numberedAppendsSince) return
  for (const namespace of logNamespaces) {
    for (const partition of [undefined, ...tenants]) {
      if (scene.model.appends({ namespace, partition }).length > 0)
        await checkNumbers(scene, log, { namespace, partition })
    }
  }
  await checkPermanentLog(scene, log)
}

async function checkNumbers(
  scene: Scene,
  log: Cipherlog,
  { namespace, partition }: { readonly namespace: string; readonly partition?: string | undefined },
): Promise<void> {
  const { model, cluster, history } = scene
  const handle = log.log(namespace, { partition })
  const { count, number } = await handle.count()
  const isOlder = cluster.shape.rules !== undefined
  assert.equal(count, isOlder ? undefined : number, 'the count beside the newest number')
  // The model has no forged events.
  if (history.hasForgery) return
  const positions = model.appends({ namespace, partition }).map(({ position }) => position)
  if (!isOlder) assert.equal(count, positions.length, 'the count of a partition')
  const entries = await numbered(handle, model.acceptedLosses())
  // The numbered appends are the newest ones.
  const expected = positions.map((position, i) => [position, number - (positions.length - 1 - i)] as const)
  assert.deepEqual(
    entries.map((entry) => [entry.position, entry.number]),
    expected.map(([position, own]) => [position, isOlder && own < 2 ? undefined : own]),
    'the numbers of the appends',
  )
}

async function checkPermanentLog({ model }: Scene, log: Cipherlog): Promise<void> {
  const { permanent } = model.stored
  if (permanent === undefined) return
  for (const partition of tenants) {
    const handle = log.log(namespace, { partition })
    const events: PermanentLog['events'] = permanent.events.filter((each) => each.partition === partition)
    assert.equal((await handle.count()).count, events.length, 'the count of a permanent log')
    assert.deepEqual(
      (await numbered(handle)).map(({ number, value }) => [number, value]),
      events.map(({ value, isErased }, i) => [i + 1, isErased ? undefined : value]),
      'the events of a permanent log',
    )
  }
}

async function numbered(handle: AppendLog, acceptedLosses?: readonly string[]) {
  const entries = []
  for await (const entry of handle.watch({ acceptedLosses, caughtUp: true })) {
    if (entry.caughtUp === true) break
    entries.push(entry)
  }
  return entries
}

/** @returns false if the rules know no permanent logs. */
async function createLog(scene: Scene): Promise<boolean> {
  const { model, cluster } = scene
  if (model.stored.permanent !== undefined) return true
  if ((await rulesOf(scene)) < permanentLogsSince) return false
  await (await scene.operator()).ensureNamespace({ name: namespace, machine: 'log', permanentMs: hourMs })
  model.stored.permanent = { hours: 1, events: [] }
  assert.equal((await cluster.command<{ count: number }>('count', namespace, '--partition', 'acme')).count, 0)
  return true
}

async function append(scene: Scene, log: Cipherlog, partition: string): Promise<void> {
  const value = scene.next()
  await log.log(namespace, { partition }).append(value)
  scene.model.stored.permanent!.events.push({ partition, value, hour: scene.model.hour, isErased: false })
}

async function attemptRemoval(scene: Scene, attempt: (typeof attempts)[number]): Promise<void> {
  const [log, operator] = [await scene.handle('fresh'), await scene.operator()]
  const { keyset, suite, permanentMs } = (await log.view.refresh()).registry.namespace(namespace)!
  const refused = (call: Promise<unknown>) =>
    assert.rejects(call, /permanent|can only grow/, `a permanent log accepts a wrong ${attempt}`)
  switch (attempt) {
    case 'retention':
      return refused(operator.setRetention(namespace, permanentMs! - 1))
    case 'term':
      return refused(operator.extendPermanence(namespace, permanentMs! - 1))
    case 'limit':
      return refused(operator.extendPermanence(namespace, 101 * 366 * 24 * hourMs))
    case 'keyset':
      return refused(operator.createNamespace({ name: 'beside', machine: 'kv', suite, keyset }, { force: true }))
    case 'destruction':
      return refused(operator.submit({ type: 'endKeyVersion', keyset, keyEpoch: 1, to: keyEnds.destroyed }))
    case 'subject':
    case 'confirmation': {
      // The SDK refuses both, and its hand-built bundles go only to a cluster with one log.
      if ((await log.view.refresh()).registry.groups !== undefined) return
      const { lowLevel, keyring, cluster } = log
      const [sealed] = await lowLevel.sealAppend(namespace, 0)
      const { head } = sealed!
      const forged = { ...sealed! }
      if (attempt === 'subject') {
        const args = encode(keyEnvelope, { ...decode(keyEnvelope, head.args!), subject: new Uint8Array(32) })
        forged.head = { ...head, args }
      } else {
        const [envelope, confirmed] = [new Uint8Array(32), new Uint8Array(32)]
        const { signingKey } = keyring.of('reader', cluster)[0]!
        const claim = encode(rewrapClaim, [cluster, keyset, head.keyEpoch, envelope, confirmed, 1])
        const signature = signLabelled(signingKey, labels.statement, claim)
        const args = encode(rewrap, { envelope, reader: publicKeyOf(signingKey), signature, confirmed })
        Object.assign(forged, lowLevel.replaceBodies({ ...forged, head: { ...head, args, wraps: undefined } }, {}))
      }
      const { verdictNames } = await lowLevel.proposeBundle(await lowLevel.sealBundle([forged]))
      assert.deepEqual(verdictNames, ['permanent'], `a permanent log accepts a ${attempt}`)
    }
  }
}
