/**
 * Runs a bench and prints its tables:
 *
 *     npm run bench -- <name> [--rounds N] [--json] [--quick]
 *
 * Some benches take options of their own as well, which the list of benches names: `--callers 64`.
 *
 * The tables go to stdout as Markdown, to be pasted. With --json, stdout gets one JSON document instead, and the
 * tables go to stderr with the progress: `npm run --silent bench -- costs --json > costs.json`.
 *
 * A bench starts its own processes on loopback, and writes below TMPDIR. `--release VERSION` adds the newest release as a
 * further side, and `--checkout FOLDER` another checkout. Sides alternate within a run, so compare no figures across runs.
 */
import { mkdtemp, rm } from 'node:fs/promises'
import { loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { SkippedError, type Bench, type Choices } from './bench.ts'
import { agent } from './agent.ts'
import { audit } from './audit.ts'
import { client } from './client.ts'
import { codec } from './codec.ts'
import { cold } from './cold.ts'
import { firstPut } from './local/first-put.ts'
import { costs } from './costs.ts'
import { etcd } from './etcd/etcd.ts'
import { light } from './etcd/light.ts'
import { steady } from './etcd/steady.ts'
import { versions } from './etcd/versions.ts'
import { failover } from './failover.ts'
import { fastPaths } from './fast-paths/fast-paths.ts'
import { fhe } from './fhe.ts'
import { groups } from './groups/groups.ts'
import { history } from './history/history.ts'
import { load } from './load.ts'
import { proposals } from './local/proposals.ts'
import { queries } from './local/queries.ts'
import { rules } from './local/rules.ts'
import { views } from './local/views.ts'
import { watchDelay } from './local/watch-delay.ts'
import { describeMachine } from './machine.ts'
import { erasure } from './memory/erasure.ts'
import { memory } from './memory/memory.ts'
import { nodeMemory } from './memory/node-memory.ts'
import { placement } from './groups/placement.ts'
import { pauses } from './pauses/pauses.ts'
import { parsersBench } from './parsers.ts'
import { profile } from './profile.ts'
import { proofs } from './proofs.ts'
import { toJson, toMarkdown, type Report } from './report.ts'
import { raftLog } from './raft-log.ts'
import { rekey } from './rekey.ts'
import { scale } from './scale.ts'
import { selfContainedExports } from './size/exports.ts'
import { files } from './size/files.ts'
import { follow } from './size/follow.ts'
import { growth } from './size/growth.ts'
import { deployments } from './size/deployments.ts'
import { indexes } from './size/indexes.ts'
import { newValues } from './size/new-values.ts'
import { million } from './size/million.ts'
import { starts } from './size/starts.ts'
import { statistics } from './size/statistics.ts'
import { tenants } from './size/tenants.ts'
import { ycsb } from './size/ycsb.ts'
import { snapshot } from './snapshot.ts'
import { stagesBench } from './stages.ts'
import { stored } from './stored.ts'
import { sums } from './sums.ts'
import { traces } from './traces.ts'
import { transactions } from './transactions/transactions.ts'
import { wal } from './wal.ts'
import { wide } from './wide/wide.ts'
import { year } from './year.ts'

const benches: readonly Bench[] = [
  codec,
  parsersBench,
  client,
  fastPaths,
  cold,
  starts,
  firstPut,
  agent,
  wide,
  files,
  load,
  stored,
  proofs,
  raftLog,
  placement,
  costs,
  etcd,
  versions,
  ycsb,
  million,
  growth,
  history,
  indexes,
  deployments,
  tenants,
  selfContainedExports,
  newValues,
  watchDelay,
  rules,
  steady,
  light,
  transactions,
  views,
  queries,
  proposals,
  profile,
  stagesBench,
  failover,
  pauses,
  wal,
  audit,
  follow,
  memory,
  nodeMemory,
  erasure,
  fhe,
  statistics,
  sums,
  rekey,
  traces,
  scale,
  snapshot,
  groups,
  year,
]

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    rounds: { type: 'string' },
    json: { type: 'boolean', default: false },
    quick: { type: 'boolean', default: false },
    callers: { type: 'string' },
    checkout: { type: 'string' },
    entries: { type: 'string' },
    etcd: { type: 'string' },
    groups: { type: 'string' },
    identities: { type: 'string' },
    nodes: { type: 'string' },
    only: { type: 'string' },
    out: { type: 'string' },
    release: { type: 'string' },
  },
})
const bench = benches.find(({ name }) => name === positionals[0])
const rounds = Number(options.rounds ?? (options.quick ? 1 : (bench?.rounds ?? 5)))
const choices: Choices = {
  ...(options.callers === undefined ? {} : { callers: Number(options.callers) }),
  ...(options.checkout === undefined ? {} : { checkout: options.checkout }),
  ...(options.entries === undefined ? {} : { entries: Number(options.entries) }),
  ...(options.etcd === undefined ? {} : { etcd: options.etcd.split(',') }),
  ...(options.groups === undefined ? {} : { groups: Number(options.groups) }),
  ...(options.identities === undefined ? {} : { identities: Number(options.identities) }),
  ...(options.nodes === undefined ? {} : { nodes: Number(options.nodes) }),
  ...(options.out === undefined ? {} : { out: options.out }),
  ...(options.release === undefined ? {} : { release: options.release }),
  ...(options.only === undefined ? {} : { only: options.only.split(',') }),
}

if (bench === undefined || positionals.length !== 1 || !isCount(rounds, 1_000) || !fits(choices, bench)) {
  const list = benches.map(({ name, about, takes = [], rows }) => {
    const own = takes.map((choice) => ` [--${choice}]`).join('')
    return `  ${name.padEnd(14)}${about}${own}${rows === undefined ? '' : `\n                rows: ${rows.join(', ')}`}`
  })
  const usage = 'npm run bench -- <name> [--rounds 1..1000] [--json] [--quick]'
  process.stderr.write([`Usage: ${usage}`, '', ...list, ''].join('\n'))
  process.exitCode = 2
} else {
  await runBench(bench)
}

function isCount(value: number, max: number): boolean {
  return Number.isInteger(value) && value >= 1 && value <= max
}

/** Whether the bench takes the chosen options, and their values are valid. */
function fits(chosen: Choices, { takes = [], rows }: Bench): boolean {
  const { callers = 1, entries = 1, groups: logs = 1, identities = 1, nodes = 1, only = [] } = chosen
  return (
    Object.keys(chosen).every((name) => takes.some((known) => known === name)) &&
    isCount(callers, 1e6) &&
    isCount(entries, 1e8) &&
    isCount(logs, 256) &&
    Number.isInteger(Math.log2(logs)) &&
    isCount(identities, 1e4) &&
    isCount(nodes, 7) &&
    only.every((row) => rows?.includes(row))
  )
}

async function runBench(chosen: Bench): Promise<void> {
  const scope = new AsyncDisposableStack()
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-bench-'))
  scope.defer(() => rm(folder, { recursive: true, force: true }))
  let interrupted = false
  for (const [signal, exitCode] of [['SIGINT', 130] as const, ['SIGTERM', 143] as const]) {
    process.once(signal, () => {
      interrupted = true
      // Processes that the bench started end with it.
      void scope.disposeAsync().finally(() => process.exit(exitCode))
    })
  }
  try {
    const report = await measure(chosen, folder, scope)
    const [document, tables] = [toJson(report), toMarkdown(report)]
    process.stdout.write(options.json ? document : tables)
    if (options.json) process.stderr.write(tables)
  } catch (error) {
    if (error instanceof SkippedError) process.stderr.write(`Skipped: ${error.message}\n`)
    // An interrupted bench is expected to fail somewhere.
    else if (!interrupted) throw error
  } finally {
    await scope.disposeAsync()
  }
}

async function measure(chosen: Bench, folder: string, scope: AsyncDisposableStack): Promise<Report> {
  const machine = await describeMachine(folder)
  const start = performance.now()
  const say = (text: string): void => {
    const seconds = ((performance.now() - start) / 1000).toFixed(0).padStart(4)
    process.stderr.write(`${seconds} s  ${text}\n`)
  }
  const tables = await chosen.run({ rounds, quick: options.quick, choices, folder, scope, say })
  const seconds = (performance.now() - start) / 1000
  return {
    bench: chosen.name,
    rounds,
    quick: options.quick,
    seconds,
    machine: { ...machine, loadAfter: loadavg()[0]! },
    tables,
  }
}
