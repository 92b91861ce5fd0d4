import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import { openInterimHead } from './interim-head.ts'

let folder: string
const path = () => join(folder, 'signed-head.interim')
const treeOf = (size: number) => ({ size, rootHash: new Uint8Array(32).fill(size) })
const stored = async () => (await openInterimHead(folder)).read()

async function write(...sizes: number[]): Promise<Buffer> {
  const head = await openInterimHead(folder)
  for (const size of sizes) await head.write(size, treeOf(size).rootHash)
  await head.release!()
  return readFile(path())
}

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'interim-head-'))
  return () => rm(folder, { recursive: true })
})

test('a folder of an older version has no head', async () => {
  expect(await stored()).toBeUndefined()
})

test.each([[[3]], [[3, 4]], [[3, 4, 5]]])(
  'the newest of %j outlasts any damaged block, and a torn write',
  async (sizes) => {
    const before = await write(...sizes)
    for (let at = 0; at < before.length; at += 4096) {
      await writeFile(path(), Buffer.from(before).fill(0, at, at + 4096))
      expect(await stored()).toEqual(treeOf(sizes.at(-1)!))
    }
    await writeFile(path(), before)
    const after = await write(9)
    expect(await stored()).toEqual(treeOf(9))
    await writeFile(
      path(),
      after.map((byte, i) => (byte === before[i] ? byte : ~byte)),
    )
    expect(await stored()).toEqual(treeOf(sizes.at(-1)!))
  },
)

test('a file that is cut or has no whole record is refused', async () => {
  const whole = await write(3, 4)
  for (const bytes of [whole.subarray(0, 8192), Buffer.alloc(whole.length)]) {
    await writeFile(path(), bytes)
    await expect(stored()).rejects.toMatchObject({ code: 'ERR_SIGNED_HEAD' })
  }
})
