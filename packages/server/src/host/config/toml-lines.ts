/**
 * Finds the line of each key in a TOML file. The parser gives no positions, so longer and longer prefixes of the file
 * are parsed. A key is on the last statement of the first prefix that has it.
 */
import { parse, TomlError } from 'smol-toml'
import { unlessThrown } from '@cipherlog/core'

/**
 * @param text - valid TOML.
 * @param paths - such as `listen.api`.
 * @returns lines, counted from 1. Keys that the file does not have are missing.
 */
export function linesOfKeys(text: string, paths: readonly string[]): ReadonlyMap<string, number> {
  const found = new Map<string, number>()
  const lines = text.split(/\r?\n/)
  // The first line of the current statement.
  let begin: number | undefined
  for (const [i, line] of lines.entries()) {
    if (begin === undefined && /^\s*(#|$)/.test(line)) continue
    begin ??= i
    const values = parsed(lines.slice(0, i + 1).join('\n'))
    if (values === undefined) continue
    for (const path of paths) if (!found.has(path) && valueAt(values, path) !== undefined) found.set(path, begin + 1)
    begin = undefined
  }
  return found
}

/** Undefined in the middle of a statement. */
function parsed(text: string): unknown {
  return unlessThrown(TomlError, () => parse(text))
}

/** The value of a key in nested tables; undefined if there is none. */
export function valueAt(values: unknown, path: string): unknown {
  return path
    .split('.')
    .reduce<unknown>(
      (at, name) => (typeof at === 'object' && at !== null ? (at as Record<string, unknown>)[name] : undefined),
      values,
    )
}
