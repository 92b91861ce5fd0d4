/**
 * Exit codes of `cipherlog-node`, after sysexits(3). A service manager uses them to decide whether to start the node
 * again, so they are part of the interface. docs/ERRORS.md lists them.
 */
import { CipherlogError, errorCode } from '@cipherlog/core'
import { isTokenOutage } from '@cipherlog/crypto/signature/token'
import { StorageFailedError } from '@cipherlog/storage'
import { ConfigError } from './config/config.ts'

export const exitCodes = {
  /** A broken invariant, damage, a full or failing disk, or a token that is away. Another start may succeed. */
  software: 70,
  /** A setting or a file of this machine is wrong. Every start fails until somebody has corrected it. */
  config: 78,
} as const

const config: ReadonlySet<string | undefined> = new Set([
  'ERR_CONFIG',
  'ERR_KEYS_FILE',
  'ERR_GENESIS_FILE',
  'ERR_TOKEN',
  'ERR_MACHINE_INVALID',
])

export function exitCodeOf(error: unknown): (typeof exitCodes)[keyof typeof exitCodes] {
  if (isTokenOutage(error)) return exitCodes.software
  const isForbidden = error instanceof StorageFailedError && (error.problem ?? 'full') !== 'full'
  return isForbidden || config.has(errorCode(error)) ? exitCodes.config : exitCodes.software
}

/** An unusable file that a setting names, such as a certificate, counts as an error of the setting. */
export function withSetting(error: unknown): unknown {
  if (error instanceof CipherlogError || !(error instanceof Error)) return error
  const { code, path } = error as NodeJS.ErrnoException
  if (code === undefined || path === undefined) return error
  return new ConfigError(path, '', `this file cannot be used (${code}); look at the setting that names it`, error)
}
