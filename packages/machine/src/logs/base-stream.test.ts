import { encode } from '@cipherlog/core'
import type { SnapshotPair } from '@cipherlog/format'
import { storedSuccessors, type StoredSuccessor } from '@cipherlog/format/group-state'
import { expect, test } from 'vitest'
import { groupKeys } from '../state/state-keys.ts'
import { encodeBasePairs } from './base-stream.ts'

test('the addresses of successors, which no replay knows, do not change a base', () => {
  const [peerId, key] = [new Uint8Array(16).fill(1), new Uint8Array(32).fill(2)]
  const members = { members: [{ peerId, cosignerKey: key, answerKey: key, tlsKey: key, logKey: key }], quorum: 1 }
  function baseOf(changes: Partial<StoredSuccessor>): Uint8Array {
    const successor = { start: key, members, addresses: [], cellCount: 0, ...changes } as StoredSuccessor
    const pair: SnapshotPair = [groupKeys.successors, encode(storedSuccessors, [successor])]
    return encodeBasePairs([pair])
  }
  expect(baseOf({ addresses: [{ peerId, peers: 'a.example.test:7001', api: 'https://a.example.test:7000' }] })).toEqual(
    baseOf({}),
  )
  expect(baseOf({ cellCount: 1 })).not.toEqual(baseOf({}))
})
