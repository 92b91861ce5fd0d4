/** Measures backups and restores, with a short and a long history. */
import { nodeFiles } from '@cipherlog/cluster'
import { alone, type BenchContext } from '../bench.ts'
import { bytesBelow } from '../folders.ts'
import { measured, ratio, short, type Table } from '../report.ts'
import type { CommandUsage } from '../size/command.ts'
import { backupOf, continueBackup, makeBackup, type BackupKind } from './backups.ts'
import { liveNames, recentLeavesOf, valueBytes } from './histories.ts'
import { backfill, restoreFast, restoreFully } from './restores.ts'
import { perMillion, titleOf, type Sizes } from './usage.ts'

/** A row that makes a backup comes before those that use it. */
export const recoveryRows = ['first-copy', 'follow', 'fast', 'backfill', 'restore', 'single', 'restore-single'] as const
type Row = (typeof recoveryRows)[number]

/** `bounded` figures should be equal for both histories, and `linear` ones are paid for each leaf. */
type Growth = 'bounded' | 'linear'
type Figure = readonly [growth: Growth, operation: string, unit: string, value: number]

const [cpu, memory] = ['seconds of CPU', 'peak memory, MB']

const measures: Record<Row, (leaves: number, context: BenchContext) => Promise<Figure[]>> = {
  'first-copy': (leaves, context) => firstBackup('followed', leaves, context),
  async follow(leaves, context) {
    const usage = await continueBackup(await backupOf('followed', leaves, context), context)
    const operation = `followed backup after ${titleOf(recentLeavesOf(context))}`
    return [
      ['bounded', operation, 'MB read and written', (usage.readBytes + usage.writtenBytes) / 1e6],
      ['bounded', operation, 'MB read', usage.readBytes / 1e6],
      ['bounded', operation, 'MB written', usage.writtenBytes / 1e6],
      ['bounded', operation, 'MB fetched', usage.receivedBytes / 1e6],
      ...ofCommand(operation, usage, 'bounded'),
    ]
  },
  async fast(leaves, context) {
    const restored = await restoreFast(await backupOf('followed', leaves, context), context)
    const { command, nodesSeconds, clientSeconds } = restored
    return [
      ['bounded', 'restore --fast until a put and a get', cpu, command.cpuMs / 1000 + nodesSeconds + clientSeconds],
      ...ofCommand('restore --fast: the command', command, 'bounded'),
      ['bounded', 'restore --fast: three nodes', cpu, nodesSeconds],
      ['bounded', 'restore --fast: the client', cpu, clientSeconds],
    ]
  },
  async backfill(leaves, context) {
    const { directory } = await restoreFast(await backupOf('followed', leaves, context), context)
    const { seconds, peak } = await backfill(directory, context)
    const operation = 'backfill of one node after restore --fast'
    return [
      ['linear', operation, cpu, seconds],
      ['bounded', operation, memory, peak],
    ]
  },
  restore: (leaves, context) => defaultRestore('followed', leaves, context),
  single: (leaves, context) => firstBackup('single', leaves, context),
  'restore-single': (leaves, context) => defaultRestore('single', leaves, context),
}

async function firstBackup(kind: BackupKind, leaves: number, context: BenchContext): Promise<Figure[]> {
  const usage = await makeBackup(kind, leaves, context)
  const { directory, backup } = await backupOf(kind, leaves, context)
  return [
    ...ofCommand(`first ${kind} backup`, usage, 'linear'),
    ...(await ofFolder(`folder of a ${kind} backup`, backup)),
    ...(kind === 'followed' ? await ofFolder('folder of a node', nodeFiles(directory, 2).dataDirectory) : []),
  ]
}

async function defaultRestore(kind: BackupKind, leaves: number, context: BenchContext): Promise<Figure[]> {
  const usage = await restoreFully(await backupOf(kind, leaves, context), context)
  return ofCommand(`restore of a ${kind} backup`, usage, 'linear')
}

const ofCommand = (operation: string, { cpuMs, peakBytes }: CommandUsage, growthOfCpu: Growth): Figure[] => [
  [growthOfCpu, operation, cpu, cpuMs / 1000],
  ['bounded', operation, memory, peakBytes / 1e6],
]

async function ofFolder(title: string, folder: string): Promise<Figure[]> {
  const sizes = [...(await bytesBelow(folder, (path) => path)).values()]
  return [
    ['linear', title, 'MB', sizes.reduce((sum, bytes) => sum + bytes, 0) / 1e6],
    ['linear', title, 'files', sizes.length],
  ]
}

export async function recoveryTables(sizes: Sizes, chosen: readonly Row[], context: BenchContext): Promise<Table[]> {
  /** For each history and round: the same figures in the same order. */
  const results: [Figure[][], Figure[][]] = [[], []]
  for (let round = 0; round < context.rounds; round++) {
    for (const row of chosen) {
      for (const [at, leaves] of sizes.entries()) {
        context.say(`${row} with ${leaves} leaves`)
        const figures = await alone(context, (own) => measures[row](leaves, own))
        // A run takes long, so a later failure must not lose these.
        for (const [, operation, unit, value] of figures) context.say(`  ${operation}, ${unit}: ${short(value)}`)
        ;(results[at]![round] ??= []).push(...figures)
      }
    }
  }
  const tableOf = (wanted: Growth, title: string, notes: readonly string[]): Table => ({
    title,
    columns: ['operation', 'figure', ...sizes.map(titleOf), 'longer to shorter', 'more for a million leaves'],
    rows: results[0][0]!.flatMap(([growth, operation, unit], i) => {
      if (growth !== wanted) return []
      const [few, many] = results.map((rounds) => measured(rounds.map((figures) => figures[i]![3])))
      return [[operation, unit, few, many, ratio(many!, few!), perMillion(sizes, few!, many!)]]
    }),
    notes,
  })
  return [
    tableOf('bounded', 'Costs of backups and restores that should not grow with the history', [
      `Each leaf has one value of ${valueBytes} bytes, and retention has dropped two thirds of them. Both logs have ${2 * liveNames} live values. Every backup computes a base at its end.`,
      'The followed backup continues without scrubbing. Its bytes are those of all system calls, so they include its program and its sockets, but no mapped file.',
      'Each process loads the program from its sources. That cost is equal for both histories and brings a ratio closer to one, so read the last column too.',
      'After restore --fast, the nodes run without the backfill until the client has put a value and got the oldest live one.',
    ]),
    tableOf('linear', 'Costs of backups and restores for each leaf', [
      'The last column is also the cost of one leaf: seconds become microseconds, and MB become bytes.',
      'The CPU of a backup is that of the command, without the nodes. A restore creates three nodes, which then backfill from the backup and from each other.',
    ]),
  ].filter(({ rows }) => rows.length > 0)
}
