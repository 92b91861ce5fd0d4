import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { concatBytes, toHex, utf8 } from '@cipherlog/core'
import { rootOfBatch } from '@cipherlog/merkle/batch'
import { leafHash, tilePath } from '@cipherlog/merkle/verify'
import { expect, onTestFinished, test } from 'vitest'
import { requireExtends } from './series.ts'

const group = 'ab'.repeat(16)
interface Logs {
  /** A letter for each leaf. */
  readonly root: string
  readonly group?: string
  readonly origin?: string
  /** Its tiles cannot be read. */
  readonly isEncrypted?: boolean
}

async function backup({ root, group: ofGroup = 'g', origin = 'log/0', isEncrypted = false }: Logs): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-series-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const logs = []
  for (const [name, log, leaves] of [
    ['trail', origin, root],
    [`groups/${group}/trail`, 'group/1', ofGroup],
  ] as const) {
    const hashes = [...leaves].map((leaf) => leafHash(utf8(leaf)))
    const tile = join(folder, name, tilePath(0, 0, hashes.length))
    await mkdir(dirname(tile), { recursive: true })
    if (!isEncrypted) await writeFile(tile, concatBytes(...hashes))
    logs.push({ folder: name, origin: log, size: hashes.length, root: toHex(rootOfBatch(hashes)) })
  }
  await writeFile(join(folder, 'backup.json'), JSON.stringify({ version: 1, time: 0, encryptedTo: [], logs }))
  return folder
}

test.for<[string | undefined, Logs, Logs, boolean?]>([
  [undefined, { root: 'abc' }, { root: 'abcde', group: 'gh' }],
  [undefined, { root: 'abc' }, { root: 'abc' }],
  [undefined, { root: 'abc' }, { root: 'x', origin: 'log/1' }],
  ['lag', { root: 'abc' }, { root: 'ab' }],
  ['set back', { root: 'abc' }, { root: 'ab' }, true],
  ['set back', { root: 'abc', group: 'gh' }, { root: 'abcd', group: 'g' }, true],
  ['fork', { root: 'abc' }, { root: 'ax' }],
  ['fork', { root: 'abc', isEncrypted: true }, { root: 'abxde' }],
  ['fork', { root: 'abc', group: 'gh' }, { root: 'abc', group: 'gxy' }],
  ['generation', { root: 'abc', origin: 'log/2' }, { root: 'abcd', origin: 'log/1' }],
  ['cluster', { root: 'abc' }, { root: 'abcd', origin: 'other/0' }],
])('the cause is %s if %j is followed by %j', async ([kind, before, after, hasCaughtUp = false]) => {
  const checked = requireExtends(await backup(after), [await backup(before)], hasCaughtUp)
  const message = expect.stringContaining('new series')
  if (kind === undefined) await expect(checked).resolves.toBeUndefined()
  else await expect(checked).rejects.toMatchObject({ code: 'ERR_BACKUP_SERIES', details: { kind }, message })
})
