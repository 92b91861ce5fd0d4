import { exitCodes } from '@cipherlog/common/exit-codes'
import { expect, test } from 'vitest'
import { run } from '../../program.ts'
import { testIo } from '../../streams.fixture.ts'

test.each([
  ['restore saved --request file', '--request'],
  ['restore saved --generation 0', 'number'],
  ['restore saved --generation 1048576', 'number'],
  ['kit recover a.kit --request file', '--request'],
  ['kit recover a.kit --kit-passphrase-file a --kit-passphrase-file b', 'once for each kit'],
  ['cluster groups restore 3f --from 1 --to 2', '--to'],
  ['cluster groups restore 3f --from 1 --backup saved', 'Name the source'],
  ['cluster groups restore 3f --from 1 --backup saved --to 2', 'Name the source'],
  ['cluster groups restore 3f --backup saved', 'Name the source'],
  ['cluster groups restore 3f --to 2', 'Name the source'],
])('`%s` is refused before the cluster directory is read', async (words, message) => {
  const io = testIo({})
  expect(await run(['--dir', '/nonexistent', ...words.split(' ')], io)).toBe(exitCodes.usage)
  expect(io.err()).toContain(message)
})
