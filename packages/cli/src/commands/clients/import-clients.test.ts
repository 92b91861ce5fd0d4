import { Readable } from 'node:stream'
import { expect, test } from 'vitest'
import { run } from '../../program.ts'
import { testIo } from '../../streams.fixture.ts'

const pieceLength = 65_536
const piecesMax = 16

const endless: readonly (readonly [what: string, begin: string, repeated: string, says: string])[] = [
  ['a line of empty lists', '{"id":"a","r":"b"}\n{"id":"c","more":[', '[],', 'is longer than'],
  ['one object of empty objects', '{"id":[', '{},', 'no text or number'],
  ['a row of separators', 'id,r\na,b\nc,d', ',', 'no end of a row'],
  ['a row of column names', 'id,r', ',x', 'no end of a row'],
  ['a cell that is not closed', 'id,r\n"', 'x\n', 'no end of a row'],
  ['spaces', '', ' ', 'spaces and line breaks'],
  ['labels of 65 bytes', 'id,r\n', `${'é'.repeat(32)}x,b\n`, 'a label has at most 64'],
  ['requests of 20 kB', '', `{"id":"a","r":"${'A'.repeat(20_000)}"}\n`, 'a request has at most'],
]

test.each(endless)('clients import refuses %s within the first megabyte', async (_, begin, repeated, says) => {
  let count = 0
  function* pieces(): Generator<Buffer> {
    yield Buffer.from(begin)
    while (++count < 4 * piecesMax) yield Buffer.from(repeated.repeat(Math.ceil(pieceLength / repeated.length)))
  }
  const io = { ...testIo(), stdin: Readable.from(pieces(), { highWaterMark: 1 }) }
  const fields = ['--label-field', 'id', '--request-field', 'r']
  expect(await run(['clients', 'import', '-', ...fields, '--grant', 'lunch:vote', '--out', 'unused'], io)).not.toBe(0)
  expect(io.err()).toContain(says)
  expect(count).toBeLessThan(piecesMax)
})
