/** Every bench runs to its end, stops everything that it started, and prints its tables. No figure is checked. */
import { execFile } from 'node:child_process'
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { newestRelease } from '../test/released/releases.ts'
import type { CpuProfile } from './inspector.ts'

const runner = fileURLToPath(new URL('./run.ts', import.meta.url))

interface JsonReport {
  readonly bench: string
  readonly rounds: number
  readonly machine: { readonly processor: string; readonly cores: number; readonly node: string }
  readonly tables: readonly {
    readonly title: string
    readonly columns: readonly string[]
    readonly rows: readonly (
      | string
      | null
      | { readonly median: number | null; readonly values: readonly unknown[] }
    )[][]
  }[]
}

let folder: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-bench-smoke-'))
})
afterAll(() => rm(folder, { recursive: true, force: true }))

/** Runs a bench in `cwd`, default a new folder; what it leaves behind is in `rest`. */
async function run(args: readonly string[], cwd?: string): Promise<{ stdout: string; stderr: string; rest: string[] }> {
  const temporary = await mkdtemp(join(folder, 'temporary-'))
  const env = { ...process.env, TMPDIR: temporary }
  const options = { env, cwd: cwd ?? (await mkdtemp(join(folder, 'cwd-'))) }
  const output = await promisify(execFile)(process.execPath, [runner, ...args], options)
  return { ...output, rest: await readdir(temporary) }
}

/** Runs a bench briefly and checks all of its output except the figures. */
async function smoke(name: string, tableCount: number, choices: readonly string[], cwd?: string): Promise<void> {
  const { stdout, stderr, rest } = await run([name, '--quick', '--json', ...choices], cwd)
  const report = JSON.parse(stdout) as JsonReport
  expect(report).toMatchObject({ bench: name, rounds: 1, machine: { node: process.versions.node } })
  expect(report.tables).toHaveLength(tableCount)
  for (const { columns, rows } of report.tables) {
    expect(rows.length).toBeGreaterThan(0)
    for (const row of rows) expect(row).toHaveLength(columns.length)
    // etcd lacks some events of `pauses`, such as the split of a group. Their rows have no figures for it.
    const lacksEtcd = (row: (typeof rows)[number]): boolean => name === 'pauses' && row[0] !== 'cut-off-leader'
    const cells = rows.flatMap((row) => row.filter((_, at) => !(lacksEtcd(row) && columns[at]!.includes('etcd'))))
    for (const cell of cells) if (typeof cell !== 'string') expect(cell?.values).toHaveLength(1)
  }
  expect(stderr.split('\n').filter((line) => line.startsWith('| ')).length).toBeGreaterThan(tableCount)
  expect(rest).toEqual([])
}

// Several run at a time, because they spend half of their time waiting for nodes.
describe.concurrent('a quick run', { timeout: 600_000 }, () => {
  const benches: [name: string, tableCount: number, ...choices: string[]][] = [
    ['codec', 1],
    ['placement', 1],
    ['wal', 1],
    ['parsers', 1],
    ['client', 1],
    ['fast-paths', 1],
    ['versions', 1, '--only', '1/16,list'],
    ['cold', 1],
    ['starts', 1],
    ['first-put', 1],
    ['agent', 1],
    ['wide', 1, '--release', newestRelease.name],
    ['files', 1, '--release', newestRelease.name],
    ['follow', 1],
    ['stages', 2, '--callers', '8', '--identities', '2'],
    ['costs', 9],
    ['proofs', 5],
    ['failover', 1, '--callers', '2'],
    ['pauses', 1, '--only', 'cut-off-leader,full-leader,split'],
    ['audit', 1],
    ['memory', 2],
    ['node-memory', 2, '--only', 'burst,plateau', '--release', newestRelease.name],
    ['erasure', 1, '--release', newestRelease.name],
    ['fhe', 1],
    ['statistics', 2],
    ['sums', 1],
    ['rekey', 1],
    ['traces', 1],
    ['scale', 6, '--entries', '1000'],
    ['snapshot', 1],
    ['groups', 5, '--release', newestRelease.name],
    ['views', 3, '--release', newestRelease.name],
    ['queries', 1],
    ['proposals', 1],
    ['year', 1],
    ['new-values', 1],
    ['rules', 1, '--release', newestRelease.name],
    ['watch-delay', 1, '--release', newestRelease.name],
    ['indexes', 3, '--release', newestRelease.name],
    ['deployments', 2],
    ['tenants', 3, '--release', newestRelease.name],
    ['exports', 1],
    ['growth', 8, '--release', newestRelease.name],
    ['history', 2, '--only', 'nodes', '--release', newestRelease.name],
    ['history', 2, '--only', 'first-copy,follow,fast,backfill,restore,single,restore-single'],
  ]
  test.each(benches)(
    'of %s prints its tables as JSON and as Markdown, and leaves nothing behind',
    (name, tableCount, ...choices) => smoke(name, tableCount, choices),
  )

  test('of profile also keeps a profile of each process that V8 tools can open', async () => {
    const cwd = await mkdtemp(join(folder, 'profile-'))
    await smoke('profile', 2, ['--callers', '8', '--out', 'profiles'], cwd)
    const files = await readdir(join(cwd, 'profiles'))
    expect(files.toSorted()).toEqual(['client.cpuprofile', 'node-1-leader.cpuprofile'])
    for (const file of files) {
      const { nodes, samples } = JSON.parse(await readFile(join(cwd, 'profiles', file), 'utf8')) as CpuProfile
      const known = new Set(nodes.map(({ id }) => id))
      expect(samples!.length).toBeGreaterThan(0)
      expect(samples!.every((id) => known.has(id))).toBe(true)
    }
  })

  test('of etcd compares rates and latencies and draws them, or says what is missing', async ({ skip }) => {
    const out = join(folder, 'figures', 'new')
    const { stdout, stderr } = await run(['etcd', '--quick', '--json', '--out', out])
    const [, missing] = /^Skipped: (.+)$/m.exec(stderr) ?? []
    if (missing !== undefined) skip(missing)
    const { tables } = JSON.parse(stdout) as JsonReport
    expect(tables.map(({ title, rows }) => [title, rows.length])).toEqual([
      ['In short: Cipherlog · etcd · ratio', 2],
      ['Puts of 256 bytes', 10],
      ['Other ways to put', 2],
      ['Linearizable reads: Cipherlog · etcd · ratio', 2],
    ])
    const measured = tables.flatMap(({ rows }) => rows.flat()).filter((cell) => typeof cell !== 'string')
    for (const cell of measured) expect(cell?.median).toBeGreaterThanOrEqual(0)
    expect(stderr).toMatch(/^The version of etcd is \d\S+ for get-16, list\.$/m)
    const drawn = await readdir(out)
    expect(drawn.length).toBeGreaterThan(0)
    for (const name of drawn) expect(await readFile(join(out, name), 'utf8')).toMatch(/^<svg .*<circle .*<\/svg>\n$/s)
  })

  test('of million prints the rates of gets, pages and puts, or says what is missing', async ({ skip }) => {
    const { stdout, stderr } = await run(['million', '--quick', '--json', '--release', newestRelease.name])
    const [, missing] = /^Skipped: (.+)$/m.exec(stderr) ?? []
    if (missing !== undefined) skip(missing)
    expect((JSON.parse(stdout) as JsonReport).tables.map(({ rows }) => rows.length)).toEqual([3, 6])
  })

  test('of ycsb prints ratios that follow from its rates, or says what is missing', async ({ skip }) => {
    const { stdout, stderr } = await run([
      'ycsb',
      '--quick',
      '--json',
      '--rounds',
      '3',
      '--release',
      newestRelease.name,
    ])
    const [, missing] = /^Skipped: (.+)$/m.exec(stderr) ?? []
    if (missing !== undefined) skip(missing)
    const { rows } = (JSON.parse(stdout) as JsonReport).tables[0]!
    expect(rows).toHaveLength(16)
    for (const row of rows) {
      const [, own, etcd, toEtcd, release, toRelease] = row.map((cell) => (cell as { median: number }).median)
      expect([toEtcd, toRelease]).toEqual([own! / etcd!, own! / release!])
    }
  })

  test('of steady chooses among several etcd programs, or says what is missing', async ({ skip }) => {
    const { stdout, stderr, rest } = await run(['steady', '--quick', '--json', '--etcd', 'etcd'])
    const [, missing] = /^Skipped: (.+)$/m.exec(stderr) ?? []
    if (missing !== undefined) skip(missing)
    expect(stderr.match(/warming up etcd/g)).toHaveLength(2)
    const { tables } = JSON.parse(stdout) as JsonReport
    expect(tables.map(({ rows }) => rows.length)).toEqual([6])
    expect(rest).toEqual([])
  })

  test('of transactions has a table for each target, or says what is missing', async ({ skip }) => {
    const { stdout, stderr, rest } = await run(['transactions', '--quick', '--json', '--release', newestRelease.name])
    const [, missing] = /^Skipped: (.+)$/m.exec(stderr) ?? []
    if (missing !== undefined) skip(missing)
    expect((JSON.parse(stdout) as JsonReport).tables.map(({ rows }) => rows.length)).toEqual([2, 2, 3, 4])
    expect(rest).toEqual([])
  })

  test('of light loads compares with etcd, or says what is missing', async ({ skip }) => {
    const { stdout, stderr, rest } = await run(['light', '--quick', '--json', '--release', newestRelease.name])
    const [, missing] = /^Skipped: (.+)$/m.exec(stderr) ?? []
    if (missing !== undefined) skip(missing)
    const { tables } = JSON.parse(stdout) as JsonReport
    expect(tables.map(({ rows }) => rows.length)).toEqual([4])
    expect(rest).toEqual([])
  })
})

test('a bench fails on an unknown choice instead of ignoring it', async () => {
  await expect(run(['codec', '--quick', '--callers', '8'])).rejects.toMatchObject({ code: 2 })
})

test('an unknown bench name prints the list of benches', async () => {
  const failed = await run(['no-such-bench']).catch((error: unknown) => error)
  expect(failed).toMatchObject({ code: 2, stderr: expect.stringContaining('costs') as unknown })
})
