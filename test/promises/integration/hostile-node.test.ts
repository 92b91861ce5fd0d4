/**
 * A replica that lies to its clients: old answers, shortened registries, swapped values. It sits behind the SDK's
 * own connection to a real node and alters what comes back, as a host could.
 */
import { CipherlogError } from '@cipherlog/core'
import { inMemory, type Connection, type Dial } from '@cipherlog/client'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { createWorld, type World } from '../../support/world.ts'

let world: World
beforeAll(async () => {
  world = await createWorld()
})
afterAll(async () => world.close())

/** Answers by `lies` where they have one, else by a real node. */
async function behind(lies: (honest: Connection) => Partial<Connection>): Promise<Dial> {
  const honest = await world.connect({ memory: inMemory() })
  return (endpoint) => {
    const connection = honest.replicas.connection(endpoint)
    const altered = lies(connection)
    return new Proxy(connection, {
      get: (target, name) => {
        // The connection behind is shared; the world closes it.
        if (name === 'close') return () => {}
        const lie = altered[name as keyof Connection]
        if (lie !== undefined) return lie
        const value: unknown = target[name as keyof Connection]
        return typeof value === 'function' ? value.bind(target) : value
      },
    })
  }
}

async function errorOf(run: () => Promise<unknown>): Promise<CipherlogError> {
  try {
    await run()
  } catch (error) {
    if (error instanceof CipherlogError) return error
    throw error
  }
  throw new Error('nobody noticed')
}

const brief = { readMsMax: 1_500, proposeMsMax: 3_000 }

test('a registry without its newest key event is rejected', async () => {
  const dial = await behind((honest) => ({
    keyEvents: async (from, max) => {
      const events = await honest.keyEvents(from, max)
      return events.slice(0, -1)
    },
  }))
  const error = await errorOf(() => world.connect({ ...brief, dial, memory: inMemory() }))
  expect(error.code).toBe('ERR_KEY_UNPROVEN')
})

test('a checkpoint older than the client has seen is rejected', async () => {
  const memory = inMemory()
  const before = await world.connect({ memory })
  const old = await before.replicas.connection(before.replicas.addresses[0]!).checkpoint()
  await (await before.kv('orders').put('newer', 1)).receipt()
  await before.view.refresh()
  await before.close()
  const dial = await behind(() => ({ checkpoint: () => Promise.resolve(old) }))
  const error = await errorOf(() => world.connect({ ...brief, dial, memory }))
  expect(error.code).toMatch(/^ERR_(POLICY_ROLLED_BACK|KEY_UNPROVEN|REPLICA_BEHIND|UNAVAILABLE)$/)
  // A client that remembers nothing cannot know; that is why clients keep a memory.
  await (await world.connect({ dial, memory: inMemory() })).close()
})

test("cosignatures older than the client's limit are rejected", async () => {
  const error = await errorOf(async () => {
    const log = await world.connect({ ...brief, memory: inMemory(), clock: late })
    await log.close()
  })
  expect(error).toMatchObject({ code: 'ERR_KEY_UNPROVEN' })
})

/** A clock two hours ahead of the replicas'. */
const late = { now: () => Date.now() + 7_200_000, monotonic: () => performance.now() }

type Answer = Awaited<ReturnType<Connection['values']>>

/** Answers reads of values by `lie`. */
function lieAboutValues(lie: (honest: () => Promise<Answer>) => Promise<unknown>) {
  return (honest: Connection): Partial<Connection> => ({
    values: (...query) => lie(() => honest.values(...query)) as never,
  })
}

describe('a replica that answers a read', () => {
  test('cannot pass off a value older than this client wrote', async () => {
    let replayed: unknown
    let lying = false
    const dial = await behind(lieAboutValues(async (honest) => (lying ? replayed : (replayed = await honest()))))
    const log = await world.connect({ ...brief, dial, memory: inMemory(), identity: world.identity })
    await log.kv('orders').put('price', 'old')
    expect((await log.kv('orders').get('price'))?.value).toBe('old')
    await log.kv('orders').put('price', 'new')
    lying = true
    const error = await errorOf(() => log.kv('orders').get('price'))
    expect(error.code).toBe('ERR_REPLICA_BEHIND')
  })

  test("cannot pass off another name's value", async () => {
    let first: Answer | undefined
    const dial = await behind(
      lieAboutValues(async (honest) => {
        const answer = await honest()
        return { ...(first ??= answer), appliedLeafCount: answer.appliedLeafCount }
      }),
    )
    const log = await world.connect({ ...brief, dial, memory: inMemory(), identity: world.identity })
    await log.kv('orders').put('theirs', 'b')
    await log.kv('orders').put('mine', 'a')
    await log.kv('orders').get('mine')
    const error = await errorOf(() => log.kv('orders').get('theirs'))
    expect(error.code).toMatch(/^ERR_VERIFY_/)
  })
})
