import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { CeremonyRecord } from './ceremony-record.ts'

const hash = (fill: number) => new Uint8Array(32).fill(fill)
const by = (name: string, fill: number) => ({ name, sha256: hash(fill) })
const honest = { powersOfTau: [by('Ida K.', 1), by('Jo', 2)], provingKeys: [by('Jo', 3), by('Ida K.', 4)] }

let folder: string
let file: string
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-record-'))
  file = join(folder, 'keys.ceremony')
  await new CeremonyRecord(file).add(honest, 'Ida K.')
})
afterEach(() => rm(folder, { recursive: true }))

test('the record of a ceremony reveals a replaced contribution, in either part and under any name', async () => {
  const record = await CeremonyRecord.open(file)
  expect([record.hashesOf('Ida K.'), record.hashesOf('Jo')]).toEqual([[hash(1), hash(4)], []])
  record.check(honest, [hash(2)])
  for (const forged of [
    { ...honest, powersOfTau: [by('Ida K.', 9), by('Jo', 2)] },
    { ...honest, provingKeys: [by('Jo', 3), by('Ida', 9)] },
  ]) {
    expect(() => record.check(forged, [])).toThrow('which Ida K. added')
  }
  expect(() => record.check(honest, [hash(9)])).toThrow('lacks the contribution 0909')
})

test('a contribution that is repeated after a crash replaces the one that was recorded first', async () => {
  const again = { ...honest, provingKeys: [by('Jo', 3), by('Ida K.', 5)] }
  await (await CeremonyRecord.open(file)).add(again, 'Ida K.')
  const record = await CeremonyRecord.open(file)
  expect(() => record.check(again, [])).not.toThrow()
})

test('a damaged record is an error, and is not treated as empty', async () => {
  await writeFile(`${file}.hashes`, '0101')
  await expect(CeremonyRecord.open(file)).rejects.toMatchObject({ code: 'ERR_FILE' })
})
