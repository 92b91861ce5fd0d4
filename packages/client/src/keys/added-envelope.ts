/** Reads the envelope that a command adds. */
import { decode, DecodeError, unlessThrown } from '@cipherlog/core'
import { keyEnvelope, type CommandHead, type KeyEnvelope } from '@cipherlog/format'

/** Undefined for any other command. A rewrap has the same operation, and so may an application's own machine. */
export function envelopeAddedBy({ op, args }: CommandHead): KeyEnvelope | undefined {
  if (op !== 'envelope' || args === undefined) return undefined
  return unlessThrown(DecodeError, () => decode(keyEnvelope, args))
}
