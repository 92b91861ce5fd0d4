/** The command and the SDK, as an operator uses them on a cluster folder. */
import { run } from '@cipherlog/cli'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { expect } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'

export const passphrase = 'only for this test'

export async function attempt(directory: string, ...words: string[]) {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  const code = await run(['--dir', directory, '--json', ...words], io)
  return { code, out: io.out(), text: io.out() + io.err() }
}

/** @returns the result of a command that must succeed. */
export async function command<T>(directory: string, ...words: string[]): Promise<T> {
  const { code, out, text } = await attempt(directory, ...words)
  expect(code, text).toBe(0)
  return JSON.parse(out.trim().split('\n').at(-1)!) as T
}

export const connect = (directory: string): Promise<Cipherlog> =>
  Cipherlog.open(directory, { passphrase, memory: inMemory() })
