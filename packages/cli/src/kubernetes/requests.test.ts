import { ordinalAt, peersOf } from '@cipherlog/cluster/helm/release'
import { toHex } from '@cipherlog/core'
import { roles } from '@cipherlog/format'
import { possessionOf } from '@cipherlog/registry'
import { cosignerMemberOf, generateNodeKeys } from '@cipherlog/server'
import { describe, expect, test } from 'vitest'
import { changesFor, type ListedNode, type Request } from './requests.ts'

const release = { context: 'test', namespace: 'data', name: 'ledger' }
const cluster = new Uint8Array(32)
const [old, fresh] = [generateNodeKeys(), generateNodeKeys()]

function request(ordinal: number, keys = fresh, isWaiting = keys !== old, zone = 'fra'): Request {
  const pod = { ordinal, name: `ledger-${ordinal}`, isWaiting, zone }
  return { pod, member: cosignerMemberOf(keys), answerPossession: possessionOf(keys.answer, roles.answer, cluster) }
}

/** The log lists `old`, which runs in pod 0. */
function changes(requests: Request[], state: ListedNode['state'] = 'member') {
  const listed = [{ member: cosignerMemberOf(old), zone: 'fra', state }]
  const peers = [{ peerId: toHex(old.peerId), peers: peersOf(release, 0) }]
  return changesFor(release, requests, { cluster, listed, peers }).map(({ pod, kind, replaces }) => [
    pod.name,
    kind,
    replaces,
  ])
}

describe('changesFor()', () => {
  test('adds a new pod, and leaves a member alone', () => {
    expect(changes([request(0, old), request(1)])).toEqual([['ledger-1', 'add', undefined]])
  })

  test('continues an interrupted change, and offers a changed zone', () => {
    expect(changes([request(0, old)], 'joining')).toEqual([['ledger-0', 'add', undefined]])
    expect(changes([request(0, old, false, 'ams')])).toEqual([['ledger-0', 'zone', undefined]])
  })

  test('names the member that a pod with a new volume replaces', () => {
    expect(changes([request(0)])).toEqual([['ledger-0', 'add', toHex(old.peerId)]])
  })

  test.each<[string, Request[], ListedNode['state']?]>([
    ['does not prove', [{ ...request(1), answerPossession: new Uint8Array(64) }]],
    ['claims to be a later incarnation', [request(1, generateNodeKeys(undefined, { replaces: old.peerId }))]],
    ['has the id or a key of another node', [request(1, { ...fresh, tls: old.tls })]],
    ['has the id or a key of another node', [request(1), request(2)]],
    ['but other keys', [request(0, { ...fresh, peerId: old.peerId })]],
    ['which runs elsewhere', [request(1, old)]],
    ['which was removed', [request(0, old)], 'removed'],
    ['without its data', [request(0, old, true)]],
  ])('refuses a request: %s', (problem, requests, state) => {
    expect(() => changes(requests, state)).toThrow(problem)
  })
})

test('ordinalAt() accepts only the pods of its own release', () => {
  expect(ordinalAt(release, 'ledger-12.ledger.data.svc:7543')).toBe(12)
  const others = ['ledger-1.ledger.other.svc', 'other-1.ledger.data.svc', 'ledger-01.ledger.data.svc', '10.0.0.1:7543']
  expect(others.map((address) => ordinalAt(release, address))).toEqual(others.map(() => undefined))
})
