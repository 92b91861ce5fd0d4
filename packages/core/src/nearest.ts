/** "Did you mean": the nearest of some names by Damerau-Levenshtein distance (optimal string alignment). */

/** The name most like `word`; undefined if none is near enough. */
export function nearest(word: string, names: readonly string[]): string | undefined {
  const distanceMax = Math.max(2, Math.floor(word.length / 3))
  let best: string | undefined
  let least = distanceMax + 1
  for (const name of names) {
    const d = distance(word, name)
    if (d < least) {
      least = d
      best = name
    }
  }
  return best
}

/** @param path - of the object that has the option, such as `retention.`. */
export function describeUnknownOption(method: string, name: string, names: readonly string[], path = ''): string {
  const meant = nearest(name, names)
  return `${method}() has no option ${path}${name}; ${meant ? `did you mean ${meant}?` : `it takes ${names.join(', ') || 'none'}`}`
}

/** Insertions, deletions, substitutions and swaps of neighbours that turn `a` into `b`. */
function distance(a: string, b: string): number {
  const rows: number[][] = [Array.from({ length: b.length + 1 }, (_, j) => j)]
  for (let i = 1; i <= a.length; i++) {
    const row = [i]
    const above = rows[i - 1]!
    for (let j = 1; j <= b.length; j++) {
      const same = a[i - 1] === b[j - 1] ? 0 : 1
      let d = Math.min(above[j]! + 1, row[j - 1]! + 1, above[j - 1]! + same)
      if (i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1]) d = Math.min(d, rows[i - 2]![j - 2]! + 1)
      row.push(d)
    }
    rows.push(row)
  }
  return rows[a.length]![b.length]!
}
