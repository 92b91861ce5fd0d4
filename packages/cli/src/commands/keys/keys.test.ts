import { expect, test } from 'vitest'
import { rewrappedText, shownState } from './keys.ts'

test('`keys list` does not show a version as active once it accepts no more writes', () => {
  const written = { entries: 2, bytes: 112, hasEnded: false }
  expect(shownState({ state: 'active', written })).toBe('active')
  expect(shownState({ state: 'active', written: { ...written, hasEnded: true } })).toBe('ended, takes no writes')
  expect(shownState({ state: 'grace or decrypt-only', graceUntilMax: 'noon' })).toBe('grace, until noon at the latest')
})

test('`keys rewrap` reports what former readers keep, who must act next, and who has misbehaved', () => {
  const found = { keyEpoch: 3, done: 1, unconfirmed: 0, lacking: 0, faulty: [] }
  expect(rewrappedText(found)).toBe(
    '1 content key can be opened with version 3 only. Former readers keep what they have copied.',
  )
  const [envelope, madeBy] = [new Uint8Array(32).fill(0xab), new Uint8Array(32).fill(0xcd)]
  const lines = rewrappedText({ ...found, done: 0, unconfirmed: 2, lacking: 1, faulty: [{ envelope, madeBy }] }).split(
    '\n',
  )
  expect(lines).toEqual([
    expect.stringContaining('0 content keys'),
    expect.stringContaining('Another reader has to confirm 2 content keys'),
    expect.stringMatching(/cannot open 1 content key, which former readers.*retired.*--undo/),
    expect.stringMatching(/Reader cdcdcdcd .* abababab/),
  ])
})
