import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { openDataDirectory } from '@cipherlog/storage'
import { run } from '../../program.ts'
import { testIo } from '../../streams.fixture.ts'

let directory: string
beforeAll(async () => (directory = await mkdtemp(join(tmpdir(), 'cipherlog-node-'))))
afterAll(() => rm(directory, { recursive: true }))

async function fsck(folder: string) {
  const io = testIo({})
  return { code: await run(['node', 'fsck', folder], io), out: io.out(), err: io.err() }
}

test("`node fsck` accepts a node's folder in place of its data folder", async () => {
  const node = join(directory, '1')
  const identity = { cluster: new Uint8Array(32), peerId: new Uint8Array(16) }
  await (await openDataDirectory(join(node, 'data'), identity)).close()
  for (const folder of [node, join(node, 'data')]) {
    expect(await fsck(folder)).toMatchObject({ code: 0, out: expect.stringContaining('No damage found.') as string })
  }
})

test('`node fsck` gives no advice about a folder that does not belong to a node', async () => {
  const other = join(directory, 'other')
  await mkdir(other)
  expect(await fsck(other)).toMatchObject({
    code: 78,
    err: `ERR_FILE: ${other} holds no data of a node; name a node of this cluster, or its data folder.\n`,
  })
})

test('`node fsck` names the folder of a group whose state is damaged', async () => {
  const node = join(directory, '2')
  const data = await openDataDirectory(join(node, 'data'), { cluster: new Uint8Array(32), peerId: new Uint8Array(16) })
  const group = '5c'.repeat(16)
  await data.createGroup(group, async (folder) => {
    await mkdir(join(folder, 'state'))
    await writeFile(join(folder, 'state', 'generation'), 'first')
  })
  await data.close()
  const { code, out, err } = await fsck(node)
  expect(code).toBe(1)
  expect(out).toContain(`group     ${group}\nstate     none\ntrail     none\n`)
  expect(out).toContain(join('groups', group, 'state'))
  expect(err).toContain('Start the node: it repairs itself')
})
