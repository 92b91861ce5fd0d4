/** Uploads of many parts: their session, their window, their lease, and the buffers that they free. */
import { hash } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import type { Proposal } from '@cipherlog/api'
import { ProposalOutcomeUnknownError } from '@cipherlog/core'
import { entryKinds } from '@cipherlog/format'
import { expect, onTestFinished, test } from 'vitest'
import { ConfirmingReplicas } from '../../../../packages/client/src/fixtures/confirming.fixture.ts'
import { testGenesis } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { copiedBodies } from '../../../../packages/client/src/model/large-buffers.ts'
import { openSent } from '../../../../packages/client/src/write/session-recovery.ts'
import { partBytes } from '../../../../packages/value/src/file-manifest.ts'
import { PartWindow, partsInFlightMax } from '../../../../packages/client/src/files/part-window.ts'
import { leaseMs } from '../../../../packages/client/src/files/upload.ts'

const partsOf = (count: number) => Array.from({ length: count }, (_, i) => Buffer.alloc(partBytes, `part ${i};`))
const partsIn = ({ body }: Proposal) => Math.floor(body.length / partBytes)
const sessionOf = ({ signed }: Proposal) => openSent(signed).session
const digestOf = (chunks: readonly Uint8Array[]) => hash('sha256', Buffer.concat(chunks))

async function started() {
  const world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  const { testLog } = world
  const connect = async () => {
    const { dial } = new ConfirmingReplicas(testLog)
    const log = await world.connect({ dial, readMsMax: 60_000, proposeMsMax: 60_000, registryMaxAgeMs: 100 * leaseMs })
    onTestFinished(() => log.close())
    return log
  }
  const log = await connect()
  const files = log.files('orders')
  /** Time passes only when a test says so. */
  const time = { ms: 0 }
  testLog.clock.monotonic = () => time.ms
  const onBundle = (act: (proposal: Proposal, next: () => Promise<unknown>) => Promise<unknown>) => {
    testLog.intercept = ({ method, args }, next) => {
      const proposal = args[0] as Proposal
      return method === 'propose' && proposal.kind === entryKinds.commandBundle ? act(proposal, next) : next()
    }
  }
  return {
    ...world,
    log,
    files,
    time,
    onBundle,
    openings: () => testLog.proposals(entryKinds.sessionOpening).length,
    bundlesOfParts: () => testLog.proposals(entryKinds.commandBundle).filter((proposal) => partsIn(proposal) > 0),
    storedDigest: async (name: string) => digestOf([await buffer((await files.get(name))!.stream())]),
    openSessions: async (count: number) => {
      const others = []
      for (let i = 0; i < count; i++) others.push((await connect()).log('audit'))
      for (const other of others) await other.append('of another process')
      return others
    },
  }
}

test('a small write does not wait for the answer to a later part, and a small file opens no further session', async () => {
  const { log, files, onBundle, openings, storedDigest } = await started()
  await files.put('small', partsOf(8))
  expect(openings()).toBe(1)
  let writes = 0
  onBundle(async (proposal, next) => {
    if (partsIn(proposal) > 0 && openings() === 2 && sessionOf(proposal) > 1) await log.kv('orders').put('a', ++writes)
    return next()
  })
  await files.put('large', partsOf(10))
  expect([writes > 0, await storedDigest('large')]).toEqual([true, digestOf(partsOf(10))])
})

test.each([
  [7, 1],
  [8, 0],
  [15, 0],
])('beside %i other sessions of its client, an upload opens %i further ones', async (others, further) => {
  const { files, openSessions, openings, storedDigest } = await started()
  await openSessions(others)
  await files.put('a', partsOf(11))
  expect([openings(), await storedDigest('a')]).toEqual([others + 1 + further, digestOf(partsOf(11))])
})

test.each([
  { used: 7, ms: 60_000, further: 1 },
  { used: 7, ms: 59_000, further: 0 },
  { used: 8, ms: 60_000, further: 0 },
])('if $used of 15 other sessions write within $ms ms, uploads open $further further ones', async (given) => {
  const { files, time, openSessions, openings, storedDigest } = await started()
  const used = (await openSessions(15)).slice(0, given.used)
  const write = () => Promise.all(used.map((other) => other.append('again')))
  await files.put('a', partsOf(9))
  await write()
  time.ms += given.ms
  await files.put('b', partsOf(10))
  // None of these has lost its session.
  await write()
  expect([openings(), await storedDigest('b')]).toEqual([16 + given.further, digestOf(partsOf(10))])
})

test('an upload whose further session was closed continues in the common one', async () => {
  const { log, files, openSessions, openings, storedDigest } = await started()
  await files.put('a', partsOf(9))
  await openSessions(15)
  await log.kv('orders').put('a', 1)
  const before = openings()
  await files.put('b', partsOf(12))
  expect([before, openings(), await storedDigest('b')]).toEqual([17, 17, digestOf(partsOf(12))])
})

test('in the common session, a small write travels with one part and overtakes the others', async () => {
  const { log, files, onBundle, openSessions, storedDigest, bundlesOfParts } = await started()
  await openSessions(9)
  const writes: Promise<unknown>[] = []
  onBundle(async (proposal, next) => {
    if (partsIn(proposal) > 0) writes.push(log.log('audit').append('beside a part'))
    await new Promise((resolve) => setTimeout(resolve, 20))
    return next()
  })
  await files.put('a', partsOf(24))
  await Promise.all(writes)
  let sent = 0
  const shared = bundlesOfParts()
    .filter((bundle) => (sent += partsIn(bundle)) > 8)
    .filter(({ signed }) => openSent(signed).heads.some(({ op }) => op === 'append'))
  expect([new Set(shared.map(partsIn)), await storedDigest('a')]).toEqual([new Set([1]), digestOf(partsOf(24))])
})

test('a bundle carries one part at 2 Mbit/s, and several on a fast line', async () => {
  const { files, time, onBundle, bundlesOfParts } = await started()
  let bytesPerMs = 250
  onBundle(async ({ body }, next) => {
    await new Promise((resolve) => setTimeout(resolve, 10))
    time.ms += 20 + body.length / bytesPerMs
    return next()
  })
  await files.put('slow', partsOf(12))
  expect(bundlesOfParts().map(partsIn)).toEqual(Array(12).fill(1))
  bytesPerMs = 100_000
  await files.put('fast', partsOf(16))
  expect(Math.max(...bundlesOfParts().map(partsIn))).toBeGreaterThan(2)
})

test('the window has a bound, and one slow bundle takes it back to one part', () => {
  const window = new PartWindow()
  for (let i = 0; i < 100; i++) window.record(30)
  expect(window.size).toBe(partsInFlightMax)
  window.record(600)
  expect(window.size).toBe(partsInFlightMax)
  window.record(2 * 2100)
  expect(window.size).toBe(1)
})

test.each(['expired', 'erased'])('the log applies no part under a remembered lease that is %s', async (end) => {
  const { log, files, testLog, bundlesOfParts } = await started()
  const tenWritten = Promise.withResolvers<void>()
  let appliedParts = 0
  testLog.intercept = async ({ method, args }, next) => {
    const answer = await next()
    if (method === 'propose' && (appliedParts += partsIn(args[0] as Proposal)) === 10) tenWritten.resolve()
    return answer
  }
  async function* source() {
    yield* partsOf(10)
    await tenWritten.promise
    if (end === 'erased') await log.eraseSubject('ada')
    else testLog.clock.time += leaseMs + 1000
    await log.log('audit').append('tick')
    yield* partsOf(1)
  }
  let size = 0
  const upload = files.put('a', source(), { subject: 'ada', onProgress: (bytes) => (size = bytes) })
  await expect(upload).rejects.toMatchObject({ code: 'ERR_FILE_ABANDONED' })
  // The eleventh part was sent without a read, and rejected.
  expect([bundlesOfParts().reduce((sum, each) => sum + partsIn(each), 0), size]).toEqual([11, 10 * partBytes])
})

test('a part waits for a new envelope that is on its way in the common session', async () => {
  const { log, operator, keyset, files, onBundle, storedDigest, bundlesOfParts } = await started()
  let write: Promise<unknown> | undefined
  async function* source() {
    const parts = partsOf(13)
    yield* parts.slice(0, 10)
    await expect.poll(() => bundlesOfParts().reduce((sum, each) => sum + partsIn(each), 0)).toBe(10)
    await operator.rotateKey({ keyset, readers: [log.keyring], graceMs: 60_000 })
    await log.view.refresh()
    const sent = Promise.withResolvers<void>()
    onBundle(async (proposal, next) => {
      if (openSent(proposal.signed).heads.some(({ op }) => op === 'envelope')) {
        sent.resolve()
        await new Promise((resolve) => setTimeout(resolve, 200))
      }
      return next()
    })
    write = log.kv('orders').put('a', 1)
    await sent.promise
    yield* parts.slice(10)
  }
  await files.put('a', source())
  await write
  expect(bundlesOfParts().reduce((sum, each) => sum + partsIn(each), 0)).toBe(13)
  expect(await storedDigest('a')).toBe(digestOf(partsOf(13)))
})

/** Lets the log keep a copy of each body, as a replica behind a socket does. */
function copying({ testLog }: Awaited<ReturnType<typeof started>>, after: (given: Uint8Array) => void) {
  const dial: typeof testLog.dial = (...args) => {
    const connection = new ConfirmingReplicas(testLog).dial(...args)
    const propose: typeof connection.propose = async (proposal) => {
      copiedBodies.add(proposal.body)
      const answer = await connection.propose({ ...proposal, body: proposal.body.slice() })
      if (partsIn(proposal) > 0) after(proposal.body)
      return answer
    }
    return { ...connection, propose }
  }
  return { dial, readMsMax: 60_000, proposeMsMax: 60_000 }
}

test('a body is freed only after its answer, and never the chunks of the caller or the body of a value', async () => {
  const world = await started()
  const bodies = new Set<Uint8Array>()
  const log = await world.connect(
    copying(world, (body) => {
      if (bodies.has(body)) return
      bodies.add(body)
      throw new ProposalOutcomeUnknownError()
    }),
  )
  onTestFinished(() => log.close())
  const parts = partsOf(12)
  await log.files('orders').put('a', parts)
  expect([digestOf(parts), await world.storedDigest('a')]).toEqual(Array(2).fill(digestOf(partsOf(12))))
  expect([...bodies].at(-1)).toHaveLength(0)
  await log.transaction((tx) => tx.put(log.kv('orders'), 'value', parts[0]!))
  expect([...bodies].at(-1)!.length).toBeGreaterThan(partBytes)
})
