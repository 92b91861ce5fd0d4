/** Small rules for text that people type or read. */
import { normalized } from './normalize.ts'

/** A number with its noun, as in `1 record` and `2 records`. */
export const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`

/** A name as it looks: without the spaces, line ends and byte order marks that lists bring, and in composed form. */
export const visibleName = (name: string): string => normalized(name.replace(/[\u200b\u2060\ufeff]/g, '').trim())

/** The items with exactly this name, or else those whose name looks the same. */
export function namedLike<T>(items: readonly T[], name: string, nameOf: (item: T) => string | undefined): T[] {
  const exact = items.filter((item) => nameOf(item) === name)
  const visible = visibleName(name)
  return exact.length > 0 || visible === ''
    ? exact
    : items.filter((item) => visibleName(nameOf(item) ?? '') === visible)
}

/** Labels with the same result name one client: letter case, Unicode form, spacing and invisible characters do not count. */
export function foldLabel(label: string): string {
  const visible = normalized(label.replace(/\p{Default_Ignorable_Code_Point}/gu, ''), 'NFKC')
  return normalized(visible.toLowerCase().replaceAll('ς', 'σ')).replace(/\s+/g, ' ').trim()
}
