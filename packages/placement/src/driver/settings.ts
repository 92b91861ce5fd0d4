/** All limits of the placement driver, with their defaults. */
import { rendezvousHash, type Choice } from '../choices/index.ts'

const second = 1000
const minute = 60 * second
const gibibyte = 2 ** 30

export interface PlacementSettings {
  /** The driver issues no orders, and reports what it would do. Manual orders still work. */
  readonly paused: boolean
  /** Each group gets at least this many members, in at least `zonesMin` zones. */
  readonly membersMin: number
  readonly zonesMin: number

  /** A node that is silent for this long gets nothing new, and its groups stay as they are. */
  readonly awayMs: number
  /** A node that is silent for this long is replaced. */
  readonly lostMs: number

  /** The limit of open orders. Repairs may use all of them, and everything else half. */
  readonly ordersMax: number
  /** New members that one node fetches at a time. */
  readonly arrivalsMax: number
  /** The disk space that a node must have left after a member is added. Groups move off a node with less than half of it. */
  readonly freeBytesMin: number

  /** A larger group is split. A node can fetch this much in about a minute. */
  readonly stateBytesMax: number
  /** A node with a higher load is too busy: spreading begins at a smaller difference, and a large group may be split. */
  readonly busyLoad: number
  /** A group with a lower load is not split for its load, because small groups make small bundles. */
  readonly splitLoadMin: number

  /** Spreading begins when a node's load differs from the average by this share of the average. */
  readonly spreadBegin: number
  /** Spreading ends when no node differs from the average by more than this share. */
  readonly spreadEnd: number
  /** Smaller differences, as a share of an ordinary node, are left alone. */
  readonly spreadLoadMin: number
  /** The least load that a group counts for (half of it on followers), so that idle groups spread by their number. */
  readonly groupLoad: number
  /** After a change, a group is left alone for this long, until reports reflect it. Lost nodes are replaced regardless. */
  readonly settleMs: number

  /** A group is moved to spread load at most once in this time, because each move copies all its data. A declined move counts too. */
  readonly moveAgainMs: number

  /** Neighbours are merged only if the load of both is below this. */
  readonly coldLoad: number
  /** How long both must stay below `coldLoad`, so that a quiet night changes nothing. */
  readonly coldMs: number
  /** Groups are merged only while there are more than this many per node. */
  readonly groupsPerNodeMin: number

  /** Ranks the nodes that have capacity for a group. */
  readonly choice: Choice
}

export const placementDefaults: PlacementSettings = {
  paused: false,
  membersMin: 3,
  zonesMin: 1,
  awayMs: 30 * second,
  lostMs: 10 * minute,
  ordersMax: 16,
  arrivalsMax: 2,
  freeBytesMin: 4 * gibibyte,
  stateBytesMax: 2 * gibibyte,
  busyLoad: 0.7,
  splitLoadMin: 0.3,
  spreadBegin: 0.3,
  spreadEnd: 0.15,
  spreadLoadMin: 0.05,
  groupLoad: 0.02,
  settleMs: 20 * second,
  moveAgainMs: 30 * minute,
  coldLoad: 0.02,
  coldMs: 24 * 60 * minute,
  groupsPerNodeMin: 2,
  choice: rendezvousHash,
}

/**
 * `settings`, with the defaults for what it leaves out. `Infinity` switches a limit off.
 * @throws RangeError if a value is not a number or is negative, or if two values contradict each other
 */
export function settingsFrom(settings: Partial<PlacementSettings>): PlacementSettings {
  const all = { ...placementDefaults, ...settings }
  for (const [name, normal] of Object.entries(placementDefaults)) {
    const value: unknown = all[name as keyof PlacementSettings]
    if (typeof value !== typeof normal || (typeof value === 'number' && !(value >= 0))) {
      throw new RangeError(`The placement setting ${name} cannot be ${String(value)}.`)
    }
  }
  const { membersMin, zonesMin, spreadBegin, spreadEnd } = all
  if (zonesMin > membersMin) throw new RangeError(`${membersMin} members cannot cover ${zonesMin} zones.`)
  if (spreadEnd > spreadBegin) {
    throw new RangeError(
      `Spreading cannot end at ${spreadEnd} if it begins at ${spreadBegin}: groups would move back and forth.`,
    )
  }
  return all
}
