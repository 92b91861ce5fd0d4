/**
 * The CPU of lightly loaded servers. Much of it is work that timers start after the answer, so all systems run during the whole
 * window, and their calls alternate.
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Bench } from '../bench.ts'
import { cpuSecondsOf } from '../cpu.ts'
import { valueBytes } from '../load.ts'
import { measured, ratio, type Cell } from '../report.ts'
import { loadSoftware } from '../size/software.ts'
import { buildEtcdLoad, EtcdServers } from './etcd-servers.ts'
import { LightService, lightNames, type Load } from './light-service.ts'

const loads: Readonly<Record<Load, { readonly title: string; readonly gapMs: number }>> = {
  idle: { title: 'idle, per second', gapMs: 1_000 },
  put: { title: 'a put, ten times a second', gapMs: 100 },
  get: { title: 'a put and its get, ten times a second', gapMs: 100 },
  service: { title: "a service's round, every 700 ms", gapMs: 700 },
}

interface Side {
  readonly name: string
  readonly pids: readonly number[]
  /** Makes `calls` calls, one every `gapMs`. Undefined for a load that this system cannot take. */
  runner(load: Load): ((calls: number, gapMs: number) => Promise<unknown>) | undefined
}

export const light: Bench = {
  name: 'light',
  about: 'CPU of idle and lightly loaded servers, against etcd and the newest release',
  takes: ['release', 'only'],
  rows: Object.keys(loads),
  rounds: 3,
  async run(context) {
    const { folder, quick, rounds, scope, say, choices } = context
    // The pause lets the compiler and the garbage collector finish the work that the warm-up has caused.
    // A window must be long enough to contain rare work, such as a full collection or a pass of a scrubber.
    const [warmUpCalls, pauseMs, windowMs] = quick ? [4, 0, 1_400] : [2_000, 10_000, 42_000]
    say('starting the clusters')
    const options = { members: quick ? 1 : 3, tls: false, loadProgram: await buildEtcdLoad(folder), scope }
    const sides: Side[] = []
    for (const software of await loadSoftware(context))
      sides.push(await LightService.create(software, join(folder, software.name), options.members, scope))
    sides.push(etcdSide((await EtcdServers.createEach(join(folder, 'etcd'), [], options))[0]!))
    say('warming up')
    for (const side of sides) for (const load of ['put', 'get'] as const) await side.runner(load)!(warmUpCalls / 2, 0)
    await sleep(pauseMs)

    const rows: Cell[][] = []
    for (const [load, { title, gapMs }] of Object.entries(loads) as [Load, (typeof loads)[Load]][]) {
      if (choices.only?.includes(load) === false) continue
      if (load === 'service') for (const side of sides) await side.runner(load)?.(Math.ceil(warmUpCalls / 10), 0)
      const used = sides.map(() => new Array<number>())
      for (let round = 1; round <= rounds; round++) {
        say(`${title}: round ${round} of ${rounds}`)
        const windows = sides.map(async (side, at) => {
          const run = side.runner(load)
          if (run === undefined) return
          await sleep((at * gapMs) / sides.length)
          const [calls, before] = [Math.round(windowMs / gapMs), await cpuSecondsOf(side.pids)]
          await run(calls, gapMs)
          used[at]!.push((1000 * ((await cpuSecondsOf(side.pids)) - before)) / calls)
        })
        await Promise.all(windows)
      }
      const [own, ...others] = used.map((values) => (values.length === 0 ? undefined : measured(values)))
      rows.push([title, own, ...others.flatMap((other) => [other, other && ratio(own!, other)])])
    }
    return [
      {
        title: 'CPU of all servers together, in milliseconds',
        columns: ['', 'Cipherlog', ...sides.slice(1).flatMap(({ name }) => [name, `Cipherlog / ${name}`])],
        rows,
        notes: [
          "A service's round is a transaction with an index and an event, and a get. A consumer and a SQL view follow the log.",
        ],
      },
    ]
  },
}

function etcdSide(etcd: EtcdServers): Side {
  const runner: Side['runner'] = (load) => (calls, gapMs) =>
    load === 'idle'
      ? sleep(calls * gapMs)
      : etcd.load({ calls, 'gap-ms': gapMs, 'read-back': load === 'get', names: lightNames, 'value-bytes': valueBytes })
  return {
    name: `etcd ${etcd.version}`,
    pids: etcd.pids,
    runner: (load) => (load === 'service' ? undefined : runner(load)),
  }
}
