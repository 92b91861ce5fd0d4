/** The options by which a write says that it has no subject, no expiry or no partition. */
import type { Cipherlog, Kv } from '@cipherlog/client'
import { CipherlogError, errorCode } from '@cipherlog/core'
import type { CliCommand } from '../../session/context.ts'
import { withoutPartition } from './partition.ts'

export interface ReplacingOptions {
  readonly subject?: string
  readonly expiresIn?: string
  readonly withoutSubject?: true
  readonly withoutExpiry?: true
  readonly ifAbsent?: boolean
}

/** For a write that cannot expire. */
export function withoutSubject(command: CliCommand): CliCommand {
  const meaning = 'write without a subject, although the present value or the schema has one'
  return withoutPartition(command).option('--without-subject', meaning)
}

export function withRemovals(command: CliCommand): CliCommand {
  const meaning = 'write without an expiry, although the present value or the schema has one'
  return withoutSubject(command).option('--without-expiry', meaning)
}

export const subjectAndExpiryOf = ({ subject, expiresIn, withoutSubject, withoutExpiry }: ReplacingOptions) => ({
  subject: withoutSubject ? null : subject,
  expiresIn,
  expiresAt: withoutExpiry && null,
})

/** Older rules let a put drop a subject or an expiry. The library refuses to drop what its connection has read, so this reads. */
export async function readReplaced(log: Cipherlog, kv: Kv, name: string, options: ReplacingOptions): Promise<void> {
  const { subject, expiresIn, withoutSubject, withoutExpiry, ifAbsent } = options
  const { omissionsSince } = await import('@cipherlog/registry')
  if (ifAbsent === true || log.view.current.registry.rulesVersion >= omissionsSince) return
  if ((subject ?? withoutSubject) !== undefined && (expiresIn ?? withoutExpiry) !== undefined) return
  await kv.get(name).catch(async (error: unknown) => {
    const { isProblemOfValue } = await import('@cipherlog/client/stored-data')
    // A put needs neither the right nor the key to read.
    if (isProblemOfValue(error) || ['ERR_POLICY_READ', 'ERR_KEY_MISSING'].includes(errorCode(error)!)) return
    if (!(error instanceof CipherlogError)) throw error
    const message = `Nothing was written, because the present value cannot be read for its subject and expiry. ${error.message} To replace it unread, give --subject or --without-subject, and --expires-in or --without-expiry.`
    throw new CipherlogError(error.code, message, { cause: error, details: error.details })
  })
}
