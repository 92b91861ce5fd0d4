/**
 * Sealing to one reader: HPKE base mode, single shot (RFC 9180 §6.1), with X-Wing (KEM 0x647a,
 * draft-connolly-cfrg-xwing-kem), HKDF-SHA256 and AES-256-GCM; aad empty. Runs in Node and browsers.
 *
 * A secret key is X-Wing's 32-byte seed, which expands to the ML-KEM-768 and X25519 keys.
 */
import { Aes256Gcm, CipherSuite, HkdfSha256, type AeadEncryptionContext } from '@hpke/core'
import { XWing } from '@hpke/hybridkem-x-wing'
import { systemRandom, type Random } from '@cipherlog/core'
import { aesGcmOpen, aesGcmSeal, xwingDecapsulate, xwingEncapsulate } from '#symmetric'
import { hmacSha256, labelledHash, labels } from '../hash/index.ts'
import { openFailed } from './open-failed.ts'

type Bytes = ArrayBufferLike | ArrayBufferView

const firstBlock = Uint8Array.of(1)

/**
 * The library's own HKDF and AES use WebCrypto, which takes a round trip to the thread pool for each of ten short inputs.
 * These classes compute synchronously. So the order of events never depends on threads, and a simulator can repeat it.
 */
class Hkdf extends HkdfSha256 {
  override extract(salt: Bytes, ikm: Bytes): Promise<ArrayBuffer> {
    return Promise.resolve(copyOf(hmacSha256(viewOf(salt), viewOf(ikm))).buffer)
  }
  /** The key schedule asks for at most 32 bytes, which are the block T(1) of RFC 5869 §2.3. */
  override expand(prk: Bytes, info: Bytes, length: number): Promise<ArrayBuffer> {
    if (length > this.hashSize) throw new RangeError(`this HKDF gives at most ${this.hashSize} bytes, not ${length}`)
    return Promise.resolve(copyOf(hmacSha256(viewOf(prk), viewOf(info), firstBlock).subarray(0, length)).buffer)
  }
  override async extractAndExpand(salt: Bytes, ikm: Bytes, info: Bytes, length: number): Promise<ArrayBuffer> {
    return this.expand(await this.extract(salt, ikm), info, length)
  }
}

class AesGcm extends Aes256Gcm {
  override createEncryptionContext(key: Bytes): AeadEncryptionContext {
    return {
      seal: (nonce, plaintext, aad) =>
        Promise.resolve(copyOf(aesGcmSeal(viewOf(key), viewOf(nonce), viewOf(aad), viewOf(plaintext))).buffer),
      open: (nonce, ciphertext, aad) => {
        const plaintext = aesGcmOpen(viewOf(key), viewOf(nonce), viewOf(aad), viewOf(ciphertext))
        return plaintext === undefined ? Promise.reject(openFailed()) : Promise.resolve(copyOf(plaintext).buffer)
      },
    }
  }
}

/** The caller's array for each key object of the library. */
const seeds = new WeakMap<object, Uint8Array>()

/** The library expands the seed for each call and computes in JavaScript, so the runtime computes where it can. */
class Kem extends XWing {
  override async encap(params: Parameters<XWing['encap']>[0]): ReturnType<XWing['encap']> {
    if (params.ekm !== undefined) return super.encap(params)
    const made = xwingEncapsulate(viewOf(await this.serializePublicKey(params.recipientPublicKey)))
    if (made === undefined) return super.encap({ ...params, ekm: seedFrom(systemRandom) })
    return { sharedSecret: copyOf(made.sharedSecret).buffer, enc: copyOf(made.enc).buffer }
  }
  override decap(params: Parameters<XWing['decap']>[0]): Promise<ArrayBuffer> {
    const secret = xwingDecapsulate(seeds.get(params.recipientKey)!, viewOf(params.enc))
    return secret === undefined ? super.decap(params) : Promise.resolve(copyOf(secret).buffer)
  }
}

const kem = new Kem()
const suite = new CipherSuite({ kem, kdf: new Hkdf(), aead: new AesGcm() })

/** Randomness of one encapsulation: `eseed` of the X-Wing draft. */
const seedFrom = (random: Random): ArrayBuffer => copyOf(random.bytes(64)).buffer

/** Bytes of an X-Wing seed, public key and encapsulated key. */
export const readerSecretKeyBytes = 32
export const readerPublicKeyBytes = 1216

export interface ReaderKeyPair {
  /** X-Wing seed, 32 bytes. */
  readonly secretKey: Uint8Array
  /** ML-KEM-768 (1,184) ‖ X25519 (32). */
  readonly publicKey: Uint8Array
}

/** A fresh key pair from 32 bytes of `random`. */
export async function generateReaderKey(random: Random): Promise<ReaderKeyPair> {
  const secretKey = random.bytes(readerSecretKeyBytes)
  const pair = await kem.generateKeyPairDerand(copyOf(secretKey))
  return { secretKey, publicKey: new Uint8Array(await kem.serializePublicKey(pair.publicKey)) }
}

/** Identifies a reader's key in wraps: labelled SHA-256 of its 1,216 bytes, 32 bytes. */
export function readerKeyId(publicKey: Uint8Array): Uint8Array {
  return labelledHash(labels.readerKey, publicKey)
}

/**
 * Seals `plaintext` to the holder of one X-Wing key.
 * @param input.random - gives 64 bytes. For `systemRandom`, the runtime may draw them itself.
 * @param input.publicKey - 1,216 bytes, which the caller has verified against the registry.
 * @param input.info - bound into the key schedule; for wraps CBOR [label, envelope id, wrapEpoch, reader key id].
 * @returns `enc` (1,120 bytes) and `ciphertext` (`plaintext.length + 16` bytes, tag last), new arrays.
 * @throws RangeError if the public key is not 1,216 bytes.
 */
export async function sealToReader(input: {
  readonly publicKey: Uint8Array
  readonly info: Uint8Array
  readonly plaintext: Uint8Array
  readonly random: Random
}): Promise<{ enc: Uint8Array; ciphertext: Uint8Array }> {
  if (input.publicKey.length !== readerPublicKeyBytes)
    throw new RangeError(`an X-Wing public key is ${readerPublicKeyBytes} bytes, not ${input.publicKey.length}`)
  const recipientPublicKey = await kem.deserializePublicKey(copyOf(input.publicKey))
  // `node:crypto` takes no seed, so other randomness, such as that of a simulation, goes through the library.
  const seeded = input.random !== systemRandom && { ekm: seedFrom(input.random) }
  const params = { recipientPublicKey, info: copyOf(input.info).buffer, ...seeded }
  const { enc, ct } = await suite.seal(params, copyOf(input.plaintext))
  return { enc: new Uint8Array(enc), ciphertext: new Uint8Array(ct) }
}

/**
 * Opens what {@link sealToReader} made.
 * @throws {@link CipherlogError} `ERR_OPEN_FAILED` on any failure, without detail; RangeError if the secret key is
 * not 32 bytes.
 */
export async function openFromSender(input: {
  readonly secretKey: Uint8Array
  readonly enc: Uint8Array
  readonly info: Uint8Array
  readonly ciphertext: Uint8Array
}): Promise<Uint8Array> {
  if (input.secretKey.length !== readerSecretKeyBytes)
    throw new RangeError(`an X-Wing secret key is ${readerSecretKeyBytes} bytes, not ${input.secretKey.length}`)
  const recipientKey = await kem.deserializePrivateKey(copyOf(input.secretKey))
  seeds.set(recipientKey, input.secretKey)
  let plaintext
  try {
    plaintext = await suite.open(
      { recipientKey, enc: copyOf(input.enc).buffer, info: copyOf(input.info).buffer },
      copyOf(input.ciphertext),
    )
  } catch {
    throw openFailed()
  }
  return new Uint8Array(plaintext)
}

/**
 * A copy with a buffer of its own. The library takes whole ArrayBuffers, but a view may be part of a shared pool, and
 * `slice` of a Buffer shares its memory.
 */
function copyOf(bytes: Uint8Array): Uint8Array<ArrayBuffer> {
  return new Uint8Array(bytes)
}

function viewOf(bytes: Bytes): Uint8Array {
  return ArrayBuffer.isView(bytes)
    ? new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    : new Uint8Array(bytes)
}
