/** Marker files: small files in the folder of a log that each hold one CBOR value, and are replaced as a whole. */
import {
  array,
  concatBytes,
  decode,
  DecodeError,
  encode,
  equalBytes,
  record,
  refine,
  text,
  uint,
  type Codec,
  type Logger,
} from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { applyNote, storedErasure } from '@cipherlog/format'
import { baseStatements, type SignedBase } from '@cipherlog/format/base'
import {
  sweepProgress,
  sweepProgressBytesMax,
  sweepProgressFile,
  type SweepProgress,
} from '@cipherlog/format/sweep-progress'
import { checkpointIn } from '@cipherlog/merkle/verify'
import { readIfThere, replaceFile } from '../replace-file.ts'
import type { Marker } from '../../pipeline/marker.ts'
import { damagedTilesMax } from '../../pipeline/repair/trail-repairs.ts'
import type { ScrubPosition } from '../../pipeline/repair/trail-scrubber.ts'
import type { MemberStores } from '../../pipeline/snapshots/installation.ts'

const joinNotes = array(text(65_536), 256)
const joinNotesBytesMax = 17_000_000
const checkedSweeps = refine(sweepProgressFile, ([content, digest]) =>
  equalBytes(sha256(content), digest) ? undefined : 'its digest is wrong',
)
const tileOfLog = { origin: [1, text(1024)], tile: [2, uint()] } as const
const damagedTile = record('a damaged tile', { ...tileOfLog, path: [3, text(256)] })
const scrubNote = record('a scrub note', {
  ...tileOfLog,
  passedAt: [3, uint()],
  damaged: [4, array(damagedTile, damagedTilesMax)],
})

interface MarkerFormat<T> {
  /** @throws DecodeError if the file is damaged. */
  readonly parse: (bytes: Uint8Array) => T
  readonly format: (value: T) => Uint8Array
}

const plain = <T>(codec: Codec<T>, bytesMax?: number): MarkerFormat<T> => ({
  parse: (bytes) => decode(codec, bytes, bytesMax),
  format: (value) => encode(codec, value),
})

const digestBytes = 32

/**
 * The value is followed by its SHA-256, because a flipped number would let the node skip work. Files that releases up to 0.4.0 have
 * stored lack the digest. A wrong digest fails as trailing bytes.
 */
const withDigest = <T>(codec: Codec<T>): MarkerFormat<T> => ({
  parse(bytes) {
    const content = bytes.subarray(0, -digestBytes)
    return decode(codec, equalBytes(sha256(content), bytes.subarray(-digestBytes)) ? content : bytes)
  },
  format(value) {
    const content = encode(codec, value)
    return concatBytes(content, sha256(content))
  },
})

const formats = {
  'apply-note': plain(applyNote),
  'erasure-note': withDigest(storedErasure),
  'sweep-progress': plain(checkedSweeps, sweepProgressBytesMax),
  'base-statements': plain(baseStatements),
  'scrub-note': withDigest(scrubNote),
  'join-notes': {
    ...plain(joinNotes),
    parse(bytes: Uint8Array) {
      const notes = decode(joinNotes, bytes, joinNotesBytesMax)
      for (const note of notes) checkpointIn(note)
      return notes
    },
  },
}

/** By the name of a file, whether its bytes are intact. */
export const markerChecks: ReadonlyMap<string, (bytes: Uint8Array) => boolean> = new Map(
  Object.entries(formats).map(([name, { parse }]) => [
    name,
    (bytes) => parseOrReport<unknown>(parse, bytes) !== undefined,
  ]),
)

/**
 * Records where the replica stopped while it applied an entry (docs/reference/formats/apply-note.md). Nothing that is
 * signed depends on it. A damaged file is ignored, which costs two more stops at that entry.
 */
export function openApplyMarker(file: string, logger: Logger) {
  return openMarkerFile(file, formats['apply-note'], warnOfDamage(logger, file, 'the marker file of earlier stops'))
}

/**
 * Records the newest erasure whose records are gone from the disk. A damaged file is ignored: the replica then checks
 * all erasures again.
 */
export function openErasureMarker(file: string, logger: Logger) {
  return openMarkerFile(
    file,
    formats['erasure-note'],
    warnOfDamage(logger, file, 'the marker file of finished erasures'),
  )
}

/** Records the packs that retention has swept. A damaged file is ignored: the node then scans its trails again. */
export async function openSweepMarker(file: string, logger: Logger): Promise<Marker<SweepProgress>> {
  const onDamage = warnOfDamage(logger, file, 'the marker file of retention')
  const marker = await openMarkerFile(file, formats['sweep-progress'], onDamage)
  return {
    read() {
      const [content] = marker.read() ?? []
      // A later release may have written another version.
      return content && parseOrReport(plain(sweepProgress, sweepProgressBytesMax).parse, content, onDamage)
    },
    write(value) {
      const content = encode(sweepProgress, value)
      return marker.write([content, sha256(content)])
    },
  }
}

/** Holds the signed digests of the newest snapshots. A damaged file is ignored: the next snapshot brings another. */
export function openBaseStatements(file: string, logger: Logger): Promise<Marker<SignedBase[]>> {
  return openMarkerFile(file, formats['base-statements'], warnOfDamage(logger, file, 'the file of signed digests'))
}

/** Records where the scrubber of the trails is, and the damage that is not repaired yet. A damaged file begins a new pass. */
export function openScrubMarker(file: string, logger: Logger): Promise<Marker<ScrubPosition>> {
  return openMarkerFile(
    file,
    formats['scrub-note'],
    warnOfDamage(logger, file, 'the marker file of the trail scrubber'),
  )
}

/**
 * Holds the signed notes of transition sizes that were published before this replica joined. Its policy chain needs
 * them, and it cannot sign them itself. They were verified before they were written, and every reader of a policy
 * chain verifies them again. A damaged file is ignored: the trail's policy chain has the same notes.
 */
export async function openJoinNotes(file: string, logger: Logger): Promise<MemberStores['joinNotes']> {
  const marker = await openMarkerFile(
    file,
    formats['join-notes'],
    warnOfDamage(logger, file, 'the file of transition notes'),
  )
  return { read: () => marker.read() ?? [], write: (notes) => marker.write([...notes]) }
}

function warnOfDamage(logger: Logger, file: string, what: string) {
  return (err: DecodeError): void => logger.warn({ file, err }, `${what} is damaged and is ignored`)
}

/**
 * Opens `file`, which may be missing.
 * @param onDamage - a damaged file is reported to it and counts as missing.
 */
async function openMarkerFile<T>(
  file: string,
  { parse, format }: MarkerFormat<T>,
  onDamage: (error: DecodeError) => void,
): Promise<Marker<T>> {
  const bytes = await readIfThere(file)
  let current = bytes && parseOrReport(parse, bytes, onDamage)
  return {
    read: () => current,
    async write(value) {
      await replaceFile(file, format(value))
      current = value
    },
  }
}

/** Undefined if the bytes are damaged. */
function parseOrReport<T>(
  parse: MarkerFormat<T>['parse'],
  bytes: Uint8Array,
  onDamage?: (error: DecodeError) => void,
): T | undefined {
  try {
    return parse(bytes)
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error
    return void onDamage?.(error)
  }
}
