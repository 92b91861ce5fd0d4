/**
 * What the erasure of one person costs a node among many others, and the share of its time that rounds take. Linux only.
 *
 * Each round writes a whole snapshot, and rewrites the state's files around the erased envelopes. The first round after a
 * start, a split or a merge rewrites all envelopes, so it is measured apart.
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { connectAs, readProfile } from '@cipherlog/cluster'
import { inMemory } from '@cipherlog/client'
import { alone, SkippedError, type Bench, type BenchContext } from '../bench.ts'
import { cpuSecondsOf, settled, transferredBytes } from '../cpu.ts'
import { measured, ratio } from '../report.ts'
import { nameOf, repeat } from '../size/records.ts'
import { Deployment, loadSoftware, passphrase, type Software } from '../size/software.ts'

const figures = [
  'the first erasure after a start, kB written for each other person',
  'a later erasure (the mean of two), kB written for each other person',
  "the node's CPU during a stream of erasures, % of a core",
]

export const erasure: Bench = {
  name: 'erasure',
  about: 'bytes that a node writes to erase one person among many, and its CPU during a stream of erasures',
  takes: ['entries', 'release'],
  rounds: 1,
  async run(context) {
    if (process.platform !== 'linux') throw new SkippedError('This bench reads /proc, which only Linux has.')
    const { entries: people = context.quick ? 100 : 30_000 } = context.choices
    const software = await loadSoftware(context)
    const rounds = software.map((): number[][] => [])
    for (let round = 0; round < context.rounds; round++) {
      const sides = software.map(async (each, side) => {
        const folder = join(context.folder, `erasure-${round}-${side}`)
        rounds[side]!.push(await alone({ ...context, folder }, (own) => measure(own, each, people)))
      })
      // Bytes do not depend on the other side, and most of the time is spent waiting.
      await Promise.all(sides)
    }
    return [
      {
        title: `Erasures among ${people.toLocaleString('en-US')} people, on one node`,
        columns: ['figure', ...software.map(({ name }) => name), ...(software.length > 1 ? ['ratio'] : [])],
        rows: figures.map((row, at) => {
          const [own, released] = rounds.map((all) => measured(all.map((each) => each[at]!)))
          return [row, own, ...(released === undefined ? [] : [released, ratio(own!, released)])]
        }),
        notes: ['Each person has one record and one envelope. The stream erases two people a second.'],
      },
    ]
  },
}

async function measure({ folder, quick, scope, say }: BenchContext, software: Software, people: number) {
  const deployment = await Deployment.create(software, folder, 1, scope)
  await deployment.createKv('people')
  const pid = deployment.pids[0]!
  // The client of the checkout serves both sides, because it wraps keys much faster.
  await using log = await connectAs(await readProfile(folder), passphrase, { memory: inMemory() })
  say(`writing ${people} people to ${software.name}`)
  await repeat(people, 128, (i) => log.kv('people').put(nameOf(i), i, { subject: nameOf(i) }))
  let next = 0
  const erase = () => log.eraseSubject(nameOf(next++))
  const kilobytesOfErasure = async (): Promise<number> => {
    await settled([pid])
    const before = await transferredBytes(pid)
    await log.untilErased(await erase(), { timeoutMs: 900_000 })
    const bytes = (await transferredBytes(pid)).written - before.written
    say(`an erasure on ${software.name} wrote ${bytes} bytes`)
    return bytes / 1000 / (people - 1)
  }
  const first = await kilobytesOfErasure()
  const later = ((await kilobytesOfErasure()) + (await kilobytesOfErasure())) / 2
  const [began, cpuBefore] = [performance.now(), await cpuSecondsOf([pid])]
  for (let count = 0; count < (quick ? 2 : 40); count++) await Promise.all([erase(), sleep(500)])
  return [first, later, (((await cpuSecondsOf([pid])) - cpuBefore) * 100_000) / (performance.now() - began)]
}
