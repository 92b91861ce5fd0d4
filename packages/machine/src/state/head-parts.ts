/** The optional parts of a command's head. Each operation requires its own set of them. */
import type { CommandHead } from '@cipherlog/format'

const optionalParts = ['key', 'envelope', 'circuit', 'args', 'ciphertext', 'proof', 'wraps'] as const
export type HeadPart = (typeof optionalParts)[number]

/** Whether the head has exactly these optional parts. */
export function hasExactly(head: CommandHead, parts: readonly HeadPart[]): boolean {
  for (const part of optionalParts) if ((head[part] !== undefined) !== parts.includes(part)) return false
  return true
}
