/**
 * Finds m in M = m·G on Baby Jubjub: in large ranges by walks (sum-walks.ts), in others by baby steps and giant steps. A
 * table has the points j·G for 1 ≤ j ≤ size. A giant step is wide enough that the table also covers −j·G, whose u is the
 * same.
 *
 * Points are computed in windows of {@link windowSize} around a center, because center + k·step and center − k·step share
 * a division, and all steps of a window share one inversion. The program for a window is native/find-sum.c, in
 * WebAssembly. This file computes the centers and checks what the program finds.
 */
import type { EdwardsPoint } from '@noble/curves/abstract/edwards.js'
import { babyjubjub } from '@noble/curves/misc.js'
import { fromBase64, Semaphore, sleep, systemClock } from '@cipherlog/core'
import { program } from './find-sum-program.ts'
import { fieldBytes, montgomeryForms, timesG, writeField, writePoint } from './montgomery-form.ts'
import { type SumRange, SumWalks } from './sum-walks.ts'
import { refuseRuntime } from '../unsupported-runtime.ts'

const { Point } = babyjubjub

const stepsPerWindow = 2048
const windowSize = 2 * stepsPerWindow + 1
/** Largest range for baby steps. It takes a table of 16 MiB. */
const babyStepsMax = 2n ** 40n
/** Windows between turns of the event loop, about 10 ms. */
const windowsPerTurn = 8

const pointBytes = 2 * fieldBytes
const centerAt = 2 * fieldBytes
const stepsAt = centerAt + pointBytes
const slotBytes = 8
const pageBytes = 65_536

interface Program {
  readonly memory: WebAssembly.Memory
  inputAt(): number
  foundAt(): number
  tableAt(): number
  insert(steps: number, first: number, slotMask: number): void
  search(steps: number, slotMask: number): number
}

/** Index k of a window is the center plus this number of steps. */
const stepsTo = (place: number): bigint => BigInt(place % 2 === 1 ? (place + 1) / 2 : -place / 2)

/** Callers share the program, so no clock of theirs times it. Browsers have no timer for 0 ms. */
const turn = (): Promise<void> => sleep(systemClock, 1)

class SumFinder {
  readonly #program: Program
  /** Points of the table, from G on. */
  readonly #size: bigint
  readonly #slotMask: number
  /** Distance of two giant steps. */
  readonly #stride: bigint

  private constructor(program: Program, windows: number) {
    this.#program = program
    this.#size = BigInt(windows * windowSize)
    this.#stride = 2n * this.#size + 1n
    const slots = 2 ** Math.ceil(Math.log2(2 * windows * windowSize))
    this.#slotMask = slots - 1
    const missing = program.tableAt() + slots * slotBytes - program.memory.buffer.byteLength
    if (missing > 0) program.memory.grow(Math.ceil(missing / pageBytes))
  }

  static async create(windows: number): Promise<SumFinder> {
    const { instance } = await WebAssembly.instantiate(new Uint8Array(fromBase64(program))).catch(refuseRuntime)
    const finder = new SumFinder(instance.exports as unknown as Program, windows)
    await finder.#fillTable(windows)
    return finder
  }

  async #fillTable(windows: number): Promise<void> {
    const { inputAt } = this.#program
    writeField(this.#program.memory.buffer, inputAt(), 1n)
    writeField(this.#program.memory.buffer, inputAt() + fieldBytes, 168_698n)
    this.#writeSteps(0, Point.BASE)
    this.#writeSteps(1, timesG(this.#stride))
    const first = timesG(BigInt(stepsPerWindow + 1))
    for await (const { window } of this.#centers(first, timesG(BigInt(windowSize)), windows)) {
      this.#program.insert(stepsPerWindow, 1 + window * windowSize, this.#slotMask)
    }
  }

  /** m from `from` to `max`; undefined if there is none. */
  async find(
    message: EdwardsPoint,
    { from, max }: { readonly from: bigint; readonly max: bigint },
    onProgress?: (fraction: number) => void,
  ): Promise<bigint | undefined> {
    const isIt = (amount: bigint): boolean => amount >= from && amount <= max && timesG(amount).equals(message)
    const width = BigInt(windowSize) * this.#stride
    const windows = Number((max - from) / width) + 1
    /** The amount for which the center of the first window is the identity. */
    const firstCenter = from + this.#size + BigInt(stepsPerWindow) * this.#stride
    const first = message.subtract(timesG(firstCenter))
    for await (const { window, isIdentity } of this.#centers(first, timesG(width).negate(), windows)) {
      const center = firstCenter + BigInt(window) * width
      const candidates = isIdentity ? [center] : this.#candidates(center)
      const amount = candidates.find(isIt)
      if (amount !== undefined) return amount
      onProgress?.((window + 1) / windows)
    }
    return undefined
  }

  /** Amounts that a window may show. Nearly always there is none, or the right one. */
  #candidates(center: bigint): bigint[] {
    const { search, foundAt, memory } = this.#program
    const count = search(stepsPerWindow, this.#slotMask)
    if (count < 0) return [center - BigInt(count) * this.#stride, center + BigInt(count) * this.#stride]
    const found = new Uint32Array(memory.buffer, foundAt(), 2 * count)
    return Array.from({ length: count }, (_, i) => {
      // The remainder of the message at this index is the table's point or its negative.
      const [place, number] = [found[2 * i]!, found[2 * i + 1]! - 1]
      const left = BigInt(Math.floor(number / windowSize) * windowSize + stepsPerWindow + 1)
      const point = left + stepsTo(number % windowSize)
      const giant = center - stepsTo(place) * this.#stride
      return [giant + point, giant - point]
    }).flat()
  }

  /** Hands the centers of successive windows to the program, with turns of the event loop between them. */
  async *#centers(
    first: EdwardsPoint,
    distance: EdwardsPoint,
    windows: number,
  ): AsyncGenerator<{ window: number; isIdentity: boolean }> {
    let next = first
    for (let window = 0; window < windows;) {
      const some: EdwardsPoint[] = []
      while (some.length < windowsPerTurn && window + some.length < windows) {
        some.push(next)
        next = next.add(distance)
      }
      for (const center of montgomeryForms(some)) {
        if (center !== undefined) writePoint(this.#program.memory.buffer, this.#program.inputAt() + centerAt, center)
        yield { window: window++, isIdentity: center === undefined }
      }
      await turn()
    }
  }

  #writeSteps(kind: 0 | 1, step: EdwardsPoint): void {
    const points = [step]
    while (points.length < stepsPerWindow) points.push(points.at(-1)!.add(step))
    const at = this.#program.inputAt() + stepsAt + kind * stepsPerWindow * pointBytes
    montgomeryForms(points).forEach((point, i) => writePoint(this.#program.memory.buffer, at + i * pointBytes, point!))
  }
}

let finder: { readonly windows: number; readonly made: Promise<SumFinder> } | undefined
let walks: Promise<SumWalks> | undefined
/** Each program has one work area, so searches run one at a time. */
const searches = new Semaphore(1)

/**
 * Finds m, `from` ≤ m ≤ `max`, in `message` = m·G. The tables of a search are kept for the next one.
 * @param onProgress - called regularly with the chance that m would have been found by now, 0 to 1. An error that it
 *   throws ends the search.
 */
export function findSum(
  message: EdwardsPoint,
  range: SumRange,
  onProgress?: (fraction: number) => void,
): Promise<bigint | undefined> {
  return searches.take(async () => {
    if (range.max - range.from <= babyStepsMax) return findByBabySteps(message, range, onProgress)
    walks ??= SumWalks.create()
    return (await walks).find(message, range, (near) => findByBabySteps(message, near), onProgress)
  })
}

/** The table suits the largest range so far. */
export async function findByBabySteps(
  message: EdwardsPoint,
  range: SumRange,
  onProgress?: (fraction: number) => void,
): Promise<bigint | undefined> {
  const root = Math.sqrt(Number(range.max - range.from) / 2)
  const windows = Math.ceil((root + 1) / windowSize)
  if (finder === undefined || finder.windows < windows) finder = { windows, made: SumFinder.create(windows) }
  return (await finder.made).find(message, range, onProgress)
}
