/**
 * Parses the PKCS #11 URI (RFC 7512) that names a token and its driver:
 *
 *     pkcs11:token=cipherlog?module-path=/usr/lib/softhsm/libsofthsm2.so&pin-source=file:/etc/cipherlog/pin
 */
import { CipherlogError } from '@cipherlog/core'

export interface TokenUri {
  /** Label of the token. */
  readonly token?: string
  readonly serial?: string
  readonly 'slot-id'?: string
  /** `p11tool --list-tokens` prints these two as well. They narrow the choice, and name no token by themselves. */
  readonly model?: string
  readonly manufacturer?: string
  /** Library of the token's maker, an absolute path. */
  readonly 'module-path': string
  /** File that holds the PIN; default: `CIPHERLOG_PIN` of the environment. */
  readonly 'pin-source'?: string
}

const places = ['token', 'serial', 'slot-id'] as const
const settings = ['module-path', 'pin-source'] as const

/** @throws CipherlogError `ERR_TOKEN` that names the wrong part. */
export function parseTokenUri(uri: string): TokenUri {
  const [, path, query = ''] = /^pkcs11:([^?#]*)(?:\?([^#]*))?$/.exec(uri.trim()) ?? []
  if (path === undefined) {
    throw problem('is not a PKCS #11 URI, such as pkcs11:token=NAME?module-path=/usr/lib/softhsm/libsofthsm2.so')
  }
  const found = { ...parts(path, ';', [...places, 'model', 'manufacturer']), ...parts(query, '&', settings) }
  const { 'module-path': modulePath } = found
  if (modulePath === undefined) throw problem('lacks module-path: the library of the token’s maker')
  if (!places.some((place) => place in found)) throw problem('names no token; add token=NAME')
  return { ...found, 'module-path': modulePath }
}

function parts(text: string, separator: string, known: readonly string[]): Readonly<Partial<Record<string, string>>> {
  const found: Record<string, string> = {}
  for (const part of text.split(separator).filter((each) => each !== '')) {
    const [, name = part, value] = /^([^=]*)=(.*)$/s.exec(part) ?? []
    if (name === 'pin-value') throw problem('has the PIN itself; put it into a file, and name that as pin-source')
    if (!known.includes(name))
      throw problem(`has the unknown part ${JSON.stringify(name)}; known are ${known.join(', ')}`)
    if (value === undefined || name in found) throw problem(`needs ${name} once, with a value`)
    try {
      found[name] = decodeURIComponent(value)
    } catch {
      throw problem(`has a broken % in ${name}`)
    }
  }
  return found
}

const problem = (what: string) => new CipherlogError('ERR_TOKEN', `The token URI ${what}.`)
