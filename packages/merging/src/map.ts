/**
 * A map whose entries can be added, changed and removed. If one copy removes an entry while another changes it
 * concurrently, the entry stays, so a removal never loses a change that it has not seen.
 *
 * An entry holds one version for each writer whose change no later one has seen. A version has a dot, the number of the
 * change that wrote it. A copy whose clock contains the dot but which lacks the version has replaced or removed it, so
 * removed entries take no space, except for one number where their type counts for each writer (lives.ts). Versions are
 * merged only when they are read: merged earlier, a version would bring back parts of another one that was removed meanwhile.
 */
import { isPlain } from '@cipherlog/value/realm'
import { changeInLife, plainWriter, removalsOf } from './lives.ts'
import type { Mergeable } from './mergeable.ts'
import { advanced, countOf, joinClocks, renamed, type VectorClock } from './vector-clock.ts'

/** By writer. */
export type Versions<State> = Readonly<Record<string, { readonly dot: number; readonly state: State }>>

export interface MergingMap<State> {
  readonly entries: Readonly<Record<string, Versions<State>>>
  readonly clock: VectorClock
}

export interface MapType<State> extends Mergeable<MergingMap<State>> {
  renameWriters(map: MergingMap<State>, rename: (writer: string) => string): MergingMap<State>
  /** Undefined if there is no such entry. */
  get(map: MergingMap<State>, name: string): State | undefined
  has(map: MergingMap<State>, name: string): boolean
  names(map: MergingMap<State>): string[]
  /**
   * Adds or changes an entry.
   * @param writer - a name that no other copy uses.
   * @param change - gets the entry's state, or the empty one.
   */
  change(map: MergingMap<State>, writer: string, name: string, change: (state: State) => State): MergingMap<State>
  remove(map: MergingMap<State>, name: string): MergingMap<State>
}

/** Names with states of another mergeable type. */
export function mapOf<State>(type: Mergeable<State>): MapType<State> {
  const get = ({ entries }: MergingMap<State>, name: string): State | undefined =>
    own(entries, name) && Object.values(entries[name]!).reduce((all, { state }) => type.merge(all, state), type.empty)

  return {
    empty: { entries: {}, clock: {} },
    get,
    has: ({ entries }, name) => Object.hasOwn(entries, name),
    names: ({ entries }) => Object.keys(entries),
    change(map, writer, name, change) {
      const clock = advanced(map.clock, writer)
      const state = changeInLife(type, get(map, name) ?? type.empty, countOf(clock, removalsOf(name)), change)
      const versions = { [writer]: { dot: countOf(clock, writer), state } }
      return { entries: { ...map.entries, [name]: versions }, clock }
    },
    remove: ({ entries, clock }, name) => ({
      entries: Object.fromEntries(Object.entries(entries).filter(([other]) => other !== name)),
      clock:
        type.renameWriters !== undefined && Object.hasOwn(entries, name) ? advanced(clock, removalsOf(name)) : clock,
    }),
    renameWriters({ entries, clock }, rename) {
      const renameVersions = (versions: Versions<State>): Versions<State> =>
        mapValues(renamed(versions, rename), ({ dot, state }) => ({
          dot,
          state: type.renameWriters?.(state, rename) ?? state,
        }))
      return { entries: mapValues(entries, renameVersions), clock: renamed(clock, rename) }
    },
    merge(a, b) {
      const names = new Set([...Object.keys(a.entries), ...Object.keys(b.entries)])
      const entries = [...names].map((name): [string, Versions<State>] => {
        const [ofA, ofB] = [own(a.entries, name) ?? {}, own(b.entries, name) ?? {}]
        return [name, { ...surviving(ofA, ofB, b.clock), ...surviving(ofB, ofA, a.clock) }]
      })
      return {
        entries: Object.fromEntries(entries.filter(([, versions]) => Object.keys(versions).length > 0)),
        clock: joinClocks(a.clock, b.clock),
      }
    },
    reusedWriter(a, b) {
      const byDot = new Map(changesOf(a).map((change) => [`${change.dot} ${change.writer}`, change]))
      for (const { name, writer, dot, state } of changesOf(b)) {
        const other = byDot.get(`${dot} ${writer}`)
        if (other !== undefined && (other.name !== name || differ(other.state, state))) return plainWriter(writer)
        if (countOf(a.clock, writer) >= dot) continue
        // Only concurrent versions are merged. One that replaces another may begin again from the empty state.
        for (const [rival, version] of Object.entries(own(a.entries, name) ?? {})) {
          const reused = countOf(b.clock, rival) < version.dot ? type.reusedWriter?.(version.state, state) : undefined
          if (reused !== undefined) return reused
        }
      }
      return undefined
    },
  }
}

const changesOf = <State>({ entries }: MergingMap<State>) =>
  Object.entries(entries).flatMap(([name, versions]) =>
    Object.entries(versions).map(([writer, version]) => ({ name, writer, ...version })),
  )

/**
 * Whether two states cannot come from one change. Values of different types prove nothing, because storage changes types: JSON
 * turns a date into text, and a value from rules 2 has a number for a small bigint.
 */
function differ(a: unknown, b: unknown): boolean {
  if (typeof a !== typeof b || a === null || b === null) return false
  if (typeof a !== 'object') return a !== b && !Object.is(a, b)
  if (Array.isArray(a) && Array.isArray(b)) return a.length !== b.length || a.some((item, i) => differ(item, b[i]))
  if (!isPlain(a) || !isPlain(b as object)) return false
  const [ofA, ofB] = [a, b] as [Record<string, unknown>, Record<string, unknown>]
  return Object.keys({ ...ofA, ...ofB }).some((key) => {
    const [x, y] = [own(ofA, key), own(ofB, key)]
    return (x === undefined) !== (y === undefined) || differ(x, y)
  })
}

/** Versions that the other copy has too, or does not know yet. */
function surviving<State>(
  versions: Versions<State>,
  others: Versions<State>,
  otherClock: VectorClock,
): Versions<State> {
  return Object.fromEntries(
    Object.entries(versions).filter(
      ([writer, { dot }]) => own(others, writer)?.dot === dot || countOf(otherClock, writer) < dot,
    ),
  )
}

const mapValues = <T>(record: Readonly<Record<string, T>>, change: (value: T) => T): Record<string, T> =>
  Object.fromEntries(Object.entries(record).map(([name, value]) => [name, change(value)]))

/** Looks up own properties only, because a name may be one like `constructor`. */
const own = <T>(record: Readonly<Record<string, T>>, name: string): T | undefined =>
  Object.hasOwn(record, name) ? record[name] : undefined
