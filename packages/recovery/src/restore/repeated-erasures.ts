/**
 * Remembers which erasures each restore has repeated. Neither a group start nor a `settle` leaf has their positions, so a later
 * restore would take them for new ones, and erase values that were written after the original erasure.
 */
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { Erasure } from '../rescued-logs/index.ts'
import { readText, replaceContent } from '@cipherlog/common/files'
import { unlessMissing } from '@cipherlog/core/files'
import { formatChanges, parseChanges } from './erasure-list.ts'

/** @param generation - the generation that the restore has begun. */
export async function recordRepeated(
  directory: string,
  generation: number,
  erasures: readonly Erasure[],
): Promise<void> {
  const path = join(directory, `repeated-erasures.${generation}`)
  await replaceContent(path, formatChanges({ erasures, events: [], ends: [] }))
}

/**
 * @param directory - a cluster directory, which need not exist.
 * @param root - the origin of any generation of the root log.
 * @returns the records, by the origin of the root log that each restore has begun.
 */
export async function readRepeated(directory: string, root: string): Promise<Map<string, readonly Erasure[]>> {
  const records = new Map<string, readonly Erasure[]>()
  for (const name of (await unlessMissing(readdir(directory))) ?? []) {
    const [, generation] = /^repeated-erasures\.(\d+)$/.exec(name) ?? []
    if (generation === undefined) continue
    records.set(root.replace(/\d+$/, generation), parseChanges(await readText(join(directory, name))).erasures)
  }
  return records
}
