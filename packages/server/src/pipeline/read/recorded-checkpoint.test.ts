import { encode } from '@cipherlog/core'
import { groupEntry } from '@cipherlog/format'
import { formatCheckpoint } from '@cipherlog/merkle/verify'
import { useScheduler } from '@cipherlog/testkit/scheduled'
import { expect, test } from 'vitest'
import { ManualClock } from '../consensus/raft-cluster.fixture.ts'
import type { RootLog } from '../root/root-log.ts'
import { RecordedCheckpoint } from './recorded-checkpoint.ts'

useScheduler()

test('all callers that wait for a group share one lookup in the root log', async () => {
  let looks = 0
  const root = {
    witnessedAttestation() {
      looks++
      return Promise.resolve({})
    },
    recordSoon() {},
  } as unknown as RootLog
  const clock = new ManualClock()
  const recorded = new RecordedCheckpoint({ root, group: new Uint8Array(16), clock, newest: () => undefined })
  const ask = () => Promise.all([1, 2, 3].map((size) => recorded.published(size, 0)))
  expect([await ask(), looks]).toEqual([[false, false, false], 1])
  expect([await ask(), looks]).toEqual([[false, false, false], 2])
})

test('the note of a recorded checkpoint comes from the local replica, or is searched for once', async () => {
  const [group, clock] = [new Uint8Array(16).fill(1), new ManualClock()]
  const noteOf = (size: number): string => {
    const text = formatCheckpoint({ origin: 'example/1', size, rootHash: new Uint8Array(32).fill(size) })
    return `${text}\n\u2014 example ${Buffer.alloc(68, 1).toString('base64')}\n`
  }
  const keyOf = (fill: number): Uint8Array => new Uint8Array(32).fill(fill)
  const members = {
    members: [{ peerId: group, logKey: keyOf(1), cosignerKey: keyOf(2), tlsKey: keyOf(3), answerKey: keyOf(4) }],
    quorum: 1,
  }
  let [size, own, searches] = [5, noteOf(7), 0]
  const root = {
    witnessedAttestation() {
      const recorded = { treeSize: size, rootHash: new Uint8Array(32).fill(size) }
      const place = { number: 1, group, generation: 1, height: 1, from: new Uint8Array(0) }
      return Promise.resolve({ entry: { entry: encode(groupEntry, { ...place, members, recorded }) } })
    },
    recordedNote() {
      searches++
      return Promise.resolve(size === 9 ? noteOf(size) : undefined)
    },
    recordSoon() {},
  } as unknown as RootLog
  const recorded = new RecordedCheckpoint({ root, group, clock, newest: () => own })
  for (let look = 0; look < 3; look++) expect(await recorded.published(5, 0)).toBe(false)
  expect(searches).toBe(1)
  own = noteOf(5)
  expect([await recorded.published(5, 0), recorded.note, searches]).toEqual([true, noteOf(5), 1])
  size = 9
  expect([await recorded.published(6, 0), recorded.note, searches]).toEqual([true, noteOf(9), 2])
})
