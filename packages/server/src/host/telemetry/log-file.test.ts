import { mkdtemp, readdir, readFile, rename, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { LogFile } from './log-file.ts'

let folder: string
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-log-'))
})
afterEach(() => rm(folder, { recursive: true, force: true }))
const read = (name: string) => readFile(join(folder, name), 'utf8')

test('a full log is rotated and the oldest file is deleted, without splitting a line', async () => {
  const log = new LogFile(join(folder, 'node.log'), 20)
  for (let i = 10; i < 30; i++) log.write(`line ${i}\n`)
  expect((await readdir(folder)).sort()).toEqual(['node.log', 'node.log.1', 'node.log.2', 'node.log.3', 'node.log.4'])
  expect(await read('node.log')).toBe('line 28\nline 29\n')
  expect(await read('node.log.4')).toBe('line 20\nline 21\n')
  // A restart continues where the file ends.
  new LogFile(join(folder, 'node.log'), 20).write('line 30\n')
  expect(await read('node.log')).toBe('line 30\n')
})

test('a line longer than the file size limit is still written whole', async () => {
  const log = new LogFile(join(folder, 'node.log'), 20)
  log.write('a'.repeat(100))
  log.write('b')
  expect([await read('node.log.1'), await read('node.log')]).toEqual(['a'.repeat(100), 'b'])
})

test('a log that another program moved away continues in a new file', async () => {
  const log = new LogFile(join(folder, 'node.log'), 1000)
  log.write('a')
  await rename(join(folder, 'node.log'), join(folder, 'moved'))
  log.write('b')
  log.reopen()
  log.write('c')
  expect([await read('moved'), await read('node.log')]).toEqual(['ab', 'c'])
})

test('older logs are kept if there is no current log to rotate', async () => {
  const log = new LogFile(join(folder, 'node.log'), 2)
  for (const line of ['a\n', 'b\n', 'c\n']) log.write(line)
  await rename(join(folder, 'node.log'), join(folder, 'moved'))
  log.write('d\n')
  expect(await Promise.all(['node.log', 'node.log.1', 'node.log.2'].map(read))).toEqual(['d\n', 'b\n', 'a\n'])
  expect(await readdir(folder)).toHaveLength(4)
})

test('lines that cannot be written to disk go to standard error, and the node keeps running', async () => {
  const log = new LogFile(join(folder, 'node.log'), 2)
  const said = vi.spyOn(process.stderr, 'write').mockReturnValue(true)
  try {
    log.write('a\n')
    await rm(folder, { recursive: true })
    // A new file is due, and there is no folder for it.
    log.write('b\n')
    expect(said).toHaveBeenCalledWith('b\n')
  } finally {
    said.mockRestore()
  }
})

test('an unwritable location is a configuration error', () => {
  const open = () => new LogFile(join(folder, 'missing', 'node.log'), 10)
  expect(open).toThrow(
    expect.objectContaining({
      name: 'ConfigError',
      code: 'ERR_CONFIG',
      message: expect.stringMatching(/^log\.file: .*ENOENT/),
    }),
  )
})
