import type { Cipherlog } from '@cipherlog/client'
import { testGenesis } from '@cipherlog/client/test-log'
import { testWorld, type TestWorld } from '@cipherlog/client/test-world'
import { systemRandom, toHex } from '@cipherlog/core'
import { generateSigningKey } from '@cipherlog/crypto/signature'
import { roles } from '@cipherlog/format'
import { possessionOf } from '@cipherlog/registry'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { listNodes } from './nodes.ts'

let world: TestWorld
let log: Cipherlog
beforeEach(async () => {
  world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  log = await world.connect()
})
afterEach(() => log.close())

test('operators list nodes for groups, set their zones, and retire them', async () => {
  const { operator } = world
  const [first] = log.view.signers.members
  const peerId = new Uint8Array(16).fill(7)
  const [tlsKey, logKey, cosignerKey] = [1, 2, 3].map(() => generateSigningKey(systemRandom).publicKey) as [
    Uint8Array,
    Uint8Array,
    Uint8Array,
  ]
  const answer = generateSigningKey(systemRandom)
  const member = { peerId, tlsKey, logKey, cosignerKey, answerKey: answer.publicKey }
  const answerPossession = possessionOf(answer.secretKey, roles.answer, log.cluster)
  await expect(operator.setZone(peerId, 'north')).rejects.toMatchObject({ code: 'ERR_REGISTRY_UNKNOWN' })

  await operator.addNode({ member, answerPossession, zone: '' })
  await operator.setZone(peerId, 'north')
  await operator.setZone(first!.peerId, 'south')
  await operator.retireNode(peerId)
  await expect(operator.setZone(peerId, 'south')).rejects.toMatchObject({ code: 'ERR_REGISTRY_ID_USED' })
  const nodes = await listNodes(log)
  expect(nodes[0]).toEqual({
    peerId: toHex(first!.peerId),
    zone: 'south',
    isCosigner: true,
    isRetired: false,
    groups: [],
  })
  expect(nodes.at(-1)).toEqual({
    peerId: toHex(peerId),
    zone: 'north',
    isCosigner: false,
    isRetired: true,
    groups: [],
  })
})
