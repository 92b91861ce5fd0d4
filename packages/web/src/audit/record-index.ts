/**
 * An index over the leaves of one log: what each is, when it came and from whom. A *row* is what a person looks for: a command,
 * or a leaf of another kind.
 *
 * It takes about 20 bytes for a leaf, however many commands it holds. Leaves with equal rows in any order share a *mix*.
 * The order of a leaf's rows is read from the trail again when the leaf is shown.
 */
import { leafKinds, verdicts } from '@cipherlog/format'

/** The properties by which rows are filtered. */
export interface RowKind {
  readonly leafKind: number
  /** Set for a command. */
  readonly namespace?: string
  readonly operation?: string
  /** Set for a command or session opening. */
  readonly verdict?: number
}

/** The indexed properties of a leaf. */
export interface IndexedLeaf {
  readonly index: number
  /** Log time, milliseconds. */
  readonly logTime: number
  /** 32 hex digits. */
  readonly client?: string | undefined
  readonly rows: readonly RowKind[]
}

export interface RowFilter {
  /** `records`: commands. `keys`: key events, genesis and starts of logs. */
  readonly show: 'records' | 'rejected' | 'keys' | 'all'
  /** Exactly, or everything below it with `/*` at the end. */
  readonly namespace?: string
  /** The beginning of a client's id in hex, or its label. */
  readonly client?: string
  /** Log time, milliseconds. */
  readonly from?: number
  /** The end of the time range, exclusive. */
  readonly to?: number
}

/** Rows of a log that a filter lets through, in order. */
export interface FilteredRows {
  readonly filter: RowFilter
  readonly count: number
  /** By leaf: number of rows before it; one more at the end. */
  readonly before: Uint32Array
}

/** Part of the timeline. */
export interface TimeSpan {
  readonly from: number
  readonly to: number
  readonly applied: number
  readonly rejected: number
  readonly keyEvents: number
}

/** Pairs of a kind of row and its number, over all mixes. Only hostile trails have more; 16 MB. */
const pairsMax = 2_000_000
/** Replaces all mixes beyond {@link pairsMax}. No filter finds their rows. */
const unknownMix = 0

const keyKinds: ReadonlySet<number> = new Set([
  leafKinds.genesis,
  leafKinds.keyEvent,
  leafKinds.groupStart,
  leafKinds.quarantine,
])

export class RecordIndex {
  #times = new Float64Array(1024)
  #clients = new Uint32Array(1024)
  #mixes = new Uint32Array(1024)
  #size = 0
  readonly #clientIds = new Names()
  readonly #kinds: RowKind[] = []
  readonly #kindNumbers = new Map<string, number>()
  /** For each mix, a flat list of pairs: the number of a kind, and its count. */
  readonly #contents: number[][] = [[]]
  readonly #mixNumbers = new Map<string, number>()
  #pairs = 0
  /** The first leaf that filters do not reach. */
  #filtersEnd: number | undefined

  /** Leaves so far. */
  get size(): number {
    return this.#size
  }

  /** The first leaf whose rows no filter finds, because the trail has too many kinds of leaves. */
  get filtersEnd(): number | undefined {
    return this.#filtersEnd
  }

  get namespaces(): readonly string[] {
    return [...new Set(this.#kinds.flatMap(({ namespace }) => namespace ?? []))].sort()
  }

  /** Ids in hex, in order of their first leaf. */
  get clients(): readonly string[] {
    return this.#clientIds.all
  }

  /** Leaves come in order. A leaf that could not be read may be left out. */
  add({ index, logTime, client, rows }: IndexedLeaf): void {
    this.#grow(index + 1)
    // A leaf that could not be read has no rows, and the time of its neighbour.
    for (let missing = this.#size; missing < index; missing++) {
      this.#times[missing] = missing === 0 ? logTime : this.#times[missing - 1]!
      this.#mixes[missing] = this.#mixOf(missing, [])
    }
    this.#times[index] = logTime
    this.#clients[index] = client === undefined ? 0 : this.#clientIds.numberOf(client)
    this.#mixes[index] = this.#mixOf(index, rows)
    this.#size = index + 1
  }

  /** The rows that a filter lets through. */
  select(filter: RowFilter, isClient: (id: string) => boolean): FilteredRows {
    const { from = -Infinity, to = Infinity, client = '' } = filter
    const counts = this.#countsOf((kind) => isShown(kind, filter))
    const clients = this.#clientIds.all.map(isClient)
    const before = new Uint32Array(this.#size + 1)
    let count = 0
    for (let leaf = 0; leaf < this.#size; leaf++) {
      before[leaf] = count
      const time = this.#times[leaf]!
      if (time < from || time >= to) continue
      if (client !== '' && clients[this.#clients[leaf]! - 1] !== true) continue
      count += counts[this.#mixes[leaf]!]!
    }
    before[this.#size] = count
    return { filter, count, before }
  }

  /** The first leaf at or after a log time. Log time never goes back. */
  leafAt(time: number): number {
    let [low, high] = [0, this.#size]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#times[middle]! < time) low = middle + 1
      else high = middle
    }
    return low
  }

  /** Equal spans of log time, from the first leaf after the genesis to the last leaf. */
  timeline(spans: number): readonly TimeSpan[] {
    if (this.#size === 0) return []
    // The genesis may be much older than everything else.
    const first = this.#times[Math.min(2, this.#size - 1)]!
    const width = Math.max(1, Math.ceil((this.#times[this.#size - 1]! + 1 - first) / spans))
    const applied = this.#countsOf((kind) => isShown(kind, { show: 'records' }) && kind.verdict === verdicts.applied)
    const rejected = this.#countsOf((kind) => isShown(kind, { show: 'rejected' }))
    const keyEvents = this.#countsOf((kind) => isShown(kind, { show: 'keys' }))
    const found = Array.from({ length: spans }, (_, i) => {
      return { from: first + i * width, to: first + (i + 1) * width, applied: 0, rejected: 0, keyEvents: 0 }
    })
    for (let leaf = 0; leaf < this.#size; leaf++) {
      const span = found[Math.min(spans - 1, Math.max(0, Math.floor((this.#times[leaf]! - first) / width)))]!
      const mix = this.#mixes[leaf]!
      span.applied += applied[mix]!
      span.rejected += rejected[mix]!
      span.keyEvents += keyEvents[mix]!
    }
    return found
  }

  /** By mix: the number of rows that count. */
  #countsOf(counts: (kind: RowKind) => boolean): Uint32Array {
    const wanted = this.#kinds.map(counts)
    return Uint32Array.from(this.#contents, (pairs) => {
      let sum = 0
      for (let i = 0; i < pairs.length; i += 2) if (wanted[pairs[i]!]) sum += pairs[i + 1]!
      return sum
    })
  }

  #mixOf(leaf: number, rows: readonly RowKind[]): number {
    const numbers = new Map<number, number>()
    let [last, number] = [undefined as RowKind | undefined, 0]
    for (const row of rows) {
      // Neighbours are mostly alike, and then often the same object.
      if (row !== last) [last, number] = [row, this.#kindOf(row)]
      numbers.set(number, (numbers.get(number) ?? 0) + 1)
    }
    const pairs = [...numbers].sort(([a], [b]) => a - b).flat()
    const name = pairs.join()
    let mix = this.#mixNumbers.get(name)
    if (mix === undefined) {
      if (this.#pairs + pairs.length > pairsMax) {
        this.#filtersEnd ??= leaf
        return unknownMix
      }
      this.#pairs += pairs.length + 1
      mix = this.#contents.push(pairs) - 1
      this.#mixNumbers.set(name, mix)
    }
    return mix
  }

  #kindOf(row: RowKind): number {
    const name = `${row.leafKind} ${row.verdict} ${row.operation} ${row.namespace}`
    let number = this.#kindNumbers.get(name)
    if (number === undefined) {
      number = this.#kinds.push(row) - 1
      this.#kindNumbers.set(name, number)
    }
    return number
  }

  #grow(size: number): void {
    if (size <= this.#times.length) return
    const length = Math.max(size, this.#times.length * 2)
    const [times, clients, mixes] = [new Float64Array(length), new Uint32Array(length), new Uint32Array(length)]
    times.set(this.#times)
    clients.set(this.#clients)
    mixes.set(this.#mixes)
    ;[this.#times, this.#clients, this.#mixes] = [times, clients, mixes]
  }
}

/** Whether a filter shows rows of this kind. It says nothing about time and client. */
export function isShown({ leafKind, namespace, verdict }: RowKind, { show, namespace: wanted }: RowFilter): boolean {
  if (show === 'keys' && !keyKinds.has(leafKind)) return false
  if (show === 'records' && leafKind !== leafKinds.commandBundle) return false
  // A prepared command is applied by a later leaf if its transaction commits.
  const isRejected = verdict !== undefined && verdict !== verdicts.applied && verdict !== verdicts.prepared
  if (show === 'rejected' && !isRejected) return false
  if (wanted === undefined) return true
  return wanted.endsWith('/*') ? namespace?.startsWith(wanted.slice(0, -1)) === true : namespace === wanted
}

/** The leaf of a filtered row, and the number of the row in it among those that the filter shows. */
export function leafOfRow({ before }: FilteredRows, row: number): { readonly leaf: number; readonly within: number } {
  let [low, high] = [0, before.length - 1]
  // The last leaf with at most `row` rows before it.
  while (low < high) {
    const middle = (low + high + 1) >>> 1
    if (before[middle]! <= row) low = middle
    else high = middle - 1
  }
  return { leaf: low, within: row - before[low]! }
}

/** Numbers names from 1. */
class Names {
  readonly all: string[] = []
  readonly #numbers = new Map<string, number>()

  numberOf(name: string): number {
    const known = this.#numbers.get(name)
    if (known !== undefined) return known
    this.#numbers.set(name, this.all.push(name))
    return this.all.length
  }
}
