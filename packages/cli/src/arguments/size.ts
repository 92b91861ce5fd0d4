/** Sizes on the command line: `10GB`, `500 MB`, `4096`. Units are powers of 1000, as disks have them. */
import { UsageError } from '../exit-codes.ts'

const units = ['B', 'KB', 'MB', 'GB', 'TB'] as const

/** Bytes. @throws UsageError `ERR_USAGE` */
export function parseSize(text: string): number {
  const [, digits, unit = ''] = /^(\d{1,12}(?:\.\d{1,3})?) ?([KMGT]?B)?$/i.exec(text) ?? []
  const power = unit === '' ? 0 : units.indexOf(unit.toUpperCase() as (typeof units)[number])
  const bytes = Math.round(Number(digits) * 1000 ** power)
  if (bytes > 0 && Number.isSafeInteger(bytes)) return bytes
  throw new UsageError(`${JSON.stringify(text)} is not a size; write it like 10GB or 500MB.`)
}

/** Such as `5.6 MB`. */
export function formatSize(bytes: number): string {
  const power = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(1, bytes)) / 3))
  const value = bytes / 1000 ** power
  return `${power === 0 || value >= 100 ? Math.floor(value) : Math.floor(value * 10) / 10} ${units[power]}`
}
