/** A client loses its rights before each event of a call that gives it keys. Its keyring decides whether it can decrypt. */
import { errorCode } from '@cipherlog/core'
import { suites, type Grant } from '@cipherlog/format'
import { describe, expect, test } from 'vitest'
import { testWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { secretOfVersion } from '../../../../packages/client/src/keys/key-shares.ts'
import { Keyring } from '../../../../packages/client/src/keys/keyring.ts'
import { acceptInvitation, requestToJoin } from '../../../../packages/operator/src/invitation.ts'
import { Operator } from '../../../../packages/operator/src/operator.ts'

const reading = (...names: string[]): Grant[] => names.map((namespaces) => ({ namespaces, operations: ['read'] }))

async function scene() {
  const world = await testWorld()
  const { operator, testLog, keyring } = world
  const { keyset: pay } = await operator.ensureNamespace({ name: 'pay', machine: 'log' })
  const own = new Keyring()
  const request = await requestToJoin(own, testLog.trustPolicy.cluster)
  const { client, invitation } = await operator.invite(request, { grants: reading('new/*') })
  await acceptInvitation(own, invitation)
  const operatorWith = async (held: Keyring) =>
    new Operator(await world.connect({ keyring: held }), {
      signers: [testLog.genesis.operator],
      onWarning: () => undefined,
    })
  return {
    ...world,
    pay,
    own,
    request,
    client,
    operator: await operatorWith(keyring),
    other: await operatorWith(new Keyring(keyring.entries)),
    reader: testLog.ledger.registry.client(client)!.reader!,
    /** Lets `first` overtake the proposal with this number. */
    before(number: number, first: () => Promise<unknown>): void {
      let count = 0
      testLog.intercept = async ({ method }, answer) => {
        if (method === 'propose' && ++count === number) await first()
        return answer()
      }
    },
    /** The labels or namespaces of the keysets whose active version the client opens. */
    async opened(): Promise<string[]> {
      const { registry } = testLog.ledger
      const names = []
      for (const { id, label } of registry.keysets()) {
        const secret = await secretOfVersion(own, registry, id, registry.activeEpoch(id)!).catch(errorCode)
        const namespace = registry.namespaces().find(({ keyset }) => registry.keyset(keyset)!.id === id)
        if (secret !== 'ERR_KEY_MISSING') names.push(namespace?.name ?? label!)
      }
      return names
    },
  }
}

type Scene = Awaited<ReturnType<typeof scene>>

const removal = ({ other, client }: Scene) => other.removeClient(client, 'left')
const withdrawal = ({ other, client }: Scene) => other.setGrants(client, [], { takeKeys: true })

describe.each([
  { loss: 'is removed', take: removal, code: 'ERR_REGISTRY_REVOKED' },
  { loss: 'loses its grants', take: withdrawal, code: undefined },
])('a client that $loss gets no key', ({ take, code }) => {
  test.each([2, 3, 4, 5])('from setGrants(), before its event %i', async (number) => {
    const at = await scene()
    at.before(number, () => take(at))
    const outcome = await at.operator
      .setGrants(at.client, reading('orders', 'audit', 'pay'), { read: true })
      .then(({ given }) => given, errorCode)
    expect([outcome, await at.opened()]).toEqual([code ?? [], []])
  })

  test.each([2, 3])('from invite(), before its event %i', async (number) => {
    const at = await scene()
    at.before(number, () => take(at))
    const outcome = await at.operator
      .invite(at.request, { grants: reading('orders', 'audit', 'pay') })
      .then(({ invitation }) => acceptInvitation(at.own, invitation).then(() => undefined), errorCode)
    expect([outcome, await at.opened()]).toEqual([code, []])
  })

  test.each([1, 2, 3])('from ensureNamespace(), before its event %i', async (number) => {
    const at = await scene()
    at.before(number, () => take(at))
    await at.operator.ensureNamespace({ name: 'new/notes', machine: 'kv' })
    expect(await at.opened()).toEqual([])
    await (await at.connect()).kv('new/notes').put('a', 1)
    expect(await (await at.connect()).kv('new/notes').get('a')).toMatchObject({ value: 1 })
  })
})

test.each([1, 2])('a client that is removed before event %i of createKeyset() gets no key', async (number) => {
  const at = await scene()
  at.before(number, () => removal(at))
  const readers = [at.keyring]
  await at.operator.createKeyset({ suite: suites.elgamalBjj, readers, members: [at.reader], label: 'sums' })
  expect(await at.opened()).toEqual([])
})

test.each([1, 2])('a client that is removed before event %i of rotateKey() gets no key', async (number) => {
  const at = await scene()
  const members = [...at.testLog.ledger.registry.keyset(at.pay)!.readers.values(), at.reader]
  at.before(number, () => removal(at))
  await at.operator.rotateKey({ keyset: at.pay, readers: [at.keyring], members, graceMs: 0 })
  expect(await at.opened()).toEqual([])
})

test('a drafted invitation has the keys of a client that exists only in the draft', async () => {
  const { operator, testLog, pay } = await scene()
  const request = await requestToJoin(new Keyring(), testLog.trustPolicy.cluster)
  await operator.draft(async (drafting) => {
    const { keysets } = await drafting.invite(request, { grants: reading('pay') })
    expect(keysets).toEqual([{ keyset: pay, keyEpochs: [1] }])
  })
})

test('a version that an interrupted call has left pending is not activated for a removed client', async () => {
  const at = await scene()
  const stop = new AbortController()
  at.before(2, () => Promise.resolve(stop.abort()))
  await expect(at.operator.setGrants(at.client, reading('pay'), { read: true, signal: stop.signal })).rejects.toThrow(
    /./,
  )
  await expect.poll(() => at.testLog.ledger.registry.keyset(at.pay)!.versions.size).toBe(2)
  await removal(at)
  await expect(
    at.operator.activateKeyVersion({ keyset: at.pay, keyEpoch: 2, readers: [at.keyring], graceMs: 0 }),
  ).rejects.toMatchObject({ code: 'ERR_REGISTRY_KEY_STATE' })
  expect(await at.opened()).toEqual([])
})
