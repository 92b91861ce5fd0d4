import { expect, test } from 'vitest'
import { run } from '../../program.ts'
import { testIo } from '../../streams.fixture.ts'
import { keptText } from './namespaces.ts'

test("a namespace's retention is described in the terms of its state machine", () => {
  const month = { keepMs: 30 * 86_400_000 }
  expect(keptText('kv', month)).toBe('newest values, and others for 30d')
  expect(keptText('log', month), 'it has no newest value that stays').toBe('records for 30d')
  expect(keptText('kv', { keepMs: 0 })).toBe('newest values')
  expect(keptText('counter')).toBe('everything')
})

test.each([
  ['log', 'newest', 'have no names'],
  ['counter', '30d', '--keep is for'],
])('a %s with the retention %j is refused before a keyset is created for it', async (machine, keep, because) => {
  const io = testIo()
  const code = await run(['--dir', 'none', 'namespaces', 'create', 'a', '--machine', machine, '--keep', keep], io)
  expect([code, io.err()]).toEqual([2, expect.stringContaining(because)])
})

test("the error for an unknown machine says that an application's machine is given as a file", async () => {
  const io = testIo()
  const code = await run(['--dir', 'none', 'namespaces', 'create', 'a', '--machine', 'queue'], io)
  expect([code, io.err()]).toEqual([2, expect.stringContaining('or give the file of your own')])
})
