/** Finds files for tests that compare their paths with the paths in sources and pages. */
import fs from 'node:fs'

/** As `globSync` of Node, but the paths have slashes on Windows too. */
export function globSync(patterns: string | string[], options: { cwd?: string; exclude?: string[] } = {}): string[] {
  return fs.globSync(patterns, options).map((path) => path.replaceAll('\\', '/'))
}
