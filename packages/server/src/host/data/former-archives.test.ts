import { once } from 'node:events'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { toHex } from '@cipherlog/core'
import { cosignerSetOf, idOf } from '@cipherlog/testkit/paper-keys'
import { expect, onTestFinished, test, vi } from 'vitest'
import { FormerArchives, formerNodes } from './former-archives.ts'

test('the folder of a former node is named until it is deleted, and that of another cluster is not', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-archive-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  for (const node of ['aa', 'ff']) await mkdir(join(folder, node))
  const archives = new FormerArchives(folder)
  await archives.look(['aa', 'bb'], [])
  expect(archives.problems()).toMatchObject([
    { code: 'archive-left', says: expect.stringContaining(join(folder, 'aa')) },
  ])
  await rm(join(folder, 'aa'), { recursive: true })
  await archives.look(['aa', 'bb'], [])
  expect(archives.problems()).toEqual([])
})

test('the files of a former node are found in a bucket without a listing', async () => {
  const objects = new Set(['/bucket/aa/second/tile/entries/000'])
  const server = createServer(({ url }, response) => response.writeHead(objects.has(url!) ? 200 : 404).end('records'))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void (server.close(), vi.unstubAllEnvs()))
  vi.stubEnv('AWS_ACCESS_KEY_ID', 'test').stubEnv('AWS_SECRET_ACCESS_KEY', 'test')
  const archives = new FormerArchives(`http://127.0.0.1:${(server.address() as AddressInfo).port}/bucket/`)
  expect(await archives.look(['aa', 'bb'], ['first', 'second'])).toBeUndefined()
  expect(archives.problems()).toMatchObject([{ subject: 'replica aa' }])
  objects.clear()
  await archives.look(['aa', 'bb'], ['first', 'second'])
  expect(archives.problems()).toEqual([])
})

test('a node is a former one after a restore, a replacement or its retirement, and not while it votes or is listed', () => {
  const listed = (name: string, retired: boolean) => ({ member: cosignerSetOf([name]).members[0]!, retired })
  const registry = {
    generation: 1,
    cosignerSets: [
      { generation: 0, set: cosignerSetOf(['restored']) },
      { generation: 1, set: cosignerSetOf(['replaced', 'listed', 'voter']) },
      { generation: 1, set: cosignerSetOf(['voter']) },
    ],
    nodes: () => [listed('restored', false), listed('listed', false), listed('voter', true), listed('retired', true)],
  }
  expect(formerNodes(registry as unknown as Parameters<typeof formerNodes>[0])).toEqual(
    ['retired', 'restored', 'replaced'].map((name) => toHex(idOf(name))),
  )
})
