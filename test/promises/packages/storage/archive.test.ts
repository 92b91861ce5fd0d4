import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { needs, testUnless } from '@cipherlog/testkit/skipping'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { createFileDisk } from '../../../../packages/storage/src/disk/file-disk.ts'
import { type Archive, archivePieceBytes, folderArchive } from '../../../../packages/storage/src/archive/archive.ts'
import {
  hasMinio,
  minioSecrets as secrets,
  startMinio,
} from '../../../../packages/storage/src/archive/s3/minio.fixture.ts'
import { signedHeaders } from '../../../../packages/storage/src/archive/s3/requests.ts'
import { s3Archive } from '../../../../packages/storage/src/archive/s3/s3-archive.ts'
import { withoutZeros } from '../../../../packages/storage/src/archive/without-zeros.ts'

const credentials = () => Promise.resolve(secrets)

let folder = ''
beforeAll(async () => {
  folder = await mkdtemp(path.join(tmpdir(), 'archive-'))
})
afterAll(() => rm(folder, { recursive: true }))

async function startStore(): Promise<{ url: string; stop(): Promise<void> }> {
  const store = await startMinio()
  return { ...store, url: `${store.url}/bucket/some/prefix` }
}

async function expectArchive(archive: Archive): Promise<void> {
  const content = new Uint8Array(archivePieceBytes + 1000).map((_, at) => at * 7 + (at >> 9))
  const piece = (start: number, length: number) => Promise.resolve(content.slice(start, start + length))
  for (const size of [0, 1, 5000, archivePieceBytes, content.length]) {
    await archive.write('tile/body/x001/000', size, piece)
    expect(await archive.size('tile/body/x001/000')).toBe(size)
    const half = size >> 1
    const read = await archive.read('tile/body/x001/000', half, size - half)
    expect(Buffer.compare(read, content.subarray(half, size))).toBe(0)
  }
  await expect(archive.read('tile/body/x001/000', 10, content.length)).rejects.toMatchObject({
    code: 'ERR_UNAVAILABLE',
  })
  await archive.remove('tile/body/x001/000')
  await archive.remove('tile/body/x001/000')
  expect(await archive.size('tile/body/x001/000')).toBeUndefined()
  await expect(archive.read('tile/body/x001/000', 0, 1)).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
}

async function expectNoVersionsLeft(archive: Archive, origin: string): Promise<void> {
  const ask = async (method: string, path: string, body: string | null = null): Promise<string> => {
    const url = new URL(path, origin)
    const response = await fetch(url, {
      method,
      body,
      headers: signedHeaders({ method, url, headers: {} }, secrets, new Date()),
    })
    expect(response.ok).toBe(true)
    return response.text()
  }
  const write = () => archive.write('versioned', 1, () => Promise.resolve(Uint8Array.of(1)))
  const versions = async () => (await ask('GET', '/bucket?versions=')).split('/versioned</Key>').length - 1
  await write()
  for (const status of ['Enabled', 'Suspended']) {
    const setTo = (value: string) =>
      ask('PUT', '/bucket?versioning=', `<VersioningConfiguration><Status>${value}</Status></VersioningConfiguration>`)
    await setTo('Enabled')
    await write()
    await ask('DELETE', '/bucket/some/prefix/versioned')
    await setTo(status)
    await write()
    expect(await versions()).toBeGreaterThanOrEqual(3)
    await archive.remove('versioned')
    expect(await versions(), status).toBe(0)
  }
}

async function expectStore(): Promise<void> {
  const store = await startStore()
  const plain = s3Archive({ url: store.url, credentials })
  await expectArchive(withoutZeros(plain, store.url))
  const pack = new Uint8Array(1_000_000).fill(7, 500_000, 505_000)
  await withoutZeros(plain, store.url).write('tile/body/001', pack.length, (start, length) =>
    Promise.resolve(pack.subarray(start, start + length)),
  )
  expect(await plain.size('tile/body/001.sparse')).toBeLessThan(20_000)
  expect(Buffer.compare(await withoutZeros(plain, store.url).read('tile/body/001', 0, pack.length), pack)).toBe(0)
  const wrong = s3Archive({
    url: store.url,
    credentials: () => Promise.resolve({ ...secrets, secretAccessKey: 'another secret' }),
  })
  const refused = await wrong.write('x', 1, () => Promise.resolve(new Uint8Array(1))).catch(String)
  expect(refused).toMatch(/S3 returned 403/)
  expect(refused).not.toContain('another secret')
  await expectNoVersionsLeft(plain, new URL(store.url).origin)
  await store.stop()
  await expect(s3Archive({ url: store.url, credentials, pausesMs: [] }).size('x')).rejects.toThrow('ECONNREFUSED')
}

test('an archive in a folder stores whole files, and serves byte ranges', () =>
  expectArchive(folderArchive(createFileDisk(folder), folder)))

testUnless(needs('minio', hasMinio))(
  'an archive in an object store keeps whole files, serves ranges, and leaves no old versions',
  expectStore,
)
