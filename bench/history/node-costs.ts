/** Measures the costs of a start, a return and a replacement, with a short and a ten times longer history and equal live data. */
import { cp, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { NodeFiles, NodeProcess } from '@cipherlog/cluster'
import type { Cipherlog } from '@cipherlog/client'
import { alone, inTurns, type BenchContext } from '../bench.ts'
import { measured, ratio, type Measured, type Table } from '../report.ts'
import { loadSoftware, passphrase, type Software } from '../size/software.ts'
import {
  checkValues,
  eraseOnTwoNodes,
  historyOf,
  liveNames,
  recentLeavesOf,
  until,
  valueBytes,
  writeRecentLeaves,
} from './histories.ts'
import { perMillion, titleOf, usageOnceIdle, type Sizes, type Usage } from './usage.ts'

interface Costs {
  readonly replacement: Usage
  /** The others are measured only for the checkout. */
  readonly start?: Usage
  readonly secondStart?: Usage
  readonly return?: Usage
}

/** The costs of each round, with the short and with the long history. */
type Results = readonly [Costs[], Costs[]]

export async function nodeTables(sizes: Sizes, context: BenchContext): Promise<Table[]> {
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
}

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
  await writeRecentLeaves(log, context)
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
