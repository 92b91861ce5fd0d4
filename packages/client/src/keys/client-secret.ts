/**
 * The one line from which a program without a folder connects (docs/reference/formats/client-secret.md).
 *
 * Invariant: no error repeats any part of the line.
 */
import { CipherlogError, decode, encode, equalBytes, fromBase64, refuseUnknownOptions, toBase64 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import type { TrustPolicy } from '@cipherlog/format'
import { clientSecret, type ClientSecret } from '@cipherlog/format/client-secret'
import { trustOptions } from '../connect-options.ts'
import type { TlsTrust } from '../node/http2-session.ts'
import { Keyring, keyringBytesMax } from './keyring.ts'

const prefix = 'cipherlog-secret:'

/** These keyrings cannot keep a content key for the next connection. */
export const keyringsOfSecrets = new WeakSet<Keyring>()

/** The options of `Cipherlog.connect` that a secret holds. */
export interface SecretParts {
  readonly endpoints: readonly string[]
  readonly trustPolicy: TrustPolicy
  /** The keys of one client. The secret holds all of them, unencrypted. */
  readonly keyring: Keyring
  readonly tls?: TlsTrust | undefined
}

/** Returns the line for `Cipherlog.fromSecret`. Its holder can do everything that the keyring can. */
export function encodeSecret(parts: SecretParts, options: Record<string, never> = {}): string {
  refuseUnknownOptions('encodeSecret', parts, { endpoints: true, keyring: true, ...trustOptions })
  refuseUnknownOptions('encodeSecret', options, {})
  const { endpoints, trustPolicy, keyring, tls } = parts
  const ca = tls?.kind === 'ca' ? { ca: [tls.ca ?? []].flat() } : {}
  const secret: ClientSecret = { version: 1, endpoints: [...endpoints], trustPolicy, keys: [...keyring.entries], ...ca }
  return prefix + toBase64(encode(clientSecret, { ...secret, checksum: checksumOf(secret) }))
}

const checksumOf = (secret: ClientSecret): Uint8Array => sha256(encode(clientSecret, secret)).slice(0, 8)

/** @throws CipherlogError `ERR_SECRET` */
export function decodeSecret(line = ''): SecretParts {
  const { endpoints, trustPolicy, keys, ca } = parse(line.trim())
  // A new key that only this instance knows would lock out all others, and be lost when it ends.
  const save = () => Promise.reject(unusable('cannot store new keys; use a client with a folder for this call'))
  const tls: TlsTrust | undefined = ca && { kind: 'ca', ca: ca.length === 0 ? undefined : ca }
  const keyring = new Keyring(keys, { save })
  keyringsOfSecrets.add(keyring)
  return { endpoints, trustPolicy, keyring, tls }
}

function parse(line: string): ClientSecret {
  if (line === '')
    throw unusable('is missing; set CIPHERLOG_SECRET to the line that `cipherlog clients add --secret` prints')
  if (!line.startsWith(prefix)) throw unusable(`does not begin with ${prefix} Copy the whole line, without quotes`)
  try {
    const { checksum, ...secret } = decode(clientSecret, fromBase64(line.slice(prefix.length)), keyringBytesMax)
    if (checksum === undefined || equalBytes(checksum, checksumOf(secret))) return secret
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
  }
  throw unusable('is incomplete or was changed; copy the whole line')
}

function unusable(what: string): CipherlogError {
  return new CipherlogError('ERR_SECRET', `The secret ${what}.`)
}
