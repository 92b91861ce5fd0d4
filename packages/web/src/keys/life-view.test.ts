import { expect, test } from 'vitest'
import type { KeyLife } from './key-lives.ts'
import { endText } from './life-view.ts'

const day = 86_400_000
const now = Date.UTC(2026, 11, 24)
const life: KeyLife = {
  id: '00',
  name: 'orders',
  suite: 'X-Wing',
  version: 1,
  versions: 1,
  readers: 1,
  activeSince: now - day,
  dueAt: undefined,
  endsAt: undefined,
  uses: '',
  compromised: [],
  states: [],
}

test.each([
  [{}, 'No rotation is scheduled.'],
  [{ dueAt: now + 90 * day }, 'Rotation is due on 24 Mar 2027, in 90 days.'],
  [{ uses: '10,000 entries' }, 'Rotation is due after 10,000 entries.'],
  [{ dueAt: now + day, uses: '2.0 GB' }, 'Rotation is due on 25 Dec 2026, in 1 day, or after 2.0 GB.'],
  [
    { dueAt: now - 3 * day, endsAt: now + day },
    'Rotation is overdue by 3 days. Rotate it. It stops accepting writes on 25 Dec 2026.',
  ],
  [{ dueAt: now - 3 * day, endsAt: now - day }, 'It expired on 23 Dec 2026 and accepts no writes. Rotate it.'],
  [{ version: undefined }, 'No client can write, because no version is active. Rotate the key.'],
])('a key with %j says: %s', (changes, text) => {
  expect(endText({ ...life, ...changes }, now)).toBe(text)
})
