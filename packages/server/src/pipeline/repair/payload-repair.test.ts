import { createHash } from 'node:crypto'
import { describe, expect, it } from 'vitest'
import { silentLogger, utf8 } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import type { EntryRef } from '@cipherlog/raft'
import { WalRepairMismatchError, type WalRepair } from '@cipherlog/storage'
import { PayloadRepair, type EntryName } from './payload-repair.ts'

const payloadOf = (index: number): Uint8Array => utf8(`payload ${index}`)
const digestOf = (bytes: Uint8Array): Uint8Array => new Uint8Array(createHash('sha256').update(bytes).digest())

/** A log that lacks the payloads of its first `count` entries, and peers that hold all of them. */
function setUp(count: number, peers: readonly string[] = ['a', 'b'], bytes = 100) {
  const holes = new Map<number, EntryRef>()
  for (let index = 1; index <= count; index++) {
    holes.set(index, { index, term: 1, kind: 1, time: 0, bytes, digest: digestOf(payloadOf(index)) } as EntryRef)
  }
  const requests: { readonly to: string; readonly entries: readonly EntryName[] }[] = []
  const writes: (readonly WalRepair[])[] = []
  const faults: unknown[] = []
  const repair = new PayloadRepair({
    group: group0,
    wal: {
      holes: () => [...holes.values()],
      repairAll(_group, payloads) {
        for (const { index, payload } of payloads) {
          if (Buffer.compare(digestOf(payload), holes.get(index)!.digest) !== 0) {
            return Promise.reject(new WalRepairMismatchError(index, 1))
          }
        }
        writes.push(payloads)
        for (const { index } of payloads) holes.delete(index)
        return Promise.resolve()
      },
    },
    peers: () => peers,
    request(to, entries) {
      requests.push({ to, entries })
      return true
    },
    logger: silentLogger,
    onRepaired: () => {},
    onFatal: (error) => faults.push(error),
  })
  const answer = ({ to, entries }: (typeof requests)[number], payload = payloadOf): Promise<void> =>
    repair.received(
      to,
      entries.map(({ index }) => holes.get(index) ?? ({ index, term: 1 } as EntryRef)),
      entries.map(({ index }) => payload(index)),
    )
  return { holes, requests, writes, faults, repair, answer }
}

describe('PayloadRepair', () => {
  it('does not request an entry again while a request is pending, and requests at most a few hundred at once', () => {
    const { repair, requests } = setUp(5_000)
    for (let tick = 0; tick < 4; tick++) repair.tick()
    const indexes = requests.flatMap(({ entries }) => entries.map(({ index }) => index))
    expect(requests.map(({ to }) => to)).toEqual(['a', 'b', 'a', 'b'])
    expect(new Set(indexes).size).toBe(indexes.length)
    expect(indexes).toHaveLength(4 * 256)
  })

  it('writes a received payload at once, and requests the next until none is missing', async () => {
    const { repair, requests, writes, holes, answer } = setUp(3_000)
    repair.tick()
    for (let next = requests.shift(); next !== undefined; next = requests.shift()) await answer(next)
    expect(holes.size).toBe(0)
    expect(writes.map((written) => written.length)).toEqual([...Array<number>(11).fill(256), 184])
  })

  it('asks another peer for entries that one peer did not send, or sent incorrectly', async () => {
    const { repair, requests, faults, answer } = setUp(3)
    repair.tick()
    expect(requests).toHaveLength(1)
    await expect(answer(requests[0]!, () => utf8('forged'))).rejects.toMatchObject({ code: 'ERR_PEER_PAYLOAD' })
    repair.tick()
    expect(requests[1]).toMatchObject({ to: 'b', entries: requests[0]!.entries })
    for (let tick = 0; tick < 5; tick++) repair.tick()
    expect(requests[2]).toMatchObject({ to: 'a', entries: requests[0]!.entries })
    expect(faults).toEqual([])
  })

  it('requests awaited entries first, and wakes the waiters when they arrive', async () => {
    const { repair, requests, answer } = setUp(1_000, ['a'], 3 * 1024 * 1024)
    let isFilled = false
    const filled = repair.filled(700).then(() => (isFilled = true))
    expect(requests[0]!.entries.map(({ index }) => index)).toEqual([700])
    expect(isFilled).toBe(false)
    await answer(requests[0]!)
    await filled
  })
})
