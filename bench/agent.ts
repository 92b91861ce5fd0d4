/** The CPU that `cipherlog agent` adds to a call, compared with the same call to the SDK. */
import { join } from 'node:path'
import { systemRandom } from '@cipherlog/core'
import { inTurns, type Bench } from './bench.ts'
import { closedLoop } from './closed-loop.ts'
import { cpuSecondsOf } from './cpu.ts'
import { valueBytes } from './load.ts'
import { measured, ratio, type Table } from './report.ts'
import { namespace, SealedCluster } from './sealed.ts'
import { startAgent } from './wide/agent-process.ts'

const names = 64

export const agent: Bench = {
  name: 'agent',
  about: 'CPU of `cipherlog agent` for a call, against the same call to the SDK',
  async run(context) {
    const { folder, quick, rounds, say, scope } = context
    const cluster = await SealedCluster.create(join(folder, 'sealed'), context)
    const { directory } = cluster.profile
    const child = await startAgent(cluster.software.command, { directory, passphrase: cluster.passphrase }, scope)
    const value = systemRandom.bytes(valueBytes)
    const viaAgent = (method: 'PUT' | 'GET', name: string): Promise<unknown> => {
      const path = `/v1/kv/${encodeURIComponent(namespace)}/${name}`
      return child.call(method, path, 'application/octet-stream', method === 'PUT' ? value : undefined)
    }
    const kv = cluster.log.kv(namespace)
    const direct = (method: 'PUT' | 'GET', name: string) => (method === 'PUT' ? kv.put(name, value) : kv.get(name))
    await Promise.all(Array.from({ length: names }, (_, n) => direct('PUT', `name-${n}`)))

    const rows: Table['rows'][number][] = []
    for (const callers of [16, 1]) {
      for (const method of ['PUT', 'GET'] as const) {
        say(`${method}, ${callers} at a time`)
        const [own, sdk]: [number[], number[]] = [[], []]
        const side = (call: typeof viaAgent, pid: number, into: number[]) => async (): Promise<void> => {
          const before = await cpuSecondsOf([pid])
          const load = { callers, ms: quick ? 200 : 1_500, callsMax: Infinity }
          const { calls } = await closedLoop(load, async (n) => void (await call(method, `name-${n % names}`)))
          into.push((((await cpuSecondsOf([pid])) - before) * 1e6) / calls)
        }
        const sides = [side(viaAgent, child.pid, own), side(direct, process.pid, sdk)]
        for (let round = 0; round <= rounds; round++) await inTurns(round, sides)
        // The first round warms up.
        const [ofAgent, ofSdk] = [own.slice(1), sdk.slice(1)]
        const added = measured(ofAgent.map((each, i) => each - ofSdk[i]!))
        const both = [measured(ofAgent), measured(ofSdk)] as const
        rows.push([`${method.toLowerCase()}, ${callers} at a time`, ...both, added, ratio(...both)])
      }
    }
    const columns = ['µs of CPU for each call', 'agent', 'SDK', 'added', 'agent / SDK']
    return [{ title: 'The agent', columns, rows, notes: ['The target is at most 500 µs added.'] }]
  },
}
