/** The lag of `backup --follow`, and what it costs the cluster, at two sizes of the log. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { systemRandom } from '@cipherlog/core'
import { readManifest } from '@cipherlog/storage/backup-folder'
import { inTurns, percentile, type Bench } from '../bench.ts'
import { closedLoop } from '../closed-loop.ts'
import { valueBytes } from '../load.ts'
import { measured, ratio, type Cell } from '../report.ts'
import { namespace, SealedCluster } from '../sealed.ts'

const command = join(import.meta.dirname, '../../packages/cli/bin/cipherlog.js')
const callers = 256

export const follow: Bench = {
  name: 'follow',
  about: 'lag of a continuous backup, and the rate of puts with and without it',
  rounds: 3,
  async run({ folder, scope, quick, rounds, say }) {
    const cluster = await SealedCluster.create(join(folder, 'sealed'), { scope, quick })
    const followed = join(folder, 'followed')
    const startFollower = (...more: string[]) => {
      const args = [command, '--dir', cluster.profile.directory, 'backup', followed, '--follow', '--node', '1', ...more]
      const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] })
      const exited = once(child, 'exit')
      scope.defer(async () => void (child.kill('SIGKILL'), await exited))
      const ended = async (): Promise<void> => {
        if ((await exited)[0] !== 0) throw new Error('the follower has failed')
      }
      return { child, ended }
    }
    const [kv, value] = [cluster.log.kv(namespace), systemRandom.bytes(valueBytes)]
    let written = 0
    const put = async (ms: number): Promise<number> => {
      const load = { callers, ms: quick ? 300 : ms, callsMax: Infinity }
      return (await closedLoop(load, async () => void (await kv.put(`name-${written++ % 100_000}`, value))))
        .callsPerSecond
    }
    const rows: Cell[][] = []
    // The log is filled for a time and not to a size, so that the bench also ends in time on a slow machine.
    for (const fillMs of [3_000, 60_000]) {
      say('filling the log')
      await put(fillMs)
      const before = written
      const figures = { alone: [] as number[], followed: [] as number[], median: [] as number[], most: [] as number[] }
      const withFollower = async (): Promise<void> => {
        // This also indexes the backlog, which would otherwise be measured.
        await startFollower('--once').ended()
        const { child, ended } = startFollower()
        await Promise.race([once(child.stdout, 'data'), ended()])
        const load = put(5_000)
        const lags: number[] = []
        do lags.push(Date.now() - (await readManifest(followed))!.time)
        while ((await Promise.race([load, sleep(100)])) === undefined)
        lags.sort((a, b) => a - b)
        figures.followed.push(await load)
        figures.median.push(percentile(lags, 0.5))
        figures.most.push(lags.at(-1)!)
        child.kill('SIGTERM')
        await ended()
      }
      for (let round = 0; round < rounds; round++) {
        say(`round ${round + 1} of ${rounds}, after ${written} puts`)
        await inTurns(round, [async () => void figures.alone.push(await put(5_000)), withFollower])
      }
      const [alone, beside] = [measured(figures.alone), measured(figures.followed)]
      const sizes = [before, written].map((count) => count.toLocaleString('en-US')).join(' to ')
      rows.push([sizes, alone, beside, ratio(beside, alone), measured(figures.median), measured(figures.most)])
    }
    return [
      {
        title: `A continuous backup under ${callers} callers`,
        columns: [
          'puts in the log',
          'puts/s alone',
          'puts/s followed',
          'followed / alone',
          'median lag, ms',
          'largest lag, ms',
        ],
        rows,
        notes: ['The follower shares the processors and the disk with the nodes and the client.'],
      },
    ]
  },
}
