/**
 * How cost grows with the log, the nodes, the values, the namespaces and the clients: one table or two for each, whose
 * first row is the smallest of its kind.
 */
import { join } from 'node:path'
import type { Done, Kv } from '@cipherlog/client'
import { alone, inTurns, type Bench, type BenchContext } from './bench.ts'
import { closedLoop, type CallFigures } from './closed-loop.ts'
import { cpuSecondsOf } from './cpu.ts'
import { Identities } from './identities.ts'
import { submitKeyEvents } from './key-events.ts'
import { valueBytes } from './load.ts'
import { measured, ratio, type Cell, type Measured, type Table } from './report.ts'
import { measureEntries } from './scale-entries.ts'
import { namespace, SealedCluster } from './sealed.ts'

const callersMax = 256
/** Bytes of values in flight at a time: as much as a bundle holds. */
const bytesAtOnceMax = 8 * 1_048_576
/** Bytes of values in a window. Each is written several times by every node, and a log keeps them all. */
const windowBytesMax = 32 * 1_048_576

/** One row of a table: one size of the quantity that it varies. */
interface Step {
  readonly title: string
  readonly cluster: SealedCluster
  /** Puts go to them in turn. */
  readonly writers: readonly Kv[]
  readonly valueBytes: number
}

interface Window extends Pick<CallFigures, 'callsPerSecond' | 'p50Ms' | 'p99Ms'> {
  /** CPU of all nodes, per put. */
  readonly nodeMicros: number
}

/** Measured one after another on the same nodes; values last, since they leave the longest log. */
const sharedKinds: Readonly<Record<string, (cluster: SealedCluster, context: BenchContext) => Promise<Step[]>>> = {
  namespaces: namespaceSteps,
  clients: clientSteps,
  values: valueSteps,
}

export const scale: Bench = {
  name: 'scale',
  about: 'how cost grows with entries, nodes, namespaces, clients and sizes of values',
  takes: ['entries', 'only'],
  rows: ['entries', 'nodes', ...Object.keys(sharedKinds)],
  async run(context) {
    const { only } = context.choices
    const chosen = (kind: string): boolean => only?.includes(kind) ?? true
    const shared = Object.keys(sharedKinds).filter(chosen)
    return [
      ...(chosen('entries') ? await alone(context, measureEntries) : []),
      ...(chosen('nodes') ? await alone(context, measureNodes) : []),
      ...(shared.length > 0 ? await alone(context, (own) => measureShared(shared, own)) : []),
    ]
  },
}

async function measureNodes(context: BenchContext): Promise<Table[]> {
  const steps: Step[] = []
  for (const replicas of context.quick ? [1] : [1, 3, 5, 7]) {
    context.say(`nodes: starting ${replicas}`)
    const cluster = await SealedCluster.create(join(context.folder, `nodes-${replicas}`), context, { replicas })
    steps.push({ title: String(replicas), cluster, writers: [cluster.log.kv(namespace)], valueBytes })
  }
  return [await compare('nodes', steps, context)]
}

async function measureShared(kinds: readonly string[], context: BenchContext): Promise<Table[]> {
  context.say(`${kinds.join(', ')}: starting nodes`)
  const cluster = await SealedCluster.create(join(context.folder, 'shared'), context)
  const tables: Table[] = []
  for (const kind of kinds) tables.push(await compare(kind, await sharedKinds[kind]!(cluster, context), context))
  return tables
}

async function namespaceSteps(cluster: SealedCluster, { quick, say }: BenchContext): Promise<Step[]> {
  const { log } = cluster
  const counts = countsOf(quick)
  const names = Array.from({ length: Math.max(...counts) }, (_, i) => `bench/${i}`)
  say(`namespaces: creating ${names.length}`)
  const definition = log.view.current.registry.namespace(namespace)!
  const operations = names.map((name) => ({ type: 'createNamespace', ...definition, name }) as const)
  await submitKeyEvents(log, namespace, operations)
  const all = names.map((name) => log.kv(name))
  // Puts the envelope of each writer's content key on the log.
  await Promise.all(all.map((kv) => kv.put('first', null)))
  return counts.map((count) => stepOf(count, cluster, all))
}

async function clientSteps(cluster: SealedCluster, { quick, say }: BenchContext): Promise<Step[]> {
  const counts = countsOf(quick)
  const most = Math.max(...counts)
  say(`clients: registering ${most}`)
  const handles = await new Identities(cluster.log, cluster.trustPolicy, namespace).take(most)
  const all = handles.map((log) => log.kv(namespace))
  return counts.map((count) => stepOf(count, cluster, all))
}

function valueSteps(cluster: SealedCluster): Promise<Step[]> {
  const writers = [cluster.log.kv(namespace)]
  const sizes = { '64 B': 64, '1 KiB': 1_024, '16 KiB': 16_384, '256 KiB': 262_144, '1 MiB': 1_048_576 }
  const steps = Object.entries(sizes).map(([title, bytes]) => ({ title, cluster, writers, valueBytes: bytes }))
  return Promise.resolve(steps)
}

const countsOf = (quick: boolean): readonly number[] => (quick ? [1, 10] : [1, 100, 1_000])

function stepOf(count: number, cluster: SealedCluster, all: readonly Kv[]): Step {
  return { title: count.toLocaleString('en-US'), cluster, writers: all.slice(0, count), valueBytes }
}

async function compare(kind: string, steps: readonly Step[], context: BenchContext): Promise<Table> {
  const { quick, rounds, say } = context
  const measuredSteps = steps.map((step) => ({ step, windows: [] as Window[] }))
  // Round 0 is the warm-up.
  for (let round = quick ? 1 : 0; round <= rounds; round++) {
    const turns = measuredSteps.map(({ step, windows }) => async (): Promise<void> => {
      say(`${kind}: ${round === 0 ? 'warming up' : `round ${round} of ${rounds}`}: ${step.title}`)
      const window = await measure(step, `${round}-${step.title}`, quick ? 80 : 2_000)
      if (round > 0) windows.push(window)
    })
    await inTurns(round, turns)
  }
  const of = (windows: readonly Window[], key: keyof Window): Measured => measured(windows.map((each) => each[key]))
  const smallest = of(measuredSteps[0]!.windows, 'callsPerSecond')
  return {
    title: `Puts, by ${kind === 'values' ? 'size of values' : `number of ${kind}`}`,
    columns: [
      kind,
      'at a time',
      'puts per second',
      'to the first row',
      'MB per second',
      'latency, median, ms',
      'latency, 99th percentile, ms',
      'CPU of the nodes, µs per put',
    ],
    rows: measuredSteps.map(({ step, windows }): Cell[] => {
      const rate = of(windows, 'callsPerSecond')
      return [
        step.title,
        String(callersOf(step)),
        rate,
        ratio(rate, smallest),
        measured(rate.values.map((perSecond) => (perSecond * step.valueBytes) / 1e6)),
        of(windows, 'p50Ms'),
        of(windows, 'p99Ms'),
        of(windows, 'nodeMicros'),
      ]
    }),
    notes: notesOf[kind] ?? [],
  }
}

const notesOf: Readonly<Record<string, readonly string[]>> = {
  nodes: ['All clusters are up all the time and take turns; all nodes share the machine with the client.'],
  values: ['Fewer puts at a time where values are so large that a bundle does not take more.'],
  namespaces: ['One client puts into each namespace in turn. All of them are there in every row.'],
  clients: [
    'Clients put in turn, each with a signing key and a session of its own: the more there are, the fewer commands share ' +
      'a signature. All of them are there in every row.',
  ],
}

const callersOf = (step: Step): number => Math.min(callersMax, bytesAtOnceMax / step.valueBytes)

async function measure(step: Step, prefix: string, ms: number): Promise<Window> {
  const { cluster, writers } = step
  // The value is sealed, so it does not matter that it is all zeros.
  const value = new Uint8Array(step.valueBytes)
  // Refreshes the registry now, so that it need not be proven again during the window.
  await cluster.log.view.refresh()
  const before = await cpuSecondsOf(cluster.pids)
  let newest: Done | undefined
  const load = { callers: callersOf(step), ms, callsMax: windowBytesMax / step.valueBytes }
  const { calls, callsPerSecond, p50Ms, p99Ms } = await closedLoop(load, async (n) => {
    newest = await writers[n % writers.length]!.put(`${prefix}-${n}`, value)
  })
  // The work that nodes do after they have answered counts too.
  await newest!.receipt({ published: true })
  const nodeMicros = (((await cpuSecondsOf(cluster.pids)) - before) * 1e6) / calls
  return { callsPerSecond, p50Ms, p99Ms, nodeMicros }
}
