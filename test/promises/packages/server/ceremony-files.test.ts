import { createHash } from 'node:crypto'
import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { ceremonyFile, giveCeremonyFile } from '@cipherlog/client/ceremony'
import { silentLogger } from '@cipherlog/core'
import { CeremonyFiles } from '../../../../packages/server/src/host/api/ceremony-files.ts'
import { closeAll, start } from '../../../../packages/server/src/host/api/http.fixture.ts'

const file = new Uint8Array(9_000_000).map((_, i) => i >> 8)
const sha256 = new Uint8Array(createHash('sha256').update(file).digest())
const hex = createHash('sha256').update(file).digest('hex')

let folder: string
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-ceremony-'))
  vi.stubEnv('XDG_CACHE_HOME', join(folder, 'cache'))
})
afterEach(async () => {
  vi.unstubAllEnvs()
  await closeAll()
  await rm(folder, { recursive: true })
})

async function replica(name: string, accepted: readonly string[] = [hex], others: readonly string[] = []) {
  const directory = join(folder, name)
  const options = { directory, accepted: () => accepted, others: () => others, logger: silentLogger }
  const ceremonies = new CeremonyFiles(options)
  const { http, address } = await start({ ceremonies })
  const files = () => readdir(directory).catch(() => [])
  return { http, url: `https://127.0.0.1:${address.port}`, files, ceremonies }
}

describe('the file of a ceremony', () => {
  it('reaches every writer from any replica that has it, and is fetched once for each user', async () => {
    const [empty, full] = [await replica('a'), await replica('b')]
    await expect(ceremonyFile([empty.url], sha256)).rejects.toMatchObject({ code: 'ERR_CEREMONY_MISSING' })
    await giveCeremonyFile(full.url, file)
    await giveCeremonyFile(full.url, file)
    expect(await full.files()).toEqual([hex])
    expect(Buffer.compare(await ceremonyFile([empty.url, full.url], sha256), file)).toBe(0)
    await closeAll()
    expect((await ceremonyFile([full.url], sha256)).length).toBe(file.length)
  })

  it('is accepted only under its own hash and if the log names it, and leaves no other file', async () => {
    const { http, url, files } = await replica('a', [hex, 'ab'.repeat(32)])
    const put = { method: 'PUT', body: 'another file' }
    expect(await http(`/ceremony/${hex}`, put)).toMatchObject({ status: 400, text: 'the file has another hash\n' })
    expect((await http(`/ceremony/${'cd'.repeat(32)}`, put)).status).toBe(404)
    await expect(giveCeremonyFile(url, file.subarray(1))).rejects.toMatchObject({ code: 'ERR_NOT_FOUND' })
    const large = { method: 'PUT', body: new Uint8Array(16 * 1024 * 1024 + 1) }
    expect(await http(`/ceremony/${hex}`, large)).toMatchObject({ status: 400 })
    expect((await http(`/ceremony/${hex}`, { method: 'POST' })).status).toBe(405)
    expect((await http(`/ceremony/..%2f${hex}`)).status).toBe(404)
    expect(await files()).toEqual([])
  })

  it('is fetched by a replica that lacks it from one that has it', async () => {
    const [empty, full] = [await replica('a'), await replica('b')]
    await giveCeremonyFile(full.url, file)
    const late = await replica('c', [hex, 'ab'.repeat(32)], [empty.url, full.url])
    await late.ceremonies.keepComplete()()
    expect(await late.files()).toEqual([hex])
  })

  it('is rejected if a replica sends a different file', async () => {
    const { url } = await replica('a')
    await giveCeremonyFile(url, file)
    const lying = await start({
      ceremonies: { answer: () => Promise.resolve({ status: 200, headers: {}, body: [] }) } as unknown as CeremonyFiles,
    })
    const liar = `https://127.0.0.1:${lying.address.port}`
    await expect(ceremonyFile([liar], sha256)).rejects.toThrow('sends another file')
    expect((await ceremonyFile([liar, url], sha256)).length).toBe(file.length)
  })
})
