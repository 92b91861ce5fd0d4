/** Errors of a token. All have the code `ERR_TOKEN`; transient ones are marked as outages. */
import { CipherlogError } from '@cipherlog/core'
import { answers } from './pkcs11.ts'

const pinAdvice: Readonly<Record<number, string>> = {
  [answers.pinIncorrect]: ': it is wrong. After a few attempts the token locks itself',
  [answers.pinInvalid]: ': it is wrong',
  [answers.pinLength]: ': it is wrong',
  [answers.pinExpired]: ': it has expired',
  [answers.pinLocked]: ': it is locked after too many wrong ones. The token’s administrator can set a new one',
}

/** Whether the token is absent or has failed. False for a wrong PIN or URI, which another attempt does not correct. */
export function isTokenOutage(error: unknown): error is CipherlogError {
  return error instanceof CipherlogError && error.code === 'ERR_TOKEN' && error.details['isOutage'] === true
}

export function tokenOutage(message: string, cause?: unknown): CipherlogError {
  return new CipherlogError('ERR_TOKEN', message, { cause, details: { isOutage: true } })
}

/** Calls the token's library. @param expected - a return value that is not an error. */
export function callToken<T>(problem: string, call: () => T, expected?: number): T {
  try {
    return call()
  } catch (cause) {
    const { code, message } = cause as { readonly code?: number; readonly message: string }
    if (expected !== undefined && code === expected) return undefined as T
    const advice = pinAdvice[Number(code)]
    if (advice === undefined) throw tokenOutage(`${problem} (${message}).`, cause)
    throw new CipherlogError('ERR_TOKEN', `${problem}${advice}.`, { cause })
  }
}

/** Uses a file that the URI names. */
export function useFile<T>(problem: string, use: () => T): T {
  try {
    return use()
  } catch (cause) {
    throw new CipherlogError('ERR_TOKEN', `${problem} (${(cause as Error).message}).`, { cause })
  }
}
