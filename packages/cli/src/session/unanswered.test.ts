import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CommandOutcomeUnknownError } from '@cipherlog/client'
import { exitCodeOf } from '@cipherlog/common/exit-codes'
import { CipherlogError, ProposalOutcomeUnknownError } from '@cipherlog/core'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { Context } from './context.ts'
import { keepUnanswered } from './unanswered.ts'

let directory: string
beforeEach(async () => void (directory = await mkdtemp(join(tmpdir(), 'cipherlog-unanswered-'))))
afterEach(() => rm(directory, { recursive: true }))

const never = (): Promise<never> => Promise.reject(new Error('nobody asked'))
const unanswered = (bytes: Uint8Array) => new CommandOutcomeUnknownError({ bytes, resend: never, lookUp: never })

test('a command without an answer is saved to a file, and the error says how to resume it', async () => {
  const bytes = new Uint8Array([7, 8, 9])
  for (let time = 0; time < 2; time++) {
    const error = (await keepUnanswered(unanswered(bytes), { directory } as Context)) as CipherlogError
    const files = await readdir(directory)
    expect(files).toHaveLength(1)
    const file = join(directory, files[0]!)
    expect(error.message).toContain(`cipherlog resume ${file}`)
    expect(new Uint8Array(await readFile(file))).toEqual(bytes)
    expect(exitCodeOf(error)).toBe(69)
  }
  await keepUnanswered(unanswered(new Uint8Array([1])), { directory } as Context)
  expect(await readdir(directory)).toHaveLength(2)
})

test('a file that cannot be written does not hide that the command may have been applied', async () => {
  const nowhere = { directory: join(directory, 'missing') } as Context
  const error = (await keepUnanswered(unanswered(new Uint8Array([1])), nowhere)) as CipherlogError
  expect(error.code).toBe('ERR_OUTCOME_UNKNOWN')
  expect(error.message).toMatch(/could not be saved.*before you write it again/)
})

test('other errors are unchanged, including those of key events', async () => {
  for (const error of [new CipherlogError('ERR_BUSY', 'later'), new ProposalOutcomeUnknownError()]) {
    expect(await keepUnanswered(error, { directory } as Context)).toBe(error)
  }
  expect(await readdir(directory)).toEqual([])
})
