/** The subject and the expiry of `put` and `files put`, which replace those of the present value. */
import { CipherlogError, errorCode } from '@cipherlog/core'
import type { CliCommand } from '../../session/context.ts'

export interface ReplacingOptions {
  readonly subject?: string
  readonly expiresIn?: string
  readonly withoutSubject?: true
  readonly withoutExpiry?: true
  readonly ifAbsent?: boolean
}

export function withRemovals(command: CliCommand): CliCommand {
  return command
    .option('--without-subject', 'write without a subject, although the present value has one')
    .option('--without-expiry', 'write without an expiry, although the present value has one')
}

/** The options of the put. The library refuses to drop what its connection has read, so this reads the present value first. */
export async function subjectAndExpiryOf(
  handle: { get(name: string): Promise<unknown> },
  name: string,
  { subject, expiresIn, withoutSubject, withoutExpiry, ifAbsent }: ReplacingOptions,
) {
  if (ifAbsent !== true && ((subject ?? withoutSubject) === undefined || (expiresIn ?? withoutExpiry) === undefined)) {
    await handle.get(name).catch(async (error: unknown) => {
      const { isProblemOfValue } = await import('@cipherlog/client/stored-data')
      // A put needs neither the right nor the key to read.
      if (
        isProblemOfValue(error) ||
        ['ERR_POLICY_READ', 'ERR_KEY_MISSING', 'ERR_VERIFY_FILE'].includes(errorCode(error)!)
      )
        return
      if (!(error instanceof CipherlogError)) throw error
      const message = `Nothing was written, because the present value cannot be read for its subject and expiry. ${error.message} To replace it unread, give --subject or --without-subject, and --expires-in or --without-expiry.`
      throw new CipherlogError(error.code, message, { cause: error, details: error.details })
    })
  }
  return { subject: withoutSubject ? null : subject, expiresIn, expiresAt: withoutExpiry && null }
}
