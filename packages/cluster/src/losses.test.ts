import { Readable } from 'node:stream'
import { expect, test } from 'vitest'
import { findLosses } from './losses.ts'

const loss = { name: '0123456789ab', origin: 'log/0', positions: ['4.0'], isAccepted: false }

test.each([
  [204, []],
  [503, ['node 0a has not searched for copies again']],
])('a loss is checked only if its node has searched again (status %i)', async (status, unchecked) => {
  const backup = (_path: string, request?: { method: string }) =>
    Promise.resolve({
      status: request?.method === 'POST' ? status : 200,
      body: Readable.from([JSON.stringify({ uncheckedLeaves: 0, losses: [loss] })]),
    })
  const admin = {
    status: () => Promise.resolve({ peers: [{ peerId: '0a', peers: 'node', voter: true }] }),
    replicaAt: () => Promise.resolve({ backup }),
  }
  expect(await findLosses(admin as never, { onProgress: () => undefined })).toEqual({
    losses: [{ ...loss, nodes: ['0a'] }],
    unchecked,
  })
})
