import { fromHex, toHex } from '@cipherlog/core'
import { checkedAttribution, decodeAnyContent, decodeContent, encodeContent } from '@cipherlog/value/content'
import { expect, onTestFinished, test } from 'vitest'
import { testGenesis } from '../fixtures/test-log.fixture.ts'
import { testWorld } from '../fixtures/test-world.fixture.ts'

test('a write without by and reason keeps its bytes, and one with either has five items', () => {
  expect(toHex(encodeContent('a', 1, undefined, undefined, checkedAttribution({ by: undefined })))).toBe('82616101')
  expect(toHex(encodeContent('a', 1, undefined, undefined, { by: 'b' }))).toBe('85616101f6f6a16262796162')
  const whole = { name: '', value: 1, partition: 'p', tags: { t: 'u' }, by: 'x'.repeat(1024), reason: 'r' }
  const content = encodeContent('', 1, 'p', whole.tags, checkedAttribution(whole))
  expect([decodeContent(content), decodeAnyContent(content)]).toStrictEqual([whole, whole])
})

test("a writer's field cannot pass for another part of the content", () => {
  expect(() => decodeContent(fromHex('85616101f6f6a1646e616d656162'))).toThrow(
    expect.objectContaining({ code: 'ERR_DECODE_CONTENT' }),
  )
})

test('older rules take no write with by or reason, and a connection notices the raise', async () => {
  const { connect, operator } = await testWorld(await testGenesis({ rulesVersion: 7 }))
  const log = await connect()
  onTestFinished(() => log.close())
  const [orders, by] = [log.kv('orders', { partition: 'p' }), 'staff-7']
  await orders.put('a', 0)
  await log.log('audit').append(0)
  const writes = [
    () => orders.put('a', 1, { by }),
    () => orders.update('a', () => 2, { reason: 'r' }),
    () => orders.delete('a', { by }),
    () => log.atomic([orders.toPut('b', 1), orders.toPut('a', 3, { by })]),
    () => log.transaction((tx) => tx.put(orders, 'a', 4), { by }),
    () => log.log('audit').append(1, { by }),
    () => log.log('audit', { partition: 'p' }).append(1, { by }),
  ]
  for (const write of [...writes, () => log.files('orders').put('f', new Uint8Array(1), { by })])
    await expect(write(), String(write)).rejects.toMatchObject({ code: 'ERR_POLICY_RULES' })
  expect((await log.read()).entries).toHaveLength(2)
  await operator.submit({ type: 'setRules', rulesVersion: 8 })
  for (const write of writes) await write()
})
