/**
 * Seals secrets on disk under a passphrase: scrypt (RFC 7914) with r = 8, p = 1, then AES-256-GCM. A new salt gives a
 * new key each time, so the nonce is zero. Version, cost and salt are the aad.
 *
 * Invariant: the cost is checked before a key is derived, so a hostile file can demand at most 1 GiB.
 */
import { aesGcmOpen, aesGcmSeal, scrypt } from '#symmetric'
import {
  bytes,
  CipherlogError,
  constant,
  decode,
  encode,
  normalized,
  record,
  tuple,
  uint,
  utf8,
  type Random,
} from '@cipherlog/core'

const logNMin = 14
const logNMax = 20
export const passphraseCostDefault = 17
const saltBytes = 16
/** Key files hold keyrings; the largest secret in one is a BFV key of 640 kB. */
const ciphertextBytesMax = 64 * 1024 * 1024

const version = constant(1)
const logNCodec = uint(logNMax, logNMin)
const sealedRecord = record('passphrase-sealed', {
  version: [0, version],
  logN: [1, logNCodec],
  salt: [2, bytes(saltBytes)],
  ciphertext: [3, bytes(16, ciphertextBytesMax)],
})
const aad = tuple(version, logNCodec, bytes(saltBytes))

const nonceZero = new Uint8Array(12)

function keyOf(passphrase: string, salt: Uint8Array, logN: number): Promise<Uint8Array> {
  // NFKC: the same passphrase has the same bytes on every keyboard and system.
  return scrypt(utf8(normalized(passphrase, 'NFKC')), salt, logN, 8, 1)
}

/**
 * Seals `plaintext` under a passphrase; about 0.3 s and 128 MiB at the default cost.
 * @param input.logN - scrypt's N as a power of two, 14 to 20; default 17.
 * @returns a versioned CBOR record of `plaintext.length` + 16 + about 30 bytes.
 * @throws RangeError if `logN` is out of bounds.
 */
export async function sealWithPassphrase(input: {
  readonly passphrase: string
  readonly plaintext: Uint8Array
  readonly random: Random
  readonly logN?: number
}): Promise<Uint8Array> {
  const logN = input.logN ?? passphraseCostDefault
  const salt = input.random.bytes(saltBytes)
  const header = encode(aad, [1, logN, salt])
  const ciphertext = aesGcmSeal(await keyOf(input.passphrase, salt, logN), nonceZero, header, input.plaintext)
  return encode(sealedRecord, { version: 1, logN, salt, ciphertext })
}

/**
 * The `logN` that {@link sealWithPassphrase} made these bytes with. It is authentic once they have been opened.
 * @throws {@link DecodeError} if they are not such a record.
 */
export function passphraseCostOf(sealed: Uint8Array): number {
  return decodeSealed(sealed).logN
}

const decodeSealed = (sealed: Uint8Array) => decode(sealedRecord, sealed, ciphertextBytesMax + 64)

/**
 * Opens what {@link sealWithPassphrase} made.
 * @throws {@link CipherlogError} `ERR_PASSPHRASE` if the passphrase is wrong or the bytes were altered; {@link
 *   DecodeError} if they are not such a record or its cost is out of bounds.
 */
export async function openWithPassphrase(input: {
  readonly passphrase: string
  readonly sealed: Uint8Array
}): Promise<Uint8Array> {
  const { logN, salt, ciphertext } = decodeSealed(input.sealed)
  const key = await keyOf(input.passphrase, salt, logN)
  const plaintext = aesGcmOpen(key, nonceZero, encode(aad, [1, logN, salt]), ciphertext)
  if (plaintext === undefined)
    throw new CipherlogError(
      'ERR_PASSPHRASE',
      'The passphrase is wrong or the file was altered; try again. Spaces count, also at the end.',
    )
  return plaintext
}
