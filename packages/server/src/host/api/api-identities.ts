/** Chooses the certificates of the API. The signature algorithms that a client offers decide which one it gets. */
import { createPrivateKey, X509Certificate, type KeyObject } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { decodeAsciiFile, toHex } from '@cipherlog/core'
import type { NodeKeys } from '@cipherlog/format'
import { ConfigError, hostOf, type NodeConfig } from '../config/config.ts'
import { browserTlsIdentity, pinnedTlsIdentity, type TlsIdentity } from '../net/tls.ts'

/**
 * The replica's own certificate, for clients that know its key, and one for all others: the operator's, or a self-signed one.
 * An operator's certificate with an Ed25519 key is served alone, since TLS can offer only one for each type of key.
 * @throws ConfigError `ERR_CONFIG` if a file cannot be read, is no certificate or key, or the two do not belong together.
 */
export async function apiIdentities(
  { tls, advertise, listen }: Pick<NodeConfig, 'tls' | 'advertise' | 'listen'>,
  keys: NodeKeys,
): Promise<TlsIdentity[]> {
  const pinned = pinnedTlsIdentity(keys.tls, `cipherlog-api-${toHex(keys.peerId)}`)
  if (tls !== undefined) {
    const given = await readIdentity(tls)
    return createPrivateKey(given.privateKey).asymmetricKeyType === 'ed25519' ? [given] : [pinned, given]
  }
  const named = advertise?.api === undefined ? [] : [hostOf(advertise.api)]
  const hosts = [...new Set([...named, listen.api.host, 'localhost'])]
  return [pinned, { ...browserTlsIdentity(hosts), isLastResort: true }]
}

async function readIdentity({ certFile, keyFile }: NonNullable<NodeConfig['tls']>): Promise<TlsIdentity> {
  const certificate = await readPem(certFile, 'tls.cert_file')
  const privateKey = await readPem(keyFile, 'tls.key_file')
  let leaf: X509Certificate
  let key: KeyObject
  try {
    leaf = new X509Certificate(certificate)
  } catch (cause) {
    throw new ConfigError(certFile, 'tls.cert_file', 'is not a certificate in PEM format', cause)
  }
  try {
    key = createPrivateKey(privateKey)
  } catch (cause) {
    throw new ConfigError(keyFile, 'tls.key_file', 'is not a private key in PEM format without a passphrase', cause)
  }
  if (!leaf.checkPrivateKey(key)) {
    throw new ConfigError(keyFile, 'tls.key_file', `is not the key of the first certificate in ${certFile}`)
  }
  return { certificate, privateKey }
}

async function readPem(file: string, setting: string): Promise<string> {
  try {
    return decodeAsciiFile(await readFile(file))
  } catch (cause) {
    throw new ConfigError(file, setting, `cannot be read (${(cause as NodeJS.ErrnoException).code})`, cause)
  }
}
