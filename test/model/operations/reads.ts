/** Reads of values and sums. */
import assert from 'node:assert/strict'
import { readProfile } from '@cipherlog/cluster'
import { verifyReceipt, type Cipherlog, type Read } from '@cipherlog/client'
import { equalBytes } from '@cipherlog/core'
import { isSameName, type Bounds, type Command, type Contribution, type Target } from '../model.ts'
import type { Handle, Scene } from '../scene.ts'
import { checkFiles } from './file-checks.ts'
import { eventually } from '../world/sleep.ts'
import { by, cells, codeOf, counters, kvNamespace, kvOf, names, oneOf, operation, skipped } from './operation.ts'
import { partition, pick, picked, target } from './operation.ts'

const bound = oneOf(undefined, undefined, 'a', ...names, 'ada\0', 'ada/1\0', 'bob\u{10ffff}', 't')
const confirmed = oneOf(undefined, true)
const early = oneOf(undefined, 'quorum')

export const reads = {
  get: operation(
    'read',
    8,
    { by, ...target, confirmed, early, replicas: oneOf('one', 'one', 'quorum', 'all') },
    async (scene, step) => {
      const { confirmed, early } = step
      const replicas = confirmed && step.replicas === 'one' ? undefined : step.replicas
      const read = await kvOf(await scene.handle(step.by), step).get(step.name, { replicas, confirmed, early })
      if (early === undefined) assert.notEqual(read?.treeSize, 0, 'a checkpoint proves a default read')
      assert.deepEqual(factsOf(read), factsOf(scene.model.get(step)), 'the newest value')
      checkNewest(read === undefined ? [] : [read], confirmed)
    },
  ),

  at: operation('read', 5, { by, version: pick, moment: pick }, async (scene, { by, version, moment }) => {
    const { commands } = scene.model.stored
    const target = picked(
      commands.filter(({ op }) => op !== 'append'),
      version,
    )
    if (target === undefined) return skipped
    await checkAt(scene, await scene.handle(by), target, picked(commands, moment)!)
  }),

  history: operation('read', 3, { by, ...target }, async (scene, step) =>
    checkHistory(scene, await scene.handle(step.by), step),
  ),

  list: operation(
    'read',
    5,
    { by, namespace: kvNamespace, partition, prefix: bound, from: bound, to: bound, confirmed },
    async (scene, { by, namespace, partition, prefix, from, to, confirmed }) => {
      const isOrdered = namespace === 'sorted'
      const bounds = isOrdered ? { prefix, from, to } : { prefix }
      await checkList(scene, await scene.handle(by), { namespace, partition }, bounds, confirmed)
    },
  ),

  /** The next page of a list that an earlier step has begun. A name that exists throughout is returned exactly once. */
  page: operation('read', 4, { by, namespace: kvNamespace, confirmed, early }, async (scene, step) => {
    const { by, namespace, confirmed, early } = step
    const { model, kept } = scene
    const lasting = model.values(namespace).filter(({ partition }) => partition === undefined)
    const list = kept.lists.get(namespace) ?? { after: undefined, seen: [], lasting }
    const { entries, next } = await (
      await scene.handle(by)
    )
      .kv(namespace)
      .page({ limit: 2, after: list.after, confirmed, early })
    checkNewest(entries, confirmed)
    for (const entry of entries) {
      assert.deepEqual(factsOf(entry), factsOf(model.get({ namespace, name: entry.name })), 'an entry of a page')
    }
    list.seen.push(...entries.map(({ name }) => name))
    list.after = next
    kept.lists.set(namespace, list)
    if (next !== undefined) return
    kept.lists.delete(namespace)
    for (const { name } of list.lasting) {
      assert.equal(list.seen.filter((each) => each === name).length, 1, `how often the pages have ${name}`)
    }
  }),

  sums: operation('read', 2, { by }, async (scene, { by }) => checkSums(scene, await scene.handle(by))),

  statement: operation('read', 2, { by, cell: pick, moment: pick }, async (scene, { by, cell, moment }) => {
    const { contributions } = scene.model.stored
    const of = picked(
      contributions.filter(({ namespace }) => namespace !== 'latency'),
      cell,
    )
    if (of === undefined) return skipped
    await checkContributions(scene, by, of, picked(contributions, moment))
  }),

  receipt: operation('read', 2, { write: pick }, async (scene, { write }) => {
    const done = scene.kept.writes.get(picked(scene.model.stored.commands, write)?.position ?? '')
    if (done === undefined) return skipped
    const { bytes, bundle, position } = await done.receipt({ published: write % 2 === 1 })
    const { trustPolicy } = await scene.handle('admin')
    verifyReceipt({ receipt: bytes, bundle, command: done.command, trustPolicy, requireApplied: true })
    assert.equal(position, done.position, 'the position of a receipt')
  }),

  ready: operation('read', 1, { by }, async (scene, { by }) => {
    const log = await scene.handle(by)
    await eventually(() => log.ready())
    const { endpoints } = await readProfile(scene.cluster.directory)
    const { replicas } = await log.status()
    assert.ok(replicas.length > 0, 'the status has no replica')
    if (by === 'fresh') assert.equal(replicas.length, endpoints.length, 'the replicas in the status')
  }),
}

/** The metadata of a value. The model counts whole hours, so only the existence of an expiry is compared. */
function factsOf(
  read: (Pick<Read<unknown>, 'position' | 'expiresAt'> & { readonly value?: unknown }) | Command | undefined,
) {
  return read && { value: read.value, position: read.position, expires: read.expiresAt !== undefined }
}

function checkNewest(reads: readonly Read[], confirmed: boolean | undefined): void {
  for (const { newest } of reads)
    assert.equal(newest, confirmed ? 'confirmed' : 'claimed', 'who says that it is the newest')
}

export async function checkGet({ model }: Scene, log: Cipherlog, target: Target): Promise<void> {
  const read = await kvOf(log, target).get(target.name)
  assert.deepEqual(factsOf(read), factsOf(model.get(target)), `the newest value of ${target.namespace} ${target.name}`)
  if (read !== undefined) checkAuthor(model, read)
}

function checkAuthor(model: Scene['model'], { position, by, reason }: Pick<Read, 'position' | 'by' | 'reason'>): void {
  const said = model.authors.get(position)
  assert.deepEqual([by, reason], [said?.by, said?.reason], 'who has made a write, and why')
}

/** Every name has the model's value. @returns the names. */
export async function checkValues(scene: Scene, log: Cipherlog): Promise<Target[]> {
  const { commands } = scene.model.stored
  const targets = commands.filter(
    (command, i) => command.op !== 'append' && commands.findIndex((each) => isSameName(each, command)) === i,
  )
  await Promise.all(targets.map((target) => checkGet(scene, log, target)))
  await checkFiles(scene, log)
  return targets
}

async function checkAt(
  { model, history, kept }: Scene,
  log: Cipherlog,
  target: Target,
  moment: Command,
): Promise<void> {
  if (history.hasSplit && kept.concurrent.has(moment.position)) return
  const { command, isPresent } = model.at(target, moment)
  // The read of a lost value fails only when its time limit is over.
  if (command?.isLost === true) return
  let read: Read | undefined
  try {
    read = await kvOf(log, target).get(target.name, { at: moment.position })
  } catch (error) {
    if (codeOf(error) === 'ERR_ERASED' && (command?.isErased === true || command?.mayBeDropped === true)) return
    throw error
  }
  if (read === undefined && command?.mayBeDropped === true) return
  assert.deepEqual(factsOf(read), factsOf(isPresent ? command : undefined), 'the value at a position')
}

export async function checkHistory({ model }: Scene, log: Cipherlog, target: Target): Promise<void> {
  const versions = await collect(kvOf(log, target).history(target.name))
  const opened = versions.filter(({ problem }) => problem === undefined)
  const isThere = ({ position }: Command): boolean => opened.some((each) => each.position === position)
  const expected = model
    .versions(target)
    .filter((command) => (command.op === 'put' && command.isErased ? false : isThere(command) || isOwed(command)))
  assert.deepEqual(opened.map(factsOf), expected.map(factsOf).reverse(), `the history of ${target.name}`)
  for (const version of opened) checkAuthor(model, version)
}

/** Whether a reader must be given a command. */
export function isOwed({ isErased, mayBeDropped, isLost }: Command): boolean {
  return !isErased && !mayBeDropped && isLost !== true
}

async function checkList(
  { model }: Scene,
  log: Cipherlog,
  { namespace, partition }: Omit<Target, 'name'>,
  bounds: Bounds,
  confirmed: boolean | undefined,
): Promise<void> {
  const listed = await collect(kvOf(log, { namespace, partition }).list({ ...bounds, confirmed }))
  checkNewest(listed, confirmed)
  const expected = model.values(namespace, bounds).filter((each) => each.partition === partition)
  const isOrdered = namespace === 'sorted'
  const [found, wanted] = [listed, expected].map((all) => all.map((each) => ({ name: each.name, ...factsOf(each) })))
  if (!isOrdered) for (const all of [found!, wanted!]) all.sort((a, b) => a.name.localeCompare(b.name))
  assert.deepEqual(found, wanted, `the list of ${namespace}`)
}

export async function checkAllPartitions({ model }: Scene, log: Cipherlog, namespace: string): Promise<void> {
  const listed = await collect(log.kv(namespace).list({ allPartitions: true }))
  const [found, wanted] = [listed, model.values(namespace)].map((all) =>
    all.map(({ partition, name, value, position }) => JSON.stringify([partition, name, value, position])).sort(),
  )
  assert.deepEqual(found, wanted, `the list of all partitions of ${namespace}`)
}

/** A sum is proven as of a batch record, so it may be a moment behind another handle's contribution. */
export async function checkSums({ model, history }: Scene, log: Cipherlog): Promise<void> {
  const expected = (namespace: string) =>
    cells.flatMap((name) => {
      const sum = model.sum(namespace, name)
      return sum === undefined ? [] : [{ name, ...sum }]
    })
  const byName = (a: { name: string }, b: { name: string }): number => a.name.localeCompare(b.name)
  for (const namespace of counters) {
    const counter = log.counter(namespace)
    await eventually(async () => {
      const { entries } = await counter.page({ values: true })
      const found = entries.map(({ name, value, count }) => ({ name, values: [Number(value)], count }))
      assert.deepEqual(found.sort(byName), expected(namespace), 'the sums')
    })
    const sums = expected(namespace)
    if (sums.length > 0) {
      const total = sums.reduce((sum, { values }) => sum + BigInt(values[0]!), 0n)
      assert.equal((await counter.total(cells))?.value, total, 'the total of the sums')
      assert.equal((await counter.read({ cell: sums[0]!.name }))?.count, sums[0]!.count, 'the count of a sum')
      assert.equal((await collect(counter.list())).length, sums.length, 'the number of cells')
      const prefix = sums.at(-1)!.name.slice(0, 1)
      const named = (await collect(counter.list({ prefix }))).sort(byName)
      const matching = sums.map(({ name }) => name).filter((name) => name.startsWith(prefix))
      assert.deepEqual(
        named.map(({ name }) => name),
        matching,
        'the cells with a prefix',
      )
    }
  }
  if (!history.hasVectors) return
  const vector = log.vector('latency')
  await eventually(async () => {
    const { entries } = await vector.page({ values: true })
    const found = entries.map(({ name, values, count }) => ({ name, values, count }))
    assert.deepEqual(found.sort(byName), expected('latency'), 'the vectors')
  })
  for await (const { name } of vector.list()) {
    const { values, count } = model.sum('latency', name)!
    assert.deepEqual((await vector.statistics({ cell: name }))?.means, [values[0]! / count], 'the mean of a vector')
  }
}

/** The contributions to a cell and its sum, up to a contribution to any cell. */
export async function checkContributions(
  scene: Scene,
  by: Handle,
  { namespace, cell }: Pick<Contribution, 'namespace' | 'cell'>,
  until?: Contribution,
): Promise<void> {
  const [{ model }, log] = [scene, await scene.handle(by)]
  const counter = log.counter(namespace)
  const listed = await collect(counter.contributions({ cell, until: until?.position }))
  const found = listed.map(({ amount, position, client }) => ({
    values: [Number(amount)],
    position,
    isOwn: equalBytes(client, log.identity!.client),
  }))
  const expected = model
    .contributions(namespace, cell, until)
    .map(({ values, position, client }) => ({ values, position, isOwn: client === scene.clientOf(by) }))
  assert.deepEqual(found, expected.reverse(), `the contributions to ${namespace} ${cell}`)
  if (until === undefined) return
  const read = await counter.read({ cell, at: until.position })
  const sum = read && { values: [Number(read.value)], count: read.count }
  assert.deepEqual(sum, model.sum(namespace, cell, until), 'the sum at a position')
}

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = []
  for await (const item of items) all.push(item)
  return all
}
