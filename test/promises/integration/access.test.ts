/** The registry says who can open new values and why, and the keyrings agree. */
import { Keyring } from '@cipherlog/client'
import {
  acceptInvitation,
  openSigningRequest,
  readersFor,
  requestToJoin,
  requestToOperate,
  secretOfVersion,
} from '@cipherlog/operator'
import { errorCode, toHex } from '@cipherlog/core'
import { suites, type Grant } from '@cipherlog/format'
import { accessOf, describeReason, differencesOf } from '@cipherlog/registry/access'
import { expect, onTestFinished, test } from 'vitest'
import { newOperators } from '../../../packages/operator/src/operators.ts'
import { testWorld } from '../../../packages/client/src/fixtures/test-world.fixture.ts'

const dayMs = 86_400_000
const reading = (namespaces: string, more: object = {}): Grant => ({ namespaces, operations: ['read'], ...more })

/** `orders` and `audit` share a keyset, whose first reader has no client. */
async function scene() {
  const world = await testWorld()
  const { operator, keyset } = world
  const log = await world.connect()
  onTestFinished(() => log.close())
  const keyrings = new Map<string, Keyring>()
  // A client's registry lacks the times of events.
  const registry = async () => (await log.view.refresh()).registry
  return {
    ...world,
    log,
    keyrings,
    registry,
    async invite(label: string, ...grants: Grant[]) {
      const keyring = new Keyring()
      const invited = await operator.invite(await requestToJoin(keyring, log.cluster), { label, grants, force: true })
      await acceptInvitation(keyring, invited.invitation)
      keyrings.set(label, keyring)
      return invited
    },
    /** By label. It also compares them with the keyrings that have the active version. */
    async openers(namespace: string, logTime = log.clock.now()): Promise<Record<string, string>> {
      const now = await registry()
      const named = accessOf(now, logTime)
        .find((each) => each.namespace === namespace)!
        .openers.filter(({ client }) => client !== undefined)
      for (const [label, keyring] of keyrings) {
        const outcome = await secretOfVersion(keyring, now, keyset, now.activeEpoch(keyset)!).then(
          () => 'has',
          errorCode,
        )
        const isNamed = named.some(({ client, graceUntilMax }) => client!.label === label && !graceUntilMax)
        expect([label, outcome]).toEqual([label, isNamed ? 'has' : 'ERR_KEY_MISSING'])
      }
      return Object.fromEntries(named.map((opener) => [opener.client!.label!, describeReason(opener)]))
    },
    async differences(logTime = log.clock.now()): Promise<string[]> {
      return differencesOf(await registry(), logTime)
        .filter(({ client }) => client !== undefined)
        .map(({ code, namespaces }) => `${code}: ${namespaces.join()}`)
    },
  }
}

test('a reader of one namespace opens the others of its keyset, and a companion follows its namespace', async () => {
  const { invite, openers, differences, operator } = await scene()
  await invite('ann', reading('orders'))
  await operator.submit({ type: 'setIndexes', namespace: 'orders', replaces: 0 })
  expect(await openers('orders')).toEqual({ ann: 'reader' })
  expect(await openers('orders.indexes')).toEqual({ ann: 'reader' })
  expect(await openers('audit')).toEqual({ ann: 'shared keyset, no grant' })
  expect(await differences()).toEqual(['keyset-shared: audit'])
})

test('a reader whose grant has expired keeps its key, and gets no key for a further namespace', async () => {
  const { invite, openers, differences, registry, log, operator } = await scene()
  const notAfter = log.clock.now() + dayMs
  const { client } = await invite('ann', reading('*', { notAfter }))
  expect(await differences(notAfter)).toEqual([])
  expect(readersFor(await registry(), 'later', notAfter)).toHaveLength(1)
  expect(await openers('orders', notAfter + 1)).toEqual({ ann: 'reader, no grant' })
  expect(await differences(notAfter + 1)).toEqual(['reader-without-grant: orders,audit'])
  expect(readersFor(await registry(), 'later', notAfter + 1)).toEqual([])

  await operator.setGrants(client, [reading('*', { notAfter: 1 })])
  expect(readersFor(await registry(), 'later')).toEqual([])
  expect((await invite('bob', reading('*', { notAfter: 1 }))).keysets).toEqual([])
})

test('a revoked reader is named until a rotation, and then until its grace period has ended', async () => {
  const { invite, openers, differences, operator, keyring, keyset, log } = await scene()
  const { client } = await invite('ann', reading('*'))
  await operator.submit({ type: 'revokeClient', client, reason: 'has left' })
  expect(await openers('audit')).toEqual({ ann: 'reader, revoked' })
  expect(await differences()).toEqual(['revoked-client-reads: orders,audit'])

  await operator.rotateKey({ keyset, readers: [keyring], graceMs: dayMs })
  expect((await openers('audit'))['ann']).toMatch(/^reader, revoked, until /)
  expect(await differences()).toEqual(['reader-in-grace: orders,audit'])
  expect(await openers('audit', log.clock.now() + 2 * dayMs)).toEqual({})

  expect((await operator.removeReader(client)).rotated).toHaveLength(1)
  expect(await openers('audit')).toEqual({})
})

test('a pending version neither adds nor removes a reader', async () => {
  const { invite, openers, operator, keyring, keyset, log, testLog } = await scene()
  await invite('ann', reading('*'))
  const members = [(await log.view.refresh()).registry.keyset(keyset)!.members[0]!]
  const request = await operator.draft((each) => each.rotateKey({ keyset, readers: [keyring], members, graceMs: 0 }))
  const [adding, activating] = openSigningRequest(request).events
  await operator.submit(adding!.operation)
  expect(testLog.ledger.registry.keyState(keyset, 2, 0)).toBe('pending')
  expect(await openers('orders')).toEqual({ ann: 'reader' })
  await operator.submit(activating!.operation)
  expect(await openers('orders')).toEqual({})
})

test('a kit is named as such, and is a difference once it holds no key of a current operator', async () => {
  const { openers, differences, operator, keyrings, registry, log } = await scene()
  const kit = new Keyring()
  const { client } = await operator.addRecoveryKit(kit)
  const label = `kit-${toHex(client).slice(0, 8)}`
  keyrings.set(label, kit)
  expect(await openers('orders')).toEqual({ [label]: 'recovery kit' })
  expect(await differences()).toEqual([])

  // The log of this test cannot publish a change of operators.
  const changed = (await registry()).copy()
  const change = { add: [requestToOperate(new Keyring(), log.cluster)], remove: [...changed.operators.keys] }
  changed.preview(await operator.build({ type: 'setOperators', ...newOperators(changed, change) }))
  expect(differencesOf(changed, log.clock.now())).toMatchObject([
    { code: 'kit-of-former-operator', severity: 'warning', client, namespaces: ['orders', 'audit'] },
  ])
})

test('a reader that may read a new namespace and lacks its key is named, but a writer without reader keys is not', async () => {
  const { invite, differences, operator, keyring } = await scene()
  await invite('ann', reading('*'))
  await operator.addClient({ grants: [reading('*')] })
  const suite = suites.hpkeXwing
  const { keyset } = await operator.createKeyset({ suite, readers: [keyring] })
  await operator.createNamespace({ name: 'files', machine: 'kv', suite, keyset })
  expect(await differences()).toEqual(['grant-without-key: files'])
})

test('two readers who are removed at the same time both stay out', async () => {
  const { invite, openers, operator } = await scene()
  const invited = [await invite('ann', reading('*')), await invite('bob', reading('*'))]
  await invite('cy', reading('*'))
  await Promise.all(invited.map(({ client }) => operator.removeReader(client)))
  expect(await openers('orders')).toEqual({ cy: 'reader' })
})
