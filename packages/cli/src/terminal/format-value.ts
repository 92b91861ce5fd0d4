/** Values as people read them. */
import type { Value } from '@cipherlog/client'
import { toExactJson } from '@cipherlog/common/exact-json'
import { toHex } from '@cipherlog/core'

/**
 * Text unchanged, bytes as hex, and all other values as JSON. NaN and the infinities, which JSON lacks, are printed as
 * such.
 */
export function formatValue(value: Value): string {
  return typeof value === 'string' ? value : value instanceof Uint8Array ? toHex(value) : toExactJson(value)
}

/** Text with line breaks is quoted. */
export function onOneLine(text: string): string {
  return /[\p{C}\p{Zl}\p{Zp}]/u.test(text) ? JSON.stringify(text) : text
}
