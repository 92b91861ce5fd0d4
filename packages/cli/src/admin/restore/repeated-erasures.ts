/**
 * Remembers which erasures each restore has repeated. A group start lists them without their positions, so a later restore
 * would take them for new ones, and erase values that were written after the original erasure.
 */
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { readText, replaceContent } from '../../files.ts'
import { isAfterBackup, type EndOf } from './changes-since.ts'
import { formatErasures, parseErasures, type Erasure } from './erasure-list.ts'

/** @param generation - the generation whose group start lists these erasures. */
export async function recordRepeated(
  directory: string,
  generation: number,
  erasures: readonly Erasure[],
): Promise<void> {
  const path = join(directory, `repeated-erasures.${generation}`)
  await replaceContent(path, formatErasures(erasures))
}

/**
 * Leaves out the erasures that a backup has already applied, although they were found at a position that it lacks. The other
 * repetitions are replaced by their originals. A recorded original with a position counts as found, because its nodes may be gone.
 * @param rootPrefix - the origin of the root log without its generation.
 */
export async function withoutApplied(
  directory: string,
  found: readonly Erasure[],
  rootPrefix: string,
  endOf: EndOf,
): Promise<Erasure[]> {
  /** By the line of the repetition. */
  const originals = new Map<string, Erasure[]>()
  const applied = new Set<string>()
  for (const name of await readdir(directory)) {
    const [, generation] = /^repeated-erasures\.(\d+)$/.exec(name) ?? []
    if (generation === undefined) continue
    const position = { origin: rootPrefix + generation, leaf: 0 }
    for (const original of parseErasures(await readText(join(directory, name)))) {
      const line = lineOf({ ...original, position })
      originals.set(line, [...(originals.get(line) ?? []), original])
      if (original.position !== undefined && !isAfterBackup({ position }, endOf)) applied.add(lineOf(original))
    }
  }
  const known = found.flatMap((each) => originals.get(lineOf(each)) ?? each)
  const lines = new Set(known.map(lineOf))
  for (const original of [...originals.values()].flat()) {
    if (original.position === undefined || lines.has(lineOf(original))) continue
    lines.add(lineOf(original))
    known.push(original)
  }
  return known.filter((each) => isAfterBackup(each, endOf) && !applied.has(lineOf(each)))
}

const lineOf = (erasure: Erasure): string => formatErasures([erasure])
