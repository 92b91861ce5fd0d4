/** The resources that a node has used, and how a figure grows with the history. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { BenchContext } from '../bench.ts'
import { cpuSecondsOf, transferredBytes } from '../cpu.ts'
import { measured, type Measured } from '../report.ts'
import { until } from './histories.ts'

/** Heartbeats and the polls of this bench stay below this rate. */
const idleBytesPerSecondMax = 30_000

/** The usage of one process since it began. */
export interface Usage {
  readonly read: number
  readonly written: number
  readonly cpuSeconds: number
}

/** The old leaves of the short and of the long history. */
export type Sizes = readonly [number, number]

/** A node is idle once it has hardly read or written for some seconds. Those seconds do not count. */
export async function usageOnceIdle(pid: number, { quick }: BenchContext): Promise<Usage> {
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

export const titleOf = (leaves: number): string => `${leaves.toLocaleString('en-US')} leaves`

/** How much a figure grows with a million further leaves. */
export function perMillion([few, many]: Sizes, short: Measured, long: Measured): Measured {
  return measured(long.values.map((value, round) => ((value - short.values[round]!) * 1e6) / (many - few)))
}
