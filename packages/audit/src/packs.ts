/**
 * Packs, `tile/bundle/<N>` and `tile/body/<N>`: 2,048 bytes of 256 × (offset u32, length u32), big-endian, then the
 * data of each leaf in order, with nothing between or after (docs/reference/protocol.md "Trail").
 *
 * A pack of bodies may have 2 GiB, so only its table is read at once; data comes in runs of some leaves.
 */
import { DecodeError, emptyBytes, readU32 } from '@cipherlog/core'
import { bodiesBytesMax, bundleBytesMax, keyEventBytesMax } from '@cipherlog/format'
import { bodyPath, bundlePath, tileWidthMax } from '@cipherlog/merkle/verify'
import type { TrailReader } from './trail-reader.ts'

export const packTableBytes = tileWidthMax * 8

/** Largest data of one leaf: of any signed array, and of all bodies of one bundle. */
const slotBytesMax = { bundle: Math.max(bundleBytesMax, keyEventBytesMax) + 4096, body: bodiesBytesMax } as const

/** Data read at once. A single leaf may have more. */
const runBytesMax = 4 * 1024 * 1024

export interface Pack {
  readonly path: string
  /** Start of each leaf's data, and the end of the last one. */
  readonly offsets: readonly number[]
}

/**
 * Parses the table of a pack.
 * @param table - 2,048 bytes.
 * @param leaves - number of its leaves under the checkpoint; the rest may still grow.
 * @returns the start of each leaf's data, and the end of the last one.
 * @throws {@link DecodeError} `ERR_AUDIT_PACK` unless data is contiguous in leaf order, unused slots are zero, no leaf
 *   has more than `slotBytesMax`, and a finished pack ends where the file does.
 */
export function parsePackTable(
  table: Uint8Array,
  { fileBytes, leaves, slotBytesMax }: { fileBytes: number; leaves: number; slotBytesMax: number },
): { offsets: number[]; usedBeyond: boolean } {
  const offsets: number[] = []
  let end = packTableBytes
  for (let slot = 0; slot < tileWidthMax; slot++) {
    const offset = readU32(table, slot * 8)
    const length = readU32(table, slot * 8 + 4)
    if (slot <= leaves) offsets.push(end)
    if (offset !== (length === 0 ? 0 : end)) throw malformed(`the data of slot ${slot} does not follow the one before`)
    if (length > slotBytesMax) throw malformed(`slot ${slot} has ${length} bytes, above the limit of ${slotBytesMax}`)
    if (end + length > fileBytes) throw malformed(`the data of slot ${slot} extends past the end of the file`)
    end += length
  }
  if (leaves === tileWidthMax) offsets.push(end)
  // Data is written before the table that names it. So a growing pack may end with data that no slot names yet.
  if (leaves === tileWidthMax && end !== fileBytes) throw malformed(`${fileBytes - end} bytes follow its last leaf`)
  return { offsets, usedBeyond: fileBytes > offsets.at(-1)! }
}

/** The table that a growing pack had when its file had `fileBytes`. */
export function tableUpTo(table: Uint8Array, fileBytes: number): Uint8Array {
  const earlier = table.slice()
  for (let at = 0; at < packTableBytes; at += 8) {
    if (readU32(table, at) + readU32(table, at + 4) > fileBytes) earlier.fill(0, at, at + 8)
  }
  return earlier
}

/** A crash can leave a table that names missing data, or data that no slot names. The slots before that are still whole. */
function wholePartOf(table: Uint8Array, fileBytes: number): { table: Uint8Array; fileBytes: number } {
  const whole = tableUpTo(table, fileBytes)
  let end = packTableBytes
  for (let at = 0; at < packTableBytes; at += 8) {
    if (readU32(whole, at) === end) end += readU32(whole, at + 4)
    else whole.fill(0, at, at + 8)
  }
  return { table: whole, fileBytes: end }
}

/**
 * The first `leaves` leaves of tile `index`'s pack; undefined, with a problem, if it is malformed.
 * @param mayBeTorn - leaves that a crash has torn are empty instead. The caller must check their digests.
 */
export async function openPack(
  reader: TrailReader,
  kind: 'bundle' | 'body',
  index: number,
  leaves: number,
  mayBeTorn = false,
): Promise<Pack | 'missing' | undefined> {
  const path = kind === 'bundle' ? bundlePath(index) : bodyPath(index)
  const { remarks } = reader
  const fileBytes = await reader.sizeOf(path)
  if (fileBytes === undefined) {
    if (kind === 'body') {
      const message = 'Without the bodies, verdicts and sums are taken from the cosigned records.'
      remarks.finding('bodies not available', path, message)
    } else {
      remarks.problem('ERR_AUDIT_MISSING', path, 'The pack of signed bytes is missing; copy it again.')
    }
    return 'missing'
  }
  if (fileBytes < packTableBytes) {
    remarks.problem('ERR_AUDIT_PACK', path, 'The pack is malformed: its table is truncated.')
    return undefined
  }
  const table = await reader.range(path, 0, packTableBytes)
  if (table === undefined) return undefined
  const part = mayBeTorn ? wholePartOf(table, fileBytes) : { table, fileBytes }
  const parsed = remarks.attempt(path, () =>
    parsePackTable(part.table, { fileBytes: part.fileBytes, leaves, slotBytesMax: slotBytesMax[kind] }),
  )
  if (parsed === undefined) return undefined
  if (parsed.usedBeyond) {
    const message = `The data after the ${leaves} leaves under the checkpoint is not covered yet.`
    remarks.finding('beyond the checkpoint', path, message)
  }
  return { path, offsets: parsed.offsets }
}

/** Splits `leaves` leaves into runs [from, to) whose data is read at once. */
export function runsOf(packs: readonly Pick<Pack, 'offsets'>[], leaves: number): [from: number, to: number][] {
  const runs: [number, number][] = []
  const bytesOf = (from: number, to: number): number =>
    packs.reduce((sum, { offsets }) => sum + offsets[to]! - offsets[from]!, 0)
  for (let from = 0; from < leaves;) {
    let to = from + 1
    while (to < leaves && bytesOf(from, to + 1) <= runBytesMax) to++
    runs.push([from, to])
    from = to
  }
  return runs
}

/** The data of leaves [from, to) of a pack, empty where there is none. Undefined, with a problem, if unreadable. */
export async function readRun(
  reader: TrailReader,
  { path, offsets }: Pack,
  from: number,
  to: number,
): Promise<Uint8Array[] | undefined> {
  const start = offsets[from]!
  const length = offsets[to]! - start
  const bytes = length === 0 ? emptyBytes : await reader.range(path, start, length)
  if (bytes === undefined) return undefined
  return Array.from({ length: to - from }, (_, i) =>
    bytes.subarray(offsets[from + i]! - start, offsets[from + i + 1]! - start),
  )
}

/**
 * The signed bytes of the leaves [from, to) of a pack that may be growing. Only its table and their data are read.
 * @throws {@link DecodeError} `ERR_AUDIT_PACK`
 */
export async function* readSigned(
  from: number,
  to: number,
  read: (start: number, length: number) => Promise<{ readonly bytes: Uint8Array; readonly fileBytes: number }>,
): AsyncGenerator<Uint8Array> {
  const { bytes: table, fileBytes } = await read(0, packTableBytes)
  if (table.length < packTableBytes) throw malformed('its table is truncated')
  const limits = { fileBytes, leaves: to, slotBytesMax: slotBytesMax.bundle }
  const offsets = parsePackTable(tableUpTo(table, fileBytes), limits).offsets.slice(from)
  for (const [first, end] of runsOf([{ offsets }], to - from)) {
    const [start, length] = [offsets[first]!, offsets[end]! - offsets[first]!]
    const bytes = length === 0 ? emptyBytes : (await read(start, length)).bytes
    for (let i = first; i < end; i++) yield bytes.subarray(offsets[i]! - start, offsets[i + 1]! - start)
  }
}

function malformed(problem: string): DecodeError {
  return new DecodeError('ERR_AUDIT_PACK', `The pack is malformed: ${problem}.`)
}
