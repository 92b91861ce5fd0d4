import { expect, test } from 'vitest'
import { shownState } from './keys.ts'

test('`keys list` calls no version active that takes no more writes', () => {
  const written = { entries: 2, bytes: 112, hasEnded: false }
  expect(shownState({ state: 'active', written })).toBe('active')
  expect(shownState({ state: 'active', written: { ...written, hasEnded: true } })).toBe('ended, takes no writes')
  expect(shownState({ state: 'grace or decrypt-only', graceUntilMax: 'noon' })).toBe('grace, until noon at the latest')
})
