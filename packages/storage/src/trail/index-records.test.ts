import { mkdtemp, readdir, readFile, rm, utimes, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { utf8 } from '@cipherlog/core'
import { expect, onTestFinished, test } from 'vitest'
import { isIndexDamage, openIndexRecords } from './index-records.ts'

/** Open records that are all in one table file, and a function that flips a bit of a text in that file. */
async function stored() {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-records-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const first = await openIndexRecords(folder, false)
  await first.write([
    ['empty', utf8('')],
    ['filler', new Uint8Array(10_000)],
    ['the key', utf8('the value')],
  ])
  await first.close()
  const records = await openIndexRecords(folder, false)
  const path = join(
    folder,
    (await readdir(folder)).find((name) => name.endsWith('.ldb'))!,
  )
  await utimes(path, 1, 1)
  const damage = async (text: string, { keepsTime = true } = {}): Promise<void> => {
    const bytes = await readFile(path)
    bytes[bytes.indexOf(text)]! ^= 1
    await writeFile(path, bytes, { flag: 'r+' })
    if (keepsTime) await utimes(path, 1, 1)
  }
  return { folder, records, damage }
}

test('the records are discarded if some are from an older version of the index', async () => {
  const { folder, records } = await stored()
  await records.close()
  for (const [firstKey, expected] of [
    ['e', utf8('the value')],
    ['f', undefined],
  ] as const) {
    const again = await openIndexRecords(folder, false, undefined, firstKey)
    expect(await again.read(['the key'])).toEqual([expected])
    await again.close()
  }
})

test('records open after a crash has left an unfinished table', async () => {
  const { folder, records } = await stored()
  await records.close()
  await writeFile(join(folder, '000099.ldb'), new Uint8Array(5000))
  const again = await openIndexRecords(folder, false)
  expect(await again.read(['empty', 'the key', 'other'])).toEqual([utf8(''), utf8('the value'), undefined])
  await again.close()
})

test('a value that is damaged while the records are open is an error', async () => {
  const { records, damage } = await stored()
  await damage('the value')
  await expect(records.read(['the key'])).rejects.toThrow('wrong checksum')
  await expect(records.read(['the key'])).rejects.toSatisfy(isIndexDamage)
  await records.close()
})

test('a table that was changed after a clean stop never reaches LevelDB', async () => {
  const { folder, records, damage } = await stored()
  await records.close()
  await damage('the key', { keepsTime: false })
  await expect(openIndexRecords(folder, false)).rejects.toThrow('is damaged')
})

test.each(['the key', 'the value'])(
  'rot in %s never reaches LevelDB, although the table keeps its size and time',
  async (text) => {
    const { folder, records, damage } = await stored()
    await records.close()
    await damage(text)
    await expect(openIndexRecords(folder, false)).rejects.toSatisfy(isIndexDamage)
  },
)
