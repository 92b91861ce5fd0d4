/** The cost of a put if OpenTelemetry records some of the traces, all, or none, against a process without it. */
import { inTurns, type Bench } from './bench.ts'
import { startClient } from './client.ts'
import { valueBytes } from './load.ts'
import { measured, ratio } from './report.ts'

/** Argument of the process that has OpenTelemetry. */
export const withTraces = 'traces'
const shares = [0, 0.01, 1] as const

export const traces: Bench = {
  name: 'traces',
  about: 'CPU of a put with OpenTelemetry, by the share of traces that is recorded',
  async run({ scope, quick, rounds, say }) {
    say('starting a client and three nodes without OpenTelemetry, and the same with it')
    const [plain, traced] = [
      await startClient(scope, './traced-load.ts'),
      await startClient(scope, './traced-load.ts', [withTraces]),
    ]
    const load = { callers: 64, ms: quick ? 50 : 2_000 }
    const sides = [() => plain(load), ...shares.map((tracedShare) => () => traced({ ...load, tracedShare }))]
    // Warms up, because a new process spends half its time compiling.
    for (const side of [...sides, sides[0]!, sides[0]!]) await side()
    const times: number[][] = sides.map(() => [])
    for (let round = 0; round < rounds; round++) {
      say(`round ${round + 1} of ${rounds}`)
      await inTurns(
        round,
        sides.map((side, i) => async () => void times[i]!.push(await side())),
      )
    }
    const without = measured(times[0]!)
    return [
      {
        title: `CPU of client and nodes per put of ${valueBytes} bytes by 64 callers, µs`,
        columns: ['traces recorded', 'CPU', 'against no OpenTelemetry'],
        rows: [
          ['no OpenTelemetry', without, ratio(without, without)],
          ...shares.map((share, i) => {
            const cpu = measured(times[i + 1]!)
            return [`${share * 100} %`, cpu, ratio(cpu, without)]
          }),
        ],
        notes: ['Finished spans are dropped: the cost of sending them depends on the exporter.'],
      },
    ]
  },
}
