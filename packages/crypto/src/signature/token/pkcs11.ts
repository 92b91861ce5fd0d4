/**
 * The calls of PKCS #11 2.40 that a token is used with (https://docs.oasis-open.org/pkcs11/pkcs11-base/v2.40/), as the
 * package `pkcs11js` offers them, and their numbers. Users of a token install that package; tests use an implementation in
 * memory.
 */

export type Handle = Buffer

export interface Attribute {
  readonly type: number
  readonly value?: Buffer | number | boolean | string
}

interface Mechanism {
  readonly mechanism: number
  readonly parameter?: object
}

/** Each text is padded with spaces. */
export interface TokenInfo {
  readonly label: string
  readonly serialNumber: string
  readonly model?: string
  readonly manufacturerID?: string
}

export interface Pkcs11 {
  load(path: string): void
  C_Initialize(): void
  C_GetSlotList(withToken: boolean): Handle[]
  C_GetTokenInfo(slot: Handle): TokenInfo
  C_GetMechanismList(slot: Handle): number[]
  C_OpenSession(slot: Handle, flags: number): Handle
  C_CloseSession?(session: Handle): void
  C_Login(session: Handle, user: number, pin: string): void
  C_FindObjectsInit(session: Handle, template: readonly Attribute[]): void
  C_FindObjects(session: Handle, count: number): Handle[]
  C_FindObjectsFinal(session: Handle): void
  C_GetAttributeValue(session: Handle, key: Handle, attributes: readonly Attribute[]): { readonly value: Buffer }[]
  C_GenerateKeyPair(
    session: Handle,
    mechanism: Mechanism,
    publicKey: readonly Attribute[],
    privateKey: readonly Attribute[],
  ): unknown
  C_SignInit(session: Handle, mechanism: Mechanism, key: Handle): void
  C_Sign(session: Handle, data: Buffer, out: Buffer): Buffer
  C_DecryptInit(session: Handle, mechanism: Mechanism, key: Handle): void
  C_Decrypt(session: Handle, data: Buffer, out: Buffer): Buffer
}

/** The return values that get their own handling or message. */
export const answers = {
  pinIncorrect: 0xa0,
  pinInvalid: 0xa1,
  pinLength: 0xa2,
  pinExpired: 0xa3,
  pinLocked: 0xa4,
  alreadyLoggedIn: 0x100,
  alreadyInitialized: 0x191,
} as const

export const objects = { publicKey: 2, privateKey: 3 } as const
export const keyTypes = { rsa: 0, edwards: 0x40 } as const

export const attributes = {
  class: 0,
  token: 1,
  private: 2,
  label: 3,
  keyType: 0x100,
  id: 0x102,
  sensitive: 0x103,
  encrypt: 0x104,
  decrypt: 0x105,
  sign: 0x108,
  verify: 0x10a,
  modulus: 0x120,
  modulusBits: 0x121,
  publicExponent: 0x122,
  extractable: 0x162,
  curve: 0x180,
  point: 0x181,
} as const

export const mechanisms = {
  rsaKeys: 0,
  rsaOaep: 9,
  edwardsKeys: 0x1055,
  eddsa: 0x1057,
} as const

/** OAEP with SHA-1, which all hardware has. It needs no hash that resists collisions. */
export const oaep = { type: 4, hashAlg: 0x220, mgf: 1, source: 1 } as const
/** Read and write, and as the user whose PIN it is. */
export const session = { flags: 6, user: 1 } as const
/** RFC 8410: id-Ed25519. */
export const ed25519Curve: Buffer = Buffer.from('06032b6570', 'hex')
