/**
 * Payloads of Raft log entries. Kind, term, index and log time are in the WAL record's header and not in the payload,
 * because a retry must have the same bytes.
 */
import { bytes, enumeration, record, tuple } from '@cipherlog/core'
import { bodiesBytesMax } from './command-bundle.ts'

/** Kinds 1 to 4: [the signed CBOR array, bodies]. Only command bundles have bodies. */
export const logEntry = tuple(bytes(1, 1_048_576 + 4096), bytes(0, bodiesBytesMax))

/** Largest payload of an entry. */
export const logEntryBytesMax = 1_048_576 + 4096 + bodiesBytesMax + 16

/** Why a batch was closed. At `snapshot`, since rules 3, every replica takes a snapshot. */
export const markReasons = { receipt: 1, interval: 2, snapshot: 3 } as const

/** Kind 33: closes the batch. It makes no claim about size or root. */
export const mark = record('mark', { reason: [1, enumeration(markReasons)] })
