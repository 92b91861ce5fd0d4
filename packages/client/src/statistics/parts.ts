/**
 * A cell of statistics is stored in parts, which are cells of the vector namespace with the names `CELL/EPOCH/NUMBER`. Each key
 * version starts at part 0, so slices do not accumulate, and a full part is followed by the next number, so nobody has to rotate.
 *
 * Invariant: a writer goes on to a part only with proof that the one before is full, or that the part exists.
 */
import { BoundedCache, errorCode, fromHex, toHex, utf8 } from '@cipherlog/core'
import type { NamespaceDefinition } from '@cipherlog/format'
import { checkedCellName } from '@cipherlog/value/content'
import { listCells } from '../sums/cell-listing.ts'
import { readCell } from '../sums/cell-proof.ts'
import type { CellsContext } from '../sums/counter.ts'
import { refreshByQuorum } from '../trust/namespaces.ts'

/** The name of a part has at most 1,024 bytes. */
const cellBytesMax = 1000
/** The open parts that a connection remembers. Another one is looked up again. */
const openPartsMax = 4096
/** The restore of a group can lose parts whose successors other groups have. The search for unnamed parts passes this many. */
const lostPartsMax = 16

/** The parts of one cell under one key version. */
export interface Series {
  readonly namespace: NamespaceDefinition
  readonly cell: string
  readonly keyEpoch: number
}

export interface Part {
  /** Its stored key. */
  readonly key: Uint8Array
  /** Undefined if its name cannot be opened, or is not that of a part. */
  readonly cell: string | undefined
}

/** The name of a cell as it is stored. @throws TypeError, RangeError */
export function checkedCell(name: string): string {
  const cell = checkedCellName(name)
  if (utf8(cell).length > cellBytesMax) throw new RangeError(`the name of a cell has at most ${cellBytesMax} bytes`)
  return cell
}

export const partName = ({ cell, keyEpoch }: Omit<Series, 'namespace'>, number: number): string =>
  `${cell}/${keyEpoch}/${number}`

const cellOf = (part: string): string | undefined => /^(.*)\/\d+\/\d+$/s.exec(part)?.[1]

/** For each series, the first part that a connection does not know to be full. */
export class OpenParts {
  readonly #context: Pick<CellsContext, 'view' | 'writer'>
  readonly #numbers = new BoundedCache<string, number>(openPartsMax)

  constructor(context: Pick<CellsContext, 'view' | 'writer'>) {
    this.#context = context
  }

  async of(series: Series): Promise<number> {
    const id = idOf(series)
    return this.#numbers.get(id) ?? this.atLeast(series, await this.#lookUp(series))
  }

  /** Notes that all earlier parts are full. @returns the open part. */
  atLeast(series: Series, number: number): number {
    const id = idOf(series)
    const open = Math.max(number, this.#numbers.get(id) ?? 0)
    this.#numbers.set(id, open)
    return open
  }

  /**
   * Finds the last part, because each attempt at a full one leaves a rejected ciphertext on the log. A replica that denies a part
   * can cause only that. Part 0 is not fetched: nearly every series has no other, and it is as large as a contribution.
   */
  async #lookUp(series: Series): Promise<number> {
    const { name: namespace, vector } = series.namespace
    let [last, isFull, absent] = [0, false, Infinity]
    while (last + 1 < absent) {
      const number = absent === Infinity ? 2 * last + 1 : Math.floor((last + absent) / 2)
      const key = this.#context.writer.names.keyOf(namespace, partName(series, number))
      const state = await readCell(this.#context, { namespace, key }).catch(unlessUnreadable)
      if (state === undefined) absent = number
      else {
        last = number
        isFull = state.cell.slices.some((each) => each.keyEpoch === series.keyEpoch && each.count >= vector!.maxCount)
      }
    }
    return isFull ? last + 1 : last
  }
}

const idOf = (series: Series): string => `${series.namespace.name} ${partName(series, 0)}`

/** Under the read policy `granted`, a client that may only write cannot look anything up. */
function unlessUnreadable(error: unknown): undefined {
  if (errorCode(error) !== 'ERR_POLICY_READ') throw error
  return undefined
}

/**
 * Lists all parts by quorum, so that one replica cannot leave one out. It can still add a part that does not exist. Afterwards the
 * registry has every key version and name key that the parts use.
 * @param cells - only the parts of these cells. A part whose name does not open is recognised by its stored key.
 */
export async function listParts(
  context: CellsContext,
  { name: namespace, keyset }: NamespaceDefinition,
  signal: AbortSignal | undefined,
  cells?: ReadonlySet<string>,
): Promise<Part[]> {
  const { view, reader } = context
  const listed = new Map<string, string | undefined>()
  for await (const each of listCells({ ...context, isByQuorum: true }, { namespace, machine: 'vector' }, {}, {})) {
    // A replica can invent parts without end.
    signal?.throwIfAborted()
    listed.set(each.cursor, each.unnamed === true ? undefined : cellOf(each.name))
  }
  await refreshByQuorum(view, () => view.logs.newestOf(namespace))
  if (cells !== undefined && [...listed.values()].includes(undefined)) {
    for (const keyEpoch of view.current.registry.keyset(keyset)!.versions.keys()) {
      for (const cell of cells) {
        for (let number = 0, end = lostPartsMax; number <= end; number++) {
          for (const { key } of reader.names.keysOf({ namespace }, partName({ cell, keyEpoch }, number))) {
            if (!listed.has(toHex(key))) continue
            listed.set(toHex(key), cell)
            end = number + 1 + lostPartsMax
          }
        }
      }
    }
  }
  return [...listed]
    .filter(([, cell]) => cells === undefined || (cell !== undefined && cells.has(cell)))
    .map(([cursor, cell]) => ({ key: fromHex(cursor), cell }))
}
