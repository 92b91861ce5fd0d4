import { expect, test } from 'vitest'
import { DiskDamage } from './disk-damage.ts'

test('disk damage remains a finding for a day after it was last seen', () => {
  const clock = { ms: 0, monotonic: () => clock.ms }
  const damage = new DiskDamage('a1', clock)
  damage.found(0)
  expect(damage.problems()).toEqual([])
  damage.found(1)
  clock.ms += 80_000_000
  damage.found(2)
  clock.ms += 80_000_000
  expect(damage.problems()).toMatchObject([{ code: 'disk-decays', says: expect.stringContaining('3 damaged records') }])
  clock.ms += 80_000_000
  expect(damage.problems()).toEqual([])
  damage.found(1)
  expect(damage.problems()).toMatchObject([{ says: expect.stringContaining('had a damaged record') }])
})
