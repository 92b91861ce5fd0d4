import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Done } from '@cipherlog/client'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { createOutput } from '../../terminal/output.ts'
import { testIo } from '../../streams.fixture.ts'
import { keepReceipt, requireReceiptFiles } from './write-receipt.ts'

let folder: string
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-receipt-'))
})
afterEach(() => rm(folder, { recursive: true }))

test('an unwritable receipt file is refused before anything is sent', async () => {
  await writeFile(join(folder, 'file'), '')
  await requireReceiptFiles({ receipt: join(folder, 'new') })
  for (const receipt of ['file', 'missing/new', 'file/new']) {
    await expect(requireReceiptFiles({ receipt: join(folder, receipt) })).rejects.toMatchObject({ code: 'ERR_FILE' })
  }
})

test('if the receipt cannot be saved, the command is still reported as applied, with its position', async () => {
  const done = { position: 'log#7.0', receipt: () => Promise.resolve({ bytes: new Uint8Array(1) }) } as unknown as Done
  const kept = keepReceipt(done, { receipt: join(folder, 'missing', 'new') }, createOutput(true, testIo()))
  await expect(kept).rejects.toMatchObject({
    code: 'ERR_FILE',
    message: expect.stringContaining('applied at log#7.0') as string,
    details: { position: 'log#7.0' },
  })
})
