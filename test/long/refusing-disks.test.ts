/**
 * Every store on a disk that refuses it: no space, no permission, read-only. Each ends in `ERR_STORAGE_FAILED` with a
 * sentence that says what to do, never in a stack trace.
 */
import { spawnSync } from 'node:child_process'
import { chmod, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describeUnless, needs } from '@cipherlog/testkit/skipping'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { canMount } from '../support/mounts.ts'

const stores = ['data directory', 'log', 'state', 'snapshots', 'trail', 'trail of a snapshot', 'signed head', 'notes']

/** In a process of its own, which can give up the rights of root once everything is loaded. */
const program = `
  import { join } from 'node:path'
  import { silentLogger } from '@cipherlog/core'
  import * as storage from '@cipherlog/storage'
  import { openApplyMarker } from '${fileURLToPath(new URL('../../packages/server/src/host/data/marker-files.ts', import.meta.url))}'
  import { openSignedHead } from '${fileURLToPath(new URL('../../packages/server/src/host/data/signed-head.ts', import.meta.url))}'
  const [folder, user] = process.argv.slice(1)
  const identity = { cluster: new Uint8Array(32), peerId: new Uint8Array(16) }
  const at = (name) => join(folder, name)
  const openers = {
    'data directory': () => storage.openDataDirectory(at('data'), identity),
    log: async () => {
      const wal = await storage.createFileWal(at('wal'), { identity })
      await wal.open()
      await wal.append({ group: new Uint8Array(16), entries: [], hardState: { term: 1, commit: 0 }, fencingTerm: 1 })
    },
    state: () => storage.createLevelStateStore(at('state')),
    snapshots: () => storage.openFileSnapshots(at('snapshots')),
    trail: () => storage.openFileTrail(at('trail'), 0),
    'trail of a snapshot': () => storage.installFileTrail(at('installed'), {}, []),
    'signed head': () => openSignedHead(at('signed-head'), { isNew: true }),
    notes: async () => (await openApplyMarker(at('apply-note'), silentLogger)).write({ version: 1, from: 0, ended: true }),
  }
  if (user !== undefined) process.seteuid(Number(user))
  const found = {}
  for (const [store, open] of Object.entries(openers)) {
    found[store] = await open().then(
      () => 'opened',
      (error) => [error.code ?? error.name, error.problem, error.message],
    )
  }
  console.log(JSON.stringify(found))
  process.exit(0)`

function openAll(
  folder: string,
  user?: number,
): Record<string, readonly [code: string, problem: string, text: string]> {
  const words = ['--input-type=module', '-e', program, folder, ...(user === undefined ? [] : [String(user)])]
  // Where the packages are found.
  const cwd = fileURLToPath(new URL('.', import.meta.url))
  const { stdout, stderr } = spawnSync(process.execPath, words, { encoding: 'utf8', cwd })
  if (stdout === '') throw new Error(stderr)
  return JSON.parse(stdout) as ReturnType<typeof openAll>
}

describeUnless(needs('the right to mount', canMount))('a store whose disk refuses it', () => {
  let folder: string
  beforeEach(async () => (folder = await mkdtemp(join(tmpdir(), 'cipherlog-refusing-'))))
  afterEach(async () => {
    spawnSync('umount', ['--lazy', folder])
    await rm(folder, { recursive: true, force: true })
  })
  const mount = (...options: string[]): void => {
    const { status, stderr } = spawnSync('mount', [...options, folder], { encoding: 'utf8' })
    if (status !== 0) throw new Error(stderr)
  }

  test('has no space: the error says to free some', async () => {
    // No file can be made any more, as on a disk that is full to the last block.
    mount('-t', 'tmpfs', '-o', 'size=1m,nr_inodes=8', 'tmpfs')
    for (let number = 0; ; number++) {
      try {
        await writeFile(join(folder, `filler-${number}`), new Uint8Array(262_144))
      } catch {
        break
      }
    }
    const found = openAll(folder)
    for (const store of stores) {
      expect([store, ...found[store]!.slice(0, 2)]).toEqual([store, 'ERR_STORAGE_FAILED', 'full'])
      expect(found[store]![2]).toMatch(
        /^There is no space left for .*; free some on its disk, then start this node again/,
      )
    }
  })

  test('is read-only: says that it must be mounted writable', () => {
    mount('-t', 'tmpfs', '-o', 'size=1m,ro', 'tmpfs')
    const found = openAll(folder)
    for (const store of stores) {
      expect([store, ...found[store]!.slice(0, 2)]).toEqual([store, 'ERR_STORAGE_FAILED', 'readOnly'])
    }
  })

  test('belongs to another user: says that this process needs permission', async () => {
    const own = join(folder, 'own')
    await mkdir(own)
    await chmod(folder, 0o755)
    await chmod(own, 0o700)
    const found = openAll(own, 65_534)
    for (const store of stores) {
      expect([store, ...found[store]!.slice(0, 2)]).toEqual([store, 'ERR_STORAGE_FAILED', 'forbidden'])
    }
  })
})
