/** Appends with partitions and tags, and the reads that select by them. */
import assert from 'node:assert/strict'
import type { AppendLog, Cipherlog, Done, Value, WatchEntry } from '@cipherlog/client'
import { listGroups } from '@cipherlog/operator'
import { partitionedAppendsSince } from '@cipherlog/registry'
import type { Write } from '../model.ts'
import type { Handle, Scene } from '../scene.ts'
import { groupsOn } from './cluster.ts'
import { checkEntries } from './following.ts'
import { by, kvOf, logNamespaces, oneOf, operation, pick, picked, skipped, subject } from './operation.ts'
import { isOwed } from './reads.ts'
import { sendTogether } from './transactions.ts'
import { key, send } from './writes.ts'

type Selection = Pick<Write, 'namespace' | 'partition' | 'tags'>

const partitions = [undefined, 'acme', 'zenith'] as const
const tagSets: readonly Write['tags'][] = [
  undefined,
  { actor: 'ada' },
  { actor: 'bob' },
  { actor: 'ada', action: 'login' },
]
const namespace = oneOf('events', 'events', ...logNamespaces)
const selection = { namespace, partition: oneOf('acme', ...partitions), tags: oneOf(...tagSets) }

export const tenants = {
  tenantAppend: operation('write', 14, { by, ...selection, subject, key }, async (scene, step) => {
    if (!(await hasPartitions(scene, step.by))) return skipped
    const write = appendOf(scene, step)
    await send(scene, step, [write], async (log) => [await append(log, write, step.key)])
  }),

  /** A change and its records in two partitions. Another client's read right after the commit must have the records. */
  tenantTransaction: operation('write', 8, { by, ...selection, subject }, async (scene, step) => {
    if (!(await hasPartitions(scene, step.by))) return skipped
    const put = scene.model.updateOf({ namespace: 'people', name: 'ada' }, { n: scene.next() })
    // A handle keeps only large bundles for later pages.
    const appends = [step, { ...step, partition: 'zenith' }].flatMap((each) =>
      Array.from({ length: 4 }, () => appendOf(scene, each)),
    )
    const admin = await scene.handle('admin')
    await sendTogether(scene, step.by, [put, ...appends], async (log) => {
      const done = await log.transaction((tx) => {
        for (const each of appends) tx.append(handleOf(log, each), each.value as Value, optionsOf(each))
        tx.put(kvOf(log, put), put.name, put.value as Value)
      })
      const newest = appends.at(-1)!
      const { entries } = await handleOf(admin, newest).read({ backwards: true, limit: 1 })
      assert.deepEqual(entries[0]?.value, newest.value, 'the newest record right after a commit')
      return done.writes()
    })
  }),

  /**
   * Each call begins as soon as the one before it has returned. Nothing is read in between, because a read waits for locks and
   * would hide an append that overtakes a transaction.
   */
  tenantSequence: operation('write', 8, { by, next: by, ...selection }, async (scene, step) => {
    if (!(await hasPartitions(scene, step.by))) return skipped
    const put = scene.model.updateOf({ namespace: 'people', name: 'ada' }, { n: scene.next() })
    const both = [step, { ...step, partition: step.partition === 'zenith' ? 'acme' : 'zenith' }]
    const inBoth = () => both.map((each) => appendOf(scene, each))
    const [before, inside, after] = [inBoth(), inBoth(), inBoth()]
    const next = await scene.handle(step.next)
    const appendAll = (all: Write[]) => Promise.all(all.map((each) => append(next, each)))
    // These open the sessions, so that the later appends are fast.
    await sendTogether(scene, step.next, before, () => appendAll(before))
    const log = await scene.handle(step.by)
    const done = await log.transaction((tx) => {
      tx.put(kvOf(log, put), put.name, put.value as Value)
      for (const each of inside) tx.append(handleOf(log, each), each.value as Value, optionsOf(each))
    })
    const later = await appendAll(after)
    const results = [...(await done.writes()), ...later]
    for (const [i, write] of [put, ...inside, ...after].entries()) {
      scene.model.apply(write, results[i]!.position)
      scene.kept.concurrent.add(results[i]!.position)
    }
    for (const each of both) await checkSelection(scene, log, each, { backwards: false, limit: 100, moment: 0 })
  }),

  /** Two programs append to one partition, alone and in transactions. None of them meets a conflict of another. */
  tenantRace: operation('write', 4, { by, ...selection }, async (scene, step) => {
    if (!(await hasPartitions(scene, step.by))) return skipped
    const inTransaction = async (log: Cipherlog, write: Write): Promise<Done> => {
      const done = await log.transaction((tx) => {
        tx.append(handleOf(log, write), write.value as Value, optionsOf(write))
      })
      return (await done.writes())[0]!
    }
    const logs = [await scene.handle(step.by), await scene.handle('admin')]
    const calls = logs.flatMap((log) =>
      [append, inTransaction].map(async (call) => {
        const write = appendOf(scene, step)
        return { write, position: (await call(log, write)).position }
      }),
    )
    const order = (position: string) =>
      position
        .split('/')
        .at(-1)!
        .split(/[#.]/)
        .map((part) => part.padStart(16, '0'))
        .join()
    const applied = (await Promise.all(calls)).sort((a, b) => (order(a.position) < order(b.position) ? -1 : 1))
    for (const { write, position } of applied) {
      scene.model.apply(write, position)
      scene.kept.concurrent.add(position)
    }
  }),

  tenantRead: operation(
    'read',
    8,
    { by, ...selection, backwards: oneOf(false, true), limit: oneOf(1, 2, 100), moment: pick },
    async (scene, step) => {
      const log = await scene.handle(step.by)
      await checkSelection(scene, log, step, step)
      const watched: WatchEntry[] = []
      const acceptedLosses = scene.model.acceptedLosses()
      for await (const entry of handleOf(log, step).watch({ tags: step.tags, acceptedLosses, caughtUp: true })) {
        if (entry.caughtUp === true) break
        watched.push(entry)
      }
      checkEntries(scene, watched, scene.model.appends(step))
    },
  ),

  /** Divides a namespace between its partitions, so that `acme` and `zenith` are in different groups. */
  splitTenants: operation('change', 4, { namespace }, async (scene, { namespace }) => {
    await groupsOn(scene)
    const log = await scene.handle('admin')
    const ids = await Promise.all(
      ['acme', 'zenith'].map((partition) => log.log(namespace, { partition }).partitionId()),
    )
    const id = ids.toSorted()[1]!
    const at = Buffer.concat([Buffer.from(`${namespace}\0`), Buffer.from(id, 'hex')])
    const serving = (await listGroups(log)).filter(({ successors = [] }) => successors.length === 0)
    const holder = serving.find(({ from, to }) => at.compare(from) > 0 && (to === undefined || at.compare(to) < 0))
    if (holder === undefined) return skipped
    scene.history.hasSplit = true
    await scene.cluster.command('cluster', 'groups', 'split', holder.group, '--at', namespace, '--partition-id', id)
  }),
}

/** Reads each partition that has records, by each of their sets of tags and in both directions. */
export async function checkTenants(scene: Scene, log: Cipherlog): Promise<void> {
  for (const namespace of logNamespaces) {
    for (const partition of partitions) {
      for (const [moment, tags] of tagSets.entries()) {
        const selected = { namespace, partition, tags }
        if (scene.model.appends(selected).length === 0) continue
        for (const backwards of [false, true])
          await checkSelection(scene, log, selected, { backwards, limit: 2, moment })
      }
    }
  }
}

/** @param moment - picks the record at whose log time the range is also read in two parts. */
async function checkSelection(
  scene: Scene,
  log: Cipherlog,
  selected: Selection,
  { backwards, limit, moment }: { readonly backwards: boolean; readonly limit: number; readonly moment: number },
): Promise<void> {
  const expected = scene.model.appends(selected)
  const read = async (range: { readonly since?: number; readonly until?: number }): Promise<WatchEntry[]> => {
    const entries: WatchEntry[] = []
    let cursor: string | undefined
    do {
      const page = await handleOf(log, selected).read({ ...range, tags: selected.tags, backwards, limit, cursor })
      entries.push(...page.entries)
      cursor = page.cursor
    } while (cursor !== undefined)
    assert.ok(
      entries.every(({ verdictName }) => verdictName === 'applied'),
      'a handle gives a rejected record',
    )
    return backwards ? entries.reverse() : entries
  }
  const all = await read({})
  checkEntries(scene, all, expected)
  // The model has only hours, so the log times come from the entries.
  const time = picked(all, moment)?.logTime
  if (time === undefined) return
  const timeOf = (position: string) => all.find((entry) => entry.position === position)?.logTime
  const known = expected.filter((command) => isOwed(command) || timeOf(command.position) !== undefined)
  checkEntries(
    scene,
    await read({ since: time }),
    known.filter(({ position }) => timeOf(position)! >= time),
  )
  checkEntries(
    scene,
    await read({ until: time }),
    known.filter(({ position }) => timeOf(position)! < time),
  )
}

function appendOf(scene: Scene, { namespace, partition, tags, subject }: Selection & Pick<Write, 'subject'>): Write {
  return { namespace, partition, tags, subject, name: '', op: 'append', value: { n: scene.next() } }
}

const handleOf = (log: Cipherlog, { namespace, partition }: Selection): AppendLog => log.log(namespace, { partition })
const optionsOf = ({ tags, subject }: Write) => ({ tags, subject })

function append(log: Cipherlog, write: Write, idempotencyKey?: string): Promise<Done> {
  return handleOf(log, write).append(write.value as Value, { ...optionsOf(write), idempotencyKey })
}

/** Under older rules, checks that an append to a partition says to raise them. */
async function hasPartitions(scene: Scene, by: Handle): Promise<boolean> {
  const log = await scene.handle(by)
  if (await log.view.find(({ registry }) => registry.rulesVersion >= partitionedAppendsSince || undefined)) return true
  await assert.rejects(log.log('events', { partition: 'acme' }).append(0), /cipherlog cluster rules/)
  return false
}
