/**
 * Makes the table with which readers open large sums (packages/crypto/src/seal/sum-walks.ts):
 *
 *     node scripts/sum-table.ts FOLDER SECONDS
 *
 * walks for SECONDS on one core of a Linux machine with clang, and writes the table from all walks that are in the
 * folder by then. Run again with the same folder, it adds to them. Twice the walks halve the time of a search.
 */
import { execFileSync } from 'node:child_process'
import { appendFileSync, existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { montgomeryForms, timesG } from '../packages/crypto/src/seal/montgomery-form.ts'
import {
  partCount,
  reach,
  shortenedBits,
  stepBytes,
  writeParts,
  writeStep,
} from '../packages/crypto/src/seal/sum-walks.ts'

const entriesMax = 2 ** 17
/** The table keeps the longest walks. Further ones would hardly change it. */
const startsMax = 4 * entriesMax
const recordBytes = 24

const [folder, seconds] = process.argv.slice(2)
if (folder === undefined || !/^\d+$/.test(seconds ?? ''))
  throw new Error('Usage: node scripts/sum-table.ts FOLDER SECONDS')
mkdirSync(folder, { recursive: true })
const [starts, walks, program] = ['starts', 'walks', 'sum-walks'].map((name) => resolve(folder, name))
const crypto = join(import.meta.dirname, '../packages/crypto')

if (!existsSync(starts!)) writeStarts(starts!)
const source = join(crypto, 'native/sum-walks.c')
execFileSync('clang', ['-std=gnu11', '-O3', '-march=native', '-o', program!, source], { stdio: 'inherit' })
execFileSync('nice', ['-n', '19', program!, starts!, walks!, seconds!], { stdio: 'inherit' })
writeTable(readFileSync(walks!))

/** Spreads the starts evenly over the search range, however many of them are used, as multiples of the golden ratio. */
function writeStarts(file: string): void {
  const unfinished = `${file}.unfinished`
  const parts = new ArrayBuffer(partCount * stepBytes)
  writeParts(parts, 0)
  writeFileSync(unfinished, new Uint8Array(parts))
  // Walks leave the search range on both sides, and some enter it from outside.
  const end = reach + 2n ** 48n
  const stride = ((end * 618_033_988_749_894_848n) / 10n ** 18n) | 1n
  const [forward, back] = [timesG(stride), timesG(stride - end)]
  let [m, point] = [0n, timesG(0n)]
  for (let done = 0, count = 4096; done < startsMax; done += count) {
    const some = Array.from({ length: count }, () => {
      const wraps = m + stride >= end
      m += wraps ? stride - end : stride
      point = point.add(wraps ? back : forward)
      return { m, point }
    })
    const chunk = new ArrayBuffer(count * stepBytes)
    montgomeryForms(some.map((start) => start.point)).forEach((form, i) =>
      writeStep(chunk, i * stepBytes, form!, some[i]!.m),
    )
    appendFileSync(unfinished, new Uint8Array(chunk))
  }
  renameSync(unfinished, file)
}

/** Keeps the ends to which most steps lead. */
function writeTable(records: Buffer): void {
  const ends = new Map<number, { key: number; m: bigint; steps: number }>()
  for (let at = 0; at + recordBytes <= records.length; at += recordBytes) {
    const [steps, key, m] = [
      records.readUInt32LE(at + 4),
      records.readUInt32LE(at + 8),
      records.readBigInt64LE(at + 16),
    ]
    const end = ends.get(key) ?? { key, m, steps: 0 }
    end.steps += steps
    ends.set(key, end)
  }
  const kept = [...ends.values()]
    .sort((a, b) => b.steps - a.steps)
    .slice(0, entriesMax)
    .sort((a, b) => a.key - b.key)
  proveEnds(kept)
  const entries = Buffer.alloc(5 * kept.length)
  kept.forEach(({ key, m }, i) => {
    entries.writeUInt16LE(key - (kept[i - 1]?.key ?? 0), 5 * i)
    entries.writeIntLE(Number(m >> shortenedBits), 5 * i + 2, 3)
  })
  const covered = kept.reduce((sum, { steps }) => sum + steps, 0)
  const file = join(crypto, 'src/seal/sum-table.ts')
  writeFileSync(
    file,
    [
      '/** Made by scripts/sum-table.ts. sum-walks.ts describes it. */',
      `export const covered = ${covered}`,
      `export const entries: string =\n  '${entries.toString('base64')}'`,
      '',
    ].join('\n'),
  )
  console.log(`${file}: ${kept.length} of ${ends.size} walks, ${covered.toPrecision(3)} steps`)
}

/** The table lacks the lowest bits of m, so this is the last time that its entries can be proven. */
function proveEnds(ends: readonly { readonly key: number; readonly m: bigint }[]): void {
  const forms = montgomeryForms(ends.map(({ m }) => timesG(m)))
  ends.forEach(({ key, m }, i) => {
    const point = new ArrayBuffer(stepBytes)
    writeStep(point, 0, forms[i]!, m)
    const [lowest, second] = new Uint32Array(point)
    if (second! >>> 1 !== key || lowest! >>> 11 !== (lowest! >>> 26) << 15)
      throw new Error(`${m}·G is no end of a walk.`)
  })
}
