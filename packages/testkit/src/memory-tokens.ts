/**
 * A token in memory, behind the same calls as real ones. Its answers are those of SoftHSM 2.6, with which
 * test/integration/token.test.ts runs the same code.
 */
import { constants, generateKeyPairSync, privateDecrypt, sign, type KeyObject } from 'node:crypto'
import { pkcs11 } from '@cipherlog/crypto/signature/token'

const { answers, attributes, keyTypes, mechanisms, objects } = pkcs11
type Attribute = pkcs11.Attribute
type Handle = pkcs11.Handle

interface StoredKey {
  readonly values: ReadonlyMap<number, Attribute['value']>
  readonly secret?: KeyObject
}

export interface MemoryToken {
  readonly label: string
  readonly pin: string
  /** Most TPMs lack them. */
  readonly ed25519?: boolean
}

/** @returns what loads the driver of these tokens. They keep their keys between processes, which a new driver stands for. */
export function memoryTokens(tokens: readonly MemoryToken[]): () => pkcs11.Pkcs11 {
  const keys = tokens.map((): StoredKey[] => [])
  return () => new MemoryDriver(tokens, keys)
}

class MemoryDriver implements pkcs11.Pkcs11 {
  readonly #tokens: readonly MemoryToken[]
  readonly #keys: readonly StoredKey[][]
  #slot = 0
  #found: StoredKey[] = []
  #key: KeyObject | undefined
  #isOpen = false

  constructor(tokens: readonly MemoryToken[], keys: readonly StoredKey[][]) {
    this.#tokens = tokens
    this.#keys = keys
  }

  load(path: string): void {
    if (!path.startsWith('/memory')) throw new Error(`${path}: cannot open shared object file`)
  }
  C_Initialize(): void {}
  C_GetSlotList(): Handle[] {
    return this.#tokens.map((_, i) => handleOf(i))
  }
  C_GetTokenInfo(slot: Handle) {
    const i = slot.readUInt32LE()
    return {
      label: this.#tokens[i]!.label.padEnd(32),
      serialNumber: String(i).padEnd(16),
      model: 'In memory'.padEnd(16),
      manufacturerID: 'Cipherlog'.padEnd(32),
    }
  }
  C_GetMechanismList(slot: Handle): number[] {
    const { ed25519 = true } = this.#tokens[slot.readUInt32LE()]!
    return [mechanisms.rsaKeys, mechanisms.rsaOaep, ...(ed25519 ? [mechanisms.edwardsKeys, mechanisms.eddsa] : [])]
  }
  C_OpenSession(slot: Handle): Handle {
    this.#slot = slot.readUInt32LE()
    return handleOf(1)
  }
  C_Login(_session: Handle, _user: number, pin: string): void {
    if (pin !== this.#tokens[this.#slot]!.pin) throw answer(answers.pinIncorrect, 'CKR_PIN_INCORRECT')
    this.#isOpen = true
  }

  C_FindObjectsInit(_session: Handle, template: readonly Attribute[]): void {
    this.#found = this.#own.filter(
      ({ values, secret }) =>
        (secret === undefined || this.#isOpen) && template.every(({ type, value }) => values.get(type) === value),
    )
  }
  C_FindObjects(_session: Handle, count: number): Handle[] {
    return this.#found.slice(0, count).map((key) => handleOf(this.#own.indexOf(key)))
  }
  C_FindObjectsFinal(): void {}
  C_GetAttributeValue(_session: Handle, key: Handle, wanted: readonly Attribute[]) {
    const { values } = this.#own[key.readUInt32LE()]!
    return wanted.map(({ type }) => {
      const value = values.get(type)
      if (!Buffer.isBuffer(value)) throw answer(0x12, 'CKR_ATTRIBUTE_TYPE_INVALID')
      return { value }
    })
  }

  C_GenerateKeyPair(
    _session: Handle,
    { mechanism }: { readonly mechanism: number },
    publicKey: readonly Attribute[],
    privateKey: readonly Attribute[],
  ): void {
    const isRsa = mechanism === mechanisms.rsaKeys
    const made = isRsa ? generateKeyPairSync('rsa', { modulusLength: 2048 }) : generateKeyPairSync('ed25519')
    const { n, e, x } = made.publicKey.export({ format: 'jwk' })
    const bytesOf = (text: string | undefined) => Buffer.from(text ?? '', 'base64url')
    const numbers: [number, Buffer][] = isRsa
      ? [
          [attributes.modulus, bytesOf(n)],
          [attributes.publicExponent, bytesOf(e)],
        ]
      : [[attributes.point, Buffer.concat([Buffer.from([4, 32]), bytesOf(x)])]]
    const valuesOf = (kind: number, template: readonly Attribute[]) =>
      new Map<number, Attribute['value']>([
        [attributes.class, kind],
        [attributes.keyType, isRsa ? keyTypes.rsa : keyTypes.edwards],
        ...template.map(({ type, value }): [number, Attribute['value']] => [type, value]),
      ])
    const shown = new Map([...valuesOf(objects.publicKey, publicKey), ...numbers])
    this.#own.push({ values: shown }, { values: valuesOf(objects.privateKey, privateKey), secret: made.privateKey })
  }

  C_SignInit(_session: Handle, _mechanism: object, key: Handle): void {
    this.#key = this.#own[key.readUInt32LE()]!.secret
  }
  C_Sign(_session: Handle, data: Buffer): Buffer {
    return sign(null, data, this.#key!)
  }
  C_DecryptInit(session: Handle, mechanism: object, key: Handle): void {
    this.C_SignInit(session, mechanism, key)
  }
  C_Decrypt(_session: Handle, data: Buffer): Buffer {
    return privateDecrypt({ key: this.#key!, padding: constants.RSA_PKCS1_OAEP_PADDING, oaepHash: 'sha1' }, data)
  }

  get #own(): StoredKey[] {
    return this.#keys[this.#slot]!
  }
}

function handleOf(number: number): Handle {
  const handle = Buffer.alloc(8)
  handle.writeUInt32LE(number)
  return handle
}

const answer = (code: number, message: string) => Object.assign(new Error(message), { code })
