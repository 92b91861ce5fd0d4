/**
 * TLS identities without a CA. A replica's TLS key is an Ed25519 seed that is created before genesis. Its public key is
 * in the cosigner set, and peers compare the key with that set only. The certificate only carries the key.
 *
 * Invariant: the TLS handshake proves that the other side holds the private key of its certificate (RFC 8446 §4.4.3),
 * so comparing the raw key is enough. That is done before any byte of the connection is read or written.
 */
import { createPrivateKey, createPublicKey, generateKeyPairSync, type KeyObject } from 'node:crypto'
import type { TLSSocket } from 'node:tls'
import { concatBytes, fromHex } from '@cipherlog/core'
import { seedOf } from '@cipherlog/crypto/signature'
import { selfSignedCertificate } from './certificate.ts'

export interface TlsIdentity {
  /** PEM. */
  readonly certificate: string
  /** PEM, PKCS #8. A secret. */
  readonly privateKey: string
  /** Nobody can verify this certificate, so it is only for clients without Ed25519. */
  readonly isLastResort?: boolean
}

export interface PinnedTlsIdentity extends TlsIdentity {
  /** Raw Ed25519 public key, 32 bytes: `tlsKey` in the cosigner set. */
  readonly publicKey: Uint8Array
}

/** PKCS #8 of an Ed25519 seed (RFC 8410 §7), before the 32 bytes. */
const pkcs8Prefix = fromHex('302e020100300506032b657004220420')
/** Fixed, so that the same seed gives the same certificate. */
const notBefore = new Date('2020-01-01T00:00:00Z')
const day = 86_400_000

/**
 * The certificate and key of a replica.
 * @param seed - Ed25519 seed, 32 bytes; not changed.
 * @param commonName - for display only, never checked; at most 64 bytes.
 * @throws RangeError if `seed.length` is not 32.
 */
export function pinnedTlsIdentity(seed: Uint8Array, commonName: string): PinnedTlsIdentity {
  if (seed.length !== 32) throw new RangeError(`an Ed25519 seed has 32 bytes, not ${seed.length}`)
  const privateKey = createPrivateKey({
    key: Buffer.from(concatBytes(pkcs8Prefix, seedOf(seed, 'TLS'))),
    format: 'der',
    type: 'pkcs8',
  })
  const publicKey = rawEd25519Key(createPublicKey(privateKey))!
  const certificate = selfSignedCertificate(privateKey, { commonName, hosts: [], notBefore, notAfter: undefined })
  return { certificate, privateKey: privateKeyPem(privateKey), publicKey }
}

/**
 * A fresh P-256 identity for the API, valid for 397 days, since browsers support no Ed25519 in TLS. Browsers warn about
 * the certificate. It is safe to continue: clients verify signatures, and do not rely on TLS.
 */
export function browserTlsIdentity(hosts: readonly string[]): TlsIdentity {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const now = Date.now()
  const certificate = selfSignedCertificate(privateKey, {
    commonName: 'cipherlog-node',
    hosts,
    notBefore: new Date(now - day),
    notAfter: new Date(now + 396 * day),
  })
  return { certificate, privateKey: privateKeyPem(privateKey) }
}

const otherSignatureAlgorithms = [
  'ecdsa_secp256r1_sha256',
  'ecdsa_secp384r1_sha384',
  'ecdsa_secp521r1_sha512',
  ...['rsa_pss_rsae', 'rsa_pss_pss', 'rsa_pkcs1'].flatMap((kind) =>
    [256, 384, 512].map((bits) => `${kind}_sha${bits}`),
  ),
  'ed448',
]

/**
 * Options of the API's server. Beside an operator's certificate, only a client that offers nothing but Ed25519 gets the
 * replica's own. Otherwise every client with Ed25519 gets it, because Deno cannot restrict what it offers.
 */
export function apiTlsOptions(identities: readonly TlsIdentity[]) {
  const prefersOwn = identities.some(({ isLastResort }) => isLastResort)
  const algorithms = prefersOwn ? ['ed25519', ...otherSignatureAlgorithms] : [...otherSignatureAlgorithms, 'ed25519']
  return {
    cert: identities.map(({ certificate }) => certificate),
    key: identities.map(({ privateKey }) => privateKey),
    sigalgs: algorithms.join(':'),
    honorCipherOrder: true,
    minVersion: 'TLSv1.2' as const,
  }
}

/** Options of both ends of a connection between peers: TLS 1.3, Ed25519 only, own check of the certificate. */
export function peerTlsOptions(identity: TlsIdentity) {
  return {
    cert: identity.certificate,
    key: identity.privateKey,
    minVersion: 'TLSv1.3',
    sigalgs: 'ed25519',
    // No CA: the caller compares peerTlsKey() with the listed keys.
    rejectUnauthorized: false,
    requestCert: true,
  } as const
}

/**
 * The raw Ed25519 key of the other side's certificate, 32 bytes. Undefined if there is no certificate or its key is of
 * another type. Also undefined for a resumed session, which does not prove possession of the key again.
 */
export function peerTlsKey(socket: TLSSocket): Uint8Array | undefined {
  if (socket.isSessionReused()) return undefined
  const certificate = socket.getPeerX509Certificate()
  return certificate === undefined ? undefined : rawEd25519Key(certificate.publicKey)
}

function rawEd25519Key(key: KeyObject): Uint8Array | undefined {
  if (key.asymmetricKeyType !== 'ed25519') return undefined
  return new Uint8Array(Buffer.from(key.export({ format: 'jwk' }).x!, 'base64url'))
}

function privateKeyPem(key: KeyObject): string {
  return key.export({ type: 'pkcs8', format: 'pem' }).toString()
}
