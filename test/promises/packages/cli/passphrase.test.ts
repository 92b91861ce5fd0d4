import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { PassThrough, Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { createKeyringFile, Keyring, openKeyringFile } from '@cipherlog/client'
import { systemRandom } from '@cipherlog/core'
import { openWithPassphrase, sealWithPassphrase } from '@cipherlog/crypto/seal'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { readPassphrase, type PassphraseSource } from '../../../../packages/cli/src/terminal/passphrase.ts'
import { testIo } from '../../../../packages/cli/src/streams.fixture.ts'

let directory: string
beforeAll(async () => (directory = await mkdtemp(join(tmpdir(), 'cipherlog-passphrase-'))))
afterAll(() => rm(directory, { recursive: true }))

let warnings: string[]
beforeEach(() => void (warnings = []))

const source = (parts: Partial<PassphraseSource> & { readonly file?: string }): PassphraseSource => ({
  ...testIo(),
  file: undefined,
  output: { warn: (text) => void warnings.push(text) },
  option: '--passphrase-file',
  variable: 'CIPHERLOG_PASSPHRASE',
  ...parts,
})
const once = { confirm: false, question: 'Passphrase: ' }
const anew = { ...once, confirm: true }

describe('readPassphrase()', () => {
  test('prefers the first line of the file to the environment', async () => {
    const file = join(directory, 'two-lines')
    await writeFile(file, 'from the file\r\nsecond line\n')
    expect(await readPassphrase(source({ file, env: { CIPHERLOG_PASSPHRASE: 'other' } }), anew)).toBe('from the file')
  })

  test('reads a file in UTF-16, as PowerShell writes it', async () => {
    const file = join(directory, 'utf-16')
    await writeFile(file, '\ufeffgrün und blau\r\n', 'utf16le')
    expect(await readPassphrase(source({ file }), anew)).toBe('grün und blau')
  })

  test('reads the environment variable', async () => {
    expect(await readPassphrase(source({ env: { CIPHERLOG_PASSPHRASE: 'x' } }), once)).toBe('x')
  })

  test('refuses an empty passphrase, and says how to give one without a terminal', async () => {
    await expect(readPassphrase(source({ env: { CIPHERLOG_PASSPHRASE: '' } }), once)).rejects.toMatchObject({
      code: 'ERR_PASSPHRASE',
    })
    await expect(readPassphrase(source({}), once)).rejects.toThrow('set CIPHERLOG_PASSPHRASE or give --passphrase-file')
    await expect(readPassphrase(source({ file: join(directory, 'none') }), once)).rejects.toMatchObject({
      code: 'ERR_FILE',
    })
  })

  test('prompts at a terminal without echo, twice for a new passphrase', async () => {
    const io = testIo()
    const stdin = Object.assign(new PassThrough(), { isTTY: true })
    const asked = readPassphrase(source({ stdin, stderr: io.stderr }), { confirm: true, question: 'New: ' })
    stdin.write('secret\n')
    await expect.poll(() => io.err()).toContain('again')
    stdin.write('secret\n')
    expect(await asked).toBe('secret')
    expect(io.err()).toBe('New: \nEnter the passphrase again: \n')
  })

  test('gives up when the terminal is closed', async () => {
    const stdin = Object.assign(new PassThrough(), { isTTY: true })
    const asked = readPassphrase(source({ stdin }), once)
    stdin.end()
    await expect(asked).rejects.toThrow('No passphrase was given')
  })

  test('refuses a confirmation that differs', async () => {
    const io = testIo()
    const stdin = Object.assign(new PassThrough(), { isTTY: true })
    const asked = readPassphrase(source({ stdin, stderr: io.stderr }), { confirm: true, question: 'New: ' })
    stdin.write('secret\n')
    const outcome = expect(asked).rejects.toThrow('differ')
    await expect.poll(() => io.err()).toContain('again')
    stdin.write('secrte\n')
    await outcome
  })
})

let count = 0
const newPath = (): string => join(directory, `file-${count++}`)
const pipeOf = (bytes: Buffer): Readable => Readable.from([...bytes].map((byte) => Buffer.of(byte)))

/** The same bytes from each source. */
async function sourcesOf(bytes: Buffer) {
  const file = newPath()
  await writeFile(file, bytes)
  return {
    file: source({ file }),
    pipe: source({ file: '-', stdin: pipeOf(bytes) }),
    variable: source({ env: { CIPHERLOG_PASSPHRASE: bytes.toString() } }),
  }
}

// In UTF-16, the first letter has the byte of a line feed.
const word = 'Ċisk birra '
const inUtf8 = [word, `${word}\n`, `${word}\r`, `\ufeff${word}\r\n\r\n`].map((each) => Buffer.from(each))
const inUtf16 = [Buffer.from(`\ufeff${word}\r\n`, 'utf16le'), Buffer.from(`\ufeff${word}\n`, 'utf16le').swap16()]
const notText = [Buffer.from('größe\n', 'latin1'), Buffer.from('café', 'latin1'), Buffer.from('plain', 'utf16le')]

test('one secret is one new passphrase from every source', async () => {
  for (const bytes of [...inUtf8, ...inUtf16]) {
    const { file, pipe, variable } = await sourcesOf(bytes)
    for (const each of [file, pipe, ...(inUtf8.includes(bytes) ? [variable] : [])])
      expect(await readPassphrase(each, anew)).toBe(word)
  }
  expect(warnings).toEqual([])
})

test('a new passphrase that is not text is refused from every source', async () => {
  for (const bytes of notText) {
    for (const each of Object.values(await sourcesOf(bytes)))
      await expect(readPassphrase(each, anew)).rejects.toThrow('not text in UTF-8')
  }
})

test('a variable of several lines is not cut to its first line, and a file is cut with a warning', async () => {
  const { variable, file } = await sourcesOf(Buffer.from('BEGIN\nsecret\n'))
  expect([await readPassphrase(variable, anew), await readPassphrase(file, anew)]).toEqual(['BEGIN\nsecret\n', 'BEGIN'])
  expect(warnings).toEqual([expect.stringContaining('All lines'), expect.stringContaining('Only the first line')])
})

test('a pipe keeps what follows a passphrase', async () => {
  const stdin = new PassThrough().end('old\r\nnew\nid\n7\n')
  const next = () => readPassphrase(source({ file: '-', stdin }), anew)
  expect([await next(), await next(), await text(stdin)]).toEqual(['old', 'new', 'id\n7\n'])
  await expect(next()).rejects.toThrow('empty')
})

/** As release 0.2.0 reads each source. */
const earlierReadings = {
  file: (bytes: Buffer) => new TextDecoder().decode(bytes).split(/\r?\n/)[0]!,
  variable: (bytes: Buffer) => bytes.toString(),
  async pipe(bytes: Buffer) {
    for await (const line of createInterface({ input: pipeOf(bytes) })) return line
    return ''
  },
}

test.each([
  ['file', [inUtf8[2]!]],
  ['variable', [inUtf8[1]!, Buffer.from('\nsecond line'), notText[0]!]],
  ['pipe', [inUtf8[3]!, Buffer.from('a\u2028b\n'), ...inUtf16, ...notText]],
] as const)('a keyring that 0.2.0 has sealed from a %s opens, and keeps its passphrase', async (kind, inputs) => {
  for (const bytes of inputs) {
    const [path, earlier] = [newPath(), await earlierReadings[kind](bytes)]
    const plaintext = new Keyring().toBytes()
    await writeFile(
      path,
      await sealWithPassphrase({ passphrase: earlier, plaintext, random: systemRandom, logN: 14 }),
      { mode: 0o600 },
    )
    const passphrase = await readPassphrase((await sourcesOf(bytes))[kind], once)
    await (await openKeyringFile(path, { passphrase })).save()
    const sealed = new Uint8Array(await readFile(path))
    await expect(openWithPassphrase({ passphrase: earlier, sealed })).resolves.toBeDefined()
  }
})

test('a program opens a keyring with the unchanged text of a secret, and not with another', async () => {
  const path = newPath()
  await createKeyringFile(path, { passphrase: word, logN: 14 })
  await openKeyringFile(path, { passphrase: `\ufeff${word}\n` })
  await expect(openKeyringFile(path, { passphrase: `other\n${word}` })).rejects.toMatchObject({
    code: 'ERR_PASSPHRASE',
  })
})
