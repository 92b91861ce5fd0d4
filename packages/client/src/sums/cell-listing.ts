/**
 * Lists the cells of a namespace. The replica claims that none is missing, but this is not proven. Names are compared
 * with the stored keys, so neither a replica nor another writer can give a cell a wrong name. Sums are proven as in a
 * single read.
 */
import { valuesMax, type CellsQuery } from '@cipherlog/api'
import { CipherlogError, compareBytes, decode, toHex, VerificationError } from '@cipherlog/core'
import { sealedCellName } from '@cipherlog/format'
import type { OptionKinds } from '@cipherlog/value/arguments'
import { composed } from '@cipherlog/value/unicode-forms'
import { callOptionKinds, type CallOptions } from '../model/deadline.ts'
import { keyOfCursor } from '../read/list-cursor.ts'
import { checkedLimit, type ListSlice } from '../read/listing.ts'
import { inOrder, quorumPage, type KeyedPage } from '../read/quorum-page.ts'
import type { Connection } from '../transport/connection.ts'
import { olderState } from '../transport/replicas.ts'
import { findNamespace, type MachineName } from '../trust/namespaces.ts'
import type { GivenNames } from './cell-names.ts'
import { readCell } from './cell-proof.ts'
import type { CellsContext } from './counter.ts'

export interface CellListOptions extends CallOptions {
  /**
   * Only names that start with this text. Names are filtered in the client, so all are still fetched. A cell whose name
   * is missing or cannot be opened counts as a problem.
   */
  readonly prefix?: string | undefined
  /**
   * Starts after an entry: its `cursor`, or the `next` of a page. A cursor can be stored, and stays valid whatever is
   * written meanwhile.
   */
  readonly after?: string | undefined
  /** The maximum number of entries. Default: all. */
  readonly limit?: number | undefined
  /** Also reads and opens each sum. */
  readonly values?: boolean | undefined
  /**
   * Called for a sum that cannot be opened, such as one whose key is not in this keyring. The list then continues.
   * Without this callback, the list fails at that sum. The error is `ERR_LIST_INCOMPLETE` for a cell without a name that
   * `prefix` cannot judge, or whose sum may lack what was added under a later name key. The latter is listed too.
   */
  readonly onProblem?: ((problem: UnreadableSum) => void) | undefined
}

export const cellListOptionKinds: OptionKinds<CellListOptions> = {
  ...callOptionKinds,
  prefix: ['string', 'null'],
  after: ['string', 'null'],
  limit: ['number'],
  onProblem: ['function'],
  values: ['boolean'],
}

export interface ListedCell {
  /**
   * The name of the cell, which is empty for the namespace's default cell. If the name cannot be read, this is the
   * stored key in hex: either all its contributions are from before rules 3, or this keyring lacks the key to its sum.
   */
  readonly name: string
  /** True if `name` is a stored key. `read` cannot find such a cell. */
  readonly unnamed?: true
  /** Pass this as `after` to continue the list after this entry. */
  readonly cursor: string
}

export interface CellPage<T = ListedCell> {
  readonly entries: readonly T[]
  /** Pass this as `after` to get the next page. Undefined at the end of the list. */
  readonly next: string | undefined
}

export interface UnreadableSum extends ListedCell {
  readonly error: CipherlogError
}

/** Errors of a single sum. Its writers or this keyring are the reason, so no other replica could help. */
const problems: ReadonlySet<string> = new Set(['ERR_KEY_MISSING', 'ERR_CELL_FAILED', 'ERR_OPEN_OUT_OF_RANGE'])

/** Sums that are read at the same time. */
const sumsTogether = 32

interface CellListContext extends Pick<CellsContext, 'view' | 'names' | 'reader'> {
  /** A quorum is asked for each page, so that one replica cannot leave out a cell. */
  readonly isByQuorum?: boolean
}

interface NamedCell {
  /** All stored keys of its name, the newest first. */
  readonly keys: readonly Uint8Array[]
  readonly entry: ListedCell
  /** Why the name cannot be opened, if the cell may have one. */
  readonly missing?: CipherlogError | undefined
}

/**
 * The cells in order of stored key.
 * @param read - reads the sum over several stored keys of one name. Without it, every cell is listed separately, even
 *   if several have the same name.
 */
export async function* listCells<Sum extends object>(
  context: CellListContext,
  { namespace, machine }: { readonly namespace: string; readonly machine: MachineName },
  options: Omit<CellListOptions, keyof ListSlice>,
  slice: ListSlice,
  read?: (keys: readonly Uint8Array[]) => Promise<Sum | undefined>,
): AsyncGenerator<ListedCell> {
  const prefix = composed(options.prefix ?? '')
  let after: Uint8Array | undefined = keyOfCursor(slice.after ?? '')
  const definition = await findNamespace(context.view, namespace, machine)
  const { onProblem } = options
  const isListed = ({ entry, missing }: NamedCell): boolean => {
    if (entry.unnamed !== true) return true
    // A name is listed at its earliest cell, which finds the later ones only by that name.
    const mayBeShort = missing === undefined && options.values === true && context.reader.names.areSeveral(namespace)
    if (prefix !== '' || mayBeShort) {
      const error = missing ?? unnamedSum(namespace, prefix)
      if (onProblem === undefined) throw missing ?? withAdvice(error)
      onProblem({ ...entry, error })
    }
    return prefix === ''
  }
  for (let left = checkedLimit(slice.limit); after !== undefined && left > 0;) {
    const max = prefix === '' ? Math.min(left, valuesMax) : valuesMax
    const query: CellsQuery = { namespace, after, max, linearizable: true }
    const { cells, next }: Page = await context.view.logs.unlessEnded(() => readPage(context, query))
    after = next
    // Names under a newer name key are known from here on.
    await context.view.catchUp()
    const names = await Promise.all(cells.map((cell) => context.names.nameOf(definition, cell)))
    const named = cells.map(({ key }, i): NamedCell => {
      const [name, cursor] = [names[i], toHex(key)]
      if (typeof name !== 'string')
        return { keys: [key], entry: { name: cursor, unnamed: true, cursor }, missing: name }
      const stored = context.reader.names.keysOf({ namespace }, name)
      return { keys: stored.map((each) => each.key), entry: { name, cursor } }
    })
    const matching = named.filter(({ entry }) => entry.unnamed === true || entry.name.startsWith(prefix))
    const isFirst = read && (await Promise.all(matching.map((cell) => isFirstOf(context, namespace, cell))))
    const wanted = matching.filter((_, i) => isFirst?.[i] !== false)
    while (wanted.length > 0 && left > 0) {
      const some = wanted.splice(0, Math.min(sumsTogether, left)).filter(isListed)
      const entries =
        options.values === true && read !== undefined
          ? await withSums(some, options, read)
          : some.map(({ entry }) => entry)
      yield* entries
      left -= entries.length
    }
  }
}

function unnamedSum(namespace: string, prefix: string): CipherlogError {
  const effect =
    prefix === ''
      ? 'Their sums lack what was added under a later name key; read such a cell by its name.'
      : 'A list with a prefix leaves them out; list the namespace without one to see them.'
  const message = `${namespace} has cells without a valid name, which are from before rules 3 or from a faulty writer. ${effect}`
  return new CipherlogError('ERR_LIST_INCOMPLETE', message, { details: { namespace } })
}

const withAdvice = (error: Error): Error =>
  Object.assign(error, { message: `${error.message} To accept that, pass onProblem.` })

/** Whether the name has no cell under an earlier name key. If it has one, it is listed there. */
async function isFirstOf({ view }: CellListContext, namespace: string, { keys, entry }: NamedCell): Promise<boolean> {
  const at = keys.findIndex((key) => toHex(key) === entry.cursor)
  const earlier = keys.slice(at + 1).map((key) => readCell({ view }, { namespace, key }))
  return (await Promise.all(earlier)).every((cell) => cell === undefined)
}

interface Page {
  readonly cells: readonly GivenNames[]
  /** A key before that of the next cell; undefined: there are no more. */
  readonly next: Uint8Array | undefined
}

async function readPage(context: CellListContext, query: CellsQuery): Promise<Page> {
  const { namespace } = query
  const { log, last: lastOfLog } = await context.view.logs.behind(namespace, query.after)
  const seenSize = log.view.trusted.size
  const ask = async (connection: Connection): Promise<KeyedPage<GivenNames>> => {
    const { cells, more, appliedLeafCount } = await connection.cells(query)
    inOrder({ items: cells, more }, query.after)
    if (appliedLeafCount < seenSize) throw olderState(namespace)
    return {
      items: cells.map(({ key, names }) => ({ key, names: names.map((name) => decode(sealedCellName, name)) })),
      more,
    }
  }
  const askQuorum = async (): Promise<KeyedPage<GivenNames>> => {
    const { items, more } = await quorumPage(log, query, ask)
    // One replica could also leave out the name of a cell. Each name is checked against the key.
    return {
      items: items.map(({ key, answers }) => ({ key, names: answers.flatMap((cell) => cell?.names ?? []) })),
      more,
    }
  }
  const { items, more } = await (context.isByQuorum === true ? askQuorum() : log.replicas.read(ask))
  // With a key beyond its own log, a replica could make the list skip the cells of the next logs.
  const cells = items.filter(({ key }) => lastOfLog === undefined || compareBytes(key, lastOfLog) <= 0)
  return { cells, next: more && cells.length === items.length ? cells.at(-1)!.key : lastOfLog }
}

/** The entries with their sums, without those that cannot be opened. */
async function withSums<Sum extends object>(
  cells: readonly NamedCell[],
  { onProblem }: CellListOptions,
  read: (keys: readonly Uint8Array[]) => Promise<Sum | undefined>,
): Promise<(ListedCell & Sum)[]> {
  const sums = await Promise.allSettled(cells.map(({ keys }) => read(keys)))
  return sums.flatMap((sum, i) => {
    const { entry } = cells[i]!
    if (sum.status === 'fulfilled') {
      if (sum.value === undefined)
        throw new VerificationError(
          'ERR_VERIFY_CELL',
          `A replica lists a cell that does not exist; ask another replica.`,
        )
      return [{ ...sum.value, ...entry }]
    }
    const error: unknown = sum.reason
    if (onProblem === undefined || !(error instanceof CipherlogError) || !problems.has(error.code)) throw error
    onProblem({ ...entry, error })
    return []
  })
}
