import { CipherlogError, errorCode } from '@cipherlog/core'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { problemOf } from './await-quorum.ts'

describe('problemOf()', () => {
  beforeEach(() => vi.useFakeTimers())
  afterEach(() => vi.useRealTimers())
  const never = new AbortController().signal
  const failing = (code: string) => vi.fn(() => Promise.reject(new CipherlogError(code, 'No.')))

  test('tries again for half a minute while there is no quorum', async () => {
    const late = failing('ERR_KEY_UNPROVEN')
    const problem = problemOf(late, never)
    await vi.advanceTimersByTimeAsync(29_000)
    late.mockImplementation(() => Promise.resolve() as Promise<never>)
    await vi.advanceTimersByTimeAsync(1000)
    expect(await problem).toBeUndefined()

    const without = problemOf(failing('ERR_KEY_UNPROVEN'), never)
    await vi.advanceTimersByTimeAsync(31_000)
    expect(errorCode(await without)).toBe('ERR_UNAVAILABLE')
  })

  test('does not retry after a permanent error or an interruption', async () => {
    const register = failing('ERR_KEYRING_FILE')
    expect(errorCode(await problemOf(register, never))).toBe('ERR_KEYRING_FILE')
    expect(register).toHaveBeenCalledOnce()
    const stop = new AbortController()
    const hanging = problemOf(() => new Promise(() => {}), stop.signal)
    stop.abort()
    expect(await hanging).toBeUndefined()
  })
})
