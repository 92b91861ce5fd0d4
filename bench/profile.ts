/** Where the time goes under load: CPU profiles of every node and of the client, and the functions at their top. */
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { systemRandom } from '@cipherlog/core'
import type { Bench } from './bench.ts'
import { closedLoop } from './closed-loop.ts'
import { Identities } from './identities.ts'
import { haveGroups } from './groups/group-cluster.ts'
import { valueBytes } from './load.ts'
import { inspected, profileLoad, sharesOf, type ProfiledProcess } from './profiled-load.ts'
import { measured, short, type Cell, type Table } from './report.ts'
import { namespace, SealedCluster } from './sealed.ts'

const topCount = 25

export const profile: Bench = {
  name: 'profile',
  about: 'CPU profiles of nodes and client under load, written to cpu-profiles or --out',
  takes: ['callers', 'groups', 'identities', 'out'],
  async run(context) {
    const { folder, scope, quick, rounds, choices, say } = context
    const { callers = 256, identities = 1, out = 'cpu-profiles' } = choices
    say('starting nodes')
    const cluster = await SealedCluster.create(join(folder, 'sealed'), context, inspected)
    if (choices.groups !== undefined) await haveGroups(cluster, choices.groups)
    const writers = await new Identities(cluster.log, cluster.trustPolicy, namespace).take(identities)
    const namespaces = writers.map((writer) => writer.kv(namespace))
    const value = systemRandom.bytes(valueBytes)
    const putFor = (ms: number) =>
      closedLoop({ callers, ms, callsMax: Infinity }, async (n, caller) => {
        await namespaces[caller % identities]!.put(`name-${n}`, value)
      })
    say(`warming up with ${callers} concurrent puts under ${identities} signing keys`)
    await putFor(quick ? 50 : 3_000)

    const seconds = quick ? 0.1 : 2 * rounds
    say(`profiling for ${seconds} s`)
    let puts = 0
    const processes = await profileLoad(cluster, scope, async () => {
      puts = (await putFor(seconds * 1_000)).calls
    })
    await mkdir(out, { recursive: true })
    const tables: Table[] = []
    for (const process of processes) {
      const file = join(out, `${process.name.replaceAll(' ', '-')}.cpuprofile`)
      await writeFile(file, JSON.stringify(process.profile))
      tables.push(topTable(process, puts, file))
    }
    return tables
  },
}

function topTable({ name, profile, threads }: ProfiledProcess, puts: number, file: string): Table {
  const [main, ...others] = [...threads].map(([thread, seconds]) => ({ thread, micros: (seconds * 1e6) / puts }))
  const used = others.filter(({ micros }) => micros > 0).map(({ thread, micros }) => `${thread} ${short(micros)} µs`)
  const shares = sharesOf(profile, ({ functionName, lineNumber }, path) =>
    `${functionName || '(anonymous)'} ${path === '' ? '' : `${path}:${lineNumber + 1}`}`.trimEnd(),
  )
  const top = [...shares].sort(([, a], [, b]) => b - a).slice(0, topCount)
  return {
    title: `Self time: ${name}`,
    columns: ['function', '% of busy time', 'µs of CPU per put'],
    rows: top.map(([label, share]): Cell[] => [label, measured([share * 100]), measured([share * main!.micros])]),
    notes: [
      `${puts.toLocaleString('en-US')} puts. CPU per put: main thread ${short(main!.micros)} µs; not in the profile: ` +
        `${used.join(', ') || 'nothing'}. Whole profile: \`${file}\`.`,
    ],
  }
}
