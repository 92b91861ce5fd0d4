/**
 * Finds a large m in M = m·G by a table that was computed once for G (Bernstein and Lange, "Computing small discrete
 * logarithms faster", 2012).
 *
 * A walk goes from point to point. The point itself decides which step s·G comes next, so two walks that meet stay
 * together. A walk ends at a distinguished point. The table knows the ends of walks that began all over −2^53·G to 2^53·G.
 * Walks from M meet one of them soon and end at the same point. The steps of both walks then give m.
 *
 * A walk takes P and −P for the same point, so each point of the table's walks serves two sums. The walks are computed by
 * native/sum-walks.c, in WebAssembly. scripts/sum-table.ts makes the table.
 */
import type { EdwardsPoint } from '@noble/curves/abstract/edwards.js'
import { babyjubjub } from '@noble/curves/misc.js'
import { fromBase64, sleep, systemClock } from '@cipherlog/core'
import { fieldBytes, montgomeryForms, timesG, writePoint } from './montgomery-form.ts'
import { refuseRuntime } from '../unsupported-runtime.ts'

const { Point } = babyjubjub

/** Walks of the table began from −reach·G to reach·G. */
export const reach: bigint = 2n ** 53n
/** An entry has m without its lowest bits, which baby steps find in milliseconds. */
export const shortenedBits = 31n
/** A step is the sum of two of these multiples of G. */
export const partCount = 96
export const stepBytes = 2 * fieldBytes + 8
/** 32 bits of the program tell which walks have ended. */
const walkCount = 32
/** Distance of two starts: so short that a million of them stay within the reach. */
const startDistance = 1_000_000_007n
/** Steps of each walk between turns of the event loop, about 15 ms. */
const stepsPerTurn = 1024
/** A search ends after this many times the steps that it takes on average. It misses one sum in e^24. */
const patience = 24

export interface SumRange {
  readonly from: bigint
  readonly max: bigint
  /** Where the sum probably is. Default `from`. */
  readonly near?: bigint
}

/** The exports of sum-table.ts. */
export interface SumTable {
  /** In base64, as {@link decodeTable} reads them. */
  readonly entries: string
  /** Steps of the walks that lead to them. */
  readonly covered: number
}

/** Finds m in a small range. */
export type FindNear = (range: SumRange) => Promise<bigint | undefined>

interface Program {
  readonly memory: WebAssembly.Memory
  partsAt(): number
  startAt(): number
  prepare(): void
  restart(walk: number): void
  walk(steps: number): number
  endsNow(): number
  keyOf(walk: number): number
  signOf(walk: number): number
  addedOf(walk: number): bigint
}

/** A point s·G as the program takes it. */
export function writeStep(memory: ArrayBuffer, at: number, form: readonly [bigint, bigint], s: bigint): void {
  writePoint(memory, at, form)
  new DataView(memory).setBigInt64(at + 2 * fieldBytes, s, true)
}

/** Writes the parts of the steps: the powers of an odd number without pattern, of which 39 bits count. */
export function writeParts(memory: ArrayBuffer, at: number): void {
  const parts: bigint[] = []
  for (let power = 1n; parts.length < partCount;) {
    power = BigInt.asUintN(64, power * 0x9e37_79b9_7f4a_7c15n)
    parts.push(power >> 25n)
  }
  montgomeryForms(parts.map(timesG)).forEach((form, i) => writeStep(memory, at + i * stepBytes, form!, parts[i]!))
}

export class SumWalks {
  readonly #program: Program
  /** m >> shortenedBits for the last point m·G of a walk, by the key of that point. */
  readonly #ends: ReadonlyMap<number, number>
  readonly #covered: number

  private constructor(program: Program, table: SumTable) {
    this.#program = program
    this.#ends = decodeTable(fromBase64(table.entries))
    this.#covered = table.covered
    writeParts(program.memory.buffer, program.partsAt())
    program.prepare()
  }

  /** @param table - default the one that is made for it. */
  static async create(table?: SumTable): Promise<SumWalks> {
    const { program } = await import('./sum-walks-program.ts')
    const { instance } = await WebAssembly.instantiate(new Uint8Array(fromBase64(program))).catch(refuseRuntime)
    return new SumWalks(instance.exports as unknown as Program, table ?? (await import('./sum-table.ts')))
  }

  /**
   * m from `from` to `max`; undefined if there is none, with an error of 1 in e^24.
   * @param findNear - finds it in a range of 2^31.
   * @param onProgress - called regularly with the chance that m would have been found by now, 0 to 1.
   */
  async find(
    message: EdwardsPoint,
    range: SumRange,
    findNear: FindNear,
    onProgress?: (fraction: number) => void,
  ): Promise<bigint | undefined> {
    const program = this.#program
    const starts = startsOf(message, range)
    const offsets = Array.from({ length: walkCount }, () => 0n)
    const begin = (walk: number): void => {
      const { offset, point } = starts.next().value
      offsets[walk] = offset
      writeStep(program.memory.buffer, program.startAt(), montgomeryForms([point])[0]!, 0n)
      program.restart(walk)
    }
    offsets.forEach((_, walk) => begin(walk))

    // One in this many starts is near m, wherever m is.
    const share = regionsOf(range) === 1 ? 1 : 2 * regionsOf(range)
    const average = (share * Number(reach)) / this.#covered
    for (let steps = 0; steps < patience * average;) {
      steps += walkCount * program.walk(stepsPerTurn)
      const ends = program.endsNow()
      for (const [walk, offset] of offsets.entries()) {
        if (((ends >>> walk) & 1) === 0) continue
        const last = this.#ends.get(program.keyOf(walk))
        const found = last === undefined ? undefined : await findNear(this.#startOf(walk, last, offset))
        if (found !== undefined) return found >= range.from && found <= range.max ? found : undefined
        begin(walk)
      }
      onProgress?.(1 - Math.exp(-steps / average))
      // Callers share the program, so no clock of theirs times it. Browsers have no timer for 0 ms.
      await sleep(systemClock, 1)
    }
    return undefined
  }

  /** Where m is if a walk from M + offset·G has ended at the point of the table that has `last`. */
  #startOf(walk: number, last: number, offset: bigint): SumRange {
    // The point is ±(M + offset·G) + added·G, and also (last·2^31 + rest)·G.
    const [width, added] = [2n ** shortenedBits, this.#program.addedOf(walk)]
    const least = BigInt(last) * width - added
    const from = (this.#program.signOf(walk) > 0 ? least : 1n - least - width) - offset
    return { from, max: from + width - 1n }
  }
}

/** Number of parts of a range that are within reach from their middle. */
function regionsOf({ from, max }: SumRange): number {
  return Number((max - from - 1n) / (2n * reach)) + 1
}

/** Points M + offset·G. If the range has several regions, every other start is for the one where m probably is. */
function* startsOf(message: EdwardsPoint, range: SumRange): Generator<{ offset: bigint; point: EdwardsPoint }, never> {
  const { from, max, near = from } = range
  const regions = regionsOf(range)
  const middle = (region: number): bigint =>
    regions === 1 ? (from + max) / 2n : from + reach * (2n * BigInt(region) + 1n)
  const probable = Math.min(regions - 1, Number((near - from) / (2n * reach)))
  const centers: EdwardsPoint[] = []
  const distance = timesG(startDistance)
  let shift = Point.ZERO
  for (let i = 0; ; i++) {
    const region = i % 2 === 0 ? probable : Math.floor(i / 2) % regions
    centers[region] ??= message.subtract(timesG(middle(region)))
    const point = centers[region].add(shift)
    // The identity has no Montgomery form.
    if (!point.is0()) yield { offset: BigInt(i) * startDistance - middle(region), point }
    shift = shift.add(distance)
  }
}

/** Entries of 5 bytes: how far the key is above the last one, 2 bytes, and the shortened m, 3 bytes. */
function decodeTable(entries: Uint8Array): Map<number, number> {
  const view = new DataView(entries.buffer, entries.byteOffset)
  const ends = new Map<number, number>()
  for (let at = 0, key = 0; at < entries.length; at += 5) {
    key += view.getUint16(at, true)
    ends.set(key, view.getInt8(at + 4) * 65_536 + view.getUint16(at + 2, true))
  }
  return ends
}
