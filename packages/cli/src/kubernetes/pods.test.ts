import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describeUnless, needsLinux } from '@cipherlog/testkit/skipping'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { Pods } from './pods.ts'

const limits = { msMax: 50, pollMs: 1 }
const podOf = (name: string, metadata = {}, state: object = { running: {} }) => ({
  metadata: { name, ...metadata },
  spec: {},
  status: { containerStatuses: [{ name: 'keys', state }] },
})

// The scripts are for the tools of the image.
describeUnless(needsLinux)('the keys of the continuous backup', () => {
  let folder: string
  let followers: object[] | undefined
  const ofFollower = (name: string): string => join(folder, 'followed/.node', name)
  const writeNode = (keys: Buffer): void => {
    mkdirSync(join(folder, 'data/node'), { recursive: true })
    writeFileSync(join(folder, 'data/node/node.keys'), keys, { mode: 0o600 })
    writeFileSync(join(folder, 'data/node/genesis.cbor'), 'genesis')
    writeFileSync(join(folder, 'data/node/node.toml'), 'api = "[::]:7443"\npeers = "[::]:7543"\n')
  }
  /** Each pod sees only its own volume. */
  const pods = new Pods(
    { context: 'test', namespace: 'bank', name: 'books' },
    async ([, , verb, what, ...rest], _, input) => {
      if (what === 'deployments') return followers === undefined ? '' : 'deployment.apps/books-follow\n'
      if (verb === 'get') return JSON.stringify({ items: followers })
      const volume = { 'books-0': '/data', 'books-follow-new': '/followed' }[what!]!
      const script = rest.at(-1)!.replaceAll(volume, join(folder, volume))
      return execFileSync('sh', ['-ec', script], {
        encoding: 'utf8',
        input: rest.includes('--stdin') ? input : '',
        stdio: 'pipe',
      })
    },
  )
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'cipherlog-pods-'))
    followers = [podOf('books-follow-old', { deletionTimestamp: 'now' }), podOf('books-follow-new')]
  })
  afterEach(() => rmSync(folder, { recursive: true }))

  test('are copied from the first pod, and again when that pod has new ones', async () => {
    for (const keys of [Buffer.of(0, 255, 10, 128), Buffer.of(254, 13, 0)]) {
      writeNode(keys)
      expect(await pods.equipFollower(limits)).toBe('books-follow-new')
      expect(readFileSync(ofFollower('node.keys'))).toEqual(keys)
    }
    expect(statSync(ofFollower('node.keys')).mode & 0o777).toBe(0o600)
    expect(readFileSync(ofFollower('node.toml'), 'utf8')).toBe(
      'api = "books-0.books.bank.svc:7443"\npeers = "books-0.books.bank.svc:7543"\n',
    )
  })

  test('stay as they are if the first pod cannot supply all files', async () => {
    writeNode(Buffer.of(1))
    await pods.equipFollower(limits)
    writeNode(Buffer.of(2))
    rmSync(join(folder, 'data/node/genesis.cbor'))
    await expect(pods.equipFollower(limits)).rejects.toThrow('genesis.cbor')
    expect(readFileSync(ofFollower('node.keys'))).toEqual(Buffer.of(1))
  })

  test('are not read without a follower, and a follower that does not start is an error', async () => {
    followers = undefined
    expect(await pods.equipFollower(limits)).toBeUndefined()
    followers = [podOf('books-follow-new', {}, {})]
    await expect(pods.equipFollower(limits)).rejects.toMatchObject({ code: 'ERR_TIMEOUT' })
  })
})
