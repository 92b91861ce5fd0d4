/** The export of a partition proves offline that no event is missing, whatever its exporter signs and a replica sends. */
import type { AppendLog, Cipherlog } from '@cipherlog/client'
import { matchExportedEvents, type ListedRecord, type MatchOptions } from '@cipherlog/verify'
import { eventsText } from '@cipherlog/verify/export/export-text'
import { fromBase64, sleep, systemClock } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { lyingStreams, streamLies, type StreamLie } from '../../support/dishonest/streams.ts'
import { asWithheld, resigned, withoutRecord } from '../../support/forged-export.ts'
import { interceptedDial } from '../../support/intercept.ts'
import { createWorld, type World } from '../../support/world.ts'

let world: World
/** The log times of acme's five events. */
const times: number[] = []
let whole: string[]
let partitionId: string

const tenant = (partition: string, log: Cipherlog = world.log, namespace = 'audit') => log.log(namespace, { partition })
const exported = (handle: AppendLog, range = {}) =>
  Array.fromAsync(handle.exportWithProof({ selfContained: true, ...range }))
const match = (lines: readonly string[], options: Partial<MatchOptions> = {}, { log } = world) =>
  matchExportedEvents(lines, { trustPolicy: log.trustPolicy, namespace: 'audit', ...options })
const signed = (lines: readonly string[], { identity, log } = world) => resigned(lines, identity, log.cluster)
const isEdge = (line: string, side: string) => line.startsWith(`{"${side}":`)
const lacking = (what: string) => ({ code: 'ERR_EXPORT_INCOMPLETE', message: expect.stringContaining(what) })

async function appendSlowly(handle: AppendLog, values: readonly number[]): Promise<number[]> {
  const logTimes = []
  for (const value of values) {
    logTimes.push((await (await handle.append(value)).receipt()).leafRecord.logTime)
    await sleep(systemClock, 3)
  }
  return logTimes
}

beforeAll(async () => {
  world = await createWorld({ nodes: 3 })
  await tenant('other').append('of another tenant')
  times.push(...(await appendSlowly(tenant('acme'), [1, 2, 3, 4, 5])))
  ;[whole, partitionId] = [await exported(tenant('acme')), await tenant('acme').partitionId()]
})
afterAll(() => world.close())

test('a whole partition is complete only for a customer who names it', async () => {
  const numbers: unknown[] = []
  const matched = await match(whole, { partitionId, onEvent: ({ number }) => numbers.push(number) })
  expect(numbers).toEqual([1, 2, 3, 4, 5])
  expect(matched).toMatchObject({ isComplete: true, records: 5, numbers: { first: 1, last: 5 } })
  expect(eventsText(matched).headline).toBe('Events 1 to 5, and none is missing')
  for (const demands of [{}, { partitionId, namespace: undefined }])
    expect(await match(whole, demands)).toMatchObject({ checkedForMissing: true, isComplete: false })
})

test.each([
  ['the first event', 0, 'lacks event 1'],
  ['a middle event', 2, 'lacks event 3'],
  ['the last event', 4, 'lacks event 5'],
])('a signed file without %s is refused', async (_, cut, message) => {
  await expect(match(signed(withoutRecord(whole, (_, index) => index === cut)))).rejects.toMatchObject(lacking(message))
})

test('a signed file without its count, or with an older one, is refused', async () => {
  const cut = withoutRecord(whole, (_, index) => index === 4).filter((line) => !isEdge(line, 'after'))
  await expect(match(signed(cut))).rejects.toMatchObject(lacking('does not show where its events end'))
  const empty = withoutRecord(cut, () => true)
  await expect(match(signed(empty))).rejects.toMatchObject(lacking('does not show where its events end'))

  // The fifth event is a true edge, but only of a range that ends before it.
  const shorter = await exported(tenant('acme'), { until: times[4] })
  const at = shorter.findIndex((line) => isEdge(line, 'after'))
  const edge = [shorter.findLast((line, i) => i < at && line.startsWith('{"tree":'))!, shorter[at]!]
  await expect(match(signed(cut.toSpliced(-2, 0, ...edge)))).rejects.toThrow('does not lie after the range')

  const omitted = signed(cut.toSpliced(-2, 0, '{"omitted":"after"}\n'))
  await expect(match(omitted)).rejects.toMatchObject({ code: 'ERR_EXPORT_UNPROVEN' })
  expect(await match(omitted, { partitionId, allowUnproven: true })).toMatchObject({ checkedForMissing: false })
})

test('the count of another partition is no edge', async () => {
  const other = await exported(tenant('other'))
  const at = other.findIndex((line) => isEdge(line, 'after'))
  const edge = [other.findLast((line, i) => i < at && line.startsWith('{"tree":'))!, other[at]!]
  const cut = withoutRecord(whole, (_, index) => index > 0).filter((line) => !isEdge(line, 'after'))
  await expect(match(signed(cut.toSpliced(-2, 0, ...edge)))).rejects.toThrow('no numbered command of the partition')
})

test('a withheld event is counted, and never as present', async () => {
  const hide = (because?: 'by-exporter') =>
    signed(whole.map((line) => (line.includes('"number":2,') ? asWithheld(line, because) : line)))
  const listed: ListedRecord[] = []
  const matched = await match(hide(), { partitionId, onListed: (record) => listed.push(record) })
  expect(matched).toMatchObject({ records: 4, statedLeftOut: 1, checkedForMissing: true, isComplete: false })
  expect(listed).toMatchObject([{ number: 2, because: 'erased-or-expired', logTime: times[1] }])
  expect(eventsText(matched).headline).toBe('Events 1 to 5, and none is missing, but 1 is withheld')
  await expect(match(hide('by-exporter'))).rejects.toMatchObject({ code: 'ERR_EXPORT_UNPROVEN' })
  const claimed = whole.map((line) => line.replace(/(?<="number":2,).*/, '"unproven":{"value":7}}'))
  await expect(match(signed(claimed), { allowUnproven: true })).rejects.toMatchObject({ code: 'ERR_EXPORT_RECORD' })
})

test('a withheld event without its leaf is not proven to exist', async () => {
  const at = whole.findIndex((line) => line.includes('"number":2,'))
  const invented = asWithheld(whole[at]!).replace(/#\d+/, '#99999')
  const omitted = `{"omitted":"${JSON.parse(invented).position.replace(/\.\d+$/, '')}"}\n`
  const forged = signed(whole.toSpliced(at - 1, 2, omitted, invented))
  await expect(match(forged)).rejects.toMatchObject({ code: 'ERR_EXPORT_UNPROVEN' })
  expect(await match(forged, { allowUnproven: true })).toMatchObject({ unproven: 1, checkedForMissing: false })
})

test('the first line of a verdict names the end of a range that the exporter has ended early', async () => {
  const matched = await match(whole)
  expect(eventsText({ ...matched, asOf: matched.until + 3_600_000 }).headline).toContain(
    `none is missing before ${new Date(matched.until).toISOString()}`,
  )
})

test('the neighbours prove the edges of a range, also of an empty one', async () => {
  const middle = await exported(tenant('acme'), { since: times[1], until: times[4] })
  expect(await match(middle, { partitionId })).toMatchObject({ isComplete: true, numbers: { first: 2, last: 4 } })
  for (const [cut, message] of [[0, 'lacks event 2'] as const, [2, 'lacks event 4'] as const])
    await expect(match(signed(withoutRecord(middle, (_, i) => i === cut)))).rejects.toMatchObject(lacking(message))
  await expect(match(signed(middle.filter((line) => !isEdge(line, 'before'))))).rejects.toMatchObject(
    lacking('event 1'),
  )

  const between = await match(await exported(tenant('acme'), { since: times[1]! + 1, until: times[2] }), {
    partitionId,
  })
  expect(between).toMatchObject({ isComplete: true, records: 0, numbers: { first: 3, last: 2 } })
  expect(eventsText(between).headline).toMatch(/^The range has no event.*, and none is missing$/)
  expect(await match(await exported(tenant('nobody')))).toMatchObject({ checkedForMissing: true, records: 0 })
})

test('large numbers are written exactly', async () => {
  await tenant('numbers').append([2 ** 60, -(2 ** 60), 2n ** 60n + 1n, 1e21, 0.1, -0])
  const lines = await exported(tenant('numbers'))
  const text = '"value":[1152921504606846976,-1152921504606846976,1152921504606846977,1e+21,0.1,-0]'
  expect(lines.join('')).toContain(text)
  expect(await match(lines)).toMatchObject({ records: 1 })
})

test("a bundle with another person's readable name stays out of the file", async () => {
  const { operator, keysets, log } = world
  await operator.createNamespace({
    name: 'people',
    machine: 'kv',
    suite: suites.hpkeXwing,
    keyset: keysets.values,
    ordered: true,
  })
  await tenant('mixed').append(1)
  await log.transaction((tx) => {
    tx.append(tenant('mixed'), 2)
    tx.put(log.kv('people'), 'grace hopper', 1)
  })
  const lines = await exported(tenant('mixed'))
  const bundles = lines.flatMap((line) => (JSON.parse(line) as { bundle?: string }).bundle ?? [])
  expect(bundles.map((each) => Buffer.from(fromBase64(each)).includes('grace hopper'))).toEqual([false, false])
  await expect(match(lines)).rejects.toMatchObject({ code: 'ERR_EXPORT_UNPROVEN' })
  const listed: ListedRecord[] = []
  const matched = await match(lines, { allowUnproven: true, onListed: (record) => listed.push(record) })
  expect(matched).toMatchObject({ records: 1, unproven: 1, checkedForMissing: false })
  expect(listed).toMatchObject([{ because: 'needs-trail', claimed: '{"partition":"mixed","value":2}' }])
})

test('no head of another tenant is read, even if events are erased', async () => {
  const handle = tenant('leaver')
  await handle.append(1)
  await world.log.erasePartition('leaver', { namespaces: ['audit'] })
  await handle.append(2, { subject: 'ada' })
  await handle.append(3)
  await world.log.eraseSubject('ada')
  const unselected: unknown[] = []
  const dial = interceptedDial(({ method, args: [query] }, send) => {
    if ((method === 'watch' || method === 'readLeaves') && !Object(query).selection) unselected.push(query)
    return send()
  })
  const lines = await exported(tenant('leaver', await world.connect({ identity: world.identity, dial })))
  expect(await match(lines)).toMatchObject({ records: 1, statedLeftOut: 2, numbers: { first: 1, last: 3 } })
  expect(unselected).toEqual([])
})

describe.each(Object.keys(streamLies) as StreamLie[])('if a replica %s', (lie) => {
  test.each([[{}], [{ since: 1, until: 4 }]])('the export of %j is still complete', async (indexes) => {
    const onLie = vi.fn<() => void>()
    const log = await world.connect({ identity: world.identity, dial: lyingStreams(lie, 'one', onLie) })
    const range = Object.fromEntries(Object.entries(indexes).map(([side, index]) => [side, times[index as number]]))
    const matched = await match(await exported(tenant('acme', log), range), { partitionId })
    expect(matched).toMatchObject({ isComplete: true, records: 'since' in range ? 3 : 5 })
    expect(onLie).toHaveBeenCalled()
  })
})

test('a namespace from before rules 8 is proven only from its first numbered event', async () => {
  const older = await createWorld({ nodes: 1, rulesVersion: 7 })
  onTestFinished(() => older.close())
  const acme = tenant('acme', older.log)
  const check = async (range = {}) =>
    match(await exported(acme, range), { partitionId: await acme.partitionId() }, older)
  await appendSlowly(acme, [1, 2])
  expect(await check()).toMatchObject({ records: 2, checkedForMissing: false })
  await older.operator.submit({ type: 'setRules', rulesVersion: 8 })
  const [third, fourth] = await appendSlowly(acme, [3, 4, 5])
  const numbers = { first: 2, last: 4, isStartProven: false, isEndProven: true }
  expect(await check()).toMatchObject({ records: 5, checkedForMissing: false, numbers })
  expect(await check({ since: fourth })).toMatchObject({ records: 2, isComplete: true })
  expect(await check({ until: third })).toMatchObject({ records: 2, checkedForMissing: false })
  expect(await check({ until: third! - 1, since: 1 })).toMatchObject({ checkedForMissing: false })
  const cut = withoutRecord(await exported(acme), (_, index) => index === 4)
  await expect(match(signed(cut, older), {}, older)).rejects.toMatchObject(lacking('lacks event 4'))
})
