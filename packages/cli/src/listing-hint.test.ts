import { expect, test } from 'vitest'
import { run } from './program.ts'
import { testIo } from './streams.fixture.ts'

test.each(['list', 'ls'])('`cipherlog %s` exits with 2 and suggests the listing commands', async (word) => {
  const io = testIo({})
  expect(await run([word], io)).toBe(2)
  expect(io.err()).toMatch(/^ERR_USAGE: .*`cipherlog namespaces list`/)
})
