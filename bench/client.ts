/**
 * The cost of a put in the client's process, by number of concurrent callers, with native and with JavaScript sealing.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { inTurns, type Bench } from './bench.ts'
import { valueBytes } from './load.ts'
import { measured, ratio, type Cell } from './report.ts'

/** A request to the client process (client-load.ts). */
export interface ClientWindow {
  readonly callers: number
  readonly ms: number
  /** Share of traces that is recorded, in a process with OpenTelemetry. */
  readonly tracedShare?: number
}

export type Measure = (window: ClientWindow) => Promise<number>

export const client: Bench = {
  name: 'client',
  about: "CPU of a client's process per put, with the native binary and without",
  async run({ scope, quick, rounds, say }) {
    say('starting a client with the binary and one without')
    const file = './client-load.ts'
    const sides = [await startClient(scope, file), await startClient(scope, file, [], { CIPHERLOG_NATIVE: 'off' })]
    const levels = quick ? [16] : [1, 16, 256, 1024]
    // Warms up, because a new process spends half its time compiling.
    for (const callers of levels) for (const side of sides) await side({ callers, ms: quick ? 50 : 2_000 })
    const rows: Cell[][] = []
    for (const callers of levels) {
      const times: number[][] = sides.map(() => [])
      for (let round = 0; round < rounds; round++) {
        say(`${callers} callers, round ${round + 1} of ${rounds}`)
        const turns = sides.map((side, i) => async () => {
          times[i]!.push(await side({ callers, ms: quick ? 50 : 1_000 }))
        })
        await inTurns(round, turns)
      }
      const [native, javascript] = [measured(times[0]!), measured(times[1]!)]
      rows.push([String(callers), native, javascript, ratio(native, javascript)])
    }
    return [
      {
        title: `CPU of a client per put of ${valueBytes} bytes, µs`,
        columns: ['concurrent callers', 'native sealing', 'sealing in JavaScript', 'native / JavaScript'],
        rows,
        notes: ['The replica stands in the same process and does nothing but sign answers, which is taken off.'],
      },
    ]
  },
}

/** The process ends with `scope`. */
export async function startClient(
  scope: AsyncDisposableStack,
  file: string,
  args: readonly string[] = [],
  env: NodeJS.ProcessEnv = {},
): Promise<Measure> {
  const child = fork(fileURLToPath(new URL(file, import.meta.url)), args, { env: { ...process.env, ...env } })
  const ended = once(child, 'exit').then(([code]) => {
    throw new Error(`the client ended with ${code}; its output says why`)
  })
  // The error is reported where an answer is awaited.
  ended.catch(() => undefined)
  scope.defer(async () => {
    if (child.connected) child.disconnect()
    await ended.catch(() => undefined)
  })
  const answer = async (): Promise<unknown> => ((await Promise.race([once(child, 'message'), ended])) as [unknown])[0]
  await answer()
  return async (window) => {
    child.send(window)
    return (await answer()) as number
  }
}
