/** The costs of calls on one node, at a size N and at 10 N: the checkout and a release, in paired rounds. */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { alone, inTurns, type Bench, type BenchContext } from '../bench.ts'
import { measured, ratio, short, type Table } from '../report.ts'
import { sections, type Scene, type Section } from './growth-sections.ts'
import { Meter } from './meter.ts'
import { Deployment, loadSoftware, type Software } from './software.ts'

export const growth: Bench = {
  name: 'growth',
  about: 'costs of reads, lists and key events at two sizes, against a release',
  takes: ['only', 'release'],
  rows: Object.keys(sections),
  rounds: 1,
  async run(context) {
    const versions = await loadSoftware(context)
    const tables: Table[] = []
    for (const name of context.choices.only ?? Object.keys(sections))
      tables.push(await measureSection(context, sections[name]!, versions))
    return tables
  },
}

async function measureSection(context: BenchContext, section: Section, versions: readonly Software[]): Promise<Table> {
  const sizes = [1, 10].map((factor) => factor * Math.ceil(section.size / (context.quick ? 100 : 1)))
  /** The values of the rounds, by row, version and size. */
  const rows = new Map<string, number[][][]>()
  for (let round = 0; round < context.rounds; round++) {
    for (const [step, size] of sizes.entries()) {
      const turns = versions.map((software, version) => async () => {
        context.say(`${section.title}: ${short(size)}, ${software.name}`)
        const note: Scene['note'] = (row, value) => {
          if (!rows.has(row))
            rows.set(
              row,
              versions.map(() => [[], []]),
            )
          rows.get(row)![version]![step]!.push(value)
        }
        await inNewCluster(context, software, note, (scene) => section.run(scene, size))
      })
      await inTurns(round, turns)
    }
  }
  return {
    title: section.title,
    columns: ['cost', ...versions.flatMap(({ name }) => [...sizes.map((size) => `${name}, ${short(size)}`), 'growth'])],
    rows: [...rows].map(([row, byVersion]) => [
      row,
      ...byVersion.flatMap((bySize) => {
        const [small, large] = bySize.map(measured)
        return [small, large, ratio(large!, small!)]
      }),
    ]),
    notes: [],
  }
}

async function inNewCluster(
  context: BenchContext,
  software: Software,
  note: Scene['note'],
  run: (scene: Scene) => Promise<void>,
): Promise<void> {
  const directory = join(context.folder, 'cluster')
  await alone(context, async ({ scope }) => {
    const meter = scope.use(new Meter())
    const deployment = await Deployment.create(software, directory, 1, scope)
    for (const name of ['records', 'flags']) await deployment.createKv(name)
    const measure: Scene['measure'] = async (row, shown, count, work) => {
      const costs = await meter.measure(deployment.pids[0]!, count, work)
      for (const figure of shown) note(`${row}: ${figure}`, costs[figure])
    }
    await run({ deployment, note, measure })
  })
  await rm(directory, { recursive: true })
}
