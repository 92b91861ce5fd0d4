/**
 * Cipherlog's own check in front of SEAL (docs/reference/protocol.md "BFV trusts its writers"). SEAL also loads transparent,
 * NTT-form, mod-switched, size-3 and compressed input, and input with trailing bytes. Here a ciphertext has exactly one
 * encoding.
 *
 * Layout, little-endian (SEAL 4.1, ciphertext.cpp and serialization.h): 0 magic, 2 header size, 3 version, 5
 * compression, 6 reserved, 8 total bytes, 16 parms_id, 48 NTT flag, 49 size, 57 n, 65 k, 73 scale, 81 correction
 * factor, 89 inner header, 105 coefficient count, 113 coefficients: u64, polynomial by polynomial, in each prime by
 * prime. The first 113 bytes are constant for a suite, so one comparison checks all these fields.
 *
 * The gate cannot check whether noise and plaintext are honest. That needs a proof.
 */
import { VerificationError } from '@cipherlog/core'
import { type BfvSuite, type BfvSuiteNumber, bfvSuites, sealHeaderBytes } from './suites.ts'

/** SEALHeader: magic, its own size, version 4.1, no compression, reserved zeros. */
const sealHeader = Uint8Array.of(0x5e, 0xa1, 0x10, 4, 1, 0, 0, 0)

/** The encoding of some polynomials. */
interface Layout {
  readonly what: string
  readonly header: Uint8Array
  readonly bytes: number
  readonly n: number
  readonly moduli: readonly bigint[]
}

/** @param components - number of polynomials. */
function layoutOf(
  what: string,
  n: number,
  moduli: readonly bigint[],
  parmsId: Uint8Array,
  isNtt: boolean,
  components = 2,
): Layout {
  const header = new Uint8Array(sealHeaderBytes)
  const view = new DataView(header.buffer)
  const bytes = sealHeaderBytes + 8 * components * moduli.length * n
  header.set(sealHeader, 0)
  view.setBigUint64(8, BigInt(bytes), true)
  header.set(parmsId, 16)
  header[48] = isNtt ? 1 : 0
  view.setBigUint64(49, BigInt(components), true)
  view.setBigUint64(57, BigInt(n), true)
  view.setBigUint64(65, BigInt(moduli.length), true)
  view.setFloat64(73, 1, true)
  view.setBigUint64(81, 1n, true)
  header.set(sealHeader, 89)
  view.setBigUint64(97, BigInt(bytes - 89), true)
  view.setBigUint64(105, BigInt(components * moduli.length * n), true)
  return { what, header, bytes, n, moduli }
}

const layouts = new Map<BfvSuite, { ciphertext: Layout; publicKey: Layout }>(
  Object.values(bfvSuites).map((suite) => [
    suite,
    {
      ciphertext: layoutOf(`${suite.name} ciphertext`, suite.n, suite.dataModuli, suite.parmsId, false),
      publicKey: layoutOf(`${suite.name} public key`, suite.n, suite.moduli, suite.keyParmsId, true),
    },
  ]),
)

/**
 * Checks a contribution: exact length, the suite's constant header, every coefficient below its prime, c1 ≠ 0.
 * Attacker-controlled bytes; nothing is allocated.
 * @throws {@link VerificationError} `ERR_GATE_LENGTH`, `ERR_GATE_HEADER` (`details.at` is the first byte that
 * differs), `ERR_GATE_COEFFICIENT` or `ERR_GATE_TRANSPARENT`.
 */
export function inspectBfvCiphertext(suite: BfvSuiteNumber, bytes: Uint8Array): void {
  const layout = layouts.get(bfvSuites[suite])!.ciphertext
  refuseTransparent(layout, inspect(layout, bytes))
}

/**
 * Checks a stored sum as {@link inspectBfvCiphertext} does, but c1 may be 0. Writers can make a sum transparent, and
 * adding must not fail on it.
 * @throws {@link VerificationError} as above, without `ERR_GATE_TRANSPARENT`.
 */
export function inspectBfvSum(suite: BfvSuiteNumber, bytes: Uint8Array): void {
  inspect(layouts.get(bfvSuites[suite])!.ciphertext, bytes)
}

/**
 * Whether a sum that SEAL has saved has the suite's constant header. Another version of SEAL writes another number
 * there.
 */
export function hasBfvSumHeader(suite: BfvSuiteNumber, bytes: Uint8Array): boolean {
  return layouts.get(bfvSuites[suite])!.ciphertext.header.every((byte, at) => bytes[at] === byte)
}

/**
 * Checks a public key: the same layout in NTT form, under all moduli. With c1 = 0 it would not hide anything.
 * @throws {@link VerificationError} as {@link inspectBfvCiphertext}.
 */
export function inspectBfvPublicKey(suite: BfvSuiteNumber, bytes: Uint8Array): void {
  const layout = layouts.get(bfvSuites[suite])!.publicKey
  refuseTransparent(layout, inspect(layout, bytes))
}

/**
 * A checked sum (c0, c1) as (c0, 0, c1): this moves c1 into the position of the quadratic term, which relinearisation with
 * a key-switching key then replaces.
 */
export function withoutLinearPart(suite: BfvSuiteNumber, sum: Uint8Array): Uint8Array {
  const { name, n, dataModuli, parmsId } = bfvSuites[suite]
  const { header, bytes } = layoutOf(`${name} ciphertext`, n, dataModuli, parmsId, false, 3)
  const polynomialBytes = 8 * dataModuli.length * n
  const wide = new Uint8Array(bytes)
  wide.set(header)
  wide.set(sum.subarray(sealHeaderBytes, sealHeaderBytes + polynomialBytes), sealHeaderBytes)
  wide.set(sum.subarray(sealHeaderBytes + polynomialBytes), sealHeaderBytes + 2 * polynomialBytes)
  return wide
}

/** Bytes in front of the parts of a key-switching key. */
const keySwitchHeaderBytes = 64

/**
 * SEAL's encoding of a key-switching key: 0 SEALHeader, 16 parms_id, 48 one key, 56 number of parts, then one part for each
 * data modulus, encoded as a public key.
 */
function keySwitchHeader(suite: BfvSuiteNumber): Uint8Array {
  const { dataModuli, keyParmsId } = bfvSuites[suite]
  const header = new Uint8Array(keySwitchHeaderBytes)
  const view = new DataView(header.buffer)
  header.set(sealHeader)
  view.setBigUint64(8, BigInt(keySwitchBytes(suite)), true)
  header.set(keyParmsId, 16)
  view.setBigUint64(48, 1n, true)
  view.setBigUint64(56, BigInt(dataModuli.length), true)
  return header
}

/** Bytes of a key-switching key; 0 if the suite has no special prime, so that its sums cannot be moved to another key. */
export function keySwitchBytes(suite: BfvSuiteNumber): number {
  const { specialModulus, dataModuli, publicKeyBytes } = bfvSuites[suite]
  return specialModulus === undefined ? 0 : keySwitchHeaderBytes + dataModuli.length * publicKeyBytes
}

/**
 * Checks the form of a key-switching key. No check can show which key it switches to.
 * @throws {@link VerificationError} as {@link inspectBfvPublicKey}.
 */
export function inspectKeySwitch(suite: BfvSuiteNumber, bytes: Uint8Array): void {
  const what = `${bfvSuites[suite].name} key-switching key`
  if (keySwitchBytes(suite) === 0 || bytes.length !== keySwitchBytes(suite)) {
    throw new VerificationError('ERR_GATE_LENGTH', `A ${what} is ${keySwitchBytes(suite)} bytes, not ${bytes.length}.`)
  }
  const wrongAt = keySwitchHeader(suite).findIndex((byte, at) => bytes[at] !== byte)
  if (wrongAt !== -1) {
    throw new VerificationError('ERR_GATE_HEADER', `Byte ${wrongAt} is not valid in a ${what}.`, {
      details: { at: wrongAt },
    })
  }
  for (const part of keySwitchParts(suite, bytes)) inspectBfvPublicKey(suite, part)
}

/** Views of the parts. */
export function keySwitchParts(suite: BfvSuiteNumber, bytes: Uint8Array): Uint8Array[] {
  const { dataModuli, publicKeyBytes } = bfvSuites[suite]
  return dataModuli.map((_, i) => {
    const start = keySwitchHeaderBytes + i * publicKeyBytes
    return bytes.subarray(start, start + publicKeyBytes)
  })
}

/** Checks all but c1 ≠ 0 and returns whether c1 is zero. */
function inspect(layout: Layout, bytes: Uint8Array): { c1IsZero: boolean } {
  if (bytes.length !== layout.bytes) {
    throw new VerificationError(
      'ERR_GATE_LENGTH',
      `A ${layout.what} is ${layout.bytes} bytes, not ${bytes.length}; save it uncompressed at the first level.`,
    )
  }
  const wrongAt = layout.header.findIndex((byte, at) => bytes[at] !== byte)
  if (wrongAt !== -1) {
    throw new VerificationError(
      'ERR_GATE_HEADER',
      `Byte ${wrongAt} is not valid in a ${layout.what}; save a fresh, uncompressed one of two components with SEAL 4.1.`,
      { details: { at: wrongAt } },
    )
  }
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  let at = sealHeaderBytes
  let bits = 0
  for (let component = 0; component < 2; component++) {
    bits = 0
    for (const modulus of layout.moduli) {
      const modulusHigh = Number(modulus >> 32n)
      const modulusLow = Number(modulus & 0xffff_ffffn)
      // Compares halves of 32 bits, which is several times faster than reading bigints.
      for (const end = at + 8 * layout.n; at < end; at += 8) {
        const low = view.getUint32(at, true)
        const high = view.getUint32(at + 4, true)
        if (high >= modulusHigh && (high > modulusHigh || low >= modulusLow)) {
          throw new VerificationError('ERR_GATE_COEFFICIENT', `A coefficient of the ${layout.what} is not reduced.`, {
            details: { at },
          })
        }
        bits |= low | high
      }
    }
  }
  return { c1IsZero: bits === 0 }
}

function refuseTransparent(layout: Layout, { c1IsZero }: { c1IsZero: boolean }): void {
  if (c1IsZero) {
    throw new VerificationError(
      'ERR_GATE_TRANSPARENT',
      `The second component of the ${layout.what} is zero, so it hides nothing; encrypt with fresh randomness.`,
    )
  }
}
