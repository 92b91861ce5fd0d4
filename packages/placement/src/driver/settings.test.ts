import { expect, test } from 'vitest'
import { placementDefaults, settingsFrom, type PlacementSettings } from './settings.ts'

test('settings are taken with the defaults of the others', () => {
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
])('a setting that makes no sense is refused: %s', (says, settings) => {
  expect(() => settingsFrom(settings)).toThrow(new RegExp(`${says}`))
})
