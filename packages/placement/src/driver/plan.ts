/**
 * The placement driver: from a view of the cluster to orders, as a pure function. The root log's leader calls it every few
 * seconds, records the orders, and passes the memory back with the next view.
 *
 * Lost nodes come first, then filling disks, then groups that are too large, then load, and cold groups last.
 */
import { mergeCold, splitLarge } from './divide.ts'
import { Draft } from './draft.ts'
import { relieve } from './relieve.ts'
import { repair } from './repair.ts'
import { settingsFrom, type PlacementSettings } from './settings.ts'
import { spread } from './spread.ts'
import type { ClusterView, Plan } from './view.ts'

/** @throws RangeError if settings contradict each other */
export function plan(view: ClusterView, settings: Partial<PlacementSettings> = {}): Plan {
  const draft = new Draft(view, settingsFrom(settings))
  repair(draft)
  relieve(draft)
  splitLarge(draft)
  const spreading = spread(draft)
  mergeCold(draft)
  return draft.finish(spreading)
}
