/** Readers whom no client names are listed, and a rotation can leave one of them out. */
import { toHex } from '@cipherlog/core'
import { Keyring } from '@cipherlog/client'
import { suites } from '@cipherlog/format'
import { accessOf } from '@cipherlog/registry/access'
import { expect, test } from 'vitest'
import { membersWithout } from '../../../packages/cli/src/arguments/keysets.ts'
import { requestToJoin } from '../../../packages/operator/src/invitation.ts'
import { memberOf } from '../../../packages/operator/src/reader-keys.ts'
import { testWorld } from '../../../packages/client/src/fixtures/test-world.fixture.ts'

test('a reader without a client is listed, and leaves a keyset together with revoked clients', async () => {
  const { operator, keyring, connect, testLog } = await testWorld()
  const log = await connect()
  const memberIn = (each: Keyring) => memberOf(each, log.cluster, log.random)
  const [own, stranger] = [await memberIn(keyring), await memberIn(new Keyring())]
  const suite = suites.hpkeXwing
  const { keyset } = await operator.createKeyset({ suite, readers: [keyring], members: [stranger] })
  await operator.createNamespace({ name: 'files', machine: 'kv', suite, keyset })
  const grants = [{ namespaces: 'files', operations: ['read'] }]
  const [staying, leaving] = [new Keyring(), new Keyring()]
  await operator.invite(await requestToJoin(staying, log.cluster), { grants })
  const { client } = await operator.invite(await requestToJoin(leaving, log.cluster), { grants })
  await operator.submit({ type: 'revokeClient', client, reason: 'has left' })
  const others = () =>
    accessOf(testLog.ledger.registry, Date.now()).flatMap(({ namespace, openers }) =>
      openers
        .filter(({ client, reader }) => client === undefined && reader !== toHex(own.signingKey))
        .map(({ reader }) => ({ reader, namespace })),
    )
  expect(others()).toEqual([{ reader: toHex(stranger.signingKey), namespace: 'files' }])

  await log.view.refresh()
  expect(() => membersWithout(log, keyset, toHex(own.signingKey))).toThrow('Only another reader can remove it')
  const members = membersWithout(log, keyset, toHex(stranger.signingKey))
  await operator.rotateKey({ keyset, readers: [keyring], members, graceMs: 0 })
  expect([...testLog.ledger.registry.keyset(keyset)!.readers.values()]).toEqual([own, await memberIn(staying)])
  expect(others()).toEqual([])
  await log.close()
})
