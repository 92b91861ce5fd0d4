import type { Ledger } from '@cipherlog/machine'
import type { TrailStore } from '@cipherlog/storage'
import { expect, test } from 'vitest'
import { OverwritePass, type SearchedTrail } from './overwrite-pass.ts'

const ledger = {} as Pick<Ledger, 'erasures'>
const upTo = { leaf: 700, command: 0 }

test('a pass searches each pack once for erasures and once for bodies, even if half of the search attempts fail', async () => {
  const searched: string[] = []
  let calls = 0
  const trailNamed = (name: string) => ({ checkpoint: () => name }) as TrailStore
  const gapAt = (trail: TrailStore, leaf: number) => {
    if (calls++ % 2 === 0) return Promise.reject(new Error('the archive is away'))
    searched.push(`${trail.checkpoint()}${Math.floor(leaf / 256)}`)
    return Promise.resolve(256 - (leaf % 256))
  }
  const trails: SearchedTrail[] = [
    { generation: 1, trail: trailNamed('own'), end: 701, erasuresFrom: 300 },
    { generation: 0, trail: trailNamed('older'), end: 257, erasuresFrom: 0 },
  ]
  const pass = new OverwritePass(upTo, trails, [1], { search: () => ({ gapAt }) })
  while (await pass.step(ledger, trails).catch(() => calls < 100)) continue
  expect(searched.join(' ')).toBe('own1 own2 older0 older1 own0 own1 own2 older0 older1')
  expect(pass.leaves).toEqual([958, 958])

  expect(pass.isFor([trails[0]!, { ...trails[1]!, trail: trailNamed('older') }])).toBe(true)
  expect(pass.isFor([{ ...trails[0]!, trail: trailNamed('installed') }, trails[1]!])).toBe(false)
  expect(pass.isFor(trails.slice(0, 1))).toBe(false)
})
