import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { formatProfile, readProfile, tlsOf } from './profile.ts'

let directory: string
beforeAll(async () => (directory = await mkdtemp(join(tmpdir(), 'cipherlog-profile-'))))
afterAll(() => rm(directory, { recursive: true }))

const write = (text: string) => writeFile(join(directory, 'cipherlog.toml'), text)
const good = `name = "example.test/dev"
endpoints = [ "https://127.0.0.1:7101" ]
trust_policy = "trust-policy.cbor"
keyring = "me.keyring"
memory = "me.memory"
client = "00112233445566778899aabbccddeeff"
`

describe('readProfile()', () => {
  test('parses a formatted profile, and resolves paths relative to the file', async () => {
    await write(good)
    const profile = await readProfile(directory)
    expect(profile.keyringFile).toBe(join(directory, 'me.keyring'))
    expect(formatProfile(profile)).toBe(good)
  })

  test('authenticates endpoints by the CA that `ca` names, else by the keys of the replicas', async () => {
    const tlsWith = async (line: string) => {
      await write(good + line)
      const profile = await readProfile(directory)
      expect(formatProfile(profile)).toBe(good + line)
      return tlsOf(profile)
    }
    const ca = '-----BEGIN CERTIFICATE-----\n'
    await writeFile(join(directory, 'proxy.pem'), ca)
    expect(await tlsWith('')).toEqual({ kind: 'pinned' })
    expect(await tlsWith('ca = "system"\n')).toEqual({ kind: 'ca' })
    expect(await tlsWith('ca = "proxy.pem"\n')).toEqual({ kind: 'ca', ca })
    await expect(tlsWith('ca = "missing.pem"\n')).rejects.toThrow('missing.pem cannot be read')
    await expect(tlsWith('ca = "cipherlog.toml"\n')).rejects.toThrow('has no PEM certificate')
  })

  test('says how to create a cluster if the folder has none', async () => {
    await expect(readProfile(join(directory, 'nowhere'))).rejects.toThrow(/cipherlog init/)
  })

  test.each([
    ['an unknown key', `${good}keyrng = "x"\n`, /: .*"keyrng"/],
    ['a missing key', good.replace(/client.*\n/, ''), /: client: is missing\.$/],
    ['an endpoint without TLS', good.replace('https:', 'http:'), /: endpoints\.0: an endpoint looks like https/],
    ['an upper-case id', good.replace('aabb', 'AABB'), /: client: a client id has 32 lowercase/],
    ['no TOML', 'name =', /:1:\d+ is not valid TOML here: /],
    ['a copied space', good.replace('keyring =', 'keyring\u00a0='), /:4:\d+ is not valid TOML here: .* no-break space/],
  ])('refuses %s, and names the file and the problem', async (_what, text, fault) => {
    await write(text)
    const error = await readProfile(directory).catch((caught: unknown) => caught)
    expect(error).toMatchObject({ code: 'ERR_DIRECTORY' })
    expect((error as Error).message).toMatch(new RegExp(`/cipherlog\\.toml${fault.source}`))
  })

  test('reads a file saved by a Windows editor', async () => {
    await write(good)
    const profile = await readProfile(directory)
    await writeFile(join(directory, 'cipherlog.toml'), `\ufeff${good.replaceAll('\n', '\r\n')}`, 'utf16le')
    expect(await readProfile(directory)).toEqual(profile)
  })

  test('reports an unreadable file as a read error, not as a missing cluster', async () => {
    const other = join(directory, 'other')
    await mkdir(join(other, 'cipherlog.toml'), { recursive: true })
    await expect(readProfile(other)).rejects.toThrow(/cipherlog\.toml cannot be read: EISDIR/)
  })
})
