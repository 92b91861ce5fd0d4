import { beforeEach, describe, expect, test } from 'vitest'
import { CipherlogError, ProposalOutcomeUnknownError } from '@cipherlog/core'
import { entryKinds, suites } from '@cipherlog/format'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import { testGenesis, type TestLog } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { waitingClock } from '../../../../packages/client/src/fixtures/waiting-clock.fixture.ts'
import type { ConnectionEvent } from '../../../../packages/client/src/transport/connection-events.ts'
import type { Connection, Dial } from '../../../../packages/client/src/transport/connection.ts'
import type { ConsumeOptions } from '../../../../packages/client/src/watch/consume.ts'
import type { CommandOutcomeUnknownError } from '../../../../packages/client/src/write/sent-commands.ts'

const connectAgain = { code: 'ERR_POLICY_GENERATION', message: expect.stringContaining('Connect again') as string }

let world: TestWorld
/** The cluster behind each endpoint; undefined if nobody listens there. */
let serving: (TestLog | undefined)[]
beforeEach(async () => {
  world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  const { operator, keyset, testLog } = world
  await operator.createNamespace({ name: 'offsets', machine: 'kv', suite: suites.hpkeXwing, keyset })
  serving = testLog.endpoints.map(() => testLog)
})

/** @param isDirect - false for a proxy, which hides the keys of the replicas. */
function dialOf(isDirect: boolean): Dial {
  return (endpoint, checkPeerKey) => {
    const present = (): Connection => {
      const connection = serving[world.testLog.endpoints.indexOf(endpoint)]?.dial(endpoint, checkPeerKey)
      if (connection === undefined) throw new CipherlogError('ERR_UNAVAILABLE', 'Nobody listens.')
      const problem = isDirect ? checkPeerKey(connection.peerKey!) : undefined
      if (problem !== undefined) throw problem
      return connection
    }
    const calls = Object.keys(world.testLog.dial(endpoint, checkPeerKey)).map((name) => {
      const call = async (...args: unknown[]): Promise<unknown> => {
        // A handshake never ends within the call that began it.
        await Promise.resolve()
        return (Reflect.get(present(), name) as (...args: unknown[]) => unknown)(...args)
      }
      async function* stream(...args: unknown[]): AsyncGenerator<unknown> {
        yield* (await call(...args)) as AsyncIterable<unknown>
      }
      return [name, ['watch', 'readLeaves'].includes(name) ? stream : call]
    })
    return { ...Object.fromEntries(calls), peerKey: undefined, close: () => undefined } as Connection
  }
}

describe('a handle that was connected before a restore', () => {
  const calls: Record<string, (log: Cipherlog) => Promise<unknown>> = {
    get: (log) => log.kv('orders').get('kept'),
    put: (log) => log.kv('orders').put('new', 2),
    append: (log) => log.log('audit').append('new'),
    watch: (log) => log.watch({ namespace: 'audit' }).next(),
    consume: (log) => log.consume('mailer', { namespace: 'audit', offsets: 'offsets' }).next(),
    ready: (log) => log.ready(),
  }

  test.each(Object.keys(calls))('is told to connect again by %s, also if fewer nodes are left', async (first) => {
    const events: ConnectionEvent[] = []
    const log = await world.connect({
      dial: dialOf(true),
      readMsMax: 60_000,
      onConnection: (each) => events.push(each),
    })
    await log.kv('orders').put('kept', 1)
    const restored = await world.testLog.restored()
    serving = [undefined, restored, undefined]
    for (const call of [calls[first]!, ...Object.values(calls)])
      await expect(call(log)).rejects.toMatchObject(connectAgain)
    expect(restored.calls.filter(({ method }) => method === 'propose')).toEqual([])
    expect(events.at(-1)).toMatchObject({ kind: 'disconnected' })
    await log.close()
  })

  test('is told so behind a proxy, where a refused write is the first sign', async () => {
    const log = await world.connect({ dial: dialOf(false) })
    await log.kv('orders').put('kept', 1)
    serving.fill(await world.testLog.restored())
    await expect(log.kv('orders').put('new', 2)).rejects.toMatchObject(connectAgain)
    await expect(log.kv('orders').get('kept')).rejects.toMatchObject(connectAgain)
  })

  test('continues if one replica shows a rehearsed restore, also after a later outage', async () => {
    const log = await world.connect({ dial: dialOf(true), readMsMax: 500, clock: waitingClock(world.testLog.clock) })
    serving[0] = await world.testLog.restored()
    await log.view.refresh()
    serving.fill(undefined)
    await expect(log.view.refresh()).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
    serving.fill(world.testLog)
    await log.kv('orders').put('later', 1)
  })

  test('never calls a write unapplied that the backup may have', async () => {
    const log = await world.connect({ dial: dialOf(true) })
    await log.log('audit').append('first')
    world.testLog.intercept = async ({ method, args }, next) => {
      const answer = await next()
      if (method !== 'propose' || (args[0] as { kind: number }).kind !== entryKinds.commandBundle) return answer
      serving.fill(await world.testLog.restored())
      // The answer never arrives.
      return new Promise(() => undefined)
    }
    const unanswered = log.log('audit').append('in the backup')
    await expect(unanswered).rejects.toThrow(ProposalOutcomeUnknownError)
    const error = (await unanswered.catch((thrown: unknown) => thrown)) as CommandOutcomeUnknownError
    expect(error.message).toContain('Connect again')
    const unknown = { code: 'ERR_OUTCOME_UNKNOWN', message: expect.stringContaining('was restored after') as string }
    await expect(error.lookUp()).rejects.toMatchObject(unknown)
    await expect(error.resend()).rejects.toMatchObject(unknown)
  })
})

describe('a consumer after a restore', () => {
  /** Ends before the last value counts as processed. */
  async function consumeTo(log: Cipherlog, last: string, start: ConsumeOptions = {}): Promise<unknown[]> {
    const seen: unknown[] = []
    const options = { namespace: 'audit', offsets: 'offsets', timeoutMs: 5_000, ...start }
    for await (const { value } of log.consume('mailer', options)) if (seen.push(value) > 0 && value === last) break
    return seen
  }
  async function connectRestored(restored: TestLog): Promise<Cipherlog> {
    const log = await restored.connect({ keyring: world.keyring })
    await log.log('audit').append('new')
    return log
  }

  test('reports once that its offset is lost, and then continues after the last kept entry', async () => {
    const old = await world.connect()
    await old.log('audit').append('kept')
    const restored = await world.testLog.restored()
    const { position } = await old.log('audit').append('lost')
    const log = await connectRestored(restored)
    // As if the offsets were in a group that has lost nothing.
    await log.kv('offsets').put('mailer', { after: position, process: 'earlier' })
    await expect(consumeTo(log, 'new')).rejects.toMatchObject({
      code: 'ERR_POLICY_RESTORED',
      message: expect.stringContaining('start it again') as string,
    })
    expect(await consumeTo(log, 'new')).toEqual(['new'])
  })

  test('does not move its offset because a replica claims a restore', async () => {
    const log = await world.connect()
    await log.log('audit').append('owed')
    const details = { goOnAfter: (await log.log('audit').append('last')).position }
    world.testLog.intercept = ({ method }, next) =>
      method === 'watched' ? Promise.reject(new CipherlogError('ERR_POLICY_RESTORED', 'A lie.', { details })) : next()
    await expect(consumeTo(log, 'last')).rejects.toThrow('A lie.')
    world.testLog.intercept = (_call, next) => next()
    expect(await consumeTo(log, 'last')).toEqual(['owed', 'last'])
  })

  test.each(['this release', '0.3.0'])('keeps the start that %s has stored for a leaf number', async (release) => {
    const old = await world.connect()
    await old.log('audit').append('skipped')
    const { leaf: from } = await old.log('audit').append('owed')
    if (release === '0.3.0') await old.kv('offsets').put('mailer', { from, process: 'earlier' })
    else await consumeTo(old, 'owed', { from })
    const log = await connectRestored(await world.testLog.restored())
    expect(await consumeTo(log, 'new', { from })).toEqual(['owed', 'new'])
  })

  test('keeps a start at a leaf number when its group is succeeded', async () => {
    await world.operator.enableGroups()
    const log = await world.connect()
    await log.log('audit').append('skipped')
    const { leaf: from } = await log.log('audit').append('owed')
    await consumeTo(log, 'owed', { from })
    await world.testLog.groups[0]!.split(new TextEncoder().encode('m'))
    await world.testLog.groups[0]!.record()
    await log.log('audit').append('new')
    expect(await consumeTo(await world.connect(), 'new', { from })).toEqual(['owed', 'new'])
  })
})
