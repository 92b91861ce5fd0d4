/**
 * Drives native/point-sums.c, which computes sums of multiples of Baby Jubjub points in WebAssembly.
 *
 * The program works on the isomorphic curve −x² + y² = 1 + d′·x²·y², whose additions are faster. Points are scaled on the
 * way in and out.
 */
import { babyjubjub } from '@noble/curves/misc.js'
import { fromBase64 } from '@cipherlog/core'
import type { Point, SecretTerm, Term } from './group.ts'
import { program } from './point-sums-program.ts'

const Curve = babyjubjub.Point
const { Fn, Fp } = Curve

// The limits and the layout of point-sums.c
const termsMax = 4096
const secretTermsMax = 160
const tablesMax = 66
const termBytes = 168
const tableAt = 36
const isBitAt = 36
const coordinatesAt = 40
const limbCount = 9
const limbBits = 29n
const fieldsBytes = 16 * limbCount

interface Program {
  readonly memory: WebAssembly.Memory
  constantsAt(): number
  termsAt(): number
  makeTable(table: number): void
  sum(count: number): number
  secretSum(count: number): number
}

export class PointSums {
  readonly #program: Program
  readonly #memory: DataView
  readonly #termsAt: number
  readonly #recurs: (point: Point) => boolean
  readonly #tables = new Map<Point, number>()

  /** @param recurs - whether a point is worth a table of its multiples. */
  constructor(recurs: (point: Point) => boolean) {
    const instance = new WebAssembly.Instance(new WebAssembly.Module(fromBase64(program) as BufferSource))
    this.#program = instance.exports as unknown as Program
    this.#memory = new DataView(this.#program.memory.buffer)
    this.#termsAt = this.#program.termsAt()
    this.#recurs = recurs
    this.#writeConstants()
  }

  /** Time depends on the factors. */
  sum(terms: readonly Term[]): Point {
    if (terms.length > termsMax) return this.sum(terms.slice(0, termsMax)).add(this.sum(terms.slice(termsMax)))
    const tables = terms.map(([, point]) => this.#tableOf(point))
    for (const [i, [factor, point]] of terms.entries()) {
      const at = this.#termsAt + i * termBytes
      this.#writeNumber(at, Fn.create(factor))
      this.#memory.setInt32(at + tableAt, tables[i] ?? -1, true)
      if (tables[i] === undefined) this.#writePoint(at, point)
    }
    return this.#readPoint(this.#program.sum(terms.length))
  }

  /** No branch and no index depends on the factors, and the program erases them. */
  secretSum(terms: readonly SecretTerm[]): Point {
    if (terms.length > secretTermsMax) throw new RangeError(`a secret sum has at most ${secretTermsMax} terms`)
    const bytes = new Uint8Array(this.#memory.buffer)
    for (const [i, [factor, point, mark]] of terms.entries()) {
      const at = this.#termsAt + i * termBytes
      bytes.set(factor.toBytes().reverse(), at)
      this.#memory.setInt32(at + isBitAt, Number(mark === 'bit'), true)
      this.#writePoint(at, point)
    }
    return this.#readPoint(this.#program.secretSum(terms.length))
  }

  /** A new table overwrites the first term. */
  #tableOf(point: Point): number | undefined {
    if (!this.#tables.has(point) && this.#tables.size < tablesMax && this.#recurs(point)) {
      this.#writePoint(this.#termsAt, point)
      this.#program.makeTable(this.#tables.size)
      this.#tables.set(point, this.#tables.size)
    }
    return this.#tables.get(point)
  }

  #writeConstants(): void {
    const { a, d } = Curve.CURVE()
    const scale = Fp.sqrt(Fp.neg(a))
    const montgomery = (lanes: bigint[]) => lanes.map((n) => Fp.create(n << (BigInt(limbCount) * limbBits)))
    const constants = [
      montgomery([scale, 1n, 1n, scale]),
      [Fp.inv(scale), 1n, 0n, 0n],
      montgomery([1n, 1n, 2n, Fp.div(Fp.create(-2n * d), a)]),
      montgomery([0n, 1n, 1n, 0n]),
    ]
    for (const [i, lanes] of constants.entries()) {
      const at = this.#program.constantsAt() + i * fieldsBytes
      for (const [lane, n] of lanes.entries()) {
        for (let j = 0; j < limbCount; j++) {
          const limb = BigInt.asUintN(Number(limbBits), n >> (BigInt(j) * limbBits))
          this.#memory.setUint32(at + 16 * j + 4 * lane, Number(limb), true)
        }
      }
    }
  }

  #writeNumber(at: number, n: bigint): void {
    for (let j = 0, rest = n; j < 32; j += 8, rest >>= 64n) this.#memory.setBigUint64(at + j, rest, true)
  }

  #writePoint(termAt: number, { X, Y, Z, T }: Point): void {
    for (const [lane, n] of [X, Y, Z, T].entries()) this.#writeNumber(termAt + coordinatesAt + 32 * lane, n)
  }

  #readPoint(at: number): Point {
    const coordinate = (lane: number): bigint => {
      let n = 0n
      for (let j = limbCount - 1; j >= 0; j--) {
        n = (n << limbBits) + BigInt(this.#memory.getUint32(at + 16 * j + 4 * lane, true))
      }
      return Fp.create(n)
    }
    return Curve.fromAffine({ x: coordinate(0), y: coordinate(1) })
  }
}
