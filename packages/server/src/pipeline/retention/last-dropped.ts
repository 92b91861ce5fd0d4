/** Finds drops that no progress records: those of releases up to 0.4.0, and those from before the marker was lost. */
import type { Ledger } from '@cipherlog/machine'
import type { TrailReader } from '@cipherlog/storage'
import { packLeaves } from '../erase/erased-leaves.ts'
import { logTimeAt } from '../trail-leaves.ts'
import { SweptPack } from './swept-pack.ts'

/** @returns a leaf in the newest pack with zeros for a body with a retention, after which there are no such zeros. */
export async function findLastDropped(
  trail: TrailReader,
  size: number,
  retention: Ledger['retention'],
  now: number,
): Promise<number | undefined> {
  for (let number = Math.ceil(size / packLeaves) - 1; number * packLeaves >= trail.trailFrom; number--) {
    if ((await logTimeAt(trail, number * packLeaves)) + (retention.keepMsMin ?? Infinity) > now) continue
    const pack = new SweptPack(trail, number)
    const limited = (await pack.bundles(size)).flatMap(({ leaf, bundle }) =>
      bundle.heads.flatMap((head, command) => (retention.wasLimited(head) ? [{ leaf, command }] : [])),
    )
    if ((await pack.present(limited)).length < limited.length) return limited.at(-1)!.leaf
  }
  return undefined
}
