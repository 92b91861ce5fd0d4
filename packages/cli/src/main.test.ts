import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { expect, onTestFinished, test, vi } from 'vitest'
import { run } from './program.ts'
import { testIo } from './streams.fixture.ts'

async function emptyFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-main-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  return folder
}

test('a command whose output has no reader does not end with 0', { timeout: 60_000 }, async () => {
  const args = ['init', '--nodes', '1', '--json', '--passphrase-file', '-', '--dir', await emptyFolder()]
  const child = spawn(process.execPath, [join(import.meta.dirname, '../bin/cipherlog.js'), ...args])
  // The command waits for its passphrase, so it cannot print before the output is closed.
  await once(child.stdout.destroy(), 'close')
  child.stdin.end('correct-horse\n')
  const [printed, [code]] = await Promise.all([text(child.stderr), once(child, 'exit')])
  expect(code).toBe(78)
  expect(printed).toContain('{"error":{"code":"ERR_FILE","message":"Standard output could not be written')
})

test.for([
  ['watch', false],
  ['list lots', false],
  ['files list photos', false],
  ['doctor --help', false],
  ['indexes check lots', true],
  ['clients add shop --secret --grant lots', true],
] as const)('the whole output of `%s` is required: %s', async ([line, isRequired]) => {
  const requireWholeOutput = vi.fn<() => void>()
  const code = await run([...line.split(' '), '--dir', await emptyFolder()], { ...testIo(), requireWholeOutput })
  expect(code).not.toBe(2)
  expect(requireWholeOutput).toHaveBeenCalledTimes(isRequired ? 1 : 0)
})
