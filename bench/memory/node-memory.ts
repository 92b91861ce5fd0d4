/**
 * The memory of one node with default settings: under a burst beside a release, and over an hour of mixed load. Linux only.
 *
 * Memory rises and falls by about 100 MB, because V8 returns garbage only every few minutes. So the hour is judged by the peaks
 * of its last two quarters, without mapped files.
 */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cipherlog } from '@cipherlog/client'
import { suites } from '@cipherlog/format'
import { alone, inTurns, SkippedError, type Bench, type BenchContext } from '../bench.ts'
import { anonymousMegabytes, cpuSecondsOf, peakMegabytes, residentMegabytes } from '../cpu.ts'
import { measured, median, ratio, type Table } from '../report.ts'
import { below, checkValue, nameOf, repeat, valueOf } from '../size/records.ts'
import { Deployment, loadSoftware, type Software } from '../size/software.ts'

const valueBytes = 256
const slices = 40
const stepsPerSecond = 20
/** One step in so many erases a person, which is every five minutes. */
const stepsPerErasure = 6000
const growthPercentMax = 5

export const nodeMemory: Bench = {
  name: 'node-memory',
  about: "a node's memory and CPU under a burst of puts and gets; `--only plateau` runs an hour of mixed load instead",
  takes: ['entries', 'only', 'release'],
  rows: ['burst', 'plateau'],
  rounds: 1,
  async run(context) {
    if (process.platform !== 'linux') throw new SkippedError('This bench reads /proc, which only Linux has.')
    const { only = ['burst'] } = context.choices
    const software = await loadSoftware(context)
    const tables: Table[] = []
    if (only.includes('burst')) tables.push(await compareBursts(context, software))
    if (only.includes('plateau')) tables.push(await alone(context, (own) => measurePlateau(own, software[0]!)))
    return tables
  },
}

async function compareBursts(context: BenchContext, software: readonly Software[]): Promise<Table> {
  const { entries = context.quick ? 2000 : 480_000 } = context.choices
  const gets = Math.ceil(entries / 10)
  const rounds = software.map((): number[][] => [])
  for (let round = 0; round < context.rounds; round++) {
    await alone(context, async ({ folder, scope }) => {
      const deployments: Deployment[] = []
      for (const [side, each] of software.entries()) {
        deployments.push(await Deployment.create(each, join(folder, `burst-${round}-${side}`), 1, scope))
        await deployments[side]!.createKv('records')
      }
      // A host's speed drifts by more than two versions differ, so the sides alternate often.
      const inSlices = async (count: number, work: (side: number, from: number, to: number) => Promise<void>) => {
        const bound = (slice: number): number => Math.floor((count * slice) / slices)
        for (let slice = 0; slice < slices; slice++)
          await inTurns(
            slice,
            deployments.map((_, side) => () => work(side, bound(slice), bound(slice + 1))),
          )
      }
      context.say('puts')
      await inSlices(entries, (side, from, to) => putRecords(deployments[side]!.owner, from, to, 512))
      context.say('gets')
      const readers = await Promise.all(deployments.map((each) => each.connect()))
      await inSlices(gets, (side, from, to) => repeat(to - from, 64, () => getRecord(readers[side]!, below(entries))))
      for (const [side, { pids }] of deployments.entries()) {
        const pid = pids[0]!
        const figures = [residentMegabytes(pid), peakMegabytes(pid), anonymousMegabytes(pid), cpuSecondsOf([pid])]
        rounds[side]!.push(await Promise.all(figures))
      }
    })
  }
  return {
    title: `One node after ${entries.toLocaleString('en-US')} puts of ${valueBytes} bytes and ${gets.toLocaleString('en-US')} uniform gets`,
    columns: ['figure', ...software.map(({ name }) => name), ...(software.length > 1 ? ['ratio'] : [])],
    rows: ['resident memory, MB', 'its peak, MB', 'anonymous memory, MB', "the node's CPU, s"].map((row, at) => {
      const [own, released] = rounds.map((all) => measured(all.map((figures) => figures[at]!)))
      return [row, own, ...(released === undefined ? [] : [released, ratio(own!, released)])]
    }),
    notes: ['Resident memory includes the program and the mapped tables of LevelDB, which the kernel can reclaim.'],
  }
}

async function putRecords(log: Cipherlog, from: number, to: number, callers: number): Promise<void> {
  const records = log.kv('records')
  await repeat(to - from, callers, (i) => records.put(nameOf(from + i), valueOf(nameOf(from + i), valueBytes)))
}

async function getRecord(log: Cipherlog, i: number): Promise<void> {
  checkValue(nameOf(i), (await log.kv('records').get(nameOf(i)))?.value, valueBytes)
}

async function measurePlateau(
  { choices, folder, quick, scope, say }: BenchContext,
  software: Software,
): Promise<Table> {
  const { entries = quick ? 2000 : 600_000 } = choices
  const [periods, periodMs, samplesPerPeriod] = quick ? [4, 500, 1] : [12, 300_000, 60]
  const deployment = await Deployment.create(software, join(folder, 'plateau'), 1, scope)
  const { owner, operator } = deployment
  const pid = deployment.pids[0]!
  for (const name of ['records', 'people', 'sessions', 'accounts']) await deployment.createKv(name)
  const { keyset } = await operator.createKeyset({ suite: suites.hpkeXwing, readers: [owner.keyring] })
  await operator.createNamespace({ name: 'events', machine: 'log', suite: suites.hpkeXwing, keyset })

  // Full bundles fill the cache of values. The other caches have an entry for each leaf, so small bundles fill them.
  const bundled = entries - Math.ceil(entries / 10)
  say('filling the caches')
  await putRecords(owner, 0, bundled, 512)
  const writers = await Promise.all(Array.from({ length: 16 }, () => deployment.connect()))
  await repeat(entries - bundled, writers.length, async (i, caller) => {
    await putRecords(writers[caller]!, bundled + i, bundled + i + 1, 1)
    await getRecord(writers[caller]!, bundled + i)
    await getRecord(writers[caller]!, below(bundled))
  })
  await deployment.disconnect()

  const stop = new AbortController()
  const load = runMixedLoad(owner, await deployment.connect(), entries, stop.signal)
  const samples: { resident: number; anonymous: number }[] = []
  const rows: Table['rows'][number][] = []
  for (let period = 1; period <= periods; period++) {
    const cpuBefore = await cpuSecondsOf([pid])
    for (let sample = 0; sample < samplesPerPeriod; sample++) {
      await Promise.race([load, sleep(periodMs / samplesPerPeriod)])
      samples.push({ resident: await residentMegabytes(pid), anonymous: await anonymousMegabytes(pid) })
    }
    const own = samples.slice(-samplesPerPeriod)
    const figures = [
      median(measured(own.map(({ resident }) => resident))),
      Math.max(...own.map(({ resident }) => resident)),
      median(measured(own.map(({ anonymous }) => anonymous))),
      (((await cpuSecondsOf([pid])) - cpuBefore) * 100_000) / periodMs,
    ]
    const minute = String(Math.round((period * periodMs) / 60_000))
    say(`minute ${minute}: ${figures.map(Math.round).join(', ')} (resident, highest, anonymous, % of a core)`)
    rows.push([minute, ...figures.map((figure) => measured([figure]))])
  }
  stop.abort()
  const steps = await load

  // Memory falls with each full collection, and these are minutes apart. So the highest values of two quarters are compared.
  const quarter = samples.length / 4
  const highestIn = (n: number): number =>
    Math.max(...samples.slice((n - 1) * quarter, n * quarter).map(({ anonymous }) => anonymous))
  const growthPercent = (highestIn(4) / highestIn(3) - 1) * 100
  return {
    title: `One node under mixed load, after ${entries.toLocaleString('en-US')} records have filled its caches`,
    columns: ['up to minute', 'resident, median MB', 'highest MB', 'anonymous, median MB', "node's CPU, % of a core"],
    rows,
    notes: [
      `The last quarter changed the highest anonymous memory by ${growthPercent.toFixed(1)} %, which is ${growthPercent <= growthPercentMax ? 'within' : '**above**'} the limit of ${growthPercentMax} %.`,
      `The load had ${steps.toLocaleString('en-US')} steps, at up to ${stepsPerSecond} a second. The peak of resident memory, with the filling, was ${Math.round(await peakMegabytes(pid))} MB.`,
    ],
  }
}

/** Takes turns among the calls of an application, beside a watch. @returns the number of steps. */
async function runMixedLoad(log: Cipherlog, reader: Cipherlog, records: number, signal: AbortSignal): Promise<number> {
  const [people, accounts] = [log.kv('people'), log.kv<number>('accounts')]
  const value = new Uint8Array(valueBytes)
  const personAt = (step: number): string => `person-${Math.floor(step / stepsPerErasure)}-${below(100)}`
  const putPerson = (person: string) => people.put(person, value, { subject: person })
  const calls: ((step: number) => Promise<unknown>)[] = [
    (step) => putPerson(personAt(step)),
    () => getRecord(reader, below(records)),
    () => log.log('events').append(value),
    () => getRecord(reader, below(records)),
    (step) => log.kv('sessions').put(`session-${step}`, value, { expiresIn: '1m' }),
    (step) => reader.kv('people').get(personAt(step)),
    (_, i = below(records)) => putRecords(log, i, i + 1, 1),
    () => getRecord(reader, below(records)),
    () => Array.fromAsync(reader.kv('accounts').list()),
    (_, name = `account-${below(20)}`) =>
      log.transaction(async (tx) => tx.put(accounts, name, ((await tx.get(accounts, name))?.value ?? 0) + 1)),
  ]
  const events = reader.log('events').changes()
  await log.log('events').append(value)
  let step = 0
  for (const began = performance.now(); !signal.aborted; step++) {
    await calls[step % calls.length]!(step)
    if (step % calls.length === 0) assert.equal((await events.next()).done, false)
    if (step % stepsPerErasure === calls.length) {
      await putPerson(`erased-${step}`)
      await log.untilErased(await log.eraseSubject(`erased-${step}`), { timeoutMs: 900_000 })
    }
    await sleep(Math.max(0, began + (step * 1000) / stepsPerSecond - performance.now()))
  }
  await events.return(undefined)
  return step
}
