/** The longest pauses that an application sees during faults and operations, beside etcd where it has them. */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { alone, inTurns, SkippedError, type Bench, type BenchContext } from '../bench.ts'
import { runs } from '../etcd/etcd-servers.ts'
import { measured, ratio, type Measured, type Table } from '../report.ts'
import { kinds, pausesDuring, type Pauses } from './application.ts'
import { EtcdSystem } from './etcd-system.ts'
import { commonEvents, type Event, type System } from './events.ts'
import { ownEvents, SealedSystem } from './sealed-system.ts'

const events = { ...commonEvents, ...ownEvents }

export const pauses: Bench = {
  name: 'pauses',
  about: 'the longest pause of a put, a get, a transaction and a watch during faults and operations, beside etcd',
  takes: ['only'],
  rows: Object.keys(events),
  rounds: 3,
  async run(context) {
    const { choices, rounds, say } = context
    if (!(await runs('etcd', '--version'))) throw new SkippedError('the comparison needs etcd: apt install etcd-server')
    const rows: Row[] = []
    for (const name of choices.only ?? Object.keys(events)) {
      const row: Row = { name, own: [], etcd: [] }
      const [event, common] = [events[name]!, commonEvents[name]]
      for (let round = 1; round <= rounds; round++) {
        say(`${name}: round ${round} of ${rounds}`)
        await inTurns(round, [
          () => measure(context, event, row.own, (folder, own) => SealedSystem.create(folder, own, event)),
          async () =>
            common &&
            measure(context, common, row.etcd, (folder, { scope }) => EtcdSystem.create(folder, scope, common)),
        ])
      }
      rows.push(row)
    }
    return [tableOf(rows)]
  },
}

interface Row {
  readonly name: string
  readonly own: Pauses[]
  readonly etcd: Pauses[]
}

/** Each measurement has a new cluster, which is the only one that runs. */
async function measure<S extends System>(
  context: BenchContext,
  { prepare, run }: Event<S>,
  into: Pauses[],
  create: (folder: string, own: BenchContext) => Promise<S>,
): Promise<void> {
  const folder = join(context.folder, 'round')
  await alone(context, async (own) => {
    const system = await create(join(folder, 'cluster'), own)
    await prepare?.(system)
    into.push(await pausesDuring(system.store, () => run(system)))
  })
  await rm(folder, { recursive: true, maxRetries: 5 })
}

function tableOf(rows: readonly Row[]): Table {
  const columns = [...kinds, 'errors'] as const
  const of = (all: readonly Pauses[], column: keyof Pauses): Measured | undefined =>
    all.length === 0 ? undefined : measured(all.map((each) => each[column]))
  return {
    title: 'Longest pause, ms',
    columns: ['event', ...columns, ...columns.map((each) => `etcd: ${each}`), 'put to etcd', 'get to etcd'],
    rows: rows.map(({ name, own, etcd }) => [
      name,
      ...[own, etcd].flatMap((all) => columns.map((column) => of(all, column))),
      ...(['put', 'get'] as const).map((kind) =>
        etcd.length === 0 ? undefined : ratio(of(own, kind)!, of(etcd, kind)!),
      ),
    ]),
    notes: [
      'Three nodes with default timeouts. One client makes each kind of call in a loop, 20 ms apart, and repeats a call that fails. ' +
        'A watch pauses from the acknowledgement of a put until it gets that put. Faults are not mended.',
      'Cut links drop their bytes in a relay. Full and hanging disks are imitated inside the node. etcd is called through its JSON gateway, ' +
        'and its client moves to the next server after an error or a second without an answer.',
    ],
  }
}
