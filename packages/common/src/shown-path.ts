/** Paths in messages and suggested commands. */
import { relative } from 'node:path'

/** The path in the form that a person would type into a shell. */
export function shown(path: string): string {
  const short = relative(process.cwd(), path)
  // A service works in the root folder, and its journal is read elsewhere.
  const typed = short !== '' && !short.startsWith('..') && process.cwd() !== '/' ? short : path
  return /[\s'"`$&|;()<>*?]/.test(typed) ? `'${typed.replaceAll("'", `'\\''`)}'` : typed
}
