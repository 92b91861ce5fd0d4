/** SQL views: one that runs beside all later steps, a file that is opened again, and one whose replica lies. */
import assert from 'node:assert/strict'
import { copyFileSync, existsSync, readFileSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import type { Cipherlog, SqlView } from '@cipherlog/client'
import { failureOf, lyingStreams, streamLies, type StreamLie } from '../../support/dishonest/streams.ts'
import type { Scene } from '../scene.ts'
import { eventually } from '../world/sleep.ts'
import { by, codeOf, kvNamespaces, logNamespaces, oneOf, operation, skipped } from './operation.ts'
import { isOwed } from './reads.ts'
import { writeEverywhere } from './writes.ts'

const namespaces = [...kvNamespaces, ...logNamespaces]
const columns = { n: 'integer', team: 'text', share: { type: 'real', field: 'n' } } as const
/** A time that lies n minutes after a fixed one. Its zone depends on n, so the texts have another order than the times. */
const timeOfN = "strftime('%Y-%m-%dT%H:%M', 2e9 + 60 * n + 3600 * (n % 3), 'unixepoch') || '+0' || (n % 3)"
const declared = {
  columns: Object.fromEntries(namespaces.map((name) => [name, columns])),
  search: Object.fromEntries(namespaces.map((name) => [name, ['team']])),
  schema: namespaces.map((name) => `create index ${name}_by_time on ${name} (${timeOfN});`).join(''),
  // Many values of the model have none of these fields.
  onWarning() {},
}
const everyRow = [
  ...kvNamespaces.map(
    (name) => `select '${name}' namespace, name, partition, value, position, n, team, share from ${name}`,
  ),
  ...logNamespaces.map((name) => `select '${name}', '', partition, value, position, n, team, share from ${name}`),
].join(' union all ')
type Row = Record<'namespace' | 'name' | 'value' | 'position', string> & {
  partition: string | null
  team: string | null
  n: number | null
}

const optionsOf = ({ model }: Scene) => ({ ...declared, acceptedLosses: model.acceptedLosses() })
const fileOf = ({ folder }: Scene): string => join(folder, 'view.db')
/** By handle, because a view ends with its handle. */
const running = new WeakMap<object, { readonly view: SqlView; readonly live: Live[] }>()

/** Undefined stands for all tenants. */
const tenants = [undefined, 'acme', 'bank']

interface Live {
  readonly namespace: string
  readonly text: string
  readonly partition: string | undefined
  rows?: unknown[]
  error?: unknown
}

export const views = {
  view: operation('write', 5, {}, async (scene) => {
    const log = await scene.handle('veteran')
    if (!running.has(log)) {
      const view = await log.sql(namespaces, optionsOf(scene))
      running.set(log, { view, live: namespaces.flatMap((name) => tenants.map((each) => follow(view, name, each))) })
    }
    await checkRunning(scene, log)
  }),

  /** No team is an integer. Each record with a team must be reported, or else fail the queries of that column in its partition. */
  viewOfMisfits: operation('write', 2, { by }, async (scene, step) => {
    const reported = new Set<unknown>()
    const withMisfit = { ...columns, misfit: { type: 'integer', field: 'team' } } as const
    const log = await scene.handle(step.by)
    const options = { ...optionsOf(scene), columns: Object.fromEntries(namespaces.map((name) => [name, withMisfit])) }
    await using view = await log.sql(namespaces, {
      ...options,
      onMisfit: ({ error }) => void reported.add(error.details['position']),
    })
    await checkView(scene, view)
    for (const { position, team } of await view.query<Row>(everyRow))
      assert.equal(reported.has(position), Boolean(team), `whether ${position} is reported as a misfit`)
    await using strict = await log.sql(kvNamespaces, {
      acceptedLosses: options.acceptedLosses,
      columns: Object.fromEntries(kvNamespaces.map((name) => [name, withMisfit])),
      onWarning() {},
    })
    for (const namespace of kvNamespaces) {
      const values = scene.model.values(namespace)
      assert.equal((await strict.query(`select n from ${namespace}`)).length, values.length)
      for (const partition of new Set([undefined, ...values.map((each) => each.partition)])) {
        const seen = values.filter((each) => partition === undefined || each.partition === partition)
        const sum = strict.query(`select sum(misfit) from ${namespace}`, [], { partition, allPartitions: !partition })
        if (seen.some(({ value }) => cellsOf(value).team)) await assert.rejects(sum, /does not fit/)
        else await sum
      }
    }
  }),

  /** @param killedAfter - the file is first left as a kill would leave it, after this many turns of the event loop. */
  viewFile: operation('write', 5, { by, killedAfter: oneOf(undefined, undefined, 5, 30, 200) }, async (scene, step) => {
    const [log, file] = [await scene.handle(step.by), fileOf(scene)]
    if (step.killedAfter !== undefined) {
      const opening = log.sql(namespaces, { ...optionsOf(scene), file })
      for (let turn = 0; turn < step.killedAfter; turn++) await new Promise(setImmediate)
      const parts = [file, `${file}-wal`].filter(existsSync)
      for (const part of parts) copyFileSync(part, `${part}.left`)
      await (await opening).close()
      for (const part of parts) renameSync(`${part}.left`, part)
    }
    await checkFile(scene, log)
  }),

  /** With an honest replica beside the liar, the view is right. Otherwise it may fail, and its file must stay right. */
  viewOfLiar: operation(
    'alone',
    2,
    { lie: oneOf(...(Object.keys(streamLies) as StreamLie[])) },
    async (scene, step) => {
      await checkFile(scene, await scene.handle('veteran'))
      await writeEverywhere(scene)
      let lies = 0
      const log = await scene.cluster.open(
        undefined,
        lyingStreams(step.lie, 'one', () => lies++),
      )
      const mayFail = (await log.view.logs.newestOf()).some(({ view }) => view.signers.members.length < 3)
      try {
        await checkView(scene, await log.sql(namespaces, { ...optionsOf(scene), file: fileOf(scene) }))
      } catch (error) {
        const code = codeOf(error) ?? ''
        if (!mayFail || !(code === 'ERR_TIMEOUT' || failureOf(step.lie).test(code))) throw error
      } finally {
        await scene.cluster.close([log])
      }
      await checkFile(scene, await scene.handle('veteran'))
      return lies === 0 ? skipped : undefined
    },
  ),
}

/** Checks the views that the steps have begun. */
export async function checkViews(scene: Scene, log: Cipherlog): Promise<void> {
  if (running.has(log)) await checkRunning(scene, log)
  if (existsSync(fileOf(scene))) await checkFile(scene, log)
}

/** Reads a live query beside all later steps. */
function follow(view: SqlView, namespace: string, partition: string | undefined): Live {
  // Writes to other tables do not run it again, so it shows each change that the view has failed to report.
  const live: Live = {
    namespace,
    text: `select partition, value, position from ${namespace} order by position`,
    partition,
  }
  const read = async (): Promise<void> => {
    for await (const rows of view.live(live.text, [], { partition, allPartitions: !partition, timeoutMs: 90_000 })) {
      assert.notDeepEqual(rows, live.rows, 'a live query repeats its result')
      live.rows = rows
    }
  }
  read().catch((error: unknown) => (live.error = error))
  return live
}

const isTakenForEmpty = (error: unknown): boolean => codeOf(error) === 'ERR_SQL' && /for empty/.test(String(error))

/** Whether a tenant's query is refused, which only a table without any partition may cause. */
async function isRefused(query: Promise<unknown>, rows: readonly Row[]): Promise<boolean> {
  const isShared = rows.length > 0 && rows.every(({ partition }) => partition === null)
  await (isShared ? assert.rejects(query, isTakenForEmpty) : query)
  return isShared
}

async function checkRunning(scene: Scene, log: Cipherlog): Promise<void> {
  const { view, live } = running.get(log)!
  await checkView(scene, view)
  for (const [i, { namespace, text, partition, error }] of live.entries()) {
    // A tenant's query may end when only records without a partition are left.
    if (isTakenForEmpty(error)) live[i] = follow(view, namespace, partition)
    await eventually(async () => {
      const { rows, error } = live[i]!
      const options = { partition, allPartitions: !partition, linearizable: false }
      const fresh = await view.query(text, [], options).catch((refusal: unknown) => assert.ok(isTakenForEmpty(refusal)))
      // The removal of another tenant's last record does not run the query again, and its empty result is still true.
      const hadOthers = scene.model.stored.commands.some(
        (each) => each.namespace === namespace && each.partition !== undefined && each.partition !== partition,
      )
      if (fresh === undefined)
        return assert.ok(
          error !== undefined || (hadOthers && rows?.length === 0),
          `the live query ${text} is not refused`,
        )
      if (isTakenForEmpty(error)) live[i] = follow(view, namespace, partition)
      else if (error !== undefined) return
      assert.deepEqual(rows, fresh, `the live query ${text} of ${partition ?? 'all'}`)
    })
    if (!isTakenForEmpty(live[i]!.error)) assert.ifError(live[i]!.error)
  }
}

async function checkFile(scene: Scene, log: Cipherlog): Promise<void> {
  const file = fileOf(scene)
  const view = await log.sql(namespaces, { ...optionsOf(scene), file })
  try {
    const bytes = Buffer.concat([file, `${file}-wal`].filter(existsSync).map((part) => readFileSync(part)))
    const { commands } = scene.model.stored
    const texts = (isErased: boolean) =>
      commands.flatMap((each) => (each.isErased === isErased && each.value ? [JSON.stringify(each.value)] : []))
    const kept = texts(true).filter(
      (text) => text.startsWith('{') && !texts(false).includes(text) && bytes.includes(text),
    )
    assert.deepEqual(kept, [], 'erased values in the file of a view')
    await checkView(scene, view)
  } finally {
    await view.close()
  }
}

async function checkView({ model }: Scene, view: SqlView): Promise<void> {
  const rows = await view.query<Row>(everyRow, [], { timeoutMs: 90_000 })
  const appends = model.stored.commands.filter(({ op, isErased }) => op === 'append' && !isErased)
  // A handle learns of a new retention time within a minute, and a longer one brings back what is not dropped yet.
  const shown = appends.filter((each) => isOwed(each) || rows.some(({ position }) => position === each.position))
  const expected = [...kvNamespaces.flatMap((namespace) => model.values(namespace)), ...shown]
  const inOrder = <T extends { position: string }>(all: T[]) => all.sort((a, b) => a.position.localeCompare(b.position))
  assert.deepEqual(
    inOrder(rows).map((row) => ({ ...row, value: JSON.parse(row.value) as unknown })),
    inOrder(expected).map(({ namespace, name, partition, value, position }) => ({
      namespace,
      name,
      partition: partition ?? null,
      value,
      position,
      ...cellsOf(value),
    })),
    'the rows of a view',
  )
  // The retention of a record can end between two queries.
  const isKept = (row: Row): boolean => !appends.some((each) => each.position === row.position && !isOwed(each))
  // The records that cannot leave decide whether a table has partitions.
  const tableOf = (namespace: string) => rows.filter((row) => row.namespace === namespace)
  const shared = namespaces.filter((name) => !tableOf(name).some((row) => row.partition !== null && isKept(row)))
  for (const partition of new Set(['nobody', ...rows.flatMap((row) => row.partition ?? [])])) {
    const own = await view.query<Row>(everyRow, [], { partition, shared, linearizable: false })
    const seen = rows.filter((row) => row.partition === partition || shared.some((name) => name === row.namespace))
    assert.deepEqual(inOrder(own.filter(isKept)), inOrder(seen.filter(isKept)), `the rows of ${partition} in a view`)
  }
  for (const namespace of namespaces) {
    const found = await view.search<Row>(namespace, 'RED', { linearizable: false })
    const red = rows.filter((row) => row.namespace === namespace && row.team?.toLowerCase() === 'red')
    const positionsOf = (all: Row[]) =>
      all
        .filter(isKept)
        .map(({ position }) => position)
        .sort()
    assert.deepEqual(positionsOf(found), positionsOf(red), `a search in ${namespace}`)
    const byTime = rows
      .filter((row) => row.namespace === namespace && row.n !== null && isKept(row))
      .map(({ n }) => n!)
      .sort((a, b) => a - b)
    const paged = (await pageByTime(view, namespace)).filter(isKept).map(({ n }) => n)
    assert.deepEqual(paged, byTime, `the pages of ${namespace} by time`)
    await checkComparisons(view, namespace, tableOf(namespace), isKept)
    const streamed: Row[] = []
    const add = ([position]: readonly unknown[]) => streamed.push({ position } as Row)
    await view.each(`select position from ${namespace}`, [], add, { linearizable: false })
    const all = rows.filter((row) => row.namespace === namespace)
    assert.deepEqual(positionsOf(streamed), positionsOf(all), `the streamed rows of ${namespace}`)
    const partition = red[0]?.partition ?? 'nobody'
    if (shared.includes(namespace) && !all.every(isKept)) continue
    const own = view.search<Row>(namespace, 'red', { partition, linearizable: false })
    if (await isRefused(own, all)) continue
    assert.deepEqual(
      positionsOf(await own),
      positionsOf(red.filter((row) => row.partition === partition)),
      `a search in ${partition}`,
    )
  }
}

/** Numeric text is compared as a number, and a time that SQLite cannot read is refused. */
async function checkComparisons(view: SqlView, namespace: string, rows: Row[], isKept: (row: Row) => boolean) {
  const where = (condition: string, parameter: string | number) =>
    view.query<Row>(`select position from ${namespace} where ${condition}`, [parameter], { linearizable: false })
  const positionsOf = (all: Row[]) => new Set(all.filter(isKept).map(({ position }) => position))
  assert.deepEqual(
    positionsOf(await where("json_object('n', n || '') ->> 'n' > ?", 10)),
    positionsOf(rows.filter(({ n }) => n !== null && n > 10)),
    `numeric text in ${namespace}`,
  )
  if (rows.some(isKept)) await assert.rejects(where("time > date('now', ?)", '-1 week'), TypeError)
}

async function pageByTime(view: SqlView, namespace: string): Promise<Row[]> {
  const text = `select *, ${timeOfN} at from ${namespace}
    where (at, position) > (?, ?) and time >= date('2020-01-08', '-7 days') order by at, position limit 7`
  const rows: (Row & { at: string })[] = []
  for (;;) {
    const { at = new Date(0), position = '' } = rows.at(-1) ?? {}
    const page = await view.query<(typeof rows)[number]>(text, [at, position], { linearizable: false })
    if (page.length === 0) return rows
    assert.ok(!rows.some((row) => row.position === page[0]!.position), `a page of ${namespace} repeats a row`)
    rows.push(...page)
  }
}

function cellsOf(value: unknown) {
  const { n = null, team = null } = (value ?? {}) as { readonly n?: number; readonly team?: string }
  return { n, team, share: n }
}
