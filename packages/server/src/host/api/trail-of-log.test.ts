import { utf8 } from '@cipherlog/core'
import { expect, it } from 'vitest'
import { trailOfLog, type TrailFiles } from './trail-of-log.ts'

const filesOf = (text: string) => ({
  trailFile: () => Promise.resolve({ size: 1, immutable: true, read: () => Promise.resolve(utf8(text)) }),
})
const [cluster, group] = ['0123456789abcdef', '00'.repeat(16)]
const older = new Map([[0, { file: filesOf('zero').trailFile }]])
const member = {
  ledger: { origin: `example.org/log/${cluster}/${group}/2`, generation: 2 },
  replica: filesOf('two') as TrailFiles,
}

it.each([
  [`${cluster}/${group}/2`, 'two'],
  ['2', 'two'],
  [`${cluster}/${group}/0`, 'zero'],
  ['0', 'zero'],
  // Its trail is not here.
  [`${cluster}/${group}/1`, undefined],
  // Not there yet, of another cluster, of another group.
  ['3', undefined],
  [`1123456789abcdef/${group}/2`, undefined],
  [`${cluster}/${'11'.repeat(16)}/0`, undefined],
])('trailOfLog() gives for %s the files of %s', async (log, text) => {
  const file = await trailOfLog(member, older)(log)?.trailFile('tile/0/000')
  expect(file && (await file.read(0, 1))).toEqual(text === undefined ? undefined : utf8(text))
})
