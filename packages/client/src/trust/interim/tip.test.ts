import { CipherlogError, concatBytes, utf8 } from '@cipherlog/core'
import { CompactRange } from '@cipherlog/merkle/tree'
import { leafHash } from '@cipherlog/merkle/verify'
import { rescuedNote } from '@cipherlog/registry'
import { expect, test } from 'vitest'
import type { Connection } from '../../transport/connection.ts'
import { inMemory, TrustedState } from '../trusted-state.ts'
import { publishedUpTo } from './catch-up.ts'

const origin = 'example.com/log'

/** A log that differs from the others from leaf `forkAt` on. */
function logOf(forkAt = Infinity) {
  const hashes = Array.from({ length: 40 }, (_, i) => leafHash(utf8(`${i} ${i >= forkAt}`)))
  const rootOf = (from: number, to: number) => {
    const range = new CompactRange()
    for (const hash of hashes.slice(from, to)) range.append(hash)
    return range.root()
  }
  return {
    tiles: {
      tile: (path: string) => Promise.resolve(concatBytes(...hashes.slice(0, Number(path.split('/').at(-1))))),
    } as unknown as Connection,
    at(treeSize: number) {
      const end = { treeSize, rootHash: rootOf(0, treeSize) }
      return { ...end, checkpoint: rescuedNote({ origin, end }) }
    },
    extension: (to: number) => ({
      from: 10,
      peaks: concatBytes(rootOf(0, 8), rootOf(8, 10)),
      hashes: concatBytes(...hashes.slice(10, to)),
      interim: true,
    }),
  }
}

const [log, fork] = [logOf(), logOf(12)]
const noTiles = {} as Connection
const isFork = { code: 'ERR_VERIFY_CONSISTENCY' }

async function trusting(memory = inMemory()) {
  const trusted = await TrustedState.load(origin, memory)
  await trusted.setHead({ number: 1, digest: new Uint8Array(32), ...log.at(10) })
  await trusted.advance(noTiles, log.at(20), log.extension(20))
  return trusted
}

test('an interim checkpoint leaves the head, and neither it nor a late published one needs tiles', async () => {
  const trusted = await trusting()
  expect([trusted.head!.treeSize, trusted.size]).toEqual([10, 20])
  await trusted.advance(noTiles, log.at(15))
  expect([trusted.head!.treeSize, trusted.size]).toEqual([15, 20])
})

test.each([15, 20, 25])(
  'a checkpoint of %i leaves that extends the head and contradicts the tip is a fork, also after a restart',
  async (size) => {
    const memory = inMemory()
    const first = await trusting(memory)
    await first.flush()
    for (const trusted of [first, await TrustedState.load(origin, memory)]) {
      for (const extension of [undefined, fork.extension(size), log.extension(size)])
        await expect(trusted.advance(fork.tiles, fork.at(size), extension)).rejects.toMatchObject(isFork)
      expect([trusted.head, trusted.newest]).toMatchObject([log.at(10), log.at(20)])
      await trusted.advance(log.tiles, log.at(size))
    }
  },
)

test('only the hashes of an accepted extension prove a record, and only at its own leaf', async () => {
  const trusted = await trusting()
  await trusted.advance(log.tiles, log.at(25), logOf(22).extension(25))
  const claims = [
    [15, '15 false'],
    [16, '15 false'],
    [15, '15 true'],
    [23, '23 true'],
  ] as const
  expect(claims.map(([leaf, record]) => trusted.tip.sizeWith(leaf, utf8(record)))).toEqual([
    20,
    undefined,
    undefined,
    undefined,
  ])
})

test('of two forks that are checked at the same time, one is refused', async () => {
  const trusted = await trusting()
  const results = await Promise.allSettled([log, logOf(22)].map((each) => trusted.advance(each.tiles, each.at(30))))
  expect(results).toMatchObject([{ status: 'fulfilled' }, { reason: isFork }])
})

test('a replica without the tip is behind, and one that cannot publish it yet is not', async () => {
  const trusted = await trusting()
  const ask = (code: string | undefined, then: number) => {
    const receipt = () => (code ? Promise.reject(new CipherlogError(code as never, 'No.')) : Promise.resolve())
    return publishedUpTo(
      { receipt, checkpoint: () => Promise.resolve(log.at(then)) } as never,
      trusted,
      log.at(10) as never,
    )
  }
  const evidence = { details: { note: log.at(10).checkpoint, knownNote: log.at(20).checkpoint } }
  expect(await ask(undefined, 21)).toEqual(log.at(21))
  await expect(ask('ERR_NOT_PUBLISHED', 10)).rejects.toMatchObject({ code: 'ERR_NOT_PUBLISHED' })
  await expect(ask('ERR_NOT_FOUND', 10)).rejects.toMatchObject(evidence)
  await expect(ask(undefined, 10)).rejects.toMatchObject(evidence)
})
