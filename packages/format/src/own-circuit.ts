/**
 * An application's own circuit: a rule that each put to a `kv` namespace must be proven to follow. Rules 4.
 *
 * The circuit has four public signals, each 32 bytes big-endian: the first 31 bytes of the command's context `H`, the
 * commitment to the new value, the commitment that it replaces or 0, and the namespace's `parameter` or 0. A commitment
 * is Poseidon(salt, the proven fields in their order). The salt is 31 random bytes, read as a big-endian number. The
 * sealed content of such a put is the salt, followed by the content of an ordinary put.
 *
 * A circuit file is stored and served as CBOR [circuit-file bytes, SHA-256 of those bytes].
 */
import {
  array,
  bigintToBytes,
  bytes,
  CipherlogError,
  constant,
  decode,
  DecodeError,
  encode,
  equalBytes,
  record,
  text,
  tuple,
  uint,
  type TypeOf,
  toHex,
} from '@cipherlog/core'
import { poseidon, sha256 } from '@cipherlog/crypto/hash'
import { circuitId, digest, formatVersion } from './common.ts'

/** Poseidon takes 16 inputs, and the salt is one of them. */
export const provenFieldsMax = 15
/** 31 bytes are below the order of the field, whatever they are. */
export const commitmentSaltBytes = 31
/** Replicas store no larger file. */
export const circuitFileBytesMax = 16 * 1024 * 1024
export const circuitSourceBytesMax = 65_536

/** A field of the values that the rule sees: a whole number from 0 to 2^bits − 1. */
export const provenField = record('proven-field', {
  name: [1, text(64, /^[A-Za-z][A-Za-z0-9_]*$/)],
  bits: [2, uint(64, 1)],
})
export type ProvenField = TypeOf<typeof provenField>

/** The part of a registered circuit that writers and readers need. Replicas need only its verification key. */
export const circuitRule = record('circuit-rule', {
  fields: [1, array(provenField, provenFieldsMax, 1)],
  /** SHA-256 of the template's source. */
  source: [2, digest],
  /** SHA-256 of the stored circuit file, which has the witness program and the proving key. */
  file: [3, digest],
})

/** The arguments of a proven put. Both numbers are big-endian, and must be below the order of the field. */
export const transition = record(
  'transition',
  { commitment: [1, bytes(32)] },
  {
    /** The commitment that the name must have. Absent: the name must have none. */
    previous: [2, bytes(32)],
  },
)
export type Transition = TypeOf<typeof transition>

/** The result of `cipherlog circuits build`. */
export const circuitFile = record(
  'circuit-file',
  {
    version: [0, constant(formatVersion)],
    id: [1, circuitId],
    fields: [2, array(provenField, provenFieldsMax, 1)],
    /** The application's template, without the frame. */
    source: [3, text(circuitSourceBytesMax)],
    /** The constraints, as circom writes them (`.r1cs`). */
    r1cs: [4, bytes(1, circuitFileBytesMax)],
    /** As circom writes it (`.wasm`). */
    witnessProgram: [5, bytes(1, circuitFileBytesMax)],
    /** As snarkjs writes it (`.zkey`). */
    provingKey: [6, bytes(1, circuitFileBytesMax)],
    verificationKey: [7, bytes(384)],
  },
  {
    /** SHA-256 of the ceremony that made the keys. Absent: they are for development. */
    ceremony: [8, digest],
  },
)
export type CircuitFile = TypeOf<typeof circuitFile>

export const storedCircuitFile = tuple(bytes(1, circuitFileBytesMax - 64), digest)

/** @throws RangeError if the file would be too large. */
export function encodeCircuitFile(file: CircuitFile): Uint8Array {
  const contents = encode(circuitFile, file)
  return encode(storedCircuitFile, [contents, sha256(contents)])
}

/** @throws CipherlogError `ERR_CIRCUIT_FILE` if any byte has changed. */
export function decodeCircuitFile(stored: Uint8Array): CircuitFile {
  let cause: DecodeError | undefined
  try {
    const [contents, checksum] = decode(storedCircuitFile, stored, circuitFileBytesMax)
    if (equalBytes(sha256(contents), checksum)) return decode(circuitFile, contents, circuitFileBytesMax)
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error
    cause = error
  }
  throw new CipherlogError(
    'ERR_CIRCUIT_FILE',
    'The circuit file is damaged, or is another kind of file; copy it again, or make it with `cipherlog circuits build`.',
    { cause },
  )
}

/** A commitment with the secrets behind it. */
export interface Opening {
  /** 32 bytes. */
  readonly commitment: Uint8Array
  readonly salt: bigint
  readonly fields: readonly bigint[]
}

/**
 * Commits to the proven fields of a value. Its other fields are ignored.
 * @throws CipherlogError `ERR_RULE_BROKEN`, with `details.field`, if a field is missing or outside its range.
 */
export function commitTo(value: unknown, declared: readonly ProvenField[], salt: bigint): Opening {
  const fields = declared.map(({ name, bits }) => {
    const isThere = typeof value === 'object' && value !== null && !Array.isArray(value) && Object.hasOwn(value, name)
    const field = isThere ? (value as Record<string, unknown>)[name] : undefined
    const number = Number.isSafeInteger(field) ? BigInt(field as number) : field
    if (typeof number === 'bigint' && number >= 0n && number < 1n << BigInt(bits)) return number
    const must = isThere ? 'must be' : 'is missing, and must be'
    const message = `The field ${name} ${must} a whole number from 0 to 2^${bits} - 1.`
    throw new CipherlogError('ERR_RULE_BROKEN', message, { details: { field: name } })
  })
  return { commitment: bigintToBytes(poseidon([salt, ...fields]), 32), salt, fields }
}

/** The contributions to the two parts of a ceremony. */
export type Contributions = Readonly<Record<'powersOfTau' | 'provingKeys', readonly { readonly sha256: Uint8Array }[]>>

/**
 * @param whose - continues the sentence that names a missing hash.
 * @throws CipherlogError `ERR_CEREMONY_FILE` unless a ceremony has the contributions with these hashes.
 */
export function requireContributions(
  { powersOfTau, provingKeys }: Contributions,
  hashes: readonly Uint8Array[],
  whose = '',
): void {
  const lacking = hashes.find((hash) => ![...powersOfTau, ...provingKeys].some((each) => equalBytes(each.sha256, hash)))
  if (lacking === undefined) return
  throw new CipherlogError(
    'ERR_CEREMONY_FILE',
    `The ceremony lacks the contribution ${toHex(lacking)}${whose}. Somebody has replaced it, or this is another ceremony. Do not use these keys.`,
  )
}
