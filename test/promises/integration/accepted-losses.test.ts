/** Readers get past a lost value: unproven ones once the nodes have accepted the loss, and proven ones once their user has too. */
import * as fs from 'node:fs'
import { join } from 'node:path'
import type { Warning, WatchEntry, CaughtUp } from '@cipherlog/client'
import { utf8ToString } from '@cipherlog/core'
import { feedStream } from '@cipherlog/services/bridge/feed-stream'
import { expect, test, vi } from 'vitest'
import { shortPosition } from '../../../packages/common/src/positions.ts'
import { startAgent } from '../../support/agent.ts'
import { clusterOf } from '../../support/lossy-cluster.ts'

async function contents(entries: AsyncIterable<WatchEntry | CaughtUp>, count = Infinity): Promise<unknown[]> {
  const seen: unknown[] = []
  for await (const entry of entries) if (entry.caughtUp || seen.push(entry.problem ?? entry.value) === count) break
  return seen
}

test('every reader gets past lost appends of an older generation and of a group that was split', async () => {
  const { folder, directory, attempt, cipherlog, bodyAt, open, split, losses } = await clusterOf(1)
  await cipherlog('up', '--detach')
  await cipherlog('namespaces', 'create', 'events', '--machine', 'log')
  await cipherlog('namespaces', 'create', 'offsets', '--machine', 'kv')
  async function append(...values: number[]): Promise<string[]> {
    await using writer = await open()
    const positions: string[] = []
    for (const value of values)
      positions.push((await writer.log('events', { partition: 'acme' }).append(value)).position)
    return positions
  }
  const [, beforeRestore] = await append(1, 2, 3)
  await cipherlog('backup', join(folder, 'backup'))
  await cipherlog('down')
  await cipherlog('restore', join(folder, 'backup'), '--nodes', '1')
  await cipherlog('up', '--detach')
  await cipherlog('cluster', 'groups', 'on', '--yes')
  const [inGroup] = await append(4, 5)
  await split('offsets')
  await append(6)
  const acceptedLosses = [beforeRestore!, inGroup!]
  await cipherlog('down')
  for (const position of acceptedLosses) bodyAt(1, position).overwrite()
  for (const marker of fs.globSync(join(directory, '**/trail-open'))) fs.rmSync(marker)
  await cipherlog('up', '--detach')
  const found = await losses()
  expect(found.positions.toSorted()).toEqual(acceptedLosses.toSorted())
  await cipherlog('cluster', 'accept-loss', ...found.losses.map(({ name }) => name))

  await using log = await open()
  const events = log.log('events', { partition: 'acme' })
  const all = [1, 'ERR_DECODE_BODY', 3, 'ERR_DECODE_BODY', 5, 6]
  const stream = { namespace: 'events', caughtUp: true } as const
  const consumer = { namespace: 'events', offsets: 'offsets' }
  expect(await contents(log.watch({ ...stream, proven: false }))).toEqual(all)
  expect(await contents(log.consume('plain', { ...consumer, proven: false }), 6)).toEqual(all)
  for (const backwards of [false, true]) {
    const seen = (await events.read({ backwards })).entries.map(({ problem, value }) => problem ?? value)
    expect(backwards ? seen.toReversed() : seen).toEqual(all)
  }
  expect(await cipherlog('log', '--namespace', 'events')).toContain('(not opened: ERR_DECODE_BODY)')
  expect(await cipherlog('watch', '--namespace', 'events', '--no-proven', '--until', inGroup!)).toContain(
    'ERR_DECODE_BODY',
  )

  // The acceptance by the nodes permits a proven reader nothing.
  const failureAt = (position: string) => ({
    code: 'ERR_VERIFY_BODY',
    message: expect.stringMatching(new RegExp(`${position}.*acceptedLosses.*--accept-loss`)),
    details: { position },
  })
  const warnings: Warning[] = []
  const accepting = { acceptedLosses, onWarning: (warning: Warning) => void warnings.push(warning) }
  const expectWarnings = () =>
    expect(warnings.splice(0)).toMatchObject(
      acceptedLosses.map((position) => ({ code: 'loss-accepted', message: expect.stringContaining(position) })),
    )
  await expect(contents(log.watch(stream))).rejects.toMatchObject(failureAt(beforeRestore!))
  const onlyFirst = { ...stream, acceptedLosses: [beforeRestore!], onWarning: () => undefined }
  await expect(contents(log.watch(onlyFirst))).rejects.toMatchObject(failureAt(inGroup!))
  expect(await contents(log.watch({ ...stream, after: inGroup }))).toEqual([5, 6])
  for (const entries of [
    log.watch({ ...stream, ...accepting }),
    events.watch(accepting),
    log.consume('proven', { ...consumer, ...accepting }),
  ]) {
    expect(await contents(entries, 6)).toEqual(all)
    expectWarnings()
  }

  const file = join(folder, 'view.sqlite')
  for (const _start of ['loads', 'resumes']) {
    await using view = await log.sql(['events'], { file, ...accepting })
    expect((await view.table('select value from events order by value')).rows.flat()).toEqual(['1', '3', '5', '6'])
    expectWarnings()
  }
  await expect(log.sql(['events'], { file })).rejects.toMatchObject(failureAt(beforeRestore!))

  const flags = ['--accept-loss', shortPosition(beforeRestore!), '--accept-loss', inGroup!]
  const count = ['sql', 'select count(*) as n from events', '--namespace', 'events', '--format', 'csv']
  const proof = ['export', 'events', '--proof']
  const watch = ['watch', '--namespace', 'events', '--until', inGroup!]
  for (const words of [count, proof, watch, ['export', 'events']]) {
    expect(await attempt(...words)).toMatchObject({ code: 1, err: expect.stringContaining('--accept-loss') })
    expect(await attempt(...words, ...flags)).toMatchObject({ code: 0, err: expect.stringContaining(inGroup!) })
    expect((await attempt(...words, '--accept-loss', 'yesterday')).code).toBe(2)
  }
  expect(await cipherlog(...count, ...flags)).toBe('n\n4\n')
  expect((await cipherlog('export', 'events', '--format', 'csv', ...flags)).trim().split('\n')).toHaveLength(5)
  const plain = await cipherlog('export', 'events', '--out', join(folder, 'plain.csv'), '--json', ...flags)
  expect(JSON.parse(plain)).toMatchObject({ records: 4, lost: 2, unreadable: 0 })
  expect((await attempt('export', 'offsets', ...flags)).code).toBe(2)

  const published: unknown[] = []
  const stop = new AbortController()
  async function publish(_id: string, data: Uint8Array): Promise<void> {
    const { problem, value } = JSON.parse(utf8ToString(data)) as WatchEntry
    if (published.push(problem ?? value) === all.length) stop.abort()
  }
  const publisher = { subject: 'out', identity: 'OUT', lastSequence: 0, dataBytesMax: 5000, publish }
  const feeding = { ...consumer, signal: stop.signal, onPublished: vi.fn<() => void>(), onWarning: vi.fn<() => void>() }
  await expect(feedStream(log, publisher, feeding)).rejects.toMatchObject(failureAt(beforeRestore!))
  await feedStream(log, publisher, { ...feeding, acceptedLosses })
  expect(published).toEqual(all)
  expect(feeding.onWarning).toHaveBeenCalledTimes(2)

  const exported = join(folder, 'events.jsonl')
  await cipherlog(...proof, ...flags, '--out', exported)
  expect(fs.readFileSync(exported, 'utf8').match(/"unreadable":true/g)).toHaveLength(2)

  const agent = await startAgent(directory, '--sql', 'events', ...flags)
  try {
    const { json } = await agent.call('POST', '/v1/sql', { body: { query: 'select count(*) as n from events' } })
    expect(json).toMatchObject({ rows: [{ n: 4 }] })
    const path = `/v1/watch?namespace=events&acceptedLosses=${encodeURIComponent(acceptedLosses.join())}`
    const seen: unknown[] = []
    for await (const { data } of agent.events(path)) if (seen.push(data['problem'] ?? data['value']) === 6) break
    expect(seen).toEqual(all)
  } finally {
    await agent.stop()
  }
})
