import { create } from '@bufbuild/protobuf'
import { StatusResponseSchema } from '@cipherlog/api'
import { expect, test } from 'vitest'
import { checkedAfter, hasLeft, type Checked, type WatchedNode } from './cluster-watch.ts'
import { NodeClient, originOf } from './node-client.ts'

const addressOf = (name: string): string => `https://${name}:7443`

function nodeOf(name: string, answer: WatchedNode['answer'], peers: readonly string[]): WatchedNode {
  const named = peers.map((peer) => ({ peerId: peer, apiAddress: addressOf(peer), connected: false }))
  return {
    client: new NodeClient(addressOf(name)),
    answer,
    answeredAt: 0,
    checked: undefined,
    status: create(StatusResponseSchema, { peerId: name, peers: named }),
    findings: [],
    metrics: new Map(),
  }
}

test('a silent node counts as removed once no other node lists it', () => {
  const silent = nodeOf('c', 'silent', ['a', 'b'])
  const here = (...peers: string[]) => [nodeOf('a', 'here', ['b']), nodeOf('b', 'here', peers), silent]
  expect(hasLeft(silent, here('a'))).toBe(true)
  expect(hasLeft(silent, here('a', 'c'))).toBe(false)
  expect(hasLeft(silent, [nodeOf('a', 'silent', []), silent])).toBe(false)
  expect(hasLeft(nodeOf('c', 'here', []), here('a'))).toBe(false)
})

test('a checkpoint that fails verification is marked as unchecked, although an earlier one was verified', () => {
  const [old, newer] = [{ checkpoint: { size: 1 } }, { checkpoint: { size: 2 } }] as unknown as Checked[]
  const failed = { status: 'rejected', reason: new Error('The node lacks the file tile/0/000.') } as const
  const before = checkedAfter({ checked: undefined }, { status: 'fulfilled', value: old }, 10)
  expect(before).toEqual({ checked: old, uncheckedSince: undefined })
  const after = checkedAfter(before, failed, 20)
  expect(checkedAfter(after, failed, 30)).toEqual({ checked: old, uncheckedSince: 20 })
  expect(checkedAfter(after, { status: 'fulfilled', value: newer }, 40)).toEqual({
    checked: newer,
    uncheckedSince: undefined,
  })
})

test.each([
  ['https://bern:7443/trail/', 'https://bern:7443'],
  ['bern:7443', undefined],
  ['javascript:alert(1)', undefined],
  ['', undefined],
])('the address %j is of %s', (address, origin) => {
  expect(originOf(address)).toBe(origin)
})
