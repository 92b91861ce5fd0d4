/** Every interface, on a small log and on ten times as much. It shows which call to tune next. */
import { alone, inTurns, type Bench, type BenchContext } from '../bench.ts'
import { settled } from '../cpu.ts'
import { measured, median, ratio, type Cell, type Measured } from '../report.ts'
import { repeat } from '../size/records.ts'
import { loadSoftware, type Software } from '../size/software.ts'
import { agentRows, commandRows, exportRows, streamRows } from './interfaces.ts'
import { loadCallers, Scene, type Row, type Rows } from './scene.ts'
import { sumRows } from './sums.ts'
import { erasureRows, fileRows, kvRows, logRows, units } from './values.ts'

/** Reads of the whole history come before the writes, and erasures last, because nodes go on working after them. */
const parts: Readonly<Record<string, Rows>> = {
  commands: commandRows,
  streams: streamRows,
  exports: exportRows,
  kv: kvRows,
  log: logRows,
  files: fileRows,
  sums: sumRows,
  agent: agentRows,
  erasure: erasureRows,
}

/** Milliseconds of CPU for one call or record, in each round. */
interface Cost {
  readonly all: number[]
  readonly client: number[]
}

/** By row, and then in the order of the software. */
type Costs = Map<Row, Cost[]>

export const wide: Bench = {
  name: 'wide',
  about: 'the cost of every kind of call in plain puts or gets, on two sizes of log, worst first',
  takes: ['entries', 'nodes', 'only', 'release'],
  rows: Object.keys(parts),
  rounds: 3,
  async run(context) {
    const { choices, quick } = context
    const small = 4 * Math.ceil((choices.entries ?? (quick ? 24 : 1000)) / 4)
    const chosen = Object.entries(parts).filter(([name]) => choices.only?.includes(name) ?? true)
    const rows = chosen.flatMap(([, part]) => Object.entries(part))
    const software = await loadSoftware(context)
    const ofSmall = await alone(context, (own) => measureAll(own, software, rows, small))
    const ofLarge = await alone(context, (own) => measureAll(own, software, rows, 10 * small))
    const inUnits = (costs: Costs, row: Row): Measured => {
      const unit = median(measured(costs.get(units[row.unit])![0]!.all))
      return measured(costs.get(row)![0]!.all.map((ms) => ms / unit))
    }
    const cellsOf = ([name, row]: readonly [string, Row]): Cell[] => {
      const [own, old] = ofLarge.get(row)! as [Cost, Cost?]
      const compared = (of: keyof Cost): Cell => (old ? ratio(measured(own[of]), measured(old[of])) : 'new')
      const title = row.records === undefined || name.includes('for each') ? name : `${name}, for each record`
      const cells = [title, row.unit, inUnits(ofSmall, row), inUnits(ofLarge, row), measured(own.all)]
      return software.length === 1 ? cells : [...cells, compared('all'), compared('client')]
    }
    const worstFirst = [...rows, ...Object.entries(units)].toSorted(
      ([, a], [, b]) => median(inUnits(ofLarge, b)) - median(inUnits(ofLarge, a)),
    )
    const sizes = [small, 10 * small].map((size) => `cost with ${size.toLocaleString('en-US')} records`)
    const released = software.slice(1).flatMap(({ name }) => [`to ${name}`, `the client's, to ${name}`])
    const notes = [
      `A cost is the CPU of the client and its ${choices.nodes ?? 1} node(s) together, in plain calls. A loaded call is one of ${loadCallers} at a time.`,
      'Five namespaces each hold the given number of records. Milliseconds and ratios are those of the larger size.',
    ]
    const columns = ['call', 'unit', ...sizes, 'ms of CPU', ...released]
    return [{ title: 'Costs, worst first', columns, rows: worstFirst.map(cellsOf), notes }]
  },
}

async function measureAll(
  context: BenchContext,
  software: readonly Software[],
  rows: readonly (readonly [string, Row])[],
  size: number,
): Promise<Costs> {
  context.say(`filling with ${size} records`)
  const scenes: Scene[] = []
  for (const each of software) scenes.push(await Scene.create(each, size, context))
  const ordered = [...rows]
  // The plain puts lengthen the log, so they follow the rows that read all of it.
  const wholeLog = new Set([commandRows, streamRows, exportRows].flatMap((part) => Object.values(part)))
  ordered.splice(ordered.filter(([, row]) => wholeLog.has(row)).length, 0, ...Object.entries(units))
  const costs: Costs = new Map()
  for (const [name, row] of ordered) {
    context.say(`${name}, with ${size} records`)
    // The first plain puts follow reads only, and are slower than later ones.
    if (row === units.put) await measure(context, scenes, row)
    costs.set(row, await measure(context, row.isNew ? scenes.slice(0, 1) : scenes, row))
  }
  return costs
}

async function measure({ rounds, quick }: BenchContext, scenes: readonly Scene[], row: Row): Promise<Cost[]> {
  const calls = quick ? Math.min(row.calls, 2) : row.calls
  // The first round warms up.
  const turns = quick || row.isCold ? rounds : rounds + 1
  const prepared = await Promise.all(scenes.map(async (scene) => row.prepare(scene, turns * calls)))
  if (!quick) await settled(scenes.flatMap(({ deployment }) => deployment.pids))
  const costs = scenes.map((): Cost => ({ all: [], client: [] }))
  for (let turn = 0; turn < turns; turn++) {
    const sides = scenes.map((scene, side) => async () => {
      const before = await scene.cpuMs()
      await repeat(calls, row.callers ?? 1, (i) => prepared[side]!(turn * calls + i))
      const after = await scene.cpuMs()
      const count = calls * (row.records?.(scene.size) ?? 1)
      costs[side]!.client.push((after.client - before.client) / count)
      costs[side]!.all.push((after.client - before.client + after.nodes - before.nodes) / count)
    })
    await inTurns(turn, sides)
  }
  return costs.map(({ all, client }) => ({ all: all.slice(-rounds), client: client.slice(-rounds) }))
}
