/**
 * Finds out whether values were replaced long enough ago. The state does not record when that happened, so the next write of each
 * key is searched through the trail index. Any later write that is old enough will do, which saves most searches.
 */
import { BoundedCache, decode, errorCode, toHex } from '@cipherlog/core'
import { leafRecord, verdicts, type CommandHead, type StoredErasure as Position } from '@cipherlog/format'
import { isAfter } from '@cipherlog/machine'
import type { TrailReader } from '@cipherlog/storage'
import { packLeaves } from '../erase/erased-leaves.ts'
import { logTimeAt, readLeaf } from '../trail-leaves.ts'
import { keyTerm } from '../trail-index/terms.ts'
import type { TrailIndex } from '../trail-index/trail-index.ts'

/** The keys whose last old write is remembered. They take about 20 MB. */
const keysMax = 65_536

export interface EndedValue {
  readonly head: CommandHead
  readonly position: Position
  /** The write that the state has for the key. */
  readonly newest: Position | undefined
  readonly isOldEnough: (endedAt: number) => boolean
}

type Write = Position & { readonly logTime: number }
type Trails = readonly (readonly [generation: number, trail: TrailReader | undefined])[]

export class ValueEnds {
  readonly #index: Pick<TrailIndex, 'search'>
  readonly #writes = new BoundedCache<string, Write>(keysMax)

  constructor(index: Pick<TrailIndex, 'search'>) {
    this.#index = index
  }

  /**
   * @param values - all from one trail.
   * @param trails - that trail and the later ones, the oldest first.
   * @returns for each value whether it was replaced long enough ago; undefined if leaves that could say so cannot be read.
   */
  async find(values: readonly EndedValue[], trails: Trails): Promise<(boolean | undefined)[]> {
    const found = new Map<EndedValue, boolean | undefined>()
    for (const value of values) if (await this.#isKnownOld(value, trails)) found.set(value, true)
    const rest = values.filter((value) => !found.has(value))
    const waiting = Map.groupBy(rest, ({ head }) => nameOf(head))
    let isComplete = true
    const first = rest.reduce((least, { position }) => Math.min(least, position.leaf), Infinity)
    for (const [generation, trail] of trails) {
      if (trail === undefined) isComplete = false
      let [search, terms] = [this.#index.search([]), Infinity]
      for (
        let leaf = generation === values[0]!.position.generation ? first : 0;
        leaf < (trail?.size ?? 0) && waiting.size > 0;
      ) {
        // A busy key that is settled would otherwise lead the search to each of its later writes.
        if (waiting.size < terms) {
          search = this.#index.search(Array.from(waiting.values(), ([value]) => keyTerm(value!.head.key!)))
          terms = waiting.size
        }
        try {
          const gap = await search.gapAt(trail!, leaf, 1)
          for (const [name, write] of gap === 0 ? await writesIn(trail!, generation, leaf) : []) {
            if (rest[0]!.isOldEnough(write.logTime)) this.#writes.set(name, write)
            const later = waiting.get(name)?.filter((value) => {
              if (!isAfter(write, value.position)) return true
              found.set(value, value.isOldEnough(write.logTime) || (isComplete ? false : undefined))
              return false
            })
            if (later?.length) waiting.set(name, later)
            else waiting.delete(name)
          }
          leaf += Math.max(1, gap)
        } catch (error) {
          unlessUnreadable(error)
          isComplete = false
          const gapEnd = errorCode(error) === 'ERR_TRAIL_NOT_HERE' ? trail!.trailFrom : 0
          leaf = Math.max(gapEnd, leaf + packLeaves - (leaf % packLeaves))
        }
      }
    }
    return values.map((value) => (found.has(value) ? found.get(value) : isComplete ? false : undefined))
  }

  async #isKnownOld({ head, position, newest, isOldEnough }: EndedValue, trails: Trails): Promise<boolean> {
    const write = this.#writes.get(nameOf(head))
    if (write !== undefined && isAfter(write, position) && isOldEnough(write.logTime)) return true
    if (newest === undefined || !isAfter(newest, position)) return false
    const trail = trails.find(([generation]) => generation === (newest.generation ?? 0))?.[1]
    if (trail === undefined || newest.leaf >= trail.size) return false
    return logTimeAt(trail, newest.leaf).then(isOldEnough, unlessUnreadable)
  }
}

const nameOf = ({ namespace, key }: CommandHead): string => `${namespace} ${toHex(key!)}`

/** The puts and deletions of a leaf. Checks and claims have no body, and replace nothing. */
async function writesIn(trail: TrailReader, generation: number, leaf: number): Promise<[string, Write][]> {
  const { record, bundle } = await readLeaf(trail, leaf)
  if (bundle === undefined) return []
  const { logTime, verdicts: decided = [] } = decode(leafRecord, record)
  return bundle.heads.flatMap((head, command): [string, Write][] =>
    head.key !== undefined && (head.op === 'put' || head.op === 'delete') && decided[command] === verdicts.applied
      ? [[nameOf(head), { generation, leaf, command, logTime }]]
      : [],
  )
}

function unlessUnreadable(error: unknown): false {
  if (errorCode(error) !== 'ERR_TRAIL_NOT_HERE' && errorCode(error) !== 'ERR_UNAVAILABLE') throw error
  return false
}
