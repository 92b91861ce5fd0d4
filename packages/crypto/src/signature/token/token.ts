/**
 * A token: hardware or a key service behind PKCS #11. It signs with Ed25519 keys that never leave it. For all other
 * secrets, and for tokens without Ed25519 (most TPMs), it opens files that are sealed to it. Node only.
 *
 * Calls are synchronous, as all signing here is: the process waits for the hardware.
 */
import { createCipheriv, createDecipheriv, createPublicKey, publicEncrypt, randomBytes } from 'node:crypto'
import { createRequire } from 'node:module'
import {
  bytes,
  CipherlogError,
  decode,
  encode,
  equalBytes,
  invariant,
  plainBytes,
  record,
  toHex,
  utf8,
  concatBytes,
  systemClock,
  type Clock,
} from '@cipherlog/core'
import { sha256 } from '../../hash/digest.ts'
import { useExternalKey } from '../external-keys.ts'
import { verify } from '../signature.ts'
import {
  attributes,
  ed25519Curve,
  keyTypes,
  mechanisms,
  oaep,
  objects,
  type Attribute,
  type Handle,
  type Pkcs11,
} from './pkcs11.ts'
import { timedDriver } from './timed-driver.ts'
import { callToken, tokenOutage } from './token-errors.ts'
import { TokenSession } from './token-session.ts'
import { parseTokenUri, type TokenUri } from './token-uri.ts'

/** The labels of the keys in the token, which show people that the keys belong to Cipherlog. */
const labels = { signing: 'cipherlog signing key', file: 'cipherlog file key' } as const
/** All TPMs have keys of this size. */
const fileKeyBits = 2048
const objectsMax = 4096

const sealedMark = utf8('cipherlog: sealed to a token\n')
const sealedFile = record('sealed-to-token', {
  /** The content key under the token's RSA key (OAEP). */
  wrappedKey: [0, bytes(128, 1024)],
  /** The hash of the RSA key's modulus, which identifies the key that opens the file. */
  keyId: [1, bytes(32)],
  /** AES-256-GCM with nonce 0, since the key is used once; the tag comes last. */
  ciphertext: [2, bytes(16, 67_108_864)],
})

export interface TokenOptions {
  readonly env?: Readonly<Record<string, string | undefined>>
  /** Default: the package `pkcs11js`. */
  readonly createDriver?: () => Pkcs11
  /** With `pkcs11js`, a call that takes longer counts as an outage. Default: no limit, because a token may wait for a touch. */
  readonly callMsMax?: number
  readonly clock?: Pick<Clock, 'monotonic'>
}

/** The tokens that are open in this process, by URI. They are reused because a login counts against the PIN's attempts. */
const open = new Map<string, Token>()

/**
 * Opens the token that a URI names, once per process, and makes its signing keys usable.
 * @param uri - see token-uri.ts.
 * @throws CipherlogError `ERR_TOKEN`: the text says whether driver, token or PIN is wrong.
 */
export function openToken(uri: string, options: TokenOptions = {}): Token {
  let token = open.get(uri)
  if (token === undefined) {
    token = new Token(parseTokenUri(uri), options)
    open.set(uri, token)
  }
  return token
}

export class Token {
  /** Without it, keys stay in files that the token seals. */
  readonly hasEd25519: boolean
  readonly #driver: Pkcs11
  readonly #session: TokenSession
  /** Handles of the private signing keys by their public keys in hex, and the session in which they were found. */
  #signing = { session: 0, keys: new Map<string, Handle>() }

  constructor(uri: TokenUri, { env = process.env, createDriver, callMsMax, clock = systemClock }: TokenOptions) {
    this.#driver = createDriver?.() ?? loadDriver(callMsMax)
    this.#session = new TokenSession(this.#driver, uri, env, clock)
    const known = this.#session.mechanisms
    this.hasEd25519 = [mechanisms.edwardsKeys, mechanisms.eddsa].every((mechanism) => known.includes(mechanism))
    if (this.hasEd25519) this.#useSigningKeys()
  }

  /** Makes an Ed25519 key that never leaves the token. @returns its reference, which is used instead of a seed. */
  newSigningKey(): Uint8Array {
    if (!this.hasEd25519) throw this.#error('has no Ed25519 keys; leave the keys in a file that the token seals')
    const reference = this.#session.use(() => {
      const id = randomBytes(16)
      this.#generate(
        { mechanism: mechanisms.edwardsKeys, id, label: labels.signing },
        [
          { type: attributes.verify, value: true },
          { type: attributes.curve, value: ed25519Curve },
        ],
        [{ type: attributes.sign, value: true }],
      )
      return this.#useSigningKeys(id)
    })
    invariant(reference !== undefined, 'The token does not show the key that it has made.')
    return reference
  }

  /** Seals bytes so that this token alone opens them. Its key for that is made when it is first needed. */
  seal(plaintext: Uint8Array): Uint8Array {
    const key = this.#session.use(() => this.#fileKeys()[0] ?? this.#newFileKey())
    const contentKey = randomBytes(32)
    const cipher = createCipheriv('aes-256-gcm', contentKey, Buffer.alloc(12))
    const ciphertext = concatBytes(cipher.update(plaintext), cipher.final(), cipher.getAuthTag())
    const publicKey = createPublicKey({
      key: { kty: 'RSA', n: key.modulus.toString('base64url'), e: key.exponent.toString('base64url') },
      format: 'jwk',
    })
    const wrappedKey = plainBytes(publicEncrypt({ key: publicKey, oaepHash: 'sha1' }, contentKey))
    return concatBytes(sealedMark, encode(sealedFile, { wrappedKey, keyId: key.id, ciphertext }))
  }

  /** @throws CipherlogError `ERR_TOKEN` if the token lacks the key; DecodeError if the bytes are damaged. */
  open(sealed: Uint8Array): Uint8Array {
    const { wrappedKey, keyId, ciphertext } = decode(sealedFile, sealed.subarray(sealedMark.length), 67_200_000)
    const contentKey = this.#session.use(() => {
      const key = this.#fileKeys().find(({ id }) => equalBytes(id, keyId))
      if (key === undefined) throw this.#error('does not have the key that this file is sealed to')
      const driver = this.#driver
      return this.#try('cannot open the file', () => {
        driver.C_DecryptInit(this.#session.handle, { mechanism: mechanisms.rsaOaep, parameter: oaep }, key.privateKey)
        return driver.C_Decrypt(this.#session.handle, Buffer.from(wrappedKey), Buffer.alloc(key.modulus.length))
      })
    })
    const end = ciphertext.length - 16
    try {
      const decipher = createDecipheriv('aes-256-gcm', contentKey, Buffer.alloc(12))
      decipher.setAuthTag(ciphertext.subarray(end))
      return concatBytes(decipher.update(ciphertext.subarray(0, end)), decipher.final())
    } catch (cause) {
      throw this.#error('does not open the file, which is damaged', cause)
    }
  }

  /** Finds the signing keys, and makes them usable. @returns the reference of the one with the id `wanted`. */
  #useSigningKeys(wanted?: Buffer): Uint8Array | undefined {
    const keys = new Map<string, Handle>()
    let found: Uint8Array | undefined
    for (const { id, privateKey, publicKey } of this.#pairs(keyTypes.edwards)) {
      const [point, curve] = this.#read(publicKey, attributes.point, attributes.curve)
      // Some tokens wrap the 32 bytes. Ed448 has more.
      if (point!.length > 34 || curve!.toString('hex') === '06032b6571') continue
      const key = plainBytes(point!.subarray(-32))
      keys.set(toHex(key), privateKey)
      const reference = useExternalKey({
        publicKey: key,
        sign: (message) => this.#session.use(() => this.#sign(key, message)),
      })
      if (wanted?.equals(id) === true) found = reference
    }
    this.#signing = { session: this.#session.number, keys }
    return found
  }

  #sign(publicKey: Uint8Array, message: Uint8Array): Uint8Array {
    const { name, number, handle } = this.#session
    if (this.#signing.session !== number) this.#useSigningKeys()
    const privateKey = this.#signing.keys.get(toHex(publicKey))
    if (privateKey === undefined) throw tokenOutage(`${name} does not show the signing key any more.`)
    const signature = this.#try('does not sign', () => {
      this.#driver.C_SignInit(handle, { mechanism: mechanisms.eddsa }, privateKey)
      return plainBytes(this.#driver.C_Sign(handle, Buffer.from(message), Buffer.alloc(64)))
    })
    // After a restart of the token, an old handle may name another key.
    if (signature.length === 64 && verify(publicKey, message, signature)) return signature
    throw tokenOutage(`${name} makes a signature that does not verify.`)
  }

  #fileKeys() {
    return this.#pairs(keyTypes.rsa, labels.file).map(({ privateKey, publicKey }) => {
      const [modulus, exponent] = this.#read(publicKey, attributes.modulus, attributes.publicExponent)
      return { privateKey, modulus: modulus!, exponent: exponent!, id: sha256(modulus!) }
    })
  }

  #newFileKey() {
    this.#generate(
      { mechanism: mechanisms.rsaKeys, id: randomBytes(16), label: labels.file },
      [
        { type: attributes.encrypt, value: true },
        { type: attributes.modulusBits, value: fileKeyBits },
        { type: attributes.publicExponent, value: Buffer.from([1, 0, 1]) },
      ],
      [{ type: attributes.decrypt, value: true }],
    )
    return this.#fileKeys()[0]!
  }

  #generate(
    { mechanism, id, label }: { readonly mechanism: number; readonly id: Buffer; readonly label: string },
    publicKey: readonly Attribute[],
    privateKey: readonly Attribute[],
  ): void {
    const both = [
      { type: attributes.token, value: true },
      { type: attributes.id, value: id },
      { type: attributes.label, value: label },
    ]
    const secret = [
      { type: attributes.private, value: true },
      { type: attributes.sensitive, value: true },
      { type: attributes.extractable, value: false },
    ]
    this.#try('makes no key', () =>
      this.#driver.C_GenerateKeyPair(
        this.#session.handle,
        { mechanism },
        [...both, ...publicKey],
        [...both, ...secret, ...privateKey],
      ),
    )
  }

  /** Key pairs of a type: both halves have the same id. */
  #pairs(keyType: number, label?: string) {
    const wanted = (kind: number): Attribute[] => [
      { type: attributes.class, value: kind },
      { type: attributes.keyType, value: keyType },
      ...(label === undefined ? [] : [{ type: attributes.label, value: label }]),
    ]
    const privateKeys = new Map(this.#find(wanted(objects.privateKey)).map((key) => [this.#idOf(key), key]))
    return this.#find(wanted(objects.publicKey)).flatMap((publicKey) => {
      const id = this.#idOf(publicKey)
      const privateKey = privateKeys.get(id)
      return privateKey === undefined ? [] : [{ id: Buffer.from(id, 'hex'), privateKey, publicKey }]
    })
  }

  #find(template: readonly Attribute[]): Handle[] {
    return this.#try('does not list its keys', () => {
      this.#driver.C_FindObjectsInit(this.#session.handle, template)
      try {
        return this.#driver.C_FindObjects(this.#session.handle, objectsMax)
      } finally {
        this.#driver.C_FindObjectsFinal(this.#session.handle)
      }
    })
  }

  #idOf(key: Handle): string {
    return toHex(this.#read(key, attributes.id)[0]!)
  }

  #read(key: Handle, ...types: readonly number[]): Buffer[] {
    const wanted = types.map((type) => ({ type }))
    const found = this.#try('does not show a key', () =>
      this.#driver.C_GetAttributeValue(this.#session.handle, key, wanted),
    )
    return found.map(({ value }) => value)
  }

  #try<T>(problem: string, call: () => T): T {
    return callToken(`${this.#session.name} ${problem}`, call)
  }

  #error(problem: string, cause?: unknown): CipherlogError {
    return new CipherlogError('ERR_TOKEN', `${this.#session.name} ${problem}.`, { cause })
  }
}

/** Whether bytes of a file were sealed by {@link Token.seal}. */
export function isSealedToToken(file: Uint8Array): boolean {
  return equalBytes(file.subarray(0, sealedMark.length), sealedMark)
}

function loadDriver(callMsMax: number | undefined): Pkcs11 {
  try {
    if (callMsMax !== undefined) return timedDriver(createRequire(import.meta.url).resolve('pkcs11js'), callMsMax)
    const { PKCS11 } = createRequire(import.meta.url)('pkcs11js') as { readonly PKCS11: new () => Pkcs11 }
    return new PKCS11()
  } catch (cause) {
    const message = 'Tokens need the package pkcs11js: run `npm install pkcs11js` where Cipherlog is installed.'
    throw new CipherlogError('ERR_TOKEN', message, { cause })
  }
}
