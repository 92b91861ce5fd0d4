import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import type { Erasure } from './erasure-list.ts'
import { recordRepeated, withoutApplied } from './repeated-erasures.ts'

const directory = await mkdtemp(join(tmpdir(), 'cipherlog-repeated-'))
afterAll(() => rm(directory, { recursive: true }))

const name = { namespace: 'orders', key: Uint8Array.of(7) }
const at = (generation: number, leaf: number): Erasure => ({ name, position: { origin: `log/${generation}`, leaf } })

test.each<[string, repeated: Erasure[], found: Erasure, ends: number[], left: Erasure[]]>([
  ['drops the repetition of an erasure in the backup', [at(0, 5)], at(2, 0), [9], []],
  ['keeps a later erasure of the same name', [at(0, 5), at(0, 9)], at(2, 0), [9], [at(0, 9)]],
  ['keeps a repetition of which it knows nothing', [], at(2, 0), [9], [at(2, 0)]],
  ['keeps an erasure that was listed by hand', [{ name }], { name }, [Infinity, 0, 4], [{ name }]],
  ['drops what the backup has repeated of an abandoned generation', [at(1, 3)], at(1, 3), [Infinity, 0, 4], []],
  ['keeps what the backup has missed of an abandoned generation', [at(1, 3)], at(1, 8), [Infinity, 0, 4], [at(1, 8)]],
  ['adds a recorded erasure that no source has any more', [at(0, 5), at(0, 12)], at(0, 9), [9], [at(0, 9), at(0, 12)]],
  ['does not add one that was listed by hand', [{ name }], at(0, 5), [9], []],
])('withoutApplied() %s', async (_, repeated, found, ends, left) => {
  await recordRepeated(directory, 2, repeated)
  expect(await withoutApplied(directory, [found], 'log/', (origin) => ends[Number(origin.at(-1))] ?? 0)).toEqual(left)
})
