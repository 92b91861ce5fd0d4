import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ClusterLosses } from '@cipherlog/cluster/losses'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { deleteFormerNodes, readFormerChanges } from './delete-former.ts'

const former = ['hosts.0', 'nodes.0', `nodes/${'ab'.repeat(16)}`, 'nodes/1/data.0']
const others = ['nodes/1/data', 'hosts/1/data', 'backup.1']
const loss = { name: '5f0c93a1be27', origin: 'log', positions: ['3.0'], nodes: ['a'], isAccepted: false }

let directory: string
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'cipherlog-former-'))
  for (const folder of [...former, ...others]) await mkdir(join(directory, folder), { recursive: true })
})
afterEach(() => rm(directory, { recursive: true }))

const left = () => [...former, ...others].filter((folder) => existsSync(join(directory, folder)))
const deleteFormer = (found: Partial<ClusterLosses> = {}, agrees = true) =>
  deleteFormerNodes(directory, {
    findLosses: () => Promise.resolve({ losses: [], unchecked: [], ...found }),
    confirm: () => Promise.resolve(agrees),
  })

test('only the folders of former nodes are deleted, also after an accepted loss', async () => {
  const { deleted } = await deleteFormer({ losses: [{ ...loss, isAccepted: true }] })
  expect(deleted).toEqual(former.map((folder) => join(directory, folder)))
  expect(left()).toEqual(others)
})

test('a restore can read the empty list of former nodes that had lost their disks', async () => {
  await deleteFormer()
  expect(await readFormerChanges(directory, 0)).toEqual([{ erasures: [], events: [], ends: [] }])
})

test.each([
  ['a value is lost', { losses: [loss] }, true, 'Values are lost'],
  ['a node has not checked its values', { unchecked: ['node a does not answer'] }, true, 'node a does not answer'],
  ['nobody agrees', {}, false, 'add --yes'],
])('nothing is deleted if %s', async (_, found, agrees, message) => {
  await expect(deleteFormer(found, agrees)).rejects.toThrow(message)
  expect(left()).toEqual([...former, ...others])
})

test('nothing is deleted if the data of a former node is a symbolic link', async () => {
  await mkdir(join(directory, 'nodes.0/1'))
  await symlink(join(directory, 'nodes/1/data'), join(directory, 'nodes.0/1/data'), 'junction')
  await expect(deleteFormer()).rejects.toMatchObject({ code: 'ERR_FILE' })
  expect(left()).toEqual([...former, ...others])
})
