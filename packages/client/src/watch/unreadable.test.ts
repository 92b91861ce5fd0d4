import { keyEnds } from '@cipherlog/format/key-rules'
import { expect, test } from 'vitest'
import { testWorld } from '../fixtures/test-world.fixture.ts'
import { Keyring } from '../keys/keyring.ts'

test('an export lists an event whose key is destroyed, but only for a client that has every later key', async () => {
  const { testLog, operator, keyring, keyset, ...world } = await testWorld(undefined, { recoverable: false })
  const writer = await world.connect()
  const { position } = await writer.log('audit').append('old')
  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  const until = (testLog.clock.time += 1000)
  const exported = async (skipUnreadable: boolean, keeps: (type: string) => boolean) => {
    const entries = keyring.entries.filter(({ type }) => type !== 'contentKey' && keeps(type))
    const events = (await world.connect({ keyring: new Keyring(entries) })).log('audit')
    const lines: unknown[] = []
    for await (const line of events.exportWithProof({ allPartitions: true, until, skipUnreadable }))
      lines.push(JSON.parse(line))
    return lines
  }
  const lacksKey = { code: 'ERR_EXPORT_INCOMPLETE' }
  await operator.submit({ type: 'endKeyVersion', keyset, keyEpoch: 1, to: keyEnds.retired })
  await expect(exported(true, () => true)).rejects.toMatchObject(lacksKey)

  await operator.submit({ type: 'endKeyVersion', keyset, keyEpoch: 1, to: keyEnds.destroyed })
  await expect(exported(false, () => true)).rejects.toThrow('its key is destroyed')
  expect(await exported(true, () => true)).toMatchObject([{}, { position, unreadable: true }, { unreadable: 1 }])
  await expect(exported(true, (type) => type === 'nameKey')).rejects.toMatchObject(lacksKey)
})
