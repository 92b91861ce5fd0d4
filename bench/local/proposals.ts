/** The rate of `propose` against that of appends, with the machine's comparisons and snapshots. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { inTurns, type Bench } from '../bench.ts'
import { closedLoop, type CallFigures } from '../closed-loop.ts'
import { ownCpuSeconds } from '../cpu.ts'
import { measured, ratio, type Cell } from '../report.ts'
import { checkout, Deployment } from '../size/software.ts'

type Command = { readonly add: number }
type Slice = CallFigures & { readonly cpuUs: number }

const adder = {
  version: 1,
  initial: () => ({ sum: 0 }),
  apply: (state: { sum: number }, { add }: Command) => (state.sum += add),
}

export const proposals: Bench = {
  name: 'proposals',
  about: 'proposals to a replicated machine against appends of the same commands, on three nodes',
  takes: ['callers'],
  rounds: 3,
  async run({ choices, folder, scope, quick, rounds, say }) {
    const deployment = await Deployment.create(checkout, join(folder, 'cluster'), 3, scope)
    await deployment.createKv('snapshots')
    const { owner: log, operator } = deployment
    const { suite, keyset } = (await log.view.refresh()).registry.namespace('snapshots')!
    await operator.createNamespace({ name: 'commands', machine: 'log', suite, keyset })
    const plain = log.log<Command>('commands', { partition: 'plain' })
    const replicated = log.log<Command>('commands', { partition: 'machine' })
    const rows: Cell[][] = []
    let proposed = 0
    for (const callers of choices.callers === undefined ? [256, 1] : [choices.callers]) {
      say(`${callers} callers`)
      const sides = { append: new Array<Slice>(), propose: new Array<Slice>() }
      // Round 0 warms up.
      for (let round = quick ? 1 : 0; round <= rounds; round++) {
        const measure = async (slices: Slice[], call: () => Promise<unknown>): Promise<number> => {
          const [before, ms] = [ownCpuSeconds(), quick ? 200 : callers === 1 ? 1000 : 3000]
          const figures = await closedLoop({ callers, ms, callsMax: Infinity }, async () => void (await call()))
          if (round > 0) slices.push({ ...figures, cpuUs: ((ownCpuSeconds() - before) * 1e6) / figures.calls })
          return figures.calls
        }
        // The machine runs only in its own turn, because it would follow the appends too and slow them down.
        const propose = async (): Promise<void> => {
          const machine = await replicated.replicate(adder, { snapshots: 'snapshots' })
          proposed += await measure(sides.propose, () => machine.propose({ add: 1 }))
          assert.equal(await machine.read(({ sum }) => sum), proposed)
          await machine.close()
        }
        await inTurns(round, [async () => void (await measure(sides.append, () => plain.append({ add: 1 }))), propose])
      }
      const of = (slices: readonly Slice[], figure: keyof Slice) => measured(slices.map((each) => each[figure]))
      for (const [name, slices] of Object.entries(sides)) {
        const [rate, ofAppends] = [of(slices, 'callsPerSecond'), of(sides.append, 'callsPerSecond')]
        rows.push([String(callers), name, rate, ratio(rate, ofAppends), of(slices, 'p50Ms'), of(slices, 'cpuUs')])
      }
    }
    const columns = ['callers', 'call', 'calls per second', 'to append', 'median, ms', 'client CPU, µs']
    const notes = [
      'A proposal waits until its command is proven and applied. An append waits only for the answer of the leader.',
      'The command is a small object. A proposal encodes it as JSON, which costs less than the CBOR of an append.',
    ]
    return [{ title: 'Proposals and appends', columns, rows, notes }]
  },
}
