import { concatBytes } from '@cipherlog/core'
import { useScheduler } from '@cipherlog/testkit/scheduled'
import { expect, onTestFinished, test, vi } from 'vitest'
import { ManyLogs } from '../fixtures/many-logs.fixture.ts'
import { edgeAsOf } from './edge-as-of.ts'

useScheduler()

test('a replaced value whose slot has a wrong length asks for a repair, and is no fault of the node', async () => {
  const many = await ManyLogs.start(['r1'])
  onTestFinished(() => many.stop())
  await many.synced({ type: 'setRetention', namespace: 'orders', retention: { keepMs: 0 } })
  const writer = await many.writer()
  const { leaf } = await many.write(writer, 'twice')
  await many.write(writer, 'twice')
  const { trail, ledger } = await many.group()
  const body = await trail.readBody(leaf)
  vi.spyOn(trail, 'readBody').mockResolvedValueOnce(concatBytes(body, new Uint8Array(7)))
  const damaged = vi.spyOn(trail, 'damaged')
  await expect(edgeAsOf(trail, ledger, trail.size).readBody(leaf)).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
  expect(damaged).toHaveBeenCalledWith(leaf, expect.objectContaining({ code: 'ERR_DECODE_BODY' }))
})
