// SPDX-License-Identifier: GPL-3.0-or-later
/**
 * Checks the layout of snarkjs files before snarkjs reads them (https://github.com/iden3/binfileutils): a type, a version,
 * and sections with an id and a size. snarkjs trusts these numbers, so a few crafted bytes could keep it busy forever.
 *
 * Invariant: a file that passed has exactly the sections that its kind has, once each, with the sizes that its numbers
 * demand, and no contribution of another kind than a person's.
 */
import { createHash } from 'node:crypto'
import { CipherlogError, concatBytes, equalBytes, fromHex, utf8 } from '@cipherlog/core'

/** Bytes of a point of each group, uncompressed. */
export const [g1Bytes, g2Bytes] = [64, 128]
/** p, the order of the base field of BN254, little-endian. */
export const fieldOrder = fromHex('47fd7cd8168c203c8dca7168916a81975d588181b64550b829a031e1724e6430')
/** r, the order of its groups, little-endian. */
const groupOrder = fromHex('010000f093f5e1439170b97948e833285d588181b64550b829a031e1724e6430')

/** The contribution of one participant. */
export interface Contribution {
  readonly name: string
  /** SHA-256 of everything that the file says about it. */
  readonly sha256: Uint8Array
}

export interface PowersOfTau {
  readonly sections: ReadonlyMap<number, Uint8Array>
  readonly contributions: readonly Contribution[]
  /** Whether proving keys can be made of them. */
  readonly isPrepared: boolean
}

export interface ProvingKey {
  readonly sections: ReadonlyMap<number, Uint8Array>
  readonly contributions: readonly Contribution[]
}

export function badFile(problem: string, cause?: unknown): CipherlogError {
  return new CipherlogError(
    'ERR_CEREMONY_FILE',
    `The file of the ceremony ${problem}; get it again from the previous participant.`,
    { cause },
  )
}

/** @param power - 2^power is the size of the largest circuit. @throws CipherlogError `ERR_CEREMONY_FILE` */
export function readPowersOfTau(file: Uint8Array, power: number): PowersOfTau {
  const sections = sectionsOf(file, 'ptau', ofPowers)
  const isPrepared = checkLayoutOfPowers(sections, power, power)
  const contributions = contributionsOf(sections.get(7)!, { start: 0, typeAt: 1496, hashStateAt: 1216 }, ofPowers)
  return { sections, contributions, isPrepared }
}

/**
 * Reads the result of another ceremony, which may have been cut from larger powers. Its contributions are never read.
 * @param powerMin - 2^powerMin is the size of the largest circuit. @throws CipherlogError `ERR_CEREMONY_FILE`
 */
export function readFinishedPowersOfTau(file: Uint8Array, powerMin: number): PowersOfTau {
  const sections = sectionsOf(file, 'ptau', ofPowers)
  const header = sections.get(1)
  if (header?.length !== 44) throw badFile(`${ofPowers} are of another curve`)
  const view = new DataView(header.buffer, header.byteOffset, header.length)
  const power = view.getUint32(36, true)
  const isPrepared = checkLayoutOfPowers(sections, power, view.getUint32(40, true))
  if (isPrepared && power >= powerMin) return { sections, contributions: [], isPrepared }
  throw new CipherlogError(
    'ERR_CEREMONY_FILE',
    isPrepared
      ? `The powers of tau have the power ${power}, and the circuit needs ${powerMin}; use a larger file.`
      : 'The powers of tau are not prepared for phase 2; use the final file of their ceremony.',
  )
}

const ofPowers = 'has powers of tau that'

/** @returns whether the powers are prepared. */
function checkLayoutOfPowers(sections: ReadonlyMap<number, Uint8Array>, power: number, ceremonyPower: number): boolean {
  const points = 2 ** power
  const isPrepared = sections.size === 11
  const sizes: Record<number, number> = {
    1: 44,
    2: (2 * points - 1) * g1Bytes,
    3: points * g2Bytes,
    4: points * g1Bytes,
    5: points * g1Bytes,
    6: g2Bytes,
    7: sections.get(7)?.length ?? 0,
  }
  if (isPrepared) {
    Object.assign(sizes, { 12: (4 * points - 1) * g1Bytes, 13: (2 * points - 1) * g2Bytes })
    Object.assign(sizes, { 14: (2 * points - 1) * g1Bytes, 15: (2 * points - 1) * g1Bytes })
  }
  checkSizes(sections, sizes, ofPowers)
  const header = concatBytes(u32(32), fieldOrder, u32(power), u32(ceremonyPower))
  if (!equalBytes(sections.get(1)!, header)) throw badFile(`${ofPowers} are of another size`)
  return isPrepared
}

/**
 * @param circuit - numbers of the circuit that the key must be for.
 * @throws CipherlogError `ERR_CEREMONY_FILE`
 */
export function readProvingKey(file: Uint8Array, circuit: CircuitSize): ProvingKey {
  const what = `has a key of ${circuit.id} that`
  const sections = sectionsOf(file, 'zkey', what)
  const { wires, publicSignals, domain } = circuit
  checkSizes(
    sections,
    {
      1: 4,
      2: 84 + 3 * g1Bytes + 3 * g2Bytes,
      3: (publicSignals + 1) * g1Bytes,
      // Compared with those of the circuit when the key is verified.
      4: sections.get(4)?.length ?? 0,
      5: wires * g1Bytes,
      6: wires * g1Bytes,
      7: wires * g2Bytes,
      8: (wires - publicSignals - 1) * g1Bytes,
      9: domain * g1Bytes,
      10: sections.get(10)?.length ?? 0,
    },
    what,
  )
  const numbers = concatBytes(u32(wires), u32(publicSignals), u32(domain))
  const header = concatBytes(u32(32), fieldOrder, u32(32), groupOrder, numbers)
  const isGroth16 = equalBytes(sections.get(1)!, u32(1))
  if (!isGroth16 || !equalBytes(sections.get(2)!.subarray(0, 84), header))
    throw badFile(`${what} is of another circuit`)
  return { sections, contributions: contributionsOf(sections.get(10)!, { start: 64, typeAt: 384 }, what) }
}

/** Numbers that decide how long a proving key is. */
export interface CircuitSize {
  readonly id: string
  readonly wires: number
  readonly publicSignals: number
  readonly constraints: number
  readonly domain: number
}

/** Reads them from an r1cs file (https://github.com/iden3/r1csfile), which is known by its hash. */
export function circuitSize(id: string, r1cs: Uint8Array): CircuitSize {
  const header = sectionsOf(r1cs, 'r1cs', `names the circuit ${id}, which`).get(1)!
  const view = new DataView(header.buffer, header.byteOffset, header.length)
  const publicSignals = view.getUint32(40, true) + view.getUint32(44, true)
  const constraints = view.getUint32(60, true)
  return {
    id,
    wires: view.getUint32(36, true),
    publicSignals,
    constraints,
    domain: 2 ** (Math.floor(Math.log2(constraints + publicSignals)) + 1),
  }
}

function sectionsOf(file: Uint8Array, type: string, what: string): Map<number, Uint8Array> {
  const sections = new Map<number, Uint8Array>()
  if (file.length < 12 || !equalBytes(file.subarray(0, 4), utf8(type))) throw badFile(`${what} are none`)
  const view = new DataView(file.buffer, file.byteOffset, file.length)
  const count = view.getUint32(8, true)
  let at = 12
  while (at < file.length) {
    const length = file.length - at < 12 ? NaN : Number(view.getBigUint64(at + 4, true))
    const id = view.getUint32(at, true)
    at += 12
    if (!(length <= file.length - at) || sections.has(id)) throw badFile(`${what} break off`)
    sections.set(id, file.subarray(at, at + length))
    at += length
  }
  if (sections.size !== count) throw badFile(`${what} break off`)
  return sections
}

function checkSizes(
  sections: ReadonlyMap<number, Uint8Array>,
  sizes: Readonly<Record<number, number>>,
  what: string,
): void {
  const wrong = Object.entries(sizes).some(([id, size]) => sections.get(Number(id))?.length !== size)
  if (wrong || sections.size !== Object.keys(sizes).length) throw badFile(`${what} are of another size`)
}

interface ContributionLayout {
  /** The offset of the number of contributions in the section. */
  readonly start: number
  /** The offset of the type in a contribution. */
  readonly typeAt: number
  /** The offset of a contribution's saved BLAKE2b state, which includes a position in a block. */
  readonly hashStateAt?: number
}

function contributionsOf(
  section: Uint8Array,
  { start, typeAt, hashStateAt }: ContributionLayout,
  what: string,
): Contribution[] {
  const contributions: Contribution[] = []
  const view = new DataView(section.buffer, section.byteOffset, section.length)
  const broken = badFile(`${what} have a broken list of contributions`)
  if (section.length < start + 4) throw broken
  for (let at = start + 4; at < section.length;) {
    const nameAt = at + typeAt + 10
    if (nameAt > section.length) throw broken
    const end = nameAt + section[nameAt - 1]!
    // Type 1 is a beacon, with a loop of any length. Then comes the length of what follows: field 1, the name.
    const isPerson = view.getUint32(nameAt - 10, true) === 0 && section[nameAt - 2] === 1
    if (!isPerson || view.getUint32(nameAt - 6, true) !== end - nameAt + 2 || end > section.length) throw broken
    if (hashStateAt !== undefined && view.getUint32(at + hashStateAt + 200, true) > 128) throw broken
    const sha256 = new Uint8Array(createHash('sha256').update(section.subarray(at, end)).digest())
    // Invalid UTF-8 gives an invalid name, which a later check refuses.
    contributions.push({ name: new TextDecoder().decode(section.subarray(nameAt, end)), sha256 })
    at = end
  }
  if (contributions.length !== view.getUint32(start, true)) throw broken
  return contributions
}

/** As snarkjs writes numbers. */
function u32(value: number): Uint8Array {
  const bytes = new Uint8Array(4)
  new DataView(bytes.buffer).setUint32(0, value, true)
  return bytes
}
