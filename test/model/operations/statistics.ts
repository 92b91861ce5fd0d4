/** Statistics. Each acknowledged row counts exactly once, whatever happens to keys, groups and writers. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Cipherlog, inMemory, type Summary } from '@cipherlog/client'
import { statisticsNamespace } from '@cipherlog/operator/schema'
import type { Scene } from '../scene.ts'
import { answersOf, categoryOf, flightsDeclaration, type AddedRows, type Flight } from '../statistics-model.ts'
import { passphrase } from '../world/cluster.ts'
import { killAfter } from '../world/killing.ts'
import { sleep } from '../world/sleep.ts'
import { splitWithin } from './cluster.ts'
import { rotate } from './keys.ts'
import { by, codeOf, oneOf, operation, skipped } from './operation.ts'
import { decide, key } from './writes.ts'

/** The second name looks like that of a part of the first. */
const cellNames = ['jan', 'jan/1/0', ''] as const
const cell = oneOf('jan', 'jan', ...cellNames)
const stored = statisticsNamespace('flights', flightsDeclaration)
const flightsOf = (log: Cipherlog) => log.statistics('flights', flightsDeclaration)

const badFields = {
  'out of range': { delay: 1441 },
  'too exact': { miles: 0.125 },
  absent: { origin: undefined },
  misspelt: { origin: 'lax' },
  'with a full stop': { origin: 'LAX.' },
}

export const statistics = {
  /** The first step creates the statistics. Unless they are `roomy`, a part is full after two calls. */
  addRows: operation(
    'alone',
    14,
    { by, cell, key, rows: oneOf(0, 1, 3, 3, 8), roomy: oneOf(undefined, undefined, undefined, true) },
    async (scene, step) => {
      await createStatistics(scene, step.roomy)
      await addRows(scene, step, newRows(scene, step.rows))
    },
  ),

  /** Three callers in two programs add to one cell, so that they meet at the end of a part. */
  raceRows: operation('write', 3, { cell }, async (scene, { cell }) => {
    const added = scene.model.stored.addedRows
    if (added === undefined) return skipped
    const [log, admin] = [await scene.handle('veteran'), await scene.handle('admin')]
    const calls = [log, admin, log].map((own) => ({ own, rows: newRows(scene, 2) }))
    await Promise.all(calls.map(({ own, rows }) => flightsOf(own).add(rows, { cell })))
    added.push(...calls.map(({ rows }) => ({ cell, rows })))
    await checkStatistics(scene, admin, [cell])
  }),

  /** A writer is killed, or its request or answer comes after its deadline. A new program repeats the call under its key. */
  interruptRows: operation(
    'alone',
    4,
    { cell, how: oneOf('killed', 'killed', 'request', 'answer'), effects: oneOf(4, 8, 10, 12, 14, 16, 20, 30) },
    async (scene, { cell, how, effects }) => {
      const { cluster, model } = scene
      if (model.stored.addedRows === undefined) return skipped
      const [rows, idempotencyKey] = [newRows(scene, 3), `rows-${scene.next()}`]
      const add = (log: Cipherlog, limits = {}) => flightsOf(log).add(rows, { cell, idempotencyKey, ...limits })
      const { promise: isRepeated, resolve: onRepeated } = Promise.withResolvers<void>()
      let arrived: Promise<unknown> = Promise.resolve()
      if (how === 'killed') {
        await killAfter(effects, async () => {
          const log = await Cipherlog.open(cluster.directory, { passphrase, memory: inMemory() })
          return add(log).finally(() => log.close())
        })
      } else {
        const veteran = await scene.handle('veteran')
        cluster.wire.aroundNextBundle(async (send) => {
          const answer = how === 'request' ? isRepeated.then(send) : Promise.resolve(send())
          arrived = Promise.allSettled([answer])
          await Promise.all([isRepeated, arrived])
          return answer
        })
        const outcome = await add(veteran, { timeoutMs: 2000 }).then(() => 'applied', codeOf)
        cluster.wire.aroundNextBundle(undefined)
        assert.match(String(outcome), /^ERR_(OUTCOME_UNKNOWN|TIMEOUT)$/, 'the outcome of rows that are late')
      }
      await add(await scene.handle('fresh')).finally(onRepeated)
      await arrived
      model.stored.addedRows.push({ cell, rows })
      await checkStatistics(scene, await scene.handle('fresh'), [cell])
    },
  ),

  /** A file as R saves it, first with a row of totals. Then it is imported twice, and once more from a copy. */
  importRows: operation('alone', 2, {}, async (scene) => {
    const { cluster, model } = scene
    if (model.stored.addedRows === undefined) return skipped
    const [rows, schema] = [newRows(scene, 3), join(cluster.directory, 'flights.mjs')]
    const lines = rows.map(({ delay, miles, origin }) => `${delay ?? 'NA'},${miles},${origin ? `"${origin}"` : 'NA'}`)
    const text = ['"delay","miles","origin"', ...lines].join('\n')
    const namespaces = { flights: { machine: 'statistics', ...flightsDeclaration } }
    writeFileSync(schema, `export default ${JSON.stringify({ namespaces })}`)
    const [file, copy] = ['jan.csv', 'jan (1).csv'].map((name) => join(cluster.directory, name)) as [string, string]
    const importing = (path: string) =>
      cluster.command<{ records: number }>(
        'import',
        'flights',
        path,
        '--schema',
        schema,
        '--cell',
        'jan',
        '--null',
        'NA',
      )
    writeFileSync(file, `${text}\nNA,${rows.reduce((sum, { miles }) => sum + miles, 0)},NA`)
    await assert.rejects(importing(file), /--keep-last-row/, 'a row of totals')
    for (const path of [file, copy]) writeFileSync(path, text)
    assert.equal((await importing(file)).records, 3, 'the rows of a file')
    model.stored.addedRows.push({ cell: 'jan', rows })
    assert.equal((await importing(file)).records, 0, 'the rows of a repeated import')
    await assert.rejects(importing(copy), /--idempotency-key/, 'a copy of a file')
    await checkStatistics(scene, await scene.handle('admin'), ['jan'])
  }),

  /** One bad row between good ones. The call must add nothing, and must not use up its key. */
  addBadRow: operation(
    'write',
    2,
    { by, cell, key, fault: oneOf(...(Object.keys(badFields) as (keyof typeof badFields)[])) },
    async (scene, { by, cell, key, fault }) => {
      if (scene.model.stored.addedRows === undefined) return skipped
      const [log, rows] = [await scene.handle(by), newRows(scene, 3)]
      const call = flightsOf(log).add(rows.with(1, { ...rows[1], ...badFields[fault] } as Flight), {
        cell,
        idempotencyKey: key,
      })
      await assert.rejects(call, { name: 'InvalidRowError', row: 2, field: Object.keys(badFields[fault])[0] })
      await checkStatistics(scene, log, [cell])
    },
  ),

  readStatistics: operation(
    'read',
    6,
    { by, cells: oneOf<readonly string[] | undefined>(undefined, undefined, ['jan'], ['', 'jan/1/0', 'never']) },
    async (scene, { by, cells }) => {
      if (scene.model.stored.addedRows === undefined) return skipped
      await checkStatistics(scene, await scene.handle(by), cells)
    },
  ),

  /** A rekey needs two readers, so it follows only if there is a guest. */
  rotateStatistics: operation('alone', 3, { rekeys: oneOf(false, true) }, async (scene, { rekeys }) => {
    if (scene.model.stored.addedRows === undefined) return skipped
    const { keyset, keyEpoch } = await rotate(scene, stored.name)
    if (!rekeys || scene.model.stored.guest === undefined) return
    const [admin, guest] = [await scene.handle('admin'), await scene.handle('guest')]
    // A rekey finds the sums that a batch record has.
    await sleep(2000)
    await admin.rekey(keyset, { keySwitches: await guest.makeKeySwitches(keyset) })
    await sleep(2000)
    assert.deepEqual(await admin.sumsUnder(keyset, keyEpoch - 1), [], 'parts under the old key after a rekey')
    await checkStatistics(scene, guest)
  }),

  /** Blinded names begin with the version of their name key, so this divides the parts of the first version. */
  splitStatistics: operation('change', 3, {}, async (scene) =>
    scene.model.stored.addedRows === undefined ? skipped : splitWithin(scene, stored.name, Uint8Array.of(1, 128, 0, 0)),
  ),
}

/** A read includes every acknowledged call, so nothing here waits. @param cells - default: all, whose names are checked too. */
export async function checkStatistics({ model }: Scene, log: Cipherlog, cells?: readonly string[]): Promise<void> {
  if (model.stored.addedRows === undefined) return
  const calls = model.stored.addedRows.filter(({ cell }) => cells?.includes(cell) ?? true)
  const [rows, used] = [calls.flatMap((each) => each.rows), [...new Set(calls.map(({ cell }) => cell))].sort()]
  const reading = await flightsOf(log).read({ cells })
  assert.equal(reading.contributions, calls.length, 'the number of contributions to statistics')
  assert.deepEqual(reading.emptyCells, cells?.filter((cell) => !used.includes(cell)) ?? [], 'the empty cells')
  assert.deepEqual(answersIn(reading), answersOf(rows), 'the statistics')
  for (const origin of flightsDeclaration.groups.origin) {
    const expected = answersOf(rows.filter((row) => categoryOf(row) === origin))
    assert.deepEqual(answersIn(reading.by('origin').get(origin)!), expected, `the statistics of ${origin}`)
  }
  if (cells === undefined) assert.deepEqual(await flightsOf(log).cells(), used, 'the cells of statistics')
}

/** A former client adds no rows, and opens none that are added after it has left. */
export async function checkShutOutOfStatistics(scene: Scene, former: Cipherlog): Promise<void> {
  if (scene.model.stored.addedRows === undefined) return
  const refusal = { code: /^ERR_(KEY_MISSING|POLICY_|.*(REVOKED|CLIENT)$)/ }
  await assert.rejects(flightsOf(former).add(newRows(scene, 1)), refusal, 'a former client adds rows')
  await addRows(scene, { by: 'admin', cell: 'jan' }, newRows(scene, 1))
  await assert.rejects(flightsOf(former).read(), refusal, 'a former client opens new rows')
}

async function createStatistics(scene: Scene, isRoomy = false): Promise<void> {
  if (scene.model.stored.addedRows !== undefined) return
  const operator = await scene.operator()
  await operator.ensureNamespace(
    isRoomy
      ? { name: 'flights', machine: 'statistics', statistics: flightsDeclaration }
      : { ...stored, vector: { ...stored.vector!, maxCount: 2 } },
  )
  scene.model.stored.addedRows = []
}

function addRows(scene: Scene, step: Parameters<typeof decide>[1] & Pick<AddedRows, 'cell'>, rows: readonly Flight[]) {
  const { cell, key: idempotencyKey } = step
  const call = async (log: Cipherlog) => {
    // The call may be repeated after the restore of a backup that is older than the statistics.
    await createStatistics(scene)
    return [await flightsOf(log).add(rows, { cell, idempotencyKey })]
  }
  const command = { namespace: 'flights', content: JSON.stringify([cell, rows]), all: [] }
  return decide(scene, step, command, call, () => scene.model.stored.addedRows!.push({ cell, rows }))
}

/** No two rows of a run have the same miles, so a call that is lost or counts twice changes a sum. */
function newRows(scene: Scene, count: number): Flight[] {
  return Array.from({ length: count }, () => {
    const n = scene.next()
    const delay = [-120, -1, 0, 14, 15, 1440, null][n % 7] as number | null
    return { delay, miles: n * 1.25, origin: ['LAX', 'PHX', 'SFO', null, 'LAX'][n % 5] as string | null }
  })
}

function answersIn(summary: Summary<typeof flightsDeclaration>): ReturnType<typeof answersOf> {
  const { missing, mean, variance, histogram } = summary.of('delay')
  return {
    rows: summary.rows,
    relatedRows: summary.relatedRows,
    missing,
    mean,
    variance,
    histogram: histogram.map(({ count }) => count),
    miles: summary.of('miles').sum,
    covariance: summary.covariance('delay', 'miles'),
  }
}
