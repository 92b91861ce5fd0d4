/**
 * The optional parts of a command's head. Every operation has exactly the parts that it needs. An unused part would be
 * signed and kept for ever, and an unchecked circuit would look like a proof.
 */
import { type CommandHead } from '@cipherlog/format'

const optionalParts = ['key', 'envelope', 'circuit', 'args', 'ciphertext', 'proof', 'wraps'] as const
export type HeadPart = (typeof optionalParts)[number]

/** Whether the head has exactly these optional parts. */
export function hasExactly(head: CommandHead, parts: readonly HeadPart[]): boolean {
  for (const part of optionalParts) if ((head[part] !== undefined) !== parts.includes(part)) return false
  return true
}
