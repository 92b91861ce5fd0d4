import { Keyring } from '@cipherlog/client'
import { testWorld } from '@cipherlog/client/test-world'
import { utf8ToString } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { Operator } from '@cipherlog/operator'
import { expect, onTestFinished, test, vi } from 'vitest'
import { feedStream } from './feed-stream.ts'

test('a feed retries the entry that failed, skips rejected entries, and announces one that is too large', async () => {
  const { operator, keyset, identity, connect } = await testWorld()
  await operator.createNamespace({ name: 'offsets', machine: 'kv', suite: suites.hpkeXwing, keyset })
  const log = await connect({ identity })
  onTestFinished(() => log.close())
  const orders = log.kv('orders')
  const first = await orders.put('a', Uint8Array.of(255))
  await expect(orders.put('a', 0, { ifAbsent: true })).rejects.toThrow()
  const second = await orders.put('b', 2)
  const large = await orders.put('c', 'x'.repeat(1000))

  const sent: [id: string, message: object][] = []
  const stop = new AbortController()
  const publish = async (id: string, data: Uint8Array): Promise<void> => {
    if (sent.push([id, JSON.parse(utf8ToString(data)) as object]) === 2) throw new Error('no answer')
    if (id === large.position) stop.abort()
  }
  const options = {
    namespace: 'orders',
    offsets: 'offsets',
    signal: stop.signal,
    onPublished: () => {},
    onWarning: () => expect.unreachable(),
  }
  const feed = () =>
    feedStream(log, { subject: 'out', identity: 'OUT', lastSequence: 0, dataBytesMax: 500, publish }, options)
  await expect(feed()).rejects.toThrow('no answer')
  await feed()
  expect(sent).toMatchObject([
    [first.position, { position: first.position, op: 'put', name: 'a', value: 'ff' }],
    [second.position, { value: 2 }],
    [second.position, { value: 2 }],
    [large.position, { problem: 'ERR_BRIDGE_MESSAGE' }],
  ])
  expect(sent[3]![1]).not.toHaveProperty('value')
})

test('a feed stops before an entry whose key it lacks, unless it may publish it without its value', async () => {
  const { testLog, operator, keyset, identity, connect } = await testWorld()
  const suite = suites.hpkeXwing
  await operator.createNamespace({ name: 'offsets', machine: 'kv', suite, keyset })
  const keyring = new Keyring()
  await using writer = await connect({ identity, keyring })
  const owner = new Operator(writer, { signers: [testLog.genesis.operator], onWarning: () => {} })
  const foreign = await owner.createKeyset({ suite, readers: [keyring] })
  await operator.createNamespace({ name: 'mails', machine: 'log', suite, keyset: foreign.keyset })
  const [ofLibrary, onWarning, stop] = [vi.fn(), vi.fn(), new AbortController()]
  await using log = await connect({ identity, onWarning: ofLibrary })
  const [first, second] = [await writer.log('mails').append(1), await writer.log('mails').append(2)]
  const publish = async (id: string): Promise<void> => void (id === second.position && stop.abort())
  const options = { namespace: 'mails', offsets: 'offsets', signal: stop.signal, onPublished: () => {}, onWarning }
  const publisher = { subject: 'out', identity: 'OUT', lastSequence: 0, dataBytesMax: 500, publish: vi.fn(publish) }
  await expect(feedStream(log, publisher, options)).rejects.toMatchObject({
    code: 'ERR_KEY_MISSING',
    details: { position: first.position },
  })
  const published = () => publisher.publish.mock.calls.map(([id]) => id)
  expect(published()).not.toContain(first.position)
  await feedStream(log, publisher, { ...options, skipUnreadable: true })
  expect(published().slice(-2)).toEqual([first.position, second.position])
  expect(onWarning).not.toHaveBeenCalled()
  expect(ofLibrary).not.toHaveBeenCalled()
})
