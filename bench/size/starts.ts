/** The CPU with which a node starts and a new process connects, as the registry grows. */
import { join } from 'node:path'
import { inTurns, type Bench } from '../bench.ts'
import { cpuSecondsOf } from '../cpu.ts'
import { measured, ratio, type Cell } from '../report.ts'
import { registerClients } from './growth-sections.ts'
import { inNewProcess } from './new-process.ts'
import { Deployment, loadSoftware } from './software.ts'

const steps: Readonly<Record<string, (deployment: Deployment) => Promise<number>>> = {
  async 'a node starts, and serves its first client'(deployment) {
    await deployment.restart()
    return (await cpuSecondsOf(deployment.pids)) * 1000
  },
  'a new process connects': async (deployment) => (await inNewProcess(deployment)).connectMs,
}

export const starts: Bench = {
  name: 'starts',
  about: 'CPU of the start of a node and of connecting, with 10 and 1,000 registered clients, against a release',
  takes: ['release'],
  async run(context) {
    const { folder, scope, rounds, quick, say } = context
    const versions = await loadSoftware(context)
    const rows: Cell[][] = []
    const many = quick ? 20 : 1000
    for (const [count, kind] of [
      [10, 'readers'],
      [many, 'readers'],
      [many, 'writers'],
    ] as const) {
      const clients = `${count} ${kind}`
      say(clients)
      const running = scope.use(new AsyncDisposableStack())
      const deployments: Deployment[] = []
      for (const software of versions) {
        const deployment = await Deployment.create(
          software,
          join(folder, `${software.name}-${count}-${kind}`),
          1,
          running,
        )
        await deployment.createKv('flags')
        await registerClients(deployment, count - 1, kind === 'readers')
        deployments.push(deployment)
      }
      for (const [title, step] of Object.entries(steps)) {
        const times = deployments.map((): number[] => [])
        const turns = deployments.map((deployment, i) => async () => void times[i]!.push(await step(deployment)))
        for (let round = 0; round < rounds; round++) await inTurns(round, turns)
        const [own, ...others] = times.map((each) => measured(each))
        rows.push([title, clients, own!, ...others.flatMap((other) => [other, ratio(own!, other)])])
      }
      await running.disposeAsync()
    }
    const released = versions.slice(1).flatMap(({ name }) => [name, `to ${name}`])
    const notes = [
      'Connecting excludes the import of the SDK. It opens a keyring at an eighth of the default cost.',
      'The keys of a reader are checked at once, and that of a mere writer when it is first used.',
    ]
    return [{ title: 'Milliseconds of CPU', columns: ['', 'clients', 'checkout', ...released], rows, notes }]
  },
}
