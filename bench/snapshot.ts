/** How much a snapshot of a large state slows down a steady load of puts. */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { NodeFiles } from '@cipherlog/cluster'
import { systemRandom } from '@cipherlog/core'
import { alone, type Bench, type BenchContext } from './bench.ts'
import { closedLoop } from './closed-loop.ts'
import { stolenSeconds } from './cpu.ts'
import { valueBytes } from './load.ts'
import { logBytesUnlimited, logLimiter } from './log-limit.ts'
import { measured, median, ratio, type Measured } from './report.ts'
import { namespace, SealedCluster } from './sealed.ts'

/** Enough callers to keep several full bundles under way. */
const fillers = 2_048
/** The work that follows a snapshot, such as compaction, counts as a part of it for this time. */
const afterMs = 3_000
const snapshotMsMax = 600_000
/** Puts are counted in steps of this length, and a second may begin at any step. */
const stepMs = 100
const stepsPerSecond = 1_000 / stepMs
/** A second in which a hypervisor withheld more than this share of the processors says little about the cluster. */
const stolenShareMax = 0.2

interface Second {
  readonly puts: number
  /** The share of the processors that a hypervisor withheld. */
  readonly stolen: number
}

/** A snapshot as a node logs it. */
interface TakenSnapshot {
  readonly time: string
  readonly bytes: number
  readonly durationMs: number
}

interface SnapshotRun {
  readonly before: readonly Second[]
  readonly during: readonly Second[]
  /** One for each node. */
  readonly taken: readonly TakenSnapshot[]
}

export const snapshot: Bench = {
  name: 'snapshot',
  about: 'the rate of puts while all replicas take a snapshot of a million values',
  takes: ['callers', 'entries'],
  rounds: 3,
  async run(context) {
    const { quick, rounds, choices, folder } = context
    const { callers = 256, entries = quick ? 200 : 1_000_000 } = choices
    const runs: SnapshotRun[] = []
    // Each round has a new cluster, because a log under this load soon takes further snapshots by itself.
    for (let round = 1; round <= rounds; round++) {
      const own = { ...context, folder: join(folder, String(round)) }
      runs.push(await alone(own, (each) => measureSnapshot(each, callers, entries)))
    }
    const of = (figure: (run: SnapshotRun) => number): Measured => measured(runs.map(figure))
    const usual = of(({ before }) => medianOf(before))
    const worst = of(({ during }) => worstOf(during).puts)
    const worstUndisturbed = of(({ during }) => worstOf(undisturbed(during)).puts)
    return [
      {
        title: `A snapshot of ${entries.toLocaleString('en-US')} values under the puts of ${callers} callers`,
        columns: ['figure', 'value'],
        rows: [
          ['usual rate, puts/s', usual],
          ['worst second before the snapshot, puts/s', of(({ before }) => worstOf(before).puts)],
          ['median second during the snapshot, puts/s', of(({ during }) => medianOf(during))],
          ['worst second during the snapshot, puts/s', worst],
          ['worst second during the snapshot / usual rate', ratio(worst, usual)],
          ['steal time in that second, %', of(({ during }) => 100 * worstOf(during).stolen)],
          ['undisturbed seconds, %', of(({ during }) => (100 * undisturbed(during).length) / during.length)],
          ['worst undisturbed second, puts/s', worstUndisturbed],
          ['worst undisturbed second / usual rate', ratio(worstUndisturbed, usual)],
          ['size of the snapshot, bytes', of(({ taken }) => taken[0]!.bytes)],
          [
            'duration on the slowest replica, s',
            of(({ taken }) => Math.max(...taken.map((each) => each.durationMs)) / 1000),
          ],
        ],
        notes: [
          'Each round measures one snapshot. The usual rate is the median second before it.',
          `A second is undisturbed if a hypervisor withheld at most ${stolenShareMax * 100} % of the processors (steal time).`,
          `The seconds during the snapshot include ${afterMs / 1000} s after its end.`,
        ],
      },
    ]
  },
}

const medianOf = (seconds: readonly Second[]): number => median(measured(seconds.map(({ puts }) => puts)))
const worstOf = (seconds: readonly Second[]): Second => seconds.reduce((a, b) => (b.puts < a.puts ? b : a))

/** If all seconds were disturbed, the least disturbed ones stand in. */
function undisturbed(seconds: readonly Second[]): Second[] {
  const limit = Math.max(stolenShareMax, Math.min(...seconds.map(({ stolen }) => stolen)))
  return seconds.filter(({ stolen }) => stolen <= limit)
}

async function measureSnapshot(context: BenchContext, callers: number, entries: number): Promise<SnapshotRun> {
  const { quick, folder, say } = context
  const cluster = await SealedCluster.create(join(folder, 'cluster'), context)
  const limitLog = await logLimiter(cluster)
  await limitLog(logBytesUnlimited)
  say(`storing ${entries} values`)
  const kv = cluster.log.kv(namespace)
  // The state holds the position of a value and not its bytes, so small values give the same snapshot sooner.
  await closedLoop({ callers: fillers, ms: Infinity, callsMax: entries }, async (n) => {
    await kv.put(`value-${n}`, null)
  })

  say(`putting with ${callers} callers`)
  const value = systemRandom.bytes(valueBytes)
  const puts = new PutCounts()
  let isEnding = false
  const load = Array.from({ length: callers }, async (_, caller) => {
    while (!isEnding) {
      await kv.put(`caller-${caller}`, value)
      puts.count()
    }
  })
  const observing = observe(cluster, limitLog, context).finally(() => (isEnding = true))
  const [{ usualFrom, usualTo, taken }] = await Promise.all([observing, ...load])

  const ends = taken.map(({ time }) => Date.parse(time))
  const from = Math.min(...taken.map(({ durationMs }, node) => ends[node]! - durationMs))
  return {
    before: puts.seconds(usualFrom, usualTo - 1_000),
    during: puts.seconds(from, Math.max(...ends) + (quick ? 0 : afterMs)),
    taken,
  }
}

/** Lets the load run for a while, and then causes one snapshot. Times are those of `Date.now`, as in a node's log. */
async function observe({ nodes }: SealedCluster, limitLog: (bytes: number) => Promise<void>, context: BenchContext) {
  const { quick, say } = context
  await sleep(quick ? 0 : 3_000)
  const usualFrom = Date.now()
  await sleep(quick ? 1_000 : 8_000)
  const usualTo = Date.now()
  const earlier = await Promise.all(nodes.map(async (node) => (await snapshotsOf(node)).length))
  const taken = (): Promise<(TakenSnapshot | undefined)[]> =>
    Promise.all(nodes.map(async (node, at) => (await snapshotsOf(node))[earlier[at]!]))
  say('taking a snapshot')
  await limitLog(1)
  const writing = join(nodes[0]!.dataDirectory, 'snapshots', 'writing')
  await until(async () => existsSync(writing) || (await taken())[0] !== undefined)
  // Otherwise the next snapshot would follow at once.
  await limitLog(logBytesUnlimited)
  await until(async () => !(await taken()).includes(undefined))
  // The last second that is measured must end under load.
  await sleep((quick ? 0 : afterMs) + 1_000 + stepMs)
  return { usualFrom, usualTo, taken: (await taken()).filter((each) => each !== undefined) }
}

async function snapshotsOf({ logFile }: NodeFiles): Promise<TakenSnapshot[]> {
  const wholeLines = (await readFile(logFile, 'utf8')).split('\n').slice(0, -1)
  return wholeLines
    .filter((line) => line.includes('"a snapshot was taken"'))
    .map((line) => JSON.parse(line) as TakenSnapshot)
}

async function until(holds: () => Promise<boolean>): Promise<void> {
  const deadline = performance.now() + snapshotMsMax
  while (!(await holds())) {
    if (performance.now() > deadline) throw new Error('a node did not take its snapshot')
    await sleep(250)
  }
}

/** The number of puts that were answered in each step of time, and the steal time since the step before it. */
class PutCounts {
  readonly #steps = new Map<number, { puts: number; readonly stolenSeconds: number }>()
  #stolenSeconds = stolenSeconds()

  count(): void {
    const number = Math.floor(Date.now() / stepMs)
    let step = this.#steps.get(number)
    if (step === undefined) {
      const before = this.#stolenSeconds
      this.#stolenSeconds = stolenSeconds()
      step = { puts: 0, stolenSeconds: this.#stolenSeconds - before }
      this.#steps.set(number, step)
    }
    step.puts++
  }

  /** Each second that begins between two times. */
  seconds(from: number, to: number): Second[] {
    const seconds: Second[] = []
    for (let first = Math.floor(from / stepMs); first * stepMs <= to; first++) {
      const sum = (figure: 'puts' | 'stolenSeconds', start: number): number =>
        Array.from({ length: stepsPerSecond }, (_, at) => this.#steps.get(start + at)?.[figure] ?? 0).reduce(
          (a, b) => a + b,
        )
      seconds.push({ puts: sum('puts', first), stolen: sum('stolenSeconds', first + 1) / availableParallelism() })
    }
    return seconds
  }
}
