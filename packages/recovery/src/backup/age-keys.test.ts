import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { UsageError } from '@cipherlog/common/exit-codes'
import { generateX25519Identity } from 'age-encryption'
import { expect, onTestFinished, test } from 'vitest'
import { decrypterWith, encrypterTo } from './age-keys.ts'

/** The error with all that a log or a terminal could show of it. */
async function shownOf(failing: Promise<unknown>): Promise<string> {
  const error = await failing.catch((thrown: unknown) => thrown)
  expect(error).toBeInstanceOf(UsageError)
  const { message, stack, cause } = error as Error
  return [message, stack, String(cause)].join('\n')
}

test('errors never show a secret key that is damaged or given as a public key', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-age-keys-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const key = await generateX25519Identity()
  const file = join(folder, 'key.txt')
  await writeFile(file, `# a note\r\n${key.slice(0, -3)}\r\n`)
  const secret = key.slice(16, 40)
  const ofIdentity = await shownOf(decrypterWith(file))
  expect([ofIdentity.includes('damaged'), ofIdentity.includes(secret)]).toEqual([true, false])
  expect(await shownOf(encrypterTo([key]))).not.toContain(secret)
  await expect(encrypterTo(['backups'])).rejects.toThrow('age1…')
})
