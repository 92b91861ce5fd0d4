import { Readable } from 'node:stream'
import { CipherlogError } from '@cipherlog/core'
import { expect, test, vi } from 'vitest'
import { findLosses, searchAccepted } from './losses.ts'

const loss = { name: '0123456789ab', origin: 'log/0', positions: ['4.0'], isAccepted: false }
const waiting = { onProgress: () => undefined }

interface Node {
  readonly losses: () => object[]
  /** @returns the status of the request to search again. */
  readonly search: () => number
}

function adminOf(nodes: Record<string, Node>): never {
  const replicaOf = ({ losses, search }: Node) => ({
    backup: (_path: string, request?: { method: string }) =>
      Promise.resolve({
        status: request?.method === 'POST' ? search() : 200,
        body: Readable.from([JSON.stringify({ uncheckedLeaves: 0, losses: losses() })]),
      }),
  })
  const peers = Object.keys(nodes).map((peerId) => ({ peerId, peers: peerId, voter: true }))
  return {
    status: () => Promise.resolve({ peers }),
    replicaAt: (address: string) => Promise.resolve(replicaOf(nodes[address]!)),
  } as never
}

test.each([
  [204, false, []],
  [503, false, ['node 0a has not searched for copies again']],
  [404, true, []],
])(
  'an open loss is checked only if its node has searched again (status %i, accepted: %s)',
  async (status, isAccepted, unchecked) => {
    const admin = adminOf({
      '0a': { losses: () => [{ ...loss, isAccepted }], search: () => status },
      '0b': { losses: () => [], search: () => 204 },
    })
    expect(await findLosses(admin, waiting)).toEqual({ losses: [{ ...loss, isAccepted, nodes: ['0a'] }], unchecked })
  },
)

test('every node takes an accepted loss back, also one that searched before the copy appeared', async () => {
  const has = { first: false, seeded: false, other: true }
  const nodeOf = (name: keyof typeof has, finds: () => boolean): Node => ({
    losses: () => (has[name] ? [] : [{ ...loss, isAccepted: true }]),
    search: () => ((has[name] = finds()), 204),
  })
  await searchAccepted(
    adminOf({
      '0a': nodeOf('first', () => has.seeded),
      '0b': nodeOf('seeded', () => true),
      '0c': nodeOf('other', () => true),
    }),
    waiting,
  )
  expect(has).toEqual({ first: true, seeded: true, other: true })
})

test('a node that fails during the request for a search is reported', async () => {
  const search = (): number => {
    throw new CipherlogError('ERR_UNAVAILABLE', 'The connection is closed.')
  }
  const { unchecked } = await findLosses(adminOf({ '0a': { losses: () => [loss], search } }), waiting)
  expect(unchecked).toEqual(['node 0a has not searched for copies again'])
})

test('an accepted loss that all nodes report is not searched for', async () => {
  const node = { losses: () => [{ ...loss, isAccepted: true }], search: vi.fn(() => 204) }
  await findLosses(adminOf({ '0a': node, '0b': node }), waiting)
  expect(node.search).not.toHaveBeenCalled()
})

test('without an accepted loss, the end of a restore waits for no search', async () => {
  const search = vi.fn(() => 204)
  await searchAccepted(adminOf({ '0a': { losses: () => [loss], search } }), waiting)
  expect(search).not.toHaveBeenCalled()
})
