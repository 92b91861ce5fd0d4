import { Keyring } from '@cipherlog/client'
import { testGenesis } from '@cipherlog/client/test-log'
import { everything, testWorld, type TestWorld } from '@cipherlog/client/test-world'
import { systemRandom } from '@cipherlog/core'
import { beforeAll, expect, test } from 'vitest'
import type { ListedClient } from './client-list.ts'
import { acceptInvitation, requestToJoin } from './invitation.ts'

let world: TestWorld
beforeAll(async () => void (world = await testWorld(await testGenesis())))

const grants = [everything]
const listed = (label: string) => ({ label, client: systemRandom.bytes(16), secretKey: systemRandom.bytes(32) })
const outcomes = async (list: readonly ListedClient[]) =>
  (await world.operator.addClients(list, { grants })).map(({ outcome }) => outcome)
const labels = async () => (await world.connect()).view.current.registry.clients().flatMap(({ label }) => label ?? [])

test('an interrupted client list can be sent again without duplicates, and a revoked client stays revoked', async () => {
  const list = Array.from({ length: 270 }, (_, i) => listed(`voter ${i}`))
  const stop = new AbortController()
  const first = world.operator.addClients(list, {
    grants,
    signal: stop.signal,
    onProgress: ({ step, done }) => void (step === 'add' && done === 5 && stop.abort()),
  })
  await expect(first).rejects.toMatchObject({ code: 'ERR_OUTCOME_UNKNOWN' })
  expect((await outcomes(list)).slice(5)).toEqual(Array(265).fill('added'))
  await world.operator.submit({ type: 'revokeClient', client: list[0]!.client, reason: 'has left' })
  expect(await outcomes(list)).toEqual(['revoked', ...Array<string>(269).fill('present')])
  expect((await labels()).filter((label) => label.startsWith('voter'))).toEqual(list.map(({ label }) => label))
})

test('two concurrent lists are both added', async () => {
  const lists = ['left', 'right'].map((side) => [1, 2, 3].map((i) => listed(`${side} ${i}`)))
  await Promise.all(lists.map(outcomes))
  expect(await labels()).toEqual(expect.arrayContaining(lists.flat().map(({ label }) => label)))
})

test('a request gets a working invitation, unless its client is revoked', async () => {
  const keyring = new Keyring()
  const list = [{ request: await requestToJoin(keyring, world.testLog.trustPolicy.cluster) }]
  const { client, invitation } = (await world.operator.addClients(list, { grants }))[0]!
  await acceptInvitation(keyring, invitation!)
  await (await world.connect({ keyring })).kv('orders').put('hers', 1)
  expect((await (await world.connect()).kv('orders').get('hers'))?.value).toBe(1)
  await world.operator.submit({ type: 'revokeClient', client, reason: 'has left' })
  expect(await world.operator.addClients(list, { grants })).toEqual([{ client, outcome: 'revoked' }])
})

test('a fault in the last entry is reported before the first is sent', async () => {
  const [good, known] = [listed('good'), listed('known')]
  await world.operator.addClients([known], { grants: [{ namespaces: 'orders', operations: ['put'] }] })
  const faults: Record<string, ListedClient> = {
    'same label': listed('good'),
    'same key': { ...listed('other'), secretKey: good.secretKey },
    'another key': listed('known'),
    'another label': { ...known, label: 'other' },
    'other grants': known,
    '64 bytes': listed('é'.repeat(33)),
    'control character': listed('good\0'),
    'invalid request': { request: 'cipherlog-request:AAAA' },
    'another cluster': { request: await requestToJoin(new Keyring(), new Uint8Array(32)) },
  }
  for (const [message, last] of Object.entries(faults)) await expect(outcomes([good, last])).rejects.toThrow(message)
  expect(await labels()).not.toContain('good')
})

test('another spelling of a label gets no second client, and another letter does', async () => {
  const first = listed('Zoë Sik')
  await outcomes([first])
  for (const label of ['ZOË SIK', 'Zoe\u0308 Sik', 'Zo\u00adë\u200e Sik', ' Zoë\u00a0 Sik', 'Ｚoë Sik']) {
    await expect(outcomes([listed(label)])).rejects.toThrow('another key')
    await expect(outcomes([first, listed(label)])).rejects.toThrow('same label')
    expect(await outcomes([{ ...first, label }])).toEqual(['present'])
  }
  expect(await outcomes([listed('Zoe Sik'), listed('Zoë Sık')])).toEqual(['added', 'added'])
})
