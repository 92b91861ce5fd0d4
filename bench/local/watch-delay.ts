/** The delay of a watch with default options: from the call of a put until another client has the entry. */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cipherlog } from '@cipherlog/client'
import { alone, inTurns, percentile, type Bench, type BenchContext } from '../bench.ts'
import { measured, pairedRatio, type Cell } from '../report.ts'
import { Deployment, loadSoftware, type Software } from '../size/software.ts'

/** The puts of one turn, and the pause before each. */
const [putsPerTurn, pauseMs] = [20, 10]
const warmUpPuts = 1500

export const watchDelay: Bench = {
  name: 'watch-delay',
  about: 'the time from the call of a put until a default watch of another client has it',
  takes: ['release', 'nodes'],
  rounds: 20,
  async run(context) {
    const versions = await loadSoftware(context)
    const rows: Cell[][] = []
    for (const nodes of context.choices.nodes === undefined ? [1, 3] : [context.choices.nodes])
      rows.push(...(await alone(context, (own) => compare(own, versions, nodes))))
    const columns = [
      'nodes',
      'the watch reads from',
      ...versions.flatMap(({ name }, i) => (i === 0 ? [name] : [name, `to ${name}`])),
    ]
    const notes = [
      `A round is the median of ${putsPerTurn} puts. A ratio is the geometric mean of the rounds' ratios, with two standard errors.`,
    ]
    return [{ title: 'Milliseconds from the call of a put until a watch has it', columns, rows, notes }]
  },
}

async function compare(context: BenchContext, versions: readonly Software[], nodes: number): Promise<Cell[][]> {
  const { folder, scope, quick, rounds, say } = context
  const deployments: Deployment[] = []
  for (const software of versions) {
    deployments.push(await Deployment.create(software, join(folder, `${software.name}-${nodes}`), nodes, scope))
    await deployments.at(-1)!.createKv('orders')
  }
  const rows: Cell[][] = []
  for (const role of nodes === 1 ? ['leader'] : ['leader', 'follower']) {
    say(`${nodes} nodes, from a ${role}`)
    const sides: { readonly writer: Cipherlog; readonly reader: Cipherlog; readonly medians: number[] }[] = []
    for (const deployment of deployments) {
      const { owner: writer } = deployment
      const { peers, leaderId } = await writer.replicas.connection().status()
      const { apiAddress } = peers.find(({ peerId }) => (peerId === leaderId) === (role === 'leader'))!
      const reader = await deployment.connect([apiAddress])
      await measureTurn(writer, reader, quick ? 2 : warmUpPuts, 0)
      sides.push({ writer, reader, medians: [] })
    }
    const turns = sides.map(({ writer, reader, medians }) => async () => {
      medians.push(await measureTurn(writer, reader, putsPerTurn, pauseMs))
    })
    for (let round = 0; round < rounds; round++) await inTurns(round, turns)
    const [own, ...others] = sides.map(({ medians }) => medians)
    rows.push([
      String(nodes),
      `a ${role}`,
      measured(own!),
      ...others.flatMap((each) => [measured(each), pairedRatio(own!, each)]),
    ])
  }
  return rows
}

/** The median delay. The first two puts open the watch, and do not count. */
async function measureTurn(writer: Cipherlog, reader: Cipherlog, puts: number, pause: number): Promise<number> {
  const kv = writer.kv('orders')
  await using entries = reader.watch({ namespace: 'orders', after: (await kv.put('order', 'start')).position })
  const delays: number[] = []
  for (let i = -2; i < puts; i++) {
    const arrival = entries.next().then((next) => ({ next, at: performance.now() }))
    if (pause > 0) await sleep(pause)
    const start = performance.now()
    const [{ next, at }] = await Promise.all([arrival, kv.put('order', i)])
    if (next.done === true || next.value.value !== i) throw new Error(`The watch did not deliver put ${i}.`)
    if (i >= 0) delays.push(at - start)
  }
  return percentile(
    delays.toSorted((a, b) => a - b),
    0.5,
  )
}
