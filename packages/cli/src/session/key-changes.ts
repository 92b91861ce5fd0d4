/** What the commands share that give and take keys: the question before a key opens more, and the result of a call that has left work. */
import { CipherlogError } from '@cipherlog/core'
import { confirm } from './confirm.ts'
import type { Context } from './context.ts'

export const opensMoreHelp = 'accept that a shared keyset opens a namespace to a reader without a grant'

/** Makes a call, and repeats it with `force` if a key would open more than the grants allow and the person agrees. */
export async function withConsent<T>(
  context: Context,
  yes: boolean | undefined,
  call: (force: boolean) => Promise<T>,
): Promise<T> {
  const { KeyOpensMoreError } = await import('@cipherlog/operator/access')
  try {
    return await call(yes === true)
  } catch (error) {
    if (!(error instanceof KeyOpensMoreError) || !(await confirm(context, `Accept that ${error.what}?`))) throw error
    return call(true)
  }
}

/** These come after the change, and their `details` are its result. */
const afterChange = ['ERR_KEYS_NOT_TAKEN', 'ERR_KEYS_NOT_GIVEN', 'ERR_NO_KIT_LEFT']

/** The result of a call, and the error that the command throws once it has printed that result. */
export async function withWorkLeft<T>(call: Promise<T>): Promise<{ readonly done: T; readonly left?: CipherlogError }> {
  try {
    return { done: await call }
  } catch (left) {
    if (!(left instanceof CipherlogError) || !afterChange.includes(left.code)) throw left
    return { done: left.details as T, left }
  }
}
