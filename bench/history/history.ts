/** Measures the costs of a start, a return and a replacement, with a short and a ten times longer history and equal live data. */
import { cp, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { NodeFiles, NodeProcess } from '@cipherlog/cli/cluster'
import type { Cipherlog } from '@cipherlog/client'
import { alone, inTurns, type Bench, type BenchContext } from '../bench.ts'
import { cpuSecondsOf, transferredBytes } from '../cpu.ts'
import { measured, ratio, type Measured, type Table } from '../report.ts'
import { nameOf, valueOf } from '../size/records.ts'
import { loadSoftware, passphrase, type Software } from '../size/software.ts'
import { checkValues, eraseOnTwoNodes, historyOf, liveNames, until, valueBytes } from './histories.ts'

/** Heartbeats and the polls of this bench stay below this rate. */
const idleBytesPerSecondMax = 30_000

/** The usage of one process since it began. */
interface Usage {
  readonly read: number
  readonly written: number
  readonly cpuSeconds: number
}

interface Costs {
  readonly replacement: Usage
  /** The others are measured only for the checkout. */
  readonly start?: Usage
  readonly secondStart?: Usage
  readonly return?: Usage
}

/** The old leaves of the short and of the long history. */
type Sizes = readonly [number, number]

/** The costs of each round, with the short and with the long history. */
type Results = readonly [Costs[], Costs[]]

export const history: Bench = {
  name: 'history',
  about:
    'a start, a return and a replacement with a million leaves and with a tenth of them; --out keeps the histories',
  takes: ['entries', 'out', 'release'],
  rounds: 1,
  async run(context) {
    const { entries = context.quick ? 3000 : 1_000_000 } = context.choices
    if (entries < 10) throw new RangeError('--entries must be at least 10')
    const sizes = [Math.round(entries / 10), entries] as const
    const sides = new Map((await loadSoftware(context)).map((software) => [software, [[], []] as Results]))
    for (const [at, leaves] of sizes.entries()) {
      const folder = await historyOf(leaves, context)
      const turns = [...sides].map(([software, results], side) => async () => {
        context.say(`${software.name} with ${leaves} leaves`)
        results[at]!.push(await alone(context, (own) => measure(software, folder, side === 0, own)))
      })
      for (let round = 0; round < context.rounds; round++) await inTurns(round, turns)
    }
    return [growthTable(sizes, [...sides.values()][0]!, context), replacementTable(sizes, sides)]
  },
}

const recentLeavesOf = ({ quick }: BenchContext): number => (quick ? 100 : 5000)

/** Replaces the third node in a copy of the cluster. With `restarts`, that node is then stopped and started three times. */
async function measure(software: Software, original: string, restarts: boolean, context: BenchContext): Promise<Costs> {
  const { scope, say } = context
  const { cluster } = software
  const directory = join(context.folder, 'copy')
  scope.defer(() => rm(directory, { recursive: true, force: true }))
  await cp(original, directory, { recursive: true })
  const [first, second, third] = (await cluster.listNodes(directory)) as [NodeFiles, NodeFiles, NodeFiles]
  const others = await cluster.startNodes([first, second])
  scope.defer(() => cluster.stopNodes(others))
  const profile = await cluster.readProfile(directory)
  const log = await cluster.connectAs(profile, passphrase, { memory: software.client.inMemory() })
  scope.defer(() => log.close())
  for (const { pid } of others) await usageOnceIdle(pid, context)

  say('replacing a node')
  scope.defer(async () => void (await cluster.stopRunning(third)))
  const admin = await cluster.openAdmin(directory, log)
  await cluster.replaceLocal(third, directory, log, admin, () => undefined).finally(() => admin.close())
  const peerId = await cluster.peerIdOf(third)
  await untilWhole(log, peerId)
  const pid = Number(await readFile(third.pidFile, 'utf8'))
  const replacement = await usageOnceIdle(pid, context)
  if (!restarts) return { replacement }

  say('writing the recent leaves')
  // Both histories get the same write-ahead log.
  await log.untilErased(await eraseOnTwoNodes(log), { timeoutMs: 1_800_000 })
  const notes = log.kv('notes')
  for (let i = 0; i < recentLeavesOf(context); i++) {
    const name = nameOf(i % liveNames)
    await notes.put(name, valueOf(name, valueBytes))
  }
  await usageOnceIdle(pid, context)
  await cluster.stopRunning(third)
  const startThird = async (): Promise<NodeProcess> => {
    const node = await cluster.startNodeProcess(third)
    scope.defer(() => node.stop())
    await untilWhole(log, peerId)
    return node
  }

  say('starting it')
  const measureStart = async (): Promise<Usage> => {
    const node = await startThird()
    return usageOnceIdle(node.pid, context).finally(() => node.stop())
  }
  const [start, secondStart] = [await measureStart(), await measureStart()]

  say('letting it miss an erasure')
  const erased = await eraseOnTwoNodes(log)
  const returned = await startThird()
  await log.untilErased(erased, { timeoutMs: 1_800_000 })
  await untilWhole(log, peerId)
  const costs = { replacement, start, secondStart, return: await usageOnceIdle(returned.pid, context) }

  const reader = await software.client.Cipherlog.connect({
    endpoints: [returned.apiUrl],
    trustPolicy: log.trustPolicy,
    keyring: log.keyring,
  })
  await checkValues(reader).finally(() => reader.close())
  return costs
}

/** Waits until a node has all leaves that any node had at the call. */
async function untilWhole(log: Cipherlog, peerId: string): Promise<void> {
  const statuses = async () => (await log.status()).replicas.flatMap(({ status }) => status ?? [])
  const size = Math.max(...(await statuses()).map(({ treeSize }) => treeSize))
  await until('the trail is whole', async () =>
    (await statuses()).some((each) => each.peerId === peerId && each.trailFrom === 0 && each.treeSize >= size),
  )
}

/** A node is idle once it has hardly read or written for some seconds. Those seconds do not count. */
async function usageOnceIdle(pid: number, { quick }: BenchContext): Promise<Usage> {
  const seconds = quick ? 1 : 5
  const usage = async (): Promise<Usage> => ({
    ...(await transferredBytes(pid)),
    cpuSeconds: await cpuSecondsOf([pid]),
  })
  let before!: Usage
  await until('a node is idle', async () => {
    before = await usage()
    await sleep(seconds * 1000)
    const { read, written } = await usage()
    return read - before.read + written - before.written < seconds * idleBytesPerSecondMax
  })
  return before
}

const titleOf = (leaves: number): string => `${leaves.toLocaleString('en-US')} leaves`

/** How much a figure grows with a million further leaves. */
function perMillion([few, many]: Sizes, short: Measured, long: Measured): Measured {
  return measured(long.values.map((value, round) => ((value - short.values[round]!) * 1e6) / (many - few)))
}

function growthTable(sizes: Sizes, results: Results, context: BenchContext): Table {
  const operations = {
    start: 'start after writes',
    secondStart: 'second start',
    return: 'return after a missed erasure',
  } as const
  const figures = [
    ['MB read', 'read', 1e6],
    ['MB written', 'written', 1e6],
    ['seconds of CPU', 'cpuSeconds', 1],
  ] as const
  return {
    title: 'Costs of a node until it is idle',
    columns: ['operation', 'figure', ...sizes.map(titleOf), 'longer to shorter', 'more for a million leaves'],
    rows: (['start', 'secondStart', 'return'] as const).flatMap((operation) =>
      figures.map(([title, figure, unit]) => {
        const [short, long] = results.map((rounds) => measured(rounds.map((costs) => costs[operation]![figure] / unit)))
        return [operations[operation], title, short, long, ratio(long!, short!), perMillion(sizes, short!, long!)]
      }),
    ),
    notes: [
      `A follower among three nodes, with scrubbing turned off. Each leaf has one value of ${valueBytes} bytes, and retention has dropped two thirds of them. Both logs have ${2 * liveNames} live values and ${recentLeavesOf(context)} recent leaves.`,
      'A start after writes also turns the log of the state into a table. Its size depends on when it was last flushed, and not on the history.',
      'A return writes the state several times. The state holds the roots of the last 4,096 batches, 225 KB, and a short history has fewer.',
      'The bytes are those of all system calls of the process, so they include its program and its sockets, but no mapped file.',
    ],
  }
}

function replacementTable(sizes: Sizes, sides: ReadonlyMap<Software, Results>): Table {
  const secondsOf = (rounds: readonly Costs[]): Measured =>
    measured(rounds.map(({ replacement }) => replacement.cpuSeconds))
  const perLeaf = ([few, many]: Results): Measured => perMillion(sizes, secondsOf(few), secondsOf(many))
  const [release, ofRelease] = [...sides][1] ?? []
  return {
    title: 'CPU of a replacement until its trail is whole and it is idle',
    columns: [
      'software',
      ...sizes.map((size) => `seconds with ${titleOf(size)}`),
      'µs per old leaf',
      ...(release ? [`to ${release.name}`] : []),
    ],
    rows: [...sides].map(([{ name }, results]) => [
      name,
      ...results.map(secondsOf),
      perLeaf(results),
      ...(ofRelease ? [ratio(perLeaf(results), perLeaf(ofRelease))] : []),
    ]),
    notes: [
      'The CPU is that of the new node. The cost of an old leaf is the difference between both histories, for each further leaf.',
    ],
  }
}
