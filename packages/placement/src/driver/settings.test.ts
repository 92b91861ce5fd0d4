import { expect, test } from 'vitest'
import { placementDefaults, settingsFrom, type PlacementSettings } from './settings.ts'

test('omitted settings get their defaults', () => {
  expect(settingsFrom({ membersMin: 5, coldMs: Infinity })).toEqual({
    ...placementDefaults,
    membersMin: 5,
    coldMs: Infinity,
  })
})

test.each<[string, Partial<PlacementSettings>]>([
  ['membersMin', { membersMin: NaN }],
  ['lostMs', { lostMs: -1 }],
  ['paused', { paused: 'no' as unknown as boolean }],
  ['2 members cannot cover 3 zones', { membersMin: 2, zonesMin: 3 }],
  ['cannot end at 0.4', { spreadEnd: 0.4 }],
])('an invalid setting is refused: %s', (says, settings) => {
  expect(() => settingsFrom(settings)).toThrow(new RegExp(`${says}`))
})
