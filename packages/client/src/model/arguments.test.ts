/** Calls as JavaScript can make them. */
import { suites } from '@cipherlog/format'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { Cipherlog } from '../cipherlog.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'

type Untyped = Record<string, (...args: unknown[]) => unknown>

const declaration = { measures: { n: { min: 0, max: 1 } } }

let world: TestWorld
let log: Cipherlog
let handles: Record<string, object>
beforeAll(async () => {
  world = await testWorld()
  log = await world.connect()
  handles = {
    log,
    kv: log.kv('orders'),
    files: log.files('orders'),
    appendLog: log.log('audit'),
    counter: log.counter('c'),
    vector: log.vector('v'),
    statistics: log.statistics('s', declaration),
    poll: log.poll('p'),
  }
})
afterAll(() => log.close())

const call = async (handle: string, method: string, ...args: unknown[]) =>
  (handles[handle] as Untyped)[method]!(...args)

const bytes = new Uint8Array(16)
/** Valid arguments before the options, for every public method. */
const methods: Record<string, Record<string, unknown[]>> = {
  log: {
    kv: ['a'],
    files: ['a'],
    sql: [['a']],
    log: ['a'],
    counter: ['a'],
    vector: ['a'],
    statistics: ['a', declaration],
    atomic: [[]],
    watch: [],
    read: [],
    consume: ['a'],
    eraseSubject: ['a'],
    exportSubject: ['a'],
    undo: ['a'],
    erasePartition: ['a'],
    countPartition: ['a'],
    disclose: ['a#1.0'],
    erasureStatus: ['a#1'],
    untilErased: ['a#1'],
    resume: [bytes],
    lookUp: [bytes],
    rekey: [bytes],
    makeKeySwitches: [bytes],
    sumsUnder: [bytes, 1],
    rewrap: [bytes],
    envelopesUnder: [bytes],
    machine: ['a', {}],
    poll: ['a'],
    transaction: [() => 1],
    changeKey: [],
    ready: [],
    status: [],
  },
  files: { put: ['a', bytes], get: ['a'], list: [], delete: ['a'], erase: ['a'], sweep: [] },
  kv: {
    put: ['a', 1],
    toPut: ['a', 1],
    update: ['a', () => 1],
    delete: ['a'],
    toDelete: ['a'],
    erase: ['a'],
    get: ['a'],
    history: ['a'],
    exportHistory: ['a'],
    isGone: ['a'],
    listAt: [0],
    changes: [],
    find: ['a', 1],
    findPage: ['a', 1],
    findOne: ['a', 1],
    indexes: [],
    list: [],
    page: [],
  },
  appendLog: {
    append: [1],
    read: [],
    watch: [],
    changes: [],
    count: [],
    partitionId: [],
    exportWithProof: [],
    replicate: [{ version: 1, initial: () => ({}), apply: () => 0 }],
  },
  counter: { add: [1n], sealAdd: [1n], read: [], total: [['a']], contributions: [], list: [], page: [] },
  vector: { add: [[1]], addSample: [[1]], read: [], statistics: [], list: [], page: [] },
  statistics: { add: [[]], read: [], cells: [] },
  poll: { info: [], vote: [['a']], open: [], result: [] },
}

describe.each(Object.entries(methods))('%s', (handle, ofHandle) => {
  test('has no method that this test omits', () => {
    const properties = Object.entries(Object.getOwnPropertyDescriptors(Object.getPrototypeOf(handles[handle])))
    const names = properties.filter(([, { value }]) => typeof value === 'function').map(([name]) => name)
    expect(names.filter((name) => !Object.hasOwn(ofHandle, name) && name !== 'close')).toEqual(['constructor'])
  })

  test.each(Object.entries(ofHandle))(
    '%s() names an unknown option, and refuses text as options',
    async (method, args) => {
      world.testLog.calls.length = 0
      await expect(call(handle, method, ...args, { colour: 1 })).rejects.toThrow(`${method}() has no option colour`)
      await expect(call(handle, method, ...args, 'text')).rejects.toThrow(
        `the options of ${method}() must be an object`,
      )
      expect(world.testLog.calls).toEqual([])
    },
  )
})

test.each<[handle: string, method: string, args: unknown[], message: string]>([
  ['kv', 'put', [42, 1], 'a name must be a string, not a number; convert it with String()'],
  ['kv', 'put', ['a'], 'value is undefined, which cannot be stored; write null instead'],
  ['kv', 'put', ['a', { total: () => 1 }], 'value.total is a function, which cannot be stored; write null,'],
  ['kv', 'put', ['a', '\ud800'], 'value holds a lone surrogate; repair it with toWellFormed()'],
  ['kv', 'put', ['a', 1, { ifAbsend: true }], 'did you mean ifAbsent?'],
  ['kv', 'put', ['a', 1, { expiresIn: null }], 'expiresIn of put() must be a number or a string, not null'],
  ['kv', 'put', ['a', 1, { toString: 1 }], 'has no option toString'],
  ['kv', 'get', ['a', { linearizable: 'false' }], 'linearizable of get() must be true or false, not a string'],
  ['kv', 'get', ['a', AbortSignal.abort()], 'must be an object, not an AbortSignal'],
  ['kv', 'update', ['a', 5], 'the change of update() must be a function'],
  ['kv', 'toPut', ['a', 1, { idempotencyKey: 'k' }], 'toPut() has no option idempotencyKey'],
  ['counter', 'add', [1n, { subject: 'ada' }], 'add() has no option subject'],
  ['counter', 'total', ['north'], 'the cells of total() must be an array'],
  ['vector', 'add', [[1], { subjectId: 'a' }], 'add() has no option subjectId'],
  ['vector', 'add', [5], 'the values of add() must be an array'],
  ['log', 'kv', [], 'the namespace must be a string, not undefined'],
  ['log', 'consume', ['a', {}], 'the option offsets of consume() must be a string'],
  ['log', 'atomic', [[Promise.resolve()]], 'must come from toPut()'],
  ['log', 'rewrap', ['00ff'], 'the keyset must be a Uint8Array'],
])('%s.%s(%o) is a TypeError', async (handle, method, args, message) => {
  const error = await call(handle, method, ...args).catch((thrown: unknown) => thrown)
  expect(error).toBeInstanceOf(TypeError)
  expect((error as Error).message).toContain(message)
})

test('connecting and receipts name unknown options too, and undefined options are ignored', async () => {
  await expect(world.connect({ timeout: 5 } as object)).rejects.toThrow('did you mean timeoutMs?')
  await expect(Cipherlog.open('folder', { password: 'x' } as object)).rejects.toThrow('open() has no option password')
  const done = await log.kv('orders').put('a', 1, { ttl: undefined, signal: null } as object)
  await expect(done.receipt({ wait: true } as object)).rejects.toThrow('receipt() has no option wait')
})

test.each([1_900_000_000, new Date(1_900_000_000), 60_000])(
  'expiresAt: %o is refused because it is not a time in milliseconds',
  async (expiresAt) => {
    await expect(log.kv('orders').put('a', 1, { expiresAt })).rejects.toThrow(/Unix seconds/)
  },
)

test('statistics() refuses sums that no set of samples could produce', async () => {
  const suite = suites.bfv4096
  const { keyset } = await world.operator.createKeyset({ suite, readers: [world.keyring] })
  const vector = { length: 2, maxAbs: 100, maxCount: 10 }
  await world.operator.createNamespace({ name: 'times', machine: 'vector', suite, keyset, vector })
  const times = log.vector('times')
  await times.addSample([-7])
  await times.addSample([-7])
  expect(await times.statistics()).toMatchObject({ means: [-7], variances: [0] })
  await times.add([-8, 2])
  await times.add([2, 6], { cell: 'once' })
  for (const cell of ['', 'once']) {
    await expect(times.statistics({ cell })).rejects.toMatchObject({ code: 'ERR_CELL_NO_SAMPLES' })
  }
})

test('a misspelt field does not silently create a public namespace or a key without rules', async () => {
  const { operator, keyset } = world
  const definition = { name: 'pay', machine: 'kv', suite: suites.hpkeXwing, keyset, readpolicy: 2 }
  await expect(operator.createNamespace(definition)).rejects.toThrow('did you mean readPolicy?')
  await expect(operator.invite('request', { grants: [], read: false } as never)).rejects.toThrow('did you mean reads?')
  const rotation = { keyset, readers: [], graceMs: 0, member: [] }
  await expect(operator.rotateKey(rotation)).rejects.toThrow('did you mean members?')
  await expect(operator.setKeyRules(keyset, { rotateAfter: 1e9 } as object)).rejects.toThrow(
    'did you mean rotateAfterMs?',
  )
})
