import { expect, test } from 'vitest'
import { Snapshots } from './snapshots.ts'

/** Stores the snapshot `1-5` in files whose lists give these names, one after the other. */
function storeBeside(...lists: string[][]) {
  const client = new Uint8Array(16)
  const files = {
    list: () => (lists.shift() ?? []).map((name) => ({ name, client, position: name })),
    put: async () => undefined,
  }
  const snapshots = new Snapshots(files as never, { find: async () => 'a grant' } as never, 'calendar')
  const options = { olderMax: 0, isNeededAfter: () => true, signal: new AbortController().signal }
  return snapshots.store({ version: 1, count: 5, lines: [] }, options)
}

test('a snapshot counts as stored if a list has missed both it and the one that replaces it', async () => {
  expect(await storeBeside([], [], ['1-6'])).toMatchObject({ version: 1, count: 6 })
})

test('a snapshot that no list shows is not stored, whatever the leader has answered', async () => {
  await expect(storeBeside(['1-4'], ['1-4'], ['1-4'])).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
})
