import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { timedDriver } from './timed-driver.ts'

/** Its `C_Sign` hangs until the file that it is asked to sign exists. */
const library = `exports.PKCS11 = class {
  load() {}
  C_Login() { throw Object.assign(new Error('CKR_PIN_INCORRECT'), { code: 0xa0 }) }
  C_GetAttributeValue(session, key) { return [{ value: Buffer.from(key.toString('hex')) }] }
  C_Sign(session, file) {
    while (!require('node:fs').existsSync(file)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10)
    return Buffer.from('late')
  }
}`

test('a call that hangs fails, later calls fail until it returns, and its late answer is dropped', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-driver-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  await writeFile(join(folder, 'library.cjs'), library)
  const driver = timedDriver(join(folder, 'library.cjs'), 2_000)
  const handle = Buffer.from([7])
  driver.load('')
  expect(() => driver.C_Login(handle, 1, '0000')).toThrow(expect.objectContaining({ code: 0xa0 }))

  const release = join(folder, 'release')
  const read = async () => driver.C_GetAttributeValue(handle, handle, [])
  expect(() => driver.C_Sign(handle, Buffer.from(release), handle)).toThrow('no answer came')
  await expect(read()).rejects.toThrow('has not returned')
  await writeFile(release, '')
  const answers: unknown[] = []
  await expect.poll(async () => answers.push(await read())).toBe(1)
  expect(answers).toStrictEqual([[{ value: Buffer.from('07') }]])
})
