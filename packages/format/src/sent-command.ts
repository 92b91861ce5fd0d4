/**
 * Sent commands: a writer keeps one for each command without an answer, to ask for its outcome later or from another
 * replica. They hold no secret: the same bytes were sent to servers.
 */
import { bytes, constant, record, uint } from '@cipherlog/core'
import { bodiesBytesMax, bundleBytesMax } from './command-bundle.ts'
import { formatVersion } from './common.ts'

export const sentCommand = record('sent-command', {
  version: [0, constant(formatVersion)],
  /** The signed CBOR array of the command's bundle. */
  signed: [1, bytes(1, bundleBytesMax + 128)],
  /** Bodies of all commands of the bundle in turn. */
  body: [2, bytes(0, bodiesBytesMax)],
  /** Number of the command in the bundle. */
  command: [3, uint(255)],
})

/** Longest encoding of a {@link sentCommand}. */
export const sentCommandBytesMax = bundleBytesMax + bodiesBytesMax + 256
