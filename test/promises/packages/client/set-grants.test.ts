/** Changes of access through the library. A client's keyring decides whether it can still decrypt, and not a result. */
import { CipherlogError, errorCode, RefusedError, toHex } from '@cipherlog/core'
import type { Grant } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import { expect, onTestFinished, test, vi } from 'vitest'
import { testWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { secretOfVersion } from '../../../../packages/client/src/keys/key-shares.ts'
import { Keyring } from '../../../../packages/client/src/keys/keyring.ts'
import { acceptInvitation, requestToJoin } from '../../../../packages/operator/src/invitation.ts'
import { Operator } from '../../../../packages/operator/src/operator.ts'
import { requestToOperate } from '../../../../packages/operator/src/operators.ts'
import { memberOf } from '../../../../packages/operator/src/reader-keys.ts'
import { openSigningRequest, signRequest } from '../../../../packages/operator/src/signing-requests.ts'
import type { Warned } from '../../../../packages/operator/src/access/report.ts'

const reading = (...names: string[]): Grant[] => names.map((namespaces) => ({ namespaces, operations: ['read'] }))
const codesOf = ({ warnings }: Warned): string[] => warnings.map(({ code }) => code)

/** `orders` and `audit` share a keyset, and `pay` has its own. */
async function scene(grants: Grant[]) {
  const world = await testWorld()
  const { operator, testLog } = world
  const { cluster } = testLog.trustPolicy
  const { keyset: pay } = await operator.ensureNamespace({ name: 'pay', machine: 'kv' })
  const own = new Keyring()
  const { client, invitation } = await operator.invite(await requestToJoin(own, cluster), { label: 'ann', grants })
  await acceptInvitation(own, invitation)
  const emit = vi.spyOn(process, 'emitWarning').mockReturnValue()
  onTestFinished(() => emit.mockRestore())
  return {
    ...world,
    cluster,
    client,
    own,
    pay,
    emitted: () => emit.mock.calls.map(([, options]) => (options as { code: string }).code),
    operatorWith: async (keyring: Keyring) =>
      new Operator(await world.connect({ keyring }), { signers: [testLog.genesis.operator] }),
    async opened(): Promise<string[]> {
      const { registry } = testLog.ledger
      const names = []
      for (const { name, keyset } of registry.namespaces()) {
        const secret = await secretOfVersion(own, registry, keyset, registry.activeEpoch(keyset)!).catch(errorCode)
        if (secret !== 'ERR_KEY_MISSING') names.push(name)
      }
      return names
    },
  }
}

test('setGrants() takes the key of a lost grant, and names a key that another grant still needs', async () => {
  const { operator, client, opened, pay } = await scene(reading('*'))
  const changed = await operator.setGrants(client, reading('audit'), { takeKeys: true })
  expect(await opened()).toEqual(['orders', 'audit'])
  expect(changed).toMatchObject({ rotated: [{ keyset: pay, keyEpoch: 2 }], lacking: [] })
  expect(codesOf(changed)).toEqual(expect.arrayContaining(['keyset-shared']))
  const again = await operator.setGrants(client, reading('audit'), { takeKeys: true })
  expect(again.rotated).toEqual([])
})

test('a key that setGrants() makes unasked outlives a temporary copy of the keyring', async () => {
  const { operatorWith, keyring, client, opened, pay, testLog } = await scene(reading('pay'))
  const changed = await (await operatorWith(new Keyring(keyring.entries))).setGrants(client, [])
  expect([await opened(), codesOf(changed)]).toEqual([[], []])
  await expect(secretOfVersion(keyring, testLog.ledger.registry, pay, 2)).resolves.toBeDefined()
})

test('setGrants() takes a key for which the client never had a grant only with takeKeys', async () => {
  const { operator, client, opened, pay, keyring, own, cluster, connect } = await scene([])
  const reader = await memberOf(own, cluster, (await connect()).random)
  await operator.rotateKey({ keyset: pay, readers: [keyring], members: (staying) => [...staying, reader], graceMs: 0 })
  expect(codesOf(await operator.setGrants(client, []))).toContain('reader-without-grant')
  expect(await opened()).toEqual(['pay'])
  // A restore leaves the successor of a stolen client in this state.
  expect(JSON.stringify(await operator.checkAccess())).toMatch(/clients grant \w+ --grant PATTERN.*keys rotate pay/)
  await operator.setGrants(client, [], { takeKeys: true })
  expect(await opened()).toEqual([])
})

const refusal = () => Promise.reject(new CipherlogError('ERR_SECRET', 'No room.'))
test.each([
  ['is no reader', () => new Keyring()],
  ['cannot save a key', ({ entries }: Keyring) => new Keyring(entries, { save: refusal })],
])(
  'an operator who %s gets an error after the change, and a reader finishes the job with the same call',
  async (_, keyringOf) => {
    const { operator, operatorWith, keyring, client, opened, pay, emitted } = await scene(reading('pay'))
    await expect((await operatorWith(keyringOf(keyring))).setGrants(client, [])).rejects.toMatchObject({
      code: 'ERR_KEYS_NOT_TAKEN',
      details: { grants: [], lacking: [pay] },
    })
    expect([await opened(), emitted()]).toEqual([['pay'], ['reader-without-grant']])
    expect(codesOf(await operator.checkAccess())).toContain('reader-without-grant')
    await operator.setGrants(client, [])
    expect([await opened(), await operator.checkAccess()]).toEqual([[], { warnings: [] }])
  },
)

test('setGrants() gives a key only with read, and one that opens more only with force', async () => {
  const { operatorWith, keyring, connect, client, opened, testLog } = await scene([])
  const operator = await operatorWith(keyring)
  await (await connect()).kv('pay').put('old', 1)
  expect(codesOf(await operator.setGrants(client, reading('pay')))).toEqual(['grant-without-key'])
  const { head } = testLog.ledger.registry
  await expect(operator.setGrants(client, reading('orders'), { read: true })).rejects.toThrow('also opens audit')
  await expect(operator.setGrants(client, reading('pay'), { read: 'false' as never })).rejects.toThrow(TypeError)
  expect([await opened(), testLog.ledger.registry.head]).toEqual([[], head])
  await operator.setGrants(client, reading('orders'), { add: true, read: true, force: true })
  expect(await opened()).toEqual(['orders', 'audit'])
  const { given } = await operator.setGrants(client, reading('pay'), { read: true })
  expect([await opened(), given]).toMatchObject([['pay'], [{ opensOlder: false, older: 'cipherlog keys rewrap pay' }]])
})

test('setGrants() advises an invitation for older vectors that only one other reader opens', async () => {
  const { operator, client, keyring, connect } = await scene([])
  await operator.ensureNamespace({ name: 'load', machine: 'vector', vector: { length: 2, maxAbs: 9, maxCount: 9 } })
  await (await connect({ keyring })).vector('load').add([1, 2])
  const { given, warnings } = await operator.setGrants(client, reading('load'), { read: true })
  expect(given).toMatchObject([{ opensOlder: false, older: undefined }])
  expect(warnings.find(({ code }) => code === 'older-data-closed')!.message).toContain('Only an invitation')
})

test('setGrants() refuses a misspelt option that would have kept a key or a grant, and changes nothing', async () => {
  const { operator, client, opened, testLog } = await scene(reading('pay'))
  const { head } = testLog.ledger.registry
  for (const options of [{ takekeys: false }, { Add: true }, { recoverabel: false }])
    await expect(operator.setGrants(client, [], options as never)).rejects.toThrow(TypeError)
  expect([await opened(), testLog.ledger.registry.head]).toEqual([['pay'], head])
})

test('a grant that returns without its key prints a warning, and both remedies in it work', async () => {
  const { operatorWith, keyring, client, opened, emitted } = await scene(reading('pay'))
  const operator = await operatorWith(keyring)
  await operator.setGrants(client, [])
  const { warnings } = await operator.setGrants(client, reading('pay'))
  expect([await opened(), emitted()]).toEqual([[], ['grant-without-key']])
  expect(warnings[0]!.message).toMatch(/ann may read pay again.*read: true.*takeKeys: false/)
  await operator.setGrants(client, reading('pay'), { read: true })
  expect(await opened()).toEqual(['pay'])
  await operator.setGrants(client, [], { takeKeys: false })
  expect(codesOf(await operator.setGrants(client, reading('pay')))).not.toContain('grant-without-key')
  expect(await opened()).toEqual(['pay'])
  await operator.setGrants(client, [])
  expect(codesOf(await operator.setGrants(client, reading('pay'), { read: true }))).not.toContain('grant-without-key')
})

test('nothing is printed about a key that the client never had, or lost while it kept its grant', async () => {
  const { pay, operatorWith, keyring, client, opened, emitted } = await scene(reading('pay'))
  const operator = await operatorWith(keyring)
  await operator.rotateKey({ keyset: pay, readers: [keyring], members: (staying) => staying.slice(0, 1) })
  await operator.setGrants(client, reading('pay', 'orders'))
  expect(await opened()).toEqual([])
  expect(emitted()).not.toContain('grant-without-key')
})

test('a draft takes the keys that its earlier calls have given', async () => {
  const { operator, client, opened, cluster, testLog } = await scene(reading('*'))
  const request = await operator.draft(async (draft) => {
    await draft.ensureNamespace({ name: 'plans', machine: 'kv' })
    await draft.setGrants(client, reading('pay'))
  })
  const [first] = await operator.submitSigned([
    signRequest(request, new Keyring([{ type: 'operator', cluster, ...testLog.genesis.operator }])),
  ])
  expect([await opened(), codesOf(first!)]).toEqual([['pay'], ['reader-without-client']])
})

test('a drafted destruction says that the secret stays', async () => {
  const { operatorWith, keyring, emitted } = await scene([])
  const operator = await operatorWith(keyring)
  // No namespace uses this key for sums, so nothing needs its old version.
  const { keyset } = await operator.createKeyset({ suite: 2, readers: [keyring], recoverable: false })
  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  await operator.submit({ type: 'endKeyVersion', keyset, keyEpoch: 1, to: keyEnds.retired })
  await operator.draft((draft) => draft.destroyKeyVersion({ keyset, keyEpoch: 1, readers: [keyring] }))
  expect(emitted()).toContain('secret-not-destroyed')
})

test('removeClient() revokes without a reader, names one who can finish, and takes the keys however often it is called', async () => {
  const { operator, operatorWith, client, opened, pay, cluster, keyring } = await scene(reading('pay'))
  await operator.invite(await requestToJoin(new Keyring(), cluster), { label: 'bea', grants: reading('pay') })
  const outsider = await operatorWith(new Keyring())
  await outsider.draft(async (draft) => expect((await draft.removeClient(client, 'left')).lacking).toEqual([pay]))
  await expect(outsider.removeClient(client, 'left')).rejects.toMatchObject({
    code: 'ERR_KEYS_NOT_TAKEN',
    message: expect.stringMatching(/ann is revoked.*key of pay.*keyring of .*bea/) as string,
    details: { lacking: [pay] },
  })
  for (const count of [1, 0]) {
    const { event, rotated } = await (await operatorWith(keyring)).removeClient(client, 'left')
    expect([event, rotated.length, await opened()]).toEqual([undefined, count, []])
  }
})

test.each(['removeClient', 'setGrants', 'rotateKey'] as const)(
  'after %s(), a writer that was connected seals nothing for the former reader',
  async (call) => {
    const { operator, client, own, connect, pay: keyset, keyring } = await scene(reading('pay'))
    const [writer, reader] = [await connect(), await connect({ keyring: own })]
    const write = (name: string) =>
      Promise.all([writer.kv('pay').put(name, 1), writer.kv('pay').put(`${name} of ada`, 1, { subject: 'ada' })])
    const read = (name: string) =>
      Promise.all(
        [name, `${name} of ada`].map((each) =>
          reader
            .kv('pay')
            .get(each)
            .then((found) => found?.value, errorCode),
        ),
      )
    await write('old')
    expect(await read('old')).toEqual([1, 1])
    expect(await operator.rotateKey({ keyset, readers: [keyring] })).toMatchObject({ graceMs: 60_000 })
    if (call === 'removeClient') await operator.removeClient(client, 'left')
    else if (call === 'setGrants') await operator.setGrants(client, [])
    else await operator.rotateKey({ keyset, readers: [keyring], members: (staying) => staying.slice(0, 1) })
    await write('new')
    expect(await read('new')).toEqual(['ERR_KEY_MISSING', 'ERR_KEY_MISSING'])
  },
)

test('an expired grant makes its key due, and the rotation leaves its reader out without a grace period', async () => {
  const { operator, client, opened, pay, keyring } = await scene(reading('pay'))
  const rotateDue = async () => (await operator.rotateDueKeys({ readers: [keyring] })).rotated
  expect(await rotateDue()).toEqual([])
  await operator.submit({ type: 'setGrants', client, grants: [{ ...reading('pay')[0]!, notAfter: 1 }] })
  expect(await rotateDue()).toMatchObject([{ keyset: pay, graceMs: 0 }])
  expect([await opened(), await rotateDue()]).toEqual([[], []])
})

test('an invitation or a new namespace opens more than a grant allows only with force', async () => {
  const { operator, cluster, testLog, pay: keyset, opened } = await scene(reading('pay'))
  const [request, { head }] = [await requestToJoin(new Keyring(), cluster), testLog.ledger.registry]
  const bonus = { name: 'bonus', machine: 'kv', keyset }
  await expect(operator.invite(request, { grants: reading('orders') })).rejects.toThrow('also opens audit')
  await expect(operator.ensureNamespace(bonus)).rejects.toThrow('would open bonus to ann')
  expect(testLog.ledger.registry.head).toEqual(head)
  expect((await operator.invite(request, { grants: reading('orders'), force: true })).keysets).toHaveLength(1)
  await operator.ensureNamespace(bonus, { force: true })
  expect(await opened()).toEqual(['pay', 'bonus'])
})

test('a version with live values is retired only with force, and its return names the reader who was invited without it', async () => {
  const { operator, cluster, connect, keyring, pay: keyset } = await scene(reading('pay'))
  await (await connect()).kv('pay').put('old', 1)
  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  await expect(operator.retireKeyVersion(keyset, 1)).rejects.toMatchObject({ code: 'ERR_KEY_NEEDED' })
  await operator.retireKeyVersion(keyset, 1, 'retired', { force: true })
  const request = await requestToJoin(new Keyring(), cluster)
  const { client, keysets } = await operator.invite(request, { grants: reading('pay') })
  expect(keysets).toEqual([{ keyset, keyEpochs: [2], retired: [1] }])
  await expect(operator.retireKeyVersion(keyset, 1, 'decryptOnly')).rejects.toMatchObject({
    code: 'ERR_KEYS_NOT_GIVEN',
    details: { lacking: [client] },
  })
  expect((await operator.invite(request, { grants: [] })).keysets).toEqual([{ keyset, keyEpochs: [1, 2] }])
})

test('removeClient() fails if a replica only claims that the client is revoked already', async () => {
  const { connect, testLog, client } = await scene([{ namespaces: 'pay', operations: ['put'] }])
  const propose = () => Promise.reject(new RefusedError('ERR_REGISTRY_REVOKED', 'The client is revoked already.'))
  const log = await connect({ dial: (...address) => ({ ...testLog.dial(...address), propose }) })
  const operator = new Operator(log, { signers: [testLog.genesis.operator] })
  await expect(operator.removeClient(client, 'left', { takeKeys: false })).rejects.toMatchObject({
    code: 'ERR_REGISTRY_REVOKED',
  })
})

test('removeReader() takes a key that one replica has not published', async () => {
  const { connect, testLog, operator, client, opened, pay, keyring, own, cluster } = await scene([])
  const old = await (await connect()).replicas.read((connection) => connection.checkpoint())
  let lagging: unknown
  const log = await connect({
    dial: (...address) => {
      lagging ??= address[0]
      return { ...testLog.dial(...address), ...(address[0] === lagging && { checkpoint: () => Promise.resolve(old) }) }
    },
  })
  const reader = await memberOf(own, cluster, log.random)
  await operator.rotateKey({ keyset: pay, readers: [keyring], members: (staying) => [...staying, reader], graceMs: 0 })
  expect(await opened()).toEqual(['pay'])
  await new Operator(log, { signers: [testLog.genesis.operator] }).removeReader(client)
  expect(await opened()).toEqual([])
})

test('an event that was built by hand warns of the key that it leaves, and a lasting difference is emitted once', async () => {
  const { operatorWith, keyring, client, emitted } = await scene(reading('pay'))
  const operator = await operatorWith(keyring)
  await operator.submit({ type: 'revokeClient', client, reason: 'left' })
  expect(emitted()).toEqual(['revoked-client-reads'])
  expect(codesOf(await operator.addClient({ grants: [] }))).toEqual(['revoked-client-reads'])
  expect(emitted()).toHaveLength(1)
})

test('removeReader() refuses an id that names nobody, and ends the grant that would bring new keys', async () => {
  const { operator, client, testLog } = await scene([
    ...reading('eu/*'),
    { namespaces: 'pay', operations: ['put', 'read'] },
  ])
  await expect(operator.removeReader(toHex(client) as never)).rejects.toThrow(TypeError)
  expect(await operator.removeReader(new Uint8Array(16)).catch(errorCode)).toBe('ERR_REGISTRY_UNKNOWN')
  await operator.removeReader(client)
  expect(testLog.ledger.registry.client(client)!.grants).toEqual([{ namespaces: 'pay', operations: ['put'] }])
})

test('each call that ends a right says so if the log does not know which reader the client is', async () => {
  const { operator, keyring } = await scene([])
  const other = new Keyring()
  const { client } = await operator.addClient({ grants: reading('crew'), keyring: other })
  const keyset = await operator.createKeyset({ suite: 1, readers: [keyring, other] })
  await operator.createNamespace({ name: 'crew', machine: 'kv', suite: 1, ...keyset })
  const results = [
    await operator.setGrants(client, []),
    await operator.removeReader(client),
    await operator.removeClient(client, 'left'),
  ]
  for (const { warnings } of results) expect(warnings[0]).toMatchObject({ code: 'keys-unknown', severity: 'warning' })
})

test('calls warn of an only copy until there is a kit, and of a shorter retention', async () => {
  const { operator, keyring, pay: keyset } = await scene([])
  const rotate = () => operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  const schedule = () => operator.setKeyRules(keyset, { rotateAfterEntries: 9 })
  const results = [
    await operator.setRetention('audit', 60_000),
    await operator.setRetention('audit', 90_000),
    await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0, recoverable: false }),
    await schedule(),
  ]
  expect(results.map(codesOf)).toEqual([['machine-needs-snapshot'], [], ['only-copy'], ['only-copy']])
  await operator.addRecoveryKit(new Keyring())
  expect([await rotate(), await schedule()].flatMap(codesOf)).toEqual([])
})

test("addRecoveryKit() refuses if another operator's vote is in the kit already, unless it is forced", async () => {
  const { operator, cluster } = await scene([])
  const kit = new Keyring()
  // The log of this test cannot publish a change of operators.
  await operator.draft(async (draft) => {
    await draft.setOperators({ threshold: 2, add: [requestToOperate(kit, cluster)] })
    await expect(draft.addRecoveryKit(kit)).rejects.toThrow('all their votes')
    await draft.addRecoveryKit(kit, { force: true })
  })
})

test("a request that removes an operator first revokes that operator's kit, and rotates without it", async () => {
  const { operator, cluster, testLog } = await scene([])
  await operator.addRecoveryKit(new Keyring())
  const change = { add: [requestToOperate(new Keyring(), cluster)], remove: testLog.ledger.registry.operators.keys }
  const request = await operator.draft((draft) => draft.setOperators(change))
  const rotation = ['addKeyVersion', 'activateKeyVersion']
  expect(openSigningRequest(request).events.map(({ operation }) => operation.type)).toEqual([
    'revokeClient',
    ...rotation,
    ...rotation,
    'setOperators',
  ])
})

test('each call that gives grants refuses an unknown operation', async () => {
  const { operator, client, cluster } = await scene([])
  const grants = [{ namespaces: 'pay', operations: ['write'] }]
  const request = await requestToJoin(new Keyring(), cluster)
  const calls = [
    () => operator.addClient({ grants }),
    () => operator.addClients([], { grants }),
    () => operator.invite(request, { grants }),
    () => operator.setGrants(client, grants),
  ]
  for (const call of calls) await expect(call()).rejects.toThrow('unknown operation')
})

test('an unknown limit at any depth is refused before anything is sent, and a remark gets a warning', async () => {
  const { operator, client, keyset, testLog } = await scene([])
  const grants = [{ ...reading('pay')[0]!, hours: 8 }]
  const extra = (fields: object) => fields as never
  const { head } = testLog.ledger.registry
  const calls = [
    () => operator.setGrants(client, grants),
    () => operator.invite('', { grants }),
    () => operator.addClients([], { grants }),
    () => operator.addClients([extra({ request: '', notAfter: 1 })], { grants: [] }),
    () => operator.submit({ type: 'setGrants', client, grants }),
    () => operator.build({ type: 'setRetention', namespace: 'pay', retention: extra({ days: 3 }) }),
    () => operator.createNamespace({ name: 'a', machine: 'kv', suite: 1, keyset, retention: extra({ ms: 1 }) }),
    () => operator.recoverOperators(extra({ treshold: 2 })),
    () => operator.setPlacement(extra({ maxMoves: 1 })),
    () => operator.setGrants(client, [], extra({ comment: 'x' })),
    () => operator.removeClient(client, 'left', extra({ comment: 'x' })),
  ]
  for (const call of calls) await expect(call()).rejects.toThrow('has no option')
  expect(testLog.ledger.registry.head).toEqual(head)
})
