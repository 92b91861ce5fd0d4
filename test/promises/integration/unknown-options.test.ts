/**
 * Goes through the functions of every documented entry, the methods of an operator, and the routes of the agent. The handles of a
 * connection are in packages/client/src/model/arguments.test.ts.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Cipherlog } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { afterAll, describe, expect, test } from 'vitest'
import { testWorld } from '../../../packages/client/src/fixtures/test-world.fixture.ts'
import { routes } from '../../../packages/services/src/agent/openapi.ts'
import { checked } from '../../../packages/services/src/agent/request.ts'
import { publicEntries, root } from '../../../scripts/pack/entries.ts'

type Untyped = Record<string, (...args: unknown[]) => unknown>

const load = (source: string) => import(join(root, source)) as Promise<Untyped>
const sources = [...publicEntries.map(({ source }) => source), 'packages/prover/src/index.ts']
const exported = Object.assign({}, ...(await Promise.all(sources.map(load)))) as Untyped
const run = (name: string, ...args: unknown[]) => exported[name]!(...args)

const world = await testWorld()
const log: Cipherlog = await world.connect()
afterAll(() => log.close())

const { trustPolicy } = log
const bytes = new Uint8Array(16)
const odd = { colour: 1 }
const schema = { namespaces: {} }
const connecting = { endpoints: [], trustPolicy }

/** The arguments of each call, once for each object that it takes. */
type Calls = Record<string, unknown[][]>

const functions: Calls = {
  applySchema: [[log, schema, odd]],
  auditExport: [
    ['file', 'trail', odd],
    ['file', 'trail', { earlier: [odd] }],
  ],
  auditTrail: [
    [{}, odd],
    [{}, { trustPolicy: odd }],
  ],
  backfill: [[log, schema, 'a', odd]],
  beginCeremony: [[2, odd]],
  beginTrusteesKey: [[log, odd]],
  changeKeyringPassphrase: [['file', odd]],
  checkConfig: [[odd]],
  checkData: [[log, schema, odd]],
  connectAs: [[{}, 'passphrase', odd]],
  connectAsGuest: [[{}, odd]],
  contribute: [[bytes, odd]],
  createCluster: [
    ['folder', odd],
    ['folder', { hosts: [odd] }],
  ],
  createGenesis: [[odd], [{ operators: odd }], [{ recovery: odd }], [{ limits: odd }]],
  createKeyringFile: [['file', odd]],
  createLogger: [[odd]],
  createProver: [[odd]],
  createWorkerVerifier: [[odd]],
  defineSchema: [[odd], [{ namespaces: { a: { machine: 'kv', ...odd } } }], [{ ...schema, clients: { a: odd } }]],
  encodeSecret: [[odd], [{ tls: odd }], [{}, odd]],
  encodeTrustPolicy: [[odd]],
  findNondeterminism: [[{}, [odd]]],
  loadConfig: [[odd]],
  loadMachine: [['file', odd]],
  makeKeyVersion: [[odd]],
  matchExportedEvents: [[bytes, odd]],
  open: [[schema, odd]],
  openKeyringFile: [['file', odd]],
  planSchema: [[log, schema, odd]],
  rebuildState: [[{}, odd]],
  startNode: [[{}, odd], [odd], [{ tuning: odd }], [{ peers: [{ address: odd }] }]],
  startNodes: [[[], odd]],
  startTestCluster: [[odd], [{ limits: odd }], [{ nodeOptions: odd }]],
  sync: [[log.kv('orders'), 'a', exported['set'], undefined, odd]],
  verifyCeremony: [[bytes, odd]],
  verifyDisclosure: [[odd], [{ trustPolicy: odd }]],
  verifyReceipt: [[odd], [{ trustPolicy: odd }]],
}

const ofOperator: Calls = {
  activateKeyVersion: [[odd]],
  addClient: [[odd], [{ grants: [odd] }]],
  addClients: [
    [[], odd],
    [[odd], {}],
    [[], { grants: [odd] }],
  ],
  addNode: [[odd], [{}, odd]],
  addRecoveryKit: [[{}, odd]],
  build: [[{ type: 'setRules', ...odd }], [{}, odd]],
  checkAccess: [[odd]],
  checkIndexes: [['a', odd]],
  compromiseKeyVersion: [[bytes, 1, 'why', odd]],
  cosignerSet: [[odd]],
  createIndex: [['a', 'b', odd]],
  createKeyset: [[odd]],
  createNamespace: [[odd], [{ retention: odd }], [{ vector: odd }], [{}, odd]],
  createPoll: [[odd], [{ choose: odd }], [{}, odd]],
  createTrusteesKeyset: [['text', odd]],
  destroyKeyVersion: [[odd]],
  draft: [[() => 0, odd]],
  dropIndex: [['a', 'b', odd]],
  enableGroups: [[odd]],
  ensureNamespace: [[odd], [{ name: 'a', retention: odd }], [{ name: 'a' }, odd]],
  invite: [
    ['request', odd],
    ['request', { grants: [odd] }],
  ],
  propose: [[bytes, odd]],
  quarantine: [[odd], [{}, odd]],
  rebuildIndex: [['a', 'b', odd]],
  recoverOperators: [[odd], [{ recovery: odd }], [{}, odd]],
  refuseOperators: [['why', odd]],
  registerCircuit: [
    [bytes, odd],
    [bytes, { ceremony: odd }],
  ],
  removeClient: [[bytes, 'why', odd]],
  removeReader: [[bytes, odd]],
  replaceClient: [[bytes, odd]],
  replaceNameKey: [[odd]],
  retireKeyVersion: [[bytes, 1, 'retired', odd]],
  retireNode: [[bytes, odd]],
  rotateDueKeys: [[odd]],
  rotateKey: [[odd]],
  setGrants: [
    [bytes, [odd]],
    [bytes, [], odd],
  ],
  setKeyRules: [
    [bytes, odd],
    [bytes, {}, odd],
  ],
  setOperators: [[odd], [{ recovery: odd }], [{}, odd]],
  setPlacement: [[odd], [{}, odd]],
  setRetention: [['a', 1, odd]],
  extendPermanence: [['a', 1, odd]],
  setZone: [[bytes, 'zone', odd]],
  submit: [[{ type: 'setRules', ...odd }], [{}, odd]],
  submitSigned: [[[], odd]],
}

async function expectRefusal(call: () => unknown): Promise<void> {
  const error: unknown = await Promise.resolve()
    .then(call)
    .catch((thrown: unknown) => thrown)
  expect(String(error)).toMatch(/^TypeError: .*has no option [\w.]*colour;/)
}

describe.each([
  ['a function', functions, exported],
  ['an operator', ofOperator, world.operator as unknown as Untyped],
])('%s', (_what, calls, target) => {
  test.each(Object.entries(calls))('refuses an unknown option of %s()', async (name, lists) => {
    for (const args of lists) await expectRefusal(() => target[name]!(...args))
  })
})

test('the tables have every method of an operator, and every documented function with options', () => {
  expect(Object.getOwnPropertyNames(Operator.prototype).filter((name) => !Object.hasOwn(ofOperator, name))).toEqual([
    'constructor',
  ])
  const withOptions = publicEntries.flatMap(({ name }) => {
    const page = readFileSync(join(root, `docs/reference/api/cipherlog${name.slice(1).replace('/', '.')}.md`), 'utf8')
    const signatures = page.matchAll(/^function (\w+)([^`]*)/gm)
    return [...signatures]
      .filter(([, , rest]) => /options\??:|\((?:parts|input): /.test(rest!))
      .map(([, found]) => found!)
  })
  expect(withOptions.length).toBeGreaterThan(20)
  expect(withOptions.filter((name) => !(name in functions))).toEqual([])
})

test('constructors, connections and the objects that functions return refuse an unknown option', async () => {
  const construct = (name: string, ...args: unknown[]): unknown => Reflect.construct(exported[name]!, args)
  const [statics, lowLevel] = [exported['Cipherlog'], log.lowLevel] as unknown as [Untyped, Untyped]
  const prover = run('createProver') as Untyped
  for (const call of [
    () => construct('Keyring', [], odd),
    () => construct('Operator', log, odd),
    () => statics['open']!('folder', odd),
    () => statics['fromSecret']!('secret', odd),
    () => statics['connect']!({ ...connecting, ...odd }),
    () => statics['connect']!({ ...connecting, tls: odd }),
    () => statics['connect']!({ ...connecting, trustPolicy: { ...trustPolicy, ...odd } }),
    () => lowLevel['sealBundle']!([], odd),
    () => lowLevel['eraseBlinded']!({}, odd),
    () => lowLevel['eraseBlinded']!(odd),
    () => lowLevel['eraseBlinded']!({ names: [odd] }),
    () => (run('createCopy', exported['set']) as Untyped)['sync']!(log.kv('orders'), 'a', odd),
    () => (run('trailDirectory', 'folder') as Untyped)['list']!(odd),
    () => prover['proveSealedAmount']!({}, odd),
    () => prover['proveTransition']!({}, odd),
  ]) {
    await expectRefusal(call)
  }
  await prover['close']!()
})

test.each(routes)('the agent refuses an unknown parameter of $method $path', ({ query }) => {
  const issues = query.safeParse({ colour: '1' }).error?.issues ?? []
  expect(issues.map(({ code }) => code)).toContain('unrecognized_keys')
})

test('the agent names the nearest known parameter', () => {
  const { query } = routes.find(({ id }) => id === 'disclose')!
  expect(() => checked(query, { position: '1.0', timeout: '1' }, 'The query')).toThrow(
    'The query is not valid: Unrecognized key: "timeout"; the nearest known one is timeoutMs.',
  )
})
