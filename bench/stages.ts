/**
 * How long commands spend on each stage of their way (docs/internals/architecture.md), by each node's own metrics, and what
 * part of a node uses how much CPU for one.
 */
import { join } from 'node:path'
import { systemRandom } from '@cipherlog/core'
import { inTurns, type Bench } from './bench.ts'
import { closedLoop } from './closed-loop.ts'
import { Identities } from './identities.ts'
import { haveGroups } from './groups/group-cluster.ts'
import { valueBytes } from './load.ts'
import { metricsPage } from './metrics-page.ts'
import { inspected, namesOfNodes, profileLoad, sharesOf, type ProfiledProcess } from './profiled-load.ts'
import { measured, type Cell, type Table } from './report.ts'
import { namespace, SealedCluster } from './sealed.ts'

/** Series of durations, in the order of a command's way. */
const stages = [
  ['admitted: checks before the log, since it arrived', 'cipherlog_stage_duration_seconds', 'admitted'],
  ['appended: one write to the log, synced', 'cipherlog_stage_duration_seconds', 'appended'],
  ['committed: by a quorum, since it was admitted', 'cipherlog_stage_duration_seconds', 'committed'],
  ['verified: signatures and proofs of one entry', 'cipherlog_stage_duration_seconds', 'verified'],
  ['recorded: one entry applied, its leaf made', 'cipherlog_apply_duration_seconds', undefined],
  ['applied: and answered, since it was admitted', 'cipherlog_stage_duration_seconds', 'applied'],
  ['published: cosigned and written, since its batch was closed', 'cipherlog_stage_duration_seconds', 'published'],
] as const
const fractions = [0.5, 0.9, 0.99]

/** Attributes CPU time to the first part that matches the function that ran, or else its nearest caller. */
const parts: readonly (readonly [part: string, files: RegExp])[] = [
  ['crypto', /^(packages\/(crypto|proof)\/|node:internal\/crypto|node_modules\/(@noble|mcl-wasm|node-seal))/],
  ['codec', /^packages\/(format\/|core\/src\/(cbor|codec))/],
  ['write-ahead log', /^packages\/storage\/src\/wal\//],
  ['trail', /^packages\/storage\/src\/trail\//],
  ['state store', /^(packages\/storage\/src\/state-store\/|node_modules\/classic-level)/],
  ['Merkle', /^packages\/merkle\//],
  ['consensus', /^packages\/raft\//],
  ['apply', /^packages\/(machine|registry)\//],
  ['pipeline', /^packages\/server\/src\/pipeline\//],
  ['network', /^(packages\/(server\/src\/host|api)\/|node_modules\/@(connectrpc|bufbuild)|node:(net|internal\/http2))/],
  ['SDK', /^packages\/client\//],
]
const collector = 'garbage collection, main thread'
/** Parts by thread name. The profile has the details of `main`. */
const threadParts = [
  ['V8Worker', 'threads of V8: garbage collection, compiling'],
  ['libuv-worker', 'threads of libuv: files, databases'],
] as const
const otherThreads = 'other threads'

/** Counts by upper bound in seconds, cumulative, of each series by `name` or `name stage`. */
type Histograms = ReadonlyMap<string, ReadonlyMap<number, number>>

export const stagesBench: Bench = {
  name: 'stages',
  about: 'time that commands spend on each stage, and CPU per command by part',
  takes: ['callers', 'groups', 'identities'],
  async run(context) {
    const { folder, scope, quick, rounds, choices, say } = context
    const { callers = 256, identities = 1 } = choices
    say('starting nodes')
    const cluster = await SealedCluster.create(join(folder, 'sealed'), context, inspected)
    if (choices.groups !== undefined) await haveGroups(cluster, choices.groups)
    const writers = await new Identities(cluster.log, cluster.trustPolicy, namespace).take(identities)
    const namespaces = writers.map((writer) => writer.kv(namespace))
    const value = systemRandom.bytes(valueBytes)
    const put = async () => {
      const ms = quick ? 100 : 2_000
      const load = await closedLoop({ callers, ms, callsMax: Infinity }, (n, caller) =>
        namespaces[caller % identities]!.put(`name-${n}`, value),
      )
      // Waits until the last put is published, so that it has passed every stage on every node.
      await load.answers.at(-1)!.receipt({ published: true })
      return load
    }
    say(`warming up with ${callers} concurrent puts under ${identities} signing keys`)
    await put()
    const names = await namesOfNodes(cluster)
    const times: Histograms[][] = []
    const clients: number[] = []
    const profiles: { readonly puts: number; readonly processes: readonly ProfiledProcess[] }[] = []
    // A profile costs time itself, so stages are timed without one.
    const timed = async (): Promise<void> => {
      const before = await scrapeAll(cluster)
      clients.push((await put()).p50Ms)
      const after = await scrapeAll(cluster)
      times.push(after.map((histograms, node) => since(before[node]!, histograms)))
    }
    const profiled = async (): Promise<void> => {
      let puts = 0
      const processes = await profileLoad(cluster, scope, async () => {
        puts = (await put()).calls
      })
      profiles.push({ puts, processes })
    }
    for (let round = 0; round < rounds; round++) {
      say(`round ${round + 1} of ${rounds}`)
      await inTurns(round, [timed, profiled])
    }
    const changed = (await namesOfNodes(cluster)).join() !== names.join()
    const notes = changed ? ['**The leader changed during the run: columns mix both roles.**'] : []
    return [stageTable({ names, callers, times, clients, notes }), partTable(names, profiles, notes)]
  },
}

function scrapeAll({ endpoints }: SealedCluster): Promise<Histograms[]> {
  return Promise.all(endpoints.map(scrape))
}

async function scrape(endpoint: string): Promise<Histograms> {
  const series = new Map<string, Map<number, number>>()
  for (const [, name, labels, count] of (await metricsPage(endpoint)).matchAll(/^(\w+)_bucket\{(.*)\} (\S+)$/gm)) {
    const bound = /le="([^"]+)"/.exec(labels!)![1]!
    const key = keyOf(name!, /stage="([^"]+)"/.exec(labels!)?.[1])
    const buckets = series.get(key) ?? new Map<number, number>()
    series.set(key, buckets.set(bound === '+Inf' ? Infinity : Number(bound), Number(count)))
  }
  return series
}

function keyOf(name: string, stage: string | undefined): string {
  return stage === undefined ? name : `${name} ${stage}`
}

function since(before: Histograms, after: Histograms): Histograms {
  return new Map(
    [...after].map(([key, buckets]) => [
      key,
      new Map([...buckets].map(([bound, count]) => [bound, count - (before.get(key)?.get(bound) ?? 0)])),
    ]),
  )
}

/** Milliseconds, interpolated within a bucket as Prometheus does; undefined if nothing was counted. */
function quantileMs(buckets: ReadonlyMap<number, number> | undefined, fraction: number): number | undefined {
  const total = buckets?.get(Infinity) ?? 0
  if (buckets === undefined || total === 0) return undefined
  const rank = total * fraction
  let [lower, below] = [0, 0]
  for (const [bound, count] of buckets) {
    if (count >= rank) {
      return (bound === Infinity ? lower : lower + (bound - lower) * ((rank - below) / (count - below))) * 1_000
    }
    ;[lower, below] = [bound, count]
  }
  return lower * 1_000
}

function stageTable(figures: {
  readonly names: readonly string[]
  readonly callers: number
  readonly times: readonly (readonly Histograms[])[]
  readonly clients: readonly number[]
  readonly notes: readonly string[]
}): Table {
  const { names, callers, times, clients, notes } = figures
  const rows = stages.flatMap(([title, name, stage]) =>
    fractions.map((fraction): Cell[] => [
      title,
      `p${fraction * 100}`,
      ...names.map((_, node) => {
        const values = times.map((nodes) => quantileMs(nodes[node]!.get(keyOf(name, stage)), fraction))
        const known = values.filter((value) => value !== undefined)
        return known.length === 0 ? undefined : measured(known)
      }),
    ]),
  )
  return {
    title: `Time per stage, ms, at ${callers} concurrent puts`,
    columns: ['stage', '', ...names],
    rows,
    notes: [
      `Per bundle or entry, not per command; buckets double, so figures are good to a factor of two at worst. Median ` +
        `from \`put\` to its answer, as the client sees it: ${clients.map((ms) => ms.toFixed(1)).join(', ')} ms.`,
      ...notes,
    ],
  }
}

function partTable(
  names: readonly string[],
  profiles: readonly { readonly puts: number; readonly processes: readonly ProfiledProcess[] }[],
  notes: readonly string[],
): Table {
  const columns = [...names, 'client']
  const micros = profiles.map(({ puts, processes }) =>
    processes.map((process) => {
      const shares = sharesOf(process.profile, ({ functionName }, path) =>
        functionName === '(garbage collector)' ? collector : parts.find(([, files]) => files.test(path))?.[0],
      )
      const perPut = (seconds: number): number => (seconds * 1e6) / puts
      const sums = new Map([...shares].map(([part, share]) => [part, perPut(share * process.threads.get('main')!)]))
      for (const [thread, seconds] of process.threads) {
        if (thread === 'main') continue
        const part = threadParts.find(([name]) => name === thread)?.[1] ?? otherThreads
        sums.set(part, (sums.get(part) ?? 0) + perPut(seconds))
      }
      return sums
    }),
  )
  const titles = [
    ...parts.map(([part]) => part),
    'other',
    collector,
    ...threadParts.map(([, part]) => part),
    otherThreads,
  ]
  const of = (pick: (parts: ReadonlyMap<string, number>) => number): Cell[] =>
    columns.map((_, i) => measured(micros.map((processes) => pick(processes[i]!))))
  const sum = (parts: ReadonlyMap<string, number>): number => [...parts.values()].reduce((a, b) => a + b, 0)
  return {
    title: 'CPU per put by part, µs',
    columns: ['', ...columns],
    rows: [...titles.map((title) => [title, ...of((parts) => parts.get(title) ?? 0)]), ['all', ...of(sum)]],
    notes: [
      'A function of Node or of a library counts for the nearest part that called it: hashing is crypto, whoever ' +
        'needs the hash.',
      ...notes,
    ],
  }
}
