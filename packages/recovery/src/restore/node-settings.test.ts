import { mkdir, mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { privateMode } from '@cipherlog/testkit/skipping'
import { stringify } from 'smol-toml'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { carrySettings } from './node-settings.ts'

let directory: string
beforeEach(async () => void (directory = await mkdtemp(join(tmpdir(), 'cipherlog-settings-'))))
afterEach(() => rm(directory, { recursive: true }))

async function write(path: string, content: string | object): Promise<void> {
  await mkdir(dirname(join(directory, path)), { recursive: true })
  await writeFile(join(directory, path), typeof content === 'string' ? content : stringify(content), { mode: 0o600 })
}

const carry = (count: number, areLocal = true) =>
  carrySettings(
    directory,
    Array.from({ length: count }, (_, i) => join(directory, 'nodes', `${i + 1}`)),
    areLocal,
  )
const generated = { data_dir: 'data', join: true, listen: { api: '127.0.0.1:1' }, peers: [] }
const origins = { allowed_origins: ['https://shop.test'] }
const tls = { cert_file: 'tls/api.crt', key_file: 'tls/api.key' }

test('new nodes get the newest settings with their certificates, and do not share a log file', async () => {
  const own = { ...origins, tls, archive: { location: '/cold' }, log: { level: 'warn', file: '/var/log/1' } }
  await write('nodes.9/1/node.toml', { allowed_origins: ['https://former.test'] })
  await write('nodes.10/2/node.toml', { ...generated, ...own })
  await write('nodes.11/1/node.keys', 'of a killed restore')
  for (const path of Object.values(tls)) await write(`nodes.10/2/${path}`, path)
  expect(await carry(2)).toEqual({
    settings: [own, { ...own, log: { level: 'warn' } }],
    warnings: [expect.stringContaining('The archive in /cold keeps')],
  })
  const key = join(directory, 'nodes/2', tls.key_file)
  expect([await readFile(key, 'utf8'), (await stat(key)).mode & 0o777]).toEqual([tls.key_file, privateMode])
  expect(await carry(1, false)).toEqual({
    settings: [origins],
    warnings: [expect.stringContaining(': tls, archive, log.'), expect.stringContaining('The archive in /cold keeps')],
  })
})

test('each setting that is left out is named', async () => {
  expect((await carry(1)).warnings).toEqual([expect.stringContaining('default settings')])
  await write('nodes.0/1/node.toml', { ...origins, token: 'pkcs11:token=a', listen: { api: '[::]:1' }, tls })
  await write('nodes.0/2/node.toml', { ...origins, mirror: { location: 'https://s3.test/b' } })
  await write('nodes.0/3/node.toml', '[[')
  const named = ['3/node.toml cannot be read', ': token, listen, tls.', ': mirror.']
  expect(await carry(1)).toEqual({
    settings: [origins],
    warnings: named.map((text): unknown => expect.stringContaining(text)),
  })
  expect((await carry(2)).warnings.at(-1)).toContain('old mirrors')
})
